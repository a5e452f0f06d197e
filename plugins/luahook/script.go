package luahook

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	lua "github.com/yuin/gopher-lua"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/eventalarm"
	"github.com/lacewing-mqtt/lacewing/plugins/luahook/internal/sandbox"
)

const register = "register_hook"

// script is a loaded script.
type script struct {
	file, path string
	program    *sandbox.Program
	wants      [events]bool

	rejects  *atomic.Bool // see Scripts.rejects
	alarms   *eventalarm.Set
	log      *slog.Logger
	limited  *slog.Logger // for errors, which every event can repeat
	output   *slog.Logger // for what the script prints
	withheld sync.Map     // the blocked environment variables that have been logged

	calls, failures atomic.Int64
	lastError       atomic.Value    // string
	latest          *latestFailures // shared with the earlier and later versions of the script
}

// open runs a file and calls its register_hook function.
func (p *Scripts) open(with settings, file, path string) (*script, error) {
	if with.onError == "" {
		return nil, ErrNoChoice
	}
	chunk, err := compile(file, path)
	if err != nil {
		return nil, err
	}
	log := p.log.With("script", file)
	s := &script{
		file: file, path: path, log: log, alarms: p.alarms, rejects: &p.rejects, latest: new(latestFailures),
		limited: loglimit.Logger(log, 10, time.Minute),
		output:  loglimit.Logger(log, 100, time.Second),
	}
	var names []lua.LValue
	s.program, names, err = sandbox.Load(chunk, register, sandbox.Options{
		Limits: with.limits,
		Print:  func(text string) { s.output.Info("script output", "text", text) },
		Getenv: func(name string) (string, bool) { return s.getenv(name, with.env) },
		Module: (&modules{folders: with.folders, known: map[string]module{}}).get,
	})
	if errors.Is(err, sandbox.ErrNoFunction) && !slices.ContainsFunc(functions[:], s.defines) {
		return nil, fmt.Errorf("%w, %w", err, errModule)
	} else if err != nil {
		return nil, err
	}
	return s, s.registerHooks(names)
}

// errModule marks a file that has neither register_hook nor a hook function. Any other file without register_hook may be
// what is left of a script.
var errModule = errors.New("so it is only a module")

func (s *script) defines(function string) bool {
	_, ok := s.program.Defined(function)
	return ok
}

// registerHooks records the hooks that register_hook has returned. As in EMQ, an invalid name is only logged if there
// is also a valid one.
func (s *script) registerHooks(names []lua.LValue) error {
	where, _ := s.program.Defined(register)
	var wrong []error
	for _, name := range names {
		if e := slices.Index(functions[:], name.String()); e < 0 {
			wrong = append(wrong, fmt.Errorf("%s: %s returned %s, which is not a hook name", where, register, describe(name)))
		} else if _, s.wants[e] = s.program.Defined(functions[e]); !s.wants[e] {
			wrong = append(wrong, fmt.Errorf("%s: the global function %s is not defined", where, functions[e]))
		}
	}
	if len(names) == 0 {
		return fmt.Errorf("%s: %s returned no hook names", where, register)
	} else if len(wrong) == len(names) {
		return wrong[0]
	}
	for _, err := range wrong {
		s.lastError.Store(err.Error())
		s.limited.Error("invalid hook skipped", "err", err)
	}
	return nil
}

func (s *script) hooks() (names []string) {
	for e, wanted := range s.wants {
		if wanted {
			names = append(names, functions[e])
		}
	}
	return names
}

// getenv returns only the allowed variables, because the environment may hold the node's cookie and passwords.
func (s *script) getenv(name string, allowed []string) (string, bool) {
	value, set := os.LookupEnv(name)
	if !set || slices.Contains(allowed, name) {
		return value, set
	}
	if _, told := s.withheld.LoadOrStore(name, true); !told {
		s.limited.Error("os.getenv returned nil: add the variable to lua_hook.env", "variable", name)
	}
	return "", false
}

// call calls the script's function for an event with the client ID, the username and more. It appends the results to
// buf.
func (s *script) call(e event, c engine.ClientName, buf []lua.LValue, more ...lua.LValue) (_ []lua.LValue, ok bool) {
	var user lua.LValue = lua.LString("undefined")
	if c.HasUsername {
		user = lua.LString(c.Username)
	}
	args := append(make([]lua.LValue, 0, 6), lua.LString(c.ClientID), user)
	s.calls.Add(1)
	results, err := s.program.Call(functions[e], append(args, more...), buf)
	if err != nil {
		topic := ""
		if len(more) > 0 && e != onConnected && e != onDisconnected { // all other hooks have a topic or a filter first
			topic = more[0].String()
		}
		s.fail(e, c, topic, err)
	}
	return results, err == nil
}

// failResult records that a hook function has returned an invalid result.
func (s *script) failResult(e event, c engine.ClientName, topic string, err error) {
	where, _ := s.program.Defined(functions[e])
	s.fail(e, c, topic, fmt.Errorf("%s: %s %w", where, functions[e], err))
}

func (s *script) fail(e event, c engine.ClientName, topic string, err error) {
	s.latest.add(Failure{time.Now(), functions[e], fmt.Sprintf("%.200s", c.ClientID), fmt.Sprintf("%.200s", topic), fmt.Sprintf("%.300s", err)})
	s.failures.Add(1)
	s.lastError.Store(err.Error())
	s.limited.Error("script failed", "hook", functions[e], "clientid", c.ClientID, "err", err)
	s.alarms.Raise(alarm.ScriptErrors.NewFor(s.file, functions[e]+" has failed"+s.describeEffect(e)+"; see the errors with: lacewing ctl luahook failures "+s.file))
}

// describeEffect says what has happened to an event on which the script has failed.
func (s *script) describeEffect(e event) string {
	what := "message"
	switch e {
	case onPublish:
	case onSubscribe:
		what = "subscription"
	default:
		return ""
	}
	if s.rejects.Load() {
		return ", so a " + what + " was rejected"
	}
	return ", and a " + what + " passed unchanged (to reject it instead, set lua_hook.on_error = reject)"
}

// Package luahook is the plugin that calls Lua scripts when clients connect, disconnect, subscribe and publish. The
// hook functions, their arguments and their results are compatible with EMQ's lua_hook. If a script fails, the error is
// logged and raises an alarm, and lua_hook.on_error says whether the event continues. No script is loaded until that key is set.
package luahook

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/eventalarm"
	"github.com/lacewing-mqtt/lacewing/plugins/luahook/internal/sandbox"
)

// Name is the plugin's name, without a prefix.
const Name = "lua_hook"

// Descriptor describes the plugin. The v3 API does not list it.
func Descriptor() plugins.Descriptor {
	return plugins.Descriptor{
		Name:        Name,
		Description: "EMQ hooks in lua",
		Keys:        keys,
		New:         func() plugins.Plugin { return new(Scripts) },

		NoAccessControl: true,
	}
}

var keys = []config.Key{
	{
		Name: "lua_hook.dir", Type: config.String, Plugin: Name,
		Doc: "Directory of the scripts. If unset, scripts are read from hook_lua in the working directory, " +
			"then from hook_lua and scripts in the data directory. The plugin creates the last of these when it starts.",
	},
	{
		Name: "lua_hook.max_instructions", Type: config.Integer, Default: "1000000", Min: 1000, Max: 1e9, Plugin: Name,
		Doc: "Maximum number of instructions in one call of a script, including the work of library functions.",
	},
	{
		Name: "lua_hook.max_time", Type: config.Duration, Default: "250ms", Min: 10, Max: 60_000, Plugin: Name,
		Doc: "Maximum CPU time of one call of a script. Time spent waiting for a CPU does not count.",
	},
	{
		Name: "lua_hook.max_memory", Type: config.Bytesize, Default: "32MB", Min: 1 << 16, Max: 1 << 27, Plugin: Name,
		Doc: "Maximum memory that one call of a script may allocate for strings, tables and functions, including garbage.",
	},
	{
		Name: onErrorKey, Type: config.Enum, Enum: []string{"continue", "reject"}, Original: "continue", Plugin: Name,
		Doc: "What happens to a message or subscription on which a script fails. It must be set before a script is loaded. With continue, the message passes unchanged. " +
			"With reject, it is dropped, which MQTT 3 cannot tell its publisher, and the node does not serve clients if a script cannot load when the plugin starts.",
	},
	{
		Name: "lua_hook.env", Type: config.List, Plugin: Name,
		Doc: "Environment variables that scripts may read with os.getenv. All others are nil.",
	},
}

// settings is the configuration with which a script is loaded.
type settings struct {
	folders folders
	limits  sandbox.Limits
	env     []string
	onError string // empty until the operator has chosen
}

// Scripts is the running plugin. Its methods accept the name of a script with or without ".lua".
type Scripts struct {
	engine  *engine.Engine
	log     *slog.Logger
	rejects atomic.Bool // lua_hook.on_error is reject
	holds   atomic.Bool // the node must not serve; see hold.go
	gate    *gate.Gate
	active  func(plugin string) bool
	alarms  *eventalarm.Set

	bound    [events]atomic.Pointer[[]*script] // the scripts of each event, sorted by file name
	problems atomic.Pointer[[]plugins.Outage]

	mu sync.Mutex // guards the fields below; hooks never take it
	settings
	loaded     map[string]*script // by file name; nil when the plugin has stopped
	broken     map[string]error   // the scripts that failed to load, by file name
	unreadable error              // why the folders could not be read, if that holds the node
	remove     [events]func()     // unregisters the hook of each event; nil if the event has none
}

// Start loads all scripts. Unless lua_hook.on_error is continue, a script that cannot load makes the command that loads the plugin fail.
// If the plugin is already meant to run, that script holds the node instead.
func (p *Scripts) Start(_ context.Context, env plugins.Env) error {
	p.engine, p.log, p.alarms, p.settings = env.Engine, env.Logger, eventalarm.New(env.Engine), settings{}
	p.gate, p.active = env.Gate, env.Active
	err := p.configure(env.Config, p.isMeantToRun())
	if err != nil {
		p.alarms.Close()
		p.setGate(nil) // an earlier instance may have held the node
	}
	return err
}

// Configure implements plugins.Configurer. It loads the scripts again with the new settings, and replaces the running ones only when
// all of those have loaded, so that no event passes without its scripts. It refuses settings that would begin to hold the node.
func (p *Scripts) Configure(_ context.Context, cfg *config.Config) error {
	return p.configure(cfg, p.holds.Load())
}

func (p *Scripts) configure(cfg *config.Config, mayHold bool) error {
	next := settings{env: cfg.List("lua_hook.env"), onError: cfg.String(onErrorKey), limits: sandbox.Limits{
		Instructions: int64(cfg.Int("lua_hook.max_instructions")),
		Time:         cfg.Duration("lua_hook.max_time"),
		Memory:       cfg.Bytes("lua_hook.max_memory"),
	}}
	var files map[string]string
	var unreadable error
	if next.folders, unreadable = openFolders(cfg, p.log); unreadable == nil {
		files, unreadable = next.folders.list(extension)
	}
	if unreadable != nil {
		if !mayHold || next.onError != "reject" {
			return unreadable
		}
		next.folders = nil // so that the next attempt reads all scripts
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if slices.Equal(next.folders, p.folders) { // an unloaded script stays unloaded
		maps.DeleteFunc(files, func(file, _ string) bool { return p.loaded[file] == nil && p.broken[file] == nil })
	}
	var opened []*script
	broken := map[string]error{}
	for _, file := range slices.Sorted(maps.Keys(files)) {
		switch s, err := p.open(next, file, files[file]); {
		case err == nil:
			opened = append(opened, s)
		case p.loaded[file] != nil:
			return fmt.Errorf("the running script %s cannot be loaded again with these settings; fix it or unload it first: %w", file, err)
		case !mayHold && next.holdsFor(err):
			return fmt.Errorf("script %s cannot load: %w%s", file, err, adviceFor(err, "; "+onErrorKey+" is reject, so fix or remove that file first"))
		default:
			broken[file] = err
			p.log.Error("script failed to load", "script", file, "err", err)
		}
	}
	if unreadable != nil && len(p.loaded) > 0 {
		return unreadable
	}
	running := map[string]*script{}
	for _, s := range opened {
		p.takeOver(s)
		running[s.file] = s
	}
	p.settings, p.loaded, p.broken, p.unreadable = next, running, broken, unreadable
	p.rejects.Store(next.onError == "reject")
	p.bind()
	return nil
}

// Stop unloads all scripts.
func (p *Scripts) Stop(context.Context) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.loaded, p.broken, p.unreadable = nil, nil, nil
	p.bind()
	if !p.isMeantToRun() { // otherwise the node stays closed until the next instance has its scripts
		p.setGate(nil)
	}
	p.alarms.Close()
	return nil
}

// Health reports the scripts that failed to load, because messages now pass them unchanged, or the node does not serve. With
// lua_hook.on_error = reject, it also reports that there is no script.
func (p *Scripts) Health() []plugins.Outage { return *p.problems.Load() }

// Load loads or reloads a script. If the new version fails to load, the running version stays in effect. A script that the
// node has served without does not begin to hold it.
func (p *Scripts) Load(name string) error {
	return p.change(name, func(file string) error {
		path, err := p.folders.find(file)
		if err == nil {
			return p.load(file, path)
		}
		if _, off := p.folders.find(file + disabled); off == nil {
			return fmt.Errorf("%s is disabled: enable it to load it", file)
		}
		return err
	})
}

// Unload stops calling a script until it is loaded again or the plugin restarts. The script must exist, but need not be
// loaded.
func (p *Scripts) Unload(name string) error {
	return p.change(name, func(file string) error {
		if p.unload(file) {
			return nil
		}
		_, err := p.folders.find(file, file+disabled)
		return err
	})
}

// Enable renames name.lua.x to name.lua and loads it. A script that fails to load stays disabled.
func (p *Scripts) Enable(name string) error {
	return p.change(name, func(file string) error {
		from, to, err := p.folders.renamePaths(file+disabled, file)
		if err != nil {
			return err
		}
		s, err := p.open(p.settings, file, from)
		if err != nil {
			return err
		}
		if err := rename(from, to); err != nil {
			return err
		}
		s.path = to
		p.put(s)
		return nil
	})
}

// Disable unloads a script and renames name.lua to name.lua.x, so that it is not loaded at the next start.
func (p *Scripts) Disable(name string) error {
	return p.change(name, func(file string) error {
		from, to, err := p.folders.renamePaths(file, file+disabled)
		if err != nil {
			return err
		}
		if err := rename(from, to); err != nil {
			return err
		}
		p.unload(file)
		return nil
	})
}

// change calls do for one script with p.mu held, and then updates the hooks.
func (p *Scripts) change(name string, do func(file string) error) error {
	file, err := fileName(name)
	if err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.loaded == nil {
		return plugins.ErrNotStarted
	}
	defer p.bind()
	return do(file)
}

func (p *Scripts) load(file, path string) error {
	s, err := p.open(p.settings, file, path)
	switch {
	case err == nil:
		p.put(s)
	case p.loaded[file] != nil:
		return fmt.Errorf("%w; the previous version is still running", err)
	case !p.holdsFor(err):
		p.broken[file] = err
	case p.holds.Load():
		p.broken[file] = err
		return fmt.Errorf("%w%s", err, adviceFor(err, "; "+whileHeld))
	default:
		return fmt.Errorf("%w%s", err, adviceFor(err, "; messages pass without this script, and the node will not serve after a restart until you fix or disable it"))
	}
	return err
}

func (p *Scripts) put(s *script) {
	p.takeOver(s)
	p.loaded[s.file] = s
	delete(p.broken, s.file)
}

// takeOver prepares a script for replacing its running version, if it has one.
func (p *Scripts) takeOver(s *script) {
	if old := p.loaded[s.file]; old != nil {
		s.latest = old.latest
	}
	s.log.Info("script loaded", "hooks", s.hooks())
}

func (p *Scripts) unload(file string) (known bool) {
	s, err := p.loaded[file], p.broken[file]
	if s != nil {
		s.log.Info("script unloaded")
	}
	delete(p.loaded, file)
	delete(p.broken, file)
	return s != nil || err != nil
}

func isModule(err error) bool { return errors.Is(err, errModule) }

var errNoScript = errors.New("lua_hook.on_error is reject, but no script is loaded, so all messages and subscriptions pass unchecked; load a script, or unload the plugin")

// reportProblems publishes the health of the scripts, and returns why the node must not serve, or nil.
func (p *Scripts) reportProblems() (hold error) {
	var all []plugins.Outage
	if p.unreadable != nil {
		hold = fmt.Errorf("%w; %s is reject, so the node does not serve clients until you fix that and run: lacewing ctl plugins reload %s", p.unreadable, onErrorKey, Name)
		all = append(all, plugins.Outage{What: "scripts", Message: "the scripts cannot be read", Why: hold})
	}
	for _, file := range slices.Sorted(maps.Keys(p.broken)) {
		err := p.broken[file]
		if isModule(err) {
			continue
		}
		why := fmt.Errorf("%w; messages and subscriptions pass without it", err)
		if p.holdsFor(err) {
			why = fmt.Errorf("%w%s", err, adviceFor(err, "; "+whileHeld))
			hold = cmp.Or(hold, describeHold(file, err))
		}
		all = append(all, plugins.Outage{What: "script " + file, Message: "script " + file + " failed to load", Why: why})
	}
	if len(all) == 0 && len(p.loaded) == 0 && p.rejects.Load() {
		all = append(all, plugins.Outage{What: "scripts", Message: "no script is loaded", Why: errNoScript})
	}
	p.problems.Store(&all)
	return hold
}

// bind registers an engine hook for each event that has a script, and removes the others. A hook stays registered while
// its scripts change, so no event is missed or seen twice.
//
// A hold begins before the hooks change, and ends after the script that was missing has been bound.
func (p *Scripts) bind() {
	hold := p.reportProblems()
	if hold != nil {
		p.holds.Store(true)
		p.setGate(hold)
	} else if p.loaded != nil {
		defer p.setGate(nil)
	}
	defer p.holds.Store(hold != nil)
	files := slices.Sorted(maps.Keys(p.loaded))
	for e := range events {
		var list []*script
		for _, file := range files {
			if s := p.loaded[file]; s.wants[e] {
				list = append(list, s)
			}
		}
		p.bound[e].Store(&list)
		needsHook := list != nil || hold != nil && (e == onPublish || e == onSubscribe)
		if needsHook && p.remove[e] == nil {
			p.remove[e] = p.engine.AddHooks(Name, p.hooks(e))
		} else if !needsHook && p.remove[e] != nil {
			p.remove[e]()
			p.remove[e] = nil
		}
	}
}

var (
	_ plugins.Configurer = (*Scripts)(nil)
	_ plugins.Health     = (*Scripts)(nil)
)

package luahook

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

// rig is a broker with the plugin, whose log it keeps.
type rig struct {
	*plugintest.Broker
	*Scripts
	t   testing.TB
	dir string

	logMu sync.Mutex
	lines strings.Builder
}

type files map[string]string

// noChoice is the setting that makes start leave lua_hook.on_error unset.
const noChoice = onErrorKey

func start(t testing.TB, scripts files, settings ...string) *rig {
	t.Helper()
	data := t.TempDir()
	r := &rig{t: t, dir: filepath.Join(data, "hook_lua"), Scripts: new(Scripts)}
	for name, source := range scripts {
		r.save(name, source)
	}
	d := Descriptor()
	d.New = func() plugins.Plugin { return r }
	if !slices.ContainsFunc(settings, func(s string) bool { return strings.HasPrefix(s, onErrorKey) }) {
		settings = append(settings, onErrorKey+"=continue")
	}
	settings = slices.DeleteFunc(settings, func(s string) bool { return s == noChoice })
	r.Broker = plugintest.Start(t, d, append(settings, "node.data_dir="+data, "lua_hook.max_time=1m")...)
	return r
}

func (r *rig) Start(ctx context.Context, env plugins.Env) error {
	env.Logger = slog.New(slog.NewTextHandler(r, nil))
	return r.Scripts.Start(ctx, env)
}

// Configure hides the method of the Broker.
func (r *rig) Configure(ctx context.Context, cfg *config.Config) error {
	return r.Scripts.Configure(ctx, cfg)
}

func (r *rig) Write(line []byte) (int, error) {
	r.logMu.Lock()
	defer r.logMu.Unlock()
	return r.lines.Write(line)
}

func (r *rig) wantLog(times int, text string) {
	r.t.Helper()
	testkit.Retry(r.t, func() error {
		r.logMu.Lock()
		defer r.logMu.Unlock()
		if got := strings.Count(r.lines.String(), text); got != times {
			return fmt.Errorf("the log has %q %d times, want %d:\n%s", text, got, times, &r.lines)
		}
		return nil
	})
}

func (r *rig) save(name, source string) {
	r.t.Helper()
	path := filepath.Join(r.dir, name)
	r.must(errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(source), 0o600)))
}

func (r *rig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) refused(err error, want string) {
	r.t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		r.t.Errorf("got %v, want %q", err, want)
	}
}

// wantPayload publishes an empty message and looks at what arrives.
func (r *rig) wantPayload(want string) {
	r.t.Helper()
	c := r.Connect(plugintest.Anonymous(""))
	defer c.Close()
	c.Subscribe("t")
	c.Publish("t", "", false)
	c.Want("t", want)
}

func (r *rig) wantStates(want string) {
	r.t.Helper()
	list, err := r.List()
	r.must(err)
	var got []string
	for _, s := range list {
		got = append(got, s.Name+" "+string(s.State))
	}
	equal(r.t, strings.Join(got, ", "), want)
}

func equal[T comparable](t testing.TB, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("got %v, want %v", got, want)
	}
}

// publishing is a script with body from its second line on.
func publishing(body string) string {
	return "function on_message_publish(clientid, username, topic, payload, qos, retain)\n" + body +
		"\nend\nfunction register_hook() return 'on_message_publish' end\n"
}

func appending(text string) string {
	return publishing("return topic, payload .. '" + text + "', qos, retain")
}

func TestSwitching(t *testing.T) {
	r := start(t, files{
		"b.lua": appending("b"), "../scripts/a.lua": appending("a"), "../scripts/b.lua": appending("hidden"),
		"c.lua.x": appending("c"), "d.lua": "\nx = = 1", "._b.lua": "\x00\x05", "notes.txt": "",
	})
	r.wantStates("a loaded, b loaded, c disabled, d broken")
	r.wantLog(1, "d.lua:2: syntax error")
	equal(t, len(r.Health()), 1)
	r.wantPayload("ab")

	r.refused(r.Load("c"), "is disabled")
	for range 2 {
		r.must(errors.Join(r.Unload("a"), r.Enable("c.lua"), r.Disable("d")))
	}
	r.refused(r.Enable("d"), "d.lua:2:")
	r.wantStates("a unloaded, b loaded, c loaded, d disabled")
	equal(t, len(r.Health()), 0)
	r.wantPayload("bc")

	r.save("b.lua", "error('no')")
	r.refused(r.Load("b"), "b.lua:1: no; the previous version is still running")
	r.save("c.lua", appending("C"))
	r.must(errors.Join(r.Load("c"), r.Load("a.lua")))
	r.wantPayload("abC")

	r.save("c.lua.x", "")
	r.refused(r.Disable("c"), "exist: remove one")
	r.refused(r.Disable("b"), "exist: remove one")
	r.must(r.Disable("a"))
	r.wantPayload("bC")

	r.must(r.Stop(t.Context()))
	r.wantPayload("")
	equal(t, r.Load("c"), plugins.ErrNotStarted)
}

func TestNoScriptNoHook(t *testing.T) {
	r := start(t, nil)
	hooks := func() int { return len(r.Engine.ForeseeHooks(&engine.Message{Topic: "t"})) }
	equal(t, hooks(), 0)
	r.save("a.lua", appending("a"))
	r.must(r.Load("a"))
	equal(t, hooks(), 1)
	r.save("a.lua", "on_client_connected = print function register_hook() return 'on_client_connected' end")
	r.must(r.Load("a"))
	equal(t, hooks(), 0)
}

func TestNamesStayInTheFolder(t *testing.T) {
	r := start(t, files{"../out.lua": appending("!"), "sub/in.lua": appending("!")})
	for _, name := range []string{"../out", `..\out`, filepath.Join(r.dir, "../out"), "sub/in", "", "..", "a\x00"} {
		for _, do := range []func(string) error{r.Load, r.Unload, r.Enable, r.Disable} {
			r.refused(do(name), "is not a script name")
		}
	}
}

func TestBrokenFiles(t *testing.T) {
	r := start(t, nil, "lua_hook.max_instructions=1000")
	for _, c := range [][2]string{
		{"", "a.lua is empty"},
		{"-- nothing", "a.lua: missing function register_hook"},
		{"while true do end", "a.lua:1: stopped after 10000 instructions"},
		{"function register_hook() end", "returned no hook names"},
		{"function register_hook() return 'on_publish' end", `a.lua:1: register_hook returned "on_publish", which`},
		{"function register_hook() return 'on_message_acked' end", "on_message_acked is not defined"},
		{"#!lua\r\n\r\nerror('x')", "a.lua:3: x"},
		{"x =\u00a01", "a.lua:1: non-ASCII"},
		{"\x1bLuaR", "is compiled"},
		{"\xff\xfe\x00\x00x\x00\x00\x00", "save it as UTF-8"},
		{"x\x00=\x001\x00", "save it as UTF-8"},
		{strings.Repeat(" ", maxSource+1), "larger than 1 MB"},
		{"require '../out'", "invalid module name"},
		{"require 'cjson'", "a.lua:1: module 'cjson': cannot find cjson.lua"},
	} {
		r.save("a.lua", c[0])
		r.refused(r.Load("a"), c[1])
	}
	r.save("a.lua", appending("a")+"function register_hook() return 'on_typo', 'on_message_publish' end")
	r.must(r.Load("a"))
	r.wantLog(1, "on_typo")
	r.wantPayload("a")
}

func TestFilesAsEditorsSaveThem(t *testing.T) {
	source := "-- it's\n" + publishing("return topic, [[°\n]] .. '\\x43', qos, retain")
	wide := func(order binary.AppendByteOrder, s string) string {
		var b []byte
		for _, u := range utf16.Encode([]rune(s)) {
			b = order.AppendUint16(b, u)
		}
		return string(b)
	}
	r := start(t, nil)
	for _, mark := range []string{"", "\ufeff"} {
		for _, end := range []string{"\n", "\r\n", "\r"} {
			text := mark + strings.ReplaceAll(source, "\n", end)
			for _, saved := range []string{text, wide(binary.LittleEndian, "\ufeff"+text), wide(binary.BigEndian, "\ufeff"+text)} {
				r.save("a.lua", saved)
				r.must(r.Load("a"))
				r.wantPayload("°\nC")
			}
		}
	}
}

func TestModulesAreReadOnce(t *testing.T) {
	r := start(t, files{
		"lib/x/y.lua": "return 1", "beside.lua": "return 2",
		"a.lua": publishing("return topic, require 'x.y' .. require 'hook_lua.beside', qos, retain"),
	})
	equal(t, len(r.Health()), 0)
	r.wantPayload("12")
	r.save("lib/x/y.lua", "return 3")
	r.wantPayload("12")
	r.must(r.Load("a"))
	r.wantPayload("32")
}

func TestEnvironmentIsWithheld(t *testing.T) {
	t.Setenv("SITE", "north")
	t.Setenv("COOKIE", "secret")
	source := publishing("return topic, os.getenv 'SITE' .. tostring(os.getenv 'COOKIE'), qos, retain")
	r := start(t, files{"a.lua": source}, "lua_hook.env=SITE")
	r.wantPayload("northnil")
	r.wantPayload("northnil")
	r.wantLog(1, "variable=COOKIE")
}

func TestFloodsAreCounted(t *testing.T) {
	r := start(t, files{"a.lua": publishing("print('x') error('y')")})
	testkit.Bubble(t, func(t *testing.T) {
		s, err := r.open(r.settings, "a.lua", filepath.Join(r.dir, "a.lua"))
		testkit.Must(t, err)
		call := func() { s.call(onPublish, engine.ClientName{ClientID: "c"}, nil) }
		for range 150 {
			call()
		}
		r.wantLog(10, "script failed")
		r.wantLog(100, "script output")
		time.Sleep(time.Minute)
		call()
		r.wantLog(1, `script=a.lua hook=on_message_publish clientid=c err="a.lua:2: y" suppressed=140`)
		equal(t, s.failures.Load(), 151)
	})
}

func TestAlarmOfBrokenScript(t *testing.T) {
	r := start(t, files{"a.lua": "x = = 1"})
	equal(t, r.Health()[0].Title(), "script a.lua failed to load")
}

func TestScriptDirectoryIsCreated(t *testing.T) {
	r := start(t, nil)
	r.must(os.WriteFile(filepath.Join(r.dir, "../scripts/a.lua"), []byte(appending("a")), 0o600))
	r.must(r.Load("a"))
	r.wantPayload("a")
}

// A script sees the empty message that clears a retained one, and must pass it on unchanged for the clearing to happen.
func TestClearingRetainedMessage(t *testing.T) {
	for onEmpty, cleared := range map[string]bool{"return false": false, "return topic, payload, qos, retain": true} {
		r := start(t, files{"a.lua": publishing("if payload == '' then " + onEmpty + " end return topic, payload .. '!', qos, retain")})
		r.must(r.Engine.EnableRetainer(engine.RetainerOptions{}))
		c := r.Connect(plugintest.Anonymous("c"))
		c.Publish("t", "1", true)
		c.Publish("t", "", true)
		equal(t, r.Engine.RetainedOf("t") == nil, cleared)
	}
}

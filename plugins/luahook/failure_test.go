package luahook

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

func TestFailingScriptRaisesAnAlarmAndCanReject(t *testing.T) {
	const script = `
		function on_message_publish(clientid, username, topic, payload, qos, retain)
		  while payload == "endless" do end
		  if payload == "invalid" then topic = "#" end
		  return topic, payload, qos, retain
		end
		function on_client_subscribe(clientid, username, filter)
		  assert(filter ~= "fails")
		  return filter
		end
		function register_hook() return "on_message_publish", "on_client_subscribe" end`
	for _, setting := range []string{"continue", "reject"} {
		t.Run(setting, func(t *testing.T) {
			r, rejects := start(t, files{"check.lua": script}, "mqtt.allow_anonymous=true", "lua_hook.on_error="+setting), setting == "reject"
			c := r.Connect(plugintest.Anonymous("c"))
			c.Subscribe("t")
			if code := c.Subscribe("fails"); code.Failed() != rejects {
				t.Errorf("the subscription got %v", code)
			}
			for _, payload := range []string{"endless", "invalid"} {
				if code := c.Publish("t", payload, false); code.Failed() != rejects {
					t.Errorf("%s: got %v", payload, code)
				} else if !rejects {
					c.Want("t", payload)
				}
			}
			c.Publish("t", "good", false)
			c.Want("t", "good")
			alarms := r.Engine.Alarms().List()
			isRaised := func(a engine.Alarm) bool {
				return a.ID == "script_errors.check.lua" && strings.Contains(a.Summary, "passed unchanged") != rejects
			}
			if !slices.ContainsFunc(alarms, isRaised) || r.Failures()["check.lua"] != 3 {
				t.Errorf("got the alarms %+v and the failures %v", alarms, r.Failures())
			}
		})
	}
}

func TestScriptThatCannotLoad(t *testing.T) {
	for _, setting := range []string{"continue", "reject"} {
		t.Run(setting, func(t *testing.T) {
			r := start(t, files{"a.lua": "x = = 1", "module.lua": "return {}"}, "mqtt.allow_anonymous=true", "lua_hook.on_error="+setting)
			c := r.Connect(plugintest.Anonymous("c"))
			wantRejections := func(want bool) {
				t.Helper()
				if got := r.gate.Has(gate.ScriptMissing); got != want {
					t.Errorf("the node is closed: got %v, want %v", got, want)
				}
				if subscribed, published := c.Subscribe("s"), c.Publish("other", "x", false); subscribed.Failed() != want || published.Failed() != want {
					t.Errorf("got %v and %v", subscribed, published)
				}
			}
			wantRejections(setting == "reject")
			r.must(r.Unload("a"))
			wantRejections(false)
			r.refused(r.Load("a"), "syntax error")
			wantRejections(false)
			r.save("a.lua", appending("a"))
			r.must(r.Load("a"))
			wantRejections(false)

			r.save("a.lua", "x = = 1")
			r.refused(r.Load("a"), "the previous version is still running")
			r.wantPayload("a")
		})
	}
}

func TestOnlyAModuleMayLackRegisterHook(t *testing.T) {
	for source, state := range map[string]State{
		"": Broken, "\ufeff\r\n": Broken, "-- a retired filter\n": Unloaded, "function on_message_publish() return false end": Broken,
		"return {}": Unloaded, "function helper() end": Unloaded,
	} {
		r := start(t, files{"a.lua": source, "b.lua": appending("b")}, "mqtt.allow_anonymous=true", "lua_hook.on_error=reject")
		r.wantStates("a " + string(state) + ", b loaded")
		code := r.Connect(plugintest.Anonymous("c")).Publish("t", "x", false)
		if isBroken := state == Broken; code.Failed() != isBroken || (len(r.Health()) > 0) != isBroken {
			t.Errorf("%q: got %v and the problems %v", source, code, r.Health())
		}
	}
}

func TestRejectWithoutAScriptRaisesAnAlarm(t *testing.T) {
	equal(t, len(start(t, nil).Health()), 0)
	r := start(t, files{"module.lua": "return {}"}, "lua_hook.on_error=reject")
	if got := r.Health(); len(got) != 1 || got[0].Title() != "no script is loaded" {
		t.Errorf("got %v", got)
	}
	r.save("a.lua", appending("a"))
	r.must(r.Load("a"))
	equal(t, len(r.Health()), 0)
}

func TestScriptsRunWhileSettingsChange(t *testing.T) {
	const script = `
		function on_message_publish(clientid, username, topic, payload, qos, retain) return topic, "hidden", qos, retain end
		function register_hook() return "on_message_publish" end`
	r := start(t, files{"hide.lua": script, "off.lua": script}, "mqtt.allow_anonymous=true")
	r.must(r.Unload("off"))
	c := r.Connect(plugintest.Anonymous("c"))
	c.Subscribe("t")
	r.WhileConfiguring("lua_hook.max_time", []string{"50s", "55s"}, map[string]string{onErrorKey: "continue"}, func() {
		c.Publish("t", "secret", false)
		c.Want("t", "hidden")
	})
	if _, loaded := r.Failures()["off.lua"]; loaded {
		t.Error("an unloaded script runs again")
	}
	r.save("hide.lua", "syntax error")
	if err := r.TryConfigure(map[string]string{"lua_hook.max_time": "40s", onErrorKey: "continue"}); err == nil {
		t.Error("a change that would end a running script is accepted")
	}
	c.Publish("t", "secret", false)
	c.Want("t", "hidden")
}

func TestNoScriptLoadsWithoutAChoice(t *testing.T) {
	r := start(t, nil, noChoice)
	equal(t, len(r.Health()), 0)
	r.save("a.lua", appending("a"))
	r.save("b.lua.x", appending("b"))
	r.refused(r.Load("a"), ErrNoChoice.Error())
	r.refused(r.Enable("b"), ErrNoChoice.Error())
	r.wantStates("a unloaded, b disabled")
	r.wantPayload("")

	r.must(r.Plugins.Reload(t.Context(), Name))
	r.refused(r.gate.Check(gate.Devices), ErrNoChoice.Error())
	r.must(r.Plugins.Unload(t.Context(), Name))
	r.must(r.gate.Check(gate.Devices))
	r.refused(r.Plugins.Load(t.Context(), Name), ErrNoChoice.Error())
	r.must(r.gate.Check(gate.Devices))

	r = start(t, files{"a.lua": appending("a")}, noChoice)
	r.refused(r.gate.Check(gate.Devices), ErrNoChoice.Error())
	r.Broker.Configure(map[string]string{onErrorKey: "reject"})
	r.must(r.gate.Check(gate.Devices))
	r.wantPayload("a")
	r.refused(r.TryConfigure(map[string]string{"lua_hook.max_time": "40s"}), ErrNoChoice.Error())
	r.wantPayload("a")
}

func TestChangeOfSettingsDoesNotCloseTheNode(t *testing.T) {
	r := start(t, files{"a.lua": "x = = 1"})
	r.refused(r.TryConfigure(map[string]string{onErrorKey: "reject"}), "script a.lua cannot load")
	r.must(r.gate.Check(gate.Devices))
}

func TestMissingDirectoryClosesTheNodeUnderReject(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "unmounted")
	r := start(t, nil, onErrorKey+"=reject", "lua_hook.dir="+dir)
	r.refused(r.gate.Check(gate.Devices), dir)
	r.must(os.Mkdir(dir, 0o700))
	testkit.WriteFile(t, filepath.Join(dir, "a.lua"), []byte(appending("a")))
	r.must(r.Plugins.Reload(t.Context(), Name))
	r.must(r.gate.Check(gate.Devices))
	r.wantPayload("a")
}

func TestLatestFailuresOutlastAReload(t *testing.T) {
	r := start(t, files{"a.lua": `function on_message_publish(_, _, _, payload) error(payload) end function register_hook() return "on_message_publish" end`})
	c := r.Connect(plugintest.Anonymous("c"))
	for i := range MaxFailures + 5 {
		c.Publish(fmt.Sprint("t/", i), strings.Repeat("x", 1000), false)
	}
	r.must(r.Load("a"))
	list, err := r.List()
	r.must(err)
	equal(t, len(list[0].Latest), MaxFailures)
	if f := list[0].Latest[0]; f.ClientID != "c" || f.Topic != fmt.Sprint("t/", MaxFailures+4) || f.Hook != "on_message_publish" || len(f.Reason) > 300 {
		t.Errorf("got %+v", f)
	}
}

func TestExamplesOfTheManualPassBinaryPayloads(t *testing.T) {
	page, err := os.ReadFile("../../docs/guides/lua.md")
	testkit.Must(t, err)
	blocks := strings.Split(string(page), "```lua\n")[1:]
	equal(t, len(blocks), 2)
	for _, block := range blocks {
		source, _, _ := strings.Cut(block, "```")
		r := start(t, files{"a.lua": source}, onErrorKey+"=reject")
		c := r.Connect(plugintest.Anonymous("c"))
		c.Subscribe("t")
		for _, payload := range []string{"\xff\xd8\x00", ""} {
			c.Publish("t", payload, false)
			c.Want("t", payload)
		}
		equal(t, r.Failures()["a.lua"], 0)
	}
}

package luahook

import (
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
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
				if subscribed, published := c.Subscribe("s"), c.Publish("other", "x", false); subscribed.Failed() != want || published.Failed() != want {
					t.Errorf("got %v and %v", subscribed, published)
				}
			}
			wantRejections(setting == "reject")
			r.must(r.Unload("a"))
			wantRejections(false)
			r.refused(r.Load("a"), "syntax error")
			wantRejections(setting == "reject")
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
	r.WhileConfiguring("lua_hook.max_time", []string{"50s", "55s"}, nil, func() {
		c.Publish("t", "secret", false)
		c.Want("t", "hidden")
	})
	if _, loaded := r.Failures()["off.lua"]; loaded {
		t.Error("an unloaded script runs again")
	}
	r.save("hide.lua", "syntax error")
	if err := r.TryConfigure(map[string]string{"lua_hook.max_time": "40s"}); err == nil {
		t.Error("a change that would end a running script is accepted")
	}
	c.Publish("t", "secret", false)
	c.Want("t", "hidden")
}

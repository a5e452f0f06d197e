package features

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

const script = `
function on_message_publish(clientid, username, topic, payload, qos, retain)
	if payload == "leave" then return "$tenant/bolt/lua", payload, qos, retain end
	if topic:find("lua$") then payload = topic end
	return topic, payload, qos, retain
end
function on_client_subscribe(clientid, username, filter) return (filter:gsub("old$", "lua")) end
function register_hook() return "on_message_publish", "on_client_subscribe" end`

// TestFeatures checks that features which skip topics with a leading $ do not skip those of tenants.
func TestFeatures(t *testing.T) {
	dir := t.TempDir()
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "a.lua"), []byte(script), 0o600))
	onOneAndTwoNodes(t, clustertest.Simulated, func(s site) {
		s.row("retained messages", listedRetained)
		s.row("explain", explain)
		s.row("rules", republish)
		s.row("scripts", scripts)
	}, "lua_hook.dir="+dir, "lua_hook.on_error=continue")
}

func listedRetained(s site) {
	s.dial(s.far, "acme", hello("p")).Retain("kept", "x")
	s.await("$tenant/acme/kept", "retainer", "topics")
}

func explain(s site) {
	s.dial(s.near, "acme", hello("online"))
	for _, id := range []string{"acme:online", "acme:offline"} {
		for _, name := range []string{"c/1", "$tenant/acme/c/1"} {
			s.ctl("may publish to $tenant/acme/c/1", "explain", name, "--from", id)
		}
	}
	s.ctl("no rule opens them", "explain", "c/1", "--to", "acme:online")
}

func republish(s site) {
	s.ctl("created rule", "rules", "add", "r", `SELECT payload AS target FROM "$tenant/+/in"`, "--republish", "${target}")
	others := s.dial(s.far, "bolt", hello("s"), "out", "end")
	c := s.dial(s.near, "acme", hello("c"), "out", "$hidden")
	c.Say("in", 1, "$tenant/bolt/out", "$tenant/acme/$hidden", "$tenant/acme/out")
	if m, err := c.Message(); err != nil || m.Topic != "out" {
		s.t.Errorf("got %v, %v; want a message on out", m, err)
	}
	s.quiet("bolt", others)
}

func scripts(s site) {
	s.load("lua_hook")
	c := s.dial(s.near, "acme", hello("c"), "old", "$own/lua")
	c.Say("lua", 1, "x")
	c.Want("lua", 1, "$tenant/acme/lua")
	c.Say("$own/lua", 1, "unchanged")
	c.Want("$own/lua", 1, "unchanged")
	if err := c.Publish("lua", 1, false, "leave"); !errors.Is(err, packet.NotAuthorized) {
		s.t.Errorf("a script moves a message to another tenant: got %v, want NotAuthorized", err)
	}
}

func TestNewTenantCannotReplayADeletedOne(t *testing.T) {
	onOneAndTwoNodes(t, clustertest.Simulated, func(s site) {
		s.ctl("all", "streams", "add", "all", "$tenant/+/sensors/#")
		s.dial(s.near, "acme", hello("meter")).Say("sensors/1", 1, "old")
		s.dial(s.far, "acme", hello("reader"), "$replay/all/sensors/#").Want("sensors/1", 1, "old")
		s.ctl("tenant acme", "tenants", "delete", "acme")
		testkit.Eventually(s.t, "acme is added again", func() bool { return strings.Contains(s.try("tenants", "add", "acme"), "created tenant acme") })
		s.dial(s.near, "acme", hello("meter")).Say("sensors/1", 1, "new")
		for _, from := range []string{"all", "offset=0", "last=5", "since=1h"} {
			s.dial(s.far, "acme", hello(from), "$replay/"+from+"/sensors/#").Want("sensors/1", 1, "new")
		}
	})
}

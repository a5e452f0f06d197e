package node_test

import (
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
)

// TestNewcomer brings nodes into a cluster that asks for passwords: by hand, by discovery, and one with a list of plugins
// of its own. What somebody switches at one of them later is theirs.
func TestNewcomer(t *testing.T) {
	t.Parallel()
	first := testkit.Address(t)
	settings := func(name, listen string, more map[string]string) map[string]string {
		s := map[string]string{
			"node.name": name + "@127.0.0.1", "node.cookie": "a cookie of this test", "cluster.listen": listen, "cluster.heartbeat": "2s",
		}
		maps.Copy(s, more)
		return s
	}
	found := map[string]string{"cluster.discovery": "static", "cluster.static.seeds": "a@" + first}
	active := func(n *node.Node) string {
		var names []string
		for _, p := range n.Plugins().List() {
			if p.Active && strings.HasPrefix(p.Name, "auth_") {
				names = append(names, p.Name)
			}
		}
		return strings.Join(names, " ")
	}
	want := func(n *node.Node, plugins string) {
		t.Helper()
		if got := active(n); got != plugins {
			t.Errorf("%s has %q, want %q", n.Name(), got, plugins)
		}
		_, anybody := dial(t, n, n.Name())
		_, wrong := dial(t, n, n.Name(), credentials("ann", "wrong"))
		_, right := dial(t, n, n.Name(), credentials("ann", "secret"))
		if open := plugins == ""; (anybody == nil) != open || (wrong == nil) != open || right != nil {
			t.Errorf("%s with %q: without a name %v, with a wrong password %v, with the right one %v", n.Name(), plugins, anybody, wrong, right)
		}
	}

	a := start(t, settings("a", first, map[string]string{"auth.user.1.username": "ann", "auth.user.1.password": "secret"}))
	plugin(t, a, "emqx_auth_username", "load")
	request(t, a, "PUT /plugins/sparkplug/loaded", `{"loaded": true}`).want(t, 200)
	expect(t, a, 200, "PUT", "/api/v3/configs/emqx_rule_engine", map[string]any{"key": "schema_registry.sparkplugb.check_seq", "value": "off"})
	request(t, a, "PUT /schemas/s", `{"type": "json", "definition": "{}"}`).want(t, 200)
	request(t, a, "PUT /validations/v", `{"schema": "s", "topics": ["checked"]}`).want(t, 200)
	request(t, a, "DELETE /schemas/s", "").want(t, 409)

	b := start(t, settings("b", testkit.Address(t), nil))
	want(b, "")
	expect(t, b, 200, "POST", "/api/node/cluster/join", map[string]any{"node": first, "force": true})
	want(b, "auth_username")

	dir := filepath.Join(t.TempDir(), "data")
	c := settings("c", testkit.Address(t), found)
	c["node.data_dir"] = dir
	n := start(t, c)
	want(n, "auth_username") // from its first client on

	listed := maps.Clone(found)
	listed["plugins.loaded"] = "emqx_dashboard,emqx_recon"
	d := start(t, settings("d", testkit.Address(t), listed))
	want(d, "auth_username") // the cluster takes precedence over its list
	for _, joined := range []*node.Node{b, n, d} {
		if _, running := joined.Plugins().Running("sparkplug"); !running || joined.Config().Bool("schema_registry.sparkplugb.check_seq") {
			t.Errorf("%s lacks a plugin or a setting of the cluster", joined.Name())
		}
		expect(t, joined, 422, "POST", "/api/v3/mqtt/publish", map[string]any{"topic": "checked", "payload": "junk"})
	}

	plugin(t, n, "emqx_auth_username", "unload")
	for _, other := range []*node.Node{a, b, d} {
		plugin(t, other, "emqx_auth_clientid", "load")
	}
	stop(t, n)
	n = start(t, c)
	want(n, "")
	if names := []string{active(a), active(b), active(d)}; !slices.Equal(names, []string{"auth_clientid auth_username", "auth_clientid auth_username", "auth_clientid auth_username"}) {
		t.Errorf("the others have %q", names)
	}
}

package node_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
)

// TestPluginsOfACluster starts the first of two nodes alone, with users that it cannot
// write down yet, and then loads plugins on one and the other: both ask them in one order.
func TestPluginsOfACluster(t *testing.T) {
	t.Parallel()
	listen := []string{testkit.Address(t), testkit.Address(t)}
	settings := func(i int, more map[string]string) map[string]string {
		s := map[string]string{
			"node.name": fmt.Sprintf("n%d@127.0.0.1", i+1), "node.cookie": "a cookie of this test", "cluster.listen": listen[i],
			"cluster.discovery": "static", "cluster.static.seeds": "n1@" + listen[0] + ",n2@" + listen[1], "cluster.heartbeat": "2s",
			"cluster.start_wait": "100ms", "mqtt.allow_anonymous": "false", "cluster.minority.connect": "allow",
		}
		maps.Copy(s, more)
		return s
	}
	away := func(n *node.Node) int {
		for _, p := range n.Plugins().List() {
			if p.Name == "auth_username" && p.Active {
				return len(p.Outages)
			}
		}
		t.Fatal("auth_username is not active")
		return 0
	}
	a := start(t, settings(0, map[string]string{
		"plugins.loaded": "emqx_dashboard,emqx_auth_username", "auth.user.1.username": "ann", "auth.user.1.password": "secret",
	}))
	testkit.Eventually(t, "the list says that there is no leader", func() bool { return away(a) == 1 })
	if _, err := dial(t, a, "c", credentials("ann", "secret")); err == nil {
		t.Error("a user was let in whom nobody could write down yet")
	}
	b := start(t, settings(1, nil))
	testkit.Eventually(t, "the configured user is let in", func() bool {
		_, err := dial(t, a, "c", credentials("ann", "secret"))
		return err == nil
	})
	testkit.Eventually(t, "the list says that all is well", func() bool { return away(a) == 0 })
	testkit.Eventually(t, "both know the admin user", func() bool {
		_, onA := a.Store().View().User("admin")
		_, onB := b.Store().View().User("admin")
		return onA && onB
	})

	want := func(when string, names ...string) {
		t.Helper()
		for _, n := range []*node.Node{a, b} {
			testkit.Eventually(t, fmt.Sprintf("%s: %s asks %s", when, n.Name(), strings.Join(names, ", ")), func() bool {
				return slices.Equal(n.Engine().AuthOrder(), names)
			})
		}
	}
	testkit.Eventually(t, "the new node has the plugin of the other", func() bool {
		_, runs := b.Plugins().Running("auth_username")
		return runs
	})
	plugin(t, b, "emqx_auth_clientid", "load")
	plugin(t, a, "emqx_auth_clientid", "load")
	want("the last load first", "auth_clientid", "auth_username")
	plugin(t, b, "emqx_auth_username", "unload")
	plugin(t, b, "emqx_auth_username", "load")
	want("loaded where another node has it", "auth_clientid", "auth_username")
	expect(t, a, 200, "PUT", "/api/v3/configs/emqx", map[string]string{"key": "auth.order", "value": "username"})
	want("auth.order", "auth_username", "auth_clientid")
}

//go:build integration

package console

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

func TestGroups(t *testing.T) {
	t.Parallel()
	programs(t)
	n := nodetest.Run(t, node.Options{Settings: map[string]string{"cluster.listen": "off"}})
	testkit.Must(t, n.Store().CreateUser(t.Context(), "ada", "a password", ""))
	runSteps(t, []string{"run.mjs", loadBalancer(t, []*node.Node{n}), "groups"}, func(string) {})
}

// TestSales does the job of a provisioner beside real clients, and then looks at its traces as an admin.
func TestSales(t *testing.T) {
	t.Parallel()
	programs(t)
	n := nodetest.Run(t, node.Options{Settings: map[string]string{"cluster.listen": "off"}})
	testkit.Must(t, n.Store().CreateUser(t.Context(), "ada", "a password", ""))
	device := connect(t, n, load.Hello{ID: "controller", Login: load.Login{User: "sn1"}}, "hp/sn1/cmd")
	testkit.Must(t, device.Publish("hp/sn1/state", "warm", true))
	testkit.Must(t, device.Publish("hp/sn1/config", "eco", true))
	testkit.Must(t, device.Bye())
	watcher := connect(t, n, load.Hello{ID: "watcher", Login: load.Login{User: "watcher"}}, "news")
	testkit.Must(t, watcher.Publish("hp/sn1/cmd", "heat", false))
	runSteps(t, []string{"run.mjs", loadBalancer(t, []*node.Node{n}), "sales"}, func(string) {})
}

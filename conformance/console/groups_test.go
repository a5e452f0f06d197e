//go:build integration

package console

import (
	"testing"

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

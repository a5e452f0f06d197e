package operations

import (
	"errors"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/internal/featurelevel"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// After all nodes have been stopped and upgraded, their rows have the level of a release that may no longer connect.
func TestClusterStartsWithRowsBelowTheLowestLevel(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartUnreplicated(t, 3)
		a, b, late := cl.Nodes[0], cl.Nodes[1], cl.Nodes[2]
		store := a.AwaitLeader().Running().Store()
		for _, m := range store.Members() {
			m.Level = featurelevel.Min - 1
			testkit.Must(t, store.PutMember(t.Context(), m, false))
		}
		cl.Kill(cl.Nodes...)

		cl.Start(a, b)
		a.AwaitCtl("stored 1 rule", "acl", "group", "set", "owners", "allow publish no-retain hp/#")
		if err := a.Running().Store().RequireLevel(t.Context(), featurelevel.Current); !errors.Is(err, raftstore.ErrOlderNode) {
			t.Errorf("while a member has not started: got %v, want %v", err, raftstore.ErrOlderNode)
		}

		addRule := []string{"rules", "add", "r", `SELECT origin.id AS id FROM "in"`, "--republish", "out"}
		a.WantCtl("upgrade it first", addRule...)

		cl.Start(late)
		late.AwaitCtl("no-retain hp/#", "acl", "group", "show", "owners")
		testkit.Eventually(t, "all rows have the new level", func() bool {
			return a.Running().Store().HasLevel(featurelevel.Current) && b.Running().Store().HasLevel(featurelevel.Current)
		})
		a.MustCtl(addRule...)
	})
}

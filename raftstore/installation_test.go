package raftstore

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/raftstore/internal/tree"
)

func hasClusterState(s *Store, plugin string) bool {
	_, exists := tree.Get(s.View().s.states, pairKey(Cluster, plugin))
	return exists
}

func TestRecordDefaults(t *testing.T) {
	for _, wasUpgraded := range []bool{false, true} {
		s := open(t, Options{})
		if wasUpgraded {
			testkit.Must(t, s.do(t.Context(), cmdPluginState, pluginState{Cluster, upgradedName, true, 9}))
		}
		testkit.Must(t, s.RecordDefaults(t.Context()))
		upgraded, exists := tree.Get(s.View().s.states, pairKey(Cluster, upgradedName))
		replicates, _ := tree.Get(s.View().s.states, pairKey(Cluster, replicatesName))
		if !exists || upgraded != wasUpgraded || !replicates {
			t.Errorf("got the rows %t (exists: %t) and %t, want %t and true", upgraded, exists, replicates, wasUpgraded)
		}
		if s.HasOwn() {
			t.Error("the rows would keep the node from joining a cluster")
		}
	}
}

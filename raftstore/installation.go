package raftstore

import (
	"context"

	"github.com/lacewing-mqtt/lacewing/raftstore/internal/tree"
)

// These pseudo-plugins have a cluster-wide state that only release 0.10.0 reads. Without them, a member of that release accepts a token
// for any audience, and keeps one copy of each session. [Store.HasOwn] does not count them.
//
// TODO: stop writing them when featurelevel.Min exceeds the level of 0.10.0.
const (
	upgradedName   = "$upgraded"
	replicatesName = "$replicates"
)

// RecordDefaults writes the rows that give a member of release 0.10.0 today's defaults, unless they exist. Error: [ErrNoLeader].
func (s *Store) RecordDefaults(ctx context.Context) error {
	for _, row := range []pluginState{{Cluster, replicatesName, true, s.limits.Plugins + 1}, {Cluster, upgradedName, false, s.limits.Plugins + 1}} {
		exists := func() bool {
			_, found := tree.Get(s.View().s.states, pairKey(Cluster, row.Plugin))
			return found
		}
		if exists() {
			continue
		}
		if err := s.AwaitLeader(ctx, s.o.WriteWait); err != nil { // a node that has just joined has an empty view
			return err
		}
		if exists() {
			continue
		}
		if err := s.do(ctx, cmdPluginState, row); err != nil {
			return err
		}
	}
	return nil
}

package cluster

import (
	"log/slog"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// A node that joins replays the history of the metadata, which has homes whose voters have all been replaced since.
func TestHomesFromBeforeTheJoinAreNotLost(t *testing.T) {
	for name, wasMember := range map[string]bool{"a member": true, "a node that has joined later": false} {
		t.Run(name, func(t *testing.T) {
			s, err := raftstore.Open(raftstore.Options{Dir: t.TempDir()})
			testkit.Must(t, err)
			defer s.Close()
			ctx, owner := t.Context(), s.NodeID()
			testkit.Must(t, s.PutMember(ctx, raftstore.Member{ID: owner, Name: "n", Address: "n:1", Level: Level}, true))
			testkit.Must(t, s.PutMember(ctx, raftstore.Member{ID: "x", Name: "x", Address: "x:1", Level: Level}, true))
			c := &Cluster{self: "later", log: slog.New(slog.DiscardHandler)}
			if wasMember {
				c.self = owner
			}
			c.incidents.byID = map[string]incident{}
			r := &Replicator{c: c, s: s}

			row := raftstore.Home{ID: "home", Owner: owner, Term: 1, Copies: []raftstore.Copy{{Node: "x", Voter: true}, {Node: "y", Voter: true}, {Node: "z", Voter: true}}}
			testkit.Must(t, s.PutHome(ctx, row))
			r.watchLostHomes(ctx)
			testkit.Must(t, s.DropRow(ctx, "x"))
			r.watchLostHomes(ctx)
			if _, isReported := c.incidents.byID[alarm.HomeLost.ID()]; isReported != wasMember {
				t.Errorf("the loss is reported: %t", isReported)
			}
		})
	}
}

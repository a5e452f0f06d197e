package raftstore

import (
	"context"
	"maps"
)

// Liveness is the replicated record of which members are up. The leader writes it. Each write starts a new epoch, for
// which the shards of the client registry are assigned again.
type Liveness struct {
	Epoch uint64                 `json:"epoch"` // number of writes; 0 before the first
	Up    map[string]Incarnation `json:"up"`    // by node ID; never modified in place
	// Tiebreaker is the ID of the node, up or down, that has that role and no sessions, or "".
	Tiebreaker string `json:"tiebreaker,omitempty"`
}

// Incarnation is one incarnation of a node: a period in which the same process was continuously up.
type Incarnation struct {
	Since uint64 `json:"since"` // the epoch in which it was marked up
	Boot  string `json:"boot"`  // identifies the process
	Guest bool   `json:"-"`     // an adopted home, which owns no shards; only in [View.HomeLiveness]
}

type putLiveness struct {
	From uint64            `json:"from"` // the epoch that the writer has seen; the command fails if it has changed
	Up   map[string]string `json:"up"`   // boot ID by node ID

	Tiebreaker string `json:"tiebreaker,omitempty"`
}

// Liveness returns the liveness record. The caller must not modify its map.
func (v View) Liveness() Liveness { return v.s.marks }

// PutLiveness marks the given nodes as up and all others as down. up maps node IDs to boot IDs, and from is the epoch that
// the caller has seen. Error: [ErrExists] if the epoch has changed.
func (s *Store) PutLiveness(ctx context.Context, from uint64, up map[string]string, tiebreaker string) error {
	if len(up) > maxMembers {
		return invalid("more than %d nodes", maxMembers)
	}
	for id, boot := range up {
		if err := firstOf(checkName("node ID", id, maxName), checkName("boot", boot, maxName)); err != nil {
			return err
		}
	}
	return s.do(ctx, cmdPutLiveness, putLiveness{from, maps.Clone(up), tiebreaker})
}

// putLiveness starts the next epoch. A process that stays up keeps its incarnation.
func (s *state) putLiveness(c *putLiveness) (outcome, changes) {
	if c.From != s.marks.Epoch {
		return exists, 0
	}
	next := Liveness{Epoch: c.From + 1, Up: make(map[string]Incarnation, len(c.Up)), Tiebreaker: c.Tiebreaker}
	for id, boot := range c.Up {
		life, was := s.marks.Up[id]
		if !was || life.Boot != boot {
			life = Incarnation{Since: next.Epoch, Boot: boot}
		}
		next.Up[id] = life
	}
	s.marks = next
	return done, changed(LivenessTable)
}

package raftstore

import (
	"context"

	"github.com/lacewing-mqtt/lacewing/raftstore/internal/tree"
)

// This file has the names of the credentials that the configuration of some node states. They outlive a deletion by a command, so that
// a new member with the same configuration does not create such a credential again.

// recConfigured is written only by clusters that have a configured credential.
const recConfigured record = 72

// noteConfigured is the body of cmdNoteConfigured, and of recConfigured.
type noteConfigured struct {
	Kind     string   `json:"kind"`
	Names    []string `json:"names"`
	IsStated bool     `json:"stated"`
}

// NoteConfigured records whether a configuration states the named credentials. It does not wait for a leader. Error: [ErrNoLeader].
func (s *Store) NoteConfigured(ctx context.Context, kind string, names []string, isStated bool) error {
	if !s.HasLeader() {
		return ErrNoLeader
	}
	return s.do(ctx, cmdNoteConfigured, noteConfigured{kind, names, isStated})
}

// IsConfigured reports what [Store.NoteConfigured] has recorded.
func (s *Store) IsConfigured(kind, name string) bool {
	_, isStated := tree.Get(s.fsm.view().configured, pairKey(kind, name))
	return isStated
}

func (s *state) noteConfigured(c noteConfigured) {
	for _, name := range c.Names {
		if c.IsStated {
			s.configured = tree.Put(s.configured, pairKey(c.Kind, name), struct{}{})
		} else {
			s.configured = tree.Delete(s.configured, pairKey(c.Kind, name))
		}
	}
}

func (s *state) writeConfigured(w *streamWriter) {
	tree.Walk(s.configured, 0, func(key string, _ struct{}) bool {
		kind, name := splitKey(key)
		return w.record(recConfigured, noteConfigured{kind, []string{name}, true})
	})
}

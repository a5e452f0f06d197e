package raftstore

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/featurelevel"
)

// Errors of [Store.RequireLevel]. Nothing has changed after them.
var (
	// ErrOlderNode means that a write needs a feature that the release of a member lacks.
	ErrOlderNode = errors.New("runs an older release")
	// ErrUnknownLevel means that a member has no row yet. The caller may retry.
	ErrUnknownLevel = errors.New("is still joining, so its release is unknown")
)

// RequireLevel returns nil if all other members have a level of package featurelevel. It waits for the row of a joining member as long
// as a write waits for a leader. Errors: [ErrOlderNode], [ErrUnknownLevel].
func (s *Store) RequireLevel(ctx context.Context, level int) error {
	ctx, cancel := context.WithTimeout(ctx, s.o.WriteWait)
	defer cancel()
	for {
		err := s.checkLevel(level)
		if !errors.Is(err, ErrUnknownLevel) {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(betweenTries): // no watcher reports that raft has removed a member without a row
		}
	}
}

// HasLevel is RequireLevel without waiting. It is false while the level of a member is unknown.
func (s *Store) HasLevel(level int) bool { return s.checkLevel(level) == nil }

func (s *Store) checkLevel(level int) (err error) {
	for _, m := range s.Members() {
		switch {
		case m.ID == s.NodeID():
		case !m.HasRow():
			err = fmt.Errorf("node %s %w: try again, or remove that node if it has failed", m.ID, ErrUnknownLevel)
		case m.Level < level:
			return fmt.Errorf("node %s %w that does not support this operation: upgrade it first", m.Name, ErrOlderNode)
		}
	}
	return err
}

// JoinLevel returns the lowest feature level with which a node may join. That is the lowest level of the members, because the log
// may contain anything that all of them support.
func (s *Store) JoinLevel() int {
	level := featurelevel.Current
	for _, m := range s.Members() {
		if m.HasRow() {
			level = min(level, m.Level)
		}
	}
	return level
}

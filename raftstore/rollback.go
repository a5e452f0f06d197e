package raftstore

import (
	"context"
	"fmt"
	"path/filepath"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
	"github.com/lacewing-mqtt/lacewing/internal/featurelevel"
)

// Release 0.10.0 would open long dead letters and then cut them, also on a node that only adopts them. A node that has them therefore
// says so in its member row. Every node that sees such a row gives its data directory a format that 0.10.0 refuses, and rejects the
// connections of a node that has missed the row and was rolled back. The format stays after the row has changed, because some of the
// dead letters may still be on disk.
//
// TODO: delete this file when featurelevel.Min exceeds the level of 0.10.0.

// longDeadLetters has this node's queues whose dead letters have been long.
type longDeadLetters struct {
	mu     sync.Mutex
	queues map[string]func() bool // guarded by mu
}

// PreventRollback records that the dead letters of a queue are long. Call it before they grow further. isLong reports whether they
// still are, also after their plugin has stopped. It must not call PreventRollback.
func (s *Store) PreventRollback(queue string, isLong func() bool) error {
	if err := s.writeNoRollbackFormat(); err != nil {
		return err
	}
	s.long.mu.Lock()
	defer s.long.mu.Unlock()
	s.long.queues[queue] = isLong
	s.fsm.wake(changed(Members)) // the watcher that writes this node's row
	return nil
}

// HasLongDeadLetters reports whether a queue that this process has opened has long dead letters.
func (s *Store) HasLongDeadLetters() bool {
	s.long.mu.Lock()
	defer s.long.mu.Unlock()
	for _, isLong := range s.long.queues {
		if isLong() {
			return true
		}
	}
	return false
}

// DeadLetterHolders returns the names of the members whose rows say that they have long dead letters.
func (s *Store) DeadLetterHolders() (names []string) {
	for _, m := range s.MemberRecords() {
		if m.LongDeadLetters {
			names = append(names, m.Name)
		}
	}
	return names
}

// IsRollbackPrevented reports whether a member has long dead letters, and no member has been rolled back yet.
func (s *Store) IsRollbackPrevented() bool {
	return len(s.DeadLetterHolders()) > 0 && s.HasLevel(featurelevel.LongDeadLetters)
}

// rollbackLoop writes the format that the members' rows require, until that has succeeded or ctx ends.
func (s *Store) rollbackLoop(ctx context.Context) {
	for {
		members := s.Watch(Members)
		var retry <-chan time.Time
		if s.IsRollbackPrevented() {
			err := s.writeNoRollbackFormat()
			if err == nil {
				return
			}
			s.log.Error("cannot protect dead letters from a rollback", "err", err)
			retry = time.After(time.Minute)
		}
		select {
		case <-ctx.Done():
			return
		case <-members:
		case <-retry:
		}
	}
}

func (s *Store) writeNoRollbackFormat() error {
	s.restartMu.Lock()
	defer s.restartMu.Unlock()
	if s.dir.format == noRollbackFormat {
		return nil
	}
	if err := atomicfile.WriteFile(filepath.Join(s.dir.path, formatFile), encodeFormat(noRollbackFormat), 0o600); err != nil {
		return fmt.Errorf("write the data directory: %w", err)
	}
	s.dir.format = noRollbackFormat
	return nil
}

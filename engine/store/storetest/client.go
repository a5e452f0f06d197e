// Package storetest is the test suite for implementations of [engine.Store]. It checks the contract clause by clause,
// and compares random histories with a model.
package storetest

import (
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// Medium is the storage that the successive stores of one test share.
type Medium struct {
	// Open returns a store on the medium, which is empty at first.
	Open func() engine.Store
	// Crash ends s as a crash or a power loss would. random(n) returns a number in [0, n), and decides which
	// uncommitted changes the next Open finds. s may still be closed afterwards.
	Crash func(s engine.Store, random func(n int) int)
	// HasTornWrite, if set, reports whether a crash has interrupted a write. That can look like damage, so only then may a load
	// report lost records.
	HasTornWrite func() bool
	// Fail makes all writes of s fail with err, until Fail(s, nil).
	Fail func(s engine.Store, err error)
	// Clean makes s drop obsolete records. It is nil for a store that does so by itself.
	Clean func(s engine.Store)
}

// Client is an engine.StoreClient.
type Client struct {
	Moved     chan struct{} // signaled by every Progress
	OnRewrite func(before engine.Position) bool
}

// NewClient returns a client that has nothing to rewrite.
func NewClient() *Client { return &Client{Moved: make(chan struct{}, 1)} }

// Progress is called by the store.
func (c *Client) Progress() {
	select {
	case c.Moved <- struct{}{}:
	default:
	}
}

// Rewrite is called by the store.
func (c *Client) Rewrite(before engine.Position) bool {
	return c.OnRewrite == nil || c.OnRewrite(before)
}

// Live returns 0, so that the store cleans early.
func (c *Client) Live() int64 { return 0 }

// T is the part of testing.T that rapid.T has too.
type T interface {
	Helper()
	Fatalf(format string, args ...any)
}

// Await waits until done returns true, and calls it again after every Progress.
func (c *Client) Await(t T, what string, done func() bool) {
	t.Helper()
	timer := time.NewTimer(testkit.Timeout)
	defer timer.Stop()
	for !done() {
		select {
		case <-c.Moved:
		case <-timer.C:
			t.Fatalf("%s: not within %v", what, testkit.Timeout)
		}
	}
}

// Commit waits until all staged changes are committed.
func (c *Client) Commit(t T, s engine.Store) {
	t.Helper()
	p := s.Staged()
	s.Want(p)
	c.Await(t, "commit", func() bool { return s.Committed() >= p })
}

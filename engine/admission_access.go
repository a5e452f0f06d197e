package engine

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// A client that gives up waiting for its first access check leaves a will, which needs a check too. In a storm, those
// checks would take all of a source's capacity. A client with a will therefore waits for a congested source before its
// CONNACK, when leaving costs nothing. Its turn in the pool makes no call, and its later checks count as begun work.

const (
	// minAccessBacklog is the shortest queue of a source that makes connecting clients wait.
	minAccessBacklog = 32
	// turnsPerCall is how many turns occupy a worker for as long as one call. If turns took no time, the whole queue would
	// be admitted before the first check of those clients arrives.
	turnsPerCall = 16
	// minTurnPause is the shortest pause that timers measure well. Shorter ones are added up.
	minTurnPause = 2 * time.Millisecond
)

// accessTurns is the state of a source for these turns.
type accessTurns struct {
	failing  atomic.Bool  // the latest lookup failed; clients connect without waiting for a source that is down
	callTime atomic.Int64 // duration of the latest successful call
	owed     atomic.Int64 // time that turns have yet to pause
}

// findCongestedSource returns a source for which an authenticated client has to wait, or nil.
func (c *Conn) findCongestedSource(hs *handshake, d *Decision) *source {
	hasWaited := c.hadAccessTurn || hs.hasClaimTurn
	if hasWaited || hs.connect.Will == nil || d.Superuser || d.Rules != nil {
		return nil
	}
	for _, entry := range c.l.e.authorizers.values() {
		s := sourceOf(entry.Source)
		if s == nil || s.turns.failing.Load() {
			continue
		}
		if _, queued := s.pool.Load(); queued < minAccessBacklog {
			continue
		}
		if info := c.describeRefused(hs); entry.Source.Concerns(&info, ActionPublish) {
			return s
		}
	}
	return nil
}

// awaitAccessTurn suspends the client until its turn at s, and then admits it. The turn decides nothing about access, so
// the client also continues if it gets none.
func (c *Conn) awaitAccessTurn(hs *handshake, d Decision, s *source) Next {
	proceed := func(b *Batch) Next {
		c.hadAccessTurn = true
		return c.admit(b, hs, d)
	}
	hs.fallback = proceed
	return c.runBlocking(s.pool, func(ctx context.Context) func(*Batch) Next {
		t := &s.turns
		if t.owed.Add(t.callTime.Load()/turnsPerCall) >= int64(minTurnPause) {
			periodic.Sleep(ctx, time.Duration(t.owed.Swap(0))) // the pool handles a canceled turn
		}
		return proceed
	})
}

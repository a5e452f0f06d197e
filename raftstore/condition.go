package raftstore

import (
	"context"
	"encoding/binary"
	"sync"
	"time"
)

// A conditional write checks a view on its own node, and then sends an ordinary command that is pinned to that view: its
// request count is backdated so far that every node rejects the command as too late if any other request is applied first.
// The write then checks again. This needs no command of its own.

type conditionKey struct{}

// condition is the condition of one write.
type condition struct {
	check func(View) error
	spent bool // the write has been applied
}

// WithCondition returns a context for a write that is applied only if check accepts the metadata that directly precede it
// in the log. Otherwise the write returns the error of check and changes nothing. check may be called
// several times, and must not write. The condition applies only to the first write that uses the context.
func WithCondition(ctx context.Context, check func(View) error) context.Context {
	return context.WithValue(ctx, conditionKey{}, &condition{check: check})
}

// conditionOf returns the condition for the next write, or nil.
func conditionOf(ctx context.Context) *condition {
	if c, _ := ctx.Value(conditionKey{}).(*condition); c != nil && !c.spent {
		return c
	}
	return nil
}

// pin checks the current view, and returns the request count that ties a command to it.
func (s *Store) pin(ctx context.Context, c *condition) (since uint64, err error) {
	v := s.View()
	if c.check(v) != nil { // only current metadata can justify a refusal
		if !s.Sync(ctx) {
			return 0, ErrNoLeader
		}
		v = s.View()
		if err := c.check(v); err != nil {
			return 0, err
		}
	}
	if since = v.s.clock - recentRequests; since != 0 { // it may wrap around, as the sum in apply then does
		return since, nil
	}
	// A count of 0 means "unknown", so advance it with a command that changes nothing.
	if err := s.retry(ctx, cmdSweepBans, sweepBans{}, nil); err != nil {
		return 0, err
	}
	return s.pin(ctx, c)
}

// isPinned reports whether a log entry is backdated, given the current request count.
func isPinned(entry []byte, clock uint64) bool {
	return entry[1] == dated && len(entry) >= headerSize+sinceSize &&
		binary.BigEndian.Uint64(entry[headerSize:])+recentRequests < clock+recentRequests/2
}

const (
	maxOvertaken = 3                      // rejected pinned commands in a row, after which the leader delays other commands
	maxYield     = 250 * time.Millisecond // how long it delays them
)

// rightOfWay keeps a steady flow of commands from overtaking pinned ones forever. Only the leader uses it.
type rightOfWay struct {
	mu        sync.Mutex
	overtaken int
	delay     context.Context // other commands wait until it ends; nil before the first delay
	endDelay  context.CancelFunc
}

// yield delays a command that is not pinned.
func (r *rightOfWay) yield(ctx context.Context) {
	r.mu.Lock()
	delay := r.delay
	r.mu.Unlock()
	if delay != nil {
		select {
		case <-delay.Done():
		case <-ctx.Done():
		}
	}
}

// record notes the outcome of a pinned command.
func (r *rightOfWay) record(out outcome) {
	r.mu.Lock()
	defer r.mu.Unlock()
	isDelaying := r.delay != nil && r.delay.Err() == nil
	switch r.overtaken++; {
	case out != forgotten:
		r.overtaken = 0
		if isDelaying {
			r.endDelay()
		}
	case r.overtaken >= maxOvertaken && !isDelaying:
		r.delay, r.endDelay = context.WithTimeout(context.Background(), maxYield)
	}
}

package outbox

import (
	"cmp"
	"errors"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/audit"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// A connector whose messages all become dead letters has an empty queue and a good connection, but it is failing.

const (
	minRejections = 3 // dead letters in a row
	// rejectingTime is how long they must go on after an accepted message. Otherwise the bad rows of one device would make a
	// connector fail between the good rows of the others.
	rejectingTime = time.Minute
)

// rejections describes the dead letters since the remote system last accepted a message.
type rejections struct {
	count int
	sent  int64     // Queue.Sent at those dead letters
	since time.Time // of the first of them, or zero if no message was accepted before it
}

func (r *rejections) add(sent int64, now time.Time) {
	if sent != r.sent {
		*r = rejections{sent: sent, since: now}
	}
	r.count++
}

func (r *rejections) areFailure(sent int64, now time.Time) bool {
	return r.count >= minRejections && sent == r.sent && now.Sub(r.since) >= rejectingTime
}

func (q *Queue) forgetRejections() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.rejections.count = 0
}

// isRejected reports whether all recent messages have become dead letters, and an operator has not dealt with those.
func (q *Queue) isRejected() bool {
	q.mu.Lock()
	failure := q.rejections.areFailure(q.Sent.Load(), time.Now())
	q.mu.Unlock()
	return failure && q.dead.Info().Len > 0
}

// State returns the state of a connector whose consumer is in the given state.
func (q *Queue) State(consumer string) string {
	if consumer == plugins.StateRunning && q.isRejected() {
		return plugins.StateAway
	}
	return consumer
}

// RejectionHealth reports a running connector whose messages all become dead letters. title names it, as in "sink db".
func (q *Queue) RejectionHealth(title string) []plugins.Outage {
	if !q.isRejected() {
		return nil
	}
	q.mu.Lock()
	reason := q.deadReason
	q.mu.Unlock()
	return []plugins.Outage{{
		What: "deliveries of " + title, Message: "all messages of " + title + " become dead letters",
		Why: errors.New(cmp.Or(audit.ErrorClass(reason), "none is accepted") + "; the dead letters have the reason: fix it, and retry them"),
	}}
}

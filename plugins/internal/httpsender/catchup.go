package httpsender

import (
	"context"
	"errors"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/outbox"
)

// Exponential backoff suits an outage. With a receiver that limits its rate or fails single events, it would cost more time
// than the traffic leaves, so these cases get quick attempts first.

const (
	throttleTime = 2 * time.Second // how long after an accepted request a rejection counts as a rate limit
	minHurried   = 100             // a lower Options.MaxTries would be used up by quick attempts
	backlogged   = 64              // events that wait behind a failed one, from which it is examined at once
	quickPause   = 10 * time.Millisecond
	quickProbes  = 8 // later events that are tried for a quick decision
)

// mayHurry reports whether the retry limits leave room for quick attempts.
func (s *Sender) mayHurry() bool {
	return (s.o.MaxTries == 0 || s.o.MaxTries >= minHurried) && (s.o.MaxTime == 0 || s.o.MaxTime > 2*throttleTime)
}

func isTimeout(err error) bool {
	e, ok := errors.AsType[net.Error](err)
	return ok && e.Timeout()
}

// IsRateLimit reports whether err is a response with which servers and proxies limit the rate of requests.
func IsRateLimit(err error) bool {
	r, _ := errors.AsType[statusError](err)
	return r.status == http.StatusTooManyRequests || r.status == http.StatusServiceUnavailable
}

// rateLimit estimates how often a receiver that limits its rate accepts a request.
type rateLimit struct {
	turn chan struct{} // held by the one rejected request that is retried next

	mu         sync.Mutex // guards the fields below
	acceptedAt time.Time
	rejected   bool             // since acceptedAt
	gaps       [2]time.Duration // the latest times between accepted requests that had a rejection between them
}

func (l *rateLimit) accept(now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if gap := now.Sub(l.acceptedAt); l.rejected && gap < throttleTime {
		l.gaps = [2]time.Duration{gap, l.gaps[0]}
	}
	l.acceptedAt, l.rejected = now, false
}

// reject notes a rejection for the rate, and reports whether the receiver has accepted a request recently.
func (l *rateLimit) reject(now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.rejected = true
	return now.Sub(l.acceptedAt) < throttleTime
}

// pause returns the time until the next attempt. It aims a little early, so that the estimate can fall again.
func (l *rateLimit) pause(now time.Time) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	elapsed := now.Sub(l.acceptedAt)
	if elapsed >= throttleTime { // it is an outage, for which each request has its own backoff
		return 0
	}
	return max(min(l.gaps[0], l.gaps[1])*3/4-elapsed, outbox.ThrottlePause(elapsed))
}

// isThrottled reports whether a request that was first tried at began has only met the rate limit of a working receiver.
func (s *Sender) isThrottled(err error, began time.Time) bool {
	return IsRateLimit(err) && s.mayHurry() && s.limit.reject(time.Now()) && max(time.Since(began), RetryAfter(err)) < throttleTime
}

// yield waits after a rejection for the rate. Requests take turns, so that many cause no more attempts than one. It returns
// false if ctx ends.
func (s *Sender) yield(ctx context.Context, err error) bool {
	if wait := RetryAfter(err); wait > 0 {
		return periodic.Sleep(ctx, wait)
	}
	select {
	case s.limit.turn <- struct{}{}:
		defer func() { <-s.limit.turn }()
	case <-ctx.Done():
		return false
	}
	return periodic.Sleep(ctx, min(s.limit.pause(time.Now()), s.o.MaxPause))
}

// isBacklogged reports whether many events of the same client wait behind e.
func isBacklogged(e *Event) bool {
	for range backlogged {
		if e = e.next.Load(); e == nil {
			return false
		}
	}
	return true
}

// isolate tries to find out at once whether a batch that has failed with why is at fault. If that is decided, err is nil for
// a batch that was accepted after all. Only the same client's events count as evidence, because a receiver may be failing
// for one client.
func (s *Sender) isolate(ctx context.Context, batch []*Event, why error) (decided bool, err error) {
	if len(batch) > 1 {
		return true, why
	}
	for range maxStrikes - 2 {
		if !periodic.Sleep(ctx, min(quickPause, s.o.MaxPause)) {
			return true, ctx.Err()
		}
		if err := s.post(ctx, batch); err == nil || CauseOf(err) != Ambiguous || isTimeout(err) {
			return err == nil, nil
		}
	}
	probe := batch[0]
	for range quickProbes {
		if probe = nextProbe(batch[0], probe); probe == batch[0] {
			break
		}
		if err := s.post(ctx, []*Event{probe}); err == nil {
			probe.accepted = true
			err = s.post(ctx, batch)
			return err == nil || CauseOf(err) != Outage, err
		} else if CauseOf(err) == Outage || isTimeout(err) {
			break
		}
	}
	return false, nil
}

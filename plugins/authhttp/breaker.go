package authhttp

import (
	"fmt"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
)

// trialInterval is the time between two requests to a URL that does not respond.
const trialInterval = time.Second

// breaker is a circuit breaker: it immediately fails requests that would otherwise wait for their timeout.
type breaker struct {
	limit  int             // consecutive failures; 0: no limit
	server *backend.Server // nil: no health check

	mu       sync.Mutex
	failures int       // consecutive; guarded by mu, as are the next two
	why      error     // the latest failure
	next     time.Time // of the next trial request
}

// allow returns an error if the request must not be sent.
func (f *breaker) allow() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.limit == 0 || f.failures < f.limit {
		return nil
	}
	now := time.Now()
	if now.Before(f.next) {
		return fmt.Errorf("request not sent after %d consecutive failures: %w", f.failures, f.why)
	}
	f.next = now.Add(trialInterval)
	return nil
}

// record records the outcome of a request.
func (f *breaker) record(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.why = err
	if err == nil {
		f.failures = 0
		return
	}
	if f.failures++; f.failures == f.limit {
		f.next = time.Now().Add(trialInterval)
	}
	if f.server != nil {
		f.server.Recheck()
	}
}

// openReason returns the failure that has opened the breaker, or nil if it is closed.
func (f *breaker) openReason() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.limit == 0 || f.failures < f.limit {
		return nil
	}
	return f.why
}

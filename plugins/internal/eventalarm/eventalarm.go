// Package eventalarm raises alarms about events, and clears each one when its lifetime has passed without another event.
package eventalarm

import (
	"context"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// Set holds the alarms of one plugin. It is safe for concurrent use, also by hooks.
type Set struct {
	alarms    *engine.Alarms
	scheduler *periodic.Scheduler
	stop      context.CancelFunc
	done      chan struct{}

	mu      sync.Mutex
	expires map[string]time.Time // by alarm ID; nil after Close
}

// New returns an empty Set, which must be closed.
func New(e *engine.Engine) *Set {
	ctx, stop := context.WithCancel(context.Background())
	s := &Set{alarms: e.Alarms(), scheduler: e.Scheduler(), stop: stop, done: make(chan struct{}), expires: map[string]time.Time{}}
	go func() {
		defer close(s.done)
		s.scheduler.Run(ctx, time.Second, func() periodic.Pace { return periodic.SteadyIf(s.expire(time.Now()), periodic.Unused) })
	}()
	return s
}

// Raise raises an alarm, or restarts its lifetime and replaces its summary.
func (s *Set) Raise(a engine.Alarm) {
	d, _ := alarm.Lookup(a.ID)
	s.mu.Lock()
	open, isFirst := s.expires != nil, len(s.expires) == 0
	if open {
		s.expires[a.ID] = time.Now().Add(d.Lifetime)
	}
	s.mu.Unlock()
	if open {
		s.alarms.Update(a) // it publishes a message, and so may call hooks
	}
	if open && isFirst {
		s.scheduler.Notify()
	}
}

// expire clears the alarms whose lifetime has passed, and reports whether others remain.
func (s *Set) expire(now time.Time) (remain bool) {
	var over []string
	s.mu.Lock()
	for id, at := range s.expires {
		if now.After(at) {
			over = append(over, id)
			delete(s.expires, id)
		}
	}
	remain = len(s.expires) > 0
	s.mu.Unlock()
	for _, id := range over {
		s.alarms.Clear(id)
	}
	return remain
}

// Close clears the alarms. Later calls of Raise and Close do nothing.
func (s *Set) Close() {
	s.mu.Lock()
	raised := s.expires
	s.expires = nil
	s.mu.Unlock()
	if raised == nil {
		return
	}
	s.stop()
	<-s.done
	for id := range raised {
		s.alarms.Clear(id)
	}
}

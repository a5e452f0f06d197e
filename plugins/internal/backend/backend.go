// Package backend has what the plugins that query an external server share: the health check of that server
// ([Server]), the handling of failed requests and unreadable access rules ([Policy]), and common configuration keys.
// A plugin starts without waiting for its server.
package backend

import (
	"context"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/plugins"
)

// How often a server is looked after, and how long it may take to answer.
const (
	healthyInterval = 10 * time.Second
	retryInterval   = time.Second
	checkTimeout    = 5 * time.Second
)

// Server is one server, or some that stand for each other.
type Server struct {
	name    string
	ping    func(context.Context) error
	recheck chan struct{} // of size 1: look now
	cancel  context.CancelFunc
	ended   chan struct{}

	mu       sync.Mutex
	why      error     // guarded by mu: nil while it is there
	answered time.Time // guarded by mu: when it last was, as Heard knows
	// checked is closed when the next health check to start has ended. It is guarded by mu.
	checked chan struct{}
}

// Watch looks after a server until Stop is called. name is for people: "MySQL server
// 10.0.0.1:3306". ping asks it something that costs nothing.
func Watch(name string, ping func(context.Context) error) *Server {
	ctx, cancel := context.WithCancel(context.Background())
	s := &Server{name: name, ping: ping, recheck: make(chan struct{}, 1), cancel: cancel, ended: make(chan struct{}), checked: make(chan struct{})}
	go s.run(ctx)
	return s
}

func (s *Server) run(ctx context.Context) {
	defer close(s.ended)
	for {
		begin := time.Now()
		s.mu.Lock()
		checked := s.checked
		s.checked = make(chan struct{})
		s.mu.Unlock()
		once, cancel := context.WithTimeout(ctx, checkTimeout)
		err := s.ping(once)
		cancel()
		if ctx.Err() != nil {
			return
		}
		s.mu.Lock()
		if s.answered.After(begin) {
			err = nil // it has come back meanwhile
		}
		s.why = err
		s.mu.Unlock()
		close(checked)
		wait := healthyInterval
		if err != nil {
			wait = retryInterval
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(wait):
		case <-s.recheck:
		}
	}
}

// Doubt says that a question to the server has failed: it is looked after at once.
func (s *Server) Recheck() {
	select {
	case s.recheck <- struct{}{}:
	default:
	}
}

// checkNow runs a health check and returns its result, or nil if ctx ends first.
func (s *Server) checkNow(ctx context.Context) error {
	s.mu.Lock()
	checked := s.checked
	s.mu.Unlock()
	s.Recheck()
	select {
	case <-checked:
	case <-ctx.Done():
	case <-s.ended:
	}
	return s.Err()
}

// Heard says how a question to the server has gone: one that answers is there.
func (s *Server) RecordResult(err error) {
	if err != nil {
		s.Recheck()
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.why, s.answered = nil, time.Now()
}

// Away tells why the server does not answer, nil as long as nothing is known against it.
// Who has a question need not wait for it then.
func (s *Server) Err() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.why
}

// Health is what [plugins.Health] of the plugin says.
func (s *Server) Health() []plugins.Away {
	if why := s.Err(); why != nil {
		return []plugins.Away{{What: s.name, Why: why}}
	}
	return nil
}

// Stop ends the looking after.
func (s *Server) Stop() {
	s.cancel()
	<-s.ended
}

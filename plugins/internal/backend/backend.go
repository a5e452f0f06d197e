// Package backend has what the plugins that query an external server share: the health check of that server
// ([Server]), the handling of failed requests and unreadable access rules ([Policy]), and common configuration keys.
// A plugin starts without waiting for its server.
package backend

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/plugins"
)

// The time between health checks while a server is up and while it is down, and the timeout of a check.
const (
	healthyInterval = 10 * time.Second
	retryInterval   = time.Second
	checkTimeout    = 5 * time.Second
)

// The pause after wrong credentials doubles each time, so that a shared account does not stay locked. Its limit is lower for credentials
// that have worked, because their rejection usually affects all nodes.
const (
	firstLoginPause    = 4 * time.Second
	maxLoginPause      = 5 * time.Minute
	maxKnownLoginPause = 30 * time.Second
)

// Server tracks the health of an external server, or of a group of interchangeable servers.
type Server struct {
	name    string
	ping    func(context.Context) error
	recheck chan struct{} // requests an immediate health check; capacity 1
	cancel  context.CancelFunc
	ended   chan struct{}

	hasAccount bool // see WatchAccount

	mu        sync.Mutex
	why       error     // why the server is down, or nil; guarded by mu
	answered  time.Time // time of the last successful request; guarded by mu
	hasWorked bool      // a check or a request has succeeded; guarded by mu
	// checked is closed when the next health check to start has ended. It is guarded by mu.
	checked chan struct{}
}

// Watch checks the health of a server until Stop is called. name appears in alerts, such as "MySQL server
// 10.0.0.1:3306". ping should send a cheap request.
func Watch(name string, ping func(context.Context) error) *Server { return watch(name, ping, false) }

// WatchAccount is [Watch] for a server that may lock the broker's account. It backs off while ping returns [WrongCredentials].
func WatchAccount(name string, ping func(context.Context) error) *Server {
	return watch(name, ping, true)
}

func watch(name string, ping func(context.Context) error, hasAccount bool) *Server {
	ctx, cancel := context.WithCancel(context.Background())
	s := &Server{name: name, ping: ping, recheck: make(chan struct{}, 1), cancel: cancel, ended: make(chan struct{}), checked: make(chan struct{})}
	s.hasAccount = hasAccount
	go s.run(ctx)
	return s
}

func (s *Server) run(ctx context.Context) {
	defer close(s.ended)
	var loginPause time.Duration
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
			err = nil // a request has succeeded since the check began
		}
		s.why = err
		s.hasWorked = s.hasWorked || err == nil
		s.mu.Unlock()
		close(checked)
		wait := healthyInterval
		recheck := s.recheck
		_, mayLockAccount := errors.AsType[credentialsError](err)
		switch {
		case err == nil:
			loginPause = 0
		case mayLockAccount:
			loginPause = nextLoginPause(loginPause, s.Login())
			wait = loginPause
			recheck = nil // failing clients must not shorten the pause
		default:
			wait = retryInterval
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(wait):
		case <-recheck:
		}
	}
}

func nextLoginPause(last time.Duration, login plugins.Login) time.Duration {
	limit := maxLoginPause
	if login.HasWorked {
		limit = maxKnownLoginPause
	}
	return min(max(2*last, firstLoginPause), limit)
}

// Login returns the result for [plugins.Account].
func (s *Server) Login() plugins.Login {
	s.mu.Lock()
	defer s.mu.Unlock()
	login := plugins.Login{Works: s.hasWorked && s.why == nil, HasWorked: s.hasWorked}
	if s.hasAccount && s.why != nil && NewCheck("login", s.why).Outcome == plugins.Rejected {
		login.Rejection = s.why
	}
	return login
}

// Recheck triggers an immediate health check. Call it after a request has failed.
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

// RecordResult records the result of a request. A success marks the server as up, and a failure triggers a health
// check.
func (s *Server) RecordResult(err error) {
	if err != nil {
		s.Recheck()
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.why, s.answered = nil, time.Now()
	s.hasWorked = true
}

// Err returns why the server is down, or nil if it is not known to be down. Callers use it to fail fast.
func (s *Server) Err() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.why
}

// Health returns the server's entry for [plugins.Health], if it is down.
func (s *Server) Health() []plugins.Outage {
	if why := s.Err(); why != nil {
		return []plugins.Outage{{What: s.name, Message: s.describeFailure(why), Why: why}}
	}
	return nil
}

// Stop ends the health checks.
func (s *Server) Stop() {
	s.cancel()
	<-s.ended
}

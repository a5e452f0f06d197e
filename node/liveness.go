package node

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

const (
	livenessInterval = time.Second
	// stuckAfter is the number of consecutive checks that a probe must miss before the node counts as stuck. Checks are
	// counted instead of seconds, because a process that is paused or gets no CPU runs no checks either.
	stuckAfter = 30
)

var errStuck = errors.New("an event loop is stuck: its clients are not being served")

// liveness detects stuck event loops, for /livez and the systemd watchdog.
type liveness struct {
	probe func() (answered func() bool)
	log   *slog.Logger

	mu       sync.Mutex
	answered func() bool // of the outstanding probe; nil before the first
	missed   int         // checks since that probe was sent
}

// run checks the event loops until ctx ends.
func (l *liveness) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-periodic.Next(livenessInterval):
			l.check()
		}
	}
}

// check sends a new probe if the previous one was answered, and otherwise counts a miss.
func (l *liveness) check() {
	l.mu.Lock()
	before := l.missed
	if l.answered == nil || l.answered() {
		l.answered, l.missed = l.probe(), 0
	} else {
		l.missed++
	}
	after := l.missed
	l.mu.Unlock()
	switch {
	case after == stuckAfter:
		l.log.Error("event loop is stuck: failing /livez", "for", stuckAfter*livenessInterval)
	case after == 0 && before >= stuckAfter:
		l.log.Warn("event loop has recovered")
	}
}

// err returns an error while an event loop is stuck.
func (l *liveness) err() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.missed >= stuckAfter && !l.answered() {
		return errStuck
	}
	return nil
}

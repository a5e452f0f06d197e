package node

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/longlock"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

const (
	livenessInterval = time.Second
	// stuckAfter is the number of consecutive checks that a probe must miss before the node counts as stuck. Checks are
	// counted instead of seconds, because a process that is paused or gets no CPU runs no checks either.
	stuckAfter = 30
	// answerTime is how long a loop that seems stuck after a rest may take to answer, in case the process has been paused.
	answerTime = 200 * time.Millisecond
)

var errStuck = errors.New("an event loop is stuck: its clients are not being served")

// liveness detects stuck event loops, for /livez and the systemd watchdog.
type liveness struct {
	probe     func() (answered func() bool)
	busyFor   func() time.Duration // see [transport.Driver.BusyFor]
	scheduler *periodic.Scheduler
	log       *slog.Logger

	mu        longlock.Mutex
	answered  func() bool // of the outstanding probe; nil before the first
	missed    int         // checks since that probe was sent
	checkedAt time.Time
}

// run checks the event loops until ctx ends.
func (l *liveness) run(ctx context.Context) {
	l.scheduler.Run(ctx, livenessInterval, func() periodic.Pace {
		l.catchUp()
		l.check()
		return periodic.Relaxed
	})
}

// catchUp counts the checks that a loop would have missed if the node had not rested.
func (l *liveness) catchUp() {
	l.mu.Lock()
	defer l.mu.Unlock()
	unchecked, busy := time.Since(l.checkedAt), l.busyFor()
	hasRested := l.missed == 0 && unchecked > 2*livenessInterval
	hasPaused := busy < unchecked+livenessInterval // a loop under load never pauses, and its node does not rest
	if !hasRested || !hasPaused || busy < livenessInterval {
		return
	}
	l.answered = l.probe()
	time.Sleep(answerTime)
	if !l.answered() {
		l.scheduler.Wake()
		l.setMissed(int(l.busyFor() / livenessInterval))
	}
}

// check sends a new probe if the previous one was answered, and otherwise counts a miss.
func (l *liveness) check() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.checkedAt = time.Now()
	if l.answered == nil || l.answered() {
		l.answered = l.probe()
		l.setMissed(0)
	} else {
		l.scheduler.Wake()
		l.setMissed(l.missed + 1)
	}
}

// setMissed logs when a loop gets stuck or recovers. l.mu is held.
func (l *liveness) setMissed(missed int) {
	switch {
	case missed >= stuckAfter && l.missed < stuckAfter:
		l.log.Error("event loop is stuck: failing /livez", "for", time.Duration(missed)*livenessInterval)
	case missed < stuckAfter && l.missed >= stuckAfter:
		l.log.Warn("event loop has recovered")
	}
	l.missed = missed
}

// err returns an error while an event loop is stuck.
func (l *liveness) err() error {
	l.catchUp()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.missed >= stuckAfter && !l.answered() {
		return errStuck
	}
	return nil
}

// Package loglimit rate-limits log lines that clients can trigger at will.
package loglimit

import (
	"sync"
	"time"
)

// A Limiter allows one line per interval and counts the others. The zero value is ready to use.
type Limiter struct {
	mu         sync.Mutex
	last       time.Time // under mu: when a line was last allowed
	suppressed int64     // under mu: lines since then
}

// Allow reports whether to write a line now, and if so how many were suppressed since the last one.
func (l *Limiter) Allow(interval time.Duration) (suppressed int64, ok bool) {
	now := time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.last.IsZero() && now.Sub(l.last) < interval {
		l.suppressed++
		return 0, false
	}
	suppressed, l.last, l.suppressed = l.suppressed, now, 0
	return suppressed, true
}

package node

import (
	"sync"
	"time"
)

// seldomEvery is how long a line stays away that has been written once.
const seldomEvery = 10 * time.Minute

// seldom lets a line through once in a while, for what happens as often as strangers like
// but is to be seen at every level of the log.
type seldom struct {
	mu   sync.Mutex
	last time.Time // under mu: when a line was let through
	kept int64     // under mu: how many were not since
}

// pass reports whether to write the line now, and how many were kept back before it.
func (s *seldom) pass() (kept int64, ok bool) {
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.last.IsZero() && now.Sub(s.last) < seldomEvery {
		s.kept++
		return 0, false
	}
	kept, s.last, s.kept = s.kept, now, 0
	return kept, true
}

// Package sieve keeps lines that others can cause at will from filling the log.
package sieve

import (
	"sync/atomic"
	"time"
)

// Every is the time in which one line of a kind goes through.
const Every = 10 * time.Second

// A Sieve lets one line of a kind through in a while and counts the rest. The zero value is ready.
type Sieve struct{ last, dropped atomic.Int64 }

// Pass reports whether to write a line at now, ns since the epoch, and how many were kept back before.
func (s *Sieve) Pass(now int64) (dropped int64, ok bool) {
	last := s.last.Load()
	if now-last < int64(Every) || !s.last.CompareAndSwap(last, now) {
		s.dropped.Add(1)
		return 0, false
	}
	return s.dropped.Swap(0), true
}

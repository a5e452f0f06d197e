//go:build linux

package main

import (
	"testing"
	"time"
)

func TestFeedKeepsItsPace(t *testing.T) {
	const pace, perRead = 20_000, 100
	f := newFeed(&conn{}, 5000, 16, pace)
	now := f.start.Add(time.Minute) // a slow setup must not be made up for with a burst
	f.restartPace(now)
	for range 1000 {
		now = now.Add(time.Millisecond)
		if !f.isAhead(now) {
			f.total += perRead
		}
	}
	if f.total < pace-perRead || f.total > pace+perRead {
		t.Errorf("read %d messages in a second, want %d", f.total, pace)
	}
}

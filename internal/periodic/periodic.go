// Package periodic times the background jobs of a node. On an idle node, waking the Go scheduler costs far more than a job does,
// and each time.Ticker wakes it at a moment of its own. All periods therefore count from one origin, and a [Scheduler] suspends the
// jobs that a quiet node does not need.
package periodic

import (
	"context"
	"time"
)

// origin is a whole second, so that the moments are the same in each run with a simulated clock. Add keeps the monotonic reading, which
// Truncate would remove.
var origin = func() time.Time {
	now := time.Now()
	return now.Add(-time.Duration(now.Nanosecond()))
}()

// Until returns the time until the next multiple of period since the origin. It is above 0 and at most period.
func Until(period time.Duration) time.Duration {
	now := time.Now()
	return nextMultiple(now, period).Sub(now)
}

func nextMultiple(now time.Time, period time.Duration) time.Time {
	elapsed := now.Sub(origin) % period
	if elapsed < 0 { // a simulated clock can be before the origin
		elapsed += period
	}
	return now.Add(period - elapsed)
}

// Next returns a channel that receives the time at the next multiple of period. Call it in each round of a loop, in place
// of a ticker. Unlike a ticker, it does not make up for a moment that passed while the loop was busy.
func Next(period time.Duration) <-chan time.Time { return time.After(Until(period)) }

// Sleep waits for d, and returns false if ctx has ended.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err() == nil
}

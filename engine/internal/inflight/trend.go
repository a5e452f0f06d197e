package inflight

import "time"

const (
	// The rate of a backlog is measured over sampleInterval, or over at least minSampleInterval if its messages expire soon.
	sampleInterval, minSampleInterval = int64(time.Second), int64(100 * time.Millisecond)
	// drainTime is the time within which a backlog must be expected to drain. Otherwise it is stalled.
	drainTime = int64(time.Minute)
	// longBacklog is the length from which mosquitto and EMQ drop messages by default.
	longBacklog = 1000
	// A backlog may be stalled for this long, because the arrival of a burst looks like a stall.
	longBacklogGrace  = int64(2 * time.Second)
	shortBacklogGrace = int64(10 * time.Second)
	// surgeBytes is the growth of a backlog that ends the grace period. In less time than that period, a fleet can make a queue page to
	// disk, from where it drains more slowly.
	surgeBytes = 8 << 20
)

// A Backlog describes the messages that wait for a window.
type Backlog struct {
	Len         int
	MessageSize int64 // the average
	NearLimit   bool  // their queue may soon overflow
	ExpiresAt   int64 // when the last of them expires, or 0
}

// A Trend follows one backlog until it has drained, and decides how far a window may grow for it. It is not safe for
// concurrent use.
type Trend struct {
	sampledAt int64
	stalledAt int64 // the first of the consecutive samples that found a stall, so that one long pause does not count
	sampled   int   // the length at sampledAt
	shortest  int
	stalled   bool
	ceiling   int
}

// NewTrend returns the trend of a backlog that has the given length now.
func NewTrend(now int64, backlog int) *Trend {
	return &Trend{sampledAt: now, sampled: backlog, shortest: backlog}
}

// Observe records the state of the backlog. It returns the ceiling for a client that has not said how many messages it accepts, or 0 if
// the initial window is enough. The ceiling never falls, because a larger window hides the stall that it was needed for.
func (t *Trend) Observe(now int64, b Backlog) (ceiling int) {
	t.shortest = min(t.shortest, b.Len)
	growth := b.Len - t.shortest
	threatens := b.NearLimit || int64(growth)*b.MessageSize >= surgeBytes
	switch {
	case threatens && growth >= longBacklog:
		// Publishers on several event loops outrun DefaultCeiling, and an overflow is worse than a large window.
		t.ceiling = MaxSize
	case t.ceiling > 0:
	case b.NearLimit, t.sample(now, b):
		t.ceiling = DefaultCeiling
	}
	return t.ceiling
}

// sample measures the rate of the backlog if that is due, and reports whether a stall has outlasted its grace period.
// Messages that expire soon shorten all of these times, so that the window has grown before they are lost.
func (t *Trend) sample(now int64, b Backlog) bool {
	backlog, deadline := b.Len, drainTime
	if b.ExpiresAt > now {
		deadline = min(deadline, b.ExpiresAt-now)
	}
	elapsed := now - t.sampledAt
	if elapsed < min(sampleInterval, max(deadline/8, minSampleInterval)) {
		return false
	}
	netRate := float64(t.sampled-backlog) / float64(elapsed)
	if !t.stalled {
		t.stalledAt = now
	}
	t.stalled = netRate*float64(deadline) < float64(backlog)
	t.sampledAt = now
	t.sampled = backlog

	grace := shortBacklogGrace
	if backlog >= longBacklog {
		grace = longBacklogGrace
	}
	return t.stalled && now-t.stalledAt >= min(grace, deadline/4)
}

// Package inflight adapts the size of a subscriber's in-flight window.
//
// The window is also the size of the client's buffers and the number of its concurrent handlers, which timing cannot reveal. A [Trend]
// therefore decides whether a window has to grow at all, and [Backoffs] keeps it from breaking the same client repeatedly.
//
// Like TCP Vegas, a [Controller] compares the latency with a baseline. A round begins when the window is full, and ends when as many
// messages have been acknowledged as the window holds. The baseline is the duration of a round at the initial size. If the window is
// the bottleneck, because the client is far away or acknowledges in batches, a larger window leaves that duration unchanged. If the
// client is the bottleneck, the duration grows with the window.
//
// The invariant is that the window settles at the largest size whose rounds take at most 1.5 times the baseline, or 100 ms (10 ms
// after [Controller.Restrain]). It is never below the initial size. All times are in nanoseconds.
package inflight

import "time"

const (
	// MaxSize is the largest window. It leaves most packet identifiers free, also after a restore has added to the window.
	MaxSize = 1 << 14
	// DefaultCeiling is the largest window for a client that has not said how many messages it accepts, unless its queue may overflow.
	DefaultCeiling = 1 << 10
	// MaxBytes is the size of the unacknowledged messages from which only the initial window applies. The caller enforces it.
	MaxBytes = 8 << 20
)

const (
	// harmlessRound is always acceptable. Shorter rounds measure the scheduling of two processes more than the client.
	harmlessRound = int64(100 * time.Millisecond)
	// restrainedRound takes its place after Restrain.
	restrainedRound = int64(10 * time.Millisecond)
	// slowRound is the duration from which a client that acknowledges steadily gets no larger window, because its PINGRESP would
	// wait behind more messages.
	slowRound = int64(2 * time.Second)
	// minTimeout is the lower bound of Controller.timeout.
	minTimeout = int64(time.Second)
	// maxLateAcks is the number of consecutive late acknowledgments that reset the window. Fewer can be stragglers.
	maxLateAcks = 4
)

// A Controller sizes the window of one connection. It is not safe for concurrent use.
type Controller struct {
	size, initial, ceiling int
	backoff                backoff
	harmless               int64 // the duration of a round that is always acceptable

	baseline    int64 // the shorter of the last two rounds at the initial size, so that one stall does not count
	lastInitial int64 // the last of those rounds

	awaited      int // acknowledgments until the round ends; 0 between rounds
	beganAt      int64
	ackedAt      int64
	longestPause int64 // between two acknowledgments of the round
	lateAcks     int

	peak      int // the highest demand since peakSince
	peakSince int64
}

// New returns a controller for a window that has the initial size, and does not grow beyond ceiling.
func New(now int64, initial, ceiling int) *Controller {
	return &Controller{size: initial, initial: initial, ceiling: min(ceiling, MaxSize), harmless: harmlessRound, ackedAt: now, peakSince: now}
}

// Restrain is for a client that loses its queue if it reconnects. Its PINGRESP waits behind the whole window, so if the client suddenly
// becomes slow, a large window makes it give up the connection. The window then grows little beyond what raises the client's rate. That
// costs a distant client nothing, because its baseline decides.
func (c *Controller) Restrain() { c.harmless = restrainedRound }

// Size returns the number of messages that may be unacknowledged.
func (c *Controller) Size() int { return c.size }

// Initial returns the size at which the window began.
func (c *Controller) Initial() int { return c.initial }

// RaiseCeiling lets the window grow to at least the given size.
func (c *Controller) RaiseCeiling(ceiling int) { c.ceiling = max(c.ceiling, min(ceiling, MaxSize)) }

// IsIdle reports whether the window has its initial size and has not been full lately, so that it needs no controller.
func (c *Controller) IsIdle(now int64) bool {
	return c.size == c.initial && c.awaited == 0 && now-c.ackedAt > c.timeout()
}

// NoteSend records that a message was sent. demand is the number of messages that are unacknowledged or queued.
func (c *Controller) NoteSend(now int64, demand int) {
	if now-c.peakSince > minTimeout { // saves a call
		c.ShrinkUnused(now, demand)
	}
	c.peak = max(c.peak, demand)
	if c.awaited == 0 && demand >= c.size {
		c.awaited, c.beganAt, c.ackedAt, c.longestPause = c.size, now, now, 0
	}
}

// NoteAck records that the delivery of a message that was sent at sentAt has ended.
func (c *Controller) NoteAck(now, sentAt int64) {
	if c.size == c.initial || now-sentAt <= c.timeout() {
		c.lateAcks = 0
	} else if c.lateAcks++; c.lateAcks == maxLateAcks { // the client has become slow, and its round could take hours
		c.resize(c.initial)
	}
	if c.awaited == 0 {
		return
	}
	c.longestPause = max(c.longestPause, now-c.ackedAt)
	c.ackedAt = now
	c.awaited--
	if c.awaited == 0 {
		c.endRound(now)
	}
}

// ShrinkUnused limits the window to twice its recent demand. An earlier burst says little about the messages that come next.
func (c *Controller) ShrinkUnused(now int64, demand int) {
	elapsed := now - c.peakSince
	if elapsed <= c.timeout() {
		return
	}
	used := demand
	if elapsed <= 2*c.timeout() {
		used = max(used, c.peak)
	}
	if 2*used < c.size {
		c.resize(2 * used)
	}
	c.peak, c.peakSince = demand, now
}

// timeout returns the time after which an acknowledgment is late, and after which an unused window shrinks.
func (c *Controller) timeout() int64 { return max(4*c.baseline, minTimeout) }

// endRound scales the window so that the next round takes the target time, if the client's rate stays the same.
func (c *Controller) endRound(now int64) {
	took := max(now-c.beganAt, 1)
	if c.size == c.initial {
		c.baseline = min(took, c.lastInitial)
		c.lastInitial = took
	}
	target := c.baseline * 3 / 2
	nearBaseline := took <= c.baseline*11/10
	switch {
	case c.size == c.initial && !nearBaseline: // the two rounds disagree, so measure again
		target = 0
	case took > slowRound && c.longestPause < took/4: // the client is slow, and was never idle
		target = min(c.baseline, took)
	case c.size >= c.initial*3/2 && nearBaseline: // growth has added no latency so far
		target = 2 * took
	}
	factor := min(float64(max(target, c.harmless))/float64(took), 2)
	size := int(factor*float64(c.size) + 0.5)
	if now < c.backoff.until {
		size = min(size, c.backoff.ceiling)
	}
	c.resize(size)
}

// resize sets the size within its bounds, and abandons the current round.
func (c *Controller) resize(size int) {
	c.size = max(min(size, c.ceiling), c.initial)
	c.awaited = 0
}

package engine

import (
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// The node pauses a client for a rate limit, a back end, a rule, other nodes, the pager or the store. It cannot see a PINGREQ or the end
// of the stream meanwhile, because they are behind the client's other input. Every pause therefore calls Conn.watchPause, which applies
// one rule:
//
//   - The client gets PINGRESP without asking, unless it seems to have closed its socket; see mayHaveExited.
//   - A reset is noticed, and counts like a takeover: the connection no longer waits for other nodes, the pager or the store's cleaner.
//   - Input that is still blocked blockedInputTimeout after either of those is dropped and counted. After a reset, that applies only
//     if the end of the connection matters to other clients; see isEndUrgent.

const (
	// blockedInputTimeout is how long the input of a client that has left may be held up, as by a rate limit or a back end.
	blockedInputTimeout = 5 * time.Second
	// pauseCheckInterval is how often a paused connection is examined.
	pauseCheckInterval = int64(250 * time.Millisecond)
	// maxPauseGap is the longest time between two pauses that count as one.
	maxPauseGap = int64(time.Second)
	// maxPingrespInterval is below the time for which common clients wait for a PINGRESP.
	maxPingrespInterval = int64(4 * time.Second)
	// minBacklog is the amount of unread input from which the client's kernel may hold more, including the end of the stream.
	minBacklog = 4 << 10
)

// unreadCounter is a Transport that can count the bytes that have arrived, and that it has not read yet.
type unreadCounter interface{ Unread() int }

// resetDetector is a Transport that keeps the unread input of a connection that was reset, and can tell that without reading.
type resetDetector interface{ WasReset() bool }

// A pauseWatch attends to one connection while pauses follow each other. Only its timer refers to it.
type pauseWatch struct {
	c          *Conn
	timer      timer
	pausedAt   int64 // when it last found a pause
	answeredAt int64 // when it began, or last sent PINGRESP
	wasReset   bool
	blockedFor int64 // since the reset
}

// watchPause is called when a pause of c has begun. The caller parses the input of c, and may hold c.mu.
func (c *Conn) watchPause(b *Batch) {
	if c.session != nil && c.ofClient() { // a login has timeouts of its own
		c.startWatch(b)
	}
}

func (c *Conn) startWatch(b *Batch) {
	if c.activity.Or(pauseWatched)&pauseWatched == 0 {
		w := &pauseWatch{c: c, pausedAt: b.now, answeredAt: b.now}
		w.timer.Owner = w
		b.e.setTimer(&w.timer, b.now+pauseCheckInterval)
	}
}

func (w *pauseWatch) fire(b *Batch) {
	c := w.c
	if c.ended.Load() {
		return
	}
	// A hold ends in a tick, so this timer could always find the gap before the next one.
	hadHold := c.activity.And(^holdEnded)&holdEnded != 0
	switch {
	case hadHold || c.isPaused():
		w.followReset(b)
		w.answerKeepAlive(b)
		w.pausedAt = b.now
	case b.now-w.pausedAt >= maxPauseGap:
		c.activity.And(^pauseWatched)
		if c.isPaused() { // that pause has relied on w
			c.startWatch(b)
		}
		return
	}
	b.e.setTimer(&w.timer, b.now+pauseCheckInterval)
}

// isPaused reports whether the node is not reading from c, or withholds a PINGRESP behind an acknowledgment.
func (c *Conn) isPaused() bool {
	c.mu.Lock()
	isHeld := c.held || (c.limits != nil && c.limits.until.Load() != 0)
	c.mu.Unlock()
	return isHeld || c.suspended.Load() || c.hasDeferred(func(w wait) bool { return w.kind == packet.TypePingresp })
}

// answerKeepAlive sends a PINGRESP ahead of the deferred packets, if one is due.
func (w *pauseWatch) answerKeepAlive(b *Batch) {
	c, keepAlive := w.c, int64(0)
	c.mu.Lock()
	if c.ready && !c.blocked {
		keepAlive = int64(c.keepAlive) * int64(time.Second)
	}
	c.mu.Unlock()
	interval := min(keepAlive/5, maxPingrespInterval)
	if keepAlive == 0 || b.now-w.answeredAt < interval {
		return
	}
	if c.mayHaveExited(b.now-c.requestedAt < keepAlive-interval) {
		return
	}
	w.answeredAt = b.now
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ready {
		b.counts[PacketsPingresp]++
		c.queue(b, (*packet.Pingresp)(nil).Append(nil, c.version))
	}
}

// mayHaveExited reports whether c may be a job that has written everything and closed its socket. Such a socket answers a PINGRESP with a
// reset, which discards what it has not sent yet, and publishes the will. A backlog hides the end of the stream, so it counts too while
// isEarly says that a live client still waits: common clients do not give up within their first keep-alive period.
func (c *Conn) mayHaveExited(isEarly bool) bool {
	if t, ok := c.t.(closeDetector); ok && t.IsPeerClosed() {
		return true
	}
	t, ok := c.t.(unreadCounter)
	return ok && isEarly && t.Unread() >= minBacklog
}

// followReset ends a connection that has been blocked for too long since its reset. No CONNECT waits for that end, so the time in which
// its messages are being delivered does not count.
func (w *pauseWatch) followReset(b *Batch) {
	c := w.c
	if !w.wasReset {
		if t, ok := c.t.(resetDetector); ok && t.WasReset() {
			w.wasReset = true
			c.markLeft()
		}
		return
	}
	if !b.e.suspended.isPostponed(c) {
		w.blockedFor += b.now - w.pausedAt
	}
	if w.blockedFor >= int64(blockedInputTimeout) && c.takeover.Load() == nil && c.isEndUrgent() {
		c.dropBlockedInput(b, ending{reason: ReasonClosed}, ResetsForced, "connection was reset: dropped its blocked input")
	}
}

// isEndUrgent reports whether c delays a will, or takes messages that could be queued or go to another member of a share group. Otherwise
// nothing is gained by dropping its input, and a job that exits without reading its acknowledgments resets its connection too.
func (c *Conn) isEndUrgent() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.will != nil || c.session.subs.len.Load() > 0
}

// markLeft records a takeover or a reset. The remaining input is finite, so it ends the pauses that only slow down a publisher.
func (c *Conn) markLeft() {
	c.activity.Or(clientLeft)
	if c.activity.Load()&inputOffloaded != 0 {
		c.l.e.links.pace.wake()
	}
}

// hasLeft reports whether markLeft was called. c may be nil.
func (c *Conn) hasLeft() bool { return c != nil && c.activity.Load()&clientLeft != 0 }

// dropBlockedInput ends c without handling the rest of its input.
func (c *Conn) dropBlockedInput(b *Batch, how ending, counter Metric, warning string) {
	how.detail = "its last packets were dropped, because they were still blocked after " + blockedInputTimeout.String()
	b.counts[counter]++
	if suppressed, ok := mayLog(&b.e.sessions.forcedLog, b.now); ok {
		b.e.log.Warn(warning, "clientid", c.session.clientID, "peer", c.info.Peer, "waited", blockedInputTimeout, loglimit.Key, suppressed)
	}
	c.end(b, how)
}

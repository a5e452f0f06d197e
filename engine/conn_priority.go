package engine

import "time"

// A busy driver reads each connection once before it reads any again. Thousands of publishers then add to a queue while its
// consumer gets one window. The driver is therefore asked to serve such a consumer between its other reads. The publishers slow
// down by the time that the deliveries take. Nobody waits for the consumer, so one that is really slow delays nobody.

// prioritizer is a Transport whose driver can serve it ahead of other connections.
type prioritizer interface {
	// Prioritize requests that for at least the given time, or ends it if the time is 0.
	Prioritize(time.Duration)
}

const (
	// priorityLease is how long a consumer keeps its priority after it was last behind.
	priorityLease = time.Second
	// A consumer is behind from this length or size of its queue.
	behindLen, behindBytes = 64, 1 << 20
)

// requestPriority begins or renews the priority of c, whose session s has more messages than it can send.
func (c *Conn) requestPriority(b *Batch, s *Session) {
	if c.priorityUntil.Load()-b.now > int64(priorityLease/2) || c.isMostlyPublisher() {
		return
	}
	c.priorityUntil.Store(b.now + int64(priorityLease))
	b.events = append(b.events, event{kind: evBehind, s: s})
}

// isMostlyPublisher reports whether c has sent more than two messages for each acknowledgment. Priority would speed up its flood.
func (c *Conn) isMostlyPublisher() bool {
	messages := c.received.messages.Load()
	return messages > behindLen+2*(c.received.packets.Load()-messages)
}

// expirePriority ends a priority that was not renewed. If a renewal races with this, the next renewal restores the priority.
func (c *Conn) expirePriority(now int64) {
	if until := c.priorityUntil.Load(); now > until && c.priorityUntil.CompareAndSwap(until, 0) {
		c.prioritize(0)
	}
}

// prioritize passes a request to the driver. No lock is held.
func (c *Conn) prioritize(d time.Duration) {
	if t, ok := c.t.(prioritizer); ok {
		t.Prioritize(d)
	}
}

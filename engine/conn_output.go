package engine

import (
	"math"

	"github.com/lacewing-mqtt/lacewing/engine/internal/output"
)

// earlyFlush is the output size, in bytes, at which a connection is written before the round ends. Without it, a round
// with many publishers could overflow the output of a subscriber that is keeping up.
const earlyFlush = 128 << 10

// The bits of Conn.touched. A round with broadcasts is long, so other rounds do not leave their output to it.
const touchedByRound, touchedByBroadcast = 1, 2

// touch adds c to the connections that b will flush. c.mu is held.
func (c *Conn) touch(b *Batch) {
	if c.touched&b.touch == 0 {
		c.touched |= b.touch
		b.touched = append(b.touched, c)
	}
}

// send queues an encoded packet behind any packets that wait for a store commit. The packet is never dropped: if the
// client does not read its responses, the broker stops handling its requests.
func (c *Conn) send(b *Batch, p []byte) { c.sendAt(b, 0, p) }

// queue appends an encoded packet to the output. c.mu is held.
func (c *Conn) queue(b *Batch, p []byte) { c.queueMany(b, p, 1) }

// queueMany appends p, which contains n encoded packets, to the output. c.mu is held.
func (c *Conn) queueMany(b *Batch, p []byte, n int) {
	if c.dead {
		return
	}
	if c.out == nil {
		c.out = output.New()
	}
	c.out.Write(p)
	c.replies = int32(min(int64(c.replies)+int64(len(p)), math.MaxInt32))
	c.sent.packets += int64(n)
	c.respondedAt = b.now
	if c.ofClient() {
		b.counts[PacketsSent] += int64(n)
	}
	c.touch(b)
}

// flush writes the pending output, unless the transport is full or another goroutine is writing, which then writes this
// output too. Afterwards it closes a connection that has ended, or resumes its input and deliveries if there is room. No
// lock is held.
//
// At most one goroutine is in Transport.Write, and it does not hold c.mu there, so a slow write blocks no publisher.
func (c *Conn) flush(b *Batch) {
	c.mu.Lock()
	c.touched = 0
	if c.tenant != nil {
		c.countSent()
	}
	// A closing connection does not wait for a full transport: its remaining output is discarded below.
	if c.writing || c.blocked && !c.closing {
		c.mu.Unlock()
		return
	}
	hasFailed := false
	for c.out != nil && c.out.Size() > 0 && !c.dead && !c.blocked {
		// Replies, such as a PINGRESP, must not wait behind a long backlog of deliveries.
		if c.out.IsOverdue(b.now) && c.replies > 0 && c.isNetworkClient() {
			c.out.Expedite(b.now)
		}
		c.writing, c.gotWritable = true, false
		vec := append(b.vec[:0], c.out.Pending()...) // a copy, because others add output during the write
		size := c.out.Size()
		c.mu.Unlock()
		n, err := c.t.Write(vec)
		clear(vec)
		b.vec = vec[:0]
		if c.ofClient() {
			b.counts[BytesSent] += int64(n)
		}
		c.mu.Lock()
		c.writing = false
		c.sent.bytes += int64(n)
		if c.tenant != nil {
			c.tenant.bytesOut.Add(int64(n))
		}
		if n < size {
			c.out.ConsumePart(n, b.now)
		} else {
			c.out.Consume(n)
		}
		if c.awaitsReader && n > 0 { // the client is paused, so the bytes that it accepts show that it is alive
			c.noteAlive(b.now)
		}
		switch {
		case err != nil: // the driver will call Closed after the remaining input
			c.dead, hasFailed = true, true
		case n < size:
			c.blocked = !c.gotWritable && !c.dead // Writable may have been called before Write returned
		}
	}
	if c.out != nil && (c.out.Size() == 0 || c.dead || c.closing) {
		c.out.Free()
		c.out = nil
	}
	if c.closing {
		c.dead = true
		c.mu.Unlock()
		c.t.Close()
		return
	}
	size := 0
	if c.out != nil {
		size = c.out.Size()
	}
	limit := b.e.settings.Load().maxOutput()
	c.replies = int32(min(int(c.replies), size))
	// Input and deliveries resume at half of the limit, so that they do not stop again at once.
	resume := c.awaitsReader && (c.dead || int(c.replies)+c.wait.size() <= limit/2)
	if resume {
		c.awaitsReader = false
	}
	feed := c.wantsRoom && c.ready && size <= limit/2
	if feed {
		c.wantsRoom = false
	}
	c.mu.Unlock()
	// These steps take c.mu again, or locks that precede it.
	if hasFailed {
		c.markLeft(b)
	}
	if resume {
		c.noteAlive(b.now)
		c.pause.Load().resumeAside(b)
	}
	if feed {
		c.session.pump(b, c)
	}
}

// isNetworkClient reports whether c is an MQTT client on a socket. Links and gateways rely on the order of their output.
func (c *Conn) isNetworkClient() bool {
	_, isSocket := c.t.(KeepAliver)
	return isSocket && c.ofClient()
}

// stuck reports whether the transport is full.
func (c *Conn) stuck() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.blocked
}

// Writable tells the engine that the transport has room again after a short Write.
func (c *Conn) Writable(b *Batch) {
	b.begin()
	c.mu.Lock()
	c.blocked, c.gotWritable = false, true
	c.touch(b)
	c.mu.Unlock()
}

// alias returns the topic alias for an outgoing message, or 0 for none, and whether the client already knows it.
// Aliases are assigned to the first topics that are sent, and are never reassigned during the connection
// [MQTT-3.1.2-26] [MQTT-3.1.2-27] [MQTT-3.3.2-7] [MQTT-3.3.2-11]. c.mu is held.
func (c *Conn) alias(topic string) (alias uint16, known bool) {
	if c.aliasMaxOut == 0 {
		return 0, false
	}
	if alias, known = c.aliasOut[topic]; known {
		return alias, true
	}
	if len(c.aliasOut) >= int(c.aliasMaxOut) {
		return 0, false
	}
	if c.aliasOut == nil {
		c.aliasOut = map[string]uint16{}
	}
	alias = uint16(len(c.aliasOut) + 1)
	c.aliasOut[topic] = alias
	return alias, false
}

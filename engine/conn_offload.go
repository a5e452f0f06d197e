package engine

import (
	"context"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// manyFilters is the largest number of topic filters, in one packet or one ending session, that is processed on the
// driver's goroutine. That takes a few milliseconds. Larger sets get their own goroutine, so that they do not delay the
// driver's other connections.
const manyFilters = 1000

// offload arranges for work to finish handling the current packet on a separate goroutine. The connection is not read
// meanwhile.
func (c *Conn) offload(work func(*Batch) Next) Next {
	return c.offloadAfter(func(context.Context) {}, work)
}

// offloadAfter is offload for work that has to wait for a blocking call.
func (c *Conn) offloadAfter(call func(context.Context), work func(*Batch) Next) Next {
	hs := c.hs
	if hs == nil {
		c.hs = &handshake{}
	}
	c.hs.work = func(ctx context.Context) func(*Batch) Next {
		call(ctx)
		return func(b *Batch) Next {
			c.hs = hs
			return work(b)
		}
	}
	return Hold
}

// offloadPublish passes b.msg, which has passed the access rules and the Publish hooks, to step on a separate goroutine. As in
// postponePublish, a QoS 2 packet ID is released meanwhile.
func (c *Conn) offloadPublish(b *Batch, p *packet.Publish, step func(*Conn, *Batch, *packet.Publish, *topicEntry) Next) Next {
	if p.QoS == 2 {
		c.forgetQoS2(p.PacketID)
	}
	c.offloads.Add(1)
	in, m, staged := *p, b.msg.Clone(), b.staged
	in.Topic, in.Payload, in.Properties = nil, nil, nil // these point into the read buffer
	c.flushAcks(b)
	r := &b.e.links.catchUp
	var err error
	return c.offloadAfter(func(ctx context.Context) { err = r.awaitRoutes(ctx) }, func(b *Batch) Next {
		if c.ended.Load() {
			return Stop
		}
		if err != nil {
			return c.endBehind(b)
		}
		defer finishPacket(&c.acl)
		defer c.flushAcks(b)
		b.in, b.msg, b.staged = in, *m, staged
		if in.QoS == 2 {
			c.publishing.Store(true)
			defer c.publishing.Store(false)
			switch known, code := c.recordQoS2(b, in.PacketID, c.zone.load()); {
			case code != packet.Success:
				return c.fail(b, code)
			case known: // another connection has taken the session over, and sends the message again
				return ReadOn
			}
		}
		b.derivation.offloaded = true
		defer func() { b.derivation.offloaded = false }()
		b.name = append(b.name[:0], m.Topic...)
		return step(c, b, &b.in, b.lookup(b.name))
	})
}

const (
	offloadedWait  = 5 * time.Second       // how long a takeover waits for the input of the old connection
	offloadedQuiet = 50 * time.Millisecond // without another offloaded message, that input counts as processed
)

// awaitOffloaded waits until c has ended or has no input that offloaded messages hold up. A client that disconnects and
// returns at once would otherwise take c over before its last messages and its DISCONNECT have been read.
func (c *Conn) awaitOffloaded(ctx context.Context) {
	if c.offloads.Load() == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, offloadedWait)
	defer cancel()
	seen, since := uint32(0), time.Now()
	pollUntil(ctx, func() bool {
		if n := c.offloads.Load(); n != seen || c.suspended.Load() {
			seen, since = n, time.Now()
		}
		return c.ended.Load() || time.Since(since) >= offloadedQuiet
	})
}

// findSessionAfter is findSession once the previous connection old has processed its input.
func (c *Conn) findSessionAfter(hs *handshake, old *Conn) Next {
	hs.outwaited = true
	return c.runBlocking(nil, func(ctx context.Context) func(*Batch) Next {
		old.awaitOffloaded(ctx)
		return func(b *Batch) Next { return c.findSession(b, hs) }
	})
}

// refuseShuttingDown ends a connection whose blocking call cannot start because the engine is closing.
func (c *Conn) refuseShuttingDown(b *Batch) Next {
	if c.session == nil {
		return c.refuse(b, packet.ServerShuttingDown)
	}
	c.end(b, ending{reason: ReasonShutdown, code: packet.ServerShuttingDown})
	return Stop
}

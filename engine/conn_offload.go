package engine

import (
	"context"
	"sync"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// manyFilters is the largest number of topic filters, in one packet or one ending session, that is processed on the
// driver's goroutine. That takes a few milliseconds. Larger sets get their own goroutine, so that they do not delay the
// driver's other connections.
const manyFilters = 1000

// offload arranges for work to finish handling the current packet on a separate goroutine. The connection is paused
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

// A publishStep continues with b.msg, which has passed the access rules and the Publish hooks.
type publishStep func(*Conn, *Batch, *packet.Publish, *topicEntry) Next

// offloadPublish passes b.msg to step on a separate goroutine.
func (c *Conn) offloadPublish(b *Batch, p *packet.Publish, step publishStep) Next {
	r := &b.e.links.catchUp
	var err error
	await := func(ctx context.Context) { err = r.awaitRoutes(ctx) }
	return c.offloadAfter(await, c.setAside(b, p, func(c *Conn, b *Batch, p *packet.Publish, en *topicEntry) Next {
		if err != nil {
			c.endBehind(b)
			return c.dropAbandoned(b, p)
		}
		d := &b.derivation
		d.offloaded, d.mayWait, d.publisher = true, true, c
		defer func() { d.offloaded, d.mayWait, d.publisher = false, false, nil }()
		return step(c, b, p, en)
	}))
}

// offloadHooks passes b.msg to the Publish hooks from index first, once it has their turn, and then routes it.
func (c *Conn) offloadHooks(b *Batch, p *packet.Publish, hooks []func(*Message) (bool, packet.ReasonCode), first int, await Turn) Next {
	return c.offloadPublish(b, p, func(c *Conn, b *Batch, p *packet.Publish, en *topicEntry) Next {
		release := sync.OnceFunc(await())
		defer release()
		if b.derivation.isOrphaned() {
			return c.dropAbandoned(b, p)
		}
		en, next := c.runPublishHooks(b, p, en, hooks, first)
		release() // validations and rules wait for the same budget
		switch {
		case en == nil:
			return next
		case b.derivation.isOrphaned():
			return c.dropAbandoned(b, p)
		}
		return c.screenAndRoute(b, p, en)
	})
}

// postponeRouting repeats step for b.msg where Batch.place has put it.
func (c *Conn) postponeRouting(b *Batch, p *packet.Publish, where placement, step publishStep) Next {
	b.counts[PublishesPostponed]++
	again := c.setAside(b, p, func(c *Conn, b *Batch, p *packet.Publish, en *topicEntry) Next {
		if p.QoS > 0 && !b.e.links.catchUp.mayAcknowledge() { // the routes have become uncertain during the wait
			return c.offloadPublish(b, p, step)
		}
		return step(c, b, p, en)
	})
	if pace := &b.e.links.pace; where == afterPeers {
		return c.offloadAfter(func(ctx context.Context) { _ = pace.await(ctx, c) }, again) // route asks again
	}
	next := c.offload(again)
	c.hs.placement = where
	return next
}

// setAside returns a function that passes b.msg to step after a suspension. As in postponePublish, a QoS 2 packet ID is released meanwhile.
func (c *Conn) setAside(b *Batch, p *packet.Publish, step publishStep) func(*Batch) Next {
	if p.QoS == 2 {
		c.session.forgetQoS2(p.PacketID)
	}
	c.unhandled.Add(1)
	in, m, staged := *p, b.msg.Clone(), b.reply.staged
	in.Topic, in.Payload, in.Properties = nil, nil, nil // these point into the read buffer
	return func(b *Batch) (next Next) {
		if c.ended.Load() {
			b.counts[PublishError]++
			return Stop
		}
		c.unhandled.Add(-1)
		defer func() {
			if next != Hold { // a hook may need another lookup
				c.acl.FinishPacket()
			}
		}()
		defer c.flushAcks(b)
		b.in, b.msg, b.reply.staged = in, *m, staged
		if in.QoS == 2 {
			if _, code := c.session.recordQoS2(b, c, in.PacketID, c.zone.load()); code != packet.Success {
				return c.fail(b, code)
			}
		}
		return step(c, b, &b.in, b.lookupString(m.Topic))
	}
}

// divert handles a message that cannot be routed now, because derive has returned l.
func (c *Conn) divert(b *Batch, p *packet.Publish, l limit) Next {
	switch l {
	case limitOffload:
		return c.offloadPublish(b, p, (*Conn).route)
	case limitAbandoned:
		return c.dropAbandoned(b, p)
	}
	return c.rejectAtLimit(b, p, l)
}

// dropAbandoned drops b.msg, whose connection has ended while it was offloaded. It has not been acknowledged, and must not follow the will.
func (c *Conn) dropAbandoned(b *Batch, p *packet.Publish) Next {
	if p.QoS == 2 {
		c.session.forgetQoS2(p.PacketID)
	}
	c.unhandled.Add(1)
	b.counts[PublishError]++
	return Stop
}

// refuseShuttingDown ends a connection whose blocking call cannot start because the engine is closing.
func (c *Conn) refuseShuttingDown(b *Batch) Next {
	if c.session == nil {
		return c.refuse(b, packet.ServerShuttingDown)
	}
	c.end(b, ending{reason: ReasonShutdown, code: packet.ServerShuttingDown})
	return Stop
}

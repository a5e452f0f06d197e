package engine

import (
	"context"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// A SUBACK stops waiting for a node that does not acknowledge the route in time. That node must then not acknowledge messages
// until it has the route. It cannot be told so, and has to notice by itself that it was stalled or cut off.
//
// Each tick therefore renews a lease that is shorter than the wait of a SUBACK, provided that some peer has been heard from. A
// single silent peer has probably failed, and must not stop the publishers of all other nodes. Once the lease has expired, QoS 1 and 2
// messages wait until each peer has sent its routes and has answered two pings. The first answer follows all routes that the peer
// has sent. The second proves that it has the acknowledgments of those routes, so that its SUBACKs wait for this node again.

const (
	minRouteLease = int64(500 * time.Millisecond) // several ticks
	catchUpPings  = 2
)

// routeLease is the time for which the engine trusts its copy of the other nodes' routes.
type routeLease struct {
	limit atomic.Int64 // see SetCatchUpWait
	until atomic.Int64 // the instant at which the lease expires
	log   loglimit.Limiter

	// Used by Advance only.
	tickedAt, pingedAt int64
	conns              []*Conn          // the links at the last renewal
	awaited            map[string]*Conn // by peer: the link that has been asked, or nil; the map is nil unless the lease has expired
	waited             int64            // since the lease expired, not counting stalls

	mu      sync.Mutex    // a leaf lock
	renewed chan struct{} // closed by the next renewal; nil if nobody waits for that
}

// linkCatchUp is what a link's connection knows about the age of the peer's routes.
type linkCatchUp struct {
	hasRoutes atomic.Bool  // all routes of the peer have arrived on this connection
	answers   atomic.Int64 // PINGRESP packets

	// Used by Advance only.
	pings  int64
	asked  int64 // the number of the ping whose answer is awaited
	rounds int   // pings that the current catch-up has sent
}

// SetCatchUpWait sets how long QoS 1 and 2 messages wait for the routes of the other nodes after this node was stalled or has heard
// from none of them. With 0, which is the default, they do not wait. Otherwise the engine must be advanced every 100 ms, as
// [Engine.Run] does.
func (e *Engine) SetCatchUpWait(d time.Duration) { e.links.lease.limit.Store(int64(d)) }

// hasCurrentRoutes reports whether the messages that have been received so far may be acknowledged. It reads the clock, because
// the stall may have begun during the current round.
func (e *Engine) hasCurrentRoutes() bool {
	until := e.links.lease.until.Load()
	return until == math.MaxInt64 || e.time() <= until
}

// awaitRouteLease waits until hasCurrentRoutes is true.
func (e *Engine) awaitRouteLease(ctx context.Context) error {
	for r := &e.links.lease; !e.hasCurrentRoutes(); {
		r.mu.Lock()
		if r.renewed == nil {
			r.renewed = make(chan struct{})
		}
		renewed := r.renewed
		r.mu.Unlock()
		if e.hasCurrentRoutes() { // the renewal has preceded the channel
			break
		}
		select {
		case <-renewed:
		case <-ctx.Done():
			return ctx.Err()
		case <-e.ctx.Done():
			return packet.ServerUnavailable
		}
	}
	return nil
}

// publishAfterCatchUp suspends the current message, whose topic is name, until the lease has been renewed.
func (c *Conn) publishAfterCatchUp(b *Batch, p *packet.Publish, name string) Next {
	e := b.e
	return c.publishAfter(b, p, name, func(ctx context.Context) { _ = e.awaitRouteLease(ctx) }) // it fails only in a shutdown
}

// tickRouteLease renews the lease, or continues to catch up. conns are the current links. e.stepping is held.
func (e *Engine) tickRouteLease(conns []*Conn) {
	r, now := &e.links.lease, e.time() // a stall may have interrupted this tick
	length := max(e.links.subackWait.Load()/4*3, minRouteLease)
	gap := now - r.tickedAt
	r.tickedAt = now
	switch {
	case r.awaited != nil && gap <= length:
		r.waited += gap
	case r.awaited != nil || now > r.until.Load(): // answers from before another stall prove nothing
		r.expire(conns)
	default:
		e.renewRouteLease(now, length, conns)
		return
	}
	e.askForRoutes(conns)
	if len(r.awaited) > 0 && r.waited < r.limit.Load() {
		return
	}
	if len(r.awaited) > 0 {
		if suppressed, ok := mayLog(&r.log, now); ok {
			e.log.Warn("stopped waiting for the routes of unreachable nodes: their new subscribers can miss messages that are published here",
				"nodes", len(r.awaited), loglimit.Key, suppressed)
		}
		conns = nil // the silent links must not expire the lease again
	}
	r.awaited, r.waited = nil, 0
	e.renewRouteLease(now, length, conns)
}

// renewRouteLease extends the lease from the last sign of life of any peer, and pings the peers if they have all been quiet for a
// while. Without a peer, the lease does not expire.
func (e *Engine) renewRouteLease(now, length int64, conns []*Conn) {
	r := &e.links.lease
	heard := int64(math.MinInt64)
	for _, c := range conns {
		switch {
		case c.session.link.guest.Load(): // it may run on this node
		case c.link.feeding.Load():
			heard = now
		default:
			heard = max(heard, min(c.lastSeen.Load(), now))
		}
	}
	r.conns = conns
	switch wasUnlimited := r.until.Load() == math.MaxInt64; {
	case r.limit.Load() == 0 || heard == math.MinInt64 || wasUnlimited && heard+length < now:
		r.until.Store(math.MaxInt64)
	default:
		r.until.Store(heard + length)
		if now-max(heard, r.pingedAt) >= length/2 {
			r.pingedAt = now
			e.pingLinks(conns...)
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.renewed != nil {
		close(r.renewed)
		r.renewed = nil
	}
}

// expire begins to catch up with the current peers, and with those that have closed their link since the last renewal.
func (r *routeLease) expire(conns []*Conn) {
	r.awaited = map[string]*Conn{}
	for _, c := range slices.Concat(r.conns, conns) {
		r.awaited[c.link.peer] = nil
	}
}

// askForRoutes sends the next pings of a catch-up, and stops awaiting the peers that have answered or have left the cluster.
func (e *Engine) askForRoutes(conns []*Conn) {
	r := &e.links.lease
	for _, c := range conns {
		k := &c.link.catchUp
		asked, isAwaited := r.awaited[c.link.peer]
		if !isAwaited || !k.hasRoutes.Load() {
			continue
		}
		if asked != c {
			r.awaited[c.link.peer], k.rounds, k.asked = c, 0, 0
		}
		switch {
		case k.answers.Load() < k.asked:
		case k.rounds == catchUpPings:
			delete(r.awaited, c.link.peer)
		case !c.owesRouteAck(): // a ping would overtake it
			e.pingLinks(c)
			k.rounds, k.asked = k.rounds+1, k.pings
		}
	}
	for peer := range r.awaited {
		if e.linkSessionOf(peer) == nil {
			delete(r.awaited, peer)
		}
	}
}

// owesRouteAck reports whether the answer to a SUBSCRIBE of the peer waits for the store.
func (c *Conn) owesRouteAck() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.wait != nil && slices.ContainsFunc(c.wait.list[c.wait.head:], func(w wait) bool { return w.kind == packet.TypeSuback })
}

// pingLinks sends a PINGREQ on each link. e.stepping is held.
func (e *Engine) pingLinks(conns ...*Conn) {
	b := e.borrowBatch()
	defer b.release()
	for _, c := range conns {
		c.mu.Lock()
		if c.ready { // bypass output that waits for the store, which may take longer than the keep-alive
			c.queue(b, (*packet.Pingreq)(nil).Append(nil, packet.V5))
			c.link.catchUp.pings++
		}
		c.mu.Unlock()
	}
}

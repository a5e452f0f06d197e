package engine

import (
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// lease disconnects a client when its login expires; see Decision.Until. Few clients have one, so it is stored in
// clientAccess rather than in every Conn.
type lease struct {
	c     *Conn
	until int64 // instant of expiry
	wall  int64 // its time on the system clock; after a clock step the earlier of the two applies
	timer timer
}

func (x *lease) fire(b *Batch) {
	if until := min(x.until, b.e.timeline.FromSystem(x.wall)); b.now < until {
		b.e.setTimer(&x.timer, until)
		return
	}
	x.c.end(b, ending{reason: ReasonLoginExpired, code: packet.MaximumConnectTime})
}

// farFuture is the time from which a login counts as never expiring. Later times could overflow an instant.
var farFuture = time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC)

// applyLogin gives the connection the rules, attributes and expiry of d, replacing those of any earlier login.
func (c *Conn) applyLogin(d Decision) {
	timed := !d.Until.IsZero() && d.Until.Before(farFuture)
	if _, h := accessOf(&c.acl); h == nil && d.Rules == nil && d.Attributes == nil && !timed {
		return
	}
	var next *lease
	if timed {
		next = &lease{c: c, until: c.l.e.timeline.At(d.Until), wall: d.Until.UnixNano()}
		if d.Until == d.Until.Round(0) { // it has no monotonic reading
			next.until = c.l.e.timeline.FromSystem(next.wall)
		}
		next.timer.Owner = next
		c.l.e.setTimer(&next.timer, next.until)
	}
	a := cacheOf(&c.acl)
	h := a.ensureAccess()
	a.mu.Lock()
	old := h.lease
	h.loginRules, h.attributes, h.lease = d.Rules, d.Attributes, next
	h.changes++
	a.noteRules(d.Rules)
	a.empty()
	a.mu.Unlock()
	if old != nil {
		c.l.e.wheel.Stop(&old.timer)
	}
	if c.ended.Load() { // end may have run before there was a lease to stop
		c.endLease()
	}
}

// endLease stops the lease timer of a connection that has ended.
func (c *Conn) endLease() {
	a, h := accessOf(&c.acl)
	if h == nil {
		return
	}
	a.mu.Lock()
	old := h.lease
	h.lease = nil
	a.mu.Unlock()
	if old != nil {
		c.l.e.wheel.Stop(&old.timer)
	}
}

// recheckLease makes the lease of c, if there is one, compute its deadline again.
func (c *Conn) recheckLease(b *Batch) {
	a, h := accessOf(&c.acl)
	if h == nil {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if h.lease != nil {
		b.e.setTimer(&h.lease.timer, b.now)
	}
}

// attributes returns the attributes from the client's login, or nil.
func (c *Conn) attributes() *Attributes {
	a, h := accessOf(&c.acl)
	if h == nil {
		return nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return h.attributes
}

package engine

import (
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// lease disconnects a client when its login expires; see Decision.Until.
type lease struct {
	c     *Conn
	until int64 // instant of expiry
	wall  int64 // its time on the system clock; after a clock step the earlier of the two applies
	timer timer
}

func (x *lease) fire(b *Batch) {
	if x.c.lease.Load() != x { // recheckLease can set the timer of a lease that is being replaced
		return
	}
	if until := min(x.until, b.e.timeline.FromSystem(x.wall)); b.now < until {
		b.e.setTimer(&x.timer, until)
		return
	}
	x.c.end(b, ending{reason: ReasonLoginExpired, code: packet.MaximumConnectTime})
}

// farFuture is the time from which a login counts as never expiring. Later times could overflow an instant.
var farFuture = time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC)

// setLease makes the login of c expire at the given time, or never if that is zero.
func (c *Conn) setLease(until time.Time) {
	e := c.l.e
	c.endLease()
	if until.IsZero() || !until.Before(farFuture) {
		return
	}
	x := &lease{c: c, until: e.timeline.At(until), wall: until.UnixNano()}
	if until == until.Round(0) { // it has no monotonic reading
		x.until = e.timeline.FromSystem(x.wall)
	}
	x.timer.Owner = x
	c.lease.Store(x)
	e.setTimer(&x.timer, x.until)
	if c.ended.Load() { // end may have run before there was a timer to stop
		c.lease.Store(nil)
		e.wheel.Stop(&x.timer)
	}
}

// endLease stops the timer of the lease of c, if there is one.
func (c *Conn) endLease() {
	if old := c.lease.Swap(nil); old != nil {
		c.l.e.wheel.Stop(&old.timer)
	}
}

// recheckLease makes the lease of c, if there is one, compute its deadline again.
func (c *Conn) recheckLease(b *Batch) {
	if x := c.lease.Load(); x != nil {
		b.e.setTimer(&x.timer, b.now)
	}
}

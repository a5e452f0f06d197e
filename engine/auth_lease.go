package engine

import (
	"maps"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// Attributes are what a login has said of a client beside its name, such as the claims of a token. They do not change.
// A nil *Attributes has none.
type Attributes struct{ m map[string]string }

// NewAttributes gives the attributes in m, nil if there are none.
func NewAttributes(m map[string]string) *Attributes {
	if len(m) == 0 {
		return nil
	}
	return &Attributes{maps.Clone(m)}
}

// Get gives the value of one attribute.
func (a *Attributes) Get(name string) (value string, ok bool) {
	if a == nil {
		return "", false
	}
	value, ok = a.m[name]
	return value, ok
}

// lease ends the connection of a client whose login holds for some time only. Few clients have such a login, so its
// timer is beside the access rules that came with it, and not in every connection.
type lease struct {
	c     *Conn
	until int64 // instant
	wall  int64 // the same as a wall time; after a clock step the earlier of the two applies
	timer timer
}

func (x *lease) fire(b *Batch) {
	if until := min(x.until, b.e.timeline.FromWall(x.wall)); b.now < until {
		b.e.wheel.Set(&x.timer, until)
		return
	}
	x.c.end(b, ending{reason: ReasonLoginExpired, code: packet.MaximumConnectTime})
}

// never is a time that no connection lives to see. Later ones could overflow an instant.
var never = time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC)

// grant gives the client what its login has brought, and takes back what the one before had.
func (c *Conn) grant(d Decision) {
	timed := !d.Until.IsZero() && d.Until.Before(never)
	if _, h := accessOf(&c.acl); h == nil && d.Rules == nil && d.Attributes == nil && !timed {
		return
	}
	var next *lease
	if timed {
		next = &lease{c: c, until: c.l.e.timeline.Instant(d.Until), wall: d.Until.UnixNano()}
		next.timer.Owner = next
		c.l.e.wheel.Set(&next.timer, next.until)
	}
	a := cacheOf(&c.acl)
	h := a.ensureAccess()
	a.mu.Lock()
	old := h.lease
	h.loginRules, h.attributes, h.lease = d.Rules, d.Attributes, next
	a.empty()
	a.mu.Unlock()
	if old != nil {
		c.l.e.wheel.Stop(&old.timer)
	}
	if c.ended.Load() { // maybe before there was a lease that its end could end
		c.endLease()
	}
}

// endLease ends the lease of a connection that has ended.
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
		b.e.wheel.Set(&h.lease.timer, b.now)
	}
}

// attributes are what the login has said of the client.
func (c *Conn) attributes() *Attributes {
	a, h := accessOf(&c.acl)
	if h == nil {
		return nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return h.attributes
}

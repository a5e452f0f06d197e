package engine

import (
	"sync"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/internal/origin"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// This file gives messages their origin; see "Origins" in design/DESIGN.md.

// Origin says where a message was first published.
//
// Its fields are:
//
//	Time     time.Time // of the first arrival, in whole milliseconds
//	ID       string
//	ClientID string
//	Username string    // empty unless it was verified
//	Sites    []string  // the senders that have claimed it, of which the last was connected to this cluster
type Origin = origin.Origin

// OriginProperty is the name of the user property in which an origin is sent.
const OriginProperty = origin.Property

// usualOriginSize is enough room for most origins.
const usualOriginSize = 256

// OriginOf returns the origin that m got when it arrived. It never returns one that an untrusted publisher has sent.
func OriginOf(m *Message) (Origin, bool) { return origin.Checked(m.Properties) }

// PublisherProperties returns the properties of m without the origin that it got when it arrived.
func PublisherProperties(m *Message) packet.Properties { return origin.Rest(m.Properties) }

// originSwitch says whether the engine handles origins. A guest shares that of its host.
type originSwitch struct {
	isOn          atomic.Bool // a zone or an outbox has a setting for origins
	awaitsUpgrade atomic.Bool // see Engine.StoreOrigins

	mu        sync.Mutex // serializes refresh; taken before the locks of the zones and the sessions
	hasWarned bool
}

// HasOrigins reports whether a zone or an outbox has a setting for origins. Otherwise OriginProperty is an ordinary property.
func (e *Engine) HasOrigins() bool { return e.origins.isOn.Load() }

// StoreOrigins says whether all members of the cluster can read a stored origin, which is the default. Otherwise messages get none.
func (e *Engine) StoreOrigins(on bool) {
	if e.origins.awaitsUpgrade.Swap(!on) == on {
		e.refreshOrigins()
	}
}

// SetOrigins is Zone.Origin and Zone.TrustOrigin for the consumer of the outbox.
func (o *Outbox) SetOrigins(send, trust bool) {
	if z := o.s.policy(); z.Origin == send && z.TrustOrigin == trust {
		return
	}
	o.s.view(func(sessionView) {
		z := *o.s.policy()
		z.Origin, z.TrustOrigin = send, trust
		o.s.zone.Load().value.Store(&z)
	})
	o.s.e.refreshOrigins()
}

// RestoreOrigin returns the properties of a message that the consumer has received, in the form in which they were queued. The consumer must
// have had a setting for origins since it connected, because the origin could otherwise be a publisher's claim.
func (o *Outbox) RestoreOrigin(received packet.Properties) packet.Properties {
	if z := o.s.policy(); !z.Origin && !z.TrustOrigin {
		return received
	}
	return origin.AppendMarked(nil, received)
}

// refreshOrigins follows each change of the settings for origins. No lock is held.
func (e *Engine) refreshOrigins() {
	if e.guest == nil {
		e.origins.refresh(e)
	}
}

func (x *originSwitch) refresh(e *Engine) {
	x.mu.Lock()
	defer x.mu.Unlock()
	hasSetting := func(z *Zone) bool { return z.Origin || z.TrustOrigin }
	on := e.zones.has(hasSetting)
	for _, o := range e.Outboxes() {
		on = on || hasSetting(o.s.policy())
	}
	x.isOn.Store(on)
	isDelayed := on && x.awaitsUpgrade.Load()
	if isDelayed && !x.hasWarned {
		e.log.Warn("messages get no origin until all nodes of the cluster are upgraded")
	}
	x.hasWarned = isDelayed
}

// stamp replaces the origins that the publisher of m has sent with o. It may use the empty buffer dst.
func (x *originSwitch) stamp(dst packet.Properties, m *Message, o Origin) {
	if m.Properties = origin.Remove(m.Properties); !x.awaitsUpgrade.Load() {
		m.Properties = o.Append(dst, m.Properties)
	}
}

// stampOrigin gives m, a message or a will of c, its origin. Only here does a node believe a claim. It may use the empty buffer dst.
func (c *Conn) stampOrigin(dst packet.Properties, m *Message) {
	username := ""
	if c.login().verified&NameUsername != 0 {
		username = m.Username
	}
	o, isClaimed := Origin{}, false
	if c.zone.load().TrustOrigin {
		o, isClaimed = origin.Find(m.Properties)
	}
	switch {
	case !isClaimed:
		o = Origin{Time: m.At, ID: origin.NewID(), ClientID: m.From, Username: username}
	case c.l.outbox != nil:
		o.Sites = append(o.Sites, c.l.outbox.Name())
	case username != "":
		o.Sites = append(o.Sites, username)
	default: // the prefix keeps a client from choosing the name of a site that logs in
		o.Sites = append(o.Sites, "client/"+m.From)
	}
	c.l.e.origins.stamp(dst, m, o)
}

// stampInjected gives its origin to a message that comes from no connection. A will or a delayed message keeps the one from its arrival.
// Any other message is new, even if its properties are those of an earlier one.
func (x *originSwitch) stampInjected(m *Message, unattended bool) {
	switch {
	case m.Sys, unattended && origin.IsChecked(m.Properties):
	case x.isOn.Load():
		x.stamp(nil, m, Origin{Time: m.At, ID: origin.NewID(), ClientID: m.From})
	default:
		m.Properties = origin.Rest(m.Properties)
	}
}

// dateWill sets the time in the origin of a will to that of its publication.
func dateWill(m *Message) {
	if o, ok := origin.Checked(m.Properties); ok && len(o.Sites) == 0 {
		o.Time = m.At
		m.Properties = o.Append(nil, origin.Rest(m.Properties))
	}
}

// affects reports whether a receiver may get other properties than p, which is not empty.
func (x *originSwitch) affects(p packet.Properties) bool { return origin.IsChecked(p) || x.isOn.Load() }

// selectOrigin returns the properties p of a message as c gets them, and as it gets them if the packet is too large with the origin.
func (c *Conn) selectOrigin(p packet.Properties) (full, bare packet.Properties) {
	switch {
	case origin.IsChecked(p):
		if bare = origin.Rest(p); c.zone.load().Origin || origin.IsClaimed(p) {
			return origin.Unmarked(p), bare
		}
		return bare, bare
	case c.l.e.origins.isOn.Load(): // it has arrived before the setting, or at a node that lacks it
		p = origin.Remove(p)
	}
	return p, p
}

// HasVerifiedUsername reports whether the username of m, which is being published, is the verified one of a connected client.
func (e *Engine) HasVerifiedUsername(m *Message) bool {
	if m.Inside || message.FlagsOf(m).Unattended { // the client ID may have another owner by now
		return false
	}
	c := e.connOf(m.From)
	return c != nil && c.username == m.Username && c.login().verified&NameUsername != 0
}

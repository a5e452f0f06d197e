package engine

import (
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// will is a client's will message [MQTT-3.1.2-8] [MQTT-3.1.2-7]. It belongs to the connection, and then to the session
// while it waits for its delay.
type will struct {
	m     Message
	delay uint32                   // in seconds
	info  *ClientInfo              // the client, for the access rules; nil if there are no rules
	acl   atomic.Pointer[aclCache] // the client's cached access rules
	// local means that the rules from the client's login deny the will. Those rules are not persisted, so the will is
	// neither persisted nor sent to other nodes.
	local bool
	retry func(*Batch) // if not nil, called in place of publishWill after a lookup of access rules
}

// restoredWill converts a will from the store or from another node. Neither records how the client logged in, so deny
// rules apply to all spellings of its names.
func restoredWill(w *StoredWill) *will {
	out := &will{m: w.Message, delay: w.Delay}
	if w.Author != nil {
		author := *w.Author
		author.FoldUsername, author.FoldClientID = true, true
		out.info = &author
	}
	return out
}

// loginDenies reports whether the rules from the client's login deny its will.
func (c *Conn) loginDenies(w *will, describe func() ClientInfo) bool {
	a, h := accessOf(&c.acl)
	if h == nil || c.superuser || !c.zone.load().EnableACL {
		return false
	}
	info := describe()
	return a.granted(&info, newACLKey(w.m.Topic, ActionPublish)) == Deny
}

// newWill copies the will of a CONNECT.
func newWill(w *packet.Will, mountpoint string, r *ConnectRequest) *will {
	return &will{
		delay: w.Delay,
		m: Message{
			Topic: mountpoint + w.Topic, Payload: append([]byte(nil), w.Payload...), QoS: w.QoS, Retain: w.Retain,
			From: r.ClientID, Username: r.Username, HasUsername: r.HasUsername,
			HasExpiry: w.HasExpiry, Expiry: w.Expiry, Properties: append([]byte(nil), w.Properties...),
		},
	}
}

// checkWill checks a will, which may be nil, against the zone's limits.
func (z *Zone) checkWill(w *packet.Will) packet.ReasonCode {
	switch {
	case w == nil:
	case w.QoS > z.MaxQoS: // [MQTT-3.2.2-12]
		return packet.QoSNotSupported
	case w.Retain && !z.RetainAvailable: // [MQTT-3.2.2-13]
		return packet.RetainNotSupported
	case !z.nameFits(w.Topic) || !topic.ValidName(w.Topic):
		return packet.TopicNameInvalid
	}
	return packet.Success
}

// SetWill replaces the client's will, or removes it if w is nil. It is for gateways whose protocols allow that, and has
// the same calling rules as [Conn.Feed]. The error is the [packet.ReasonCode] that a CONNECT with this will would
// receive, or packet.ProtocolError if the login has not succeeded yet.
func (c *Conn) SetWill(w *packet.Will) error {
	if code := c.zone.load().checkWill(w); code != packet.Success {
		return code
	}
	e := c.l.e
	c.mu.Lock()
	ready := c.ready
	c.mu.Unlock()
	var next *will
	if ready && w != nil {
		next = newWill(w, c.mountpoint, &ConnectRequest{ClientID: c.session.clientID, Username: c.username, HasUsername: c.hasUsername})
		next.local = c.loginDenies(next, c.describe)
	}
	c.mu.Lock()
	if !ready || !c.ready || c.ended.Load() { // Conn.end would publish the new will without its author
		c.mu.Unlock()
		return packet.ProtocolError
	}
	c.will = next
	c.mu.Unlock()
	c.Do(func(b *Batch) {
		e.restage(b, c.session)
		c.updateRecord(b)
	})
	e.renewPresence(c.session)
	return nil
}

// hasAccessRules reports whether a will has to be checked against access rules.
func (e *Engine) hasAccessRules() bool {
	return len(e.authorizers.get()) > 0 || e.settings.Load().ACLNoMatch == Deny
}

// publishWill checks a due will against the access rules and publishes it. It returns false if the rules must be
// fetched first, in which case the will is handled later.
func (e *Engine) publishWill(b *Batch, s *Session, w *will) (done bool) {
	defer func() { b.receipt = nil }() // it must not mark another message if the will is not published now
	m := &w.m
	if len(m.Topic) > packet.MaxString || !topic.ValidName(m.Topic) {
		return true
	}
	b.setReceived(m)
	if w.info != nil {
		allow, q := e.permittedWith(w.info, &w.acl, ActionPublish, m.Topic, optionsOf(m.QoS, m.Retain), b.now)
		if q != nil {
			return e.lookUpForWill(b, s, w, q)
		}
		if !allow {
			e.log.Debug("will denied by access rules", "clientid", s.clientID, "topic", m.Topic)
			b.counts[PublishAuthError]++
			return true
		}
	}
	if w.info != nil && len(e.hooks.Load().publish) > 0 {
		defer e.willsInProgress.add(s.clientID, w)()
	}
	if _, err := b.inject(m, true); err != nil {
		if q := pendingLookup(&w.acl); q != nil && err == packet.NotAuthorized {
			return e.lookUpForWill(b, s, w, q)
		}
		e.log.Debug("will rejected", "clientid", s.clientID, "topic", m.Topic, "err", err)
	}
	return true
}

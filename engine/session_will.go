package engine

import (
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// will is the message that a client leaves behind [MQTT-3.1.2-8] [MQTT-3.1.2-7]. It belongs to the connection, and to
// the session while it waits for its delay.
type will struct {
	m     Message
	delay uint32                   // seconds
	info  *ClientInfo              // who left it, for the access rules; nil where there are none
	acl   atomic.Pointer[aclCache] // what sources have said about that client
	// local says that the rules of its login deny it. Those rules are not stored, so the will goes neither to the store
	// nor to other nodes.
	local bool
}

// restoredWill returns the will that the store or another node has kept. They do not record how its author logged in,
// so deny rules apply to all spellings of its names.
func restoredWill(w *StoredWill) *will {
	out := &will{m: w.Message, delay: w.Delay}
	if w.Author != nil {
		author := *w.Author
		author.FoldUsername, author.FoldClientID = true, true
		out.info = &author
	}
	return out
}

// loginDenies reports whether the rules that came with the login of the client deny its will.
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

// checkWill holds the will of a client against the rules and limits of the zone; nil is none.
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

// SetWill changes the will that the client leaves, nil for none. An error is the packet.ReasonCode that a CONNECT with
// it would get, or packet.ProtocolError before the client is let in. It is for drivers whose clients may do so, and
// called as Feed is.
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
	if !ready || !c.ready {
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

// recordWillAuthor notes who leaves the will, if there are rules to ask.
func (c *Conn) recordWillAuthor(e *Engine) {
	c.mu.Lock()
	w, ready := c.will, c.ready
	c.mu.Unlock()
	if w == nil || !ready {
		return
	}
	a, h := accessOf(&c.acl)
	if h != nil {
		w.acl.Store(a)
		a.mu.Lock()
		h.outages = nil // the will gets a wait of its own
		a.mu.Unlock()
	}
	if h != nil || e.hasAccessRules() {
		info := c.describe()
		w.info = &info
	}
}

// hasAccessRules reports whether there are access rules that a will has to be held against.
func (e *Engine) hasAccessRules() bool {
	return len(e.authorizers.get()) > 0 || e.settings.Load().ACLNoMatch == Deny
}

// publishWill publishes a will once its time has come; the access rules are asked now. It reports false if that is
// still to come, because a source of them has to be asked first.
func (e *Engine) publishWill(b *Batch, s *Session, w *will) (done bool) {
	m := &w.m
	if len(m.Topic) > packet.MaxString || !topic.ValidName(m.Topic) {
		return true
	}
	b.setReceived(m)
	if w.info != nil {
		allow, q := e.permitted(w.info, &w.acl, ActionPublish, m.Topic, b.now)
		if q != nil {
			return e.lookUpForWill(b, s, w, q)
		}
		if !allow {
			e.log.Debug("will denied", "clientid", s.clientID, "topic", m.Topic)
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
		e.log.Debug("will refused", "clientid", s.clientID, "topic", m.Topic, "err", err)
	}
	return true
}

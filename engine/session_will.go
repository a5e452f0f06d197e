package engine

import (
	"cmp"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/backend"
	"github.com/lacewing-mqtt/lacewing/engine/internal/permission"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// will is a client's will message [MQTT-3.1.2-8] [MQTT-3.1.2-7]. It belongs to the connection, and then to the session
// while it waits for its delay.
type will struct {
	current atomic.Uint32 // its willState; only session_will_state.go changes it

	m     Message
	delay uint32        // in seconds
	info  *ClientInfo   // the client, for the access rules; nil if there are no rules
	login *login        // of its client; nil if the will was restored, or if there are no rules
	acl   backend.Cache // the client's cached access rules
	// local means that the rules or attributes from the client's login deny the will. They are not persisted, so the will is
	// neither persisted nor sent to other nodes.
	local    bool
	restored bool         // info lacks the client's attributes
	tooLate  *atomic.Bool // see unclaimedConn.concluded; nil unless its connection was accepted without a claim

	lacksAccount bool // its client has logged in with NoAccount; false if that is unknown

	connection int64  // see Derivation.Connection; 0 if unknown
	copiedIn   uint64 // the epoch in which the registry got a copy that it may publish, or 0; see home_lost.go
	copyDelay  uint32 // how long the registry waits with that copy, in seconds
	lentUntil  int64  // until then a node that is taking the session over may publish it; guarded by Session.mu

	// The remaining fields are used from the moment that it is due; see session_will_state.go.
	clientID string
	session  *Session        // nil if the client had no session in this process
	record   *StoredSession  // the connection record that keeps it if its session does not, or nil
	lost     *lostConnection // the connection that it was recovered with, or nil
}

// restoredWill converts a will from the store or from another node. Neither records how the client logged in, so deny
// rules apply to all spellings of its names.
func restoredWill(w *StoredWill) *will {
	out := &will{m: w.Message, delay: w.Delay, restored: true}
	if w.Author != nil {
		author := *w.Author
		author.FoldUsername, author.FoldClientID = true, true
		out.info = &author
	}
	return out
}

// request returns what the access rules must allow for w.
func (w *will) request() permission.Request {
	return permission.Request{Name: w.m.Topic, Action: ActionPublish, Options: permission.OptionsOf(w.m.QoS, w.m.Retain)}
}

// loginRules returns the rules that came with the login of the will's client, or nil.
func (w *will) loginRules() Authorizer { return cmp.Or(w.login, &noLogin).rules }

// loginDenies reports whether the rules from the client's login deny its will.
func (c *Conn) loginDenies(w *will, describe func() ClientInfo) bool {
	if c.login().rules == nil || c.bypassesRules() {
		return false
	}
	info, policy := describe(), c.l.e.policy()
	return policy.Evaluate(c.login().rules, &info, w.request()) == Deny
}

// newWill copies the will of a CONNECT.
func (c *Conn) newWill(w *packet.Will, r *ConnectRequest) *will {
	properties, _ := c.mountResponseTopic(w.Properties) // the will matters more than a response to it
	out := &will{
		delay: w.Delay, lacksAccount: c.login().account == NoAccount,
		m: Message{
			Topic: c.l.e.MountTopic(c.mountpoint, w.Topic), Payload: append([]byte(nil), w.Payload...), QoS: w.QoS, Retain: w.Retain,
			From: r.ClientID, Username: r.Username, HasUsername: r.HasUsername,
			HasExpiry: w.HasExpiry, Expiry: w.Expiry, Properties: append([]byte(nil), properties...),
		},
	}
	if c.l.e.origins.isOn.Load() {
		c.stampOrigin(nil, &out.m)
	}
	return out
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
	case z.StrictTopics && checkWillTexts(w).Failed():
		return checkWillTexts(w)
	case z.MaxPayloadSize > 0 && len(w.Payload) > z.MaxPayloadSize:
		return packet.PacketTooLarge
	}
	return packet.Success
}

// SetWill replaces the client's will, or removes it if w is nil. It is for gateways whose protocols allow that, and has
// the same calling rules as [Conn.Feed]. The error is the [packet.ReasonCode] for which a CONNECT would be refused or would
// lose this will, or packet.ProtocolError if the login has not succeeded yet.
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
		var code packet.ReasonCode
		c.Do(func(b *Batch) {
			code = c.screenWillTexts(b, ClientName{c.session.clientID, c.username, c.hasUsername}, *w)
		})
		if code.Failed() {
			return code
		}
		next = c.newWill(w, &ConnectRequest{ClientID: c.session.clientID, Username: c.username, HasUsername: c.hasUsername})
		next.local = c.loginDenies(next, c.describe)
		if v := e.hooks.Load().early; v != nil && !next.local {
			if invalid, _ := v.ValidateWill(&next.m, false); invalid != nil {
				return packet.PayloadFormatInvalid
			}
		}
	}
	var f Fence
	if ready {
		f = c.session.status().fence
	}
	c.mu.Lock()
	if !ready || !c.ready || c.ended.Load() { // Conn.end would publish the new will without its author
		c.mu.Unlock()
		return packet.ProtocolError
	}
	replaced := c.will
	c.will = next
	c.noteWill(f)
	c.mu.Unlock()
	c.Do(func(b *Batch) {
		b.endWill(replaced)
		c.session.update(b, recordEdit.save)
		c.updateRecord(b)
	})
	e.homes.renewPresence(c.session)
	return nil
}

// noteWill ties the will of c, if it has one, to the connection and to its session's fence. c.mu is held.
func (c *Conn) noteWill(f Fence) {
	if w := c.will; w != nil {
		w.clientID, w.connection = c.session.clientID, c.number
		w.m.At = time.UnixMicro(c.number) // see willIdentity; the publication gets its own time
		c.noteCopy(f)
	}
}

// hasAccessRules reports whether a will has to be checked against access rules.
func (e *Engine) hasAccessRules() bool {
	return len(e.authorizers.get()) > 0 || e.settings.Load().ACLNoMatch == Deny
}

// willSize returns the bytes of the payload and the properties of the session's will, or 0.
func (v sessionView) willSize() int {
	w := v.session.will
	if c := v.session.conn.Load(); c != nil {
		w = c.currentWill()
	}
	if w == nil {
		return 0
	}
	return len(w.m.Payload) + len(w.m.Properties)
}

// willOf returns the will of s or of its connection, and the client to check access rules against. It returns nil for
// a will that must not be stored or sent to other nodes (see will.local). s.mu is held.
func (s *Session) willOf() (*will, *ClientInfo) {
	c := s.conn.Load()
	w := s.will
	if c != nil {
		w = c.currentWill()
	}
	if w == nil || w.local {
		return nil, nil
	}
	author := w.info
	if author == nil && c != nil && s.e.hasAccessRules() {
		info := c.describe()
		author = &info
	}
	return w, author
}

// presence returns what other nodes need to know about the session.
func (r recordEdit) presence() (p Presence) {
	s := r.session
	w, author := s.willOf()
	replicated := s.e.replicated.Load()
	p.Transient = s.expiry == 0 && (w == nil || !replicated)
	// The will of an unclaimed connection gets no copy: the registry could not order that with the client's next connection.
	if w != nil && !replicated && !s.e.cluster.unclaimed.has(s.clientID, s.conn.Load()) {
		p.Will, p.WillAt = &StoredWill{Message: w.m, Delay: w.delay, Author: author}, s.e.timeline.Wall(s.willAt)
	}
	return p
}

// hasWill reports whether the session or its connection has a will that may be stored.
func (v sessionView) hasWill() bool {
	w, _ := v.session.willOf()
	return w != nil
}

// delayWill is setWill without the timer. s.mu is held, or s cannot be found yet.
func (s *Session) delayWill(w *will, at int64) {
	w.startDelay()
	s.will, s.willAt = w, at
}

// setWill gives an offline session a will that is due at the given instant.
func (r recordEdit) setWill(w *will, at int64) {
	s := r.session
	s.delayWill(w, at)
	s.e.setTimer(&s.timer, at)
}

// dropWill discards the will of a session that is about to end.
func (q sessionEdit) dropWill() { q.session.will, q.session.willAt = nil, 0 }

// lendWill postpones the will that a session has now until the given instant, because another node has a copy of it.
func (r recordEdit) lendWill(until int64) {
	s := r.session
	if h, held := s.e.held.of(s); held {
		h.w.lentUntil = until
	} else if s.will != nil {
		s.will.lentUntil = until
	}
}

// keepWaiting makes the record of s keep a will that has to wait, if s continues without a connection. Otherwise it returns
// false, and the fence of the will's connection if that is still known.
func (s *Session) keepWaiting(b *Batch, w *will) (kept bool, f Fence) {
	s.update(b, func(r recordEdit) {
		if s.dead {
			f = s.fence
		} else if kept = s.conn.Load() == nil && s.will == nil && s.isPersistent() && !s.isStub(); kept {
			s.will, s.willAt = w, b.now
			r.save()
		}
	})
	return kept, f
}

// takeWaiting undoes keepWaiting in memory, and reports whether s still had the will.
func (s *Session) takeWaiting(w *will) (had bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if had = s.will == w; had {
		s.will, s.willAt = nil, 0
	}
	return had
}

// takeWill removes the will of a session that ends or gets a connection. It returns a will that is still waiting for its delay. One
// that is already due gets a record of its own instead. s.mu is held.
func (s *Session) takeWill(b *Batch) *will {
	w := s.will
	s.will, s.willAt = nil, 0
	if !w.isDue() {
		return w
	}
	b.recordWill(w, s.fence)
	return nil
}

// takeDueWill is takeWill for a session that gets a connection, which cancels only a will whose delay has not passed [MQTT-3.1.3-9].
// Any other will gets a record of its own, and the caller passes it to resumeWill. s.mu is held.
func (s *Session) takeDueWill(b *Batch, connection int64) *will {
	at := s.willAt
	w := s.takeWill(b)
	if w == nil || (w.delay > 0 && at > b.now) {
		return nil
	}
	w.clientID, w.connection = s.clientID, cmp.Or(w.connection, connection-1)
	b.recordWill(w, s.fence)
	b.e.waitingWills.enter(w)
	return w
}

// dueWill removes and returns the will if its delay has passed [MQTT-3.1.2-8]. s.mu is held.
func (s *Session) dueWill(a *deadlines) (w *will) {
	if s.will.isDue() {
		return nil
	}
	if s.isUncommitted() || s.will != nil && s.e.durable.lacksQuorum() { // the old home node or an adopter may publish it
		a.due(a.now + int64(time.Second))
	} else if s.will != nil && s.will.lentUntil > a.now { // the new home node may publish it
		a.due(s.will.lentUntil)
	} else if a.due(s.willAt) {
		if w, s.will, s.willAt = s.will, nil, 0; w != nil {
			w.clientID = s.clientID
			s.e.waitingWills.enter(w)
		}
	}
	return w
}

package engine

import (
	"cmp"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// openResult is the result of sessionTable.open.
type openResult struct {
	present   bool     // an existing session was resumed
	imported  bool     // the session was imported, and this is its first connection
	occupant  *Conn    // the connection that must finish first; nothing was changed
	orphan    *Session // the session that the new one replaces
	will      *will    // the will of an earlier connection, which is due
	reason    string   // why the orphan ends
	otherUser *Session // a session of another user or mountpoint that must be rechecked first; nothing was changed
	rejected  bool     // the session is reserved for another user
	claimLost bool     // the registry has forgotten the client's claim; nothing was changed
}

// open attaches c to its existing session or to a new one [MQTT-3.1.2-4] [MQTT-3.1.2-5] [MQTT-3.1.2-6]. Other
// goroutines can find the connection from then on, so all fields that they read must be set. Nothing changes before all checks have passed.
func (r *sessionTable) open(b *Batch, c *Conn, hs *handshake) (o openResult, code packet.ReasonCode) {
	e, id := r.e, hs.req.ClientID
	r.mu.Lock()
	defer r.mu.Unlock()
	s, _ := r.tree.Get(id)
	if code := e.checkAdmission(b, c, hs, s); code != packet.Success {
		return openResult{}, code
	}
	occupant := r.occupant(id, s)
	if s != nil {
		o = c.planResume(b, hs, s)
		if c.ofClient() && s.rejects(c.claimant(), b.now) {
			return openResult{rejected: true}, packet.NotAuthorized
		}
		if o.present && c.mustRecheck(hs, s) {
			return openResult{otherUser: s, occupant: occupant}, packet.Success
		}
	} else if e.homes.isClaimLost(id, hs.claim) {
		return openResult{claimLost: true}, packet.Success
	}
	if c.link != nil && !hs.connect.CleanStart && !o.present { // the session ended after the nodes agreed to resume it
		return openResult{}, packet.ServerUnavailable
	}
	if e.lacksRoomToOpen(c, hs, s, o.present) {
		b.counts[SessionsRefused]++
		return openResult{}, packet.QuotaExceeded
	}
	if occupant != nil { // last, so that a client that is refused ends no connection
		return openResult{occupant: occupant}, packet.Success
	}

	if s != nil {
		e.held.giveBack(s)
	}
	if c.ofClient() {
		r.countPersistent(s, hs.connect.CleanStart)
	}
	if !o.present {
		o.orphan = s
		s = r.replace(b, s, c, id)
	} else if c.ofClient() {
		s.markOutdated(c.resumeCauses(s))
	}
	o.will = s.attach(b, c, hs)
	if c.link != nil {
		e.links.add(c, !o.present)
	}
	return o, packet.Success
}

// checkAdmission checks that the state of the node and the client's tenant allow the connection. s is the existing session, or nil.
// sessions.mu is held.
func (e *Engine) checkAdmission(b *Batch, c *Conn, hs *handshake, s *Session) packet.ReasonCode {
	needsStore := c.requestedExpiry() > 0 || s != nil && s.isPersistent()
	switch {
	case c.ended.Load() || e.closing.Load():
		return packet.ServerShuttingDown
	case c.ofClient() && e.draining.Load(): // the drain began after the CONNECT arrived
		return packet.UseAnotherServer
	case c.ofClient() && needsStore && e.refusesPersistent.Load():
		return packet.UseAnotherServer
	case !c.mayUseSession(hs.req.ClientID, hs.connect.CleanStart):
		return packet.ClientIdentifierNotValid
	case c.ofClient() && needsStore && e.durable.hasGivenUp():
		return packet.ServerUnavailable
	}
	return c.checkTenant(b, hs, s)
}

// planResume says whether c would resume or replace s. sessions.mu is held.
func (c *Conn) planResume(b *Batch, hs *handshake, s *Session) (o openResult) {
	o.present, o.reason = s.checkResume(b, hs.connect.CleanStart)
	if old := cmp.Or(s.conn.Load(), hs.replaced); c.continues(old) && old.session == s {
		o.present = true
	}
	o.imported = s.isImportedOnly()
	return o
}

// mustRecheck reports whether s has another user or mountpoint than c, and has not yet been checked against the access rules of c.
// sessions.mu is held.
func (c *Conn) mustRecheck(hs *handshake, s *Session) bool {
	if !c.ofClient() || hs.recheck != nil && hs.recheck.cleared == s {
		return false
	}
	owner, _ := c.sessionOwner()
	mountpoint, known := s.knownMountpoint()
	return !sameUser(s.username, owner) || known && mountpoint != c.mountpoint || s == hs.straying
}

// lacksRoomToOpen reports whether a limit forbids what the connection would add. s is the existing session, or nil. sessions.mu is held.
func (e *Engine) lacksRoomToOpen(c *Conn, hs *handshake, s *Session, resumes bool) bool {
	addsSession := s == nil && hs.replaced == nil
	if addsSession && c.link == nil && e.sessions.isAtLimit() {
		return true
	}
	if w := hs.connect.Will; w != nil && w.QoS > 0 && e.durable.isOverrun() {
		return true
	}
	if resumes {
		return false
	}
	if c.requestedExpiry() > 0 && e.cannotStore(c.link != nil) {
		return true
	}
	addsPersistent := c.requestedExpiry() > 0 && (s == nil || !s.isPersistent())
	return c.ofClient() && (addsSession || addsPersistent) && c.lacksRoomForSession()
}

// countPersistent updates r.persistent for a client that resumes or replaces previous, which may be nil. r.mu is held.
func (r *sessionTable) countPersistent(previous *Session, cleanStart bool) {
	if previous != nil && !previous.cleanStart {
		r.persistent--
	}
	if !cleanStart {
		r.persistent++
	}
}

// attach makes c the connection of s. It returns the will of an earlier connection if that is due. sessions.mu is held.
func (s *Session) attach(b *Batch, c *Conn, hs *handshake) (due *will) {
	e := s.e
	owner, hasOwner := c.sessionOwner()
	c.number = e.sessions.number(hs.claim, b.wall())
	c.session = s // before the connection can be found
	e.revocation.spellings.add(c)
	c.claimWill(hs.claim)

	s.mu.Lock()
	due = s.takeDueWill(b, c.number)
	s.zone.Store(c.zone.Load())
	s.noteMountpoint(c)
	s.cleanStart, s.proof = hs.connect.CleanStart, hs.proof
	if s.link != nil {
		s.link.epoch = owner // LinkOptions.Hello has it as the username
	} else {
		e.sessions.setUsername(s, owner, hasOwner)
	}
	if hs.claim != (Fence{}) {
		s.fence = hs.claim
	}
	s.expiry = c.requestedExpiry()
	s.setConn(c)
	s.attached()
	if c.requestedExpiry() == 0 { // the session is no longer persistent
		s.unpersist(b)
	}
	s.putSession(b)
	s.mu.Unlock()

	e.sessions.index(s)
	e.cluster.unclaimed.noteOpen(c, hs.claim)
	return due
}

// checkResume reports whether a connecting client resumes s, and otherwise the reason with which s ends. sessions.mu is held.
func (s *Session) checkResume(b *Batch, cleanStart bool) (present bool, reason string) {
	old := s.conn.Load()
	s.mu.Lock()
	expired := s.expireAt != 0 && s.expireAt <= b.now // [MQTT-4.1.0-2]
	s.mu.Unlock()
	if old != nil { // a session that ends with its connection cannot be resumed [MQTT-3.1.2-6]
		expired = old.endsItsSession()
	}
	reason = ReasonTakenOver
	if expired && old == nil {
		reason = ReasonExpired
	}
	return !cleanStart && !expired, reason
}

// replace creates a session for c. If orphan is not nil, it is the previous session and is marked dead. r.mu is
// held.
func (r *sessionTable) replace(b *Batch, orphan *Session, c *Conn, id string) *Session {
	e := r.e
	if orphan != nil {
		orphan.markDead()
		e.durable.end(orphan)
		r.byUser.remove(orphan)
	}
	s := e.newSession(&StoredSession{ClientID: id, CreatedAt: b.wall()}, c.zone.Load())
	s.subState.set(subsCoverQueue, true)
	if c.requestedExpiry() > 0 && e.durable.store != nil {
		e.makePersistent(s)
	}
	return s
}

func (s *Session) markDead() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dead = true
}

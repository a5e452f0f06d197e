package engine

import (
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/ordered"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// sessionTable holds all sessions, sorted by client ID.
type sessionTable struct {
	mu         sync.RWMutex
	tree       ordered.Map[string, *Session]
	byUser     userIndex
	persistent int   // sessions of clients that connected without clean start
	numbered   int64 // the highest connection number so far

	ending    endingConns
	forcedLog loglimit.Limiter
}

// number returns the ClientInfo.Connection of a new connection. It is derived from the claim, or without one from the
// wall time now, both in microseconds. r.mu is held.
func (r *sessionTable) number(claim Fence, now int64) int64 {
	n := claim.connection()
	if n == 0 {
		n = max(r.numbered+1, now/int64(time.Microsecond))
	}
	r.numbered = max(r.numbered, n)
	return n
}

// The weights of a session in the table. Their sums give the totals and the page offsets of the lists.
const (
	dimSession   = iota // 1 for every client session
	dimConnected        // 1 while a client is connected
	dimSubs             // number of subscriptions
	dimOffline          // 1 while no client is connected
)

// indexSession adds s to the table or updates its weights. sessions.mu is held.
func (e *Engine) indexSession(s *Session) {
	e.sessions.tree.Set(s.clientID, s, s.weights())
	if s.kind == kindOutbox { // one that was restored or adopted needs a consumer
		e.scheduler.Notify()
	}
	e.gaugeSessions()
}

func (s *Session) weights() (w ordered.Weights) {
	if !s.kind.has(isClient) { // links, outboxes and streams are not listed
		return w
	}
	w[dimSession] = 1
	if s.conn.Load() != nil {
		w[dimConnected] = 1
	} else {
		w[dimOffline] = 1
	}
	w[dimSubs] = uint32(s.subs.len.Load())
	return w
}

// gaugeSessions updates the gauges of sessions and connections. sessions.mu is held.
func (e *Engine) gaugeSessions() {
	t := e.sessions.tree
	e.gauges.sessions.set(t.Total(dimSession))
	e.gauges.connections.set(t.Total(dimConnected))
	e.gauges.persistent.set(int64(e.sessions.persistent))
}

// register adds a new session to the table. sessions.mu is held.
func (e *Engine) register(s *Session) {
	if !s.cleanStart && s.kind.has(isClient) {
		e.sessions.persistent++
	}
	if previous, exists := e.sessions.tree.Get(s.clientID); exists {
		e.sessions.byUser.remove(previous)
	}
	e.sessions.byUser.add(s)
	e.indexSession(s)
}

// unregister removes a session from the table. sessions.mu is held.
func (e *Engine) unregister(s *Session) {
	e.held.drop(s)
	if removed, existed := e.sessions.tree.Delete(s.clientID); existed {
		e.sessions.byUser.remove(removed)
	}
	if !s.cleanStart && s.kind.has(isClient) {
		e.sessions.persistent--
	}
	e.gaugeSessions()
}

// kill marks s as dead and removes it from the table. The caller then releases what it holds. sessions.mu and s.mu are held.
func (e *Engine) kill(s *Session) {
	s.dead = true
	e.durable.end(s)
	e.unregister(s)
}

// killIf is kill for a session that has neither ended nor moved away, if due returns true. It reports whether it has ended s.
func (e *Engine) killIf(b *Batch, s *Session, due func(recordEdit) bool) bool {
	e.sessions.mu.Lock()
	defer e.sessions.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.dead || s.isStub() || !due(recordEdit{editOf(b, s)}) {
		return false
	}
	e.kill(s)
	return true
}

func isOffline(r recordEdit) bool { return r.session.conn.Load() == nil }

// atSessionLimit reports whether Settings.MaxSessions allows no further client session. sessions.mu is held.
func (e *Engine) atSessionLimit() bool {
	limit := e.settings.Load().MaxSessions
	return limit > 0 && int(e.sessions.tree.Total(dimSession)) >= limit
}

// A sessionSeed is the initial state of a session that is created without a connection.
type sessionSeed struct {
	StoredSession // its identity, Seq, Will, Subscriptions and Releases

	zone     *zoneRef // of a client
	expireAt int64    // the instant of its expiry, or 0
	willAt   int64    // the instant at which its will is due
	arrival  *arrival // set if it is moving here
}

// install creates a session, stages it if there is a store, and adds it to the table and the router. It fails with ErrExists if the
// client ID is in use, or with the error of admit, which is called while no other session can be added.
func (e *Engine) install(b *Batch, x *sessionSeed, admit func() error) (*Session, error) {
	s := e.newSession(&x.StoredSession, x.zone)
	s.expireAt = x.expireAt
	if x.Will != nil {
		s.delayWill(restoredWill(x.Will), x.willAt)
	}
	if x.arrival != nil {
		s.arrive(x.arrival)
	}
	s.subMu.Lock()
	defer s.subMu.Unlock()
	if err := e.registerNew(b, s, x, admit); err != nil {
		return nil, err
	}
	for i := range x.Subscriptions {
		if stored := &x.Subscriptions[i]; s.subs.get(stored.Name()) == nil {
			u := newSub(s, stored.Subscription)
			s.mu.Lock()
			s.resumeFeed(u, stored)
			s.putSub(b, u, nil)
			s.mu.Unlock()
			e.insertSub(u)
		}
	}
	if len(x.Subscriptions) > 0 {
		e.gaugeRoutes()
		e.indexSubs(s)
	}
	if s.subState.has(subsNeedCheck) { // the rules may have been corrected while it was on its way
		s.scheduleCheck(laneSoon)
	}
	for _, at := range [...]int64{firstExpiryCheck(x.Expiry, x.expireAt), x.willAt} {
		if at != 0 {
			e.setTimer(&s.timer, at)
		}
	}
	return s, nil
}

// registerNew is the part of install that holds sessions.mu.
func (e *Engine) registerNew(b *Batch, s *Session, x *sessionSeed, admit func() error) error {
	e.sessions.mu.Lock()
	defer e.sessions.mu.Unlock()
	if _, exists := e.sessions.tree.Get(s.clientID); exists {
		return fmt.Errorf("session %.80q: %w", s.clientID, ErrExists)
	}
	if err := admit(); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if store := e.durable.store; store != nil {
		e.makePersistent(s)
		d := s.persisted.Load()
		d.seq, d.idsMayCollide = x.Seq, x.Seq > 0 // the earlier deliveries follow
		if x.arrival != nil {
			d.moved = math.MaxInt64
		}
		s.putSession(b)
		for _, rel := range x.Releases {
			s.rel = s.rel.Put(rel.ID, e.timeline.Past(rel.At, b.now))
			d.last = b.stage(store.PutRelease(d.number, rel.ID, rel.At))
		}
	}
	e.register(s)
	return nil
}

// setConn sets the connection of s, which may be nil. s.mu is held.
func (s *Session) setConn(c *Conn) {
	if old := s.conn.Load(); old != nil {
		old.mu.Lock()
		s.delivered += old.sent.delivered
		old.mu.Unlock()
		editOf(nil, s).noteBacklog(old)
		s.carried = int32(s.queue.Len())
	}
	if c == nil && s.readers != nil {
		s.detachReaders()
	}
	s.flow, s.trend = nil, nil       // each connection begins with the initial window
	s.setDetour(detourBacklog, true) // the window is resent first
	s.conn.Store(c)
}

// leave detaches c from its session. over reports that the session ends. w is the will to publish now, or nil.
func (e *Engine) leave(b *Batch, c *Conn, x ending) (s *Session, over bool, w *will) {
	r := &e.sessions
	r.mu.Lock()
	defer r.mu.Unlock()
	if s = c.session; s == nil {
		return nil, false, nil
	}
	r.ending.add(c)
	e.revocation.spellings.remove(c)
	defer func() {
		if w != nil { // before the client can connect again
			e.waitingWills.enter(w)
		}
	}()
	c.mu.Lock()
	expiry := c.expiry
	w, c.will = c.will, nil
	c.mu.Unlock()
	if x.noWill {
		w = nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if x.keepSession {
		expiry = max(expiry, uint32(takeoverTimeout/time.Second))
	}
	if x.isBreak() {
		s.noteBreak(b.now)
	}
	if expiry != 0 {
		c.leaveAnswers()
	}
	s.setConn(nil)
	s.expiry = expiry
	over = expiry == 0 || x.endSession && (x.reason != ReasonShutdown || s.persisted.Load() == nil)
	if over {
		e.kill(s)
		return s, true, w
	}
	e.indexSession(s)
	if s.kind == kindLink && s.queue.QoS0() > 0 { // a node that is down gets no QoS 0 messages
		s.discard(b, func(p *slot) bool {
			if p.QoS == 0 {
				b.dropped(s, p.Msg, DropOffline)
			}
			return p.QoS == 0
		})
	}
	s.lastLogin, s.leftForShutdown = c.login(), e.shutdownAnnounced.Load()
	if d := s.persisted.Load(); d != nil {
		d.offlineSince = 0
	}
	if expiry != packet.SessionNeverExpires {
		s.expireAt = b.now + int64(expiry)*int64(time.Second)
		e.setTimer(&s.timer, firstExpiryCheck(expiry, s.expireAt))
	}
	if w != nil && (w.delay > 0 && !c.skipsWillDelay(x) || x.postponeWill) {
		s.delayWill(w, b.now+int64(w.delay)*int64(time.Second))
		e.setTimer(&s.timer, s.willAt)
		w = nil
	}
	if d := s.persisted.Load(); d != nil {
		if w != nil { // persist the will until Conn.end has published it
			s.will, s.willAt = w, b.now
		}
		s.putSession(b)
		if w != nil {
			s.will, s.willAt = nil, 0
		}
		d.last = b.stage(e.durable.store.Begun(d.number, d.mayHaveBegun()))
	}
	return s, false, w
}

// expire ends an expired session, unless its client has reconnected.
func (e *Engine) expire(b *Batch, s *Session) {
	if e.killIf(b, s, func(r recordEdit) bool { return isOffline(r) && s.expireAt != 0 && s.expireAt <= b.now }) {
		b.counts[SessionsDropped]++
		e.terminate(b, s, ReasonExpired)
	}
}

// terminate releases everything that a dead session holds. The session has already left the table.
func (e *Engine) terminate(b *Batch, s *Session, reason string) {
	e.wheel.Stop(&s.timer)
	s.leaveGroups(b)
	if !e.losses.countLateMessages(b, s) {
		e.dropSubs(s)
	}

	s.mu.Lock()
	w := s.takeWill(b)
	alarmed, expiry := s.alarmed, s.expiry
	s.mu.Unlock()

	discarded := s.empty(b, true)
	if reason == ReasonExpired {
		e.logExpiry(b, s, expiry, discarded)
	} else if reason == ReasonTakenOver && s.kind.has(isClient) {
		b.counts[SessionsDiscarded]++
	}
	b.fireHooks()
	if alarmed {
		e.queueAlarm(s, false, "")
	}
	var receipt receipt
	if w != nil { // the session ends before the delay does [MQTT-3.1.2-8]
		receipt = b.beginWillReceipt(s, w)
		e.publishWill(b, s.clientID, s, w)
	}
	wasStored := s.persisted.Load() != nil
	s.edit(b, sessionEdit.end) // last, so that after a crash each redispatched message is in at least one session
	b.endReceipt(receipt)
	e.cluster.forgetSession(b, s, wasStored)
	if !s.kind.has(isClient) {
		return
	}
	hooks := e.hooks.Load()
	if len(hooks.happened) > 0 && expiry > 0 {
		for _, h := range hooks.happened {
			h(ClientEvent{Kind: SessionOver, Client: s.names(), Reason: reason})
		}
	}
	for _, h := range hooks.terminated {
		h(s.names(), reason)
	}
}

// sessionOf returns the session of a client, or nil.
func (e *Engine) sessionOf(id string) *Session {
	if isLinkID(id) {
		return nil
	}
	return e.homed(id)
}

// homed returns the session of a client or a stream, or nil.
func (e *Engine) homed(id string) *Session {
	if !kindOf(id).has(hasHome) {
		return nil
	}
	e.sessions.mu.RLock()
	defer e.sessions.mu.RUnlock()
	s, _ := e.sessions.tree.Get(id)
	return s
}

// connOf returns the connection of a client, or nil.
func (e *Engine) connOf(id string) *Conn {
	if s := e.sessionOf(id); s != nil {
		return s.conn.Load()
	}
	return nil
}

// drop ends s if it is offline.
func (e *Engine) drop(b *Batch, s *Session, reason string) {
	if e.killIf(b, s, isOffline) {
		e.terminate(b, s, reason)
	}
}

const anyWeight = ordered.Any

// page returns up to limit sessions that have the weight dim, starting at offset, and their total number.
func (e *Engine) page(dim, offset, limit int) (some []*Session, total int) {
	r := &e.sessions
	r.mu.RLock()
	defer r.mu.RUnlock()
	t := r.tree
	total = int(t.Total(dim))
	if offset < 0 || limit <= 0 {
		return nil, total
	}
	from, _, ok := t.Seek(dim, int64(offset))
	if !ok {
		return nil, total
	}
	some = make([]*Session, 0, min(limit, total-offset))
	for _, s := range t.Ascend(dim, from) {
		if len(some) == limit {
			break
		}
		some = append(some, s)
	}
	return some, total
}

// sessionsFrom returns the next chunk of sessions in client ID order, starting at id. It returns none at the end.
func (e *Engine) sessionsFrom(id string) (some []*Session) {
	e.sessions.mu.RLock()
	defer e.sessions.mu.RUnlock()
	for _, s := range e.sessions.tree.Ascend(anyWeight, id) {
		if some = append(some, s); len(some) == 1000 {
			break
		}
	}
	return some
}

// eachChunk calls f for every session in the table, with one Batch for each chunk. No lock is held.
func (e *Engine) eachChunk(f func(*Batch, *Session)) {
	for some := e.sessionsFrom(""); len(some) > 0; some = e.sessionsFrom(some[len(some)-1].clientID + "\x00") {
		b := e.borrowBatch()
		for _, s := range some {
			f(b, s)
		}
		b.release()
	}
}

// connection returns the ClientInfo.Connection of the connection that was claimed with f.
func (f Fence) connection() int64 { return int64(f.Count) / int64(time.Microsecond) }

// setZone gives the session of a client another zone, unless it has left this node or has only been imported.
func (q recordEdit) setZone(z *zoneRef) {
	if s := q.session; s.kind.has(isClient) && !s.isStub() && !s.isImportedOnly() {
		s.zone.Store(z)
		s.putSession(q.b)
	}
}

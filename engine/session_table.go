package engine

import (
	"fmt"
	"math"
	"strings"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/ordered"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// sessionTable holds all sessions, sorted by client ID. A client ID has at most one session, no session in the table is dead, and the
// weights and gauges follow each change.
//
// Its lock also guards what a session remembers of its last login, and the change of a session's connection. A caller may hold
// Session.subMu, but neither Session.mu nor Conn.mu, unless a method says that r.mu is held.
type sessionTable struct {
	e *Engine

	mu         sync.RWMutex
	tree       ordered.Map[string, *Session]
	byUser     userIndex
	persistent int   // sessions of clients that connected without clean start
	numbered   int64 // the highest connection number so far

	ending    endingConns
	forcedLog loglimit.Limiter
}

func (r *sessionTable) init(e *Engine) {
	r.e, r.tree, r.byUser = e, new(ordered.Tree[string, *Session]), userIndex{}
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

// index adds s to the table or updates its weights. r.mu is held.
func (r *sessionTable) index(s *Session) {
	r.tree.Set(s.clientID, s, s.weights())
	if s.kind == kindOutbox { // one that was restored or adopted needs a consumer
		r.e.scheduler.Notify()
	}
	r.gauge()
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

// gauge updates the gauges of sessions and connections. r.mu is held.
func (r *sessionTable) gauge() {
	t := r.tree
	r.e.gauges.sessions.set(t.Total(dimSession))
	r.e.gauges.connections.set(t.Total(dimConnected))
	r.e.gauges.persistent.set(int64(r.persistent))
}

// register adds a new session to the table. r.mu is held.
func (r *sessionTable) register(s *Session) {
	if !s.cleanStart && s.kind.has(isClient) {
		r.persistent++
	}
	if previous, exists := r.tree.Get(s.clientID); exists {
		r.byUser.remove(previous)
	}
	r.byUser.add(s)
	r.index(s)
}

// unregister removes a session from the table. r.mu is held.
func (r *sessionTable) unregister(s *Session) {
	r.e.held.drop(s)
	if removed, existed := r.tree.Delete(s.clientID); existed {
		r.byUser.remove(removed)
	}
	if !s.cleanStart && s.kind.has(isClient) {
		r.persistent--
	}
	r.gauge()
}

// kill marks s as dead and removes it from the table. The caller then releases what it holds. sessions.mu and s.mu are held.
func (s *Session) kill() {
	s.dead = true
	s.e.durable.end(s)
	s.e.sessions.unregister(s)
}

// killIf is Session.kill for a session that has neither ended nor moved away, if due returns true. It reports whether it has ended s.
func (r *sessionTable) killIf(b *Batch, s *Session, due func(recordEdit) bool) (isKilled bool) {
	r.updateExclusively(b, s, func(q recordEdit) {
		isKilled = !q.hasEnded() && !s.isStub() && due(q)
		if isKilled {
			s.kill()
		}
	})
	return isKilled
}

// updateExclusively is Session.update for a change that also concerns the table.
func (r *sessionTable) updateExclusively(b *Batch, s *Session, f func(recordEdit)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s.edit(b, func(q sessionEdit) { f(recordEdit{q}) })
}

// update implements Session.update.
func (r *sessionTable) update(b *Batch, s *Session, f func(recordEdit)) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	s.edit(b, func(q sessionEdit) { f(recordEdit{q}) })
}

func isOffline(r recordEdit) bool { return r.session.conn.Load() == nil }

// isAtLimit reports whether Settings.MaxSessions allows no further client session. r.mu is held.
func (r *sessionTable) isAtLimit() bool {
	limit := r.e.settings.Load().MaxSessions
	return limit > 0 && int(r.tree.Total(dimSession)) >= limit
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
	if err := s.install(b, x, admit); err != nil {
		return nil, err
	}
	if s.dependsOnGroups() { // they may have changed while it was on its way
		s.scheduleRest(s.reconcile(b, &check{since: b.now}))
	}
	return s, nil
}

// install gives the new session s the state of x, and makes it reachable.
func (s *Session) install(b *Batch, x *sessionSeed, admit func() error) error {
	e := s.e
	s.expireAt = x.expireAt
	if x.Will != nil {
		s.delayWill(restoredWill(x.Will), x.willAt)
	}
	if x.arrival != nil {
		s.arrive(x.arrival)
	}
	s.subMu.Lock()
	defer s.subMu.Unlock()
	if err := e.sessions.addNew(b, s, x, admit); err != nil {
		return err
	}
	for i := range x.Subscriptions {
		if stored := &x.Subscriptions[i]; s.subs.get(stored.Name()) == nil {
			u := newSub(s, stored.Subscription)
			s.mu.Lock()
			s.resumeFeed(u, stored)
			s.putSub(b, u, nil)
			s.mu.Unlock()
			u.s.insertSub(u)
		}
	}
	if len(x.Subscriptions) > 0 {
		e.gaugeRoutes()
		e.sessions.indexSubs(s)
	}
	if s.subState.has(subsNeedCheck) { // the rules may have been corrected while it was on its way
		s.scheduleCheck(laneSoon)
	}
	for _, at := range [...]int64{firstExpiryCheck(x.Expiry, x.expireAt), x.willAt} {
		if at != 0 {
			e.setTimer(&s.timer, at)
		}
	}
	return nil
}

// addNew adds the new session s, unless its client ID is in use or admit fails.
func (r *sessionTable) addNew(b *Batch, s *Session, x *sessionSeed, admit func() error) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, exists := r.tree.Get(s.clientID); exists {
		return fmt.Errorf("session %.80q: %w", s.clientID, ErrExists)
	}
	if err := admit(); err != nil {
		return err
	}
	s.stageAndRegister(b, x)
	return nil
}

// addRestored adds a session from the store, and calls finish while the table is still locked.
func (r *sessionTable) addRestored(s *Session, finish func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.register(s)
	finish()
}

// numberRestored returns the ClientInfo.Connection of a connection that ended with the previous process.
func (r *sessionTable) numberRestored(claim Fence, now int64) int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.number(claim, now)
}

// stageAndRegister stores the new session s, if there is a store, before anybody can find it. sessions.mu is held.
func (s *Session) stageAndRegister(b *Batch, x *sessionSeed) {
	e := s.e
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
	e.sessions.register(s)
}

// setConn sets the connection of s, which may be nil. s.mu is held.
func (s *Session) setConn(c *Conn) {
	if old := s.conn.Load(); old != nil {
		s.delivered += old.countDelivered()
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
func (r *sessionTable) leave(b *Batch, c *Conn, x ending) (s *Session, over bool, w *will) {
	e := r.e
	r.mu.Lock()
	defer r.mu.Unlock()
	if s = c.session; s == nil {
		return nil, false, nil
	}
	r.ending.add(c)
	e.revocation.spellings.remove(c)
	w, expiry := c.takeWill()
	if x.noWill {
		w = nil
	}
	over, w = s.detach(b, c, x, w, expiry)
	if w != nil { // before the client can connect again
		e.waitingWills.enter(w)
	}
	return s, over, w
}

// detach ends s, or makes it wait for its client, because its connection c has ended with the will w and an expiry interval. due is w,
// unless s keeps it for later. sessions.mu is held.
func (s *Session) detach(b *Batch, c *Conn, x ending, w *will, expiry uint32) (over bool, due *will) {
	e := s.e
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
		s.kill()
		return true, w
	}
	e.sessions.index(s)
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
	return false, w
}

// expire ends an expired session, unless its client has reconnected.
func (s *Session) expire(b *Batch) {
	if s.e.sessions.killIf(b, s, func(r recordEdit) bool { return isOffline(r) && s.expireAt != 0 && s.expireAt <= b.now }) {
		b.counts[SessionsDropped]++
		s.terminate(b, ReasonExpired)
	}
}

// terminate releases everything that a dead session holds. The session has already left the table.
func (s *Session) terminate(b *Batch, reason string) {
	e := s.e
	e.wheel.Stop(&s.timer)
	s.leaveGroups(b)
	if !e.losses.countLateMessages(b, s) {
		s.dropSubs()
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
	return e.sessions.get(id)
}

// get returns the session with an ID, of any kind, or nil.
func (r *sessionTable) get(id string) *Session {
	r.mu.RLock()
	defer r.mu.RUnlock()
	s, _ := r.tree.Get(id)
	return s
}

// list returns the sessions of a kind, sorted by ID. All their IDs begin with prefix.
func (r *sessionTable) list(kind sessionKind, prefix string) (all []*Session) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	for id, s := range r.tree.Ascend(anyWeight, prefix) {
		if !strings.HasPrefix(id, prefix) {
			break
		}
		if s.kind == kind {
			all = append(all, s)
		}
	}
	return all
}

// nameOf returns the client ID of s, and the username of its last connection.
func (r *sessionTable) nameOf(s *Session) ClientName {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return ClientName{s.clientID, s.username, s.hasUsername}
}

// clientOf returns the connection of s, and the login of its last one. Either may be nil.
func (r *sessionTable) clientOf(s *Session) (*Conn, *login) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return s.conn.Load(), s.lastLogin
}

// epochOf returns the epoch of the link session s.
func (r *sessionTable) epochOf(s *Session) string {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return s.link.epoch
}

// hasAttached reports whether c has got a session. If c has ended, the answer is final, because open checks that under the same lock.
func (r *sessionTable) hasAttached(c *Conn) bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return c.session != nil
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
	if e.sessions.killIf(b, s, isOffline) {
		s.terminate(b, reason)
	}
}

const anyWeight = ordered.Any

// page returns up to limit sessions that have the weight dim, starting at offset, and their total number.
func (r *sessionTable) page(dim, offset, limit int) (some []*Session, total int) {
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

// chunkFrom returns the next chunk of sessions in client ID order, starting at id. It returns none at the end.
func (r *sessionTable) chunkFrom(id string) (some []*Session) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	for _, s := range r.tree.Ascend(anyWeight, id) {
		if some = append(some, s); len(some) == 1000 {
			break
		}
	}
	return some
}

// eachChunk calls f for every session in the table, with one Batch for each chunk. No lock is held.
func (e *Engine) eachChunk(f func(*Batch, *Session)) {
	for some := e.sessions.chunkFrom(""); len(some) > 0; some = e.sessions.chunkFrom(some[len(some)-1].clientID + "\x00") {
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

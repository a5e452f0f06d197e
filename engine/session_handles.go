package engine

import (
	"iter"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// This file is the boundary of a session. Only the files that internal/boundary/session_test.go lists use Session.mu and what it guards.
// All others, such as moves, backups, imports, streams and outboxes, get one of three handles for the duration of a call:
//
//	Session.view    sessionView  reads
//	Session.edit    sessionEdit  also adds and removes deliveries
//	Session.update  recordEdit   also changes and stages the session's record
//
// Each method of a handle is a whole operation, which leaves the queue, the window, their counters and the store consistent. A
// caller can therefore check a condition and act on it in one step, but cannot break the session. The call also guards the state of
// the session's outbox, stream, link or move.
//
// A handle is valid only during its call, which needs a Batch only if it stages or sends something.
// Calls nest only from a forwarding stub or an outbox to a link. The path of a message
// uses no handles: it enters through Session.deliver, and leaves through session_acks.go.

// A sessionView reads a locked session. The deliveries and pages that it yields must not be changed or kept.
type sessionView struct{ session *Session }

// A sessionEdit changes the deliveries of a locked session. session_take.go has the operations that remove them, and
// session_append.go those that add them.
type sessionEdit struct {
	sessionView
	b *Batch
}

// A recordEdit also holds the lock of the session table, which staging the session's record needs.
type recordEdit struct{ sessionEdit }

func (s *Session) view(f func(sessionView)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f(sessionView{s})
}

func (s *Session) edit(b *Batch, f func(sessionEdit)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f(editOf(b, s))
}

func (s *Session) update(b *Batch, f func(recordEdit)) { s.e.sessions.update(b, s, f) }

// updateCurrent is Session.update for the session that the table has for a client ID. It returns that session, or nil.
func (r *sessionTable) updateCurrent(b *Batch, clientID string, f func(*Session, recordEdit)) *Session {
	r.mu.RLock()
	defer r.mu.RUnlock()
	s, _ := r.tree.Get(clientID)
	if s != nil {
		s.edit(b, func(q sessionEdit) { f(s, recordEdit{q}) })
	}
	return s
}

// editOf returns a handle for the files inside the boundary. s.mu is held.
func editOf(b *Batch, s *Session) sessionEdit { return sessionEdit{sessionView{s}, b} }

// sessionStatus is the state of a session at one moment.
type sessionStatus struct {
	conn   *Conn
	moving *moving
	fence  Fence

	dead, superseded bool
	holdsBack        bool // a move holds new deliveries back
	leftForShutdown  bool // its last connection has ended after Engine.AnnounceShutdown
	willWaits        bool // its will is due, and waits for an access check

	expiry   uint32
	expireAt int64
	newest   uint64 // the last sequence number that it has assigned

	queued            int   // the length of the queue, including its pages
	bytes             int64 // its size
	paged             int   // the part of queued that is in pages
	inflight          int
	awaitingComp      int // the part of inflight that awaits PUBCOMP
	releases          int // QoS 2 messages from the client that await PUBREL
	enqueued, dropped int64
	deliveredEarlier  int64 // on earlier connections
	proof             ownerProof
}

// hasOnlyDeadline reports whether the session has a deadline that follows from no expiry interval, as an imported one does.
func (st sessionStatus) hasOnlyDeadline() bool {
	return st.expiry == packet.SessionNeverExpires && st.expireAt != 0
}

func (s *Session) status() sessionStatus {
	s.mu.Lock()
	defer s.mu.Unlock()
	return sessionView{s}.status()
}

func (v sessionView) status() sessionStatus {
	s := v.session
	mv := s.moving.Load()
	return sessionStatus{
		conn: s.conn.Load(), moving: mv, fence: s.fence, dead: s.dead, superseded: s.superseded,
		holdsBack: s.holdsBack(), leftForShutdown: s.leftForShutdown, willWaits: s.will.isDue(),
		expiry: s.expiry, expireAt: s.expireAt, newest: v.newest(),
		queued: s.queue.Len(), bytes: s.queue.Bytes(), paged: s.queue.Paged().Messages, inflight: s.window.Live(), awaitingComp: int(s.comp),
		releases: s.rel.Len(), enqueued: s.enqueued, dropped: s.dropped, deliveredEarlier: s.delivered, proof: s.proof,
	}
}

func (v sessionView) hasEnded() bool { return v.session.dead }

// reclaimableAt returns the instant from which the session may be reclaimed, if it is open-ended and offline.
func (v sessionView) reclaimableAt() (at int64, ok bool) {
	return reclaimableAt(v.session.expiry, v.session.expireAt)
}

// isReclaimable reports whether that instant has passed, and no other node has a say in the session's end.
func (v sessionView) isReclaimable(now int64) bool {
	at, ok := v.reclaimableAt()
	s := v.session
	return ok && at <= now && s.conn.Load() == nil && s.moving.Load() == nil && !s.postponesExpiry()
}

// newest returns the last sequence number that the session has assigned, or 0 if it is not persisted.
func (v sessionView) newest() uint64 {
	if d := v.session.persisted.Load(); d != nil {
		return d.seq
	}
	return 0
}

// queueSize returns the length of the queue and the size of its messages.
func (v sessionView) queueSize() (n int, bytes int64) {
	return v.session.queue.Len(), v.session.queue.Bytes()
}

// oldest returns the instant at which the oldest message of the queue entered it, or 0.
func (v sessionView) oldest() int64 { return v.session.queue.Oldest() }

// firstInflight returns the oldest unacknowledged delivery, or nil. It has no message if it awaits PUBCOMP.
func (v sessionView) firstInflight() *slot {
	if w := &v.session.window; w.Len() > 0 {
		return w.At(0) // the first slot is never free
	}
	return nil
}

// sharedInflight returns the oldest unacknowledged delivery of a share group, and the number of such deliveries.
func (v sessionView) sharedInflight() (first *slot, n int) {
	w := &v.session.window
	for i := w.Len() - 1; i >= 0; i-- {
		if p := w.At(i); p.Group != nil {
			first = p
			n++
		}
	}
	return first, n
}

// inflight returns the unacknowledged delivery with a packet identifier, if it still has its message, and otherwise nil.
func (v sessionView) inflight(id uint16) *slot {
	if p := v.session.window.Find(id); p != nil && p.Msg != nil {
		return p
	}
	return nil
}

// window yields the unacknowledged deliveries, oldest first. Those that await PUBCOMP have no message.
func (v sessionView) window(yield func(*slot) bool) {
	w := &v.session.window
	for i := range w.Len() {
		if p := w.At(i); p.State != queue.Free && !yield(p) {
			return
		}
	}
}

// queued yields the queued deliveries that are in memory, in order.
func (v sessionView) queued(yield func(*slot) bool) { v.session.queue.All()(yield) }

// walk yields the elements of the queue in order, each of which is either a delivery or a page.
func (v sessionView) walk(yield func(*slot, *page) bool) { v.session.queue.Walk(yield) }

// pages yields the pages of the queue.
func (v sessionView) pages(yield func(*page) bool) { v.session.queue.AllPages()(yield) }

// front yields the deliveries that have their message, in the order in which they are sent, up to the first page.
func (v sessionView) front(yield func(*slot) bool) {
	for p := range v.window {
		if p.Msg != nil && !yield(p) {
			return
		}
	}
	for sl, p := range v.session.queue.Walk {
		if p != nil || !yield(sl) {
			return
		}
	}
}

// after yields the deliveries in memory that have their message and follow the one with the sequence number seq, in no
// particular order.
func (v sessionView) after(seq uint64) iter.Seq[*slot] {
	return func(yield func(*slot) bool) {
		w := &v.session.window
		for i := w.Len() - 1; i >= 0 && w.At(i).Seq > seq; i-- {
			if p := w.At(i); p.Msg != nil && !yield(p) {
				return
			}
		}
		v.session.queue.After(seq)(yield)
	}
}

// hasDelivered reports whether all deliveries up to seq have left a link or an outbox.
func (v sessionView) hasDelivered(seq uint64) bool {
	for p := range v.window {
		if p.State != queue.WaitComp {
			return p.Seq > seq
		}
	}
	s := v.session
	d := s.persisted.Load()
	return d == nil || d.begun >= seq || s.queue.Len() == int(s.queue.QoS0()) || s.queue.FirstSeq() > seq
}

// offsets returns the first and the last offset in the queue of a stream, or zeros.
func (v sessionView) offsets() (first, last uint64) {
	if q := &v.session.queue; q.Len() > 0 {
		return q.FirstSeq(), q.LastOffset()
	}
	return 0, 0
}

// streamParts returns the pages of a stream, and the deliveries that follow them.
func (v sessionView) streamParts() ([]*page, *queue.Ring) { return v.session.queue.StreamParts() }

// awaitsRelease reports whether a QoS 2 message from the client with this packet identifier awaits its PUBREL.
func (v sessionView) awaitsRelease(id uint16) bool { return v.session.rel.Has(id) }

// spareID returns a packet identifier that no delivery uses now or will use soon.
func (v sessionView) spareID() uint16 {
	s := v.session
	seq := uint64(s.window.Last) + queue.Identifiers/2
	if d := s.persisted.Load(); d != nil {
		seq = d.begun + queue.Identifiers/2
	}
	return queue.Identifier(s.window.NextUnused(seq))
}

// ackTime returns the average latency of acknowledgments. With reset, a new average begins.
func (v sessionView) ackTime(reset bool) time.Duration {
	d := time.Duration(v.session.ackTime) << ackShift
	if reset {
		v.session.ackTime = 0
	}
	return d
}

// copyQueued copies up to limit deliveries of the queue, after the first skip, which are in memory.
func (v sessionView) copyQueued(skip, limit int) (q queueCopy) {
	q.addQueue(&v.session.queue, skip, limit)
	return q
}

// copyDeliveries copies all deliveries, in the order in which they are sent.
func (v sessionView) copyDeliveries() (q queueCopy) {
	s := v.session
	q.slots = make([]slot, 0, s.window.Live()+s.queue.InMemory())
	for p := range v.window {
		q.addSlot(p)
	}
	q.addQueue(&s.queue, 0, s.queue.Len())
	if held := s.heldBack(); held != nil {
		q.addQueue(held, 0, held.Len())
	}
	return q
}

// copyTogether is copyDeliveries for several sessions in one instant. It never waits while it holds a lock, so it imposes no
// lock order.
func copyTogether(all []*Session) (copies []queueCopy) {
	for first, n := 0, 0; n < len(all); {
		all[first].mu.Lock()
		for n = 1; n < len(all) && all[(first+n)%len(all)].mu.TryLock(); n++ {
		}
		if n < len(all) {
			for i := range n {
				all[(first+i)%len(all)].mu.Unlock()
			}
			first = (first + n) % len(all)
		}
	}
	for _, s := range all {
		copies = append(copies, sessionView{s}.copyDeliveries())
	}
	for _, s := range all {
		s.mu.Unlock()
	}
	return copies
}

// A sessionSnapshot is a persistent session without its deliveries, in the form in which it can continue on another node.
type sessionSnapshot struct {
	StoredSession       // without its deadlines
	expireIn      int64 // nanoseconds until it expires; 0 if it is connected or never expires
	willIn        int64 // nanoseconds until its will is due
}

// snapshot describes the session, or returns nil if it has ended or is not persistent. The will of a connected client is left out.
// The caller holds Session.subMu.
func (r recordEdit) snapshot(now int64) *sessionSnapshot {
	s := r.session
	d := s.persisted.Load()
	if !s.isPersistent() || s.dead {
		return nil
	}
	x := &sessionSnapshot{StoredSession: s.identity(d)}
	if s.expireAt != 0 {
		x.expireIn = max(1, s.expireAt-now)
	}
	w, at := s.will, s.willAt
	if h, held := s.e.held.of(s); held {
		w, at = h.w, h.at
	}
	if w != nil && !w.local && s.conn.Load() == nil {
		x.Will, x.willIn = &StoredWill{Message: w.m, Delay: w.delay, Author: w.info}, max(1, at-now)
	}
	for _, u := range s.subs.all() {
		stored := u.record()
		stored.Owed = stored.Owed || u.feed != nil
		x.Subscriptions = append(x.Subscriptions, *stored)
	}
	for id, at := range s.rel.All() {
		x.Releases = append(x.Releases, StoredRelease{id, s.e.timeline.Wall(at)})
	}
	return x
}

// armedWill returns the will of the session's connection, unless there is none or it must not be stored.
func (r recordEdit) armedWill() *StoredWill {
	s := r.session
	if c := s.conn.Load(); c == nil || c.activity.Load()&willCancelled != 0 {
		return nil
	}
	w, author := s.willOf()
	if w == nil {
		return nil
	}
	return &StoredWill{Message: w.m, Delay: w.delay, Author: author}
}

// save stages the session's record, if it is persistent.
func (r recordEdit) save() { r.session.putSession(r.b) }

// saveWith adds the session's record to c, for the caller to stage. The session is persistent, and has not ended.
func (r recordEdit) saveWith(c *PageChange) {
	d := r.session.persisted.Load()
	c.Session, c.Record = d.number, r.session.record(d)
}

// setFence records the claim under which the session is on this node, unless f is zero.
func (r recordEdit) setFence(f Fence) {
	if f != (Fence{}) {
		r.session.fence = f
	}
}

// setExpiry changes the session expiry interval of a connected client.
func (r recordEdit) setExpiry(seconds uint32) { r.session.expiry = seconds }

// setExpireAt makes an offline session expire at the given instant, or never for 0.
func (q sessionEdit) setExpireAt(at int64) {
	if q.session.expireAt = at; at != 0 {
		q.b.e.setTimer(&q.session.timer, at)
	}
}

// supersede notes that the client has a newer session on another node, so that its messages count as lost.
func (q sessionEdit) supersede() { q.session.superseded = true }

// pump sends what the session's connection, if any, has room for.
func (q sessionEdit) pump() {
	if c := q.session.conn.Load(); c != nil {
		q.session.pumpLocked(q.b, c)
	}
}

// hasWaitingProducer reports whether retained messages or a replay wait for room in the queue, or a share group passes the session by
// for lack of it.
func (v sessionView) hasWaitingProducer() bool {
	s := v.session
	isPassedBy := s.isAwaited() && slices.ContainsFunc(*s.busyIn, func(u *sub) bool { return !u.isSuspended() })
	return isPassedBy || !s.feeds.Empty() || s.readers != nil && !s.readers.parked.Empty()
}

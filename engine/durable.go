package engine

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/internal/packetid"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
)

// persistedState tracks what the store holds for a persistent session. Its fields are guarded by Session.mu.
//
// Every record of a session is staged while Session.mu is held and the session is not dead, so the records are in the
// order of the changes. EndSession is staged last, after the session's will and shared deliveries have been handled.
type persistedState struct {
	moved           int64            // the most that can be left of what the session has brought from another node; see footprint.Moved
	number          uint64           // the session's number in the store; immutable
	seq             uint64           // sequence number of the newest QoS 1 or 2 delivery
	begun           uint64           // deliveries up to this sequence number have been sent
	recorded        uint64           // the value of begun that recordSending has last staged
	reserved        uint64           // QoS 2 deliveries up to this sequence number may be sent; see recordSending
	reservedAt      Position         // what has to be committed before that
	removed         removals         // deliveries that a crash could bring back
	last            Position         // position of the session's newest record
	oldest          Position         // all live records of the session are after this position
	barriers        []barrier        // queued QoS 2 deliveries that may not be sent yet, sorted by seq
	removedBarriers int              // number of removed entries that are still in barriers
	subs            int64            // estimated bytes of the subscriptions
	reach           uint16           // the length of the last reservation, until one of its deliveries is sent
	listed          bool             // the session is in durability.blocked
	idsMayCollide   bool             // two deliveries may be far enough apart to share a packet identifier
	releasedIDs     *releasedIDTable // if idsMayCollide: where the release of each identifier was staged
	releasedAt      Position         // the highest position in releasedIDs
	offlineSince    int64            // the wall time at which an earlier process saw the client disconnect, or 0
	temporaryWindow int              // not 0 for a temporary session, whose in-flight window it is; immutable; see share_temporary.go
}

func (d *persistedState) isTemporary() bool { return d.temporaryWindow > 0 }

// A barrier holds a QoS 2 delivery back until the delivery and its whole publication are committed. If it were sent
// earlier, a crash could make the broker forget it, and the client would receive it twice when the publisher resends it
// [MQTT-4.3.3-2].
type barrier struct {
	seq uint64
	at  Position
	m   *refMessage // holds a reference; nil once the barrier is removed
}

// durability is the engine's state around its store.
//
// mu is a leaf lock that guards the lists of those who wait for a commit. releaseCommitted takes the lists away while it works, so
// they are complete only under answering, which is taken before every lock that a delivery takes.
type durability struct {
	store    Store         // nil if nothing is persisted
	_        cacheLinePad  // every publisher reads store, and those of persisted messages write the counters
	sessions atomic.Uint64 // the last session number that was assigned
	messages atomic.Uint64 // the last message number that was assigned
	live     atomic.Int64  // estimated bytes of all live records
	progress chan struct{} // signals that the store has made progress; capacity 1
	started  Position      // where the journal ended at the start
	restored chan struct{} // closed when the restore has finished
	// rewritten is the position up to which the store may discard records. If a message that was staged before it gets
	// another delivery, the message is staged again.
	rewritten atomic.Uint64

	answering sync.Mutex // serializes releaseCommitted
	mu        sync.Mutex
	pending   []*Conn         // connections whose output waits for a commit
	blocked   []*Session      // connected sessions whose deliveries wait for a commit
	callers   []caller        // API callers that wait for a commit
	ending    map[uint64]bool // the numbers of receipts, and of dead sessions that have not yet left the store
}

// Approximate record sizes in bytes.
const (
	sizeSession      = 128
	sizeDelivery     = 32
	sizeSubscription = 32
	sizeMessage      = 96
)

// storedSize returns the approximate size of m in the store, in bytes.
func storedSize(m *Message) int64 {
	return int64(sizeMessage + len(m.Topic) + len(m.Payload) + len(m.Properties) + len(m.From) + len(m.Username))
}

// maxUncommitted limits the staged but uncommitted bytes. Beyond it, and while the store is failing, delayed messages wait. A will
// that is due is always published, so clients that bring a further QoS 1 or 2 will are refused instead.
const maxUncommitted = 64 << 20

// uncommitted returns the number of bytes that are staged but not committed.
func (du *durability) uncommitted() Position {
	return du.store.Staged() - min(du.store.Committed(), du.store.Staged())
}

// isOverrun reports whether the store is failing, and has reached maxUncommitted.
func (du *durability) isOverrun() bool {
	return du.cannotCommit() && du.uncommitted() >= maxUncommitted
}

// lacksQuorum reports whether the store is a replicated journal that has lost its quorum.
func (du *durability) lacksQuorum() bool {
	return du.holdCause() != nil || du.hasGivenUp()
}

// stage records that the response to the current packet must wait until p is committed. It returns p.
func (b *Batch) stage(p Position) Position {
	b.reply.staged = max(b.reply.staged, p)
	b.wanted = max(b.wanted, p)
	return p
}

// makePersistent turns the new session s into a persistent session. The caller stages it.
func (e *Engine) makePersistent(s *Session) {
	du := &e.durable
	s.persisted.Store(&persistedState{number: du.sessions.Add(1), oldest: du.store.Staged()})
	du.live.Add(sizeSession)
}

// storeTemporary stores the connected session and its queue, unless it is stored already, its queue has spilled, or the store is
// failing; see share_temporary.go. The deliveries in its window stay in memory.
func (q sessionEdit) storeTemporary() {
	s, b, du := q.session, q.b, &q.b.e.durable
	c := s.conn.Load()
	if c == nil || s.dead || s.persisted.Load() != nil || s.queue.Paged().Pages > 0 || du.store.Err() != nil {
		return
	}
	z := s.policy()
	window := lowerLimit(z.MaxInflight, s.openMax(c, z)) // recordSending covers a window that has grown
	d := &persistedState{number: du.sessions.Add(1), oldest: du.store.Staged(), temporaryWindow: window}
	d.seq = uint64(s.window.Last) // the packet identifiers continue to ascend
	s.persisted.Store(d)
	if s.pages != nil { // a change to its pages also names the session of its deliveries
		s.pages.owner = d.number
	}
	du.live.Add(sizeSession)
	s.putSession(b)
	for p := range s.queue.All() {
		if p.QoS == 0 {
			continue
		}
		// The store forgets a message with its last delivery, unless its publication is still open.
		if p.Msg.StoredAt.Load() == 0 || p.Msg.EndedAt.Load() != 0 {
			b.e.putMessage(b, p.Msg, false)
		}
		p.Seq = s.number(d)
		s.putDelivery(b, d, p)
		s.noteQueued(b, p)
	}
}

// putSession stages the session record of s if s is persistent. s.mu and sessions.mu are held.
func (s *Session) putSession(b *Batch) {
	d := s.persisted.Load()
	if d == nil || s.dead {
		return
	}
	d.last = b.stage(s.e.durable.store.PutSession(d.number, s.record(d)))
}

// record returns the stored form of s. s.mu and sessions.mu are held.
func (s *Session) record(d *persistedState) *StoredSession {
	if d.isTemporary() {
		return newTemporaryRecord(s.zone.Load().name, d.temporaryWindow, d.seq)
	}
	r, clock := new(s.identity(d)), &s.e.timeline
	r.Connected, r.Begun, r.ExpireAt, r.WillAt = s.conn.Load() != nil, d.mayHaveBegun(), clock.Wall(s.expireAt), clock.Wall(s.willAt)
	r.BlockedAt = s.packWait(clock.Wall(s.blockedAt()))
	if mv := s.moving.Load(); mv != nil {
		r.Arrival, r.Departure = mv.records()
	}
	if w, author := s.willOf(); w != nil {
		r.Will = &StoredWill{Message: w.m, Delay: w.delay, Author: author}
	} else if h, held := s.e.held.of(s); held {
		r.Will, r.WillAt = &StoredWill{Message: h.w.m, Delay: h.w.delay, Author: h.w.info}, clock.Wall(h.at)
	}
	return r
}

// unpersist removes s from the store, because s is dead or is no longer persistent. s.mu is held.
func (s *Session) unpersist(b *Batch) {
	d := s.persisted.Load()
	if d == nil {
		return
	}
	du := &b.e.durable
	d.dropBarriers()
	forget := func(p *slot) {
		du.live.Add(-sizeDelivery)
		if p.Msg != nil {
			du.dropUse(p.Msg)
		}
		p.ForgetSeq()
	}
	s.eachStored(forget)
	s.persisted.Store(nil)
	du.live.Add(-sizeSession - d.subs)
	b.stage(du.store.EndSession(d.number))
	du.ended(d.number)
}

// eachStored calls f for every persisted delivery of s. s.mu is held.
func (s *Session) eachStored(f func(*slot)) {
	stored := func(p *slot) {
		if p.Seq != 0 && p.State != queue.Free {
			f(p)
		}
	}
	for i := range s.window.Len() {
		stored(s.window.At(i))
	}
	for p := range s.waiting {
		stored(p)
	}
}

// putSub stages the subscription u of s. old is the subscription that u replaces, or nil. s.mu is held.
func (s *Session) putSub(b *Batch, u, old *sub) {
	if s.isPersistent() && u.repeats(old) { // most clients subscribe again on each connection
		b.stage(s.storedTo())
	} else if d := s.persisted.Load(); s.isPersistent() && !s.dead {
		d.last = b.stage(b.e.durable.store.PutSubscription(d.number, u.record()))
		if f := u.feed; f != nil {
			f.noted = f.given
		}
		size := u.stored()
		if old != nil {
			size -= old.stored()
		}
		d.subs += size
		b.e.durable.live.Add(size)
	}
}

// repeats reports whether u replaces old without changing its stored form. The session's mu is held.
func (u *sub) repeats(old *sub) bool {
	return old != nil && old != u && old.Subscription == u.Subscription && u.feed == nil && u.reader == nil && old.reader == nil &&
		old.standing() == u.standing() && old.assigned == u.assigned && old.parts() == u.parts() && old.groupGrants() == u.groupGrants()
}

// record returns the stored form of u. The session's mu is held.
func (u *sub) record() *StoredSubscription {
	x := &StoredSubscription{Subscription: u.Subscription, Assigned: u.assigned, Parts: u.parts()}
	if !u.s.e.revocation.omitsGroupGrants.Load() {
		x.GroupGrants = u.groupGrants()
	}
	if f := u.feed; f != nil {
		x.Owed, x.Given = f.owed, f.given
	} else if u.reader != nil {
		x.Owed, x.Given = true, u.reader.encode()
	}
	if u.isSuspended() {
		x.markStanding(subSuspended)
	} else if u.provisional {
		x.markStanding(subProvisional)
	}
	return x
}

// stored returns the approximate size of u in the store, in bytes.
func (u *sub) stored() int64 {
	return int64(sizeSubscription + len(u.name) + len(u.parts()) + len(u.groupGrants()))
}

// number assigns the next sequence number of s. It skips numbers whose packet identifier is in use in the window. s.mu
// is held.
func (s *Session) number(d *persistedState) uint64 {
	for {
		d.seq++
		if p := s.window.Find(queue.Identifier(d.seq)); p == nil || p.State == queue.Free {
			return d.seq
		}
	}
}

// end tracks the dead session s until its removal has been staged. sessions.mu is held.
func (du *durability) end(s *Session) {
	if d := s.persisted.Load(); d != nil {
		du.endSoon(d.number)
	}
}

// endSoon makes awaitEnding wait for the removal of a stored session.
func (du *durability) endSoon(number uint64) {
	du.mu.Lock()
	defer du.mu.Unlock()
	if du.ending == nil {
		du.ending = map[uint64]bool{}
	}
	du.ending[number] = true
}

// ended undoes endSoon once the removal has been staged.
func (du *durability) ended(number uint64) {
	du.mu.Lock()
	defer du.mu.Unlock()
	delete(du.ending, number)
}

// putDelivery stages the delivery sl of s. Its message must be staged already. s.mu is held.
func (s *Session) putDelivery(b *Batch, d *persistedState, sl *slot) {
	du := &b.e.durable
	if sl.Msg.StoredAt.Load() <= du.rewritten.Load() {
		b.e.putMessage(b, sl.Msg, sl.Msg.EndedAt.Load() == 0)
	}
	if x, f := recordOf(sl, b), b.feed; f == nil {
		d.last = b.stage(du.store.PutDelivery(d.number, x))
	} else {
		d.last = b.stage(du.store.PutGiven(d.number, x, f.u.name, f.last))
		f.noted, f.owed = f.given, !f.last
	}
	d.oldest = min(d.oldest, Position(sl.Msg.StoredAt.Load()-1))
	du.addUse(sl.Msg)
	du.live.Add(sizeDelivery)
	if sl.QoS == 2 {
		g := barrier{sl.Seq, d.last, sl.Msg.Ref()}
		// A delivery that the old home node forwards can have a lower number than those accepted here.
		if n := len(d.barriers); n > 0 && d.barriers[n-1].seq > sl.Seq {
			i, _ := d.barrierAt(sl.Seq)
			d.barriers = slices.Insert(d.barriers, i, g)
		} else {
			d.barriers = append(d.barriers, g)
		}
		if s.conn.Load() != nil {
			b.e.durable.listBlocked(b, s, d)
		}
	}
}

// recordOf returns the stored form of sl, which is valid until the next call with b.
func recordOf(sl *slot, b *Batch) *StoredDelivery {
	r := &b.delivery
	*r = StoredDelivery{Seq: sl.Seq, QoS: sl.QoS, Retain: sl.Flags&queue.Retain != 0, At: b.e.timeline.Wall(sl.At), Recorded: sl.State == queue.WaitComp}
	if sl.Msg != nil {
		r.Message = sl.Msg.Number.Load()
	}
	if sl.IDs != nil {
		r.IDs = *sl.IDs
	}
	if sl.Group != nil {
		r.Share = groupOf(sl).subscription()
	}
	return r
}

// endDelivery removes the finished delivery p from the store. s.mu is held.
func (s *Session) endDelivery(b *Batch, p *slot) {
	d, seq := s.persisted.Load(), p.Seq
	if d == nil || seq == 0 || s.dead {
		return
	}
	du := &b.e.durable
	d.last = du.store.EndDelivery(d.number, seq)
	s.noteIDReleased(d, seq)
	du.live.Add(-sizeDelivery)
	if p.Msg != nil { // after a PUBREC, a restore no longer counts the delivery
		du.dropUse(p.Msg)
		d.removed.add(oneDelivery(p.QoS), d.last, du.store.Committed())
	}
	if i, ok := d.barrierOf(seq); ok {
		d.removeBarrier(i)
	}
}

// releasedIDTable maps the packet identifiers of finished deliveries to the positions of their EndDelivery records.
type releasedIDTable = packetid.Table[Position]

// noteIDReleased records that a delivery's packet identifier may be reused only after its end is committed. Otherwise a
// crash could revive the old delivery. Its PUBREL would release the identifier at the client, which would then treat a
// resend of the next message with that identifier as a new message. Only deliveries that are already staged are at
// risk, because later ones are committed after this end anyway. s.mu is held.
func (s *Session) noteIDReleased(d *persistedState, seq uint64) {
	d.idsMayCollide = d.idsMayCollide || d.seq-seq >= queue.Identifiers
	if !d.idsMayCollide {
		return
	}
	if s.moving.Load() == nil && s.queue.Len() == 0 && s.window.Live() <= 1 { // no other delivery exists
		d.idsMayCollide, d.releasedIDs = false, nil
		return
	}
	if d.releasedIDs == nil {
		d.releasedIDs = &releasedIDTable{}
	}
	if d.releasedAt <= s.e.durable.store.Committed() {
		d.releasedIDs.Clear()
	}
	d.releasedAt = d.last
	d.releasedIDs.Put(queue.Identifier(seq), d.last)
}

// idFreeAt returns the position that must be committed before delivery seq may reuse its packet identifier. Session.mu
// is held.
func (d *persistedState) idFreeAt(seq uint64) Position {
	if d.releasedIDs != nil {
		at, _ := d.releasedIDs.Get(queue.Identifier(seq))
		return at
	}
	return 0
}

// noteRecorded stages the arrival of a PUBREC, and makes the PUBREL wait for the commit. If the PUBREL were sent
// earlier, a crash could make the broker resend the message after the client has forgotten its identifier. s.mu is
// held.
func (s *Session) noteRecorded(b *Batch, seq uint64, m *refMessage) {
	d := s.persisted.Load()
	if d == nil || seq == 0 || s.dead {
		return
	}
	d.last = b.stage(b.e.durable.store.Recorded(d.number, seq))
	b.e.durable.dropUse(m)
}

// storedTo returns the position of the newest record of s. s.mu is held.
func (s *Session) storedTo() Position {
	if d := s.persisted.Load(); d != nil {
		return d.last
	}
	return 0
}

// restsAt returns a position after all records of the session, including the one that has ended it.
func (v sessionView) restsAt() Position {
	s := v.session
	du := &s.e.durable
	if s.dead || !s.isPersistent() {
		return du.store.Staged()
	}
	return max(s.storedTo(), du.started)
}

// barrierOf returns the index of a delivery's barrier, and whether it has one.
func (d *persistedState) barrierOf(seq uint64) (int, bool) {
	i, ok := d.barrierAt(seq)
	return i, ok && d.barriers[i].m != nil
}

// barrierAt returns the index at which a delivery's barrier is, or would be inserted.
func (d *persistedState) barrierAt(seq uint64) (int, bool) {
	return slices.BinarySearchFunc(d.barriers, seq, func(g barrier, seq uint64) int { return cmp.Compare(g.seq, seq) })
}

// removeBarrier removes the barrier at index i. The list can be long, so it is compacted only when half of its entries
// have been removed (BenchmarkBacklog).
func (d *persistedState) removeBarrier(i int) {
	d.barriers[i].m.Unref()
	d.barriers[i].m = nil
	d.removedBarriers++
	for len(d.barriers) > 0 && d.barriers[0].m == nil {
		d.barriers = d.barriers[1:]
		d.removedBarriers--
	}
	if d.removedBarriers > 32 && d.removedBarriers > len(d.barriers)/2 {
		d.barriers = slices.DeleteFunc(d.barriers, func(g barrier) bool { return g.m == nil })
		d.removedBarriers = 0
	}
	if len(d.barriers) == 0 {
		d.barriers = nil
	}
}

func (d *persistedState) dropBarriers() {
	for i := range d.barriers {
		if m := d.barriers[i].m; m != nil {
			m.Unref()
		}
	}
	d.barriers, d.removedBarriers = nil, 0
}

// mayBegin reports whether a queued QoS 2 delivery may be sent. If not, releaseCommitted retries it after the next
// commit. s.mu is held.
func (s *Session) mayBegin(b *Batch, seq uint64) bool {
	d := s.persisted.Load()
	if d == nil {
		return true
	}
	committed := b.e.durable.store.Committed()
	if at := d.idFreeAt(seq); at > committed {
		b.wanted = max(b.wanted, at)
		b.e.durable.listBlocked(b, s, d)
		return false
	}
	i, ok := d.barrierOf(seq)
	if !ok {
		return true
	}
	g := &d.barriers[i]
	end := Position(g.m.EndedAt.Load())
	if end == 0 || end > committed || g.at > committed {
		b.e.durable.listBlocked(b, s, d)
		return false
	}
	d.removeBarrier(i)
	return true
}

// initialWindow returns the window for implySending.
func (d *persistedState) initialWindow(z *Zone) int {
	return min(cmp.Or(d.temporaryWindow, z.MaxInflight, queue.MaxOpen), queue.MaxOpen)
}

// mayHaveBegun returns the sequence number up to which the store must take the deliveries for sent.
func (d *persistedState) mayHaveBegun() uint64 { return max(d.begun, d.reserved) }

// recordSending reports whether the persisted delivery sl may be sent now, and stages the record that it needs. s.mu is held.
func (s *Session) recordSending(b *Batch, c *Conn, sl *slot, z *Zone) bool {
	d, store := s.persisted.Load(), b.e.durable.store
	if d == nil {
		return true
	}
	window := d.initialWindow(z)
	if sl.QoS == 1 {
		// Only the DUP flag depends on the record, so nothing waits for it. It would keep other members from a share group's message.
		if s.window.Live() >= window && sl.Group == nil && d.begun >= d.recorded+uint64(window) {
			d.recorded = d.begun
			store.Begun(d.number, d.begun)
		}
		return true
	}
	committed := store.Committed()
	if !s.predecessorsOf(sl, d, committed, z).implySending(sl.QoS, window) {
		if sl.Seq > d.reserved {
			d.reserve(store, sl.Seq, s.openMax(c, z)-s.window.Live())
		}
		if d.reservedAt > committed {
			b.wanted = max(b.wanted, d.reservedAt)
			b.e.durable.listBlocked(b, s, d)
			return false
		}
	}
	d.reach = 0
	return true
}

// predecessorsOf returns an upper bound on what a restore would find ahead of sl, the next delivery to be sent. s.mu is held.
func (s *Session) predecessorsOf(sl *slot, d *persistedState, committed Position, z *Zone) predecessors {
	if s.queue.Paged().Pages > 0 { // a share group's search lifts deliveries ahead of their pages
		if priority := z.priority(&sl.Msg.Message); s.queue.HasPages(priority) && s.queue.Lane(priority).Pages()[0].First < sl.Seq {
			return wholePage
		}
	}
	inflight := predecessors{all: uint16(s.window.Live()), qos2: uint16(s.window.QoS2())}
	return inflight.plus(d.removed.advance(d.last, committed))
}

// reserve stages one record for the deliveries from seq that fit into the window's room. If evictions or other members have taken
// all of the last reservation during its commit, the new one is twice as long, so that the session is not starved. Session.mu is held.
func (d *persistedState) reserve(store Store, seq uint64, room int) {
	d.reach = uint16(min(max(room, 2*int(d.reach)), queue.MaxOpen))
	d.reserved = max(seq, min(d.seq, seq+uint64(d.reach)-1))
	d.reservedAt = store.Begun(d.number, d.mayHaveBegun())
}

// awaitsCommit reports whether a consumer must not see the QoS 2 delivery sl yet.
func (q sessionEdit) awaitsCommit(sl *slot) bool {
	return sl.State == queue.Queued && sl.Msg.Outcome.Load() != message.Revoked && !q.session.mayBegin(q.b, sl.Seq)
}

// listBlocked makes releaseCommitted resume the deliveries of s. s.mu is held.
func (du *durability) listBlocked(b *Batch, s *Session, d *persistedState) {
	b.pressing = true
	if d.listed {
		return
	}
	d.listed = true
	du.mu.Lock()
	du.blocked = append(du.blocked, s)
	du.mu.Unlock()
}

// resumeCommitted continues the deliveries of a session that listBlocked has listed.
func (s *Session) resumeCommitted(b *Batch) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if d := s.persisted.Load(); d != nil {
		d.listed = false
	}
	editOf(b, s).pump()
}

// addUse counts a stored record that refers to m.
func (du *durability) addUse(m *refMessage) { du.changeUses(m, 1) }

// dropUse undoes addUse.
func (du *durability) dropUse(m *refMessage) { du.changeUses(m, -1) }

// changeUses adds d to the uses of m, which takes space while it has any.
func (du *durability) changeUses(m *refMessage, d int32) {
	switch m.Uses.Add(d) {
	case d:
		du.live.Add(storedSize(&m.Message))
	case 0:
		du.live.Add(-storedSize(&m.Message))
	}
}

// store stages the message of k unless it is staged already. It precedes the message's deliveries.
func (k *fanout) store(b *Batch) {
	if k.stored {
		return
	}
	k.stored = true
	m := k.refMessage()
	b.e.putMessage(b, m, k.open)
	if b.e.space.congested.Load() {
		b.congesting += int(storedSize(k.m))
	}
}

// putMessage stages m. If open is set, an EndPublication record will follow.
func (e *Engine) putMessage(b *Batch, m *refMessage, open bool) {
	du := &e.durable
	du.assignNumber(m)
	at := uint64(b.stage(du.store.PutMessage(m.Number.Load(), e.onCurrentClock(&m.Message), open)))
	m.StoredAt.Store(at)
	if !open {
		m.EndedAt.CompareAndSwap(0, at)
	}
}

// assignNumber assigns m a message number if it has none.
func (du *durability) assignNumber(m *refMessage) {
	if m.Number.Load() == 0 {
		m.Number.CompareAndSwap(0, du.messages.Add(1))
	}
}

// A qos2Packet is the PUBLISH whose packet identifier is persisted in one step with the publication of its message. It is zero if
// there is none.
type qos2Packet struct {
	session *Session // the publisher's persistent session, or nil
	receipt receipt  // takes the place of that session if the broker itself publishes
	id      uint16
}

func (p qos2Packet) isPersisted() bool { return p.id != 0 }

// withSession calls f with the number of the stored session that gets the packet identifier, or with 0 if there is none. That session
// cannot end during the call.
func (p qos2Packet) withSession(f func(number uint64)) {
	s := p.session
	if s == nil {
		f(uint64(p.receipt))
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if d := s.persisted.Load(); d != nil && !s.dead {
		f(d.number)
	} else {
		f(0)
	}
}

// closePublication ends the publication of k, so that a crash preserves all of its deliveries and the packet identifier of its
// publisher, or none of them.
func (p qos2Packet) closePublication(b *Batch, k *fanout) {
	du := &b.e.durable
	number, id := uint64(p.receipt), p.id
	if s := p.session; s != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		if d := s.persisted.Load(); d != nil && !s.dead {
			number = d.number
			defer func() { d.last = b.reply.staged }()
		}
	}
	switch joined := len(b.derivation.open) > 0; {
	case joined && k.stored:
		k.ref.EndedAt.Store(uint64(b.endJoined(k.ref.Number.Load(), number, id)))
	case joined:
		b.endJoined(0, number, id)
	case k.stored && k.open:
		k.ref.EndedAt.Store(uint64(b.stage(du.store.EndPublication(k.ref.Number.Load(), number, id, b.wall()))))
	case number != 0:
		b.stage(du.store.PutRelease(number, id, b.wall()))
	}
}

// cannotPersist reports whether m would have to be persisted while the store is full or failing. Such a message is
// rejected before it has any effect.
func (b *Batch) cannotPersist(m *Message, en *topicEntry, publisher qos2Packet) bool {
	store := b.e.durable.store
	if store == nil || m.QoS == 0 || store.Err() == nil || !b.mustPersist(m, en, publisher) {
		return false
	}
	b.e.space.pressed.Store(true)
	return true
}

// mustPersist reports whether a message with QoS 1 or 2 is stored before it is acknowledged.
func (b *Batch) mustPersist(m *Message, en *topicEntry, publisher qos2Packet) bool {
	b.route(en)
	isRetained := m.Retain && b.e.retainer.options.Load() != nil
	return publisher.isPersisted() || isRetained || len(en.links) > 0 || persistsFor(en.deliveries, en.groups)
}

// persistsFor reports whether a QoS 1 or 2 message for these receivers is stored.
func persistsFor(deliveries []delivery, groups []*shareGroup) bool {
	return slices.ContainsFunc(deliveries, func(d delivery) bool { return d.qos > 0 && d.s.persisted.Load() != nil }) ||
		slices.ContainsFunc(groups, (*shareGroup).durable)
}

// durable reports whether any member of the group is a persistent session.
func (g *shareGroup) durable() bool {
	g.node.mu.Lock()
	defer g.node.mu.Unlock()
	return slices.ContainsFunc(g.members, func(m member) bool { return m.s.persisted.Load() != nil })
}

// delayUntilCommitted delays the QoS 2 deliveries of s with sequence numbers above from until the store has committed
// position at. s.mu is held.
func (s *Session) delayUntilCommitted(from uint64, at Position) {
	if k := s.persisted.Load(); k != nil {
		i, _ := k.barrierAt(from + 1)
		for ; i < len(k.barriers); i++ {
			k.barriers[i].at = at
		}
	}
}

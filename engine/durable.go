package engine

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine/internal/packetid"
)

// persistedState is what the store has of a durable session: one that outlives its connection. Its fields are guarded by
// Session.mu.
//
// Everything about a session is staged while its mu is held and it is not dead, so that its records stand in the order
// of its changes. EndSession is staged last, when what it leaves behind has been dealt with.
type persistedState struct {
	number          uint64           // of the session in the store; does not change
	seq             uint64           // number given to a delivery of QoS 1 or 2 last
	begun           uint64           // deliveries up to it have gone out
	last            Position         // of what was staged for the session last
	oldest          Position         // all that holds of the session was staged behind it
	barriers        []barrier        // QoS 2 deliveries in the queue that may not go out yet, by seq
	removedBarriers int              // of them, those that are over
	subs            int64            // estimated bytes of subscriptions
	listed          bool             // in durability.blocked
	idsMayCollide   bool             // deliveries may have numbers so far from each other that they share an identifier
	releasedIDs     *releasedIDTable // if apart: identifiers of ended deliveries, and the Position behind that; some may be committed
	releasedAt      Position         // the greatest of them
	willLentUntil   int64            // another node may take the session until then, and has been told of its will, which waits
}

// barrier holds a QoS 2 delivery back until it is committed, and the whole publication with it. If it went out earlier,
// a crash would make the broker forget that, and the client would get it again when the publisher repeats it
// [MQTT-4.3.3-2].
type barrier struct {
	seq uint64
	at  Position
	m   *refMessage // held; nil: it is over
}

// durability is what the engine has around its store.
type durability struct {
	store    Store // nil: nothing is durable
	sessions atomic.Uint64
	messages atomic.Uint64 // numbers given last
	live     atomic.Int64  // bytes of what holds, estimated
	progress chan struct{} // holds one: the store has moved on
	restored chan struct{} // closed when everything that was stored is in the tables
	// rewritten is the Position up to which the store may forget what was staged: a message that was staged before it,
	// and gets another delivery, is staged again.
	rewritten atomic.Uint64

	answering sync.Mutex            // excludes calls of answerCommitted
	mu        sync.Mutex            // a leaf
	pending   []*Conn               // have output that waits
	blocked   []*Session            // have deliveries that wait, and a client
	callers   []caller              // wait for a position
	ending    map[*Session]struct{} // dead, out of the table of sessions, and still in the store
}

// What records take on the medium, about, bytes.
const (
	sizeSession  = 128
	sizeDelivery = 32
	sizeMessage  = 96
)

// identifier is the packet identifier of a stored delivery. It follows from the number of the delivery, so that it goes
// out again under the identifier that it had before a crash [MQTT-4.4.0-1].
func identifier(seq uint64) uint16 { return uint16((seq-1)%identifiers) + 1 }

// stored is what m takes on the medium, about, bytes.
func (m *Message) stored() int64 {
	return int64(sizeMessage + len(m.Topic) + len(m.Payload) + len(m.Properties) + len(m.From) + len(m.Username))
}

// maxUncommitted is how much may be staged and not committed, bytes, before nothing is taken any more that a failing store
// might refuse.
const maxUncommitted = 64 << 20

// uncommitted is how much is staged and not committed, bytes.
func (du *durability) uncommitted() Position {
	return du.store.Staged() - min(du.store.Committed(), du.store.Staged())
}

// stage notes that something was staged which what the packet in hand is answered with has to wait for.
func (b *Batch) stage(p Position) Position {
	b.staged = max(b.staged, p)
	b.wanted = max(b.wanted, p)
	return p
}

// makePersistent makes s, which is new, a durable session. The caller stages it.
func (e *Engine) makePersistent(s *Session) {
	du := &e.durable
	s.persisted.Store(&persistedState{number: du.sessions.Add(1), oldest: du.store.Staged()})
	du.live.Add(sizeSession)
}

// putSession stages what s is, if it is durable. s.mu and sessions.mu are held.
func (s *Session) putSession(b *Batch) {
	d := s.persisted.Load()
	if d == nil || s.dead {
		return
	}
	d.last = b.stage(s.e.durable.store.PutSession(d.number, s.record(d)))
}

// restage is putSession for callers without locks.
func (e *Engine) restage(b *Batch, s *Session) {
	e.sessions.mu.RLock()
	s.mu.Lock()
	s.putSession(b)
	s.mu.Unlock()
	e.sessions.mu.RUnlock()
}

// record is s for the store. s.mu and sessions.mu are held.
func (s *Session) record(d *persistedState) *StoredSession {
	c, clock := s.conn.Load(), &s.e.timeline
	r := &StoredSession{
		ClientID: s.clientID, Username: s.username, HasUsername: s.hasUsername, CleanStart: s.cleanStart, Zone: s.zone.Load().name,
		CreatedAt: s.createdAt, Expiry: s.expiry, ExpireAt: clock.Wall(s.expireAt), Connected: c != nil, Seq: d.seq, Begun: d.begun,
		WillAt: clock.Wall(s.willAt), Fence: s.fence,
	}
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

// unpersist ends what the store has of s, which is dead or goes on without the store. s.mu is held.
func (s *Session) unpersist(b *Batch) {
	d := s.persisted.Load()
	if d == nil {
		return
	}
	du := &b.e.durable
	d.dropBarriers()
	forget := func(p *slot) {
		du.live.Add(-sizeDelivery)
		if p.m != nil {
			du.dropUse(p.m)
		}
		p.seq = 0
	}
	s.eachStored(forget)
	s.persisted.Store(nil)
	du.live.Add(-sizeSession - d.subs)
	b.stage(du.store.EndSession(d.number))
	du.ended(s)
}

// eachStored calls f for every delivery of s that the store has. s.mu is held.
func (s *Session) eachStored(f func(*slot)) {
	stored := func(p *slot) {
		if p.seq != 0 && p.state != slotFree {
			f(p)
		}
	}
	for i := range s.window.n {
		stored(s.window.at(i))
	}
	s.queue.each(stored)
	if mv := s.moving.Load(); mv != nil && mv.in != nil {
		for i := range mv.in.heldBack.n {
			stored(mv.in.heldBack.at(i))
		}
	}
}

// putSub stages a subscription of s that takes the place of old, nil for none. s.mu is held.
func (s *Session) putSub(b *Batch, u, old *sub) {
	if d := s.persisted.Load(); d != nil && !s.dead {
		d.last = b.stage(b.e.durable.store.PutSubscription(d.number, u.record()))
		if f := u.feed; f != nil {
			f.noted = f.given
		}
		size := u.stored()
		if old != nil {
			size = 0
		}
		d.subs += size
		b.e.durable.live.Add(size)
	}
}

// record is u for the store. The mu of its session is held.
func (u *sub) record() *StoredSubscription {
	x := &StoredSubscription{Subscription: u.Subscription}
	if f := u.feed; f != nil {
		x.Owed, x.Given = f.owed, f.given
	}
	return x
}

// stored is what u takes on the medium, about, bytes.
func (u *sub) stored() int64 { return int64(32 + len(u.name)) }

// number gives the next delivery of s its number. Identifiers that a delivery in the window has are passed over. s.mu
// is held.
func (s *Session) number(d *persistedState) uint64 {
	for {
		d.seq++
		if p := s.window.find(identifier(d.seq)); p == nil || p.state == slotFree {
			return d.seq
		}
	}
}

// end marks s, which has died, until the store knows. sessions.mu is held.
func (du *durability) end(s *Session) {
	if s.persisted.Load() == nil {
		return
	}
	du.mu.Lock()
	defer du.mu.Unlock()
	if du.ending == nil {
		du.ending = map[*Session]struct{}{}
	}
	du.ending[s] = struct{}{}
}

// ended undoes end.
func (du *durability) ended(s *Session) {
	du.mu.Lock()
	defer du.mu.Unlock()
	delete(du.ending, s)
}

// putDelivery stages the delivery sl of s, whose message is stored. s.mu is held.
func (s *Session) putDelivery(b *Batch, d *persistedState, sl *slot) {
	du := &b.e.durable
	if sl.m.at.Load() <= du.rewritten.Load() {
		b.e.putMessage(b, sl.m, sl.m.end.Load() == 0)
	}
	if x, f := sl.record(b), b.feed; f == nil {
		d.last = b.stage(du.store.PutDelivery(d.number, x))
	} else {
		d.last = b.stage(du.store.PutGiven(d.number, x, f.u.name, f.last))
		f.noted, f.owed = f.given, !f.last
	}
	d.oldest = min(d.oldest, Position(sl.m.at.Load()-1))
	du.addUse(sl.m)
	du.live.Add(sizeDelivery)
	if sl.qos == 2 {
		g := barrier{sl.seq, d.last, sl.m.ref()}
		// it has come from another node, behind this node's own
		if n := len(d.barriers); n > 0 && d.barriers[n-1].seq > sl.seq {
			i, _ := d.barrierAt(sl.seq)
			d.barriers = slices.Insert(d.barriers, i, g)
		} else {
			d.barriers = append(d.barriers, g)
		}
		if s.conn.Load() != nil {
			b.e.listBlocked(s, d)
		}
	}
}

// record returns the stored form of sl, which is valid until the next call with b.
func (sl *slot) record(b *Batch) *StoredDelivery {
	r := &b.delivery
	*r = StoredDelivery{Seq: sl.seq, QoS: sl.qos, Retain: sl.flags&slotRetain != 0, At: b.e.timeline.Wall(sl.at), Recorded: sl.state == slotWaitComp}
	if sl.m != nil {
		r.Message = sl.m.number.Load()
	}
	if sl.ids != nil {
		r.IDs = *sl.ids
	}
	if sl.group != nil {
		r.Share = sl.group.subscription()
	}
	return r
}

// endDelivery has the store forget a delivery that is over. m is its message, nil after PUBREC. s.mu is held.
func (s *Session) endDelivery(b *Batch, seq uint64, m *refMessage) {
	d := s.persisted.Load()
	if d == nil || seq == 0 || s.dead {
		return
	}
	du := &b.e.durable
	d.last = du.store.EndDelivery(d.number, seq)
	s.noteIDReleased(d, seq)
	du.live.Add(-sizeDelivery)
	if m != nil {
		du.dropUse(m)
	}
	if i, ok := d.barrierOf(seq); ok {
		d.removeBarrier(i)
	}
}

// identifiers is how many packet identifiers there are: numbers that differ by it share one.
const identifiers = 65535

// releasedIDTable are packet identifiers of deliveries that have ended, with the Position behind that.
type releasedIDTable = packetid.Table[Position]

// noteIDReleased notes that the identifier of a delivery is free once that is committed. After a crash that forgets the end
// of a delivery the client would be told to forget the identifier, and take the next message that had it already for a
// new one. That next one has to be stored already: all others are stored behind the end. s.mu is held.
func (s *Session) noteIDReleased(d *persistedState, seq uint64) {
	d.idsMayCollide = d.idsMayCollide || d.seq-seq >= identifiers
	if !d.idsMayCollide {
		return
	}
	if s.moving.Load() == nil && s.queue.n == 0 && s.window.live <= 1 { // nothing else is there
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
	d.releasedIDs.Put(identifier(seq), d.last)
}

// idFreeAt is the Position that has to be committed before a delivery with that number may take its identifier from
// the one before. s.mu is held.
func (d *persistedState) idFreeAt(seq uint64) Position {
	if d.releasedIDs != nil {
		at, _ := d.releasedIDs.Get(identifier(seq))
		return at
	}
	return 0
}

// noteRecorded stages that PUBREC has come for a delivery: PUBREL waits for it. If it went out earlier, a crash could
// make the client get the message again after it has forgotten the identifier. s.mu is held.
func (s *Session) noteRecorded(b *Batch, seq uint64, m *refMessage) {
	d := s.persisted.Load()
	if d == nil || seq == 0 || s.dead {
		return
	}
	d.last = b.stage(b.e.durable.store.Recorded(d.number, seq))
	b.e.durable.dropUse(m)
}

// storedTo is the position of everything that was staged for s. s.mu is held.
func (s *Session) storedTo() Position {
	if d := s.persisted.Load(); d != nil {
		return d.last
	}
	return 0
}

// barrierOf gives the place of the barrier of a delivery, if it has one.
func (d *persistedState) barrierOf(seq uint64) (int, bool) {
	i, ok := d.barrierAt(seq)
	return i, ok && d.barriers[i].m != nil
}

// barrierAt gives where that of a delivery is, or would be.
func (d *persistedState) barrierAt(seq uint64) (int, bool) {
	return slices.BinarySearchFunc(d.barriers, seq, func(g barrier, seq uint64) int { return cmp.Compare(g.seq, seq) })
}

// removeBarrier takes the i-th barrier away. There may be many: the others stay where they are until half of them are over
// (BenchmarkBacklog).
func (d *persistedState) removeBarrier(i int) {
	d.barriers[i].m.unref()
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
			m.unref()
		}
	}
	d.barriers, d.removedBarriers = nil, 0
}

// mayBegin reports whether a QoS 2 delivery in the queue may go out; if not, answerCommitted goes on with it. s.mu is
// held.
func (s *Session) mayBegin(b *Batch, seq uint64) bool {
	d := s.persisted.Load()
	if d == nil {
		return true
	}
	committed := b.e.durable.store.Committed()
	if at := d.idFreeAt(seq); at > committed {
		b.wanted = max(b.wanted, at)
		b.e.listBlocked(s, d)
		return false
	}
	i, ok := d.barrierOf(seq)
	if !ok {
		return true
	}
	g := &d.barriers[i]
	end := Position(g.m.end.Load())
	if end == 0 || end > committed || g.at > committed {
		b.e.listBlocked(s, d)
		return false
	}
	d.removeBarrier(i)
	return true
}

// listBlocked has answerCommitted pump s. s.mu is held.
func (e *Engine) listBlocked(s *Session, d *persistedState) {
	if d.listed {
		return
	}
	d.listed = true
	du := &e.durable
	du.mu.Lock()
	du.blocked = append(du.blocked, s)
	du.mu.Unlock()
}

// addUse counts something that the store has m for.
func (du *durability) addUse(m *refMessage) {
	if m.uses.Add(1) == 1 {
		du.live.Add(m.stored())
	}
}

// dropUse undoes addUse.
func (du *durability) dropUse(m *refMessage) {
	if m.uses.Add(-1) == 0 {
		du.live.Add(-m.stored())
	}
}

// store has the store take the message of k, once, for the deliveries that follow.
func (k *fanout) store(b *Batch) {
	if k.stored {
		return
	}
	k.stored = true
	m := k.refMessage()
	b.e.putMessage(b, m, k.open)
}

// putMessage stages m. open says that EndPublication follows.
func (e *Engine) putMessage(b *Batch, m *refMessage, open bool) {
	du := &e.durable
	du.assignNumber(m)
	at := uint64(b.stage(du.store.PutMessage(m.number.Load(), e.onCurrentClock(&m.Message), open)))
	m.at.Store(at)
	if !open {
		m.end.CompareAndSwap(0, at)
	}
}

// assignNumber gives m a number if it has none.
func (du *durability) assignNumber(m *refMessage) {
	if m.number.Load() == 0 {
		m.number.CompareAndSwap(0, du.messages.Add(1))
	}
}

// closePublication ends the publication of k: a crash leaves all of it or nothing. With it the identifier of a QoS 2
// publication is noted for publisher, a durable session; nil for others.
func (k *fanout) closePublication(b *Batch, publisher *Session, id uint16) {
	du := &b.e.durable
	var number uint64
	if publisher != nil {
		publisher.mu.Lock()
		defer publisher.mu.Unlock()
		if d := publisher.persisted.Load(); d != nil && !publisher.dead {
			number = d.number
			defer func() { d.last = b.staged }()
		}
	}
	switch {
	case k.stored && k.open:
		k.ref.end.Store(uint64(b.stage(du.store.EndPublication(k.ref.number.Load(), number, id, b.wall()))))
	case number != 0:
		b.stage(du.store.PutRelease(number, id, b.wall()))
	}
}

// cannotPersist reports whether a message has to be stored, but the store can promise nothing now: it is refused before
// anything is done with it. publisher is as for closePublication.
func (b *Batch) cannotPersist(m *Message, en *topicEntry, publisher *Session) bool {
	store := b.e.durable.store
	if store == nil || m.QoS == 0 || store.Err() == nil {
		return false
	}
	if publisher != nil || m.Retain && b.e.retainer.options.Load() != nil {
		return true
	}
	b.route(en)
	if len(en.links) > 0 {
		return true
	}
	for i := range en.deliveries {
		if d := &en.deliveries[i]; d.qos > 0 && d.s.persisted.Load() != nil {
			return true
		}
	}
	for _, g := range en.groups {
		if g.durable() {
			return true
		}
	}
	return false
}

// durable reports whether a member of the group is a durable session.
func (g *shareGroup) durable() bool {
	g.node.mu.Lock()
	defer g.node.mu.Unlock()
	return slices.ContainsFunc(g.members, func(m member) bool { return m.s.persisted.Load() != nil })
}

package engine

import (
	"bytes"
	"cmp"
	"fmt"
	"hash/maphash"
	"iter"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/hlc"
	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/engine/internal/retained"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// restore rebuilds the engine's state from the store. It runs before any client can connect.
func (e *Engine) restore(store Store, hold bool, watcher LoadWatcher) error {
	begin := time.Now()
	progress := &loadMeter{watcher: watcher}
	options := LoadOptions{UsesReader: true, Progress: progress.noteRead}
	if e.guest != nil {
		options.OmitsSubscriptions = isLinkSession
	}
	stored, err := loadParts(store, options)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrStore, err)
	}
	progress.beginRestore(stored.Items)
	du := &e.durable
	du.store, du.started = store, store.Staged()
	du.restored = make(chan struct{})
	defer close(du.restored)
	du.sessions.Store(stored.LastSession)
	du.messages.Store(stored.LastMessage)
	b := e.borrowBatch()
	defer b.release()
	pages, err := e.pager.restorePages(b, stored.Pages)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrStore, err)
	}
	stored.Pages = nil
	store.Start(storeClient{e})
	r := &restorer{e: e, b: b, pages: pages, orderly: stored.Orderly, hold: hold, progress: progress, lostRecords: stored.LostRecords}
	r.passed, r.shared, r.queueNext = map[passedMessage]bool{}, map[groupDelivery]uint64{}, r.nextDelivery
	reader := stored.Reader
	if reader == nil {
		reader = listedSessions{stored}
	}
	r.survey(reader)
	retained, finishRetained := r.allRetained(stored) // first, so that the sessions can reuse the store's memory for them
	sessions := reader.Len()
	for i := range sessions {
		x, n, queue := reader.Take(i)
		r.session(x, n, queue)
		progress.addItem()
	}
	finishRetained()
	r.endReceipts()
	e.gaugeRoutes()
	if r.links {
		e.links.activate()
	}
	e.pager.finishRestore(pages)
	e.moves.resume(b)
	e.streams.markDamage(b, &stored.Stored)
	if !stored.Orderly || r.links { // other nodes do not queue QoS 0 messages for a node that is down
		e.streams.markGaps(onlyQoS0, "its node was down")
	}
	r.dropPassed()
	r.passTemporaries()
	delayed := 0
	for x := range stored.EachDelayed {
		if progress.addItem(); r.passed[passedMessage{x.Number, ""}] {
			store.EndDelayed(x.Number)
			continue
		}
		m := r.message(x.StoredMessage)
		du.addUse(m)
		delay := x.Due - m.At.UnixNano()
		e.delayed.push(delayedMessage{due: m.Received() + delay, m: m, restoredDelay: delay})
		delayed++
	}
	if sessions+retained+delayed > 0 {
		e.log.Info("store loaded", "sessions", sessions, "deliveries", r.deliveries, "retained", retained, "delayed", delayed,
			"graceful_shutdown", stored.Orderly, "bytes", stored.Bytes, "took", time.Since(begin).Round(time.Millisecond))
	}
	return nil
}

// isLinkSession reports whether a stored session with this client ID is a link session.
func isLinkSession(clientID []byte) bool {
	hasPrefix := func(p string) bool { return len(clientID) >= len(p) && string(clientID[:len(p)]) == p }
	return hasPrefix(LinkPrefix) && !hasPrefix(outboxPrefix) && !hasPrefix(streamPrefix) && !hasPrefix(receiptPrefix)
}

// survey decides about the stored sessions that depend on each other: receipts and their sources, and the records that have the same
// client ID. There are usually none, so it decodes only those.
func (r *restorer) survey(reader SessionReader) {
	seed, hashes := maphash.MakeSeed(), make([]uint64, reader.Len())
	sources := map[uint64]bool{} // the numbers of receipts, and of the sessions that they may name
	for i := range hashes {
		number, id := reader.Identify(i)
		hashes[i] = maphash.Bytes(seed, id)
		if r.links = r.links || isLinkSession(id); bytes.HasPrefix(id, []byte(receiptPrefix)) {
			sources[number], sources[receiptSource(string(id))] = true, true
		}
	}
	sorted, repeated := slices.Clone(hashes), map[uint64]bool{}
	slices.Sort(sorted)
	for i := 1; i < len(sorted); i++ {
		if sorted[i] == sorted[i-1] {
			repeated[sorted[i]] = true
		}
	}
	var related []*StoredSession
	r.related, r.newest, r.aborted = map[uint64]*StoredSession{}, map[string]uint64{}, map[string]bool{}
	for i := 0; i < len(hashes) && len(sources)+len(repeated) > 0; i++ {
		if number, _ := reader.Identify(i); sources[number] || repeated[hashes[i]] {
			x := reader.Peek(i)
			related, r.related[number] = append(related, x), x
		}
	}
	r.dropRepeatedWills(related)
	r.applyReceipts(related)
	for _, x := range related {
		if x.Departure == nil && !x.isConnRecord() {
			r.newest[x.ClientID] = max(r.newest[x.ClientID], x.Number)
		} else if x.Departure != nil {
			was := r.related[x.Departure.Was]
			if was != nil && was.Departure == nil && !was.isConnRecord() { // the move was not committed
				r.aborted[x.Departure.Token] = true
			}
		}
	}
}

// allRetained restores the retained messages, and returns their number. A large number is added to the table in the background, which
// nothing may use until finish has returned. finish also restores the tombstones.
func (r *restorer) allRetained(stored *StoredParts) (n int, finish func()) {
	e := r.e
	if r.links {
		e.retainer.table.KeepTree()
	}
	var entries []*retained.Entry
	for x := range stored.EachRetained {
		x.Split = x.Split || stored.Reader == nil // such a store does not say
		if r.progress.addItem(); e.guest == nil || e.guest.needsRetained(x) {
			entries = append(entries, r.retained(x))
		}
	}
	var indexing sync.WaitGroup
	index := func() {
		for _, entry := range entries {
			e.retainer.table.Restore(entry)
			e.retainer.account(entry, nil)
		}
	}
	if len(entries) > itemsPerNote {
		indexing.Go(index)
	} else {
		index()
	}
	return len(entries), func() {
		indexing.Wait()
		if e.guest != nil {
			stored.Cleared = e.guest.neededTombstones(stored.Cleared)
		}
		e.retainer.restoreTombstones(r.b, stored.Cleared)
		e.retainer.restored.Store(len(entries) > 0)
		e.gauges.retained.set(int64(e.retainer.table.Len()))
	}
}

// restorer holds the state of a restore.
type restorer struct {
	e        *Engine
	b        *Batch
	progress *loadMeter
	related  map[uint64]*StoredSession // by number: the sessions about which survey has decided
	newest   map[string]uint64         // the newest of those per client ID; a crash may have left older ones
	aborted  map[string]bool           // tokens of moves that were not committed
	passed   map[passedMessage]bool    // messages whose source is to be ended; see durable_receipt.go
	shared   map[groupDelivery]uint64  // the session number of each QoS 2 delivery of a share group
	pages    restoredPages
	orderly  bool
	hold     bool         // see Options.HoldWills
	links    bool         // sessions of other nodes were restored
	slab     []refMessage // preallocated messages
	ids      *[]uint32    // the previous delivery's subscription identifiers, shared if they repeat

	lostRecords bool // see Stored

	receipts    []uint64 // session numbers
	transfers   []storedTransfer
	temporaries []restoredTemporary

	deliveries int
	current    restoredQueue
	queueNext  func(*StoredDelivery) bool // nextDelivery; a closure for each session would be garbage
}

// restoredQueue is the state of the session whose deliveries are being restored.
type restoredQueue struct {
	s       *Session
	pages   []*page // those that have not been queued yet
	maybe   possiblySent
	left    int // upper bound on the remaining deliveries
	started bool
}

// slabMessages is the number of messages that fill an allocation of 16 KiB.
const slabMessages = 68

// message returns x in the form that sessions hold. Each holder takes its own reference. The restore keeps one
// reference forever, so the message never enters a pool.
func (r *restorer) message(x *StoredMessage) *refMessage {
	m, _ := x.Held.(*refMessage)
	if m == nil {
		if len(r.slab) == 0 {
			r.slab = make([]refMessage, slabMessages)
		}
		m, r.slab = &r.slab[0], r.slab[1:]
		m.Message = x.Message
		message.StateOf(&m.Message).Skew = m.At.UnixNano() - r.e.timeline.Past(m.At.UnixNano(), r.b.now)
		message.StateOf(&m.Message).Restored = &r.e.timeline
		m.Number.Store(x.Number)
		m.StoredAt.Store(uint64(x.Position))
		m.EndedAt.Store(uint64(x.Position))
		m.Ref()
		x.Held = m
	}
	return m
}

// session restores a session and its at most n deliveries. The session is offline afterwards.
//
// Nothing else can find the session before register, so its fields are set without a lock.
func (r *restorer) session(x *StoredSession, n int, deliveries iter.Seq[*StoredDelivery]) {
	e := r.e
	du := &e.durable
	if decided := r.related[x.Number]; decided != nil {
		x.Will, x.WillAt = decided.Will, decided.WillAt
	}
	// Three kinds of record have the form of a session, but are not restored as one.
	if x.temporaryWindow() > 0 {
		r.temporary(x, deliveries)
		return
	}
	if x.isReceipt() {
		return
	}
	if x.isConnRecord() {
		e.lostConns.addRestored(r.b, new(*x))
		return
	}
	isReplaced := x.Departure == nil && x.Number < r.newest[x.ClientID] // a stub can exist beside a newer session
	isAbortedStub := x.Departure != nil && r.aborted[x.Departure.Token]
	if isReplaced || isAbortedStub {
		du.store.EndSession(x.Number)
		return
	}
	if r.lostRecords && strings.HasPrefix(x.ClientID, streamPrefix) {
		x.Seq += moveSeqGap // readers may have seen offsets that the store has forgotten
	}
	s := e.newSession(x, e.storedZone(x.Zone))
	s.expireAt = r.expiryOf(x)
	d := &persistedState{number: x.Number, seq: x.Seq, begun: x.Begun, offlineSince: x.offlineSince()}
	s.persisted.Store(d)
	pages := r.pages.takePages(r.b, s, x.Number)
	d.idsMayCollide = x.Arrival != nil || len(pages) > 0
	if x.Arrival != nil || x.Departure != nil {
		s.restoreMove(x, deliveries)
	}
	du.live.Add(sizeSession)
	if w := x.Will; w != nil {
		s.delayWill(restoredWill(w), r.b.restoredDeadline(x.WillAt, time.Duration(w.Delay)*time.Second))
	}
	for i := range x.Subscriptions {
		stored := &x.Subscriptions[i]
		isUnusedRoute := e.guest != nil && s.kind == kindLink && stored.Share == "" // a guest publishes nothing
		if !isUnusedRoute {
			r.subscription(s, d, stored)
		}
		r.progress.addItem()
	}
	for _, rel := range x.Releases {
		s.rel = s.rel.Put(rel.ID, e.timeline.Past(rel.At, r.b.now))
	}
	r.current = restoredQueue{s: s, pages: pages, left: n}
	if x.Connected && !r.orderly { // after a crash, the client may have received more than the records say
		r.current.maybe.window = d.initialWindow(s.policy())
	}
	deliveries(r.queueNext)
	r.queuePages(s, r.current.pages, math.MaxUint64) // the pages that follow the last delivery
	if n := s.window.Len(); n > 0 {
		s.window.Last = s.window.At(n - 1).ID
	}
	if x.Connected || s.queue.Len() > offlineQueueLen {
		s.carried = int32(s.queue.Len())
	}
	if x.Connected && s.kind.has(isClient) {
		e.lostConns.addRestored(r.b, x)
	}
	r.register(s, x.Connected)
}

// nextDelivery restores the next delivery of the current session, and the pages that precede it.
func (r *restorer) nextDelivery(x *StoredDelivery) bool {
	q := &r.current
	d := q.s.persisted.Load()
	if !q.started {
		q.started, d.idsMayCollide = true, d.idsMayCollide || d.seq-x.Seq >= queue.Identifiers
	}
	q.pages = r.queuePages(q.s, q.pages, x.Seq)
	r.noteTransfer(d.number, x.Seq)
	r.delivery(q.s, d, x, &q.maybe, q.s.policy())
	r.deliveries++
	q.left--
	r.progress.addItem()
	return true
}

// queuePages queues the pages that precede the delivery with the sequence number seq, and returns the others.
func (r *restorer) queuePages(s *Session, pages []*page, seq uint64) []*page {
	for ; len(pages) > 0 && pages[0].First < seq; pages = pages[1:] {
		p := pages[0]
		if p.Flags&queue.PageShared != 0 && s.queue.Paged().Shared == 0 {
			for _, u := range s.subs.all() {
				if u.group != nil {
					u.group.addHolder(u)
				}
			}
		}
		s.appendPage(p)
		r.deliveries += int(p.Count)
	}
	return pages
}

// offlineSince returns the wall time at which the client disconnected, or 0 if no deadline counts from it.
func (x *StoredSession) offlineSince() int64 {
	switch {
	case x.Connected:
	case x.ExpireAt != 0 && x.Expiry != packet.SessionNeverExpires:
		return x.ExpireAt - int64(x.Expiry)*int64(time.Second)
	case x.WillAt != 0 && x.Will != nil:
		return x.WillAt - int64(x.Will.Delay)*int64(time.Second)
	}
	return 0
}

// expiryOf returns the instant at which a stored session expires, or 0.
func (r *restorer) expiryOf(x *StoredSession) int64 {
	if x.Expiry != packet.SessionNeverExpires || x.ExpireAt == 0 {
		return r.b.restoredDeadline(x.ExpireAt, time.Duration(x.Expiry)*time.Second)
	}
	// An imported session has a deadline but no interval. CreatedAt is not corrected after a clock step, so the period
	// between the two is used only if the deadline itself is implausible.
	const plausible = 10 * 365 * 24 * time.Hour
	if at := r.e.timeline.FromWall(x.ExpireAt); time.Duration(at-r.b.now).Abs() <= plausible && !r.e.timeline.IsDoubted() {
		return at
	}
	return r.b.restoredDeadline(x.ExpireAt, time.Duration(x.ExpireAt-x.CreatedAt))
}

// register adds a restored session to its table and sets its timer. connected says that its client was connected when
// the previous process ended.
func (r *restorer) register(s *Session, connected bool) {
	e, b, now := r.e, r.b, r.b.now
	if connected { // the expiry interval and the will delay start now
		if s.expiry != packet.SessionNeverExpires {
			s.expireAt = now + int64(s.expiry)*int64(time.Second)
		}
		if s.will != nil {
			s.willAt = now + int64(s.will.delay)*int64(time.Second)
		}
	}
	if e.moves.addRestored(s); s.isStub() { // a forwarding stub is not in the session table
		return
	}
	e.sessions.addRestored(s, func() {
		if connected {
			s.putSession(b)
		}
		if s.will != nil && e.held.private && e.guest == nil {
			e.lostConns.add(&lostConnection{client: ClientInfo{ClientID: s.clientID}, fence: s.fence, willOf: s})
		}
		if r.hold {
			e.held.hold(s)
		}
	})
	for _, at := range []int64{firstExpiryCheck(s.expiry, s.expireAt), s.willAt} {
		if at != 0 {
			e.setTimer(&s.timer, at)
		}
	}
}

func (r *restorer) subscription(s *Session, d *persistedState, x *StoredSubscription) {
	e := r.e
	if s.kind == kindLink && x.Share == "" {
		s.restoreRoute(d, x.Filter)
		return
	}
	u := newSub(s, x.Subscription)
	s.resumeFeed(u, x)
	u.s.insertSub(u)
	d.subs += u.stored()
	e.durable.live.Add(u.stored())
}

// delivery restores a delivery. It goes into the window if it was sent, or may have been sent ahead of everything in
// the queue. Otherwise it goes into the queue.
//
// Deliveries must arrive in the order of their sequence numbers. One that may have been sent gets queue.Sent in either place, so
// that it is sent again as a duplicate.
func (r *restorer) delivery(s *Session, d *persistedState, x *StoredDelivery, maybe *possiblySent, z *Zone) {
	sl := slot{Seq: x.Seq, QoS: x.QoS, At: r.e.timeline.Past(x.At, r.b.now)}
	if len(x.IDs) > 0 { // consecutive deliveries share one list of subscription identifiers
		if r.ids == nil || !slices.Equal(*r.ids, x.IDs) {
			ids := x.IDs
			r.ids = &ids
		}
		sl.IDs = r.ids
	}
	if x.Retain {
		sl.Flags |= queue.Retain
	}
	if s.kind == kindLink && linkproto.IsControl(x.Share) {
		if r.aborted[linkproto.TokenOf(x.Share)] { // it belongs to a move that was aborted
			r.e.durable.store.EndDelivery(d.number, x.Seq)
			return
		}
		r.notePassed(x)
	}
	if x.Share != "" {
		if u := s.subs.get(x.Share); u != nil {
			sl.Group = u.group.handle()
		} else if s.kind == kindLink { // the node has left the group, but must still be told which group the message is for
			sl.Group = remoteGroup(x.Share).handle()
		}
	}
	if r.isRepeated(d, x) {
		r.e.durable.store.EndDelivery(d.number, x.Seq)
		return
	}
	r.e.durable.live.Add(sizeDelivery)
	if x.Recorded { // the client has answered with PUBREC, so only the PUBREL remains, which needs no message
		sl.State, sl.Group = queue.WaitComp, nil
		sl.Flags |= queue.Sent
		s.comp++
		s.window.PushNumbered(&sl)
		return
	}
	m := r.message(x.Body)
	if s.stream != nil {
		message.FlagsOf(&m.Message).History = true
	}
	sl.Msg = m.Ref()
	r.e.durable.addUse(m)
	s.noteFed(&sl)
	if s.wasHeldBack(x.Seq) {
		sl.State = queue.Queued
		s.heldBack().Push(0, sl)
		return
	}
	priority := z.priority(&sl.Msg.Message)
	begun := x.Seq <= d.begun
	if s.queue.Paged().Pages > 0 && s.queue.HasPages(priority) { // it must not overtake them
		sl.Flags |= flagIf(begun, queue.Sent)
	} else if begun || maybe.may(x.Seq, x.QoS, priority) {
		sl.Flags |= queue.Sent
		if x.QoS == 2 { // the next restore must know that too
			d.reserved = x.Seq
		}
		// If another delivery has its packet identifier, this one and all later ones wait, as they did before.
		free := s.window.IsUnused(x.Seq)
		maybe.stuck = maybe.stuck || !free
		// Without a record of the sending, a share group's QoS 1 message stays in the queue, where others can take it.
		shared := sl.Group != nil && sl.QoS == 1 && s.kind != kindLink
		wasInWindow := begun && !maybe.stuck
		isNext := s.queue.Len() == 0 && !shared
		if free && (wasInWindow || isNext) {
			d.begun = max(d.begun, x.Seq)
			sl.State = queue.WaitAck
			if x.QoS == 2 {
				sl.State = queue.WaitRec
			}
			s.window.PushNumbered(&sl)
			return
		}
	}
	sl.State = queue.Queued
	if s.queue.Len() == 0 && priority == 0 {
		s.queue.Reserve(r.current.left)
	}
	s.queue.Push(priority, sl)
	s.noteDeadline(sl.Msg.ExpiresAt())
	s.noteQueued(r.b, &sl)
	// The group passes on only the backlog of members that it knows as holders.
	if g := groupOf(&sl); g != nil && g.control == "" {
		if u := s.subs.get(x.Share); u != nil {
			g.addHolder(u)
		}
	}
}

// groupDelivery identifies a message that a share group has to deliver once.
type groupDelivery struct {
	message uint64
	share   string
}

// isRepeated reports whether another member has the QoS 2 delivery x too. That is so if a crash interrupted
// Session.pass, in which case neither member has sent it.
func (r *restorer) isRepeated(d *persistedState, x *StoredDelivery) bool {
	if r.orderly || x.QoS != 2 || x.Recorded || x.Share == "" || linkproto.IsControl(x.Share) {
		return false
	}
	key := groupDelivery{x.Body.Number, x.Share}
	session, seen := r.shared[key]
	r.shared[key] = d.number
	return seen && session != d.number
}

// retained returns the entry for a retained message. If the store has no stamp for it, that is derived from the time of its arrival.
func (r *restorer) retained(x *StoredMessage) *retained.Entry {
	e := r.e
	n := &retained.Entry{Msg: r.message(x)}
	if n.Msg.HasExpiry {
		e.retainer.until(n, n.Msg.ExpiresAt())
	}
	if m := &n.Msg.Message; replicated(m) {
		stamp := cmp.Or(x.Stamp, Stamp{Time: max(hlc.TimeOf(m.At.UnixNano()), 1), Node: hlc.NodeOf(e.id)})
		message.StateOf(m).Stamp = stamp
		e.retainer.clock.Observe(e.timeline.Wall(e.clock.Load()), stamp)
	}
	e.durable.addUse(n.Msg)
	return n
}

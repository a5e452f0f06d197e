package engine

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/engine/internal/retained"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// Snapshot is a copy of an engine's persistent sessions, streams, outboxes, and retained and delayed messages. It shares the
// messages with the engine and keeps them in memory until it is closed. It also keeps the page files that it needs, unless
// they would fill the store.
type Snapshot struct {
	// Partial makes [Snapshot.Items] leave out the pages that it cannot read, instead of failing.
	Partial bool

	e        *Engine
	retained []retainedCopy
	queues   []ownerCopy
	orphans  queueCopy // pages of ended and temporary sessions that have messages of share groups
	shared   []slot    // messages of share groups that are in no copied session
	delayed  []delayedMessage
	pin      *backupPin

	err       error
	omissions []Omission
}

// retainedCopy is a retained message, or a tombstone if m is nil.
type retainedCopy struct {
	topic string
	stamp Stamp
	m     *refMessage
}

// ownerCopy is a copy of s. For an outbox, session is nil.
type ownerCopy struct {
	s       *Session
	session *StoredSession
	queueCopy
}

// Snapshot copies the engine's state, one session at a time. The caller must close the result.
func (h *BackupHold) Snapshot() (*Snapshot, error) {
	e := h.e
	p := &Snapshot{e: e}
	defer e.pager.pin()()
	p.copyOutboxes()
	e.eachSession(func(s *Session) { s.copyInto(p) })
	// A session that has ended meanwhile may still be handing its messages on to its share groups.
	ended := e.durable.awaitEnding(e.ctx)
	p.addShared(h.takeHandedOn())
	p.orphans.pages = append(p.orphans.pages, e.pager.copyOrphans().pages...)
	p.delayed = e.delayed.copyAll()
	e.retainer.eachBackedUp(func(v *retained.Entry) {
		p.retained = append(p.retained, retainedCopy{v.Msg.Topic, v.Changed(), v.Msg})
	})
	if tree := e.retainer.table.Tree(); tree != nil {
		for _, c := range tree.StoredBefore(math.MaxUint64) {
			p.retained = append(p.retained, retainedCopy{topic: c.Key, stamp: c.Deleted})
		}
	}
	if !ended || e.closing.Load() || e.hold.Load() != h {
		p.Close()
		return nil, ErrClosed
	}
	copies := []*queueCopy{&p.orphans}
	for i := range p.queues {
		copies = append(copies, &p.queues[i].queueCopy)
	}
	p.pin = e.pager.pinForBackup(copies...)
	return p, nil
}

// copyAll returns the waiting messages, each with a reference of its own.
func (d *delayed) copyAll() (all []delayedMessage) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, x := range d.all() {
		all = append(all, delayedMessage{due: x.due, m: x.m.Ref()})
	}
	return all
}

// copyOutboxes copies all outboxes in one instant, because a message can pass from one to another, for example when it
// becomes a dead letter.
func (p *Snapshot) copyOutboxes() {
	for {
		all := p.e.Outboxes()
		sessions := make([]*Session, len(all))
		for i, o := range all {
			sessions[i] = o.s
		}
		for i, q := range copyTogether(sessions) {
			if len(q.slots)+len(q.pages) > 0 {
				p.queues = append(p.queues, ownerCopy{s: sessions[i], queueCopy: q})
			}
		}
		if slices.Equal(all, p.e.Outboxes()) {
			return
		}
		p.dropQueues() // a message may have passed to the new outbox
	}
}

func (s *Session) copyInto(p *Snapshot) {
	e := p.e
	if !s.kind.has(hasHome) {
		return
	}
	if !s.isPersistent() {
		p.copyWill(s)
		if s.persisted.Load() != nil {
			p.copyTemporary(s)
		}
		return
	}
	s.subMu.Lock()
	defer s.subMu.Unlock()
	var x *sessionSnapshot
	var q queueCopy
	uncommitted := false
	s.update(nil, func(r recordEdit) {
		if st := r.status(); !st.superseded && st.expiry != 0 {
			x = r.snapshot(e.time())
		}
		if x != nil {
			q, uncommitted = r.copyDeliveries(), s.isUncommitted()
			if w := r.armedWill(); w != nil { // a restore ends the connection, as a crash does
				x.Will, x.willIn = w, max(int64(w.Delay)*int64(time.Second), 1)
			}
		}
	})
	if x == nil {
		return
	}
	if uncommitted { // the old home has the session, but not the messages that its share groups have sent here
		for _, sl := range q.slots {
			if sl.Group != nil && sl.Msg != nil {
				p.shared = append(p.shared, sl)
			} else if sl.Msg != nil {
				sl.Msg.Unref()
			}
		}
		return
	}
	// In a backup, the deadlines are the times that remain.
	x.ExpireAt, x.WillAt, x.Releases = x.expireIn, x.willIn, nil
	if x.expireIn == 0 && x.Expiry != packet.SessionNeverExpires {
		x.ExpireAt = int64(x.Expiry) * int64(time.Second)
	}
	if len(q.pages) > 0 {
		q.allowed = s.pageScreen()
	}
	p.queues = append(p.queues, ownerCopy{s: s, session: &x.StoredSession, queueCopy: q})
}

// copyWill adds the will of a session that ends with its connection; see [BackupItem.IsWill].
func (p *Snapshot) copyWill(s *Session) {
	s.update(nil, func(r recordEdit) {
		if w := r.armedWill(); w != nil {
			p.queues = append(p.queues, ownerCopy{s: s, session: newWillCarrier(s, r.status().fence, w)})
		}
	})
}

// addShared adds the messages that have changed their member, except for those that a copied session has.
func (p *Snapshot) addShared(list []slot) {
	if len(list) == 0 {
		return
	}
	type key struct {
		m *refMessage
		g *queue.Group
	}
	missing := map[key]bool{}
	for _, sl := range list {
		missing[key{sl.Msg, sl.Group}] = true
	}
	for _, q := range p.queues {
		for i := range q.slots {
			if sl := &q.slots[i]; sl.Group != nil {
				delete(missing, key{sl.Msg, sl.Group})
			}
		}
	}
	for _, sl := range list {
		if k := (key{sl.Msg, sl.Group}); missing[k] {
			delete(missing, k)
			p.shared = append(p.shared, sl)
		} else {
			sl.Msg.Unref()
		}
	}
}

func (p *Snapshot) dropQueues() {
	for _, q := range p.queues {
		unrefAll(q.slots)
	}
	p.queues = nil
}

// Close releases the messages. The snapshot is empty afterwards.
func (p *Snapshot) Close() {
	p.dropQueues()
	p.e.pager.unpinForBackup(p.pin)
	unrefAll(p.shared)
	for _, x := range p.delayed {
		x.m.Unref()
	}
	*p = Snapshot{e: p.e}
}

// The code below turns a snapshot into items. Queues that share messages on disk take turns, one page file at a time. Each such *round*
// has a message once, and a restore needs only the messages of one round in memory to keep them shared.

// Items yields the retained messages and tombstones in topic order, and then a part with the given name. An item is
// valid until the next one is yielded. The items are incomplete if [Snapshot.Err] returns an error afterward.
func (p *Snapshot) Items(name string) iter.Seq[*BackupItem] {
	return func(yield func(*BackupItem) bool) {
		w := &itemEmitter{
			Snapshot: p, yield: yield, positions: make([]queuePosition, len(p.queues)),
			inMemory: map[*refMessage]uint64{}, paged: map[pagedMessage]uint64{}, failedOrigins: map[string]error{},
		}
		w.emitRetained()
		w.emit(BackupItem{Kind: BackupPart, Name: name})
		w.emitQueues()
		w.emitShared()
		slices.SortFunc(p.delayed, func(a, b delayedMessage) int {
			return cmp.Or(cmp.Compare(a.due, b.due), cmp.Compare(a.m.Number.Load(), b.m.Number.Load()))
		})
		for _, x := range p.delayed {
			w.emit(BackupItem{Kind: BackupDelayed, Message: p.message(x.m), Due: p.e.timeline.Wall(x.due)})
		}
	}
}

// Err returns the reason why Items has ended early, or nil.
func (p *Snapshot) Err() error { return p.err }

// Omission describes the messages of one queue that a partial snapshot cannot read.
type Omission struct {
	Queue    string // names the queue for an operator
	Messages int64
	Err      error // the first cause
}

// Omissions returns what Items has left out.
func (p *Snapshot) Omissions() []Omission { return p.omissions }

func (p *Snapshot) message(m *refMessage) *Message { return p.e.onCurrentClock(&m.Message) }

// itemEmitter is the state of Snapshot.Items.
type itemEmitter struct {
	*Snapshot
	yield   func(*BackupItem) bool
	item    BackupItem
	stopped bool

	positions     []queuePosition
	current       *queuePosition   // the queue that the next delivery would belong to
	failedOrigins map[string]error // the nodes that did not lend a page, because each attempt can take long

	// The numbered messages of the round.
	last     uint64
	inMemory map[*refMessage]uint64
	paged    map[pagedMessage]uint64
}

// queuePosition is a queue, and how much of it has been emitted.
type queuePosition struct {
	*ownerCopy
	slot, page int
	begun      bool
	omission   int // its index in Snapshot.omissions plus 1, or 0
}

// pagedMessage identifies a message that has been read from a page.
type pagedMessage struct {
	content                             content
	at                                  int64
	from, username, properties          string
	expiry                              uint32
	qos                                 byte
	retain, sys, inside, named, expires bool
}

func pagedMessageOf(m *Message) pagedMessage {
	return pagedMessage{
		contentOf(m), m.At.UnixNano(), m.From, m.Username, string(m.Properties), m.Expiry, byte(m.QoS), m.Retain, m.Sys, m.Inside, m.HasUsername, m.HasExpiry,
	}
}

// emit yields x, and reports whether more items are wanted.
func (w *itemEmitter) emit(x BackupItem) bool {
	w.item = x
	w.stopped = w.stopped || !w.yield(&w.item)
	return !w.stopped
}

func (w *itemEmitter) emitRetained() {
	slices.SortFunc(w.retained, func(a, b retainedCopy) int { return strings.Compare(a.topic, b.topic) })
	for _, r := range w.retained {
		x := BackupItem{Kind: BackupRetained, Stamp: r.stamp}
		if r.m == nil {
			x.Message = &Message{Topic: r.topic}
		} else {
			x.Message = w.message(r.m)
		}
		if !w.emit(x) {
			return
		}
	}
}

// emitShared emits the messages of share groups that are in no session.
func (w *itemEmitter) emitShared() {
	visit := func(sl *slot) bool {
		return w.emit(BackupItem{Kind: BackupShared, Name: groupOf(sl).subscription(), Message: w.message(sl.Msg)})
	}
	for q := (&queuePosition{ownerCopy: &ownerCopy{queueCopy: w.orphans}}); q.page < len(q.pages); {
		w.readPage(q, func(sl *slot) bool { return sl.Group == nil || sl.QoS == 0 || visit(sl) })
	}
	for i := range w.shared {
		visit(&w.shared[i])
	}
}

// emitQueues emits what precedes the pages of the queues, then the pages, and then the rest.
func (w *itemEmitter) emitQueues() {
	var paged []*queuePosition
	for i := range w.positions {
		q := &w.positions[i]
		if q.ownerCopy = &w.queues[i]; len(q.pages) > 0 {
			w.emitSlots(q, q.pages[0].index)
			paged = append(paged, q)
		}
	}
	w.emitRounds(paged)
	for i := range w.positions {
		q := &w.positions[i]
		if !q.begun {
			w.turnTo(q)
		}
		for q.page < len(q.pages) {
			w.emitPage(q, false)
		}
		w.emitSlots(q, len(q.slots))
	}
}

// sharedFile is a page file in which several pages have the same messages.
type sharedFile struct {
	turns   int              // the runs of consecutive pages that are still to be emitted
	waiting []*queuePosition // the queues whose next page it has
	oldest  int64            // of those pages
}

// isReady reports whether one round can finish the file.
func (f *sharedFile) isReady() bool { return len(f.waiting) == f.turns }

// precedes reports whether the round for f should come before the one for other. Compaction can leave no file ready.
func (f *sharedFile) precedes(other *sharedFile) bool {
	if f.isReady() != other.isReady() {
		return f.isReady()
	}
	return f.oldest < other.oldest
}

func findSharedFiles(queues []*queuePosition) map[queue.FileKey]*sharedFile {
	files := map[queue.FileKey]*sharedFile{}
	for _, q := range queues {
		for i := range q.pages {
			// A page that is smaller than its messages refers to other pages. Of a borrowed page, only the weight is known.
			if x := &q.pages[i]; int64(cmp.Or(x.Length, x.Weight)) < int64(x.Bytes) && files[x.FileKey()] == nil {
				files[x.FileKey()] = &sharedFile{}
			}
		}
	}
	for _, q := range queues {
		for i := range q.pages {
			if key := q.pages[i].FileKey(); files[key] != nil && (i == 0 || q.pages[i-1].FileKey() != key) {
				files[key].turns++
			}
		}
	}
	return files
}

// emitRounds emits all pages of the queues.
func (w *itemEmitter) emitRounds(queues []*queuePosition) {
	files, due := findSharedFiles(queues), []*sharedFile(nil)
	for !w.stopped {
		for _, q := range queues {
			for q.page < len(q.pages) && files[q.pages[q.page].FileKey()] == nil {
				w.endRound()
				w.emitPage(q, false)
			}
			if q.page < len(q.pages) {
				x := &q.pages[q.page]
				f := files[x.FileKey()]
				if len(f.waiting) == 0 {
					due, f.oldest = append(due, f), x.Oldest
				}
				f.waiting, f.oldest = append(f.waiting, q), min(f.oldest, x.Oldest)
			}
		}
		w.endRound()
		if len(due) == 0 {
			return
		}
		next := 0
		for i, f := range due {
			if f.precedes(due[next]) {
				next = i
			}
		}
		f := due[next]
		due, queues = slices.Delete(due, next, next+1), f.waiting
		f.turns, f.waiting = f.turns-len(queues), nil
		var owners []*queuePosition
		var pages []*queue.PageCopy
		for _, q := range queues {
			for i := q.page; i < len(q.pages) && files[q.pages[i].FileKey()] == f; i++ {
				owners, pages = append(owners, q), append(pages, &q.pages[i].PageCopy)
			}
		}
		if len(queues) > 1 && pages[0].Source.File != 0 {
			w.emitTogether(owners, pages)
			continue
		}
		for _, q := range owners {
			w.emitPage(q, len(queues) > 1)
		}
	}
}

// The bytes that emitTogether may use besides the bodies of one file, and about what one entry of a page takes of them.
const memoryTogether, entryMemory = 8 << 20, 256

// emitTogether is emitPage for pages of one local file, each of which is the next one of its owner. It reads many at a time, so that a
// shared message is not read, copied and hashed again for each delivery.
func (w *itemEmitter) emitTogether(owners []*queuePosition, pages []*queue.PageCopy) {
	b := w.e.NewBatch()
	for len(pages) > 0 && !w.stopped {
		n := 0
		for size := int64(0); n < len(pages) && size < memoryTogether; n++ {
			size += int64(pages[n].Skip+pages[n].Count) * entryMemory
		}
		r, numbers := entryReader{b: b, group: remoteGroup}, map[*byte]uint64{} // by the address of a body
		for i, c := range w.e.pager.read(w.e.ctx, pages[:n]) {
			q := owners[i]
			if c.err != nil || pages[i].Flags&queue.PageScreened != 0 {
				w.emitPage(q, true)
				continue
			}
			w.emitSlots(q, q.pages[q.page].index)
			q.page++
			b.begin()
			for j := range c.entries {
				x := &c.entries[j]
				if numbers[&x.Body[0]] == 0 {
					m := r.slot(x).Msg
					numbers[&x.Body[0]] = w.numberPaged(m)
					b.spares.Unref(m)
				}
				w.emitDelivery(q, new(r.bareSlot(x)), numbers[&x.Body[0]])
			}
		}
		owners, pages = owners[n:], pages[n:]
	}
}

// endRound ends the round, unless it has no numbered message.
func (w *itemEmitter) endRound() {
	if w.last > 0 {
		w.emit(BackupItem{Kind: BackupRoundEnd})
		w.last = 0
		clear(w.inMemory)
		clear(w.paged)
	}
}

// turnTo makes q the queue of the following deliveries.
func (w *itemEmitter) turnTo(q *queuePosition) {
	switch {
	case w.current == q:
	case q.session == nil:
		w.emit(BackupItem{Kind: BackupOutbox, Name: q.s.outbox.Name()})
	case q.begun:
		w.emit(BackupItem{Kind: BackupResume, Name: q.session.ClientID})
	default:
		w.emit(BackupItem{Kind: BackupSession, Session: q.session})
	}
	w.current, q.begun = q, true
}

// soleOwnerRefs is the most references that a message with one delivery usually has: those of its slot, of the snapshot,
// and of a barrier or the restore. It only decides whether a message is worth a number.
const soleOwnerRefs = 3

// emitSlots emits the deliveries that q has in memory, up to the given index.
func (w *itemEmitter) emitSlots(q *queuePosition, to int) {
	for ; q.slot < to && !w.stopped; q.slot++ {
		sl := &q.slots[q.slot]
		number := w.inMemory[sl.Msg]
		if number == 0 && sl.Msg != nil && sl.Msg.Refs() > soleOwnerRefs {
			number = w.emitNumbered(sl.Msg)
			w.inMemory[sl.Msg] = number
		}
		w.emitDelivery(q, sl, number)
	}
}

// emitPage emits the next page of q, and the deliveries before it. If shared is set, all its messages get a number: a restore
// would move the others to disk earlier, in pages of their own.
func (w *itemEmitter) emitPage(q *queuePosition, shared bool) {
	w.emitSlots(q, q.pages[q.page].index)
	w.readPage(q, func(sl *slot) bool {
		if !shared {
			return w.emitDelivery(q, sl, 0)
		}
		return w.emitDelivery(q, sl, w.numberPaged(sl.Msg))
	})
}

// numberPaged returns the number of a message from a page. It emits the message unless the round has it already.
func (w *itemEmitter) numberPaged(m *refMessage) uint64 {
	key := pagedMessageOf(&m.Message)
	if w.paged[key] == 0 {
		w.paged[key] = w.emitNumbered(m)
	}
	return w.paged[key]
}

func (w *itemEmitter) emitNumbered(m *refMessage) (number uint64) {
	w.emit(BackupItem{Kind: BackupMessage, Message: w.message(m)})
	w.last++
	return w.last
}

// emitDelivery emits a delivery of q, with its message unless that has a number.
func (w *itemEmitter) emitDelivery(q *queuePosition, sl *slot, number uint64) bool {
	w.turnTo(q)
	x := BackupItem{Kind: BackupDelivery, Sent: sl.QoS > 0 && sl.Flags&queue.Sent != 0, Delivery: StoredDelivery{
		Seq: sl.Seq, QoS: sl.QoS, Retain: sl.Flags&queue.Retain != 0, Recorded: sl.Msg == nil && number == 0, Message: number,
	}}
	if sl.IDs != nil {
		x.Delivery.IDs = *sl.IDs
	}
	if sl.Group != nil {
		x.Delivery.Share = groupOf(sl).subscription()
	}
	if sl.Msg != nil && number == 0 {
		x.Message = w.message(sl.Msg)
	}
	return w.emit(x)
}

// readPage calls visit for the deliveries in the next page of q, and passes that page.
func (w *itemEmitter) readPage(q *queuePosition, visit func(*slot) bool) {
	x := q.pages[q.page]
	if q.page++; w.stopped {
		return
	}
	err := w.failedOrigins[x.Source.Origin]
	if err == nil {
		one := queueCopy{pages: []placedPage{{PageCopy: x.PageCopy}}, allowed: q.allowed}
		if err = one.each(w.e.ctx, w.e, func(sl *slot, _ bool) bool { return visit(sl) }); err == nil {
			return
		}
		err = w.e.pager.explainLoss(w.pin, x.Source, err)
	}
	name := "a share group"
	if q.s != nil {
		name = q.s.queueName()
	}
	if !w.Partial || w.e.ctx.Err() != nil {
		w.stopped, w.err = true, fmt.Errorf("queue of %s: %w", name, err)
		w.e.pager.fail("cannot back up queued messages", w.err)
		return
	}
	if x.Source.File == 0 && !errors.Is(err, ErrPageLost) {
		w.failedOrigins[x.Source.Origin] = err
	}
	if q.session != nil && q.s.stream != nil {
		w.turnTo(q)
		w.emit(BackupItem{Kind: BackupNote, Name: noteGap, Data: strconv.AppendUint(nil, x.Last, 10)})
	}
	if q.omission == 0 {
		w.omissions = append(w.omissions, Omission{Queue: name, Err: err})
		q.omission = len(w.omissions)
	}
	w.omissions[q.omission-1].Messages += int64(x.Count)
}

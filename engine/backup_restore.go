package engine

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/engine/internal/retained"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// EndSessions deletes the streams, disconnects all clients, and ends their sessions without publishing wills. The caller refuses new clients.
func (h *BackupHold) EndSessions() {
	e := h.e
	h.endStreams()
	e.eachSession(func(s *Session) {
		if !s.kind.has(isClient) {
			return
		}
		b := e.borrowBatch()
		defer b.release()
		if c := s.conn.Load(); c != nil {
			c.end(b, ending{reason: ReasonKicked, code: packet.AdministrativeAction, detail: "a backup is being restored", noWill: true, endSession: true})
		}
		e.held.drop(s)
		s.edit(b, sessionEdit.dropWill)
		e.drop(b, s, ReasonSessionEnded)
	})
}

func (h *BackupHold) endStreams() {
	for _, s := range h.e.streams.sessions() {
		s.endStream()
	}
}

// freeSpaceWait is how long a restore gives the store's cleaner and the garbage collector, unless they make progress.
const freeSpaceWait = 15 * time.Second

// DeleteMessages removes the retained and delayed messages, and the unsent messages of all outboxes. If the store or the
// memory was full, it waits a while for the space to become free.
func (h *BackupHold) DeleteMessages(ctx context.Context) {
	e := h.e
	e.retainer.eachBackedUp(func(v *retained.Entry) {
		b := e.borrowBatch()
		defer b.release()
		e.retainer.clear(b, &Message{Topic: v.Msg.Topic, Inside: true})
	})
	for x, ok := e.delayed.pop(math.MaxInt64); ok; x, ok = e.delayed.pop(math.MaxInt64) {
		e.delayed.end(x)
	}
	for _, o := range e.Outboxes() {
		o.Purge()
		b := e.borrowBatch()
		o.s.edit(b, func(q sessionEdit) { // Purge does nothing while the consumer is connected
			q.discardPages()
			q.discard(func(*slot) bool { return true })
		})
		b.fireHooks()
		b.release()
	}
	ctx, cancel := context.WithTimeout(ctx, freeSpaceWait)
	defer cancel()
	pollUntil(ctx, func() bool { return e.durable.store.Err() == nil && e.memoryPressure() == MemoryNormal })
}

// NextStamp returns a stamp that is greater than those of all changes that this node has made to retained messages.
func (e *Engine) NextStamp() Stamp {
	return e.retainer.clock.Next(e.timeline.Wall(e.time()), Stamp{})
}

// Restore adds the items of a backup to a running engine. Like a restart, it applies no limits and no access rules, and
// calls no hooks. Its methods must not be called concurrently.
type Restore struct {
	e      *Engine
	stamp  Stamp
	counts BackupCounts
	// stalled says that waiting has not ended the store's present congestion.
	stalled bool

	current  *Session            // the session or outbox that receives deliveries
	sessions map[string]*Session // those of the current part, by client ID
	messages []*refMessage       // the numbered messages of the current round
	sharing  []*Session          // the sessions with deliveries of those
	wills    []restoredDue       // for Finish
	shared   []BackupItem        // likewise
}

// restoredDue is a will with the time that remains of its delay.
type restoredDue struct {
	s     *Session
	will  *will
	after int64
	ends  bool // the session ends with its will
}

// Restore starts a restore, which the caller must close before it releases h. Retained messages get the given stamp,
// so all nodes of a cluster must use the same one. The engine must have a store. Its streams are deleted; those that
// are defined and not restored are created again after the hold.
func (h *BackupHold) Restore(stamp Stamp) *Restore {
	h.endStreams()
	h.e.retainer.clock.Observe(h.e.timeline.Wall(h.e.time()), stamp)
	return &Restore{e: h.e, stamp: stamp, sessions: map[string]*Session{}}
}

// Add restores valid items, which it keeps, and returns when they are persisted. It fails if a session exists already,
// if the store fails or stays full, and under memory pressure.
func (r *Restore) Add(ctx context.Context, items []BackupItem) error {
	for {
		n := r.batchLen(items)
		if err := r.addBatch(ctx, items[:n]); err != nil || n == len(items) {
			return err
		}
		if items = items[n:]; items[0].Kind == BackupRoundEnd {
			if err := r.endRound(ctx); err != nil {
				return err
			}
			items = items[1:]
		}
	}
}

// endRound moves the deliveries of the numbered messages to disk together, because only the pages of one file can share a message.
func (r *Restore) endRound(ctx context.Context) error {
	p, seen := &r.e.pager, map[*Session]bool{}
	sessions := slices.DeleteFunc(r.sharing, func(s *Session) (repeated bool) {
		repeated, seen[s] = seen[s], true
		return repeated
	})
	isIdle := func() bool { // a round of the pager could take some of the queues and leave the others
		return !p.pagingOut.isRunning()
	}
	if !pollUntil(ctx, isIdle) {
		return ctx.Err()
	}
	b := r.e.borrowBatch()
	r.endMessages(b)
	b.release()
	if err := r.e.Sync(ctx); err != nil {
		return err
	}
	for len(sessions) > 0 && p.budget.Load() > 0 {
		w := p.newWriter()
		sessions = slices.DeleteFunc(sessions, func(s *Session) bool {
			_, complete := s.selectRuns(w)
			return complete
		})
		if err := w.write(ctx); err != nil { // the messages are in the journal, and the pager tries again
			p.fail("cannot move queued messages to disk", err)
			break
		}
		w.recycle()
	}
	return nil
}

// addBatch is Add for items of one round.
func (r *Restore) addBatch(ctx context.Context, items []BackupItem) error {
	e := r.e
	if err := e.pager.awaitRound(ctx); err != nil {
		return err
	}
	if err := r.awaitSpace(ctx); err != nil {
		return err
	}
	if e.memoryPressure() != MemoryNormal {
		return fmt.Errorf("%w: %s", ErrQuota, limitMemory)
	}
	if err := r.addClaimed(ctx, items); err != nil {
		return err
	}
	return e.Sync(ctx)
}

func (r *Restore) add(b *Batch, x *BackupItem, claim Fence) error {
	switch x.Kind {
	case BackupNote:
		if x.IsGap() {
			return r.addGap(b, x.Data)
		}
	case BackupPart:
		r.endPart(b)
	case BackupSession:
		return r.addSession(b, x.Session, claim)
	case BackupResume:
		r.current = r.sessions[x.Name]
	case BackupOutbox:
		r.current = r.e.outbox(b, x.Name).s
	case BackupMessage:
		r.messages = append(r.messages, adoptMessage(b, x.Message))
	case BackupDelivery:
		if r.current == nil || x.Delivery.Message > uint64(len(r.messages)) {
			return errors.New("a delivery lacks its session or its message")
		}
		r.addDelivery(b, x)
	case BackupShared:
		r.shared = append(r.shared, *x)
	case BackupRetained:
		r.addRetained(b, x.Message)
	case BackupDelayed:
		r.addDelayed(b, x)
	}
	return nil
}

// adoptMessage takes m over without copying its payload. The result is never pooled.
func adoptMessage(b *Batch, m *Message) *refMessage {
	own := &refMessage{Message: *m}
	b.adoptReceived(&own.Message)
	return own.Ref()
}

func (r *Restore) endPart(b *Batch) {
	r.endMessages(b)
	r.current = nil
	clear(r.sessions)
}

// endMessages completes the publications of the numbered messages. They are open until then, because the store would
// otherwise forget a message whose first delivery ends before the next one is staged.
func (r *Restore) endMessages(b *Batch) {
	for _, m := range slices.Backward(r.messages) { // the store ends its newest publication fastest
		if number := m.Number.Load(); number != 0 {
			m.EndedAt.Store(uint64(b.stage(r.e.durable.store.EndPublication(number, 0, 0, b.wall()))))
		}
		m.Unref()
	}
	r.messages, r.sharing = nil, nil
}

func (r *Restore) addSession(b *Batch, x *StoredSession, claim Fence) error {
	e := r.e
	seed := &sessionSeed{StoredSession: *x, zone: e.storedZone(x.Zone)}
	seed.Fence, seed.Will, seed.Releases = claim, nil, nil // Finish adds the will
	if x.ExpireAt != 0 {
		seed.expireAt = b.now + min(x.ExpireAt, maxRemaining)
	}
	if kindOf(x.ClientID) == kindStream {
		branchStream(&seed.StoredSession, b.wall())
	}
	s, err := e.install(b, seed, func() error {
		switch {
		case e.closing.Load():
			return ErrClosed
		case e.homes.isClaimLost(x.ClientID, claim):
			return errClaimLost
		}
		return nil
	})
	if err != nil {
		return err
	}
	if x.Will != nil {
		r.wills = append(r.wills, restoredDue{s, restoredWill(x.Will), min(x.WillAt, maxRemaining), x.isWillCarrier()})
	}
	r.current, r.sessions[x.ClientID] = s, s
	if s.kind == kindStream {
		r.counts.Streams++
	} else if !x.isWillCarrier() {
		r.counts.Sessions++
	}
	return nil
}

// addGap marks the place at which a partial backup lacks messages of the current stream.
func (r *Restore) addGap(b *Batch, data []byte) error {
	s := r.current
	offset, err := strconv.ParseUint(string(data), 10, 64)
	if err != nil || s == nil || s.stream == nil {
		return errors.New("a gap lacks its stream or its offset")
	}
	s.update(b, func(record recordEdit) {
		if !record.hasEnded() && s.stream.addGap(offset) {
			record.save()
		}
	})
	return nil
}

// maxRemaining is the longest interval that MQTT can express, in nanoseconds.
const maxRemaining = (1<<32 - 1) * int64(time.Second)

// addDelivery adds a delivery as if the session's previous home had forwarded it, so it keeps its packet identifier. An
// outbox combines the messages of several nodes, and numbers them anew. So does a stream that has recorded a message meanwhile.
//
// An expired message is left out, except that a QoS 2 delivery that was sent keeps its PUBREL. No limit of the queue applies.
func (r *Restore) addDelivery(b *Batch, x *BackupItem) {
	s, k := r.current, &b.fanout
	t := linkproto.Transfer{Kind: linkproto.Queued, Seq: x.Delivery.Seq, QoS: x.Delivery.QoS, Retain: x.Delivery.Retain, IDs: x.Delivery.IDs}
	if x.Sent && s.kind != kindOutbox {
		t.Kind = linkproto.Sent
	}
	// A numbered message appears once in the backup, and the sessions that had it share it again.
	var m *refMessage
	shared := x.Delivery.Message != 0 && s.kind != kindOutbox
	switch n := x.Delivery.Message; {
	case shared:
		m = r.messages[n-1].Ref()
		if len(r.sharing) == 0 || r.sharing[len(r.sharing)-1] != s {
			r.sharing = append(r.sharing, s)
		}
	case n != 0: // a consumer would have to wait until the numbered message's publication ends
		m = adoptMessage(b, &r.messages[n-1].Message)
	case x.Message != nil:
		m = adoptMessage(b, x.Message)
	}
	if m != nil {
		k.begin(b, &m.Message, false)
		k.ref, k.open, k.stored = m, shared, m.Number.Load() != 0
		defer k.end()
	}
	if m == nil || m.IsExpired(b.now) {
		if m != nil {
			r.counts.Expired++
		}
		if t.Kind != linkproto.Sent || t.QoS != 2 {
			return
		}
		t.Kind = linkproto.Recorded // the client may be waiting for the PUBREL
	}
	var group *shareGroup
	if x.Delivery.Share != "" {
		group = s.groupNamed(x.Delivery.Share)
	}
	s.edit(b, func(q sessionEdit) {
		renumber := t.Seq == 0 || t.Seq > q.newest() // the session could later assign such a number again
		switch {
		case q.hasEnded() || s.persisted.Load() == nil:
			r.counts.Dropped++
			return
		case s.outbox != nil:
			r.counts.Outbound++
			s.outbox.signal()
			renumber = true
		case s.kind == kindStream:
			r.counts.Recorded++
		case t.Kind != linkproto.Recorded:
			r.counts.Queued++
		}
		renumber = renumber && t.QoS > 0
		if s.kind.has(hasOffsets) { // offsets must ascend
			_, last := q.offsets()
			renumber = renumber || t.Seq <= last
		}
		if renumber {
			t.Seq = q.nextSeq()
		}
		q.appendTransfer(&arrival{}, k, &t, group)
		q.pump()
	})
}

// addRetained retains m, unless it has expired or its topic has changed since the restore began. Every node gets every
// retained message, so the expired ones are not counted here.
func (r *Restore) addRetained(b *Batch, m *Message) {
	rt := &r.e.retainer
	var o RetainerOptions
	if current := rt.options.Load(); current != nil {
		o.Expiry, o.Volatile = current.Expiry, current.Volatile
	}
	b.adoptReceived(m)
	if replicated(m) {
		message.StateOf(m).Stamp = r.stamp
	}
	n, why := rt.takeOver(b, m, &o)
	if n == nil || why != "" {
		return
	}
	r.counts.Retained++
	rt.apply(b, m.Topic, func(old *retained.Entry) (retained.Change, bool) {
		return retained.Change{Entry: n, Persist: rt.persists(&o)}, rt.table.Known(m.Topic, old).Compare(r.stamp) < 0
	})
}

func (r *Restore) addDelayed(b *Batch, x *BackupItem) {
	e := r.e
	m := adoptMessage(b, x.Message)
	if m.IsExpired(b.now) {
		r.counts.Expired++
		return
	}
	e.delayed.addRestored(b, m, x.Due)
	r.counts.Delayed++
}

// addRestored stages a message from a backup and schedules it, whatever the limits are. due is a wall time.
func (d *delayed) addRestored(b *Batch, m *refMessage, due int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	e := d.e
	e.putMessage(b, m, false)
	b.stage(e.durable.store.PutDelayed(m.Number.Load(), due))
	e.durable.addUse(m)
	d.push(delayedMessage{due: e.timeline.FromWall(due), m: m})
}

// Finish publishes the wills or starts their delays, and delivers the messages for share groups. Both need the subscriptions of all
// nodes, so call it after AwaitRoutes has returned on each. It returns when everything is persisted.
func (r *Restore) Finish(ctx context.Context) (BackupCounts, error) {
	e := r.e
	b := e.borrowBatch()
	r.endPart(b)
	for _, w := range r.wills {
		w.s.update(b, func(r recordEdit) {
			r.setWill(w.will, b.now+w.after-1) // 1 stands for no delay
			r.save()
		})
		switch {
		case w.ends:
			e.drop(b, w.s, ReasonNodeDown)
		case w.after <= 1:
			w.s.fire(b)
		default:
			e.homes.renewPresence(w.s)
		}
	}
	for _, x := range r.shared {
		g, k := e.router.groupNamed(x.Name), &b.fanout
		m := adoptMessage(b, x.Message)
		k.begin(b, &m.Message, false)
		k.ref, k.generation = m, e.router.generation.Load()
		if g != nil && g.deliver(b, k, memberFilter{}) {
			r.counts.Queued++
		} else {
			r.counts.Dropped++
		}
		k.end()
	}
	r.wills, r.shared = nil, nil
	b.fireHooks()
	b.release()
	return r.counts, e.Sync(ctx)
}

// Close ends the restore, whether or not it has finished. What has been added stays.
func (r *Restore) Close() {
	b := r.e.borrowBatch()
	defer b.release()
	r.endPart(b)
}

// Capacity returns the bytes that the store can hold in all, or 0 if it has no limit.
func (k Backlog) Capacity() int64 {
	if k.p.store == nil {
		return 0
	}
	capacity, _ := k.p.store.PageSpace()
	return capacity
}

// SegmentSize returns the bytes of the store's largest files, or 0 if they have no limit.
func (k Backlog) SegmentSize() int64 {
	if k.p.store == nil {
		return 0
	}
	_, size := k.p.store.PageSpace()
	return size
}

// Footprint is an amount of space in bytes.
type Footprint struct{ Store, Memory int64 }

func (f *Footprint) add(store, memory int64) { f.Store, f.Memory = f.Store+store, f.Memory+memory }

// The usual sizes in bytes, without names and content. Unlike the figures for limits, they are not upper bounds, because a backup of a
// nearly full store must still fit.
const (
	journalSession, memorySession           = 48, 940
	journalSubscription, memorySubscription = 12, 340
	journalMessage, memoryMessage           = 28, 300
	journalDelivery, memoryDelivery         = 18, 64
	pagedBody, pagedEntry, pagedReference   = 20, 4, 6
	memoryPage                              = 160
)

// RestoreEstimate adds up the space that items take in the engine that restores them.
type RestoreEstimate struct {
	QueueMemory int64     // of that engine; see Backlog.SetMemory
	SegmentSize int64     // of that engine; see Backlog.SegmentSize
	Now         time.Time // for the expiry of messages

	fixed    Footprint // everything but the queues
	queues   Footprint // if they stay in the journal and in memory
	paged    int64     // their size in page files
	unshared int64     // the same if they shared no message
	cost     int64     // their memory as the pager counts it

	round, largestRound Footprint // the numbered messages and their deliveries, which cannot move to disk before the round ends
	messages            []estimatedMessage
	inOutbox            bool
}

type estimatedMessage struct {
	size          int64
	used, expired bool
}

func (n *RestoreEstimate) describe(m *Message) estimatedMessage {
	return estimatedMessage{
		size:    int64(message.Size(m) + len(m.From) + len(m.Username)),
		expired: m.HasExpiry && n.Now.Sub(m.At) >= time.Duration(m.Expiry)*time.Second,
	}
}

// Add counts a valid item. The items are in the order of [Restore.Add].
func (n *RestoreEstimate) Add(x *BackupItem) {
	switch x.Kind {
	case BackupPart, BackupRoundEnd:
		n.round, n.messages = Footprint{}, n.messages[:0]
	case BackupSession:
		n.inOutbox = false
		size := int64(len(x.Session.ClientID) + len(x.Session.Username))
		if will := x.Session.Will; will != nil {
			size += n.describe(&will.Message).size
		}
		n.fixed.add(journalSession+size, memorySession+size)
		for _, u := range x.Session.Subscriptions {
			size := int64(len(u.Filter) + len(u.Parts) + len(u.GroupGrants))
			n.fixed.add(journalSubscription+size, memorySubscription+size)
		}
	case BackupResume, BackupOutbox:
		n.inOutbox = x.Kind == BackupOutbox
	case BackupMessage:
		m := n.describe(x.Message)
		n.messages = append(n.messages, m)
		n.round.add(0, memoryMessage+m.size)
	case BackupRetained, BackupDelayed, BackupShared:
		if m := n.describe(x.Message); !m.expired {
			n.fixed.add(journalMessage+m.size+journalDelivery+int64(len(x.Message.Topic)), memoryMessage+m.size+memoryDelivery)
		}
	case BackupDelivery:
		switch number := x.Delivery.Message; {
		case x.Message != nil:
			n.addDelivery(new(n.describe(x.Message)))
		case number != 0 && n.inOutbox:
			m := n.messages[number-1]
			m.used = false
			n.addDelivery(&m)
		case number != 0:
			n.round.add(n.addDelivery(&n.messages[number-1]), memoryDelivery)
		}
	}
	n.largestRound = Footprint{max(n.largestRound.Store, n.round.Store), max(n.largestRound.Memory, n.round.Memory)}
}

// addDelivery counts a delivery of m, and returns its bytes in the journal.
func (n *RestoreEstimate) addDelivery(m *estimatedMessage) (journal int64) {
	if m.expired {
		return 0
	}
	journal, memory, cost, body := int64(journalDelivery), int64(memoryDelivery), int64(memoryDelivery), pagedBody+m.size
	n.unshared += pagedEntry + body
	if !m.used {
		journal, memory, cost = journal+journalMessage+m.size, memory+memoryMessage+m.size, queue.DeliveryOverhead+m.size
	} else {
		body = pagedReference
	}
	m.used = true
	n.queues.add(journal, memory)
	n.paged, n.cost = n.paged+pagedEntry+body, n.cost+cost
	return journal
}

// Total returns the most space that the restore of the items takes at any time.
func (n *RestoreEstimate) Total() Footprint {
	total := n.fixed
	if n.QueueMemory == 0 || n.cost < n.QueueMemory/2 {
		total.add(n.queues.Store, max(n.queues.Memory, n.largestRound.Memory))
		total.Store += n.garbage(total.Store)
		return total
	}
	pages := n.unshared / min(max(n.QueueMemory/256, minPageSize), maxPageSize)
	total.add(n.paged+pages*sizePage, pages*memoryPage+min(n.queues.Memory, n.QueueMemory)+n.largestRound.Memory)
	total.Store += max(min(n.queues.Store, max(n.QueueMemory/2, n.largestRound.Store)), n.garbage(total.Store))
	return total
}

// garbage returns the space that waiting does not free in a restore of the given size. The cleaner leaves up to one segment of garbage,
// and a full store takes messages again only when half a segment is free.
func (n *RestoreEstimate) garbage(size int64) int64 { return min(n.SegmentSize*3/2, size) }

// A restore must not outrun the store's cleaner. Paging writes each message twice, and leaves the first copy as garbage.

// batchFraction is the denominator of the part of the store that one batch may take. A store that is not congested has room for that.
const batchFraction = 32

// batchLen returns how many of the items to add before the store is checked again. They do not include the end of a round.
func (r *Restore) batchLen(items []BackupItem) int {
	limit, size := r.e.Backlog().Capacity()/batchFraction, int64(0)
	for i := range items {
		if items[i].Kind == BackupRoundEnd || limit > 0 && size >= limit {
			return i
		}
		if size += journalDelivery; items[i].Message != nil {
			size += journalMessage + int64(message.Size(items[i].Message))
		}
	}
	return len(items)
}

// awaitSpace waits while the store is congested or full, and its cleaner makes progress. It fails unless the store then takes messages.
//
// The cleaner cannot pass the open publications of a round. Congestion therefore has to wait for the end of the round, and a full store
// interrupts the round.
func (r *Restore) awaitSpace(ctx context.Context) error {
	e := r.e
	err := e.durable.store.Err()
	inRound := slices.ContainsFunc(r.messages, func(m *refMessage) bool { return m.Number.Load() != 0 })
	if inRound && errors.Is(err, ErrStoreFull) {
		if err := r.interruptRound(ctx); err != nil {
			return err
		}
		inRound = false
	}
	store, _ := e.durable.store.(interface{ Congested() bool }) // space.congested can lag behind the last batch
	isDone := func() bool {
		if err = e.durable.store.Err(); err != nil {
			return !errors.Is(err, ErrStoreFull)
		}
		congested := store != nil && store.Congested()
		r.stalled = r.stalled && congested
		return !congested || r.stalled
	}
	if !inRound && !isDone() {
		r.stalled = !e.awaitCleaner(ctx, isDone)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrStore, err)
	}
	return ctx.Err()
}

// interruptRound ends the publications of the round. Its remaining deliveries share new copies of the numbered messages.
func (r *Restore) interruptRound(ctx context.Context) error {
	b := r.e.borrowBatch()
	copies := make([]*refMessage, len(r.messages))
	for i, m := range r.messages {
		copies[i] = adoptMessage(b, &m.Message)
	}
	b.release()
	if err := r.endRound(ctx); err != nil {
		return err
	}
	r.messages = copies
	return nil
}

// awaitCleaner reports whether done returns true before the store has made no progress for freeSpaceWait. The cleaner frees nothing
// while it rewrites live data, so that counts as progress until it has been through the whole journal.
func (e *Engine) awaitCleaner(ctx context.Context, done func() bool) (ok bool) {
	first := e.durable.store.Stats()
	smallest, rewritten, progressAt := first.Bytes, first.Rewrites, time.Now()
	pollUntil(ctx, func() bool {
		st := e.durable.store.Stats()
		if st.Bytes < smallest || st.Rewrites > rewritten && rewritten-first.Rewrites < first.Bytes-first.PageBytes {
			smallest, rewritten, progressAt = min(smallest, st.Bytes), st.Rewrites, time.Now()
		}
		ok = done()
		return ok || time.Since(progressAt) >= freeSpaceWait
	})
	return ok
}

package engine

import (
	"cmp"
	"container/heap"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// DelayedOptions limits the delayed messages that are waiting. A limit of 0 means no limit. One publisher gets about
// three quarters of a limit, so that a reserve stays for the others.
type DelayedOptions struct {
	MaxMessages int   // further messages are rejected
	MaxBytes    int64 // total size of topics, payloads and properties
}

// delayed holds the messages that are scheduled for later publication. They are persisted like retained messages.
//
// mu guards the heaps and the message that is being published. A message is staged and scheduled under one hold of mu, and stays in
// publishing until its removal is staged, so a rewrite of the journal misses none. Only the mutex of the store and leaf locks are
// taken under mu. turn is taken before every lock that a publication takes.
type delayed struct {
	e *Engine

	options atomic.Pointer[DelayedOptions] // nil if disabled; waiting messages are then kept
	next    atomic.Int64                   // the instant at which the first message is due, or 0
	retryAt atomic.Int64                   // no message is published before this instant; see delayedRetryWait
	target  atomic.Pointer[string]         // the node that takes over the messages during a drain, or nil

	ledger *ledger // of the waiting messages

	publishersMu sync.Mutex              // a leaf lock
	publishers   map[*Message]qos2Packet // of the messages whose Publish hooks are running; see Engine.callHooksFor

	turn sync.Mutex // held while messages are published or handed over; the lane can inherit it from a tick

	mu         sync.Mutex
	waiting    delayedHeap
	paced      delayedHeap     // due messages that wait for other nodes, so that they block no others; see peerPace
	publishing *delayedMessage // popped, but not yet removed from the store
	refused    int64
	most       int // the highest result of count
}

// delayedMessage is a message and the instant at which it is due.
type delayedMessage struct {
	due   int64
	m     *refMessage // its number orders messages that are due at the same time
	group string      // of its publisher, if that was on this node

	isPaced       bool  // it belongs in delayed.paced
	restoredDelay int64 // from the reception of a restored message until it is due; otherwise 0
}

func (x delayedMessage) owner() owner {
	return owner{cmp.Or(x.group, tenantPrefixOf(x.m.Topic)), x.m.From}
}

func (x delayedMessage) precedes(y delayedMessage) bool {
	if x.due == y.due {
		return x.m.Number.Load() < y.m.Number.Load()
	}
	return x.due < y.due
}

// delayedHeap is a min-heap ordered by due time.
type delayedHeap []delayedMessage

func (h delayedHeap) Len() int           { return len(h) }
func (h delayedHeap) Less(i, j int) bool { return h[i].precedes(h[j]) }
func (h delayedHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *delayedHeap) Push(x any)        { *h = append(*h, x.(delayedMessage)) }
func (h *delayedHeap) Pop() any {
	old := *h
	x := old[len(old)-1]
	old[len(old)-1] = delayedMessage{}
	*h = old[:len(old)-1]
	return x
}

// EnableDelayed enables delayed messages or changes their limits. Messages that are already waiting are kept.
func (e *Engine) EnableDelayed(o DelayedOptions) error {
	if o.MaxMessages < 0 || o.MaxBytes < 0 {
		return fmt.Errorf("%w: limits of delayed messages must not be negative", ErrBadSetting)
	}
	e.delayed.options.Store(&o)
	return nil
}

// DisableDelayed disables delayed messages. New ones are rejected, and waiting ones are held until
// [Engine.EnableDelayed] is called.
func (e *Engine) DisableDelayed() { e.delayed.options.Store(nil) }

// Delayed returns the number of waiting delayed messages, and the number rejected at a limit since the engine was
// created.
func (e *Engine) Delayed() (waiting int, refused int64) {
	status := e.delayed.status()
	return status.waiting, status.refused
}

// delayedStatus has the counts of the delayed messages at one moment.
type delayedStatus struct {
	waiting, most int
	publishing    int // 1 while a message has left the queue, but not yet the store
	refused       int64
}

func (d *delayed) status() delayedStatus {
	d.mu.Lock()
	defer d.mu.Unlock()
	status := delayedStatus{waiting: d.count(), most: d.most, refused: d.refused}
	if d.publishing != nil {
		status.publishing = 1
	}
	return status
}

// Delay schedules a copy of m for publication on the topic name at the time due. It is meant for a Publish hook, which
// then returns handled, or a failure code if Delay fails. The publisher is acknowledged once the copy is persisted.
// If m is the hook's own argument and has QoS 2, a crash keeps the copy if and only if it keeps the publisher's packet identifier.
// When the copy is due, it passes through the hooks, the retainer and routing. Its expiry interval counts from m.At.
//
// The error is [ErrBadTopic], or [ErrQuota] if delayed messages are disabled, the store is failing, or the publisher
// has reached its share of their limits, of the store or of memory.
func (e *Engine) Delay(m *Message, name string, due time.Time) error {
	if !topic.ValidName(name) || !m.QoS.Valid() {
		return ErrBadTopic
	}
	d, du := &e.delayed, &e.durable
	o := d.options.Load()
	if o == nil {
		return ErrQuota
	}
	if du.isOverrun() || e.cannotStore(false) && !message.FlagsOf(m).Unattended {
		setExceeded(m, limitStore)
		return ErrQuota
	}
	who := owner{cmp.Or(tenantPrefixOf(name), e.groupOfClient(m.From)), m.From}
	_, _, has := d.ledger.of(who)
	if l := e.space.lacksRoomFor(who.group, name, has.plus(amountOf(m)), du.store != nil); l != "" && !message.FlagsOf(m).Unattended {
		e.countRejection(l, name)
		setExceeded(m, l)
		return ErrQuota
	}
	var unretained limit
	if m.Retain && m.QoS > 0 {
		unretained = e.retainer.exceeded(name, len(m.Payload))
	}
	if unretained != "" && !message.FlagsOf(m).Unattended {
		e.count(RetainedDropped)
		setExceeded(m, unretained)
		return ErrQuota
	}
	copied := message.Keep(m)
	if unretained != "" { // a will cannot be rejected
		e.count(RetainedDropped)
		copied.Retain = false
	}
	copied.Topic, message.StateOf(&copied.Message).Staged = name, 0
	message.SetSkew(&copied.Message, e.timeline.Skew())
	message.FlagsOf(&copied.Message).Rejected = 0
	if copied.At.IsZero() {
		copied.At = e.timeline.Time(e.time())
	}
	x := delayedMessage{due: e.timeline.Instant(due), m: copied, group: who.group}
	publisher, added := d.takePublisher(m), false
	publisher.withSession(func(session uint64) {
		var at Position
		if at, added = e.delayed.add(x, o, session, publisher.id); added {
			message.StateOf(m).Staged = at
		}
	})
	if !added {
		e.space.notePoolLimit(poolDelayed, d.ledger, who)
		e.count(DelayedRejected)
		if suppressed, ok := mayLog(&e.delayedFullLog, e.clock.Load()); ok {
			total, _, _ := d.ledger.of(who)
			e.log.Warn("delayed message rejected: limit reached", "clientid", m.From, "topic", name, "messages", total.n,
				"max_messages", o.MaxMessages, "bytes", total.bytes, "max_bytes", o.MaxBytes, loglimit.Key, suppressed)
		}
		setExceeded(m, limitDelayed)
		return ErrQuota
	}
	e.resumeTicks()
	e.count(DelayedAccepted)
	return nil
}

// callHooksFor is callPublishHooks for a message whose publisher has to be persisted together with what [Engine.Delay] stores.
func (e *Engine) callHooksFor(publisher qos2Packet, hooks []func(*Message) (bool, packet.ReasonCode), m *Message) (handled bool, code packet.ReasonCode, n int) {
	if publisher.isPersisted() {
		e.delayed.notePublisher(m, publisher)
		defer e.delayed.takePublisher(m)
	}
	handled, code, n = callPublishHooks(hooks, m)
	if code == packet.ServerUnavailable { // an acknowledgement would make an MQTT 3 publisher discard the message
		setExceeded(m, limitHook)
	}
	return handled, code, n
}

func (d *delayed) notePublisher(m *Message, publisher qos2Packet) {
	d.publishersMu.Lock()
	defer d.publishersMu.Unlock()
	if d.publishers == nil {
		d.publishers = map[*Message]qos2Packet{}
	}
	d.publishers[m] = publisher
}

// takePublisher returns what callHooksFor has noted for m, or the zero value.
func (d *delayed) takePublisher(m *Message) qos2Packet {
	d.publishersMu.Lock()
	defer d.publishersMu.Unlock()
	publisher := d.publishers[m]
	delete(d.publishers, m)
	return publisher
}

// add stages x and schedules it, unless that would exceed the limits in o. If session is not 0, the record that completes x
// also gives that session the packet identifier id.
func (d *delayed) add(x delayedMessage, o *DelayedOptions, session uint64, id uint16) (at Position, ok bool) {
	e, du := d.e, &d.e.durable
	d.mu.Lock()
	defer d.mu.Unlock()
	total, _, _ := d.ledger.of(x.owner())
	if o.MaxBytes > 0 && total.bytes+int64(x.m.Size()) > o.MaxBytes || !d.ledger.admits(x.owner(), amount{int64(o.MaxMessages), o.MaxBytes}) {
		d.refused++
		return 0, false
	}
	du.assignNumber(x.m)
	if du.store != nil {
		number := x.m.Number.Load()
		x.m.StoredAt.Store(uint64(du.store.PutMessage(number, &x.m.Message, session != 0)))
		at = du.store.PutDelayed(number, e.timeline.Wall(x.due))
		if session != 0 {
			at = du.store.EndPublication(number, session, id, e.timeline.Wall(e.time()))
		}
		x.m.EndedAt.Store(uint64(at))
		du.addUse(x.m)
	}
	d.push(x)
	return at, true
}

// push adds x. d.mu is held.
func (d *delayed) push(x delayedMessage) {
	if x.isPaced {
		heap.Push(&d.paced, x)
	} else {
		heap.Push(&d.waiting, x)
	}
	d.most = max(d.most, d.count())
	d.ledger.add(x.owner(), x.m.Topic, amountOf(&x.m.Message))
	d.updateNext()
}

// count returns the number of messages that have not been popped, and all returns them. d.mu is held.
func (d *delayed) count() int { return len(d.waiting) + len(d.paced) }

func (d *delayed) all() delayedHeap { return slices.Concat(d.paced, d.waiting) }

// first returns the heap that has the earliest message, or an empty one. d.mu is held.
func (d *delayed) first() *delayedHeap {
	if len(d.paced) > 0 && (len(d.waiting) == 0 || d.paced[0].precedes(d.waiting[0])) {
		return &d.paced
	}
	return &d.waiting
}

// updateNext sets d.next. d.mu is held.
func (d *delayed) updateNext() {
	if h := *d.first(); len(h) > 0 {
		d.next.Store(h[0].due)
	} else {
		d.next.Store(0)
	}
}

// run publishes the delayed messages that are due, unless a lane is still doing so.
func (d *delayed) run(now int64) {
	e := d.e
	if !d.turn.TryLock() {
		return
	}
	if e.cluster.mayUseDelayed() {
		e.homes.giveDelayed()
	}
	if next := d.next.Load(); next == 0 || max(next, d.retryAt.Load()) > now {
		d.turn.Unlock()
		return
	}
	b := e.borrowBatch()
	defer b.release()
	d.publishDue(b, now)
}

// delayedRetryWait is the pause after a hook was unavailable for a delayed message. Each attempt writes a receipt to the store.
const delayedRetryWait = int64(5 * time.Second)

// delayedPerFlush is the number of delayed messages after which their output is written.
const delayedPerFlush = 1000

// publishDue publishes the messages that are due at now. It releases d.turn, or passes it to the lane.
func (d *delayed) publishDue(b *Batch, now int64) {
	e := d.e
	where := publishNow
	for n := 1; d.options.Load() != nil && !e.durable.isOverrun() && !e.closing.Load() && e.cluster.mayUseDelayed(); n++ {
		isAhead := e.links.pace.isAhead() // one value for both steps, so that no message overtakes a paced one
		x, ok := d.popDue(now, isAhead)
		if !ok {
			break
		}
		en := b.lookupString(x.m.Topic)
		local := b.placeLocally(en)
		if isAhead && en.remote > 0 {
			x.isPaced = true
			d.giveBack(x)
			continue
		}
		if where = local; where != publishNow {
			d.giveBack(x)
			break
		}
		receipt := b.beginReceipt(delayedReceipt, x.m.Number.Load(), Fence{})
		m := *e.withCurrentAge(&x.m.Message)
		message.FlagsOf(&m).MustRetain = m.Retain && m.QoS > 0 // Delay has checked the retainer's limits
		_, err := b.inject(&m, true)
		if errors.Is(err, packet.ServerUnavailable) { // no publisher can send it again
			b.endReceipt(receipt)
			d.retryAt.Store(now + delayedRetryWait)
			d.giveBack(x)
			break
		}
		if err != nil {
			if suppressed, ok := mayLog(&e.delayedFailedLog, e.clock.Load()); ok {
				e.log.Warn("delayed message not published", "topic", x.m.Topic, "err", err, loglimit.Key, suppressed)
			}
		}
		d.end(x)
		b.endReceipt(receipt)
		if n%delayedPerFlush == 0 {
			b.writeTouched()
		}
	}
	if where != inLane || !b.postpone(inLane, func(b *Batch) { d.publishDue(b, now) }) {
		d.turn.Unlock()
	}
}

// end removes a popped message from the store. It is called after the message was published, so a crash in
// between cannot lose the message.
func (d *delayed) end(x delayedMessage) {
	du := &d.e.durable
	if du.store == nil {
		return
	}
	d.mu.Lock()
	du.store.EndDelayed(x.m.Number.Load())
	d.publishing = nil
	d.mu.Unlock()
	du.dropUse(x.m)
}

// pop removes and returns the first message if it is due.
func (d *delayed) pop(now int64) (delayedMessage, bool) { return d.popDue(now, false) }

// popDue is pop, and can leave out the paced messages.
func (d *delayed) popDue(now int64, skipsPaced bool) (delayedMessage, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	h := d.first()
	if skipsPaced {
		h = &d.waiting
	}
	if len(*h) == 0 || (*h)[0].due > now {
		return delayedMessage{}, false
	}
	x := heap.Pop(h).(delayedMessage)
	d.publishing = &x
	d.ledger.add(x.owner(), x.m.Topic, amountOf(&x.m.Message).negated())
	d.updateNext()
	return x, true
}

// giveBack undoes pop.
func (d *delayed) giveBack(x delayedMessage) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.publishing = nil
	d.push(x)
}

// rewrite restages the delayed messages that were staged at or before the given position.
func (d *delayed) rewrite(b *Batch, before Position) {
	du := &b.e.durable
	d.mu.Lock()
	defer d.mu.Unlock()
	again := func(x delayedMessage) {
		if Position(x.m.StoredAt.Load()) <= before {
			b.e.putMessage(b, x.m, false)
			due := b.e.onCurrentClock(&x.m.Message).At.UnixNano() + x.currentDue() - x.m.Received()
			b.stage(du.store.PutDelayed(x.m.Number.Load(), due))
		}
	}
	for _, x := range d.all() {
		again(x)
	}
	if d.publishing != nil {
		again(*d.publishing)
	}
}

// DelayedMessage is a message that waits for its publication. The caller must not modify Message.
type DelayedMessage struct {
	Due     time.Time
	Message *Message
}

// DelayedQuery selects delayed messages. An empty field selects all.
type DelayedQuery struct {
	Filter   string // a topic filter for the topic on which they will be published
	ClientID string // their publisher
}

func (q DelayedQuery) check() error {
	if q.Filter != "" && !topic.ValidFilter(q.Filter) {
		return ErrBadTopic
	}
	return nil
}

func (q DelayedQuery) matches(x delayedMessage) bool {
	return (q.ClientID == "" || x.m.From == q.ClientID) && (q.Filter == "" || topic.Match(q.Filter, x.m.Topic))
}

// DelayedMessages returns up to limit of the waiting messages that match q, earliest first, and the number of all that do. The error
// is [ErrBadTopic].
func (e *Engine) DelayedMessages(q DelayedQuery, limit int) (rows []DelayedMessage, total int, err error) {
	if err := q.check(); err != nil {
		return nil, 0, err
	}
	found := slices.DeleteFunc(e.delayed.list(), func(x delayedMessage) bool { return !q.matches(x) })
	total = len(found)
	for heap.Init(&found); len(found) > 0 && len(rows) < limit; {
		x := heap.Pop(&found).(delayedMessage)
		rows = append(rows, DelayedMessage{e.timeline.Time(x.due), &x.m.Message})
	}
	return rows, total, nil
}

// list returns the waiting messages in no order.
func (d *delayed) list() delayedHeap {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.all()
}

// DeleteDelayed deletes the waiting messages that match q, waits until that is persisted, and returns their number. It also works
// in a full store. The error is [ErrBadTopic], or says why the deletion may not survive a restart.
func (e *Engine) DeleteDelayed(ctx context.Context, q DelayedQuery) (deleted int, err error) {
	if err := q.check(); err != nil {
		return 0, err
	}
	if deleted = e.delayed.deleteIf(q.matches); deleted == 0 || e.durable.store == nil {
		return deleted, nil
	}
	return deleted, e.await(ctx, e.durable.store.Staged())
}

// deleteIf stages the removal of the waiting messages for which unwanted returns true, and returns their number.
func (d *delayed) deleteIf(unwanted func(delayedMessage) bool) int {
	du := &d.e.durable
	d.mu.Lock()
	defer d.mu.Unlock()
	before := d.count()
	remove := func(x delayedMessage) bool {
		if !unwanted(x) {
			return false
		}
		d.ledger.add(x.owner(), x.m.Topic, amountOf(&x.m.Message).negated())
		if du.store != nil {
			du.store.EndDelayed(x.m.Number.Load())
			du.dropUse(x.m)
		}
		return true
	}
	for _, h := range []*delayedHeap{&d.waiting, &d.paced} {
		*h = slices.DeleteFunc(*h, remove)
		heap.Init(h)
	}
	d.updateNext()
	return before - d.count()
}

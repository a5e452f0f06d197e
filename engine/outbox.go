package engine

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// outboxPrefix starts the client ID of every outbox. It starts with LinkPrefix, which clients may not use.
const outboxPrefix = LinkPrefix + "outbox/"

// MaxOutboxWindow is the maximum number of unacknowledged deliveries of an outbox.
const MaxOutboxWindow = 4096

// Outbox is a persistent queue of messages for an external system, such as a web hook or a bridge. It is an internal
// session: persisted like a client's session, but not listed, not reported to hooks, and never moved to another node.
// As in every session, QoS 0 messages are queued in memory only. Its methods are safe for concurrent use.
//
// [Outbox.Put] and [Outbox.Collect] add messages. The consumer is a client of package inproc that dials
// [Outbox.Listener] and sends [Outbox.Hello]. It may also publish, without access checks, and does not receive its own
// messages. Alternatively, a consumer calls [Outbox.Read] and [Outbox.Delete].
type Outbox struct {
	s        *Session
	listener *Listener
	control  *shareGroup // identifies the outbox on links
	receiver Receiver    // NumReceivers if its deliveries are not timed
	group    string      // among the holders of space
	via      *Session    // link session of the node set by PassOn, or nil; guarded by Session.mu
	note     string      // see SetNote; guarded by Session.mu
	backlog  backlog     // guarded by Session.mu
	pageable bool        // see AllowPaging; guarded by Session.mu
	read     uint64      // the highest sequence number that Read has returned; guarded by Session.mu

	arrived  chan struct{}                // signals Read that a message was added; capacity 1
	keep     atomic.Pointer[OutboxKeeper] // see KeepAdopted
	declines atomic.Pointer[OutboxFilter] // see Decline
	stays    atomic.Bool                  // PassOn has been told that the consumer is on this node
	keepsAll atomic.Bool                  // see KeepAll

	findTopic atomic.Pointer[func(*Message) string] // see NameTopics
}

// OutboxInfo describes an outbox.
type OutboxInfo struct {
	Len     int       // queued and unacknowledged messages
	Bytes   int64     // size of the queued messages
	Oldest  time.Time // when the oldest message was published; zero if there is none
	Dropped int64     // messages dropped at the limits since the engine was created
	// Discarded is the number of messages that have expired, or were dropped for another reason than a limit of the queue.
	Discarded int64
	// Releases is the number of the consumer's QoS 2 messages that await PUBREL.
	Releases int
	// Open is the number of deliveries to the consumer whose handshake is not complete.
	Open int
}

// Outbox returns the named outbox, creating it if necessary. An outbox is unbounded until [Outbox.Limit] is called.
func (e *Engine) Outbox(name string) *Outbox {
	b := e.borrowBatch()
	defer b.release()
	return e.outbox(b, name)
}

func (e *Engine) outbox(b *Batch, name string) *Outbox {
	for {
		if o := e.FindOutbox(name); o != nil {
			return o
		}
		x := StoredSession{ClientID: outboxPrefix + name, CreatedAt: b.wall(), Expiry: packet.SessionNeverExpires}
		if s, err := e.install(b, &sessionSeed{StoredSession: x}, func() error { return nil }); err == nil { // otherwise it exists now
			return s.outbox
		}
	}
}

// newOutbox returns the outbox of the new session s.
func newOutbox(s *Session, zone *zoneRef, note string) *Outbox {
	o := &Outbox{s: s, note: note, arrived: make(chan struct{}, 1)}
	o.control = controlGroup(linkproto.ToOutbox.Name(o.Name()))
	o.receiver = receiverOfOutbox(o.Name())
	o.group = HolderConnector + " " + strings.TrimPrefix(o.Name(), DeadLetterPrefix)
	o.listener = &Listener{e: s.e, outbox: o, shutdown: map[string]int64{}}
	o.listener.opts.Store(&listenerState{ListenerOptions{Name: o.Name(), Protocol: "mqtt:outbox"}, zone})
	return o
}

// Outboxes returns all outboxes, including restored ones, sorted by name.
func (e *Engine) Outboxes() (all []*Outbox) {
	for _, s := range e.sessions.list(kindOutbox, outboxPrefix) {
		all = append(all, s.outbox)
	}
	return all
}

// FindOutbox returns the named outbox, or nil if it does not exist.
func (e *Engine) FindOutbox(name string) *Outbox {
	if s := e.sessions.get(outboxPrefix + name); s != nil {
		return s.outbox
	}
	return nil
}

// Name returns the outbox's name.
func (o *Outbox) Name() string { return strings.TrimPrefix(o.s.clientID, outboxPrefix) }

// ClientID returns the Message.From of the messages that the outbox's consumer publishes.
func (o *Outbox) ClientID() string { return o.s.clientID }

// Listener returns the listener to which the consumer connects. A new connection replaces the previous one.
func (o *Outbox) Listener() *Listener { return o.listener }

// Hello returns the consumer's CONNECT packet, for a window of the given number of unacknowledged deliveries. The
// engine never pauses reading from the consumer, because two bridged brokers that each wait for the other to read would
// deadlock.
func (o *Outbox) Hello(window int) *packet.Connect {
	return &packet.Connect{
		Version: packet.V5, ClientID: o.s.clientID, SessionExpiry: packet.SessionNeverExpires,
		ReceiveMaximum: uint16(min(max(window, 1), MaxOutboxWindow)),
	}
}

// Limit sets the maximum number and total size of queued messages. 0 means no limit, and bytes may be
// DefaultQueueBytes. At a limit the oldest message is dropped, QoS 0 messages first.
func (o *Outbox) Limit(messages int, bytes int64) {
	o.s.view(func(sessionView) {
		z := *o.s.policy()
		z.MaxQueueLen, z.MaxQueueBytes, z.MaxQueueBytes64 = max(messages, 0), clampToInt(bytes), bytes
		o.s.zone.Load().value.Store(&z)
	})
}

// AllowPaging lets the outbox's messages move to disk; see Options.QueueMemory. [Outbox.Delete] then reaches only those that
// [Outbox.Read] has returned.
func (o *Outbox) AllowPaging() {
	o.s.view(func(sessionView) { o.pageable = true })
}

// fallbackOutboxBytes limits an outbox with DefaultQueueBytes that cannot grow on disk.
const fallbackOutboxBytes = 256 << 20

// DefaultMaxBytes returns what DefaultQueueBytes means for an outbox that allows paging: [Outbox.FairShare], or 256 MiB
// while queues stay in memory.
func (o *Outbox) DefaultMaxBytes() int64 {
	if o.s.e.pager.budget.Load() == 0 {
		return fallbackOutboxBytes
	}
	return o.FairShare()
}

// FairShare returns the size of the queue at which the outbox has reached its share of the store. It falls as others fill the store.
func (o *Outbox) FairShare() int64 {
	if x := o.s.bound.Load(); x != nil && x.stoppedAt > 0 {
		return x.stoppedAt
	}
	e := o.s.e
	alone := cmp.Or(e.usableDisk()/4*3, math.MaxInt64/2) // where fair.Stop stops a single holder
	return max(min(alone, e.space.limitsOf(o.group).Disk.Level), 1)
}

// KeepAll says that the producer compares the queue with [Outbox.FairShare] itself, so that the outbox must not drop messages there.
func (o *Outbox) KeepAll(on bool) { o.keepsAll.Store(on) }

// signal wakes a call of Read.
func (o *Outbox) signal() {
	select {
	case o.arrived <- struct{}{}:
	default: // a signal is already pending
	}
}

// HasRoomFor is [Outbox.HasRoom] for a message with the given topic and payload size.
func (o *Outbox) HasRoomFor(name string, size int) (yes bool) {
	o.s.view(func(v sessionView) { yes = v.hasRoomFor(message.Size(&Message{Topic: name}) + size) })
	return yes
}

// HasRoom reports whether m can be added without dropping a message.
func (o *Outbox) HasRoom(m *Message) (yes bool) {
	o.s.view(func(v sessionView) { yes = v.hasRoomFor(message.Size(m)) })
	return yes
}

// SetWindow limits the unacknowledged deliveries below the window of [Outbox.Hello]. It may be called while the consumer
// is connected. Deliveries that have been made are not withdrawn.
func (o *Outbox) SetWindow(n int) {
	s := o.s
	b := s.e.borrowBatch()
	defer b.release()
	s.edit(b, func(q sessionEdit) {
		z := *s.policy()
		z.MaxInflight = min(max(n, 1), MaxOutboxWindow)
		s.zone.Load().value.Store(&z)
		q.pump()
	})
}

// Note returns the text of the last call to [Outbox.SetNote].
func (o *Outbox) Note() (text string) {
	o.s.view(func(sessionView) { text = o.note })
	return text
}

// SetNote persists a short text with the outbox, for state that its consumer needs after a restart. It does not wait for
// the store.
func (o *Outbox) SetNote(text string) {
	b := o.s.e.borrowBatch()
	defer b.release()
	o.s.update(b, func(r recordEdit) {
		o.note = text
		r.save()
	})
}

// Put adds a message to the outbox without publishing it. It does not block, and hooks may call it. cause is nil or the
// message that a Publish or Accepted hook is handling; the publisher of cause is then acknowledged only after m is
// persisted. The error wraps [ErrBadTopic], [ErrClosed], or [ErrStore] if the store is failing or memory is under
// pressure.
func (o *Outbox) Put(m, cause *Message) error { return o.put(m, cause, false) }

// Transfer is Put for a message that the caller then removes from another outbox. It preserves m.At, and is not
// rejected under memory pressure.
func (o *Outbox) Transfer(m *Message) error { return o.put(m, nil, true) }

func (o *Outbox) put(m, cause *Message, transfer bool) error {
	e := o.s.e
	if !topic.ValidName(m.Topic) || !m.QoS.Valid() {
		return ErrBadTopic
	}
	if store := e.durable.store; store != nil {
		if err := store.Err(); err != nil {
			return fmt.Errorf("%w: %w", ErrStore, err)
		}
	}
	if !transfer && o.lacksMemory() {
		e.count(MemoryRejected)
		return fmt.Errorf("%w: %s", ErrStore, limitMemory)
	}
	b := e.borrowBatch()
	defer b.release()
	b.reply = replyWait{}
	b.msg = *m
	if transfer {
		b.adoptReceived(&b.msg)
	} else {
		b.setReceived(&b.msg)
	}
	k := &b.fanout
	k.begin(b, &b.msg, false)
	defer k.end()
	if !o.s.collect(b, k, m.QoS) {
		return ErrClosed
	}
	if cause != nil {
		state := message.StateOf(cause)
		state.Staged = max(state.Staged, b.reply.staged)
	}
	return nil
}

// Collect replaces the outbox's topic filters, which persist across restarts. Each matching message that is published
// on this node is added once, with its QoS and RETAIN flag. If retained is set, the current retained messages are added
// too. The error wraps [ErrBadTopic] or [ErrStore].
func (o *Outbox) Collect(filters []string, retained bool) error {
	if slices.ContainsFunc(filters, func(f string) bool { return !topic.ValidFilter(f) }) {
		return ErrBadTopic
	}
	s, e := o.s, o.s.e
	b := e.borrowBatch()
	defer b.release()
	wanted := make(map[string]bool, len(filters))
	for _, f := range filters {
		x := Subscription{Filter: topic.LocalPrefix + f, QoS: 2, NoLocal: true, RetainAsPublished: true}
		if !retained {
			x.RetainHandling = packet.RetainSendNever
		}
		if _, code := e.addSub(b, s, x); code.Failed() {
			return fmt.Errorf("%w: %w", ErrStore, code)
		}
		wanted[x.Filter] = true
	}
	for _, u := range s.listSubs() {
		if !wanted[u.name] {
			s.cutSub(b, u.name)
		}
	}
	s.feed(b)
	return nil
}

// An OutboxFilter selects messages. It must be quick, and must not call the engine.
type OutboxFilter func(topic string, qos packet.QoS) bool

// Decline makes the outbox drop the messages that f selects, when they are published or arrive from another node. They are counted, with
// [LossByOutage]. With nil, the outbox takes all messages again.
func (o *Outbox) Decline(f OutboxFilter) { o.declines.Store(&f) }

// Declines reports whether the filter of [Outbox.Decline] selects a message.
func (o *Outbox) Declines(name string, qos packet.QoS) bool {
	f := o.declines.Load()
	return f != nil && *f != nil && (*f)(name, qos)
}

// dropIfDeclined is Declines for a real message, which it counts.
func (o *Outbox) dropIfDeclined(name string, qos packet.QoS) bool {
	declines := o.Declines(name, qos)
	if declines {
		o.CountDiscarded(name, LossByOutage, 1)
	}
	return declines
}

// Discard drops the queued messages in memory that f selects, and returns their number.
func (o *Outbox) Discard(f OutboxFilter) (n int) {
	b := o.s.e.borrowBatch()
	defer b.release()
	o.s.edit(b, func(q sessionEdit) { n = q.discard(func(sl *slot) bool { return f(sl.Msg.Topic, sl.QoS) }) })
	return n
}

// Info describes the outbox.
func (o *Outbox) Info() (i OutboxInfo) {
	e := o.s.e
	o.s.view(func(v sessionView) {
		st := v.status()
		i = OutboxInfo{Len: st.queued + st.inflight, Bytes: st.bytes, Dropped: st.dropped, Releases: st.releases, Open: st.inflight}
		for sl := range v.front {
			i.Oldest = e.onCurrentClock(&sl.Msg.Message).At
			return
		}
		if st.queued > 0 {
			i.Oldest = e.timeline.Time(v.oldest())
		}
	})
	i.Discarded = e.hostEngine().connectorLosses.of(o.Name()).Load()
	return i
}

// SpareID returns a packet identifier that no delivery uses now or will use soon. A consumer that reuses the outbox's
// identifiers toward a remote broker needs one for SUBSCRIBE [MQTT-2.2.1-3].
func (o *Outbox) SpareID() (id uint16) {
	o.s.view(func(v sessionView) { id = v.spareID() })
	return id
}

// AwaitsRelease reports whether the consumer has published a QoS 2 message with this packet identifier, and has not yet
// sent its PUBREL.
func (o *Outbox) AwaitsRelease(id uint16) (yes bool) {
	o.s.view(func(v sessionView) { yes = v.awaitsRelease(id) })
	return yes
}

// ForgetReleases discards the consumer's QoS 2 messages that await PUBREL. Call it when the remote broker has lost its
// session and will reuse their packet identifiers. The next CONNACK waits until this change is persisted.
func (o *Outbox) ForgetReleases() {
	o.s.edit(nil, func(q sessionEdit) {
		for _, id := range q.releases() {
			q.endRelease(id)
		}
	})
}

// Purge drops all messages and returns their number. It does nothing while the consumer is connected.
func (o *Outbox) Purge() (n int) {
	s := o.s
	b := s.e.borrowBatch()
	s.edit(b, func(q sessionEdit) {
		if s.conn.Load() == nil {
			n = q.discardPages()
		}
	})
	b.release()
	return n + o.remove(func(q sessionEdit) int { return q.removeFirst(removeChunk, func(*slot) bool { return true }) })
}

// removeChunk is the number of deliveries that remove handles per acquisition of the session's lock.
const removeChunk = 256

// remove calls step until it removes less than removeChunk deliveries, or as many have gone as the outbox has now. It returns their
// number.
func (o *Outbox) remove(step func(sessionEdit) int) (n int) {
	for most, last := o.Info().Len, removeChunk; last == removeChunk && n < most; n += last {
		b := o.s.e.borrowBatch()
		o.s.edit(b, func(q sessionEdit) { last = step(q) })
		b.fireHooks()
		b.release()
	}
	return n
}

// ofClient reports whether c belongs to a client, and not to another node or an outbox.
func (c *Conn) ofClient() bool { return c.link == nil && c.l.outbox == nil }

// mayUseSession reports whether c is the right kind of connection for the session with the given client ID.
func (c *Conn) mayUseSession(id string, cleanStart bool) bool {
	if o := c.l.outbox; o != nil {
		return id == o.s.clientID && !cleanStart && c.expiry == packet.SessionNeverExpires
	}
	return isLinkID(id) == (c.link != nil)
}

// OutboxEntry is a message in an outbox.
type OutboxEntry struct {
	Seq uint64 // identifies the entry within its outbox; 0 for a message that is not persisted
	Message
}

// entry returns a delivery as an entry that shares its payload and properties.
func (o *Outbox) entry(sl *slot) OutboxEntry {
	m := o.s.e.onCurrentClock(&sl.Msg.Message)
	return OutboxEntry{sl.Seq, Message{
		Topic: m.Topic, Payload: m.Payload, Properties: m.Properties, QoS: sl.QoS, Retain: sl.Flags&queue.Retain != 0,
		From: m.From, Username: m.Username, HasUsername: m.HasUsername, Inside: m.Inside,
		At: m.At, HasExpiry: m.HasExpiry, Expiry: m.Expiry,
	}}
}

// Scan calls visit for each message, oldest first, until it returns false. sent reports that the message awaits the
// consumer's acknowledgement. The outbox may be locked meanwhile, so visit must be quick and must not call the engine. The
// entry's slices are valid only during the call. Scan waits for the disk if it reaches a page, and ends at one that cannot
// be read.
func (o *Outbox) Scan(visit func(x OutboxEntry, sent bool) bool) {
	s := o.s
	var q queueCopy
	var unpin func()
	s.view(func(v sessionView) {
		visited := 0
		for sl := range v.front {
			if !visit(o.entry(sl), sl.State != queue.Queued) {
				return
			}
			if sl.State == queue.Queued {
				visited++
			}
		}
		if st := v.status(); st.paged > 0 {
			unpin, q = s.e.pager.pin(), v.copyQueued(visited, st.queued)
		}
	})
	if unpin == nil {
		return
	}
	defer unpin()
	defer unrefAll(q.slots)
	if err := q.each(s.e.ctx, s.e, func(sl *slot, _ bool) bool { return visit(o.entry(sl), false) }); err != nil {
		s.e.pager.fail("cannot list queued messages", err)
	}
}

// Unacknowledged returns a copy of the message that the consumer has received with the given packet identifier, or nil.
func (o *Outbox) Unacknowledged(id uint16) (m *Message) {
	o.s.view(func(v sessionView) {
		if sl := v.inflight(id); sl != nil {
			x := o.entry(sl)
			m = x.Clone()
		}
	})
	return m
}

// Read returns copies of the oldest messages, and waits if there are none. It returns at most limit messages, and adds
// no more once they have maxBytes. They stay in the outbox until [Outbox.Delete] is called.
//
// Read is for an outbox that holds only QoS 2 messages and has no connected consumer. It returns a message only after its
// publication is committed, so a crash cannot undo what the caller has seen.
func (o *Outbox) Read(ctx context.Context, limit, maxBytes int) ([]OutboxEntry, error) {
	e := o.s.e
	if e.durable.store == nil {
		return nil, fmt.Errorf("%w: the engine has no store", ErrStore)
	}
	for {
		entries, uncommitted := o.readCommitted(limit, maxBytes)
		switch {
		case len(entries) > 0:
			return entries, nil
		case uncommitted:
			if err := o.Sync(ctx); err != nil {
				return nil, err
			}
		default:
			select {
			case <-o.arrived:
			case <-e.stopped:
				return nil, errHalted
			case <-ctx.Done():
			}
		}
		if err := ctx.Err(); err != nil {
			return nil, err
		}
	}
}

// readCommitted is Read without waiting. uncommitted reports that it stopped at a message that is not ready.
func (o *Outbox) readCommitted(limit, maxBytes int) (entries []OutboxEntry, uncommitted bool) {
	s := o.s
	b := s.e.borrowBatch()
	defer b.release()
	var held []*refMessage
	var revoked []uint64
	size := 0
	s.edit(b, func(q sessionEdit) {
		for sl := range q.front {
			if len(entries) == limit || size >= maxBytes {
				break
			}
			if uncommitted = q.awaitsCommit(sl); uncommitted {
				break
			}
			if !sl.Msg.Decide(message.Delivered) {
				revoked = append(revoked, sl.Seq)
				continue
			}
			entries, held = append(entries, o.entry(sl)), append(held, sl.Msg.Ref())
			size, o.read = size+len(sl.Msg.Payload)+len(sl.Msg.Properties), max(o.read, sl.Seq)
		}
		if len(entries) < limit && size < maxBytes && !uncommitted {
			q.requestPage()
		} else {
			q.readAhead()
		}
	})
	o.Delete(revoked...)
	buf := make([]byte, 0, size) // filled without the lock, which publishers need
	own := func(p []byte) []byte {
		buf = append(buf, p...)
		return slices.Clip(buf[len(buf)-len(p):])
	}
	for i, m := range held {
		entries[i].Payload, entries[i].Properties = own(m.Payload), own(m.Properties)
		m.Unref()
	}
	return entries, uncommitted
}

// Delete removes the entries with the given sequence numbers, which must ascend, and returns how many existed. It does
// nothing while a consumer is connected. It does not wait for the store.
func (o *Outbox) Delete(seqs ...uint64) (n int) { return o.delete(seqs, false) }

// Complete is Delete for entries that have been delivered, and records how long that took.
func (o *Outbox) Complete(seqs ...uint64) (n int) { return o.delete(seqs, true) }

func (o *Outbox) delete(seqs []uint64, isDelivered bool) (n int) {
	if len(seqs) == 0 {
		return 0
	}
	s := o.s
	b := s.e.borrowBatch()
	defer b.release()
	// The entries are usually the oldest, which can be removed without a pass over the queue.
	oldest := func(sl *slot) bool {
		for len(seqs) > 0 && seqs[0] < sl.Seq { // evicted in the meantime
			seqs = seqs[1:]
		}
		if len(seqs) == 0 || seqs[0] != sl.Seq {
			return false
		}
		if seqs, n = seqs[1:], n+1; isDelivered {
			b.timeDelivery(s, sl)
		}
		return true
	}
	s.edit(b, func(q sessionEdit) {
		q.removeFirst(math.MaxInt, oldest)
		if len(seqs) > 0 && s.conn.Load() == nil {
			n += q.discard(func(sl *slot) bool {
				_, found := slices.BinarySearch(seqs, sl.Seq)
				if found && isDelivered {
					b.timeDelivery(s, sl)
				}
				return found
			})
		}
	})
	return n
}

// Sync waits until the store has committed all earlier changes.
func (o *Outbox) Sync(ctx context.Context) error {
	store := o.s.e.durable.store
	if store == nil {
		return nil
	}
	if err := o.s.e.await(ctx, store.Staged()); err != nil {
		return fmt.Errorf("wait for the message store: %w", err)
	}
	return nil
}

package engine

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// Sessions and messages that were imported from another broker are marked with reserved zone and publisher names. The
// store and the links carry these names anyway.
const (
	// importedZone is the zone of an imported session until its client connects. It mirrors the default zone.
	importedZone = LinkPrefix + "awaited"
	// fromImport and fromHandover are the Message.From of messages that ImportSession and a Handover have queued.
	fromImport   = LinkPrefix + "import"
	fromHandover = LinkPrefix + "handover"
	// fromTakeover marks the messages of a long paced import. They enter a queue whatever its limits are, and are then ordinary messages,
	// because only those can move to disk.
	fromTakeover = LinkPrefix + "takeover"
)

func isImported(m *Message) bool { return m.From == fromImport || m.From == fromHandover }

func (s *Session) isImportedOnly() bool { return s.zone.Load().name == importedZone }

// ImportedSession is a persistent session from another broker.
type ImportedSession struct {
	ClientID, Username string
	Ends               time.Time // when it expires unless its client connects; zero means never
	Subscriptions      []Subscription
	Parts              map[string]Parts // of the subscriptions with wide filters, by their names
	Queue              []*Message       // oldest first, each with the QoS and the RETAIN flag of its delivery
	// IsPaced moves a long Queue to disk while it is being added, so that it need not fit into memory. The client must be unable to
	// connect meanwhile. After an error, the session may have the beginning of Queue, and another call adds the rest.
	IsPaced bool
}

const (
	minPagedImport  = 64 << 10 // the size from which a paced queue may move to disk
	importStepBytes = 1 << 20  // how much of a paced queue is added at a time
	// importMemoryWait is how long a paced import waits for the end of memory pressure.
	importMemoryWait = 15 * time.Second
	importPause      = 5 * time.Millisecond
)

// Imported is the result of [Engine.ImportSession].
type Imported struct {
	// InUse means that nothing was changed, because the client has connected already or another node has its session.
	InUse bool
	// Subscriptions and Queued count the given subscriptions and messages that the session now has.
	Subscriptions, Queued int
}

// ImportSession creates an offline session, or adds to an imported session whose client has not connected yet. Messages
// that an earlier call has queued are not queued again. Access rules and queue limits do not apply, and no retained
// messages are delivered. Invalid input changes nothing, and neither does a session with queued messages under memory
// pressure, which fails with [ErrNoMemory]. Call [Engine.Sync] to wait until the session is persisted.
func (e *Engine) ImportSession(ctx context.Context, x ImportedSession) (done Imported, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("import session %.80q: %w", x.ClientID, err)
		}
	}()
	if err := x.validate(); err != nil {
		return done, err
	}
	if t := cmp.Or(e.tenants.resembled(x.ClientID), e.tenants.resembled(x.Username)); t != nil {
		return done, fmt.Errorf("%w: the prefix %q belongs to a tenant", packet.ClientIdentifierNotValid, t.prefix)
	}
	if err := e.awaitImportMemory(ctx, &x); err != nil {
		return done, err
	}
	s, err := e.importedSession(ctx, &x)
	if s == nil || !s.isImportedOnly() {
		return Imported{InUse: err == nil}, err
	}
	b := e.borrowBatch()
	defer b.release()
	for _, u := range x.Subscriptions {
		parts := x.Parts[u.Name()]
		u.Share, u.Filter, _, _ = topic.ParseShare(u.Name())
		u.RetainHandling = packet.RetainSendNever
		added := newSub(s, u)
		added.storeParts(parts)
		if _, code := added.s.subscribe(b, nil, added, nil); !code.Failed() {
			done.Subscriptions++
		}
	}
	e.sessions.indexSubs(s)
	done.InUse, err = e.importQueue(ctx, b, s, &x)
	if err == nil && !done.InUse {
		done.Queued = len(x.Queue)
	}
	return done, err
}

// awaitImportMemory returns an error if the queue of x cannot grow for lack of memory.
func (e *Engine) awaitImportMemory(ctx context.Context, x *ImportedSession) error {
	for began := time.Now(); len(x.Queue) > 0 && e.memoryPressure() != MemoryNormal; {
		if !x.IsPaced || time.Since(began) > importMemoryWait || !periodic.Sleep(ctx, importPause) {
			return e.rejectAt(limitMemory)
		}
	}
	return nil
}

func (x *ImportedSession) validate() error {
	if x.ClientID == "" || isLinkID(x.ClientID) || !packet.ValidText(x.ClientID) || len(x.Username) > packet.MaxString {
		return packet.ClientIdentifierNotValid
	}
	for _, u := range x.Subscriptions {
		_, filter, _, ok := topic.ParseShare(u.Name())
		bare, _ := topic.CutLocal(filter)
		if !ok || !packet.ValidText(u.Name()) || !topic.ValidFilter(bare) || !u.QoS.Valid() || u.ID > packet.MaxSubscriptionID || !x.Parts[u.Name()].IsValid() {
			return fmt.Errorf("subscription %.80q: %w", u.Name(), ErrBadTopic)
		}
	}
	return validateQueue(x.Queue)
}

// validateQueue accepts only messages that a client could have published.
func validateQueue(queue []*Message) error {
	for _, m := range queue {
		if !topic.ValidName(m.Topic) || !packet.ValidText(m.Topic) || !m.QoS.Valid() {
			return fmt.Errorf("message on %.80q: %w", m.Topic, ErrBadTopic)
		}
		const framing = 32
		if message.Size(m)+framing > packet.MaxRemaining {
			return fmt.Errorf("message on %.80q: %w", m.Topic, packet.PacketTooLarge)
		}
		if !packet.Properties(m.Properties).Valid() {
			return fmt.Errorf("properties of a message on %.80q: %w", m.Topic, packet.MalformedPacket)
		}
	}
	return nil
}

var errNoRegistry = errors.New("a node that may have the session is down; retry when it is up")

// importedSession finds or creates the session for x. It returns nil if another node has the session, so that its
// client is not disturbed.
func (e *Engine) importedSession(ctx context.Context, x *ImportedSession) (*Session, error) {
	h := e.homes.registry()
	if h == nil || e.sessionOf(x.ClientID) != nil {
		return e.ensureSession(x, Fence{})
	}
	return e.homes.claimImported(ctx, h, x)
}

// ensureSession returns the client's session, creating an imported one if necessary. It settles a nonzero claim.
func (e *Engine) ensureSession(x *ImportedSession, claim Fence) (*Session, error) {
	b := e.borrowBatch()
	defer b.release()
	s, err := e.findOrCreateImported(b, x, claim)
	e.homes.settle(x.ClientID, claim, s, err == nil)
	return s, err
}

func (e *Engine) findOrCreateImported(b *Batch, x *ImportedSession, claim Fence) (*Session, error) {
	seed := &sessionSeed{zone: e.zones.get(importedZone),
		ClientID: x.ClientID, Username: x.Username, HasUsername: x.Username != "", CreatedAt: b.wall(), Expiry: packet.SessionNeverExpires,
		Fence: claim,
	}
	if !x.Ends.IsZero() {
		const century = 100 * 365 * 24 * time.Hour
		seed.expireAt = b.now + int64(min(max(x.Ends.Sub(e.timeline.Time(b.now)), time.Second), century))
	}
	admit := func() error {
		switch store := e.durable.store; {
		case e.closing.Load() || e.draining.Load():
			return ErrClosed
		case e.sessions.isAtLimit():
			return ErrQuota
		case store != nil && store.Err() != nil:
			return ErrStore
		case e.homes.isClaimLost(x.ClientID, claim):
			return errClaimLost
		}
		return nil
	}
	for {
		s := e.sessions.updateCurrent(b, x.ClientID, func(s *Session, r recordEdit) {
			r.setFence(claim)
			if s.isImportedOnly() {
				r.setExpireAt(seed.expireAt)
			}
			r.save()
		})
		if s != nil {
			return s, nil
		}
		if s, err := e.install(b, seed, admit); !errors.Is(err, ErrExists) {
			return s, err
		}
	}
}

// content is a hash of a message's topic and payload.
type content [sha256.Size]byte

func contentOf(m *Message) content {
	h := sha256.New()
	h.Write([]byte(m.Topic + "\x00"))
	h.Write(m.Payload)
	return content(h.Sum(nil))
}

// importQueue queues the messages of x that an earlier import has not queued already. inUse reports that the client has connected.
func (e *Engine) importQueue(ctx context.Context, b *Batch, s *Session, x *ImportedSession) (inUse bool, err error) {
	rest, err := s.withoutImported(ctx, x.Queue)
	if err != nil {
		return false, err
	}
	identified := slices.DeleteFunc(s.listSubs(), func(u *sub) bool { return u.ID == 0 })
	from := e.labelOf(x)
	for {
		round := e.pager.rounds.Load()
		b.reply.awaitsRound = false
		s.edit(b, func(q sessionEdit) {
			if inUse = q.hasEnded() || !s.isImportedOnly(); inUse || len(rest) == 0 {
				return
			}
			for size := 0; len(rest) > 0 && (size < importStepBytes || !x.IsPaced); rest = rest[1:] {
				s.queueImported(q, rest[0], from, identifiersFor(identified, rest[0].Topic))
				size += message.Size(rest[0])
			}
			if len(rest) == 0 && from == fromImport {
				q.renumber()
			}
		})
		b.fireHooks()
		if inUse || !x.IsPaced {
			return inUse, nil
		}
		isPagerBehind := b.reply.awaitsRound
		b.Flush()
		b.begin()
		for isPagerBehind && e.pager.rounds.Load() == round && periodic.Sleep(ctx, importPause) {
		}
		if len(rest) == 0 {
			return false, nil
		}
		if err := cmp.Or(e.Sync(ctx), ctx.Err(), e.awaitImportMemory(ctx, x)); err != nil {
			return false, err
		}
	}
}

// labelOf returns the Message.From for the queue of x. A Handover has to find its copies in memory.
func (e *Engine) labelOf(x *ImportedSession) string {
	size := 0
	for _, m := range x.Queue {
		size += message.Size(m)
	}
	if x.IsPaced && size >= minPagedImport && !e.HasPredecessor() {
		return fromTakeover
	}
	return fromImport
}

// withoutImported returns the messages that no earlier import has added to the queue of s, which may be on disk.
func (s *Session) withoutImported(ctx context.Context, queue []*Message) ([]*Message, error) {
	defer s.e.pager.pin()()
	var q queueCopy
	s.subMu.Lock()
	s.view(func(v sessionView) { q = v.copyQueued(0, math.MaxInt) })
	q.allowed = s.pageScreen()
	s.subMu.Unlock()
	defer unrefAll(q.slots)
	queued := map[content]int{}
	err := q.each(ctx, s.e, func(sl *slot, _ bool) bool {
		if sl.Msg.From == fromImport || sl.Msg.From == fromTakeover {
			queued[contentOf(&sl.Msg.Message)]++
		}
		return true
	})
	if err != nil || len(queued) == 0 {
		return queue, err
	}
	return slices.DeleteFunc(slices.Clone(queue), func(m *Message) bool {
		c := contentOf(m)
		queued[c]--
		return queued[c] >= 0
	}), nil
}

// identifiersFor returns the identifiers of the subscriptions that match a topic [MQTT-3.3.4-3] [MQTT-3.3.4-4].
func identifiersFor(identified []*sub, name string) (ids []uint32) {
	for _, u := range identified {
		if topic.Match(bareFilter(u.Filter), name) {
			ids = append(ids, u.ID)
		}
	}
	return ids
}

// queueImported queues a message from another broker, with the given subscription identifiers.
func (s *Session) queueImported(q sessionEdit, m *Message, from string, ids []uint32) {
	b := q.b
	b.msg = Message{
		Topic: m.Topic, Payload: m.Payload, QoS: m.QoS, Retain: m.Retain, Properties: m.Properties,
		HasExpiry: m.HasExpiry, Expiry: m.Expiry, At: m.At, From: from, Inside: true,
	}
	b.adoptReceived(&b.msg)
	k, z := &b.fanout, *s.policy()
	k.begin(b, &b.msg, true)
	defer k.end()
	sl := slot{QoS: m.QoS, Flags: queue.RetainFlag(m.Retain)}
	if len(ids) > 0 {
		sl.IDs = &ids
	}
	z.StoreQoS0 = true
	q.append(k, sl, &z)
}

// Sync waits until the store has committed every change made so far.
func (e *Engine) Sync(ctx context.Context) error {
	if e.durable.store == nil {
		return nil
	}
	return e.await(ctx, e.durable.store.Staged())
}

// PendingImports returns the sorted client IDs of the imported sessions whose clients have not connected yet.
func (e *Engine) PendingImports() (ids []string) {
	for some := e.sessions.chunkFrom(""); len(some) > 0; some = e.sessions.chunkFrom(some[len(some)-1].clientID + "\x00") {
		for _, s := range some {
			if s.isImportedOnly() {
				ids = append(ids, s.clientID)
			}
		}
	}
	return ids
}

// Predecessor describes the old broker during a migration. When a client connects, the engine can fetch the messages
// that the old broker has queued for it.
type Predecessor struct {
	// Take moves a client's queued messages from the old broker into h, while the client waits for its CONNACK. It may
	// block. It is called after a successful MQTT login if the client may have a persistent session on the old broker.
	// It is not called if the client ID was assigned by the engine, or if the login used enhanced authentication or a
	// name from a certificate.
	Take func(ctx context.Context, h *Handover) error
	// Strict rejects the client if Take fails. Otherwise the client connects with the messages taken so far.
	Strict bool
	// Link names the outbox that exchanges messages with the old broker under unchanged topics, or is "".
	Link string
}

// HandoverCounts counts the handovers since the engine was created.
type HandoverCounts struct{ Sessions, Messages, Failed int64 }

// handovers holds the state of a migration from a [Predecessor]. A client ID has at most one handover in progress. mu is a leaf lock
// that guards the set of those IDs.
type handovers struct {
	from                       atomic.Pointer[Predecessor]
	sessions, messages, failed atomic.Int64

	mu      sync.Mutex
	running map[string]bool // client IDs whose handover is in progress
}

func (h *handovers) isRunning(id string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.running[id]
}

// begin reports false if the client's handover is already in progress.
func (h *handovers) begin(id string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.running[id] {
		return false
	}
	if h.running == nil {
		h.running = map[string]bool{}
	}
	h.running[id] = true
	return true
}

func (h *handovers) end(id string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.running, id)
}

// SetPredecessor sets the old broker for clients that connect from now on. nil removes it.
func (e *Engine) SetPredecessor(p *Predecessor) { e.handovers.from.Store(p) }

// HasPredecessor reports whether a [Predecessor] is set.
func (e *Engine) HasPredecessor() bool { return e.handovers.from.Load() != nil }

// Handovers returns the counts of sessions and messages taken from the [Predecessor].
func (e *Engine) Handovers() HandoverCounts {
	h := &e.handovers
	return HandoverCounts{h.sessions.Load(), h.messages.Load(), h.failed.Load()}
}

// Handover transfers one client's queue from the [Predecessor] into its session on this node. Call Begin, then Add any
// number of times, then Finish. Messages that were added stay in the session even if a later step fails.
type Handover struct {
	// Hello is the client's CONNECT without its will. If CleanStart is set, the client does not want its old session.
	Hello packet.Connect

	e               *Engine
	request         claimRequest
	username        string
	mountpoint      string
	stripped        bool   // the predecessor has sent a topic without the mountpoint
	link            string // client ID of the predecessor's outbox
	s               *Session
	subs            []Subscription
	taken           map[content]int
	count           int
	unexpectedTopic bool     // a message matched none of subs
	releases        []uint16 // see Release
}

var errSessionGone = errors.New("the session ended or moved to another node during the handover")

// askPredecessor continues the login of an authenticated client, after a handover from the old broker if one applies.
func (c *Conn) askPredecessor(b *Batch, hs *handshake, from *Predecessor) Next {
	e, p, id, o := b.e, &hs.connect, hs.req.ClientID, c.l.options()
	if e.handovers.isRunning(id) { // the client retried, or the predecessor's address points to this node
		hs.why = "the session is still being transferred from the old broker"
		return c.refuse(b, packet.ServerUnavailable)
	}
	s := e.sessionOf(id)
	if o.ProtoName != "" || hs.assigned || p.AuthMethod != "" || hs.certName || isLinkID(id) ||
		p.CleanStart && c.expiry == 0 && (s == nil || !s.isImportedOnly()) {
		return c.findSession(b, hs)
	}
	h := &Handover{
		Hello: packet.Connect{
			Version: p.Version, ClientID: p.ClientID, CleanStart: p.CleanStart, SessionExpiry: p.SessionExpiry,
			Username: p.Username, HasUsername: p.HasUsername, Password: hs.req.Password, HasPassword: p.HasPassword,
		},
		e: e, request: c.newClaim(id, false, true), username: c.username, mountpoint: c.mountpoint,
		link: outboxPrefix + from.Link,
	}
	return c.runBlocking(nil, func(ctx context.Context) func(*Batch) Next {
		refused := !e.handovers.begin(id)
		if !refused {
			if err := from.Take(ctx, h); err != nil {
				e.handovers.failed.Add(1)
				refused = from.Strict
			}
			e.handovers.end(id)
		}
		return func(b *Batch) Next {
			if refused {
				hs.why = "the session could not be transferred from the old broker"
				return c.refuse(b, packet.ServerUnavailable)
			}
			hs.resubscribe, hs.releases = h.unexpectedTopic, h.releases
			return c.findSession(b, hs)
		}
	})
}

// handoverMoveWait limits how long a Handover waits for the session to finish moving to this node.
const handoverMoveWait = 10 * time.Second

// Begin starts the handover once the predecessor is known to have a session for the client. It creates the session on
// this node or moves it here, and returns its topic filters. If the client has a mountpoint, each filter is returned
// with and without it, because the predecessor's listener may or may not add the mountpoint.
func (h *Handover) Begin(ctx context.Context) (filters []string, err error) {
	if h.s, err = h.claimSession(ctx); err != nil {
		return nil, err
	}
	s := h.s
	// The queue may still be arriving from another node. That takes long if a node is down, and not waiting only
	// affects the order of messages.
	for end := time.Now().Add(handoverMoveWait); s.moving.Load() != nil && ctx.Err() == nil && time.Now().Before(end); {
		time.Sleep(5 * time.Millisecond)
	}
	if s.status().holdsBack {
		s.e.losses.abandonOrder()
	}
	for _, u := range s.listSubs() {
		own := u.Subscription
		own.Filter = strings.TrimPrefix(own.Filter, h.mountpoint)
		h.subs, filters = append(h.subs, u.Subscription), append(filters, own.Name())
		if own.Filter != u.Filter {
			filters = append(filters, u.Subscription.Name())
		}
	}
	h.taken = map[content]int{}
	// While the client used the old broker, the imported session collected copies of the messages that crossed the
	// link. Mark them, unless an earlier handover was interrupted: the old broker's session may have missed some since.
	s.edit(nil, func(q sessionEdit) {
		hasCopies := s.isImportedOnly()
		q.markCopies(func(p *slot) bool { // imported messages come first
			hasCopies = hasCopies && p.Msg.From != fromHandover
			return hasCopies && p.Group == nil && (p.Msg.From == h.link || p.Msg.Passed.Load())
		})
	})
	return filters, nil
}

// Add queues messages after those of earlier calls and ahead of all others. It returns when they are persisted. Under
// [MemoryCritical] it queues nothing and returns [ErrQuota].
func (h *Handover) Add(ctx context.Context, list []*packet.Publish) error {
	if len(list) > 0 && h.e.memoryPressure() == MemoryCritical {
		return h.e.rejectAt(limitMemory)
	}
	h.stripped = h.stripped || slices.ContainsFunc(list, func(p *packet.Publish) bool { return !strings.HasPrefix(string(p.Topic), h.mountpoint) })
	queue := make([]*Message, len(list))
	for i, p := range list {
		m := &Message{
			Topic: h.mounted(string(p.Topic)), Payload: p.Payload, QoS: p.QoS, Retain: p.Retain,
			Properties: p.Properties, HasExpiry: p.HasExpiry, Expiry: p.Expiry,
		}
		queue[i] = m
		h.taken[contentOf(m)]++
		h.unexpectedTopic = h.unexpectedTopic || !h.expects(m.Topic)
	}
	if err := validateQueue(queue); err != nil {
		return err
	}
	return h.change(ctx, func(q sessionEdit) {
		for i, m := range queue {
			h.s.queueImported(q, m, fromHandover, list[i].SubscriptionIDs)
		}
		h.count += len(queue)
		h.e.handovers.messages.Add(int64(len(queue)))
	})
}

// mounted returns the full topic of a message from the predecessor. Its listener removes the client's mountpoint only
// if it has the same one, so a topic that starts with the mountpoint is complete, unless there is evidence against that.
func (h *Handover) mounted(name string) string {
	if h.mountpoint == "" || h.stripped || !h.expects(name) && h.expects(h.mountpoint+name) {
		return h.mountpoint + name
	}
	return name
}

// expects reports whether a subscription of the session matches the topic. It assumes so if there are very many
// subscriptions, because the check runs for every message.
func (h *Handover) expects(name string) bool {
	return len(h.subs) > 1000 || slices.ContainsFunc(h.subs, func(u Subscription) bool { return topic.Match(bareFilter(u.Filter), name) })
}

// Release makes the engine send the client a PUBREL for a packet identifier that the predecessor used. Until then the
// client may hold back a QoS 2 message, and would treat the next message with that identifier as a duplicate.
func (h *Handover) Release(id uint16) {
	if len(h.releases) < queue.Identifiers {
		h.releases = append(h.releases, id)
	}
}

// possiblyFullQueue is the length from which the predecessor's queue may have overflowed. It is the lowest default
// limit among brokers.
const possiblyFullQueue = 100

// Finish completes the handover once the predecessor has no more messages. If it succeeds, the session on the
// predecessor may be deleted.
//
// Finish drops the messages that the client would receive twice: imported messages that Add has queued again, and
// copies that the client has already received from the predecessor or will receive through Add. If the predecessor's
// queue was long, the copies after its last message are kept, because that queue may have overflowed.
func (h *Handover) Finish(ctx context.Context) error {
	return h.change(ctx, func(q sessionEdit) {
		if h.count >= possiblyFullQueue {
			n, upTo := 0, 0 // the deliveries up to the last one that the predecessor had too
			for p := range q.queued {
				if n++; h.taken[contentOf(&p.Msg.Message)] > 0 {
					upTo = n
				}
			}
			q.markCopies(func(p *slot) bool {
				upTo--
				return upTo >= 0 && p.Flags&queue.Copied != 0
			})
		}
		q.discard(func(p *slot) bool {
			if p.Msg.From != fromImport {
				return p.Flags&queue.Copied != 0
			}
			c := contentOf(&p.Msg.Message)
			h.taken[c]--
			return h.taken[c] >= 0
		})
		if h.count > 0 {
			q.renumber()
		}
		h.e.handovers.sessions.Add(1)
	})
}

// change lets f edit the session, and then waits for the store to commit.
func (h *Handover) change(ctx context.Context, f func(sessionEdit)) error {
	b, gone := h.e.borrowBatch(), false
	h.s.edit(b, func(q sessionEdit) {
		st := q.status()
		// A session with an expiry interval of 0 is about to be replaced.
		if gone = st.dead || st.expiry == 0 || h.s.isStub(); gone {
			return
		}
		if st.expireAt != 0 {
			q.setExpireAt(max(st.expireAt, b.now+int64(time.Minute)))
		}
		f(q)
	})
	b.fireHooks()
	b.release()
	if gone {
		return errSessionGone
	}
	return h.e.Sync(ctx)
}

// notePassed marks a message that the predecessor has received through the outbox.
func (o *Outbox) notePassed(m *refMessage) {
	if p := o.s.e.handovers.from.Load(); p != nil && m != nil && p.Link == o.Name() {
		m.Passed.Store(true)
	}
}

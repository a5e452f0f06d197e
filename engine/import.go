package engine

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math"
	"slices"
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

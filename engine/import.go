package engine

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// Sessions and queues that come from another broker are marked by names that the store and the links carry anyway, and
// that an older release takes for a zone that is gone and for publishers.
const (
	// importedZone is the zone of such a session until its client comes. It has the values of the default zone.
	importedZone = LinkPrefix + "awaited"
	// Message.From of what ImportSession and a Handover have queued.
	fromImport   = LinkPrefix + "import"
	fromHandover = LinkPrefix + "handover"
	// importedPriority puts them before all others in a queue, where they count for no limit.
	importedPriority = math.MaxInt32
)

func (m *Message) isImported() bool { return m.From == fromImport || m.From == fromHandover }

func (s *Session) isImportedOnly() bool { return s.zone.Load().name == importedZone }

// ImportedSession is a durable session of another broker.
type ImportedSession struct {
	ClientID, Username string
	Ends               time.Time // unless its client comes; zero: never
	Subscriptions      []Subscription
	Queue              []*Message // the oldest first, each with the QoS and the retain flag of its delivery
}

// Imported is what has become of one.
type Imported struct {
	// InUse says that its client has been here, or that another node has its session: nothing was changed.
	InUse bool
	// Subscriptions and Queued are how many of those that were given the session has now.
	Subscriptions, Queued int
}

// ImportSession makes a session that waits for its client, or adds to one that still does. Messages that an earlier call
// has queued are not queued again. Neither access rules nor the limits of queues are asked, and no retained message is
// delivered. It does not wait for the store: see Sync. What is not valid changes nothing.
func (e *Engine) ImportSession(ctx context.Context, x ImportedSession) (done Imported, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("import session %.80q: %w", x.ClientID, err)
		}
	}()
	if err := x.validate(); err != nil {
		return done, err
	}
	s, err := e.importedSession(ctx, &x)
	if s == nil || !s.isImportedOnly() {
		return Imported{InUse: err == nil}, err
	}
	b := e.borrowBatch()
	defer b.release()
	for _, u := range x.Subscriptions {
		u.Share, u.Filter, _, _ = topic.ParseShare(u.Name())
		u.RetainHandling = packet.RetainSendNever
		if _, code := e.addSub(b, s, u); !code.Failed() {
			done.Subscriptions++
		}
	}
	e.indexSubs(s)
	s.mu.Lock()
	if done.InUse = s.dead || !s.isImportedOnly(); !done.InUse { // its client may have come meanwhile
		s.importQueue(b, x.Queue)
		done.Queued = len(x.Queue)
	}
	s.mu.Unlock()
	b.fireHooks()
	return done, nil
}

func (x *ImportedSession) validate() error {
	if x.ClientID == "" || isLinkID(x.ClientID) || !packet.ValidText(x.ClientID) || len(x.Username) > packet.MaxString {
		return packet.ClientIdentifierNotValid
	}
	for _, u := range x.Subscriptions {
		_, filter, _, ok := topic.ParseShare(u.Name())
		bare, _ := topic.CutLocal(filter)
		if !ok || !packet.ValidText(u.Name()) || !topic.ValidFilter(bare) || !u.QoS.Valid() || u.ID > packet.MaxSubscriptionID {
			return fmt.Errorf("subscription %.80q: %w", u.Name(), ErrBadTopic)
		}
	}
	return validateQueue(x.Queue)
}

// validateQueue takes only what a client could have published.
func validateQueue(queue []*Message) error {
	for _, m := range queue {
		if !topic.ValidName(m.Topic) || !packet.ValidText(m.Topic) || !m.QoS.Valid() {
			return fmt.Errorf("message on %.80q: %w", m.Topic, ErrBadTopic)
		}
		const framing = 32
		if m.queued()+framing > packet.MaxRemaining {
			return fmt.Errorf("message on %.80q: %w", m.Topic, packet.PacketTooLarge)
		}
		if !packet.Properties(m.Properties).Valid() {
			return fmt.Errorf("properties of a message on %.80q: %w", m.Topic, packet.MalformedPacket)
		}
	}
	return nil
}

var errNoRegistry = errors.New("a node that may have its session is away")

// importedSession finds or makes the session. It is nil where another node has it, whose client is not to be disturbed.
func (e *Engine) importedSession(ctx context.Context, x *ImportedSession) (*Session, error) {
	h := e.registry()
	if h == nil || e.sessionOf(x.ClientID) != nil {
		return e.awaitClient(x, Fence{})
	}
	ctx, cancel := context.WithTimeout(ctx, claimTimeout)
	defer cancel()
	for {
		cl, err := h.Claim(ctx, x.ClientID, true)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", errNoRegistry, err)
		}
		if cl.Fence == (Fence{}) || cl.Holder == "" && e.movedTo(x.ClientID) == "" {
			return e.awaitClient(x, cl.Fence)
		}
		if h.Settle(x.ClientID, cl.Fence, false, Presence{}); !cl.Lost {
			return nil, nil
		}
		select { // a node that may have it is not marked up, which takes a moment after its start
		case <-time.After(200 * time.Millisecond):
		case <-ctx.Done():
			return nil, errNoRegistry
		}
	}
}

// awaitClient gives the session of a client, and makes it if there is none. It settles the claim, unless that is zero.
func (e *Engine) awaitClient(x *ImportedSession, claim Fence) (*Session, error) {
	b := e.borrowBatch()
	defer b.release()
	s, err := e.placeAwaited(b, x, claim)
	switch h := e.registry(); {
	case h == nil || claim == Fence{}:
	case err != nil:
		h.Settle(x.ClientID, claim, false, Presence{})
	default:
		s.settle(h, claim)
	}
	return s, err
}

func (e *Engine) placeAwaited(b *Batch, x *ImportedSession, claim Fence) (*Session, error) {
	zone, r := e.zoneRef(importedZone), &e.sessions
	r.mu.Lock()
	defer r.mu.Unlock()
	s, _ := r.tree.Get(x.ClientID)
	if s == nil {
		switch store, limit := e.durable.store, e.settings.Load().MaxSessions; {
		case e.closing.Load() || e.draining.Load():
			return nil, ErrClosed
		case limit > 0 && int(r.tree.Total(dimSession)) >= limit:
			return nil, ErrQuota
		case store != nil && store.Err() != nil:
			return nil, ErrStore
		}
		s = &Session{
			e: e, clientID: x.ClientID, createdAt: b.wall(), expiry: packet.SessionNeverExpires,
			username: x.Username, hasUsername: x.Username != "",
		}
		s.timer.Owner = s
		if s.zone.Store(zone); e.durable.store != nil {
			e.makePersistent(s)
		}
		r.persistent++
		e.indexSession(s)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if claim != (Fence{}) {
		s.fence = claim
	}
	if s.isImportedOnly() {
		if s.expireAt = 0; !x.Ends.IsZero() {
			const century = 100 * 365 * 24 * time.Hour
			s.expireAt = b.now + int64(min(max(x.Ends.Sub(e.timeline.Time(b.now)), time.Second), century))
			e.wheel.Set(&s.timer, s.expireAt)
		}
	}
	s.putSession(b)
	return s, nil
}

// content stands for the topic and payload of a message.
type content [sha256.Size]byte

func (m *Message) content() content {
	h := sha256.New()
	h.Write([]byte(m.Topic + "\x00"))
	h.Write(m.Payload)
	return content(h.Sum(nil))
}

// importQueue brings those messages that are not there yet. s.mu is held.
func (s *Session) importQueue(b *Batch, queue []*Message) {
	there, before := map[content]int{}, s.queue.n
	s.queue.each(func(p *slot) {
		if p.m.From == fromImport {
			there[p.m.content()]++
		}
	})
	for _, m := range queue {
		if len(there) > 0 {
			if c := m.content(); there[c] > 0 {
				there[c]--
				continue
			}
		}
		s.queueImported(b, m, fromImport, nil)
	}
	if s.queue.n > before {
		s.renumber(b)
	}
}

// queueImported queues a message of another broker, with the identifiers of its subscriptions. s.mu is held.
func (s *Session) queueImported(b *Batch, m *Message, from string, ids []uint32) {
	b.msg = Message{
		Topic: m.Topic, Payload: m.Payload, QoS: m.QoS, Retain: m.Retain, Properties: m.Properties,
		HasExpiry: m.HasExpiry, Expiry: m.Expiry, At: m.At, From: from, Inside: true,
	}
	b.adoptReceived(&b.msg)
	k, z := &b.fanout, *s.policy()
	k.begin(b, &b.msg, true)
	defer k.end()
	sl := slot{m: k.refMessage(), at: b.now, qos: m.QoS}
	if m.Retain {
		sl.flags = slotRetain
	}
	if len(ids) > 0 {
		sl.ids = &ids
	}
	z.StoreQoS0 = true
	s.accept(b, k, &sl, &z)
}

// renumber gives what waits behind brought messages greater numbers than theirs: a restart takes all numbers below one that
// has gone out for begun, and sends them first. s.mu is held.
func (s *Session) renumber(b *Batch) {
	d := s.persisted.Load()
	if d == nil || s.moving.Load() != nil {
		return
	}
	s.queue.each(func(p *slot) {
		if old := p.seq; old != 0 && p.flags&slotSent == 0 && !p.m.isImported() {
			p.seq = s.number(d)
			s.putDelivery(b, d, p)
			s.endDelivery(b, old, p.m)
		}
	})
}

// Sync waits until the store has all that the engine was given so far.
func (e *Engine) Sync(ctx context.Context) error {
	if e.durable.store == nil {
		return nil
	}
	return e.await(ctx, e.durable.store.Staged())
}

// PendingImports gives the client ids of the sessions from another broker whose clients have not come yet, in order.
func (e *Engine) PendingImports() (ids []string) {
	for some := e.sessionsFrom(""); len(some) > 0; some = e.sessionsFrom(some[len(some)-1].clientID + "\x00") {
		for _, s := range some {
			if s.isImportedOnly() {
				ids = append(ids, s.clientID)
			}
		}
	}
	return ids
}

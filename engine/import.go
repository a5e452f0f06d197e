package engine

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// Sessions and messages that were imported from another broker are marked with reserved zone and publisher names. The
// store and the links carry these names anyway.
const (
	// importedZone is the zone of an imported session until its client connects. It mirrors the default zone.
	importedZone = LinkPrefix + "awaited"
	// fromImport and fromHandover are the Message.From of messages that ImportSession and a Handover have queued.
	fromImport   = LinkPrefix + "import"
	fromHandover = LinkPrefix + "handover"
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
}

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
// pressure, which fails with [ErrQuota]. Call [Engine.Sync] to wait until the session is persisted.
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
	if len(x.Queue) > 0 && e.memoryPressure() != MemoryNormal {
		return done, e.rejectAt(limitMemory)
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
		if _, code := e.addSubOf(b, nil, added, nil); !code.Failed() {
			done.Subscriptions++
		}
	}
	e.indexSubs(s)
	identified := slices.DeleteFunc(s.subs.all(), func(u *sub) bool { return u.ID == 0 })
	s.edit(b, func(q sessionEdit) {
		if done.InUse = q.hasEnded() || !s.isImportedOnly(); !done.InUse { // the client may have connected in the meantime
			s.importQueue(q, x.Queue, identified)
			done.Queued = len(x.Queue)
		}
	})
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
	seed := &sessionSeed{zone: e.zoneRef(importedZone),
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
		case e.atSessionLimit():
			return ErrQuota
		case store != nil && store.Err() != nil:
			return ErrStore
		case e.homes.isClaimLost(x.ClientID, claim):
			return errClaimLost
		}
		return nil
	}
	for {
		s := e.updateCurrent(b, x.ClientID, func(s *Session, r recordEdit) {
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

// importQueue queues the messages that an earlier import has not queued already. identified has the subscriptions that have an identifier.
func (s *Session) importQueue(q sessionEdit, queue []*Message, identified []*sub) {
	queued, before := map[content]int{}, q.status().queued
	for p := range q.queued {
		if p.Msg.From == fromImport {
			queued[contentOf(&p.Msg.Message)]++
		}
	}
	for _, m := range queue {
		if len(queued) > 0 {
			if c := contentOf(m); queued[c] > 0 {
				queued[c]--
				continue
			}
		}
		var ids []uint32 // [MQTT-3.3.4-3] [MQTT-3.3.4-4]
		for _, u := range identified {
			if topic.Match(bareFilter(u.Filter), m.Topic) {
				ids = append(ids, u.ID)
			}
		}
		s.queueImported(q, m, fromImport, ids)
	}
	if q.status().queued > before {
		q.renumber()
	}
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
	for some := e.sessionsFrom(""); len(some) > 0; some = e.sessionsFrom(some[len(some)-1].clientID + "\x00") {
		for _, s := range some {
			if s.isImportedOnly() {
				ids = append(ids, s.clientID)
			}
		}
	}
	return ids
}

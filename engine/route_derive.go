package engine

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// Deriver produces further messages from published ones, as a rule engine does. It sees each message once, on the node
// that accepted it, after the access rules, the Publish hooks and the engine's own limits, and just before routing. Like
// hooks, its methods are called concurrently and with no lock held. They must not block unless
// [Derivation.Offloaded] is true.
type Deriver interface {
	// Match returns nil if Derive need not see the messages of a topic. The engine caches the result by topic until the
	// next SetDeriver, and passes it to Derive.
	Match(topic string) any
	// Derive handles m, which it must not change. If d.Refusable() is true, an error rejects the message for lack of
	// room: an MQTT 5 publisher gets QuotaExceeded, and an MQTT 3.x publisher is disconnected without an
	// acknowledgement. Otherwise the error is ignored.
	Derive(d *Derivation, m *Message, match any) error
}

// SetDeriver replaces the engine's Deriver. nil removes it. Calls that are in progress are not awaited.
func (e *Engine) SetDeriver(d Deriver) {
	e.hooks.setDeriver(d)
	e.scheduler.Wake()
}

func (t *hookTable) setDeriver(d Deriver) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.deriver = d
	t.derivers++
	t.rebuild()
}

// The limits of what one message or event may republish, directly and indirectly.
const (
	MaxDerivationDepth  = 8
	MaxDerivedPublishes = 10000
)

// ErrDerivationLimit is returned by [Derivation.Publish] at one of these limits.
var ErrDerivationLimit = fmt.Errorf("a message may be republished at most %d times, in chains of at most %d", MaxDerivedPublishes, MaxDerivationDepth)

// ErrOffload is returned by a Deriver that needs more time than an event loop can spare. It may do so only if
// [Derivation.CanOffload] is true, and before the Derivation has any effect. Derive is then called again on another goroutine,
// and the publisher's later packets wait.
var ErrOffload = errors.New("offload the message")

// limitOffload is the result of derive for ErrOffload.
const limitOffload limit = "offload"

// limitAbandoned is the result of derive if [Derivation.Abandoned] is true.
const limitAbandoned limit = "abandoned"

// Derivation collects the effects of one message or event. The publisher of the message is acknowledged only after they
// are persisted. A Derivation is valid only during the call that receives it.
type Derivation struct {
	b          *Batch
	m          *Message    // nil for an event
	parent     *Derivation // the Derivation that published m, or nil
	root       *Derivation
	depth      int
	connection int64
	refusable  bool
	mayWait    bool    // see MayWait; set by the caller of Batch.derive
	admitted   bool    // a Put has checked the store and the memory
	scratch    Message // the message of Put

	// These fields are used in the root.
	joined    bool          // the messages of Put are completed together with the publisher's QoS 2 packet identifier
	stored    bool          // a message of Put was staged
	open      []*refMessage // the joined messages
	numbers   []uint64      // scratch: their numbers
	published int
	offloaded bool  // set by Conn.offloadPublish
	publisher *Conn // likewise
}

// Derive calls f with a Derivation that has no message, for the effects of an event. Hooks may call it.
func (e *Engine) Derive(f func(d *Derivation)) {
	b := e.borrowBatch()
	defer b.release()
	f(b.beginDerivation(nil, false, false))
}

// Refusable reports whether the publisher of the message can be told to send it again. That is not the case for QoS 0,
// wills, delayed messages and events.
func (d *Derivation) Refusable() bool { return d.refusable }

// Connection returns the ClientInfo.Connection of the connection that has published the message or left it as its will. It is 0 for other
// messages and for events. If a will has outlived its node, the number may be higher, but is below that of the client's next connection.
func (d *Derivation) Connection() int64 { return d.connection }

// CanOffload reports whether the Deriver may return [ErrOffload]. That is the case for a message from a connection.
func (d *Derivation) CanOffload() bool { return d.m == &d.b.msg && !d.offloaded }

// HasBroadcasts reports whether [Derivation.IsBroadcast] is worth calling, because some filter has many subscribers.
func (d *Derivation) HasBroadcasts() bool {
	p := &d.b.e.links.pace
	return p.hasLocal.Load() || p.isAhead()
}

// IsBroadcast reports whether a message on the topic would take too long for an event loop, because of its receivers on this node or
// on others. A Deriver that is about to publish one should return [ErrOffload] if it can.
func (d *Derivation) IsBroadcast(name string) bool {
	b := d.b.e.borrowBatch()
	defer b.release()
	return b.placeTopic(name, nil) != publishNow
}

// Offloaded reports whether the call has a goroutine of its own because of [ErrOffload], so that it may block.
func (d *Derivation) Offloaded() bool { return d.root.offloaded }

// MayWait reports whether the call delays only the publisher of its message, so that it may wait for its turn. That is the case for an
// offloaded message, for [Engine.PublishStored], and for the messages that they derive.
func (d *Derivation) MayWait() bool { return d.mayWait }

// ForbidWaiting makes MayWait false for the messages that d publishes. A Deriver calls it if it holds what they would wait for.
func (d *Derivation) ForbidWaiting() { d.mayWait = false }

// Abandoned reports whether the connection of an offloaded message has ended before the message had any effect. The engine then drops
// the message, because the will may have been published. A Deriver should ask after its slow work, and then do nothing more.
func (d *Derivation) Abandoned() bool {
	return d.m == &d.b.msg && d.isOrphaned() && !d.stored && d.published == 0
}

// isOrphaned reports whether the Batch of d is handling an offloaded message whose connection has ended.
func (d *Derivation) isOrphaned() bool { return d.offloaded && d.publisher.ended.Load() }

// Involves reports whether the message, or one from which it was derived, was published inside the broker under the
// given label (see Message.From).
func (d *Derivation) Involves(from string) bool {
	for ; d != nil; d = d.parent {
		if d.m != nil && d.m.Inside && d.m.From == from {
			return true
		}
	}
	return false
}

// Put is [Outbox.Put] with the message of the Derivation as the cause. If that message has QoS 2 and comes from a
// persistent session, a crash keeps m if and only if it keeps the publisher's packet identifier, so the publisher's
// retry neither repeats nor loses m. Only the first Put of a Derivation fails with [ErrStore].
func (d *Derivation) Put(o *Outbox, m *Message) error {
	b, root := d.b, d.root
	if !topic.ValidName(m.Topic) || !m.QoS.Valid() {
		return ErrBadTopic
	}
	if !d.admitted {
		if store := b.e.durable.store; store != nil && store.Err() != nil && (d.refusable || b.e.durable.uncommitted() >= maxUncommitted) {
			return fmt.Errorf("%w: %s", ErrStore, limitStore)
		}
		if o.lacksMemory() {
			b.e.count(MemoryRejected)
			return fmt.Errorf("%w: %s", ErrStore, limitMemory)
		}
		d.admitted = true
	}
	d.scratch = *m
	b.setReceived(&d.scratch)
	k := &b.fanout
	k.begin(b, &d.scratch, false)
	defer k.end()
	k.open = root.joined
	if !o.s.collect(b, k, m.QoS) {
		return ErrClosed
	}
	root.stored = root.stored || k.stored
	if k.stored && k.open {
		root.open = append(root.open, k.ref.Ref())
	}
	return nil
}

// Publish is [Engine.Publish] for a derived message. Unless direct is set, the Deriver sees that message too. It also
// fails with [ErrDerivationLimit].
func (d *Derivation) Publish(m *Message, direct bool) error {
	if d.root.published++; d.depth == MaxDerivationDepth || d.root.published > MaxDerivedPublishes {
		return ErrDerivationLimit
	}
	b := d.b.e.borrowBatch()
	defer b.release()
	if d.Offloaded() {
		_ = b.awaitPeers(b.e.ctx, m.Topic, d.root.publisher) // an engine that is closing need not wait
	}
	inside := *m
	inside.Inside = true
	b.reply, b.cause, b.direct = replyWait{}, d, direct
	b.derivation.mayWait = d.mayWait
	_, err := b.inject(&inside, false)
	b.cause, b.direct, b.derivation.mayWait = nil, false, false
	d.b.stage(b.reply.staged)
	if b.spent > 0 {
		d.b.spent += b.spent + len(b.touched)*costFlush
	}
	return err
}

// derives reports whether derive has to be called for a message on the topic of en.
func (b *Batch) derives(en *topicEntry) bool {
	h := b.e.hooks.Load()
	return h.deriver != nil && en.matchesDeriver(h)
}

// matchesDeriver brings en.match up to date with the Deriver of h, and reports whether it has a result.
func (en *topicEntry) matchesDeriver(h *hookSet) bool {
	if en.matchedBy != h.derivers {
		en.match, en.matchedBy = h.deriver.Match(en.topic), h.derivers
	}
	return en.match != nil
}

// derive passes m to the Deriver, and returns the limit at which m must be rejected, if any. Otherwise the caller must
// publish m with the same publisher, which completes the joined messages.
func (b *Batch) derive(m *Message, en *topicEntry, publisher qos2Packet, connection int64, refusable bool) limit {
	h := b.e.hooks.Load()
	if h.deriver == nil || b.direct || !en.matchesDeriver(h) {
		return ""
	}
	d := b.beginDerivation(m, publisher.isPersisted(), refusable && m.QoS > 0)
	d.connection = connection
	err := h.deriver.Derive(d, m, en.match)
	b.chargePlugins(m)
	abandoned := d.Abandoned()
	d.m, d.scratch, d.connection = nil, Message{}, 0
	if err == ErrOffload {
		return limitOffload
	}
	if abandoned {
		return limitAbandoned
	}
	if err == nil || !d.refusable {
		return ""
	}
	b.endJoined(0, 0, 0)
	return limit(err.Error())
}

func (b *Batch) beginDerivation(m *Message, joined, refusable bool) *Derivation {
	d := &b.derivation
	d.b, d.m, d.parent, d.root, d.depth, d.refusable, d.admitted = b, m, b.cause, d, 0, refusable, false
	d.joined, d.stored, d.published = joined, false, 0
	if p := b.cause; p != nil {
		d.root, d.depth, d.refusable = p.root, p.depth+1, refusable && p.refusable
	}
	return d
}

// JoiningStore is a [Store] that can complete several publications at once. With another Store, a crash can repeat the
// messages of [Derivation.Put].
type JoiningStore interface {
	// EndPublications is EndPublication for one or more messages. A crash keeps all of these changes or none.
	EndPublications(messages []uint64, session uint64, id uint16, at int64) Position
}

// endJoined completes the publications of the joined messages, and of message unless it is 0. If session is not 0, it
// records the packet identifier in the same step. It returns the position after these changes.
func (b *Batch) endJoined(message, session uint64, id uint16) (end Position) {
	d, store := &b.derivation, b.e.durable.store
	if len(d.open) == 0 {
		return 0
	}
	numbers := d.openNumbers()
	if message != 0 {
		numbers = append(numbers, message)
	}
	d.numbers = numbers
	if joining, ok := store.(JoiningStore); ok {
		end = joining.EndPublications(numbers, session, id, b.wall())
	} else {
		for _, number := range numbers {
			end = store.EndPublication(number, 0, 0, 0)
		}
		if session != 0 {
			end = store.PutRelease(session, id, b.wall())
		}
	}
	d.complete(end)
	return b.stage(end)
}

// openNumbers returns the numbers of the joined messages, in scratch space.
func (d *Derivation) openNumbers() []uint64 {
	numbers := d.numbers[:0]
	for _, m := range d.open {
		numbers = append(numbers, m.Number.Load())
	}
	return numbers
}

// complete releases the joined messages, whose publications have ended at the given position.
func (d *Derivation) complete(end Position) {
	for _, m := range d.open {
		m.EndedAt.Store(uint64(end))
		m.Unref()
	}
	clear(d.open)
	d.open = d.open[:0]
}

// A Validator is a [Deriver] that also checks payloads. It sees a message after the Publish hooks, and before the Accepted hooks
// and the retainer. The engine may skip the call if Match returns nil for the topic.
type Validator interface {
	Deriver
	// Validate returns nil if m may be published. If quick is set, it may instead report that the check is too slow for an
	// event loop. It is then called again on another goroutine, as for [ErrOffload].
	Validate(m *Message, quick bool) (invalid *InvalidPayload, slow bool)
}

// An EarlyValidator is a [Validator] that also checks wills and delayed messages when they arrive, so that their sender learns the
// result. They have not passed the Publish hooks yet, and are validated again when they are published. quick and slow are as
// for Validate.
type EarlyValidator interface {
	Validator
	// ValidateWill returns nil if a client may connect with the will m.
	ValidateWill(m *Message, quick bool) (invalid *InvalidPayload, slow bool)
	// ValidateDelayed returns nil if m may be accepted for later publication. Its topic begins with $delayed/, unless the
	// caller is Engine.ValidateEarly.
	ValidateDelayed(m *Message, quick bool) (invalid *InvalidPayload, slow bool)
}

// A WaitingValidator is an [EarlyValidator] whose slow checks take turns, for example to limit their memory.
type WaitingValidator interface {
	EarlyValidator
	// Waiting returns the validator for the calls that may block, because they delay only the sender of the message.
	Waiting() EarlyValidator
}

// orWaiting returns the form of v that may block, if it has one and mayWait is set.
func orWaiting[V Validator](v V, mayWait bool) V {
	if mayWait {
		if w, ok := any(v).(WaitingValidator); ok {
			return w.Waiting().(V)
		}
	}
	return v
}

// InvalidPayload is the reason why a [Validator] rejects a message. An MQTT 5 publisher gets PayloadFormatInvalid. An MQTT 3.x
// publisher gets a normal acknowledgement, because it would otherwise send the message again forever.
type InvalidPayload struct {
	Summary    string // for the event log; it must not quote the payload
	Reason     string // for the publisher; a valid MQTT string
	Disconnect bool   // also ends the connection of a client
}

// Error returns e.Reason.
func (e *InvalidPayload) Error() string { return e.Reason }

// Unwrap returns packet.PayloadFormatInvalid.
func (e *InvalidPayload) Unwrap() error { return packet.PayloadFormatInvalid }

// screenAndRoute passes b.msg to the Validator and the Accepted hooks, and then routes it.
func (c *Conn) screenAndRoute(b *Batch, p *packet.Publish, en *topicEntry) Next {
	h, m := b.e.hooks.Load(), &b.msg
	m.Inside = c.l.outbox != nil
	if h.validator != nil && b.derives(en) {
		if b.role == eventLoop && !b.hasBudget() {
			return c.postponeRouting(b, p, inNextRound, (*Conn).screenAndRoute)
		}
		invalid, slow := orWaiting(h.validator, b.derivation.mayWait).Validate(m, !b.derivation.offloaded)
		if slow || invalid != nil { // any other message goes on to Batch.derive
			b.chargePlugins(m)
		}
		switch {
		case slow:
			return c.offloadPublish(b, p, (*Conn).screenAndRoute)
		case b.derivation.isOrphaned():
			return c.dropAbandoned(b, p)
		case invalid != nil:
			return c.rejectInvalid(b, p, invalid)
		}
	}
	b.accept(h, m)
	return c.route(b, p, en)
}

// screenWill passes the will of an admitted client to v, and then continues the login.
func (c *Conn) screenWill(b *Batch, hs *handshake, v EarlyValidator, m *Message) Next {
	invalid, slow := v.ValidateWill(m, true)
	proceed := func(b *Batch) Next {
		if invalid != nil {
			hs.why = invalid.Summary
			return c.refuse(b, packet.PayloadFormatInvalid)
		}
		return c.seekSession(b, hs)
	}
	if !slow {
		return proceed(b)
	}
	return c.runBlocking(nil, func(context.Context) func(*Batch) Next {
		invalid, _ = orWaiting(v, true).ValidateWill(m, false)
		return proceed
	})
}

// screensDelayed reports whether a message on the topic has to be passed to ValidateDelayed.
func (h *hookSet) screensDelayed(name string) bool {
	return h.early != nil && strings.HasPrefix(name, topic.DelayedPrefix)
}

// screenDelayed passes b.msg to the EarlyValidator of h, and then to the Publish hooks from index first.
func (c *Conn) screenDelayed(b *Batch, p *packet.Publish, en *topicEntry, h *hookSet, first int) Next {
	b.msg.Inside = c.l.outbox != nil
	switch invalid, slow := orWaiting(h.early, b.derivation.mayWait).ValidateDelayed(&b.msg, !b.derivation.offloaded); {
	case slow:
		return c.offloadPublish(b, p, func(c *Conn, b *Batch, p *packet.Publish, en *topicEntry) Next {
			return c.screenDelayed(b, p, en, h, first)
		})
	case b.derivation.isOrphaned():
		return c.dropAbandoned(b, p)
	case invalid != nil:
		return c.rejectInvalid(b, p, invalid)
	}
	en, next := c.runPublishHooks(b, p, en, h.publish, first)
	if en == nil {
		return next
	}
	return c.screenAndRoute(b, p, en)
}

// TakeInvalid reports whether the Validator has rejected a message of c since the last call. It is for gateways that answer
// messages with QoS 0, and may be called from any goroutine.
func (c *Conn) TakeInvalid() bool { return c.activity.And(^inputInvalid)&inputInvalid != 0 }

// accept calls the Accepted hooks.
func (b *Batch) accept(h *hookSet, m *Message) {
	for _, accepted := range h.accepted {
		accepted(m)
	}
	b.stage(message.StateOf(m).Staged)
}

// rejectInvalid is reject for a message that the Validator has rejected.
func (c *Conn) rejectInvalid(b *Batch, p *packet.Publish, invalid *InvalidPayload) Next {
	const code = packet.PayloadFormatInvalid
	c.activity.Or(inputInvalid)
	c.reportRejection(b, code, invalid.Summary)
	if !c.acknowledgeWithReason(b, p, code, invalid.Reason) {
		c.acknowledge(b, p, code, nil)
	}
	if invalid.Disconnect && c.l.outbox == nil {
		c.end(b, ending{reason: ReasonInvalid, code: code, text: invalid.Reason, detail: invalid.Summary})
		return Stop
	}
	return ReadOn
}

// acknowledgeWithReason sends a failure code with a reason string. It does nothing and returns false if the client would not
// accept that packet [MQTT-3.1.2-29] [MQTT-3.4.2-2] [MQTT-3.5.2-2].
func (c *Conn) acknowledgeWithReason(b *Batch, p *packet.Publish, code packet.ReasonCode, reason string) bool {
	ack, sent := packet.Ack{Kind: packet.TypePuback, PacketID: p.PacketID, Code: code, Reason: reason}, PacketsPubackSent
	if p.QoS == 2 {
		ack.Kind, sent = packet.TypePubrec, PacketsPubrecSent
	}
	if p.QoS == 0 || !c.problemInfo {
		return false
	}
	encoded := ack.Append(nil, c.version)
	if c.tooLarge(encoded) {
		return false
	}
	if p.QoS == 2 {
		c.session.forgetQoS2(p.PacketID)
	}
	b.counts[sent]++
	c.traceOut(b, ack.Kind, p.PacketID, code)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.queueAcks(b)
	c.queueWait(b, wait{kind: ack.Kind, id: p.PacketID}, encoded)
	return true
}

// ValidateEarly returns the *[InvalidPayload] with which [Engine.Publish] would reject m, as far as the [EarlyValidator] can tell
// without calling the Publish hooks. It may block, and publishes nothing.
func (e *Engine) ValidateEarly(m *Message) error {
	v := e.hooks.Load().early
	if v == nil {
		return nil
	}
	inside := *m
	inside.Inside = true
	if invalid, _ := orWaiting(v, true).ValidateDelayed(&inside, false); invalid != nil {
		return invalid
	}
	return nil
}

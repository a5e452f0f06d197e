package engine

import (
	"context"
	"errors"

	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/internal/turns"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// turnFor returns the first turn that a Publish hook asks for, or nil. A second one could wait for the first.
func (h *hookSet) turnFor(m *Message) Turn {
	for _, ask := range h.publishTurn {
		if await := ask(m); await != nil {
			return await
		}
	}
	return nil
}

// callHooksInTurn calls the Publish hooks. If they need much memory for m and the caller may wait, it first waits for its turn.
func (b *Batch) callHooksInTurn(h *hookSet, publisher qos2Packet, m *Message) (handled bool, code packet.ReasonCode) {
	if b.derivation.mayWait {
		if await := h.turnFor(m); await != nil {
			release := await()
			defer release()
		}
	}
	handled, code, _ = b.e.callHooksFor(publisher, h.publish, m)
	return handled, code
}

// callPublishHooks calls the hooks until one consumes or rejects m. n is the index of that hook.
func callPublishHooks(hooks []func(*Message) (bool, packet.ReasonCode), m *Message) (handled bool, code packet.ReasonCode, n int) {
	for n, g := range hooks {
		from := m.Topic
		if handled, code = g(m); handled || code.Failed() {
			return handled, code, n
		}
		if m.Topic != from && leavesTenant(from, m) {
			m.Topic = from
			return false, packet.NotAuthorized, n
		}
	}
	return false, packet.Success, 0
}

// publish retains and routes m, whose cache entry is en, and returns the number of sessions that accepted it. If the
// publication can still be revoked, revocable is a reference to the message, which the caller must release.
func (b *Batch) publish(m *Message, en *topicEntry, publisher qos2Packet) (n int, revocable *refMessage) {
	if b.unsampled--; b.unsampled < 0 {
		b.sample(m, en)
	}
	lock := b.publishLock
	if !b.isSmall(en) && b.isBroadcast(en) {
		lock = &b.e.moves.broadcasts
		b.beginBroadcast()
	}
	var turn *turns.Turn
	if m.Retain && !en.crossed { // subscribers get the values of a topic in the order in which they are retained
		turn = b.e.retainer.turns.Take(en.topic)
	}
	locked := b.e.moves.on.Load() && (m.QoS > 0 || !en.sys && len(b.e.streams.defined()) > 0) // a stream that moves misses no QoS 0 message
	if locked {
		lock.RLock()
	}
	if turn != nil { // under the lock, so that no marker gets between the change and its live copy; see retain_late.go
		b.e.retainer.put(b, m)
	}
	n, revocable = b.fanOut(m, en, publisher)
	if locked {
		lock.RUnlock()
	}
	if turn != nil {
		turn.Release()
	}
	if n == 0 {
		b.unmatched(m, en.sys)
	}
	return n, revocable
}

// fanOut is the routing step of publish.
//
// It delivers to local sessions, links and share groups, in that order, and then closes the publication, so that a crash preserves
// all of its stored deliveries or none.
func (b *Batch) fanOut(m *Message, en *topicEntry, publisher qos2Packet) (n int, revocable *refMessage) {
	b.route(en)
	links := en.links
	// Every node needs a local change of a retained message, even a node that has no subscriber for it.
	if message.StateOf(m).Stamp != (Stamp{}) && !en.crossed {
		links = b.keepRetainedOrder(links, m.Topic)
		b.replicateRetained(links, m)
	}
	deliveries, groups := en.deliveries, en.groups
	if en.crossed {
		deliveries, groups = b.crossed(en)
	}
	k := &b.fanout
	k.begin(b, m, !en.sys)
	k.crossed, k.generation = en.crossed, en.generation
	receivers := len(deliveries) + len(links) + len(groups)
	if receivers == 0 {
		if publisher.isPersisted() { // its packet identifier must still be stored
			publisher.closePublication(b, k)
		}
		return 0, nil
	}
	k.several = receivers > 1
	k.sole = !k.several && len(deliveries) == 1
	// Only records that belong together need one that ends the publication. A single delivery is complete by itself.
	k.open = publisher.isPersisted() || k.several
	for i := range deliveries {
		d := deliveries[i].forPublisher(m.From)
		if d.s.deliver(b, k, d, nil, m.From) {
			n++
		}
		if len(b.touched) >= manyTouched { // a long fan-out does not keep all output until the round ends
			b.writeTouched()
		}
	}
	// A topic from inside the broker need not be a valid MQTT string, and a peer would close the link on such a packet.
	if len(links) > 0 && (!m.Inside || packet.ValidString([]byte(m.Topic))) {
		for i := range links {
			d := &links[i]
			if d.s.deliver(b, k, d, nil, "") && i < len(en.links) { // a link that keepRetainedOrder has added has no subscriber
				n++
			}
			if m.Retain {
				d.s.noteQueuedRetained(m.Topic)
			}
		}
	}
	for _, g := range groups {
		if g.deliver(b, k, memberFilter{}) {
			n++
		}
	}
	if k.stored || publisher.isPersisted() {
		publisher.closePublication(b, k)
		// If the commit fails, the publisher may send the message again. Revoking this publication then prevents a duplicate.
		if m.QoS == 2 && k.stored && !k.final && !m.Retain {
			revocable = k.ref.Ref()
		}
	}
	if len(deliveries)+len(groups)+en.remote >= countedFanOut {
		b.charge(k, en, len(deliveries)+len(groups))
	}
	k.end()
	if len(b.urgent) > 0 {
		b.flushUrgent()
	}
	return n, revocable
}

// unmatched counts and reports a message that has no subscribers. sys says that its topic is under $SYS.
func (b *Batch) unmatched(m *Message, sys bool) {
	if !sys {
		b.countDrops(DropNoSubscribers, 1)
	}
	b.droppedForAll(m, DropNoSubscribers)
}

// Publish publishes a message on behalf of the program. The message passes through the hooks, the retainer and routing,
// but is not checked against access rules or counted as received. matched is the number of sessions that accepted it.
// The caller may reuse m and its slices afterwards. Publish does not wait for the store; see [Engine.PublishStored].
//
// The error is [ErrBadTopic], an *[InvalidPayload] or a [packet.ReasonCode]: the code of a hook that rejected the message,
// QuotaExceeded if the store, the queue for another node, the retainer or memory is full, or ServerUnavailable after [Engine.Halt]
// and for a QoS 1 or 2 message while the engine lacks the subscriptions of its cluster.
func (e *Engine) Publish(m *Message) (matched int, err error) {
	if m.QoS > 0 && !e.links.catchUp.isComplete() && !e.links.catchUp.hasRoutes() && crosses(m.Topic) {
		return 0, packet.ServerUnavailable
	}
	b := e.borrowBatch()
	defer b.release()
	inside := *m
	inside.Inside, inside.Topic = true, m.Topic[e.tenants.repeatedMountpoint(m.Topic):]
	return b.inject(&inside, false)
}

// HasReceivers reports whether a subscriber or a DroppedFor hook would see a non-retained message on the topic. A
// publisher of frequent events can use it to avoid building messages that nobody receives.
func (e *Engine) HasReceivers(name string) bool {
	return len(e.hooks.Load().dropped) > 0 || len(e.router.trie.Match([]byte(name), nil)) > 0
}

// inject is Publish within an existing Batch. unattended marks a message that no publisher could retry, such as a will
// or a delayed message. No limit rejects it, even if the store is failing or memory is under pressure; see maxUncommitted.
func (b *Batch) inject(m *Message, unattended bool) (matched int, err error) {
	if !topic.ValidName(m.Topic) || !m.QoS.Valid() {
		return 0, ErrBadTopic
	}
	if b.e.halted.Load() {
		return 0, packet.ServerUnavailable
	}
	// The hooks may change the message, so they get a copy. The receipt belongs to this message alone, and not to those derived from
	// it.
	own, publisher := *m, b.receipt.packet()
	b.receipt = 0
	flags := message.FlagsOf(&own)
	flags.Unattended, flags.MustRetain = unattended, flags.MustRetain && unattended
	if !unattended || own.At.IsZero() { // wills and delayed messages are on the timeline already
		b.adoptReceived(&own)
	}
	b.e.origins.stampInjected(&own, unattended)
	if h := b.e.hooks.Load(); (len(h.publish) > 0 || h.validates) && !m.Sys {
		if !unattended && h.screensDelayed(own.Topic) {
			if invalid, _ := orWaiting(h.early, b.derivation.mayWait).ValidateDelayed(&own, false); invalid != nil {
				return 0, invalid
			}
		}
		handled, code := b.callHooksInTurn(h, publisher, &own)
		if code.Failed() {
			return 0, code
		}
		if handled { // a hook has taken the message, and the caller waits for what that hook has stored
			b.stage(message.StateOf(&own).Staged)
			return 0, nil
		}
		if !topic.ValidName(own.Topic) { // a hook may have changed the topic
			return 0, ErrBadTopic
		}
		if h.validator != nil {
			if invalid, _ := orWaiting(h.validator, b.derivation.mayWait).Validate(&own, false); invalid != nil {
				return 0, invalid
			}
		}
		b.accept(h, &own)
	}
	en := b.lookupString(own.Topic)
	// The limits precede derive, because a message whose derivation has succeeded must be published.
	if !unattended && (b.cannotPersist(&own, en, qos2Packet{}) || b.lacksRoom(&own, en) != "") {
		return 0, packet.QuotaExceeded
	}
	if own.QoS > 0 && !unattended && b.admitRetained(&own) != "" {
		return 0, packet.QuotaExceeded
	}
	if b.derives(en) && b.derive(&own, en, publisher, b.willOf, !unattended) != "" {
		return 0, packet.QuotaExceeded
	}
	l := &b.e.links
	mayMissRoutes := own.QoS > 0 && (l.cutOff.Load() || !l.catchUp.hasLeasedRoutes())
	if mayMissRoutes && crosses(own.Topic) {
		b.counts[MessagesUnconfirmed]++
	}
	b.cause, b.direct = nil, false
	matched, revocable := b.publish(&own, en, publisher)
	if revocable != nil { // only the deferred PUBREC of a connection revokes a publication
		revocable.Unref()
	}
	b.fireHooks()
	return matched, nil
}

// fanout holds a message while it is delivered to its receivers, and caches its encoded headers.
type fanout struct {
	m          *Message
	ref        *refMessage // a shared copy of m; nil until a receiver needs one
	batch      *Batch
	now        int64
	generation uint64 // the router's generation at the match; set by callers of Session.deliver
	frames     [fanoutFrames]frame
	made       uint16      // bit set of the frames that are encoded
	count      bool        // the message counts in the metrics, unlike $SYS messages
	open       bool        // EndPublication will follow
	stored     bool        // the message is staged
	crossed    bool        // the message came from another node
	several    bool        // the message has more than one receiver
	sole       bool        // the message has one receiver, and m does not depend on ref; see hold
	group      *shareGroup // the share group of the current delivery, which a link reports; usually nil
	offer      offer       // the terms on which a share group offers the message; usually zero
	tooLarge   bool        // a member of the share group has found the message too large
	final      bool        // a QoS 2 delivery was not persisted, so the publication cannot be revoked
}

// frame is an encoded PUBLISH without its payload.
type frame struct {
	b  []byte
	id int // offset of the packet identifier
	// The topic and the payload size, if b depends on nothing else. The next message can then reuse b. Otherwise topic is "".
	topic string
	size  int
}

const fanoutFrames = 12 // two protocol versions, two RETAIN flags, three QoS levels

// begin resets k for the message m.
func (k *fanout) begin(b *Batch, m *Message, count bool) {
	k.m, k.now, k.count, k.batch = m, b.now, count, b
	k.open, k.stored, k.final, k.crossed, k.several, k.group = false, false, false, false, false, nil
	k.made, k.sole = 0, false
}

// end releases the references that k holds.
func (k *fanout) end() {
	if k.ref != nil {
		k.ref.Unref()
		k.ref = nil
	}
	k.m = nil
}

// refMessage returns a copy of the message that can be kept. k owns the reference.
func (k *fanout) refMessage() *refMessage {
	if k.ref == nil && len(k.m.Payload) >= largePayload {
		k.ref = k.batch.assembly.Adopt(k.m)
	}
	if k.ref == nil {
		k.ref = message.NewRef(k.m, &k.batch.spares)
	}
	return k.ref
}

// hold gives the caller a reference to m, its copy of the message. The only receiver of a message that is not stored takes over the
// reference of k, which saves two atomic operations.
func (k *fanout) hold(m *refMessage) {
	if k.sole && !k.stored && k.ref == m {
		k.ref = nil
	} else {
		m.Ref()
	}
}

// refers reports whether the payload is large enough for an output to refer to it instead of copying it. A reference
// costs two extra output segments.
func (k *fanout) refers() bool {
	threshold := referAlone
	if k.ref != nil {
		threshold = referKept
	} else if k.several {
		threshold = referSeveral
	}
	return len(k.m.Payload) >= threshold
}

// frame returns the shared header for clients that need no individual encoding. Its packet identifier is 0.
func (k *fanout) frame(b *Batch, v5 bool, qos packet.QoS, retain bool) *frame {
	i := int(qos) * 4
	v := packet.V311
	if v5 {
		i += 2
		v = packet.V5
	}
	if retain {
		i++
	}
	f := &k.frames[i]
	if k.made&(1<<i) != 0 {
		return f
	}
	k.made |= 1 << i
	if v5 && (len(k.m.Properties) > 0 || k.m.HasExpiry) {
		f.topic = ""
	} else if f.size == len(k.m.Payload) && f.topic == k.m.Topic && f.topic != "" {
		return f
	} else {
		f.topic, f.size = k.m.Topic, len(k.m.Payload)
	}
	if v == packet.V311 { // the fast path (BenchmarkForward)
		f.b, f.id = packet.AppendPlain(f.b[:0], qos, retain, k.m.Topic, len(k.m.Payload))
		return f
	}
	p := &b.out
	p.Dup, p.QoS, p.Retain, p.PacketID = false, qos, retain, 0
	b.name = append(b.name[:0], k.m.Topic...)
	p.Topic, p.Payload = b.name, k.m.Payload
	p.Properties, p.HasExpiry, p.Expiry = k.m.Properties, k.m.HasExpiry, 0
	if p.HasExpiry {
		p.Expiry = message.Remaining(k.m, k.now)
	}
	p.TopicAlias, p.SubscriptionIDs = 0, nil
	f.b = p.AppendHead(f.b[:0], v)
	f.id = packet.PacketIDOffset(f.b)
	return f
}

// Payloads of at least these sizes, in bytes, are referenced instead of copied into the output. referKept applies
// to a message that is held in memory anyway, referSeveral to a copy shared by several subscribers, and
// referAlone to a copy made for one. A reference adds two segments, which are cache misses for the write system
// call, so it pays off only for large payloads. The values are near the break-even points measured with tools/mqload.
const (
	referKept    = 2 << 10
	referSeveral = 4 << 10
	referAlone   = 8 << 10
)

// ErrTiebreaker is the result of publishing on a tiebreaker, which may not know the latest subscriptions.
var ErrTiebreaker = errors.New("this node is a tiebreaker, which publishes no messages; send the request to a server")

// ErrRestoring is the result of publishing before a restore is complete. The message would miss the sessions that are not restored yet.
var ErrRestoring = errors.New("the node accepts no messages until a backup is restored completely; try again later")

// SetRestoring says whether a restore is awaited, in progress or incomplete. [Engine.PublishStored] returns [ErrRestoring] meanwhile.
func (e *Engine) SetRestoring(on bool) { e.isRestoring.Store(on) }

// PublishStored is like Publish, but waits until the store has committed the message. It must not be called from a
// hook. In addition to the errors of Publish, it returns packet.QuotaExceeded if the store cannot persist the message,
// or ctx.Err(), in which case the message may or may not have been persisted.
func (e *Engine) PublishStored(ctx context.Context, m *Message) (matched int, err error) {
	result := e.PublishAll(ctx, []*Message{m})[0]
	return result.Matched, result.Err
}

// Published has the results of [Engine.PublishStored] for one message.
type Published struct {
	Matched int
	Err     error
}

// PublishAll is like PublishStored for several messages, which are published in order and share their commits. It publishes nothing
// after ctx has ended.
func (e *Engine) PublishAll(ctx context.Context, messages []*Message) []Published {
	results, positions := make([]Published, len(messages)), make([]Position, len(messages))
	for i, m := range messages {
		results[i].Matched, positions[i], results[i].Err = e.stagePublish(ctx, m)
	}
	for i, at := range positions {
		if results[i].Err == nil && messages[i].QoS > 0 && at != 0 {
			results[i].Err = e.await(ctx, at)
		}
	}
	return results
}

// stagePublish publishes a message, and returns the position that the store has to commit for it, or 0.
func (e *Engine) stagePublish(ctx context.Context, m *Message) (matched int, at Position, err error) {
	if err := ctx.Err(); err != nil {
		return 0, 0, err
	}
	if e.isTiebreaker {
		return 0, 0, ErrTiebreaker
	}
	if e.isRestoring.Load() {
		return 0, 0, ErrRestoring
	}
	if err := e.links.catchUp.awaitPublish(ctx, m); err != nil {
		return 0, 0, err
	}
	b := e.borrowBatch()
	defer b.release()
	if err := b.awaitPeers(ctx, m.Topic, nil); err != nil {
		return 0, 0, err
	}
	b.reply = replyWait{}
	inside := *m
	inside.Inside = true
	b.derivation.mayWait = true
	matched, err = b.inject(&inside, false)
	b.derivation.mayWait = false
	return matched, b.reply.staged, err
}

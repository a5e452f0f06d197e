package engine

import (
	"bytes"
	"context"
	"encoding/binary"
	"math/big"
	"strconv"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/hlc"
	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/internal/origin"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/engine/internal/routesync"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// A message is sent over a link as a PUBLISH. Metadata that MQTT has no field for is carried in its envelope: user properties that
// precede the message's own.
//
// The first property has the flags and the time of receipt as its name, and the publisher's client ID as its value. The
// second has the publisher's username as its name, and the shared subscription or control message, if any, as its
// value. A retained message has a third property with its stamp and QoS; the peer then stores the message as well as
// delivering it. With envelopeState, the peer only stores it.

// Flags in the name of the first property, and other reserved values.
const (
	envelopeUsername = 1 << 0
	envelopeInside   = 1 << 1
	envelopeStamp    = 1 << 2 // a third property follows
	envelopeState    = 1 << 3 // the packet replicates a topic's retained state and goes to no subscriber
	envelopeNoOrigin = 1 << 4 // cleared if the message has a checked origin; release 0.13.0 always sets it
	envelopeDeclined = 1 << 6 // see share_declined.go

	envelopeSync      = "8" // name of the first property in a packet that compares retained messages
	envelopeRequested = "?" // follows the QoS if the peer requested this retained state
)

// envelopeEncoder encodes the first two properties, and keeps the result. The messages of a round have the same time, and those
// of a read also have the same publisher, so most messages need no encoding (BenchmarkLink).
type envelopeEncoder struct {
	at    int64
	flags byte
	name  []byte // of the first property, which encodes the two fields above

	from, username, share string
	encoded               packet.Properties
}

// encode returns the first two properties of m, which are valid until the next call. with is envelopeStamp, envelopeState or 0.
func (x *envelopeEncoder) encode(m *Message, g *shareGroup, with byte) packet.Properties {
	flags := byte('0') | with
	if m.HasUsername {
		flags |= envelopeUsername
	}
	if origin.IsChecked(m.Properties) {
		flags &^= envelopeNoOrigin
	}
	if m.Inside {
		flags |= envelopeInside
	}
	share := ""
	if g != nil {
		share = g.subscription()
		if message.FlagsOf(m).Declined {
			flags |= envelopeDeclined
		}
	}
	if at := m.At.UnixNano(); at != x.at || flags != x.flags {
		x.at, x.flags, x.name = at, flags, strconv.AppendInt(append(x.name[:0], flags), at, 36)
	} else if m.From == x.from && m.Username == x.username && share == x.share {
		return x.encoded
	}
	x.from, x.username, x.share = m.From, m.Username, share
	x.encoded = x.encoded[:0].AddUser(string(x.name), text(m.From)).AddUser(text(m.Username), share)
	return x.encoded
}

// appendEnvelope appends the metadata properties of m. with is envelopeStamp, envelopeState or 0.
func (x *envelopeEncoder) appendEnvelope(dst packet.Properties, m *Message, g *shareGroup, with byte, requested bool) packet.Properties {
	dst = append(dst, x.encode(m, g, with)...)
	if with == 0 {
		return dst
	}
	var scratch [32]byte
	more := string(rune('0' + m.QoS))
	if requested {
		more += envelopeRequested
	}
	return dst.AddUser(string(message.StateOf(m).Stamp.Append(scratch[:0])), more)
}

// forwardedProperties returns the properties with which the message of k is sent to the peer of c. They are valid until the next call.
func (c *Conn) forwardedProperties(b *Batch, k *fanout, retain bool) packet.Properties {
	with := byte(0)
	if retain && message.StateOf(k.m).Stamp != (Stamp{}) {
		with = envelopeStamp
	}
	b.properties = append(b.toPeer.appendEnvelope(b.properties[:0], b.e.onCurrentClock(k.m), k.group, with, false), origin.Unmarked(k.m.Properties)...)
	return b.properties
}

// text returns s if it is a valid MQTT string, and "" otherwise.
func text(s string) string {
	if !packet.ValidText(s) {
		return ""
	}
	return s
}

// cutUser splits the leading user property off the encoded properties p.
func cutUser(p []byte) (name, value, rest []byte, ok bool) {
	if len(p) == 0 || packet.PropertyID(p[0]) != packet.PropUser {
		return nil, nil, nil, false
	}
	p = p[1:]
	for _, f := range []*[]byte{&name, &value} {
		if len(p) < 2 {
			return nil, nil, nil, false
		}
		n := 2 + int(binary.BigEndian.Uint16(p))
		if len(p) < n {
			return nil, nil, nil, false
		}
		*f, p = p[2:n], p[n:]
	}
	return name, value, p, true
}

// envelope is the metadata from appendEnvelope that Message has no field for.
type envelope struct {
	share     string // the shared subscription or control message, or ""
	state     bool   // see envelopeState
	requested bool   // see envelopeRequested
}

// envelopeDecoder decodes the first two properties, and keeps the result for the same reason as envelopeEncoder.
type envelopeDecoder struct {
	encoded               packet.Properties // empty until the first success
	name                  []byte            // of the first property
	at                    int64
	from, username, share string
	marked                packet.Properties // scratch: the properties of a message that has an origin
}

// holds reports whether p begins with the properties that x has decoded.
func (x *envelopeDecoder) holds(p []byte) bool {
	return len(x.encoded) > 0 && bytes.HasPrefix(p, x.encoded)
}

// decode decodes the start of the valid properties p. If it returns false, x is unchanged.
func (x *envelopeDecoder) decode(p []byte) bool {
	name, from, rest, ok1 := cutUser(p)
	username, share, rest, ok2 := cutUser(rest)
	if !ok1 || !ok2 || len(name) < 2 {
		return false
	}
	if !bytes.Equal(name, x.name) {
		at, err := strconv.ParseInt(string(name[1:]), 36, 64)
		if err != nil {
			return false
		}
		x.name, x.at = append(x.name[:0], name...), at
	}
	x.encoded = append(x.encoded[:0], p[:len(p)-len(rest)]...)
	x.from, x.username, x.share = string(from), string(username), string(share)
	return true
}

// cutEnvelope removes the metadata properties from m and decodes them into m and o. x holds the first two.
func (x *envelopeDecoder) cutEnvelope(m *Message, now int64) (o envelope, ok bool) {
	flags, rest := x.name[0], m.Properties[len(x.encoded):]
	if o.share, o.state = x.share, flags&envelopeState != 0; o.state || flags&envelopeStamp != 0 {
		var change, more []byte
		if change, more, rest, ok = cutUser(rest); !ok || len(more) == 0 || more[0]-'0' > 2 {
			return o, false
		}
		if message.StateOf(m).Stamp, ok = hlc.Parse(string(change)); !ok {
			return o, false
		}
		if o.state {
			m.QoS, o.requested = packet.QoS(more[0]-'0'), string(more[1:]) == envelopeRequested
		}
	}
	at := min(x.at, now) // the peer's clock may be ahead
	m.From, m.Username = x.from, x.username
	m.HasUsername, m.Inside = flags&envelopeUsername != 0, flags&envelopeInside != 0
	message.FlagsOf(m).Declined = flags&envelopeDeclined != 0
	m.At = time.Unix(0, at)
	if m.HasExpiry { // the peer sent the remaining time, but Expiry counts from m.At
		m.Expiry = uint32(min(int64(m.Expiry)+(now-at)/int64(time.Second), 0xFFFFFFFF))
	}
	if m.Properties = rest; flags&envelopeNoOrigin == 0 {
		x.marked = origin.AppendMarked(x.marked[:0], rest)
		m.Properties = x.marked
	}
	return o, true
}

// handleForward handles a PUBLISH from a peer. The message is delivered to local subscribers and never sent on to
// another node.
//
// The publisher's node has already applied the access rules and the hooks. A message that this node cannot store closes the link
// instead of being rejected, so that the peer keeps it.
func (c *Conn) handleForward(b *Batch, flags byte, body []byte) Next {
	p := &b.in
	// Consecutive messages often have the same envelope, whose properties are then validated and decoded only once.
	p.KnownUser = b.ofPeer.encoded
	err := p.Decode(c.version, flags, body)
	p.KnownUser = nil
	if err != nil {
		return c.fail(b, err)
	}
	if p.TopicAlias != 0 || len(p.SubscriptionIDs) > 0 {
		return c.fail(b, packet.ProtocolError)
	}
	m := &b.msg
	*m = Message{} // see handleClientPublish
	m.Payload, m.QoS, m.Retain, m.Dup = p.Payload, p.QoS, p.Retain, p.Dup
	m.HasExpiry, m.Expiry, m.Properties = p.HasExpiry, p.Expiry, p.Properties
	if !b.ofPeer.holds(p.Properties) && !b.ofPeer.decode(p.Properties) {
		if name, kind, _, ok := cutUser(p.Properties); ok && string(name) == envelopeSync {
			return c.handleSync(b, string(kind), p.Payload)
		}
		return c.fail(b, packet.ProtocolError)
	}
	if b.e.closing.Load() { // as if the link had closed already; see awaitAcknowledgments
		return ReadOn
	}
	message.StateOf(m).Skew = b.e.timeline.Skew()
	o, ok := b.ofPeer.cutEnvelope(m, b.now+message.StateOf(m).Skew)
	if !ok {
		return c.fail(b, packet.ProtocolError)
	}
	b.share = o.share
	if o.state { // it replicates a retained message, and is no publication
		m.Topic = string(p.Topic)
		return c.handleState(b, m, o.requested)
	}
	if p.QoS == 2 {
		// This precedes the control messages, so that a repeated one has no second effect either.
		known, code := c.session.recordQoS2(b, c, p.PacketID, c.zone.load())
		if code != packet.Success {
			return c.fail(b, code)
		}
		if known {
			c.acknowledge(b, p, packet.Success, nil)
			return ReadOn
		}
	}
	if kind, name := linkproto.ParseControl(b.share); kind == linkproto.ToOutbox {
		return c.handleOutbox(b, p, m, name)
	} else if kind != linkproto.NoControl {
		return c.handleControlMessage(b, p, m)
	}
	en := b.lookupCrossed(p.Topic)
	m.Topic, p.Known = en.topic, en.topic
	b.route(en)
	publisher := c.qos2Packet(p)
	b.peer = c.link.peer // a session that is moving accepts a message only from certain nodes
	defer func() { b.peer = "" }()
	mayLackRoom := m.QoS > 0 && (b.e.durable.store.Err() != nil || b.e.isShort())
	if mayLackRoom && !b.admitForwarded(m, en, publisher) {
		return c.rejectAtLimit(b, p, limitStore) // the peer keeps the message and sends it again
	}
	if m.Retain || b.e.retainer.late.any.Load() {
		b.retainForwarded(m)
	}
	if p.Dup && p.HasExpiry && p.Expiry == 0 { // a link must repeat what it has begun, but no subscriber's delivery has begun [MQTT-3.3.2-5]
		b.countDrops(DropExpired, 1)
		b.droppedForAll(m, DropExpired)
		c.acknowledge(b, p, packet.Success, nil)
		return ReadOn
	}
	if en.receivers() >= minAudience {
		b.peerLoad = &c.link.load
		b.peerLoad.isDelivering.Store(true)
	}
	wanted := b.wanted
	_, sh := b.publish(m, en, publisher)
	if b.reply.awaitsRound && en.receivers() >= minAudience { // all later answers on the link would wait behind its acknowledgment
		b.reply.awaitsRound = false
		b.e.links.pace.awaitedRound.Store(b.e.pager.requestRound())
	}
	// The publication is never revoked: after a store failure, the peer repeats it with a packet identifier that the
	// link session already knows.
	c.acknowledge(b, p, packet.Success, nil)
	if p.QoS == 1 && c.followsAckDelay(b.e) && en.receivers() < minAudience { // the publishers of a broadcast wait for the acknowledgment
		c.shareForwardedCommit(b, wanted)
	}
	if sh != nil {
		sh.Unref()
	}
	if c.link.intake.state.Load() != intakeOver {
		return c.paceIntake(b, m, en.receivers())
	}
	return ReadOn
}

// lastAckTimeout bounds how long a shutdown waits for the commit of forwarded messages.
const lastAckTimeout = time.Second

// awaitAcknowledgments waits until a closing engine has acknowledged the QoS 1 messages that it has taken from its peers. The store
// commits them anyway, so a peer that sent them again would repeat them.
func (l *links) awaitAcknowledgments(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, lastAckTimeout)
	defer cancel()
	for _, s := range l.sessions() {
		c := s.conn.Load()
		isAcknowledged := func() bool {
			if c.followsAckDelay(l.e) {
				l.e.durable.store.Want(l.e.durable.store.Staged())
			}
			return !c.hasHandler() && !c.hasDeferred(wait.isPuback)
		}
		if c != nil && !pollUntil(ctx, func() bool { return l.e.halted.Load() || isAcknowledged() }) {
			l.e.log.Info("closing a link before its last messages are acknowledged: QoS 1 messages may be repeated", "id", c.link.peer)
		}
	}
}

// admitForwarded reports whether a node that is short of space takes a QoS 1 or 2 message from a peer. It does unless its store is
// failing or has used up its reserve.
func (b *Batch) admitForwarded(m *Message, en *topicEntry, publisher qos2Packet) bool {
	b.watchReceivers(m, en)
	if b.e.storeFails() {
		return !b.cannotPersist(m, en, publisher)
	}
	return !persistsFor(b.crossed(en)) || b.e.overdraw(storedSize(m))
}

// crossed returns the receivers of a message from a peer: the local subscribers, or only the share group that the peer
// has named.
func (b *Batch) crossed(en *topicEntry) ([]delivery, []*shareGroup) {
	if b.share == "" {
		return en.deliveries, nil
	}
	name, filter, _, _ := topic.ParseShare(b.share)
	if len(en.groups) > fewGroups { // clients control the number of groups, so avoid a linear search
		if b.one[0] = b.e.router.groupOf(filter, name); b.one[0] == nil {
			return nil, nil
		}
		return nil, b.one[:]
	}
	for i, g := range en.groups {
		if g.name == name && g.node.filter == filter {
			return nil, en.groups[i : i+1]
		}
	}
	return nil, nil
}

// feedLink is Feed for a link or an outbox. Its packets are not counted in the metrics. It does not stop reading because
// of pending output, since two nodes that both did so would deadlock. The output is still bounded: deliveries as for
// clients, and acknowledgments by the peer's inflight window.
func (c *Conn) feedLink(b *Batch, p []byte) Next {
	var before [MessagesReceived]int64
	copy(before[:], b.counts[:])
	sent, bytes, published := b.counts[PacketsSent], b.counts[BytesSent], b.counts[PacketsPublishSent]
	if c.link != nil {
		c.link.feeding.Store(true)
		defer c.link.feeding.Store(false)
	}
	next := c.parseLink(b, p)
	sent, bytes, published = b.counts[PacketsSent]-sent, b.counts[BytesSent]-bytes, b.counts[PacketsPublishSent]-published
	if len(p) > 0 { // a partial packet counts as activity, and parsing may have taken long
		now := b.e.time()
		c.lastSeen.Store(now)
		if c.link != nil {
			got := func(m Metric) bool { return b.counts[m] != before[m] }
			c.link.catchUp.NoteInput(now, got(PacketsPingreq), got(PacketsPubackReceived) || got(PacketsPubrecReceived))
		}
	}
	before[BytesReceived] -= int64(len(p))
	copy(b.counts[:], before[:])
	b.counts[PacketsSent] += sent
	b.counts[BytesSent] += bytes
	b.counts[PacketsPublishSent] += published
	return next
}

// A node awaits PUBREL only for packet identifiers that its peer has in flight. A rollback of either node breaks this
// invariant, and the next message with such an identifier would be dropped as a duplicate. Each node therefore begins a
// resumed link by naming its QoS 2 identifiers in flight, and the peer forgets all others.

// linkGreeting returns the first packet of a link, which takes the place of a CONNACK. The connection is not ready yet,
// so no delivery and no other request can precede that packet. If the link is not resumed, the moves stop waiting for its lost queues.
func (c *Conn) linkGreeting(b *Batch, resumed bool) []byte {
	if !resumed {
		b.e.moves.linkRestarted(b, c.link.peer)
		c.link.catchUp.Answers.Add(-1) // the answer to this ping must not pass for the answer to a later one
		return (*packet.Pingreq)(nil).Append(nil, packet.V5)
	}
	p := packet.Unsubscribe{Filters: []string{linkproto.InFlight(c.session.inFlightQoS2())}}
	p.PacketID = b.e.links.expectAnswer(c, b.now)
	return p.Append(nil, packet.V5)
}

// expectAnswer returns the packet identifier for a request that the caller sends on c itself.
func (l *links) expectAnswer(c *Conn, now int64) uint16 {
	l.sending.Lock()
	defer l.sending.Unlock()
	return c.link.routes.Expect(now, routesync.Request{})
}

// request sends a request on c, in order with those about routes.
func (l *links) request(b *Batch, c *Conn, names []string, r routesync.Request) {
	l.sending.Lock()
	defer l.sending.Unlock()
	c.sendRequest(b, names, r)
}

// inFlightQoS2 returns the packet identifiers of the QoS 2 deliveries that may have been sent, as a set of bits.
func (s *Session) inFlightQoS2() *big.Int {
	ids := new(big.Int)
	s.view(func(v sessionView) {
		for p := range v.window {
			if p.State == queue.WaitRec || p.State == queue.WaitComp {
				ids.SetBit(ids, int(p.ID), 1)
			}
		}
		for p := range v.queued { // a restore can leave them in the queue
			if p.QoS == 2 && p.Flags&queue.Sent != 0 {
				ids.SetBit(ids, int(queue.Identifier(p.Seq)), 1)
			}
		}
	})
	return ids
}

// forgetStaleIdentifiers stops awaiting PUBREL for the packet identifiers that the peer does not have in flight.
func (c *Conn) forgetStaleIdentifiers(b *Batch, inFlight *big.Int) {
	s := c.session
	stale := 0
	s.edit(b, func(q sessionEdit) {
		for _, id := range q.releases() {
			if inFlight.Bit(int(id)) == 0 && s.conn.Load() == c {
				_, at := q.endRelease(id)
				b.stage(at)
				stale++
			}
		}
	})
	if stale > 0 {
		b.e.log.Warn("forgetting QoS 2 handshakes that the other node does not know, as after a rollback", "peer_node", c.link.name, "count", stale)
	}
}

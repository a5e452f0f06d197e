package engine

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/internal/inflight"
	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/internal/output"
	"github.com/lacewing-mqtt/lacewing/engine/internal/permission"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// outcome is the result of an attempt to deliver a message.
type outcome byte

const (
	sent    outcome = iota // added to the connection's output
	queued                 // added to the session's queue
	dropped                // dropped and counted
	full                   // the output is full; nothing was done
	waiting                // the connection is not ready, or may not have the message yet; nothing was done
	closed                 // the connection is closed; nothing was done
)

// isPending reports whether nothing was done with the message.
func (o outcome) isPending() bool { return o >= full }

// deliver delivers a message to s. It writes directly to the connection's output if ordering and limits allow that, and
// queues the message otherwise. group is the share group that chose s, or nil. from is the publisher's client ID. A new
// check here or in accept must also go into foresee.
func (s *Session) deliver(b *Batch, k *fanout, d *delivery, group *shareGroup, from string) (taken bool) {
	z := s.policy()
	if d.skipsOwn(z, from) {
		return false
	}
	m := k.m
	mv := s.moving.Load()
	if mv != nil && group == nil && !mv.accepts(b.peer) {
		return true // another node delivers it as part of the move
	}
	if s.owesRetained() && group == nil {
		s.feedAhead(b, m, false)
	}
	qos := d.effectiveQoS(z, m)
	if s.outbox != nil {
		return s.outbox.dropIfDeclined(m.Topic, qos) || s.collect(b, k, qos)
	}
	if qos == 0 && s.stream != nil {
		if !s.recordsQoS0(b, k) {
			return true
		}
		qos = 1 // so that it is persisted and gets an offset
	}
	retain := m.Retain && d.rap // [MQTT-3.3.1-9] [MQTT-3.3.1-12] [MQTT-3.3.1-13]
	if qos == 0 && mv == nil && !s.tracksRetained(m) {
		if c := s.directConn(); c != nil {
			if s.blocksRevoked(k) {
				return false
			}
			c.mu.Lock()
			k.group = group
			out := c.write(b, k, d.ids, 0, retain, 0, false)
			if out == sent {
				s.noteDelivered(b, c, k, granted{0, retain})
			}
			c.mu.Unlock()
			if out == sent || out == dropped {
				return true
			}
		} else if s.kind == kindReplies {
			return s.e.replies.offer(m)
		}
	}
	var sl slot // a composite literal would be built elsewhere and copied (BenchmarkForward)
	sl.Msg, sl.IDs, sl.Group, sl.At, sl.QoS = k.refMessage(), d.ids, group.handle(), k.now, qos
	sl.Flags = queue.RetainFlag(retain)
	s.mu.Lock()
	taken = !s.blocksRevoked(k) && s.accept(b, k, &sl, z)
	s.mu.Unlock()
	return taken
}

// owesRetained reports whether a subscription of s has not received all its retained messages.
func (s *Session) owesRetained() bool { return s.detour.Load()&detourFeed != 0 }

// directConn returns the connection to which a QoS 0 message may be written without s.mu, or nil. The detour and the screen
// must be read after the connection, because both are set before it.
func (s *Session) directConn() *Conn {
	if c := s.conn.Load(); s.detour.Load() == 0 {
		return c
	}
	return nil
}

// collect is the end of deliver for an outbox. If the outbox is empty and PassOn has set a node, the message is forwarded
// to that node at once.
func (s *Session) collect(b *Batch, k *fanout, qos packet.QoS) bool {
	o := s.outbox
	sl := slot{Msg: k.refMessage(), At: k.now, QoS: qos}
	if k.m.Retain {
		sl.Flags = queue.Retain
	}
	if qos == 0 { // it will not be acknowledged, and a Handover must not duplicate it
		o.notePassed(sl.Msg)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	// A message from another node waits for PassOn. Otherwise two nodes that disagree about the sender would bounce it
	// back and forth.
	if l := o.via; l != nil && !k.crossed && s.queue.Len()+s.window.Live() == 0 {
		l.mu.Lock()
		crossed := o.cross(editOf(b, l), k, &sl)
		l.mu.Unlock()
		if crossed {
			return true
		}
	}
	o.signal()
	return s.accept(b, k, &sl, s.policy())
}

// accept sends or queues the delivery sl. It returns false if s has ended, or declines the offer of a share group. It
// takes its own reference to the message. It may modify sl, but does not keep the pointer. s.mu is held.
//
// An ordinary message passes the first three checks, is numbered if its session is persisted, and is then sent or queued.
func (s *Session) accept(b *Batch, k *fanout, sl *slot, z *Zone) bool {
	if s.dead {
		return s.superseded && s.dropLate(b, k, sl)
	}
	heldBack := false
	if s.moving.Load() != nil {
		heldBack = s.holdsBack()
		if s.mustForward(sl, heldBack) {
			return s.forward(b, k, sl)
		}
	}
	if s.isOffered(k, sl) && !s.considerOffer(b, k.offer, sl, z) {
		return false
	}

	c, stored := s.conn.Load(), s.storeFor(sl)
	if stored != nil {
		k.store(b)
		sl.Seq, sl.At = s.number(stored), b.now
	} else {
		k.final = k.final || sl.QoS == 2
		if c != nil && c.tenant != nil {
			b.e.space.noteVolatile(c.tenant, sl.Msg.Size(), b.now)
		}
	}

	out := waiting
	awaitsCommit := stored != nil && sl.QoS == 2
	switch {
	case heldBack:
	case s.isEnding():
		return false
	case c != nil && !s.hasBacklog() && !awaitsCommit:
		out = s.begin(b, c, k, sl, z)
		if out.isPending() && s.isOffered(k, sl) && s.markBusy(k.offer) {
			return false
		}
	}
	if out.isPending() {
		out = s.queueOrDrop(b, k, sl, z, heldBack)
	}
	if stored != nil && out != dropped {
		s.putDelivery(b, stored, sl)
	}
	if out == sent {
		s.setDetour(detourBacklog, false)
	}
	return true
}

// mustForward reports whether the moving session s passes sl to its new home node now. s.mu is held.
func (s *Session) mustForward(sl *slot, heldBack bool) bool {
	return s.isStub() && (sl.Group != nil || !heldBack)
}

// isOffered reports whether a share group offers sl to s on the terms in k.offer.
func (s *Session) isOffered(k *fanout, sl *slot) bool {
	return sl.Group != nil && k.offer.to != nil && k.offer.to.s == s
}

// considerOffer reports whether s meets the terms of a share group. It stores a temporary session that will have to queue the
// message; see share_temporary.go. s.mu is held.
func (s *Session) considerOffer(b *Batch, o offer, sl *slot, z *Zone) bool {
	if o.to.hides(sl.Msg.Topic) || s.declines(o, sl, z) {
		return false
	}
	if s.persisted.Load() == nil && sl.QoS > 0 && o.to.group.persistentAnywhere && !s.hasRoom(z) {
		editOf(b, s).storeTemporary()
	}
	return true
}

// storeFor returns the persisted state of s if sl has to be persisted, and otherwise nil.
func (s *Session) storeFor(sl *slot) *persistedState {
	if sl.QoS == 0 {
		return nil
	}
	return s.persisted.Load()
}

// isEnding reports whether s has lost the connection with which it ends. s.mu is held.
func (s *Session) isEnding() bool { return s.conn.Load() == nil && s.expiry == 0 }

// hasBacklog reports whether s has deliveries to send, which a new one must not overtake. s.mu is held.
func (s *Session) hasBacklog() bool { return s.queue.Len() > 0 || s.unsent > 0 }

// queueOrDrop adds sl to the queue, or to the deliveries that a move holds back, within their limits. s.mu is held.
func (s *Session) queueOrDrop(b *Batch, k *fanout, sl *slot, z *Zone, heldBack bool) outcome {
	offline, offered := s.conn.Load() == nil, s.isOffered(k, sl)
	if sl.Group == nil && sl.Flags&queue.Sent == 0 && s.hides(sl.Msg.Topic) {
		b.withhold(s, sl.Msg.Topic)
		return dropped
	}
	if sl.QoS == 0 && offline && !z.StoreQoS0 {
		b.dropped(s, sl.Msg, DropOffline)
		return dropped
	}
	if b.e.memoryPressure() != MemoryNormal && s.lacksMemoryFor(k.m, sl) && !s.yieldBacklog(editOf(b, s)) {
		// A message that was published with QoS 0 has not passed lacksRoom, even if the zone upgrades its delivery.
		if sl.QoS == 0 || k.m.QoS == 0 {
			b.dropped(s, sl.Msg, DropMemory)
			return dropped
		}
		s.boundMemory()
	}
	if offered && k.offer.passed && offline {
		s.carried++
	}
	sl.At = b.now
	if heldBack {
		if !s.makeSpace(b, s.heldBack(), 0, sl, z) {
			return dropped
		}
		sl.Msg.Ref()
		s.heldBack().Push(0, *sl)
		return queued
	}
	ignoresLimit := offered && k.offer.need == needNothing || sl.Msg.From == fromTakeover
	if !ignoresLimit && !s.makeSpace(b, &s.queue, z.priority(&sl.Msg.Message), sl, z) {
		return dropped
	}
	sl.Msg.Ref()
	s.enqueue(b, *sl, z)
	if s.queue.Len() == 1 { // acknowledgments repeat this while the backlog lasts
		s.considerGrowth(b.now, s)
	}
	return queued
}

// lacksMemoryFor reports whether the queue has reached its share of memory, and the delivery sl of m is not exempt. s.mu is held.
func (s *Session) lacksMemoryFor(m *Message, sl *slot) bool {
	isControl := sl.Group != nil && groupOf(sl).control != ""
	return s.queueClosed(sl.QoS > 0) && !isImported(m) && m.From != fromTakeover && !isControl
}

// begin writes sl to the output of c and, for QoS 1 and 2, adds it to the window. It takes its own reference to the
// message. s.mu is held.
func (s *Session) begin(b *Batch, c *Conn, k *fanout, sl *slot, z *Zone) outcome {
	if sl.QoS > 0 && s.windowFull(c, z) {
		return full
	}
	if sl.Seq != 0 && !s.recordSending(b, c, sl, z) {
		return full
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.takesDeliveries() {
		return waiting
	}
	k.group = groupOf(sl)
	if sl.QoS == 0 {
		out := c.write(b, k, sl.IDs, 0, sl.Flags&queue.Retain != 0, 0, false)
		switch out {
		case sent:
			s.noteDelivered(b, c, k, grantedBy(sl))
			s.noteRetainedSent(b, sl)
		case full:
			c.wantsRoom = true
		}
		return out
	}
	if c.out != nil && c.out.Size() > b.e.settings.Load().maxOutput() {
		c.wantsRoom = true
		return full
	}
	var p *slot
	if id := sl.FixedID(); id == 0 {
		p = s.window.Push(sl)
	} else if old := s.window.Find(id); old == nil || old.State == queue.Free {
		p = s.window.PushNumbered(sl)
	} else { // a delivery from 65,535 sequence numbers ago still has the identifier
		return full
	}
	p.State = queue.WaitAck
	p.SetSent(b.now)
	if sl.QoS == 2 {
		p.State = queue.WaitRec
	}
	out := c.write(b, k, sl.IDs, sl.QoS, sl.Flags&queue.Retain != 0, p.ID, sl.Flags&queue.Sent != 0)
	if out == sent {
		p.Flags |= queue.Sent | queue.Open
		if d := s.persisted.Load(); d != nil {
			d.begun = max(d.begun, sl.Seq)
		}
		s.noteDelivered(b, c, k, grantedBy(sl))
		s.noteRetainedSent(b, sl)
		k.hold(p.Msg)
		s.armRetry(b, c, z)
		if s.flow != nil {
			s.noteSend(b.now, z)
		}
		return sent
	}
	s.window.Free(p)
	return out
}

// skipsOwn reports whether the message is the client's own and No Local applies [MQTT-3.8.3-3].
func (d *delivery) skipsOwn(z *Zone, from string) bool {
	return (d.noLocal || z.IgnoreLoopDeliver) && d.s.clientID == from
}

// effectiveQoS returns the QoS with which m is delivered [MQTT-3.8.4-6] [MQTT-3.8.4-8].
func (d *delivery) effectiveQoS(z *Zone, m *Message) packet.QoS {
	if z.UpgradeQoS {
		return d.qos
	}
	return min(m.QoS, d.qos)
}

// windowFull reports whether a QoS 1 or 2 delivery must wait for acknowledgements [MQTT-3.3.4-9] [MQTT-4.9.0-2]. s.mu
// is held.
func (s *Session) windowFull(c *Conn, z *Zone) bool {
	return s.unsent > 0 || s.window.Live() >= s.openMax(c, z)
}

// maxBridgeQoS2 is the number of incomplete QoS 2 messages that mosquitto holds by default. While it has that many, it discards
// further QoS 1 and 2 messages. It acknowledges them nevertheless, because MQTT 3 has no reason codes.
const maxBridgeQoS2 = 20

// openMax returns the maximum number of unacknowledged QoS 1 and 2 deliveries. s.mu is held.
func (s *Session) openMax(c *Conn, z *Zone) int {
	n := min(queue.MaxOpen, int(c.receiveMax))
	if z.MaxInflight > 0 {
		n = min(n, s.windowSize(c, z))
	}
	if s.hasFullBridge(c) {
		n = min(n, maxBridgeQoS2)
	}
	if x := s.bound.Load(); x != nil && x.oneAtATime {
		return 1
	}
	return n
}

// hasFullBridge reports whether c is an MQTT 3 bridge that has reached maxBridgeQoS2. s.mu is held.
func (s *Session) hasFullBridge(c *Conn) bool {
	return c.bridge && c.version != packet.V5 && s.window.QoS2() >= maxBridgeQoS2
}

// windowSize returns the zone's MaxInflight, or the size to which the window has grown from there. s.mu is held.
func (s *Session) windowSize(c *Conn, z *Zone) int {
	if s.flow == nil || !c.adaptsInflight(z) {
		return z.MaxInflight
	}
	if s.window.Bytes() >= inflight.MaxBytes && s.unsent == 0 { // a resend takes no more memory
		return z.MaxInflight
	}
	return s.flow.Size()
}

// adaptsInflight reports whether the window of c may grow. Nothing overtakes a message in flight, so with priorities it grows only as
// far as the client has asked for.
func (c *Conn) adaptsInflight(z *Zone) bool {
	return z.AdaptInflight && z.MaxInflight > 0 && (z.QueuePriorities == nil || c.statesReceiveMaximum())
}

// statesReceiveMaximum reports whether the client has said how many messages it accepts. A gateway's value is not its client's.
func (c *Conn) statesReceiveMaximum() bool {
	return c.receiveMax < packet.DefaultReceiveMaximum && c.l.options().protoName(c.version) == "MQTT"
}

// considerGrowth gives the window a controller if the backlog of holder calls for one. It is called when s has taken as much of that
// backlog as it can. holder is s, or another member of its share group. The locks of both are held.
func (s *Session) considerGrowth(now int64, holder *Session) {
	c, z := s.conn.Load(), s.policy()
	if c == nil || !c.adaptsInflight(z) {
		return
	}
	backlog := holder.backlogLen()
	ceiling := min(holder.observeBacklog(now, backlog), int(c.receiveMax))
	if backlog > 0 && c.statesReceiveMaximum() {
		ceiling = int(c.receiveMax)
	}
	switch {
	case s.flow != nil:
		s.flow.RaiseCeiling(ceiling)
	case ceiling > z.MaxInflight && s.demand() >= z.MaxInflight:
		s.flow = inflight.New(now, z.MaxInflight, ceiling)
		if !c.statesReceiveMaximum() {
			s.e.windowBackoffs.Apply(s.clientID, s.flow)
			if s.expiry == 0 {
				s.flow.Restrain()
			}
		}
		s.flow.NoteSend(now, s.demand())
	}
}

// backlogLen returns the number of messages that s has yet to send, without the retained messages of its new subscriptions. s.mu
// is held.
func (s *Session) backlogLen() int {
	n := s.queue.Len() - int(s.queue.Fed()) + int(s.unsent)
	if s.readers != nil {
		return clampToInt(int64(n) + s.readers.unread)
	}
	return n
}

// observeBacklog records the length of the backlog of s, and returns the ceiling that it justifies, or 0. s.mu is held.
func (s *Session) observeBacklog(now int64, backlog int) (ceiling int) {
	z := s.policy()
	if backlog <= z.MaxInflight { // it drains in one round
		s.trend = nil
		return 0
	}
	if s.trend == nil {
		s.trend = inflight.NewTrend(now, backlog)
	}
	// Retained messages and replays fill half of a queue without any risk of an overflow.
	limit := s.limit(z)
	nearsLen := limit.Len > 0 && s.queue.Len()-int(s.queue.Fed()) > limit.Len/2
	nearsBytes := limit.Bytes > 0 && s.queue.Bytes() > limit.Bytes/2
	messageSize := s.queue.Bytes() / int64(max(s.queue.Len(), 1))
	return s.trend.Observe(now, inflight.Backlog{
		Len: backlog, MessageSize: messageSize, NearLimit: nearsLen || nearsBytes, ExpiresAt: s.queue.LastExpiry(),
	})
}

// noteSend reports a sent message to the window's controller, and releases a controller that is no longer needed. s.mu is held.
func (s *Session) noteSend(now int64, z *Zone) {
	s.flow.NoteSend(now, s.demand())
	if s.flow.IsIdle(now) || s.flow.Initial() != z.MaxInflight {
		s.flow = nil
	}
}

// noteBreak records that the connection of s has broken, which a grown window may have caused. s.mu is held.
func (s *Session) noteBreak(now int64) {
	if s.flow != nil {
		s.e.windowBackoffs.NoteDisconnect(now, s.clientID, s.flow, s.window.Live())
	}
}

// demand returns the number of deliveries that are unacknowledged or queued. s.mu is held.
func (s *Session) demand() int { return s.window.Live() + s.queue.Len() }

// shrinkUnusedWindow shrinks the window of a session that sends nothing, and releases the controller of an idle one. s.mu is held.
func (s *Session) shrinkUnusedWindow(now int64) {
	if s.flow == nil {
		return
	}
	s.flow.ShrinkUnused(now, s.demand())
	if s.flow.IsIdle(now) {
		s.flow = nil
	}
}

// maxInflight returns the current size of the in-flight window.
func (v sessionView) maxInflight(z *Zone) int {
	s := v.session
	c := s.conn.Load()
	if c == nil {
		return z.MaxInflight
	}
	s.shrinkUnusedWindow(s.e.time())
	return s.openMax(c, z)
}

// fixedWindow describes the fixed limit that the in-flight window has reached, or returns "".
func (v sessionView) fixedWindow() string {
	s := v.session
	switch c, z := s.conn.Load(), s.policy(); {
	case c == nil:
	case s.window.Live() >= int(c.receiveMax):
		return fmt.Sprintf("the client's Receive Maximum of %d", c.receiveMax)
	case s.hasFullBridge(c):
		return fmt.Sprintf("the limit of %d QoS 2 messages for an MQTT 3 bridge", maxBridgeQoS2)
	case c.adaptsInflight(z) && !c.statesReceiveMaximum() && s.window.Live() == inflight.DefaultCeiling:
		return fmt.Sprintf("the limit of %d for a client without a Receive Maximum", inflight.DefaultCeiling)
	case !c.adaptsInflight(z) && z.MaxInflight > 0 && s.window.Live() >= z.MaxInflight:
		return fmt.Sprintf("zone.%s.max_inflight = %d", s.zone.Load().name, z.MaxInflight)
	}
	return ""
}

// noteDelivered counts a message that was sent for the first time, and buffers the event for the hooks. c.mu is held.
func (s *Session) noteDelivered(b *Batch, c *Conn, k *fanout, given granted) {
	c.sent.delivered++
	if len(b.e.hooks.Load().delivered) > 0 && s.kind.has(isClient) {
		b.events = append(b.events, event{kind: evDelivered, s: s, m: k.refMessage().Ref(), granted: given})
	}
}

// write encodes the message of k into the connection's output. It enforces the output limit only for QoS 0. c.mu is
// held.
//
// Every delivery to a client passes through write, whether it is direct, queued or resent, so the mountpoint and the permissions are
// enforced here. Unless the outcome is sent, the output and the client's topic aliases are unchanged.
func (c *Conn) write(b *Batch, k *fanout, ids *[]uint32, qos packet.QoS, retain bool, id uint16, dup bool) outcome {
	if c.dead {
		return closed
	}
	if !c.takesDeliveries() {
		return waiting
	}
	mayBeForeign := c.mountpoint != "" || strings.HasPrefix(k.m.Topic, "$")
	if mayBeForeign && !c.mayReceive(k.m.Topic) {
		b.dropped(c.session, k.refMessage(), DropDenied)
		return dropped
	}
	if p := c.session.permissions.Load(); p != nil {
		if p.Waits {
			return waiting
		}
		c.session.refreshIfExpired(p, b.now)
		switch p.Judge(k.m.Topic) {
		case permission.Withhold:
			b.withhold(c.session, k.m.Topic)
			return dropped
		case permission.Keep:
			c.session.noteStall()
			return waiting
		}
	}
	var head []byte
	var at int     // the offset of the packet identifier in head
	var fresh bool // head introduces a new topic alias
	switch {
	case c.sharesHeader(k, ids):
		f := k.frame(b, c.version == packet.V5, qos, retain)
		head, at = f.b, f.id
	case ids == nil && c.link != nil && !retain && len(k.m.Properties) == 0 && !k.m.HasExpiry: // a faster shape (BenchmarkLink)
		b.bytes, at = packet.AppendPlainV5(b.bytes[:0], qos, k.m.Topic, b.toPeer.encode(b.e.onCurrentClock(k.m), k.group, 0), len(k.m.Payload))
		head = b.bytes
	default:
		head, fresh = c.shape(b, k, ids, qos, retain)
		at = packet.PacketIDOffset(head)
	}
	size := len(head) + len(k.m.Payload)
	if c.maxPacket > 0 && size > int(c.maxPacket) { // [MQTT-3.1.2-24] [MQTT-3.1.2-25]
		b.dropped(c.session, k.refMessage(), DropTooLarge)
		if fresh {
			delete(c.aliasOut, k.m.Topic)
		}
		return dropped
	}
	// An empty output takes a message of any size. For QoS 1 and 2, the caller has checked the limit.
	if c.out == nil {
		c.out = output.New()
	} else if qos == 0 && !c.out.Admits(size, b.e.settings.Load().maxOutput()) {
		if fresh {
			delete(c.aliasOut, k.m.Topic)
		}
		return full
	}
	var frame []byte
	if k.refers() {
		frame = c.out.Write(head)
		c.out.Refer(k.refMessage())
	} else {
		frame = c.out.Reserve(size)
		copy(frame[copy(frame, head):], k.m.Payload)
	}
	if qos > 0 {
		// Only the copy in the output is changed, because head may be shared.
		packet.SetPacketID(frame, at, id)
		if dup {
			packet.SetDup(frame) // [MQTT-3.3.1-1]
		}
	}
	c.sent.packets++
	c.sent.messages++
	if c.link != nil {
		b.counts[MessagesForward]++
	} else if k.count {
		b.counts[PacketsSent]++
		b.counts[PacketsPublishSent]++
		b.counts[MessagesSent]++
		b.counts[PayloadSent] += int64(len(k.m.Payload))
		b.counts[MessagesQoS0Sent+2*Metric(qos)]++
	}
	c.touch(b)
	if c.out.Size() >= earlyFlush && !c.writing && !c.blocked {
		b.urgent = append(b.urgent, c) // it cannot be written while locks are held
	}
	if b.e.traces.Load() != nil && c.link == nil {
		c.tracePublish(b, k.m, true, qos, retain, dup, id)
	}
	return sent
}

// sharesHeader reports whether c gets the header that the receivers of the message of k have in common.
func (c *Conn) sharesHeader(k *fanout, ids *[]uint32) bool {
	return ids == nil && !c.shaped && (len(k.m.Properties) == 0 || !c.l.e.origins.affects(k.m.Properties))
}

// shape encodes a header for this client alone, applying its mountpoint, topic alias, subscription identifiers and setting for origins.
// fresh reports a new topic alias, which the caller must remove if it does not send the packet. c.mu is held.
func (c *Conn) shape(b *Batch, k *fanout, ids *[]uint32, qos packet.QoS, retain bool) (head []byte, fresh bool) {
	m := k.m
	p := &b.out
	p.Dup, p.QoS, p.Retain, p.PacketID = false, qos, retain, 0
	p.Payload = m.Payload
	p.Properties, p.HasExpiry, p.Expiry = m.Properties, m.HasExpiry, 0
	if p.HasExpiry {
		p.Expiry = message.Remaining(m, k.now)
	}
	var bare packet.Properties // without the origin
	if c.link != nil {
		p.Properties = c.forwardedProperties(b, k, retain)
		bare = p.Properties
	} else if len(m.Properties) > 0 {
		if c.tenant != nil {
			p.Properties = c.unmountResponseTopic(m.Properties)
		}
		p.Properties, bare = c.selectOrigin(p.Properties)
	}
	name := m.Topic[len(c.mountpoint):] // the caller has checked mayReceive
	p.TopicAlias, p.SubscriptionIDs = 0, nil
	if c.version == packet.V5 {
		alias, known := c.alias(m.Topic)
		p.TopicAlias = alias
		if known { // [MQTT-3.3.2-8]
			name = ""
		}
		fresh = alias != 0 && !known
		if ids != nil {
			p.SubscriptionIDs = *ids
		}
	}
	b.name = append(b.name[:0], name...)
	p.Topic = b.name
	if len(bare) < len(p.Properties) && p.Size(c.version) > int(cmp.Or(c.maxPacket, packet.MaxRemaining)) {
		p.Properties = bare
	}
	b.bytes = p.AppendHead(b.bytes[:0], c.version)
	p.SubscriptionIDs = nil
	return b.bytes, fresh
}

// foresee predicts the outcome of deliver, and changes no queue or output. It mirrors the checks of deliver and accept. size takes
// the place of the length of the payload, and waiting is the length of the queue.
func (s *Session) foresee(b *Batch, k *fanout, d *delivery, from string, size int) (f Fate, qos packet.QoS, waiting int) {
	z := s.policy()
	if d.skipsOwn(z, from) {
		return FateNoLocal, 0, 0
	}
	qos = d.effectiveQoS(z, k.m)
	if s.moving.Load() != nil {
		return FateMoving, qos, 0
	}
	if s.hides(k.m.Topic) {
		return FateWithheld, qos, 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	waiting = s.queue.Len()
	c := s.conn.Load()
	if s.dead || s.isEnding() {
		return FateNone, qos, waiting
	}
	if c != nil {
		if !c.mayReceive(k.m.Topic) {
			return FateNone, qos, waiting
		}
		direct := !s.hasBacklog() && !s.permissions.Load().IsWaiting() && (qos == 0 || !s.windowFull(c, z))
		out := c.foresee(b, k, d, qos, size)
		// The state of the output matters only to a message that bypasses the queue. One that is too large is dropped on either
		// path.
		if out != FateQueued && (direct || out == FateTooLarge) {
			return out, qos, waiting
		}
	} else if qos == 0 && !z.StoreQoS0 {
		return dropReasonOf(DropOffline).fate, qos, waiting
	}
	// The message has to be queued. A shortage of space takes precedence over the limits of the queue.
	switch x := s.bound.Load(); {
	case qos > 0 && x != nil && x.refusal == refusing:
		return FateRefused, qos, waiting
	case !s.isFull(&s.queue, z, message.Size(k.m)-len(k.m.Payload)+size, qos):
		return FateQueued, qos, waiting
	case s.queue.CanEvict(z.priority(k.m), qos, s.refusesWhenFull(z)):
		return FateReplaces, qos, waiting
	case qos > 0 && s.refusesWhenFull(z):
		return FateRefused, qos, waiting
	case qos == 0 && c != nil:
		return dropReasonOf(DropOutputFull).fate, qos, waiting
	}
	return dropReasonOf(DropQueueFull).fate, qos, waiting
}

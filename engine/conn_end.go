package engine

import (
	"context"
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// ending describes why and how a connection ends.
type ending struct {
	reason     string
	code       packet.ReasonCode // sent in an MQTT 5 DISCONNECT; Success means that none is sent
	text       string            // reason string of that DISCONNECT
	clientCode packet.ReasonCode // reason code of the client's DISCONNECT
	detail     string            // explanation for the client event log
	noWill     bool              // the client disconnected normally, which discards its will [MQTT-3.14.4-3]
	lateWill   bool              // with noWill: the will is dropped and counted, because it could contradict a newer connection
	endSession bool              // end the session regardless of its expiry interval
	// keepSession keeps even a clean session for the connection that is taking it over.
	keepSession bool
	// postponeWill leaves the will to the timer of a session that continues, even if the will has no delay.
	postponeWill bool
	// skipsGrace says that the successor is inside this process, so it has not overtaken any packets; see closeGrace.
	skipsGrace bool
}

// isBreak reports whether the client may have failed. It has neither left in good order, nor been told to leave.
func (x *ending) isBreak() bool {
	switch x.reason {
	case ReasonClosed, ReasonKeepAlive, ReasonTakenOver, ReasonProtocol:
		return true
	}
	return x.clientCode.Failed()
}

// end closes the connection, whatever the reason. It may be called from any goroutine, and only the first call has an
// effect. That call detaches the session, publishes the will and calls the hooks. If there is a will while a packet is being handled, the
// last two steps are left to the end of that handling, so that the packet's message precedes the will.
func (c *Conn) end(b *Batch, x ending) {
	c.beginHandling()
	defer c.endHandling()
	if !c.ended.CompareAndSwap(false, true) {
		return
	}
	e := b.e
	e.wheel.Stop(&c.timer)
	c.endLease()
	c.keepBucket(b)
	if p := c.pause.Load(); p != nil {
		p.cancel()
	}
	if e.halted.Load() { // the session and the will belong to the next engine on this journal
		c.closeTransport(b, x)
		return
	}
	c.mu.Lock()
	left, hasConnack := c.will, c.ready
	c.mu.Unlock()
	if x.reason == ReasonTakenOver && !hasConnack { // the client never learns that this connection was accepted
		x.noWill = true
	}
	if c.activity.Load()&willCancelled != 0 && x.reason != ReasonProtocol { // an invalid packet may be that DISCONNECT
		x.noWill = true
	}
	if !x.noWill {
		c.captureWillAuthor(e)
	}
	hadWill := left != nil
	s, sessionEnded, w := e.sessions.leave(b, c, x)
	sessionContinues := s != nil && !sessionEnded
	connectedFired := c.closeTransport(b, x)
	if sessionContinues {
		s.updateMemberships(b)
	}
	c.l.count(x.reason)
	if x.lateWill && hadWill && !e.homes.copies.isPublished(left) {
		e.dropLateWill(s.clientID)
	}
	r := endReport{ending: x, session: s, will: w, hadWill: hadWill, sessionEnded: sessionEnded, connectedFired: connectedFired}
	// A handler that begins after this check finds c.ended set, and routes nothing.
	if hasOtherHandler := c.activity.Load()&activeHandlers > 1; w != nil && hasOtherHandler {
		e.sessions.ending.postpone(c, r)
		c.activity.Or(reportPostponed)
		b.fireHooks()
		return
	}
	c.reportEnd(b, r)
}

// An endReport is what remains of Conn.end once the connection is closed and has left its session.
type endReport struct {
	ending
	session *Session // nil if the client has not got one
	will    *will    // nil unless it is due now

	hadWill, sessionEnded, connectedFired bool
}

// reportEnd publishes the will and calls the hooks. The caller is a handler of c.
func (c *Conn) reportEnd(b *Batch, r endReport) {
	e, s := b.e, r.session
	sessionContinues := s != nil && !r.sessionEnded
	var receipt receipt
	if r.will != nil {
		receipt = c.beginWillReceipt(b, r.will)
		e.publishWill(b, s.clientID, s, r.will)
		if sessionContinues {
			s.update(b, recordEdit.save)
		}
	}
	if r.hadWill && sessionContinues {
		e.homes.renewPresence(s)
	}
	if r.connectedFired {
		c.fireDisconnected(r.ending)
	}
	c.endRecord(b, r.hadWill)
	if r.sessionEnded {
		s.terminate(b, r.reason)
	}
	b.endReceipt(receipt)
	b.fireHooks()
}

// reportPostponedEnd calls reportEnd for a connection whose last handler has returned. Of several callers, one gets the report.
func (c *Conn) reportPostponedEnd() {
	c.beginHandling()
	defer c.endHandling()
	e := c.l.e
	r, ok := e.sessions.ending.takeReport(c)
	if !ok {
		return
	}
	defer e.sessions.ending.postponed.Add(-1)
	defer c.activity.And(^reportPostponed)
	if !e.halted.Load() { // otherwise the will belongs to the next engine on this journal
		b := e.borrowBatch()
		defer b.release()
		c.reportEnd(b, r)
	}
}

// closeTransport sends the DISCONNECT, if any, and closes the transport of a connection that has ended. It reports
// whether the ClientConnected hooks were called.
func (c *Conn) closeTransport(b *Batch, x ending) (connectedFired bool) {
	c.mu.Lock()
	c.queueAcks(b)
	c.queueDisconnect(b, x)
	if c.hasLeft() {
		b.e.readAhead.left.Add(-1)
	}
	c.ready, c.closing, c.awaitsReader, c.wantsRoom = false, true, false, false
	if c.wait != nil { // unacknowledged packets are sent again on the next connection
		b.wanted = max(b.wanted, c.wait.last) // the client's next connection, or a move, may wait for that
		c.wait.drop()
		c.wait = nil
	}
	c.endReason = x.reason
	connectedFired = c.connectedFired
	c.aliasOut = nil
	c.mu.Unlock()
	c.flush(b) // also closes the transport [MQTT-3.14.4-2] [MQTT-4.13.2-1]
	if c.link != nil {
		b.e.links.remove(c, x.reason)
	}
	return connectedFired
}

// queueDisconnect tells an MQTT 5 client why its connection ends, unless the output is discarded. c.mu is held.
func (c *Conn) queueDisconnect(b *Batch, x ending) {
	if c.ready && !c.dead && c.version == packet.V5 && x.code != packet.Success { // [MQTT-3.14.0-1] [MQTT-4.13.1-1]
		d := packet.Disconnect{Code: x.code, Reason: x.text} // [MQTT-3.14.2-2]
		p := d.Append(nil, c.version)
		if c.maxPacket > 0 && len(p) > int(c.maxPacket) { // [MQTT-3.14.2-3]
			d.Reason = ""
			p = d.Append(p[:0], c.version)
		}
		if c.maxPacket == 0 || len(p) <= int(c.maxPacket) {
			c.queue(b, p)
			b.counts[PacketsDisconnectSent]++
			c.traceOut(b, packet.TypeDisconnect, 0, x.code)
		}
	}
}

// captureWillAuthor attaches the client's identity and cached rules to its will, so that publishWill can authorize it.
// A will is in effect once its connection has a session, even while the CONNACK is still waiting for a commit.
// c.ended is set.
func (c *Conn) captureWillAuthor(e *Engine) {
	c.mu.Lock()
	w, hasSession := c.will, c.ready
	c.mu.Unlock()
	if w == nil {
		return
	}
	if !hasSession && !e.sessions.hasAttached(c) {
		return
	}
	l, hasReachedSource := c.login(), c.acl.Bequeath(&w.acl)
	if hasReachedSource || l.rules != nil || l.attributes != nil || e.hasAccessRules() {
		w.info, w.login = new(c.describe()), l
	}
}

func (c *Conn) fireDisconnected(x ending) {
	c.fireEvent(ClientEvent{Kind: ClientLeft, Code: max(x.code, x.clientCode), Reason: x.reason, Text: x.detail})
	if hooks := c.l.e.hooks.Load().clientDisconnected; len(hooks) > 0 {
		info := c.describe()
		for _, h := range hooks {
			h(info, x.reason)
		}
	}
}

// fireConnected calls the ClientConnected hooks. If the connection has already ended, it also calls the
// ClientDisconnected hooks, which end leaves to it so that the two events stay in order.
func (c *Conn) fireConnected() {
	e := c.l.e
	c.fireEvent(ClientEvent{Kind: ClientCame, Login: c.loginFacts()})
	if hooks := e.hooks.Load().clientConnected; len(hooks) > 0 {
		info := c.describe()
		for _, h := range hooks {
			h(info)
		}
	}
	c.mu.Lock()
	c.connectedFired = true
	reason := c.endReason
	c.mu.Unlock()
	if reason != "" {
		c.fireDisconnected(ending{reason: reason})
	}
}

// Closed tells the engine that the transport is closed. err is nil after a normal end of stream. The driver calls it
// exactly once, and calls no other method afterwards. The connection ends when the input of earlier calls has been handled.
func (c *Conn) Closed(b *Batch, err error) {
	b.begin()
	c.discardOutput(b)
	if err != nil {
		c.l.e.log.Debug("connection lost", "peer", c.info.Peer, "listener", c.l.name(), "err", err)
	}
	if x := (ending{reason: ReasonClosed, detail: describeLoss(err)}); c.postponeClose(x) {
		c.markLeft(b)
	} else {
		c.end(b, x)
	}
}

// Broken tells the engine that the peer has reset the connection after Feed has returned Hold. The driver still passes on the remaining
// input when it is resumed, and then calls Closed. Broken has the same calling rules as [Conn.Feed].
func (c *Conn) Broken(b *Batch) {
	b.begin()
	c.discardOutput(b)
	c.markLeft(b)
}

// discardOutput drops all further output, which also ends a pause for unread replies.
func (c *Conn) discardOutput(b *Batch) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.dead, c.blocked = true, false
	if c.awaitsReader {
		c.touch(b)
	}
}

// End closes the connection on behalf of a gateway, for a reason specific to its protocol. Like the Reason constants,
// reason is counted and passed to hooks, so it must come from a small fixed set. detail is free text for the client
// event log.
func (c *Conn) End(reason, detail string) {
	c.Do(func(b *Batch) {
		b.begin()
		c.end(b, ending{reason: reason, detail: detail})
	})
}

// handleDisconnect handles DISCONNECT.
func (c *Conn) handleDisconnect(b *Batch, flags byte, body []byte) Next {
	b.counts[PacketsDisconnectReceived]++
	var d packet.Disconnect
	if err := d.Decode(c.version, flags, body); err != nil { // [MQTT-3.14.1-1]
		return c.fail(b, err)
	}
	c.traceIn(b, packet.TypeDisconnect, 0, d.Code)
	if d.SessionExpiry.Set {
		c.mu.Lock()
		if c.expiry == 0 && d.SessionExpiry.Value != 0 {
			c.mu.Unlock()
			return c.fail(b, packet.ProtocolError)
		}
		c.expiry = c.capExpiry(d.SessionExpiry.Value, c.zone.load())
		c.mu.Unlock()
	}
	if c.link != nil && d.Code == packet.ServerShuttingDown {
		b.e.links.routes.NoteDeparture(c.link.peer)
	}
	c.end(b, ending{reason: ReasonNormal, noWill: d.Code == packet.NormalDisconnection, clientCode: d.Code, detail: d.Reason})
	return Stop
}

// A CONNECT is abandoned if its client has closed the connection without sending a PUBLISH. The client has probably tried again, so such a
// CONNECT must not take a session over, create or erase one, or leave a will. In a cluster, the check is made under the claim: a client
// that is still there at that moment gets a later claim for its retry.
//
// The transport only knows that the stream has an end. What precedes that end can be a TLS alert as well as a message, so the engine reads on.

// maxEarlyInput is how many bytes are searched for a PUBLISH. A client that has sent more is served.
const maxEarlyInput = 64 << 10

// closeDetector is a Transport that can tell, without reading, whether the peer has closed its side.
type closeDetector interface{ IsPeerClosed() bool }

// mayBeAbandoned reports whether isAbandoned has to read on. A CONNECT that can change nothing is not checked, which saves a system call,
// and answers the health checks that close their side at once. hasSession says that the client may have a session.
func (c *Conn) mayBeAbandoned(hs *handshake, hasSession bool) bool {
	t, ok := c.t.(closeDetector)
	if !ok || hs.publishes || !c.ofClient() {
		return false
	}
	hasEffect := hasSession || c.expiry > 0 || hs.connect.Will != nil || c.l.e.homed(hs.req.ClientID) != nil
	return hasEffect && t.IsPeerClosed()
}

// isAbandoned reports whether the CONNECT of c is abandoned. It is for blocking calls, and waits only for input that has already arrived.
func (c *Conn) isAbandoned(ctx context.Context, hs *handshake, hasSession bool) bool {
	if !c.mayBeAbandoned(hs, hasSession) {
		return c.ended.Load()
	}
	for in, open := []byte(nil), true; open; in, open = c.pause.Load().awaitInput(ctx, len(in)) {
		hs.publishes = len(in) > maxEarlyInput || hasPublish(c.version, slices.Concat(c.tail, in))
		if hs.publishes {
			return false
		}
	}
	return true
}

// hasPublish reports whether one of the packets in p is a PUBLISH.
func hasPublish(v packet.Version, p []byte) bool {
	for len(p) > 0 {
		h, n, err := packet.ParseHeader(v, p)
		if err != nil {
			return false
		}
		if h.Type == packet.TypePublish {
			return true
		}
		p = p[min(n+h.Remaining, len(p)):]
	}
	return false
}

// openUnlessAbandoned is openSession for a client of a standalone node that has closed its side.
func (c *Conn) openUnlessAbandoned(hs *handshake) Next {
	return c.runBlocking(nil, func(ctx context.Context) func(*Batch) Next {
		if c.isAbandoned(ctx, hs, true) {
			return c.endAbandoned
		}
		return func(b *Batch) Next { return c.openSession(b, hs) }
	})
}

// endAbandoned ends a connection whose CONNECT is abandoned. The listener counts it as closed.
func (c *Conn) endAbandoned(b *Batch) Next {
	b.e.log.Debug("CONNECT ignored: the client has closed the connection", "clientid", c.clientID(), "peer", c.info.Peer, "listener", c.l.name())
	c.end(b, ending{reason: ReasonClosed})
	return Stop
}

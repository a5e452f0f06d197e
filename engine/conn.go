package engine

import (
	"bytes"
	"cmp"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/backend"
	"github.com/lacewing-mqtt/lacewing/engine/internal/bufpool"
	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/internal/output"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// Conn is the MQTT state machine of one connection. The driver must serialize its calls to Feed, Writable and Closed.
// Deliveries, timers and takeovers act on the connection concurrently, from other goroutines.
type Conn struct {
	l    *Listener
	t    Transport
	info ConnInfo
	zone connZone // the listener's, until a tenant's replaces it at the login

	// These fields are set while CONNECT is handled, before other goroutines can find the connection through its
	// session. They are constant afterwards, unless noted.
	session       *Session // guarded by sessions.mu until it is set
	version       packet.Version
	cleanStart    bool
	bridge        bool
	link          *linkConn // set if the peer is another node; nil for clients
	problemInfo   bool      // the client accepts reason strings and user properties in all packets [MQTT-3.1.2-29]
	shaped        bool      // a mountpoint or topic aliases prevent sharing encoded PUBLISH packets with other clients
	keepAlive     uint16    // seconds; SetKeepAlive changes it with mu held
	receiveMax    uint16    // the client's Receive Maximum: the limit on unacknowledged QoS 1 and 2 deliveries
	aliasMaxOut   uint16
	aliasMaxIn    uint16
	announced     uint16 // the broker's Receive Maximum, as sent in CONNACK
	maxPacket     uint32 // the client's Maximum Packet Size; 0 means no limit
	requestedAt   int64  // instant at which the CONNECT arrived
	connectedAt   int64
	number        int64 // see ClientInfo.Connection
	username      string
	hasUsername   bool
	hadAccessTurn bool  // see awaitAccessTurn
	receiving     uint8 // see Receiving; changed by the driver
	unpausedKiB   uint8 // input since the last pause, up to 255 KiB; see ReadLimit
	tenantSource  tenantSource
	returning     bool    // the client of a tenant already had a session; set before the connection can be found
	tenant        *tenant // nil if the client has none; set with mu held
	mounted       int     // number of topic levels that the mountpoint adds
	mountpoint    string
	method        string // enhanced authentication method, if any
	will          *will  // guarded by mu

	loggedRefusal bool // see refuseFilter; changed by the driver

	ended      atomic.Bool   // end was called
	unhandled  atomic.Int32  // messages that a pause delays
	activity   atomic.Int32  // see inputCutOff
	limitsSeen atomic.Uint32 // the value of Engine.limitsVersion that limits reflects
	published  atomic.Uint32 // bit 1<<q is set once the client has published at QoS q
	lastSeen   atomic.Int64  // instant at which the client last showed activity
	timer      timer
	aliasIn    map[uint16]string         // topic aliases set by the client; used only while parsing input
	loggedIn   atomic.Pointer[login]     // see Conn.login
	lease      atomic.Pointer[lease]     // nil if the login does not expire
	acl        backend.Cache             // the decisions and the answers of the sources
	limits     *connLimits               // nil if no rate limit applies; changed with mu held
	hs         *handshake                // set during CONNECT, a re-authentication or a blocking call
	tail       []byte                    // unparsed input: a partial packet, or packets that a pause delays
	pause      atomic.Pointer[connPause] // nil unless the connection is paused

	takeover      atomic.Pointer[takeover] // nil unless another connection or a move waits for this one
	priorityUntil atomic.Int64             // instant at which its priority with the driver expires, or 0; see conn_input.go

	received struct{ bytes, packets, messages atomic.Int64 }

	// mu guards the output and the other fields below. Only the goroutine that has set writing calls Transport.Write, and it
	// releases mu for that. A caller may hold Session.mu, and must not take it while it holds mu.
	mu             sync.Mutex
	out            *output.Buffer    // output buffer; nil when empty
	wait           *deferred         // packets that wait for a store commit; usually nil
	aliasOut       map[string]uint16 // topic aliases set by the broker
	expiry         uint32            // session expiry interval in seconds
	counted        uint32            // the low bits of sent.messages at the last countSent
	replies        int32             // upper bound on the bytes in out that are not deliveries
	writing        bool              // a goroutine is in Transport.Write
	blocked        bool              // the transport is full
	gotWritable    bool              // Writable was called since the current Write began
	touched        uint8             // the kinds of Batch that have the connection on their lists to flush
	dead           bool              // output is discarded
	closing        bool              // the next flush closes the transport
	awaitsReader   bool              // the connection is paused until its replies have drained
	wantsRoom      bool              // the session has deliveries that did not fit into the output
	ready          bool              // a successful CONNACK is in the output, so deliveries may follow
	connectedFired bool              // the ClientConnected hooks were called
	recordDue      bool              // the connection is to be recorded when its timer fires
	respondedAt    int64             // instant of the last packet in the output that is not a delivery
	endReason      string
	record         connRecord
	marked         marked
	sent           struct {
		bytes, packets, messages int64
		delivered                int64 // messages, not counting retransmissions
	}
}

// fire handles the connection's timer. It writes a pending connection record, and enforces the idle timeout before CONNACK
// and the keep-alive after it.
func (c *Conn) fire(b *Batch) {
	if c.ended.Load() {
		return
	}
	c.mu.Lock()
	connected, since := c.ready, c.connectedAt
	isStalling := c.awaitsReader && c.blocked // the client causes its own pause, by not reading
	recordDue := c.recordDue
	var timeout int64 // 0 means no keep-alive
	if connected {    // until then, another goroutine may be setting c.keepAlive
		timeout = c.keepAliveTimeout()
	}
	c.mu.Unlock()
	if recordDue {
		c.putRecord(b)
	}
	last, p := c.lastSeen.Load(), c.pause.Load()
	if p != nil && !isStalling {
		var isListening bool
		if last, isListening = p.lastHeard(); !isListening || !connected {
			c.setTimeout(b.now, b.now+min(cmp.Or(timeout, keepAliveCheckInterval), keepAliveCheckInterval))
			return
		}
	}
	excused := c.link != nil && c.link.feeding.Load()
	woke := b.e.woke.Load()
	last = max(last, woke)
	if !connected {
		if due := max(since, woke) + int64(c.zone.load().IdleTimeout); c.zone.load().IdleTimeout == 0 {
			return
		} else if b.now < due {
			c.setTimeout(b.now, due)
			return
		}
		c.end(b, ending{reason: ReasonIdle})
		return
	}
	if timeout == 0 {
		return
	}
	due := last + timeout
	if excused && b.now >= due {
		due = b.now + timeout
	}
	if b.now < due {
		c.setTimeout(b.now, due)
		return
	}
	if isStalling { // it reads no replies, so its further packets are not handled
		c.end(b, ending{reason: ReasonKeepAlive, code: packet.KeepAliveTimeout})
		return
	}
	c.timeOut(b)
}

// setTimeout sets the timer for an instant at which the connection may time out. The timer first fires watchTime earlier. By then, most
// clients have sent a packet, so the engine rarely has to watch for a stall.
func (c *Conn) setTimeout(now, due int64) {
	e := c.l.e
	if early := due - int64(watchTime); early > now {
		e.setTimer(&c.timer, early)
		return
	}
	e.setTimer(&c.timer, due)
	e.watchUntil(now, due)
}

// keepAliveTimeout returns how long the client may be silent, in nanoseconds.
func (c *Conn) keepAliveTimeout() int64 {
	backoff := c.zone.load().KeepAliveBackoff
	return int64(2 * backoff * float64(c.keepAlive) * float64(time.Second))
}

// Info describes the client. ok is false before the connection is accepted and after it has ended.
func (c *Conn) Info() (info ClientInfo, ok bool) {
	c.mu.Lock()
	ok = c.ready
	c.mu.Unlock()
	if ok {
		c.describeTo(&info)
	}
	return info, ok
}

// SetKeepAlive changes the keep-alive interval and restarts it; 0 disables it. It is for gateways whose protocol lets a
// client do this. It must be serialized with Feed, and has no effect unless the connection has been accepted.
func (c *Conn) SetKeepAlive(seconds uint16) {
	now := c.l.e.time()
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.ready {
		return
	}
	c.keepAlive = seconds
	c.noteAlive(now)
	if seconds > 0 {
		c.setTimeout(now, now+c.keepAliveTimeout())
	}
}

// Do calls f with a temporary Batch and then flushes the Batch. It is for drivers that have no Batch of their own.
func (c *Conn) Do(f func(b *Batch)) {
	b := c.l.e.borrowBatch()
	defer b.release()
	f(b)
}

// Feed processes bytes received from the client and tells the driver whether to continue reading. Any output is written
// when b is flushed. The caller may reuse p after Feed returns.
func (c *Conn) Feed(b *Batch, p []byte) Next {
	b.begin()
	activity := c.beginHandling()
	defer c.endHandling()
	if c.ended.Load() {
		return Stop
	}
	b.counts[BytesReceived] += int64(len(p))
	c.received.bytes.Add(int64(len(p)))
	if c.priorityUntil.Load() != 0 {
		c.expirePriority(b.now)
	}
	if pause := c.pause.Load(); pause != nil {
		if next, isPaused := pause.readAhead(b, p); isPaused {
			return next
		}
	}
	if activity&inputCutOff != 0 {
		c.end(b, c.takeover.Load().how)
		return Stop
	}
	c.unpausedKiB = uint8(min(int(c.unpausedKiB)+len(p)>>10, math.MaxUint8))
	if next := c.handleInput(b, p); next != readOnSuspended {
		return next
	}
	return ReadOn
}

// handleInput handles c.tail and then p. Afterward, it pauses a connection that has to wait before its next input.
func (c *Conn) handleInput(b *Batch, p []byte) Next {
	if b.congesting = 0; !c.ofClient() {
		next := c.feedLink(b, p)
		if next == ReadOn && b.congesting >= burstyRead && c.link != nil {
			return c.yieldToBacklog(b)
		}
		return next
	}
	c.updateLimits()
	limits := c.limits // nil for the read that contains the CONNECT
	if limits != nil {
		limits.chargeBytes(b.now, len(p))
	}
	if next := c.read(b, p); next != ReadOn {
		return next
	}
	if c.limits != nil {
		if limits == nil {
			c.limits.chargeBytes(b.now, len(p))
		}
		if c.limits.bytesPaid > b.now {
			return c.pauseUntil(b, forByteRate, c.limits.bytesPaid)
		}
	}
	if b.congesting > 0 && ((b.congesting >= burstyRead && !c.isReplaced()) || b.e.isBackedUp()) {
		return c.yieldToBacklog(b)
	}
	return c.pauseIfOutputFull(b)
}

// uploadStep is the number of bytes of an incomplete packet that reset the keep-alive. A client cannot send PINGREQ during
// a long upload, but single bytes must not keep a connection open.
const uploadStep = 256

// Receiving tells the engine that n bytes have arrived which the driver may be unable to pass to Feed yet, such as a
// part of a TLS record. They count toward the keep-alive. It has the same calling rules as [Conn.Feed].
func (c *Conn) Receiving(b *Batch, n int) {
	n += int(c.receiving)
	if n >= uploadStep {
		b.begin()
		c.noteAlive(b.now)
	}
	c.receiving = uint8(n % uploadStep)
}

// tenantAfter returns the client's tenant after parse has returned next. Unless reading continues, another goroutine may be
// completing the login.
func (c *Conn) tenantAfter(next Next) *tenant {
	if next == ReadOn {
		return c.tenant
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.tenant
}

// read parses p and updates the connection's counters.
func (c *Conn) read(b *Batch, p []byte) Next {
	packets, messages := b.counts[PacketsReceived], b.counts[MessagesReceived]
	steps := (len(c.tail)+len(p))/uploadStep - len(c.tail)/uploadStep
	next := c.parse(b, p)
	messages = b.counts[MessagesReceived] - messages
	tenant := c.tenantAfter(next)
	if tenant != nil {
		tenant.bytesIn.Add(int64(len(p)))
	}
	n := b.counts[PacketsReceived] - packets
	if n != 0 || steps != 0 { // [MQTT-3.1.2-24] [MQTT-3.1.2-22]
		c.lastSeen.Store(b.now)
	}
	if n != 0 {
		c.received.packets.Add(n)
		if messages != 0 {
			b.lookAhead, b.cacheMisses = b.cacheMisses >= manyCacheMisses, 0
			if tenant != nil {
				tenant.messagesIn.Add(messages)
			}
			c.received.messages.Add(messages)
		}
	}
	return next
}

// pauseIfOutputFull pauses c if its pending replies exceed the output limit. Conn.flush resumes it once they have drained.
// Deliveries do not count: the queue limits them, and a slow subscriber's packets must be handled.
func (c *Conn) pauseIfOutputFull(b *Batch) Next {
	c.mu.Lock()
	hasRoom := c.wait.size()+int(c.replies) <= b.e.settings.Load().maxOutput() || c.dead
	c.mu.Unlock()
	if hasRoom {
		return ReadOn
	}
	b.counts[OutputHolds]++
	_, next := c.suspend(b, forOutput, nil)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.awaitsReader = !c.closing
	c.touch(b) // the replies may have drained meanwhile
	return next
}

// parse handles the complete packets in c.tail followed by p, and leaves the remaining input in c.tail.
func (c *Conn) parse(b *Batch, p []byte) Next {
	b.prefetchInflight(c.version, p)
	b.hasRoutes = false
	next := c.parsePackets(b, p)
	c.flushAcks(b)
	return next
}

// parsePackets does the work of parse, but may leave acknowledgements in b.acks.
func (c *Conn) parsePackets(b *Batch, p []byte) Next {
	for len(c.tail) > 0 {
		h, n, next := c.parseHeader(b, c.tail)
		size := n + h.Remaining
		switch {
		case next == overRate:
			return c.throttle(b, p)
		case next != ReadOn:
			return next
		case n == 0: // the fixed header is incomplete
			if len(p) == 0 {
				return ReadOn
			}
			c.tail = bufpool.Append(c.tail, p[:1], 0)
			p = p[1:]
			continue
		case size > len(c.tail):
			more := min(size-len(c.tail), len(p))
			c.tail = bufpool.Append(c.tail, p[:more], size)
			p = p[more:]
			if len(c.tail) < size {
				return ReadOn
			}
		}
		tail := c.tail
		c.tail, b.assembly = nil, message.Assembly{Buf: tail}
		next = c.handlePacket(b, h, tail[n:size])
		handled := b.assembly // it is not released while a blocking call or further packets need the buffer
		b.assembly = message.Assembly{}
		if next != ReadOn {
			rest := tail[size:len(tail):len(tail)]
			return c.stopParsing(b, next, append(rest, p...))
		}
		if len(tail) > size {
			c.tail = tail[size:]
		} else {
			handled.Release()
		}
	}
	ahead := b.lookAhead && c.link == nil && c.mountpoint == ""
	for prefetched := 0; len(p) > 0; prefetched-- {
		if packet.Type(p[0]>>4) != packet.TypePublish {
			if p = c.plainAcks(b, p); len(p) == 0 {
				break
			}
		}
		if ahead && prefetched <= 0 {
			b.prefetchRoutes(c.version, p)
			prefetched = maxPrefetch
		}
		h, n, next := c.parseHeader(b, p)
		if next != ReadOn {
			if next == overRate {
				return c.throttle(b, p)
			}
			return next
		}
		size := n + h.Remaining
		if n == 0 || size > len(p) {
			c.tail = bufpool.Append(nil, p, size)
			return ReadOn
		}
		if next := c.handlePacket(b, h, p[n:size]); next != ReadOn {
			return c.stopParsing(b, next, bytes.Clone(p[size:]))
		}
		p = p[size:]
	}
	return ReadOn
}

// stopParsing follows a packet that has ended the connection, or that needs a blocking call. rest is the remaining input.
func (c *Conn) stopParsing(b *Batch, next Next, rest []byte) Next {
	if next != Hold {
		c.discardInput(rest)
		return next
	}
	if len(rest) > 0 { // an empty slice would keep its buffer alive
		c.tail = rest
	}
	return c.startBlocking(b)
}

// parseHeader parses and checks the fixed header at the start of p. n is the length of the header, or 0 if it is
// incomplete.
func (c *Conn) parseHeader(b *Batch, p []byte) (h packet.Header, n int, next Next) {
	if c.version == 0 && packet.Type(p[0]>>4) != packet.TypeConnect { // [MQTT-3.1.0-1]
		c.end(b, ending{reason: ReasonProtocol})
		return h, 0, Stop
	}
	h, n, err := packet.ParseHeader(c.version, p)
	if err == packet.ErrIncomplete {
		return packet.Header{}, 0, ReadOn
	}
	if err != nil {
		return h, 0, c.fail(b, err)
	}
	if limit := c.zone.load().MaxPacketSize; limit > 0 && n+h.Remaining > limit { // [MQTT-3.2.2-15]
		c.rejectOversized(b, h.Type, n+h.Remaining, limit)
		return h, 0, Stop
	}
	if c.limits != nil && h.Type == packet.TypePublish && c.limits.messageDelay(b.now) > 0 {
		return h, n, overRate
	}
	return h, n, ReadOn
}

// handlePacket handles one complete packet and then calls the hooks for the events that it caused.
func (c *Conn) handlePacket(b *Batch, h packet.Header, body []byte) Next {
	if c.ended.Load() {
		if h.Type == packet.TypePublish && c.countsDiscarded() {
			c.unhandled.Add(1)
		}
		return Stop
	}
	b.counts[PacketsReceived]++
	b.reply = replyWait{}
	next := c.dispatch(b, h, body)
	if len(b.events)+len(b.lines) > 0 {
		b.fireHooks()
	}
	if b.spent >= laneBudget && b.role == ownGoroutine {
		c.renewBudget(b)
	}
	if b.reply.awaitsRound && b.role == broadcastLane && next == ReadOn && !c.isReplaced() {
		return c.yieldToPager(b)
	}
	return next
}

// dispatch calls the handler for the packet's type.
func (c *Conn) dispatch(b *Batch, h packet.Header, body []byte) Next {
	if c.session == nil {
		return c.dispatchHandshake(b, h, body)
	}
	switch h.Type {
	case packet.TypePublish:
		if c.limits != nil {
			c.limits.chargeMessage(b.now)
		}
		if c.link != nil {
			return c.handleForward(b, h.Flags, body)
		}
		if c.unhandled.Load() > 0 { // a scan has counted this message
			c.unhandled.Add(-1)
		}
		before := b.wanted
		b.pressing, b.sharing.hasWaiter = false, false
		next := c.handleClientPublish(b, h.Flags, body)
		if b.wanted > before && !b.pressing && next == ReadOn {
			c.shareCommit(b, before)
		}
		return next
	case packet.TypePuback, packet.TypePubrec, packet.TypePubrel, packet.TypePubcomp:
		return c.handleAck(b, h, body)
	}
	c.flushAcks(b)
	switch h.Type {
	case packet.TypeSubscribe:
		return c.handleSubscribe(b, h.Flags, body)
	case packet.TypeUnsubscribe:
		return c.handleUnsubscribe(b, h.Flags, body)
	case packet.TypePingreq:
		b.counts[PacketsPingreq]++
		var ping packet.Pingreq
		if err := ping.Decode(c.version, h.Flags, body); err != nil {
			return c.fail(b, err)
		}
		if c.link != nil {
			b.e.links.announceOwedCuts(b, c)
		}
		if !c.isReadAhead() { // otherwise it was answered when it was read
			c.answerPing(b)
		}
		return ReadOn
	case packet.TypeDisconnect:
		return c.handleDisconnect(b, h.Flags, body)
	case packet.TypeAuth:
		return c.handleAuth(b, h.Flags, body)
	}
	if c.link != nil {
		return c.handleAnswer(b, h, body)
	}
	// A second CONNECT [MQTT-3.1.0-2], or a packet that only servers send.
	if h.Type == packet.TypeConnect {
		b.counts[PacketsConnect]++
	}
	return c.fail(b, packet.ProtocolError)
}

// answerPing sends a PINGRESP [MQTT-3.12.4-1]. For a client on a socket, it overtakes the deferred packets that follow the CONNACK,
// so that the client stays connected through a long wait for the store.
func (c *Conn) answerPing(b *Batch) {
	c.traceIn(b, packet.TypePingreq, 0, packet.Success)
	b.counts[PacketsPingresp]++
	b.bytes = (*packet.Pingresp)(nil).Append(b.bytes[:0], c.version)
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.closing:
	case c.ready && c.isNetworkClient():
		c.queue(b, b.bytes)
	default:
		c.queueWait(b, wait{kind: packet.TypePingresp}, b.bytes)
	}
}

// fail closes the connection after a protocol violation. An MQTT 5 client first gets a DISCONNECT with the reason code
// [MQTT-4.13.1-1]; older versions have no such packet [MQTT-4.8.0-1].
func (c *Conn) fail(b *Batch, err error) Next {
	code := packet.CodeOf(err)
	reason := ReasonProtocol
	switch code {
	case packet.PacketTooLarge:
		reason = ReasonTooLarge
	case packet.ServerBusy:
		reason = ReasonBusy
	}
	if c.session == nil && c.hs != nil && c.version == packet.V5 {
		return c.refuse(b, code)
	}
	b.e.log.Debug("invalid packet", "clientid", c.clientID(), "peer", c.info.Peer, "listener", c.l.name(), "err", err)
	detail := err.Error()
	if detail == code.String() {
		detail = ""
	}
	c.end(b, ending{reason: reason, code: code, detail: detail})
	return Stop
}

func (c *Conn) clientID() string {
	if s := c.session; s != nil {
		return s.clientID
	}
	if hs := c.hs; hs != nil {
		return hs.req.ClientID
	}
	return ""
}

// isReady reports whether a successful CONNACK is in the output.
func (c *Conn) isReady() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.ready
}

// connectedSince returns the instant at which the connection was accepted.
func (c *Conn) connectedSince() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.connectedAt
}

// restartIdleTimeout gives a connection that has no CONNACK yet its whole idle timeout again.
func (c *Conn) restartIdleTimeout(now int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.ready {
		c.connectedAt = now
	}
}

// requestedExpiry returns the session expiry interval while the CONNECT is handled, during which nothing else changes it.
func (c *Conn) requestedExpiry() uint32 { return c.expiry }

// endsItsSession reports whether the session ends with the connection.
func (c *Conn) endsItsSession() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.expiry == 0
}

// countDelivered returns the number of messages that were sent, without retransmissions.
func (c *Conn) countDelivered() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.sent.delivered
}

// countBytes returns the number of bytes that were sent and received.
func (c *Conn) countBytes() (sent, received int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.sent.bytes, c.received.bytes.Load()
}

// currentWill returns the will, or nil.
func (c *Conn) currentWill() *will {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.will
}

// claimWill records the claim under which the will, if there is one, takes effect.
func (c *Conn) claimWill(claim Fence) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.noteWill(claim)
}

// limitWill makes the will, if there is one, lapse once tooLate is set.
func (c *Conn) limitWill(tooLate *atomic.Bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.will != nil {
		c.will.tooLate = tooLate
	}
}

// takeWill removes the will of an ending connection, which may be nil. It also returns the final session expiry interval.
func (c *Conn) takeWill() (w *will, expiry uint32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	w, c.will = c.will, nil
	return w, c.expiry
}

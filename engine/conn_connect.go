package engine

import (
	"bytes"
	"context"
	"encoding/base32"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// handshake is what a connection needs from CONNECT to CONNACK, or in a re-authentication, and not afterwards.
type handshake struct {
	connect         packet.Connect
	req             ConnectRequest
	assigned        bool // the broker made the client id up
	certNameMissing bool // the user name should be that of a certificate, but there is none
	certName        bool // the user name is that of a verified certificate
	exchange        AuthExchange
	data            []byte // authentication data of a CONNACK
	why             string // it is refused, for operators
	// work is what handOver was given, until it is started, and desk where it waits for its turn; nil: it does not.
	work      func(context.Context) func(*Batch) Next
	fallback  func(*Batch) Next // what follows if nobody can be asked; nil: the client is refused
	pool      *authPool
	lookup    *aclLookup // that work asks, if desk is that of a source
	recheck   *recheck   // of the session of another user; nil mostly
	waited    bool       // for a desk, maybe long
	announced bool       // another node was told that the session is here
	claim     Fence      // that the registry has to be told about; zero: none
	// Of a Handover: the subscriptions here are not all that the client had, and what it is owed a PUBREL for.
	resubscribe bool
	releases    []uint16
}

// dispatchEarly handles a packet before CONNACK.
func (c *Conn) dispatchEarly(b *Batch, h packet.Header, body []byte) Next {
	switch {
	case h.Type == packet.TypeConnect && c.hs == nil:
		b.counts[PacketsConnect]++
		return c.handleConnect(b, h.Flags, body)
	case h.Type == packet.TypeAuth && c.hs != nil && c.hs.exchange != nil: // [MQTT-3.1.2-30]
		return c.handleAuth(b, h.Flags, body)
	case h.Type == packet.TypeDisconnect && c.hs != nil:
		b.counts[PacketsDisconnectReceived]++
		c.end(b, ending{reason: ReasonNormal})
		return Stop
	}
	return c.fail(b, packet.ProtocolError)
}

// handleConnect handles the first packet.
func (c *Conn) handleConnect(b *Batch, flags byte, body []byte) Next {
	hs := &handshake{}
	p := &hs.connect
	body, c.bridge = cutBridge(body)
	p.Lenient = c.zone.load().Lenient
	err := p.Decode(0, flags, body)
	c.version = p.Version
	if p.Version == 0 && bytes.HasPrefix(body, []byte("\x00\x04MQTT")) { // level 0
		c.version = packet.V311
	}
	z := c.zone.load()
	if err != nil {
		// 5.0: CONNACK with the reason; 3.x: only a level that is not served is told [MQTT-3.1.4-1] [MQTT-3.1.2-2].
		if p.Version == packet.V5 || packet.CodeOf(err) == packet.UnsupportedProtocolVersion && c.version != 0 {
			c.hs = hs
			hs.fill(c)
			return c.refuse(b, packet.CodeOf(err))
		}
		b.e.log.Debug("bad CONNECT", "peer", c.info.Peer, "listener", c.l.name(), "err", err)
		c.end(b, ending{reason: ReasonProtocol})
		return Stop
	}
	c.hs = hs
	hs.fill(c)
	if !c.ofClient() {
		return c.admit(b, hs, Decision{})
	}
	c.traceIn(b, packet.TypeConnect, 0, packet.Success)
	if b.e.draining.Load() {
		return c.refuse(b, packet.UseAnotherServer)
	}
	if code := packet.ReasonCode(b.e.refusal.Load()); code != packet.Success {
		return c.refuse(b, code)
	}
	if code := c.checkConnect(hs, z); code != packet.Success {
		return c.refuse(b, code)
	}
	if c.banned(hs) {
		return c.refuse(b, packet.Banned)
	}
	if p.AuthMethod != "" {
		return c.beginAuth(b, hs)
	}
	if hs.certName && c.l.options().PeerCertLogin {
		return c.admit(b, hs, Decision{Result: Allow, ExactUsername: true, ExactClientID: true})
	}
	return c.authenticate(b, hs, b.e.authenticators.get())
}

func (c *Conn) banned(hs *handshake) bool {
	check := c.l.e.banCheck.Load()
	return check != nil && c.zone.load().EnableBan && (*check)(hs.req.ClientID, hs.req.Username, c.info.Peer.Addr().Unmap())
}

// bannedFolded reports whether another spelling of a name is banned that the login of the client accepts.
func (c *Conn) bannedFolded(hs *handshake) bool {
	check := c.l.e.foldedBanCheck.Load()
	if check == nil || !c.zone.load().EnableBan {
		return false
	}
	var clientID, username string
	if c.foldClientID {
		clientID = hs.req.ClientID
	}
	if c.foldUsername {
		username = hs.req.Username
	}
	return (clientID != "" || username != "") && (*check)(clientID, username)
}

// cutBridge clears the upper bit of the protocol level, by which bridges of mosquitto say what they are. body is copied
// then.
func cutBridge(body []byte) (cleared []byte, bridge bool) {
	for _, name := range []string{"\x00\x04MQTT", "\x00\x06MQIsdp"} {
		if len(body) > len(name) && string(body[:len(name)]) == name && body[len(name)]&0x80 != 0 {
			body = bytes.Clone(body)
			body[len(name)] &^= 0x80
			return body, true
		}
	}
	return body, false
}

// fill takes over what others may keep; the packet lies in the read buffer.
func (hs *handshake) fill(c *Conn) {
	p := &hs.connect
	hs.req = ConnectRequest{
		ClientID: p.ClientID, Username: p.Username, HasUsername: p.HasUsername,
		Peer: c.info.Peer, Local: c.info.Local, ProtoVer: p.Version, ProtoName: c.l.options().protoName(p.Version), CleanStart: p.CleanStart,
		KeepAlive: p.KeepAlive, PeerCert: c.info.PeerCert, Listener: c.l.name(), Zone: c.zone.name,
	}
	if p.HasPassword {
		hs.req.Password = append([]byte{}, p.Password...)
	}
	o := c.l.options()
	use := o.PeerCertAsUsername
	if use == PeerCertNone && o.PeerCertLogin { // or any certificate would log in as any user
		use = PeerCertCommonName
	}
	if name := use.name(c.info.PeerCert); name != "" {
		hs.req.Username, hs.req.HasUsername, hs.certName = name, true, true
	} else {
		hs.certNameMissing = o.PeerCertAsUsername != PeerCertNone
	}
}

// checkConnect holds a well-formed CONNECT against the rules and limits of the zone.
func (c *Conn) checkConnect(hs *handshake, z *Zone) packet.ReasonCode {
	p, r := &hs.connect, &hs.req
	if z.UseUsernameAsID && r.HasUsername && r.Username != "" {
		if r.ClientID = r.Username; !packet.ValidString([]byte(r.ClientID)) { // a whole certificate
			return packet.ClientIdentifierNotValid
		}
	}
	if r.ClientID == "" {
		if p.Version == packet.V31 || p.Version == packet.V311 && !p.CleanStart { // [MQTT-3.1.3-7] [MQTT-3.1.3-8]
			return packet.ClientIdentifierNotValid
		}
		r.ClientID, hs.assigned = newClientID(), true // [MQTT-3.1.3-6] [MQTT-3.2.2-16]
	}
	if limit := z.MaxClientIDLen; limit > 0 && len(r.ClientID) > max(limit, 23) { // [MQTT-3.1.3-5]
		return packet.ClientIdentifierNotValid
	}
	if z.StrictMode && p.Version == packet.V31 && len(r.ClientID) > 23 {
		return packet.ClientIdentifierNotValid
	}
	return z.checkWill(p.Will)
}

// nameFits holds a topic name or filter against the limits of length and levels.
func (z *Zone) nameFits(s string) bool {
	return (z.MaxTopicLen == 0 || len(s) <= z.MaxTopicLen) && (z.MaxTopicLevels == 0 || levels(s) <= z.MaxTopicLevels)
}

// newClientID makes up a client id of 20 characters that nobody uses.
func newClientID() string {
	var raw [10]byte
	hi, lo := rand.Uint64(), rand.Uint64()
	for i := range raw {
		raw[i] = byte(hi >> (i % 8 * 8))
		if i >= 8 {
			raw[i] = byte(lo >> (i % 8 * 8))
		}
	}
	return "auto" + strings.ToLower(base32.StdEncoding.EncodeToString(raw[:]))
}

// authenticate asks the links of chain, one after the other, until one decides. The connection waits at those that may
// block.
func (c *Conn) authenticate(b *Batch, hs *handshake, chain []chainEntry[authEntry]) Next {
	for i := range chain {
		var d Decision
		switch l := &chain[i].value; {
		case l.pool == nil:
			d = l.a.Authenticate(b.e.ctx, &hs.req)
		case l.screener == nil:
			return c.authenticateBlocking(hs, l, chain[i+1:])
		default:
			known := false
			if d, known = l.screener.Screen(&hs.req); !known {
				return c.authenticateBlocking(hs, l, chain[i+1:])
			}
		}
		if d.Result != Ignore {
			return c.applyDecision(b, hs, d)
		}
	}
	return c.applyDecision(b, hs, Decision{})
}

// authenticateBlocking has the client wait until l can be asked about it; then comes the rest of the chain.
func (c *Conn) authenticateBlocking(hs *handshake, l *authEntry, rest []chainEntry[authEntry]) Next {
	return c.runBlocking(l.pool, func(ctx context.Context) func(*Batch) Next {
		d := l.a.Authenticate(ctx, &hs.req)
		return func(b *Batch) Next {
			if d.Result == Ignore {
				return c.authenticate(b, hs, rest)
			}
			return c.applyDecision(b, hs, d)
		}
	})
}

// runBlocking runs work, which may block, on another goroutine while the connection waits, and then what work returned and
// the input that has come meanwhile. With a desk it waits there for its turn, and the context of work ends with the
// connection.
func (c *Conn) runBlocking(d *authPool, work func(context.Context) func(*Batch) Next) Next {
	if p := &c.hs.connect; p.Will != nil { // it lies in the read buffer
		w := *p.Will
		w.Payload, w.Properties = bytes.Clone(w.Payload), bytes.Clone(w.Properties)
		p.Will = &w
	}
	c.hs.work, c.hs.pool = work, d
	return Hold
}

// startBlocking starts what handOver was given, once the input behind the packet in hand is in c.tail.
func (c *Conn) startBlocking(b *Batch) Next {
	e, work, d := b.e, c.hs.work, c.hs.pool
	reading := d != nil && len(c.tail) == 0
	q, again := e.suspended.suspend(c, reading)
	q.fallback, q.lookup = c.hs.fallback, c.hs.lookup
	c.hs.work, c.hs.pool, c.hs.fallback, c.hs.lookup = nil, nil, nil, nil
	next := Hold
	if d != nil {
		c.hs.waited = true
		next = d.submit(b, q, work)
	} else if !e.workers.start(func() { c.resume(work(e.ctx)) }) {
		next = c.refuseWork(b)
	}
	if c.ended.Load() { // maybe before there was a halt that its end could end
		e.suspended.remove(c)
	}
	if next == Hold && reading && !again {
		return listen
	}
	return next
}

// applyDecision goes on after the chain has decided.
func (c *Conn) applyDecision(b *Batch, hs *handshake, d Decision) Next {
	switch d.Result {
	case Deny:
		if d.Code == packet.Success {
			d.Code = packet.NotAuthorized
		}
		hs.why = d.Why
		return c.refuse(b, c.refusedLogin(d.Code))
	case Allow:
		if hs.certNameMissing && d.IDOnly && d.Username == "" {
			return c.refuseMissingCertName(b)
		}
	case Ignore:
		if hs.certNameMissing {
			return c.refuseMissingCertName(b)
		}
		anonymous := b.e.settings.Load().AllowAnonymous
		if z := c.zone.load(); z.AllowAnonymous != nil {
			anonymous = *z.AllowAnonymous
		}
		if !anonymous {
			hs.why = "no authenticator knows the client"
			return c.refuse(b, c.refusedLogin(packet.NotAuthorized))
		}
		b.counts[AuthAnonymous]++
	}
	return c.admit(b, hs, d)
}

// refuse answers CONNECT with a failure and closes [MQTT-3.2.2-5] [MQTT-3.2.2-7].
func (c *Conn) refuse(b *Batch, code packet.ReasonCode) Next {
	ack := packet.Connack{Code: code}
	if p := ack.Append(nil, c.version); len(p) > 0 && (c.hs == nil || c.hs.connect.MaximumPacketSize == 0 || len(p) <= int(c.hs.connect.MaximumPacketSize)) {
		c.send(b, p)
		b.counts[PacketsConnack]++
		b.counts[ConnackError]++
		c.traceOut(b, packet.TypeConnack, 0, code)
	}
	reason := ReasonProtocol
	switch code {
	case packet.BadUserNameOrPassword:
		reason = ReasonBadUser
	case packet.NotAuthorized:
		reason = ReasonNotAllowed
	case packet.Banned:
		reason = ReasonRefusedBan
	case packet.BadAuthenticationMethod:
		reason = ReasonAuth
	case packet.QuotaExceeded, packet.ServerBusy, packet.ServerUnavailable:
		reason = ReasonBusy
	case packet.ServerShuttingDown:
		reason = ReasonShutdown
	case packet.PacketTooLarge:
		reason = ReasonTooLarge
	}
	switch code {
	case packet.BadUserNameOrPassword, packet.NotAuthorized, packet.Banned, packet.BadAuthenticationMethod:
		b.counts[ConnackAuthError]++
	}
	hs := c.hs
	c.end(b, ending{reason: reason})
	if hs != nil {
		r := &hs.req
		c.fireEvent(ClientEvent{Kind: LoginRefused, Client: ClientName{r.ClientID, r.Username, r.HasUsername}, Code: code, Text: hs.why})
	}
	if hooks := b.e.hooks.Load().clientRefused; len(hooks) > 0 && hs != nil && c.ofClient() {
		info := c.describeRefused(hs)
		for _, h := range hooks {
			h(info, code)
		}
	}
	why := ""
	if hs != nil {
		why = hs.why
	}
	b.e.log.Debug("client refused", "clientid", c.clientID(), "peer", c.info.Peer, "listener", c.l.name(), "err", code, "why", why)
	return Stop
}

// admit prepares the connection of a client that may come in. In a cluster its identifier is claimed first.
func (c *Conn) admit(b *Batch, hs *handshake, d Decision) Next {
	e, z, p, r := b.e, c.zone.load(), &hs.connect, &hs.req
	if hs.waited { // what its CONNECT was held against may have changed since
		if code := packet.ReasonCode(e.refusal.Load()); code != packet.Success {
			return c.refuse(b, code)
		}
		if c.banned(hs) {
			return c.refuse(b, packet.Banned)
		}
	}
	if d.ClientID != "" {
		r.ClientID, hs.assigned = d.ClientID, hs.assigned && p.ClientID == ""
	}
	if d.Username != "" {
		r.Username, r.HasUsername = d.Username, true
		if z.UseUsernameAsID && d.ClientID == "" {
			if r.ClientID = d.Username; !packet.ValidString([]byte(r.ClientID)) {
				return c.refuse(b, packet.ClientIdentifierNotValid)
			}
		}
	}
	c.foldUsername, c.foldClientID = d.Folds()
	c.foldClientID = c.foldClientID || c.foldUsername && z.UseUsernameAsID
	if (d.ClientID != "" || d.Username != "") && c.banned(hs) || c.bannedFolded(hs) {
		return c.refuse(b, packet.Banned)
	}
	c.cleanStart, c.superuser, c.method = p.CleanStart, d.Superuser, p.AuthMethod
	c.username, c.hasUsername = r.Username, r.HasUsername
	c.grant(d)
	c.keepAlive = p.KeepAlive
	if z.ServerKeepAlive > 0 && p.Version == packet.V5 { // [MQTT-3.2.2-21]; 3.x cannot be told
		c.keepAlive = z.ServerKeepAlive
	}
	c.receiveMax, c.maxPacket = p.ReceiveMaximum, p.MaximumPacketSize
	c.problemInfo = p.Version == packet.V5 && !p.NoProblemInfo
	if code := c.mount(b, z, r); code != packet.Success {
		return c.refuse(b, code)
	}
	if p.Version == packet.V5 {
		c.aliasMaxOut = min(p.TopicAliasMaximum, z.MaxTopicAliasOut)
		c.aliasMaxIn = z.MaxTopicAlias
		c.announced = z.receiveMaximum()
	}
	c.shaped = c.mountpoint != "" || c.aliasMaxOut > 0 || c.link != nil
	c.expiry = c.sessionExpiry(p, z)
	var w *will
	if p.Will != nil {
		w = newWill(p.Will, c.mountpoint, r)
		w.local = c.loginDenies(w, func() ClientInfo { return c.describeAdmitted(hs) })
	}
	c.mu.Lock()
	c.connectedAt, c.will = b.now, w
	c.limits = newLimits(c.l.options(), z)
	c.mu.Unlock()
	if c.maxPacket > 0 { // it may leave no room for the answer [MQTT-3.1.2-24]
		if ack := c.connack(hs, z, false); c.tooLarge(ack.Append(nil, c.version)) {
			return c.refuse(b, packet.PacketTooLarge)
		}
	}

	if from := e.handovers.from.Load(); from != nil && c.ofClient() {
		if e.rejects(r.ClientID, c.claimant()) {
			return c.refuseOtherUser(b, hs)
		}
		return c.askPredecessor(b, hs, from)
	}
	return c.findSession(b, hs)
}

// findSession goes on with a client that is admitted.
func (c *Conn) findSession(b *Batch, hs *handshake) Next {
	if c.ofClient() && b.e.homes.registry.Load() != nil {
		return c.claimHome(b, hs)
	}
	return c.openSession(b, hs)
}

// openSession lets the client in: session, CONNACK, hooks, and what its session has for it.
func (c *Conn) openSession(b *Batch, hs *handshake) Next {
	e, z := b.e, c.zone.load()
	o, code := e.open(b, c, hs)
	if o.otherUser != nil {
		if hs.recheck == nil { // it may take long, and the client may leave meanwhile: the claim is made again afterwards
			c.settle(b, hs, false)
			hs.claim = Fence{}
			return c.recheckSession(b, hs, o.otherUser)
		}
		o, code = c.openRechecked(b, hs, o.otherUser)
	}
	c.settle(b, hs, code == packet.Success)
	if code != packet.Success {
		if c.ended.Load() {
			return Stop
		}
		if o.rejected {
			return c.refuseOtherUser(b, hs)
		}
		return c.refuse(b, code)
	}
	c.hs = nil
	s := c.session
	if o.imported && (hs.resubscribe || s.subs.len.Load() == 0) { // so that it subscribes
		o.present = false
	}
	if !o.imported || !o.present {
		hs.releases = nil
	}
	if o.old != nil { // [MQTT-3.1.4-2] [MQTT-3.1.4-3]
		o.old.end(b, ending{reason: ReasonTakenOver, code: packet.SessionTakenOver})
	}
	if o.orphan != nil {
		e.terminate(b, o.orphan, o.reason)
	}
	e.router.updateMemberships(s)
	recordLater := c.beginRecord(b)
	if o.newLink {
		e.nodeGone(b, c.link.peer)
	}
	c.mu.Lock()
	if !c.ended.Load() {
		c.sendConnack(b, hs, z, o.present)
	}
	c.mu.Unlock()
	if c.keepAlive > 0 {
		e.wheel.Set(&c.timer, b.now+c.keepAliveTimeout())
	} else {
		e.wheel.Stop(&c.timer)
		if t, ok := c.t.(KeepAliver); ok {
			t.KeepAlive()
		}
	}
	if recordLater {
		e.wheel.Set(&c.timer, b.now+int64(recordDelay))
	}
	if c.ofClient() {
		e.fireSessionHooks(s, o.present)
		c.fireConnected()
	}
	if c.ended.Load() {
		return Stop
	}
	s.pump(b, c)
	return ReadOn
}

// fireSessionHooks calls the hooks of a session that a client has got.
func (e *Engine) fireSessionHooks(s *Session, resumed bool) {
	hooks := e.hooks.Load()
	told := hooks.sessionCreated
	if resumed {
		told = hooks.sessionResumed
	}
	if len(told) > 0 {
		info := s.describe()
		for _, h := range told {
			h(info)
		}
	}
}

// sendConnack queues CONNACK 0x00 [MQTT-3.1.4-4] [MQTT-3.1.4-5] [MQTT-3.2.0-1]; deliveries may follow it. What it says
// of the session has to be stored first, unless the store cannot: the session was there before, and its client may take
// what it has. c.mu is held.
func (c *Conn) sendConnack(b *Batch, hs *handshake, z *Zone, present bool) {
	w := wait{at: b.staged, kind: packet.TypeConnack}
	if store := b.e.durable.store; store != nil && store.Err() != nil {
		w.at = 0
	}
	if c.link != nil { // the other end has no use for a CONNACK: any packet stands for it
		c.queueWait(b, w, (*packet.Pingreq)(nil).Append(nil, c.version))
		return
	}
	ack := c.connack(hs, z, present)
	out := ack.Append(nil, c.version)
	for _, id := range hs.releases {
		out = packet.AppendAck(out, c.version, packet.TypePubrel, id, packet.Success)
	}
	c.queueWait(b, w, out)
	b.counts[PacketsConnack]++
	c.traceOut(b, packet.TypeConnack, 0, packet.Success)
}

// connack is the answer to a client that is let in.
func (c *Conn) connack(hs *handshake, z *Zone, present bool) packet.Connack {
	p := &hs.connect
	ack := packet.Connack{SessionPresent: present} // [MQTT-3.2.2-2] [MQTT-3.2.2-3]
	if c.version == packet.V5 {
		if c.expiry != p.SessionExpiry {
			ack.SessionExpiry = packet.Some(c.expiry)
		}
		ack.ReceiveMaximum = c.announced
		if z.MaxQoS < 2 { // [MQTT-3.2.2-9]
			ack.MaximumQoS = packet.Some(z.MaxQoS)
		}
		ack.RetainUnavailable = !z.RetainAvailable
		ack.MaximumPacketSize = z.announcedSize()
		if hs.assigned { // [MQTT-3.1.3-7]
			ack.AssignedClientID = hs.req.ClientID
		}
		ack.TopicAliasMaximum = c.aliasMaxIn
		ack.WildcardUnavailable = !z.WildcardSubscription
		ack.SharedSubsUnavailable = !z.SharedSubscription
		if z.ServerKeepAlive > 0 {
			ack.ServerKeepAlive = packet.Some(z.ServerKeepAlive)
		}
		if p.RequestResponse { // [MQTT-3.1.2-28]
			ack.ResponseInformation = responseTopic(hs.req.ClientID)
		}
		ack.AuthMethod, ack.AuthData = p.AuthMethod, hs.data // [MQTT-4.12.0-5] [MQTT-4.12.0-6]
	}
	return ack
}

// responseTopic is what the response topics of a client begin with; "" if a client id has no place in a topic name.
func responseTopic(clientID string) string {
	if name := "response/" + clientID + "/"; topic.ValidName(name) {
		return name
	}
	return ""
}

// announcedSize is the Maximum Packet Size that CONNACK states, 0 for none. The largest packet is some bytes larger
// than the largest remaining length, but there are clients that take no larger number than that (Paho Go).
func (z *Zone) announcedSize() uint32 {
	if z.MaxPacketSize >= packet.MaxPacket {
		return 0
	}
	return uint32(min(z.MaxPacketSize, packet.MaxRemaining))
}

// tooLarge tells whether a packet is larger than the client takes [MQTT-3.1.2-24].
func (c *Conn) tooLarge(p []byte) bool { return c.maxPacket > 0 && len(p) > int(c.maxPacket) }

// receiveMaximum is what CONNACK announces: how many QoS>0 publications of the client may be open.
func (z *Zone) receiveMaximum() uint16 {
	switch {
	case z.ReceiveMaximum > 0:
		return z.ReceiveMaximum
	case z.MaxAwaitingRel > 0:
		return uint16(z.MaxAwaitingRel)
	}
	return packet.DefaultReceiveMaximum
}

// sessionExpiry is how long the session lives after its connection, seconds.
func (c *Conn) sessionExpiry(p *packet.Connect, z *Zone) uint32 {
	if p.Version == packet.V5 {
		return capExpiry(p.SessionExpiry, z)
	}
	if p.CleanStart { // [MQTT-3.1.2-6]
		return 0
	}
	return capExpiry(packet.SessionNeverExpires, z)
}

// capExpiry applies the limit of the zone.
func capExpiry(seconds uint32, z *Zone) uint32 {
	if z.SessionExpiry <= 0 {
		return seconds
	}
	limit := z.SessionExpiry.Round(time.Second) / time.Second
	if limit < 1 {
		limit = 1
	}
	return uint32(min(time.Duration(seconds), limit))
}

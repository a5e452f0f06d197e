package engine

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base32"
	"math"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/internal/tenantname"
)

// handshake holds the state that a connection needs only between CONNECT and CONNACK, or during a re-authentication. An
// established connection also uses one temporarily, to pass a blocking call to startBlocking.
type handshake struct {
	connect         packet.Connect
	req             ConnectRequest
	assigned        bool // the broker generated the client ID
	certNameMissing bool // the listener takes usernames from certificates, but this client has no such name
	certName        bool // the username comes from a verified certificate
	namesOpen       bool // the login may yet add a tenant's prefix to the names, so bans of names do not apply so far
	anonymous       bool // no authenticator has recognized the client
	lacksLogins     bool // the client is refused because nobody can log in to this broker yet
	sharedLogin     bool // the client has sent ListenerOptions.SharedUsername
	exchange        AuthExchange
	data            []byte // authentication data for the CONNACK
	why             string // reason for a refusal, shown to operators
	// The next five fields describe a blocking call until startBlocking starts it.
	work       func(context.Context) func(*Batch) Next
	fallback   func(*Batch) Next // runs if the call cannot be made or times out; nil refuses the client
	pool       *authPool         // runs work; if nil, work gets its own goroutine
	placement  placement         // where work runs instead, unless it is publishNow; work then does not block
	lookup     *attempt          // the ACL lookup that work performs, if any
	lastPool   *authPool         // the pool of the latest call for the login
	recheck    *recheck          // set when the client resumes a session of another user or mountpoint
	straying   *Session          // see strayingSession
	proof      ownerProof
	replaced   *Conn  // the connection that this one has ended, or nil
	waited     bool   // the client has waited in an auth pool, possibly for long
	publishes  bool   // a PUBLISH follows the CONNECT; see isAbandoned
	reclaims   bool   // the registry has lost the client's previous claim
	hadSession bool   // the registry knew of a session of the client, on any node
	announced  bool   // another node was told that the session is here
	claimed    bool   // the session was opened under a claim
	logins     uint64 // revocation.logins when the CONNECT arrived
	claim      Fence  // registry claim that still has to be settled; zero if none
	// wasPersistent means that the claim has found a persistent session on this node.
	wasPersistent bool
	// hasClaimTurn means that the client has waited at the claimGate since its authentication.
	hasClaimTurn bool
	// These come from a Handover. resubscribe means that some of the client's subscriptions were not imported, and
	// releases lists the packet IDs for which the client still expects a PUBREL.
	resubscribe bool
	releases    []uint16
	greeting    []byte // what a link sends in place of a CONNACK
}

// dispatchHandshake handles a packet that arrives before the connection has a session.
func (c *Conn) dispatchHandshake(b *Batch, h packet.Header, body []byte) Next {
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

// handleConnect decodes and validates a CONNECT packet, and starts authentication.
func (c *Conn) handleConnect(b *Batch, flags byte, body []byte) Next {
	c.requestedAt = b.now
	hs := &handshake{}
	p := &hs.connect
	body, c.bridge = cutBridge(body)
	hold := b.e.loginHold.Load()
	if hold != nil { // the packet has to outlast the read buffer
		body = bytes.Clone(body)
	}
	p.Lenient = c.zone.load().Lenient
	err := p.Decode(0, flags, body)
	p.MaximumPacketSize = min(p.MaximumPacketSize, math.MaxInt32) // no packet is that large, and an int may have 32 bits
	c.version = p.Version
	if p.Version == 0 && bytes.HasPrefix(body, []byte("\x00\x04MQTT")) { // protocol level 0
		c.version = packet.V311
	}
	if err != nil {
		// MQTT 5 gets a CONNACK with the reason. MQTT 3.x gets one only for an unsupported protocol level
		// [MQTT-3.1.4-1] [MQTT-3.1.2-2].
		if p.Version == packet.V5 || packet.CodeOf(err) == packet.UnsupportedProtocolVersion && c.version != 0 {
			c.hs = hs
			hs.fillRequest(c)
			return c.refuse(b, packet.CodeOf(err))
		}
		b.e.log.Debug("invalid CONNECT packet", "peer", c.info.Peer, "listener", c.l.name(), "err", err)
		c.end(b, ending{reason: ReasonProtocol})
		return Stop
	}
	c.hs = hs
	hs.fillRequest(c)
	if !c.ofClient() {
		return c.admit(b, hs, Decision{})
	}
	c.traceIn(b, packet.TypeConnect, 0, packet.Success)
	if hold != nil {
		return c.awaitRelease(hs, *hold)
	}
	return c.beginLogin(b, hs)
}

// beginLogin runs the checks that precede the authentication of a client, and starts it.
func (c *Conn) beginLogin(b *Batch, hs *handshake) Next {
	p, z := &hs.connect, c.zone.load()
	if b.e.draining.Load() {
		return c.refuse(b, packet.UseAnotherServer)
	}
	if code := c.l.refusalCode(); code != packet.Success {
		return c.refuse(b, code)
	}
	if c.lacksAltName(hs) {
		hs.why = c.explainMissingName()
		return c.refuseMissingCertName(b)
	}
	if code := c.checkConnect(hs, z); code != packet.Success {
		return c.refuse(b, code)
	}
	if !c.addListenerTenant(hs) {
		return c.refuse(b, packet.NotAuthorized)
	}
	if c.banned(hs) {
		return c.refuse(b, packet.Banned)
	}
	if c.certificateRevoked(hs) {
		return c.refuse(b, packet.NotAuthorized)
	}
	if p.AuthMethod != "" {
		return c.beginAuth(b, hs)
	}
	if hs.certName && c.l.options().PeerCertLogin {
		return c.admit(b, hs, certificateLogin())
	}
	return c.authenticate(b, hs, b.e.authenticatorsOf(z))
}

// certificateLogin returns the decision for a client whose certificate is its login.
func certificateLogin() Decision {
	return Decision{Result: Allow, ExactUsername: true, ExactClientID: true}
}

// banned reports whether the client's ID, username or address is banned.
func (c *Conn) banned(hs *handshake) bool {
	if hs.namesOpen {
		return c.bannedAs("", "")
	}
	return c.bannedAs(hs.req.ClientID, hs.req.Username)
}

func (c *Conn) bannedAs(clientID, username string) bool {
	check := c.l.e.banCheck.get()
	if check == nil || !c.isSubjectToBans() {
		return false
	}
	addr := c.info.Peer.Addr().Unmap()
	if id, name := c.namesUnderDN(clientID, username); name != "" && check(id, name, addr) {
		return true
	}
	return check(clientID, username, addr)
}

// bannedFolded reports whether a ban matches another spelling of the client's username or ID. It checks only names that
// the authenticator may have compared loosely; see Decision.ExactUsername.
func (c *Conn) bannedFolded(hs *handshake) bool {
	var clientID, username string
	if c.login().foldClientID {
		clientID = hs.req.ClientID
	}
	if c.login().foldUsername {
		username = hs.req.Username
	}
	check := c.l.e.foldedBanCheck.get()
	return check != nil && (clientID != "" || username != "") && c.isSubjectToBans() && check(clientID, username)
}

// cutBridge detects a Mosquitto bridge, which sets the high bit of the protocol level. For a bridge, it returns a copy
// of body with that bit cleared.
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

// fillRequest builds hs.req from the CONNECT packet. It copies the password, which points into the read buffer.
func (hs *handshake) fillRequest(c *Conn) {
	p := &hs.connect
	hs.req = ConnectRequest{
		ClientID: p.ClientID, Username: p.Username, HasUsername: p.HasUsername, Proxied: c.info.Proxied,
		Peer: c.info.Peer, Local: c.info.Local, ProtoVer: p.Version, ProtoName: c.l.options().protoName(p.Version), CleanStart: p.CleanStart,
		KeepAlive: p.KeepAlive, PeerCert: c.info.PeerCert, Listener: c.l.name(), Protocol: c.l.options().Protocol, Zone: c.zone.Load().name,
		MayBeAnonymous: c.l.e.allowsAnonymous(c.zone.load()),
	}
	if p.HasPassword {
		hs.req.Password = append([]byte{}, p.Password...)
	}
	o := c.l.options()
	use := o.PeerCertAsUsername
	if use == PeerCertNone && o.PeerCertLogin { // otherwise any certificate could log in as any user
		use = PeerCertCommonName
	}
	name := use.name(c.info.PeerCert)
	if name != "" && use == PeerCertCommonName && o.UseFirstCommonName && c.info.PeerCert.DER != "" {
		name = c.info.PeerCert.FirstCommonName
	}
	if hs.certName = name != ""; hs.certName {
		hs.req.Username, hs.req.HasUsername = name, true
	}
	hs.certNameMissing = !hs.certName && o.PeerCertAsUsername != PeerCertNone
	hs.sharedLogin = !hs.certName && p.Username != "" && p.Username == o.SharedUsername
}

// checkConnect gives a client the ID and the attributes that bans and authenticators see. It also checks the limits of the listener's zone z ahead of
// applyZones, so that no authenticator is called for a client that exceeds them.
func (c *Conn) checkConnect(hs *handshake, z *Zone) packet.ReasonCode {
	p, r := &hs.connect, &hs.req
	if r.Username == "" && c.l.options().RequireUsername {
		hs.why = "the client has no username, and the listener has require_username"
		return packet.NotAuthorized
	}
	if hs.isBoundBy(z) {
		if r.ClientID = r.Username; !packet.ValidString([]byte(r.ClientID)) { // the username may be a DER certificate
			return packet.ClientIdentifierNotValid
		}
	}
	if r.ClientID == "" {
		if p.Version == packet.V31 || p.Version == packet.V311 && !p.CleanStart { // [MQTT-3.1.3-7] [MQTT-3.1.3-8]
			return packet.ClientIdentifierNotValid
		}
		r.ClientID, hs.assigned = newClientID(), true // [MQTT-3.1.3-6] [MQTT-3.2.2-16]
	}
	r.Attributes = z.initialAttributes(hs)
	return z.checkConnectLimits(hs, r.ClientID)
}

// keepAliveFor returns the keep-alive of a connection.
func (z *Zone) keepAliveFor(p *packet.Connect) uint16 {
	if p.Version != packet.V5 { // its CONNACK cannot carry another one
		return p.KeepAlive
	}
	seconds := cmp.Or(z.ServerKeepAlive, p.KeepAlive) // [MQTT-3.2.2-21]
	if z.keepAliveFits(seconds) {
		return seconds
	}
	return z.MaxKeepAlive
}

func (z *Zone) keepAliveFits(seconds uint16) bool {
	return z.MaxKeepAlive == 0 || seconds != 0 && seconds <= z.MaxKeepAlive
}

// clientIDFits reports whether a client ID is within the zone's limit [MQTT-3.1.3-5].
func (z *Zone) clientIDFits(id string) bool {
	return z.MaxClientIDLen <= 0 || len(id) <= max(z.MaxClientIDLen, 23)
}

// nameFits reports whether a topic name or filter is within the zone's limits on length and levels.
func (z *Zone) nameFits(s string) bool {
	return (z.MaxTopicLen == 0 || len(s) <= z.MaxTopicLen) && (z.MaxTopicLevels == 0 || levels(s) <= z.MaxTopicLevels)
}

// newClientID returns a random client ID of 20 characters.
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

// authenticate calls the authenticators in chain in order, until one allows or denies the client. The connection is
// suspended while a Blocking authenticator runs.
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

// authenticateBlocking calls l in its auth pool. If l ignores the client, authentication continues with rest.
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

// runBlocking arranges for work, which may block, to run on another goroutine while the connection is suspended. The
// function that work returns then continues the connection, followed by any input that arrived meanwhile. If d is not
// nil, work runs in that pool.
//
// The caller must return the result, Hold, to the parser, which then calls startBlocking.
func (c *Conn) runBlocking(d *authPool, work func(context.Context) func(*Batch) Next) Next {
	if p := &c.hs.connect; p.Will != nil { // the will points into the read buffer
		w := *p.Will
		w.Properties = bytes.Clone(w.Properties)
		c.mu.Lock()
		if c.will != nil { // a whole fleet can be waiting for its sessions, so the payload exists only once
			w.Payload = c.will.m.Payload
		} else {
			w.Payload = bytes.Clone(w.Payload)
		}
		c.mu.Unlock()
		p.Will = &w
	}
	c.hs.work, c.hs.pool = work, d
	return Hold
}

// startBlocking suspends the connection and starts the call in c.hs.work. The input that follows the current packet
// must already be in c.tail.
func (c *Conn) startBlocking(b *Batch) Next {
	e, work, d := b.e, c.hs.work, c.hs.pool
	where := c.hs.placement
	c.hs.placement = publishNow
	var call *poolCall
	if d != nil {
		call = d.newCall(c, work, c.hs.fallback, c.hs.lookup)
	}
	c.hs.work, c.hs.pool, c.hs.fallback, c.hs.lookup = nil, nil, nil, nil
	reason := forCall
	if where == inNextRound {
		reason = forNextRound
	}
	p, next := c.suspend(b, reason, call)
	started := true
	switch { // the call is made even if c has ended, because its continuation may have something to release
	case d != nil:
		c.hs.waited = true
		call.submit(b)
	case where != publishNow:
		started = !e.closing.Load() && b.postpone(where, func(b *Batch) { c.resumeOn(b, work(e.ctx)) })
	default:
		started = e.workers.start(func() { c.resume(work(e.ctx)) })
	}
	if !started {
		c.refuseShuttingDown(b)
	}
	if c.ended.Load() { // end may have run before there was a call to cancel
		p.cancel()
		return Stop
	}
	return next
}

// applyDecision admits or refuses the client according to the result of the authenticator chain.
func (c *Conn) applyDecision(b *Batch, hs *handshake, d Decision) Next {
	switch {
	case d.Result == Deny:
		if d.Code == packet.Success {
			d.Code = packet.NotAuthorized
		}
		hs.why = d.Why
		return c.refuse(b, c.refusedLoginCode(d.Code))
	case hs.lacksVerifiedName(&d):
		return c.refuseMissingCertName(b)
	case d.Result == Ignore:
		hs.anonymous = true
		if code := c.checkAnonymous(hs, c.zone.load()); code != packet.Success { // before it takes a turn from other clients
			return c.refuse(b, code)
		}
		b.counts[AuthAnonymous]++
	}
	return c.admit(b, hs, d)
}

// lacksVerifiedName reports whether the client's name should have come from a certificate, and no authenticator has verified one instead.
func (hs *handshake) lacksVerifiedName(d *Decision) bool {
	return hs.certNameMissing && (d.Result == Ignore || (d.IDOnly && d.Username == ""))
}

// refuse sends a CONNACK with a failure code and closes the connection [MQTT-3.2.2-5] [MQTT-3.2.2-7].
//
// The refusal is reported to the hooks and the log even if no CONNACK can be sent.
func (c *Conn) refuse(b *Batch, code packet.ReasonCode) Next {
	code = b.e.softenRefusal(code)
	ack := packet.Connack{Code: code}
	if hs := c.hs; hs != nil && hs.lacksLogins {
		ack.Reason = c.adviseNewcomer(hs)
		if limit := hs.connect.MaximumPacketSize; limit > 0 && len(ack.Append(nil, c.version)) > int(limit) { // [MQTT-3.2.2-19]
			ack.Reason = ""
		}
	}
	// The limit comes from the CONNECT, because c.maxPacket may not be set yet.
	p := ack.Append(nil, c.version)
	fits := c.hs == nil || c.hs.connect.MaximumPacketSize == 0 || len(p) <= int(c.hs.connect.MaximumPacketSize)
	if len(p) > 0 && fits {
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
	case packet.PayloadFormatInvalid:
		reason = ReasonInvalid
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
	isFailedLogin := reason == ReasonBadUser || reason == ReasonNotAllowed || reason == ReasonAuth
	if hs != nil && isFailedLogin {
		c.logFailedLogin(b, hs, code)
	}
	b.e.log.Debug("client refused", "clientid", c.clientID(), "peer", c.info.Peer, "listener", c.l.name(), "err", code, "reason", why)
	return Stop
}

// admit configures the connection of an authenticated client from its CONNECT, its zone and d, and then goes on to find
// its session.
//
// It changes no session, so a client that it refuses disturbs no other connection of its client ID.
func (c *Conn) admit(b *Batch, hs *handshake, d Decision) Next {
	e, p, r := b.e, &hs.connect, &hs.req
	if c.ofClient() {
		e.admission.noteLogin(hs, b.now)
	}
	// Each of these two waits calls admit again, so they precede every step that must not be repeated.
	if s := c.findCongestedSource(hs, &d); s != nil {
		return c.awaitAccessTurn(hs, d, s)
	}
	if c.needsClaimTurn(hs) {
		return c.awaitClaimTurn(hs, d)
	}
	if hs.waited { // the client may have been banned, or logins disabled, during the wait
		if code := c.l.refusalCode(); code != packet.Success {
			return c.refuse(b, code)
		}
		if c.banned(hs) {
			return c.refuse(b, packet.Banned)
		}
	}
	// The login may change the names and the zone, so the bans are checked again, and the zone is read afterward.
	sentID, sentUsername := r.ClientID, r.Username
	if code := c.applyNames(hs, &d); code != packet.Success {
		return c.refuse(b, code)
	}
	z := c.zone.load()
	if c.isBannedAfterLogin(hs, &d, sentID, sentUsername) {
		return c.refuse(b, packet.Banned)
	}
	if hs.waited && c.isOvertaken(r.ClientID) { // an old attempt must not take the session from a newer one
		return c.refuseReplaced(b)
	}
	c.cleanStart, c.method = p.CleanStart, p.AuthMethod
	c.username, c.hasUsername = r.Username, r.HasUsername
	if hs.hasClaimTurn || c.hadAccessTurn { // the authenticator's decision may be outdated
		if hs.why = c.explainRevocation(r.ClientID); hs.why != "" {
			return c.refuse(b, packet.NotAuthorized)
		}
	}
	d.Attributes = c.login().attributes
	c.setLease(d.Until)
	c.keepAlive = z.keepAliveFor(p)
	c.receiveMax, c.maxPacket = p.ReceiveMaximum, p.MaximumPacketSize
	c.problemInfo = p.Version == packet.V5 && !p.NoProblemInfo
	if code := c.mount(b, hs, z, &d); code != packet.Success {
		return c.refuse(b, code)
	}
	if code := b.e.sessions.precheckConnections(b, c, hs); code != packet.Success {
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
	if p.Will != nil && c.screenWillTexts(b, ClientName{r.ClientID, r.Username, r.HasUsername}, *p.Will) == packet.Success {
		w = c.newWill(p.Will, r)
		// The login's rules and attributes are not persisted, so a will that they deny must not be stored or sent to another node.
		w.local = c.loginDenies(w, func() ClientInfo { return c.describeAdmitted(hs) }) || c.attributesDeny(b, hs, w)
	}
	c.mu.Lock()
	c.connectedAt, c.will = b.now, w
	c.limits = c.newLimits()
	c.mu.Unlock()
	if c.maxPacket > 0 { // the CONNACK itself may exceed the client's limit [MQTT-3.1.2-24]
		if ack := c.connack(hs, z, false); c.tooLarge(ack.Append(nil, c.version)) {
			return c.refuse(b, packet.PacketTooLarge)
		}
	}
	if v := e.hooks.Load().early; v != nil && w != nil && !w.local {
		return c.screenWill(b, hs, v, &w.m)
	}
	return c.seekSession(b, hs)
}

// applyNames gives an authenticated client the names that d states, and then its tenant, its zone and its login.
func (c *Conn) applyNames(hs *handshake, d *Decision) packet.ReasonCode {
	r := &hs.req
	r.ClientID = tenantname.Trim(r.Tenant, r.ClientID) // joinTenant adds the prefix last
	if d.ClientID != "" {
		r.ClientID, hs.assigned = d.ClientID, hs.assigned && hs.connect.ClientID == ""
	}
	if d.Username != "" {
		r.Username, r.HasUsername = d.Username, true
	}
	return c.applyZones(hs, d)
}

// isBannedAfterLogin checks the bans that could not be checked before applyNames.
func (c *Conn) isBannedAfterLogin(hs *handshake, d *Decision, sentID, sentUsername string) bool {
	keepsOpenNames := hs.namesOpen && c.tenant == nil
	hasNewNames := d.ClientID != "" || d.Username != "" || c.tenant != nil
	return keepsOpenNames && c.bannedAs(sentID, sentUsername) || hasNewNames && c.bannedAs(hs.req.ClientID, hs.req.Username) || c.bannedFolded(hs)
}

// seekSession looks for the session of an admitted client, first on the broker that this one replaces, if there is one.
func (c *Conn) seekSession(b *Batch, hs *handshake) Next {
	e := b.e
	if from := e.handovers.from.Load(); from != nil && c.ofClient() && c.tenant == nil {
		if e.Rejects(hs.req.ClientID, c.claimant()) {
			return c.refuseOtherUser(b, hs)
		}
		return c.askPredecessor(b, hs, from)
	}
	return c.findSession(b, hs)
}

// findSession opens the session of an admitted client. In a cluster, it first claims the client ID in the registry.
func (c *Conn) findSession(b *Batch, hs *handshake) Next {
	if c.ofClient() && b.e.homes.registry() != nil {
		return c.claimHome(b, hs)
	}
	if c.mayBeAbandoned(hs, false) {
		return c.openUnlessAbandoned(hs)
	}
	return c.openSession(b, hs)
}

// openSession completes the login. It ends the previous connection, creates or resumes the session, sends CONNACK,
// calls the hooks and starts delivering queued messages.
//
// While sessionTable.open reports an obstacle, c has no session. The login then removes that obstacle and returns here, because the
// table may have changed meanwhile.
func (c *Conn) openSession(b *Batch, hs *handshake) Next {
	e, z := b.e, c.zone.load()
	// These two come first, because they must not run while open holds the lock of the table.
	hs.straying, hs.proof = c.strayingSession(hs), c.proofToStore()
	o, code := e.sessions.open(b, c, hs)
	if o.otherUser != nil {
		if hs.recheck == nil { // release the claim during the recheck, which can be slow; it is made again afterwards
			c.settle(b, hs, false)
			return c.recheckSession(b, hs, o.otherUser)
		}
		if o.occupant == nil {
			o, code = o.otherUser.openRechecked(b, c, hs)
		}
	}
	if o.occupant != nil {
		if hs.recheck != nil { // the occupant can still subscribe
			hs.recheck.cleared = nil
		}
		return c.takeOver(b, hs, o.occupant)
	}
	if o.claimLost { // no session is created under a claim that the registry has lost
		hs.reclaims = true
		c.settle(b, hs, false)
		return c.claimHome(b, hs)
	}
	hs.claimed = hs.claim != (Fence{})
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
	if o.present && c.ofClient() {
		c.recheckResumed(b) // before the CONNACK, which lets deliveries begin
	}
	if o.imported && (hs.resubscribe || s.subCount() == 0) { // Session Present = 0 makes the client subscribe again
		o.present = false
	}
	if !o.imported || !o.present { // only a client that resumes an imported session expects those PUBRELs
		hs.releases = nil
	}
	if o.will != nil {
		b.resumeWill(o.will)
	}
	c.resumeBucket()
	if o.orphan != nil { // the replaced session has left the table, and ends outside its lock
		o.orphan.terminate(b, o.reason)
	}
	s.updateMemberships(b)
	if c.keepAlive > 0 {
		c.setTimeout(b.now, b.now+c.keepAliveTimeout())
	} else {
		e.wheel.Stop(&c.timer)
		// Without an MQTT keep-alive, only the transport can notice a dead peer.
		if t, ok := c.t.(KeepAliver); ok {
			t.KeepAlive()
		}
	}
	c.beginRecord(b, hs)
	if c.link != nil {
		hs.greeting = c.linkGreeting(b, o.present)
	}
	// Other goroutines can find c since open, and may have ended it.
	c.mu.Lock()
	if !c.ended.Load() {
		c.sendConnack(b, hs, z, o.present)
	}
	c.mu.Unlock()
	if c.ofClient() {
		if !o.present {
			b.counts[SessionsCreated]++
		}
		e.admission.admitted.Add(1)
		e.fireSessionHooks(s, o.present)
		c.fireConnected()
		c.catchUpRevocations(b, hs)
	}
	if c.ended.Load() {
		return Stop
	}
	s.pump(b, c)
	return ReadOn
}

// fireSessionHooks calls the SessionCreated or SessionResumed hooks.
func (e *Engine) fireSessionHooks(s *Session, resumed bool) {
	hooks := e.hooks.Load()
	callbacks := hooks.sessionCreated
	if resumed {
		callbacks = hooks.sessionResumed
	}
	if len(callbacks) > 0 {
		info := s.describe()
		for _, h := range callbacks {
			h(info)
		}
	}
}

// sendConnack queues a successful CONNACK [MQTT-3.1.4-4] [MQTT-3.1.4-5] [MQTT-3.2.0-1], after which deliveries may
// follow. The CONNACK waits until the session's changes are committed. It does not wait while the store is failing, so
// that a client can still resume an existing session and drain its queue. c.mu is held.
func (c *Conn) sendConnack(b *Batch, hs *handshake, z *Zone, present bool) {
	w := wait{at: b.reply.staged, kind: packet.TypeConnack}
	if du := &b.e.durable; du.cannotCommit() && !c.awaitsQuorum(hs) {
		w.at = 0
	}
	if c.link != nil { // another node accepts any packet in place of a CONNACK
		c.queueWait(b, w, hs.greeting)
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

// awaitsQuorum reports whether the CONNACK waits for a journal that has no quorum. Another node may adopt that journal, and must then find
// a persistent session. For a clean session that the registry knows, it must find the will and the end of the previous session. A node that
// has given up but still follows the leader is not about to be adopted, so it treats clean sessions as any failing store does. c.mu is held.
func (c *Conn) awaitsQuorum(hs *handshake) bool {
	e := c.l.e
	if c.session.isPersistent() {
		return e.durable.lacksQuorum()
	}
	mayBeAdopted := e.IsHolding() || (e.links.catchUp.LacksLeader() && e.durable.hasGivenUp())
	return hs.claimed && (hs.wasPersistent || c.recordedWill() != nil) && mayBeAdopted
}

// connack builds the CONNACK for an accepted client.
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
			ack.AssignedClientID = c.tenant.own(hs.req.ClientID)
		}
		ack.TopicAliasMaximum = c.aliasMaxIn
		ack.WildcardUnavailable = !z.WildcardSubscription
		ack.SharedSubsUnavailable = !z.SharedSubscription
		if z.ServerKeepAlive > 0 || c.keepAlive != p.KeepAlive {
			ack.ServerKeepAlive = packet.Some(c.keepAlive)
		}
		if p.RequestResponse { // [MQTT-3.1.2-28]
			ack.ResponseInformation = responseTopic(c.tenant.own(hs.req.ClientID))
		}
		ack.AuthMethod, ack.AuthData = p.AuthMethod, hs.data // [MQTT-4.12.0-5] [MQTT-4.12.0-6]
	}
	return ack
}

// responseTopic returns the prefix for a client's response topics, or "" if its ID is not valid in a topic name.
func responseTopic(clientID string) string {
	if name := "response/" + clientID + "/"; topic.ValidName(name) {
		return name
	}
	return ""
}

// announcedSize returns the Maximum Packet Size to send in CONNACK, or 0 to omit it. The value is capped at the largest
// remaining length, although a packet can be a few bytes larger, because some clients (Paho Go) reject a higher value.
func (z *Zone) announcedSize() uint32 {
	if z.MaxPacketSize >= packet.MaxPacket {
		return 0
	}
	return uint32(min(z.MaxPacketSize, packet.MaxRemaining))
}

// tooLarge reports whether p exceeds the client's Maximum Packet Size [MQTT-3.1.2-24].
func (c *Conn) tooLarge(p []byte) bool { return c.maxPacket > 0 && len(p) > int(c.maxPacket) }

// receiveMaximum returns the Receive Maximum to send in CONNACK: the number of unacknowledged QoS 1 and 2 messages that
// a client may have.
func (z *Zone) receiveMaximum() uint16 {
	switch {
	case z.ReceiveMaximum > 0:
		return z.ReceiveMaximum
	case z.MaxAwaitingRel > 0:
		return uint16(z.MaxAwaitingRel)
	}
	return packet.DefaultReceiveMaximum
}

// sessionExpiry returns how many seconds the session outlives its connection.
func (c *Conn) sessionExpiry(p *packet.Connect, z *Zone) uint32 {
	if p.Version == packet.V5 {
		return c.capExpiry(p.SessionExpiry, z)
	}
	if p.CleanStart { // [MQTT-3.1.2-6]
		return 0
	}
	return c.capExpiry(packet.SessionNeverExpires, z)
}

// capExpiry limits a session expiry interval to the zone's maximum. A gateway speaks MQTT 5.0 on behalf of clients that
// cannot choose an interval, so they get the interval of MQTT 3.x.
func (c *Conn) capExpiry(seconds uint32, z *Zone) uint32 {
	limit := z.SessionExpiry
	if c.version == packet.V5 && c.l.options().ProtoName == "" {
		limit = cmp.Or(z.MaxSessionExpiry, limit)
	} else if openEnded := c.openEndedExpiry(z); openEnded != 0 && seconds == packet.SessionNeverExpires {
		return openEnded
	}
	if limit > 0 {
		seconds = uint32(min(time.Duration(seconds), max(1, limit.Round(time.Second)/time.Second)))
	}
	return firmExpiry(seconds)
}

package engine

import (
	"context"
	"maps"
	"sync"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// authMethods holds the enhanced authentication methods by name.
type authMethods struct {
	mu sync.RWMutex
	m  map[string]*authMethod
}

type authMethod struct {
	AuthMethod
	pool *authPool // nil unless the method is Blocking
}

// AddAuthMethod registers an MQTT 5 enhanced authentication method, replacing any method with the same name. Calling
// remove unregisters it.
func (e *Engine) AddAuthMethod(name string, m AuthMethod) (remove func()) {
	added := &authMethod{m, e.authPoolIfBlocking(name, m)}
	e.methods.put(name, added)
	return func() {
		e.methods.remove(name, added)
		if added.pool != nil {
			added.pool.close()
		}
	}
}

func (t *authMethods) put(name string, m *authMethod) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.m == nil {
		t.m = map[string]*authMethod{}
	}
	t.m[name] = m
}

// remove removes m, unless another method has replaced it.
func (t *authMethods) remove(name string, m *authMethod) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.m[name] == m {
		delete(t.m, name)
	}
}

// all returns a copy of the table.
func (t *authMethods) all() map[string]*authMethod {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return maps.Clone(t.m)
}

func (t *authMethods) get(name string) (*authMethod, bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	m, ok := t.m[name]
	return m, ok
}

// beginAuth starts the enhanced authentication that a CONNECT requests [MQTT-4.12.0-1].
func (c *Conn) beginAuth(b *Batch, hs *handshake) Next {
	m, ok := b.e.methods.get(hs.connect.AuthMethod)
	if !ok || !c.zone.load().usesMethod(m.AuthMethod) {
		return c.refuse(b, packet.BadAuthenticationMethod)
	}
	hs.exchange = m.Begin(&hs.req)
	return c.stepAuth(b, hs, m.pool, hs.connect.AuthData)
}

// stepAuth passes the client's authentication data to the exchange, in pool d if the method is Blocking.
func (c *Conn) stepAuth(b *Batch, hs *handshake, d *authPool, data []byte) Next {
	if d == nil {
		return c.applyAuthStep(b, hs, hs.exchange.Step(b.e.ctx, data))
	}
	if x, ok := hs.exchange.(ScreenedExchange); ok {
		if step, known := x.Screen(data); known {
			return c.applyAuthStep(b, hs, step)
		}
	}
	if data != nil {
		data = append([]byte{}, data...)
	}
	exchange := hs.exchange
	return c.runBlocking(d, func(ctx context.Context) func(*Batch) Next {
		step := exchange.Step(ctx, data)
		return func(b *Batch) Next { return c.applyAuthStep(b, hs, step) }
	})
}

// applyAuthStep acts on the result of a step: it sends a challenge, or completes the login or re-authentication.
func (c *Conn) applyAuthStep(b *Batch, hs *handshake, step AuthStep) Next {
	first := c.session == nil
	switch {
	case step.Code == packet.ContinueAuthentication: // [MQTT-4.12.0-2]
		return c.sendAuth(b, packet.Auth{Code: step.Code, Method: hs.connect.AuthMethod, Data: step.Data})
	case step.Code.Failed() && first: // [MQTT-4.12.0-4]
		hs.why = step.Decision.Why
		return c.refuse(b, step.Code)
	case step.Code.Failed(): // [MQTT-4.12.1-2]
		c.hs = nil
		c.end(b, ending{reason: ReasonAuth, code: step.Code})
		return Stop
	case first:
		hs.exchange, hs.data = nil, step.Data
		if hs.certNameMissing && step.Decision.Username == "" {
			return c.refuseMissingCertName(b)
		}
		step.Decision.Result = Allow
		return c.admit(b, hs, step.Decision)
	case !c.keepsTenant(&step.Decision):
		c.hs = nil
		c.end(b, ending{reason: ReasonAuth, code: packet.NotAuthorized, detail: "the re-authentication does not confirm the client's tenant"})
		return Stop
	}
	c.hs = nil
	c.setLogin(c.login().renewed(&step.Decision))
	c.setLease(step.Decision.Until)
	c.recheckReauthenticated(b)
	b.described = nil
	return c.sendAuth(b, packet.Auth{Code: packet.Success, Method: c.method, Data: step.Data})
}

// sendAuth sends an AUTH packet. It closes the connection instead if the packet exceeds the client's Maximum Packet
// Size [MQTT-3.1.2-24].
func (c *Conn) sendAuth(b *Batch, a packet.Auth) Next {
	p := a.Append(nil, c.version)
	switch {
	case c.session == nil && c.hs.connect.MaximumPacketSize > 0 && len(p) > int(c.hs.connect.MaximumPacketSize):
		return c.refuse(b, packet.PacketTooLarge)
	case c.session != nil && c.tooLarge(p):
		return c.fail(b, packet.PacketTooLarge)
	}
	c.send(b, p)
	b.counts[PacketsAuth]++
	b.counts[AuthSent]++
	c.traceOut(b, packet.TypeAuth, 0, a.Code)
	return ReadOn
}

// handleAuth handles an AUTH packet, which continues an exchange or starts a re-authentication [MQTT-4.12.1-1].
func (c *Conn) handleAuth(b *Batch, flags byte, body []byte) Next {
	b.counts[PacketsAuth]++
	b.counts[AuthReceived]++
	var a packet.Auth
	if err := a.Decode(c.version, flags, body); err != nil {
		return c.fail(b, err)
	}
	c.traceIn(b, packet.TypeAuth, 0, a.Code)
	hs := c.hs
	switch {
	case hs != nil && hs.exchange != nil && a.Code == packet.ContinueAuthentication &&
		a.Method == hs.connect.AuthMethod:
	case c.session != nil && hs == nil && c.method != "" && a.Code == packet.ReAuthenticate && a.Method == c.method:
		m, ok := b.e.methods.get(a.Method)
		if !ok {
			return c.fail(b, packet.BadAuthenticationMethod)
		}
		hs = &handshake{req: ConnectRequest{
			ClientID: c.session.clientID, Username: c.username, HasUsername: c.hasUsername,
			Peer: c.info.Peer, Local: c.info.Local, Proxied: c.info.Proxied, ProtoVer: c.version,
			ProtoName: c.l.options().protoName(c.version), CleanStart: c.cleanStart,
			KeepAlive: c.keepAlive, PeerCert: c.info.PeerCert,
			Listener: c.l.name(), Protocol: c.l.options().Protocol, Zone: c.zone.Load().name,
		}}
		c.restoreLoginNames(&hs.req)
		hs.connect.AuthMethod = a.Method
		hs.exchange = m.Begin(&hs.req)
		c.hs = hs
	default: // [MQTT-4.12.0-7]
		return c.fail(b, packet.ProtocolError)
	}
	m, ok := b.e.methods.get(a.Method)
	if !ok {
		return c.fail(b, packet.BadAuthenticationMethod)
	}
	return c.stepAuth(b, hs, m.pool, a.Data)
}

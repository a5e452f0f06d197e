package engine

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// chain is an ordered list of authenticators or authorizers. It is copied on write, so readers take no lock. The
// operations that change it are functions, because importers would compile methods again.
//
// mu serializes the changes, each of which replaces both entries and bare. It is not held while an entry is called.
type chain[T any] struct {
	entries atomic.Pointer[[]chainEntry[T]] // in evaluation order; never modified in place
	bare    atomic.Pointer[[]T]             // the values of entries

	mu    sync.Mutex
	next  int      // number of the last entry added; guarded by mu
	order []string // explicit order by name, from SetAuthOrder; guarded by mu
}

type chainEntry[T any] struct {
	name             string
	sequence, number int // higher values come first; number breaks ties, in favor of the newest entry
	value            T
}

func (c *chain[T]) get() []chainEntry[T] {
	if entries := c.entries.Load(); entries != nil {
		return *entries
	}
	return nil
}

func (c *chain[T]) values() []T {
	if values := c.bare.Load(); values != nil {
		return *values
	}
	return nil
}

// addToChain inserts v into the chain and returns a function that removes it.
func addToChain[T any](c *chain[T], name string, sequence int, v T) (remove func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.next++
	number := c.next
	storeChain(c, append(slices.Clone(c.get()), chainEntry[T]{name, sequence, number, v}))
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		storeChain(c, slices.DeleteFunc(slices.Clone(c.get()), func(l chainEntry[T]) bool { return l.number == number }))
	}
}

// setChainOrder sets the explicit order and reports whether it changed.
func setChainOrder[T any](c *chain[T], names []string) (changed bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if slices.Equal(names, c.order) {
		return false
	}
	c.order = slices.Clone(names)
	storeChain(c, slices.Clone(c.get()))
	return true
}

// storeChain sorts entries and makes them the current chain. c.mu is held.
func storeChain[T any](c *chain[T], entries []chainEntry[T]) {
	slices.SortFunc(entries, func(a, b chainEntry[T]) int {
		aSequence, aRank := chainSortKey(c, a)
		bSequence, bRank := chainSortKey(c, b)
		return cmp.Or(cmp.Compare(bSequence, aSequence), cmp.Compare(aRank, bRank), cmp.Compare(b.number, a.number))
	})
	values := make([]T, len(entries))
	for i := range entries {
		values[i] = entries[i].value
	}
	c.bare.Store(&values)
	c.entries.Store(&entries)
}

// chainSortKey returns the effective sequence number of l and its rank in the explicit order. c.mu is held.
func chainSortKey[T any](c *chain[T], l chainEntry[T]) (sequence, rank int) {
	if i := slices.Index(c.order, l.name); i >= 0 {
		return 0, i + 1
	}
	return l.sequence, 0
}

// authEntry is an entry of the authenticator chain.
type authEntry struct {
	a        Authenticator
	pool     *authPool // nil unless a is Blocking
	screener Screener  // nil unless a is a Screener
}

// authenticatorsOf returns the authenticator chain for the listeners of a zone.
func (e *Engine) authenticatorsOf(z *Zone) []chainEntry[authEntry] {
	switch {
	case z.SkipAuthenticators:
		return nil
	case z.Authenticators == "":
		return e.authenticators.get()
	}
	return slices.DeleteFunc(slices.Clone(e.authenticators.get()), func(l chainEntry[authEntry]) bool { return !z.usesAuthenticator(l.name) })
}

func (z *Zone) usesAuthenticator(name string) bool {
	return z.Authenticators == "" || strings.Contains(name, ".") || slices.Contains(strings.Split(z.Authenticators, ","), name)
}

// An OwnedMethod is an AuthMethod that applies in the zones that use the authenticator with the name that Owner returns. Any other
// method applies only in zones that use all authenticators.
type OwnedMethod interface{ Owner() string }

func (z *Zone) usesMethod(m AuthMethod) bool {
	owned, hasOwner := m.(OwnedMethod)
	return z.Authenticators == "" || hasOwner && z.usesAuthenticator(owned.Owner())
}

// missingAuthenticator returns a name in z.Authenticators that the chain lacks, or "".
func (e *Engine) missingAuthenticator(z *Zone) string {
	for name := range strings.FieldsFuncSeq(z.Authenticators, func(r rune) bool { return r == ',' }) {
		if !slices.ContainsFunc(e.authenticators.get(), func(l chainEntry[authEntry]) bool { return l.name == name }) {
			return name
		}
	}
	return ""
}

// AddAuthenticator adds a to the authenticator chain. Authenticators with higher sequence numbers are called first, and
// among equal numbers the one added last. SetAuthOrder takes precedence over this order.
//
// Calling remove takes a out of the chain. If a is Blocking, its running calls are canceled, and the clients that were
// waiting for it are refused with reason code 0x88.
func (e *Engine) AddAuthenticator(name string, sequence int, a Authenticator) (remove func()) {
	l := authEntry{a: a, pool: e.authPoolIfBlocking(name, a)}
	l.screener, _ = a.(Screener)
	undo := addToChain(&e.authenticators, name, sequence, l)
	return func() {
		undo()
		if l.pool != nil {
			l.pool.close()
		}
	}
}

// SetAuthOrder makes the named authenticators and authorizers run in the given order, regardless of their sequence
// numbers. It also applies to those added later. Entries that are not named run before the named ones, or after them if
// their sequence number is negative. Calling it without names restores the order by sequence number.
func (e *Engine) SetAuthOrder(names ...string) {
	setChainOrder(&e.authenticators, names)
	if setChainOrder(&e.authorizers, names) {
		e.CleanACLAll()
	}
}

// AuthOrder returns the names of the authenticators in the order in which they are called.
func (e *Engine) AuthOrder() []string {
	var names []string
	for _, l := range e.authenticators.get() {
		if !slices.Contains(names, l.name) {
			names = append(names, l.name)
		}
	}
	return names
}

// Newcomers selects the anonymous clients that a zone admits while the broker has no logins.
type Newcomers byte

// The values of Newcomers.
const (
	NoNewcomers    Newcomers = iota
	LocalNewcomers           // clients on this machine, and those with a certificate from a ListenerOptions.PrivateCA
	AllNewcomers
)

// SetHasLogins says whether an authentication plugin is loaded. If so, Zone.Newcomers has no effect, because a proxy on this machine
// makes every client local. Call RecheckLogins to apply that to the connected clients.
func (e *Engine) SetHasLogins(has bool) { e.hasLogins.Store(has) }

// HasLogins returns the value of SetHasLogins.
func (e *Engine) HasLogins() bool { return e.hasLogins.Load() }

// allowsAnonymous reports whether z admits anonymous clients from anywhere.
func (e *Engine) allowsAnonymous(z *Zone) bool {
	switch {
	case e.missingAuthenticator(z) != "": // it would have refused a wrong password
		return false
	case z.Newcomers == AllNewcomers && !e.HasLogins():
		return true
	case z.AllowAnonymous != nil:
		return *z.AllowAnonymous
	}
	return e.settings.Load().AllowAnonymous
}

func (e *Engine) allowsLocal(z *Zone) bool {
	return z.Newcomers == LocalNewcomers && !e.HasLogins() && z.Authenticators == ""
}

// mayBeAnonymous reports whether z admits this client without a login.
func (c *Conn) mayBeAnonymous(z *Zone) bool {
	o := c.l.options()
	isTrusted := c.info.isLocal() || o.ForOperators || c.info.PeerCert != nil && o.PrivateCA
	return c.l.e.allowsAnonymous(z) || isTrusted && c.l.e.allowsLocal(z)
}

// hasFalseLoopback returns ClientInfo.FalseLoopback. A broker that applies rules as EMQ does goes by the address alone.
func (c *Conn) hasFalseLoopback() bool {
	return c.info.Proxied && c.info.Peer.Addr().Unmap().IsLoopback() && !c.l.e.settings.Load().ACLWholeFilters
}

// The reasons for refusing an anonymous client.
const (
	unknownClientText = "no authenticator recognized the client, and anonymous clients are not allowed"
	notLocalText      = "no authentication plugin is loaded, so only local clients and those with a verified certificate are admitted"
)

// checkAnonymous refuses a client that has no login, unless z admits it. Only a broker on which nobody can log in advises the operator,
// because elsewhere such clients are mostly scanners.
func (c *Conn) checkAnonymous(hs *handshake, z *Zone) packet.ReasonCode {
	e := c.l.e
	if !hs.anonymous || c.mayBeAnonymous(z) {
		return packet.Success
	}
	hs.why = unknownClientText
	if name := e.missingAuthenticator(z); name != "" {
		hs.why = "the zone names the authentication plugin " + name + ", which is not loaded or checks no logins"
	}
	if e.allowsLocal(z) {
		hs.why, hs.lacksLogins = notLocalText, e.LacksLogins()
		if c.info.CrossSite || c.info.Proxied {
			hs.why += "; a connection with a forwarding header, or with the Origin of another host, is not local"
		}
	}
	return c.refusedLoginCode(packet.NotAuthorized)
}

// LacksLogins reports whether neither an authentication plugin nor a certificate can admit a client from the network.
func (e *Engine) LacksLogins() bool {
	return !e.HasLogins() && !e.listeners.has(func(o *ListenerOptions) bool { return o.PrivateCA || o.PeerCertLogin && o.Address != "" })
}

// SetLoginAdvice sets the function that says how the broker can admit clients while it has no logins. It must not block or call the engine.
func (e *Engine) SetLoginAdvice(advise func() string) { e.loginAdvice.set(advise) }

// adviseNewcomer raises the alarm for a client that was refused because the broker has no logins. It returns the Reason String.
func (c *Conn) adviseNewcomer(hs *handshake) string {
	c.l.e.refusedNewcomer.note(c.l.e, func() string {
		return fmt.Sprintf("The client %q at %s was refused", clipName(hs.req.ClientID), c.info.Peer.Addr())
	})
	return "a login is required; the broker's log says how to add one"
}

// authMethods holds the enhanced authentication methods by name. mu is a leaf lock that guards the map, so it is not held while a
// method is called.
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

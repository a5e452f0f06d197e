package engine

import (
	"cmp"
	"context"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// A Probe is an imaginary client for [ProbeLogin].
type Probe struct {
	Conn                         ConnInfo
	ClientID, Username, Password string
	HasUsername, HasPassword     bool // the field is sent even if it is empty
	// Assume, if not nil, takes the place of the authenticators' decision.
	Assume *Decision
	// AssumesPassword asks what would happen if the client knew its password. It calls no external service; see [AccountList].
	AssumesPassword bool
	// MayAsk, if not nil, selects the Blocking authenticators that are called. The others count as ignoring the client.
	MayAsk func(authenticator string) bool
	// AppliesBansAndQuotas adds the checks whose results are temporary.
	AppliesBansAndQuotas bool
}

// An AccountList is an Authenticator that can decide about a client without its password.
type AccountList interface {
	// PredictLogin returns the decision that the right password would get. It must not block.
	PredictLogin(r *ConnectRequest) Decision
}

// ProbeResult is what would happen to a [Probe]. The fields from Client on are set only if Code is Success.
type ProbeResult struct {
	Code          packet.ReasonCode
	Authenticator string      // the one that has decided, if any
	Steps         []LoginStep // of the authenticators, and of the check that has refused the client otherwise
	// RefusesCredentials means that the authenticators have refused the client, or that it may not be anonymous.
	RefusesCredentials bool

	Client   ClientInfo
	Claimant Claimant
	Rules    Authorizer // from the login; may be nil
	// GuardsUsername means that the username would give this client no rights unless its login had verified it.
	GuardsUsername bool
}

// ProbeLogin runs the steps of a real login on a listener. It creates no session, calls no hook, and changes no counter. It ignores
// whether the engine accepts clients at the moment. It may block until ctx is done.
func ProbeLogin(ctx context.Context, l *Listener, p Probe) (out ProbeResult) {
	// The steps below mirror beginLogin and admit, and use the same checks. A new check there belongs here too.
	c := l.imaginaryConn(p.Conn)
	hs := &handshake{connect: packet.Connect{
		Version: packet.V5, CleanStart: true, ClientID: p.ClientID,
		Username: p.Username, HasUsername: p.HasUsername || p.Username != "",
		Password: []byte(p.Password), HasPassword: p.HasPassword || p.Password != "",
	}}
	r := &hs.req
	refuse := func(step string, code packet.ReasonCode) ProbeResult {
		out.Code = code
		out.Steps = append(out.Steps, LoginStep{Name: step, Decision: Decision{Result: Deny, Code: code, Why: cmp.Or(hs.why, explainRefusalCode(code))}})
		return out
	}
	hs.fillRequest(c)
	if c.lacksAltName(hs) {
		hs.why = c.explainMissingName()
		return refuse("limits", packet.NotAuthorized)
	}
	if code := c.checkConnect(hs, c.zone.load()); code != packet.Success {
		return refuse("limits", code)
	}
	if !c.addListenerTenant(hs) {
		return refuse("tenants", packet.NotAuthorized)
	}
	if p.AppliesBansAndQuotas && c.banned(hs) {
		return refuse("bans", packet.Banned)
	}

	var d Decision
	switch {
	case p.Assume != nil:
		d = *p.Assume
	case p.AssumesPassword:
		d, out.Steps = c.traceAccounts(r)
	case hs.certName && l.options().PeerCertLogin:
		d = certificateLogin()
	default:
		if d, out.Steps = c.traceAuthenticators(ctx, hs, p.MayAsk); d.Result != Ignore {
			out.Authenticator = out.Steps[len(out.Steps)-1].Name
		}
	}
	hs.anonymous = d.Result == Ignore
	if hs.anonymous {
		step := c.traceAnonymous(hs)
		out.Steps = append(out.Steps, step)
		if step.Decision.Result == Deny {
			d = step.Decision
		}
	}
	if d.Result == Deny || hs.lacksVerifiedName(&d) {
		out.Code, out.RefusesCredentials = cmp.Or(d.Code, packet.NotAuthorized), true
		return out
	}

	// The login may change the names, so the bans are checked again afterward.
	sentID, sentUsername := r.ClientID, r.Username
	if code := c.applyNames(hs, &d); code == packet.ClientIdentifierNotValid {
		return refuse("limits", code)
	} else if code != packet.Success {
		return refuse("tenants", code)
	}
	if p.AppliesBansAndQuotas && c.isBannedAfterLogin(hs, &d, sentID, sentUsername) {
		return refuse("bans", packet.Banned)
	}
	c.username, c.hasUsername = r.Username, r.HasUsername
	d.Attributes = c.login().attributes
	if _, code := c.setMountpoint(hs, c.zone.load(), &d); code != packet.Success {
		return refuse("mountpoint", code)
	}
	if p.AppliesBansAndQuotas && !l.e.sessions.fitsTenant(c, r.ClientID) {
		hs.why = "the tenant " + c.tenant.name + " has reached max_connections, so only a client that is already connected can connect again"
		return refuse("tenants", packet.QuotaExceeded)
	}
	out.Client, out.Claimant, out.Rules = c.describeAdmitted(hs), *c.claimant(), d.Rules
	ofListener, _ := c.bothZones()
	out.GuardsUsername = l.e.distrustsUsername(r.Username, 0, c.tenant, ofListener)
	return out
}

// traceAccounts is traceAuthenticators for a client that knows its password. An authenticator that is no AccountList is assumed to accept it.
func (c *Conn) traceAccounts(r *ConnectRequest) (d Decision, steps []LoginStep) {
	for _, a := range c.l.e.authenticatorsOf(c.zone.load()) {
		d = Decision{Result: Allow, Why: "assumed to accept the username, without superuser rights or rules from its login"}
		if list, ok := a.value.a.(AccountList); ok {
			d = list.PredictLogin(r)
		}
		steps = append(steps, LoginStep{Name: a.name, Decision: d})
		if d.Result != Ignore {
			break
		}
	}
	return d, steps
}

// ProbeZone is [ProbeLogin] on a listener that has the named zone and no other options.
func (e *Engine) ProbeZone(ctx context.Context, zone string, p Probe) ProbeResult {
	return ProbeLogin(ctx, e.imaginaryListener(zone), p)
}

func (e *Engine) imaginaryListener(zone string) *Listener {
	l := &Listener{e: e}
	l.opts.Store(&listenerState{zone: e.storedZone(zone)})
	return l
}

func (l *Listener) imaginaryConn(info ConnInfo) *Conn {
	c := &Conn{l: l, info: info}
	c.zone.Store(l.opts.Load().zone)
	return c
}

// fitsTenant reports whether max_connections of the client's tenant, if it has one, would admit it.
func (r *sessionTable) fitsTenant(c *Conn, clientID string) bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	s, _ := r.tree.Get(clientID)
	return c.tenant == nil || c.tenant.admitsConnection(r, s, s != nil)
}

// explainRefusalCode explains a reason code for which a login records no reason of its own.
func explainRefusalCode(code packet.ReasonCode) string {
	switch code {
	case packet.Banned:
		return "the client ID, the username or the address is banned"
	case packet.ClientIdentifierNotValid:
		return "the client ID is not valid, or is longer than max_clientid_len"
	}
	return code.String()
}

// LoginStep is the result of one authenticator, as reported by ExplainLogin.
type LoginStep struct {
	Name     string // name of the authenticator; empty for the final AllowAnonymous step
	Decision Decision
	Took     time.Duration
}

// ExplainLogin evaluates the authenticator chain for r without connecting a client. It returns one step for each
// authenticator up to the one that decides. It may block until ctx is done. Its calls do not count against
// AuthLimits.Concurrent.
func (e *Engine) ExplainLogin(ctx context.Context, r *ConnectRequest) (d Decision, steps []LoginStep) {
	c := e.imaginaryListener(r.Zone).imaginaryConn(ConnInfo{Peer: r.Peer, Proxied: r.Proxied})
	z, hs := c.zone.load(), &handshake{req: *r}
	r = &hs.req
	if r.MayBeAnonymous = e.allowsAnonymous(z); r.Attributes == nil {
		r.Attributes = z.initialAttributes(hs)
	}
	if d, steps = c.traceAuthenticators(ctx, hs, nil); d.Result == Ignore {
		hs.anonymous = true
		steps = append(steps, c.traceAnonymous(hs))
		d = steps[len(steps)-1].Decision
	}
	d.Attributes = r.Attributes.With(d.Attributes)
	return d, steps
}

// traceAuthenticators calls the authenticators of the client's zone until one decides. mayAsk is [Probe.MayAsk].
func (c *Conn) traceAuthenticators(ctx context.Context, hs *handshake, mayAsk func(string) bool) (Decision, []LoginStep) {
	e := c.l.e
	var steps []LoginStep
	for _, a := range e.authenticatorsOf(c.zone.load()) {
		if a.value.pool != nil && mayAsk != nil && !mayAsk(a.name) {
			continue
		}
		began := e.now()
		d := a.value.evaluate(ctx, &hs.req)
		if steps = append(steps, LoginStep{a.name, d, e.now().Sub(began)}); d.Result != Ignore {
			return d, steps
		}
	}
	return Decision{}, steps
}

// traceAnonymous returns the step for a client that no authenticator has recognized.
func (c *Conn) traceAnonymous(hs *handshake) LoginStep {
	z := c.zone.load()
	if code := c.checkAnonymous(hs, z); code != packet.Success {
		return LoginStep{Decision: Decision{Result: Deny, Code: code, Why: hs.why}}
	}
	d := Decision{Result: Allow, ExactUsername: true, ExactClientID: true, AnyUsername: true, Why: "no authenticator recognized the client"}
	if !c.l.e.allowsAnonymous(z) {
		d.Why = notLocalText
	}
	return LoginStep{Decision: d}
}

// evaluate calls the authenticator directly, without queuing in its auth pool.
func (l authEntry) evaluate(ctx context.Context, r *ConnectRequest) Decision {
	if l.screener != nil {
		if d, known := l.screener.Screen(r); known {
			return d
		}
	}
	if l.pool != nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, l.pool.limits().Timeout)
		defer cancel()
	}
	return l.a.Authenticate(ctx, r)
}

package engine

import (
	"cmp"
	"context"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/tenantname"
)

// A Probe is an imaginary client for [ProbeLogin].
type Probe struct {
	Conn                         ConnInfo
	ClientID, Username, Password string // an empty username or password is not sent
	// Assume, if not nil, takes the place of the authenticators' decision.
	Assume *Decision
	// MayAsk, if not nil, selects the Blocking authenticators that are called. The others count as ignoring the client.
	MayAsk func(authenticator string) bool
}

// ProbeResult is what would happen to a [Probe]. Client and Claimant are set only if Code is Success.
type ProbeResult struct {
	Code          packet.ReasonCode
	Authenticator string // the one that has decided, if any
	Client        ClientInfo
	Claimant      Claimant
	// GuardsUsername means that the username would give this client no rights unless its login had verified it.
	GuardsUsername bool
}

// ProbeLogin decides a login with the options, zones and tenant of a listener. It creates no session, calls no hook, and changes no
// counter. It ignores bans, quotas and whether the engine accepts clients at the moment. It may block until ctx is done.
func ProbeLogin(ctx context.Context, l *Listener, p Probe) (out ProbeResult) {
	c := &Conn{l: l, info: p.Conn}
	c.zone.Store(l.opts.Load().zone)
	hs := &handshake{connect: packet.Connect{
		Version: packet.V5, CleanStart: true, ClientID: p.ClientID,
		Username: p.Username, HasUsername: p.Username != "", Password: []byte(p.Password), HasPassword: p.Password != "",
	}}
	hs.fillRequest(c)
	if out.Code = c.checkConnect(hs, c.zone.load()); out.Code != packet.Success {
		return out
	}
	if !c.addListenerTenant(hs) {
		return ProbeResult{Code: packet.NotAuthorized}
	}
	var d Decision
	d, out.Authenticator = p.authenticate(ctx, l, hs)
	hs.anonymous = d.Result == Ignore
	if d.Result == Deny || hs.lacksVerifiedName(&d) {
		out.Code = cmp.Or(d.Code, packet.NotAuthorized)
		return out
	}
	r := &hs.req
	r.ClientID = cmp.Or(d.ClientID, tenantname.Trim(r.Tenant, r.ClientID))
	if d.Username != "" {
		r.Username, r.HasUsername = d.Username, true
	}
	if out.Code = c.applyZones(hs, &d); out.Code != packet.Success {
		return out
	}
	c.username, c.hasUsername, c.superuser = r.Username, r.HasUsername, d.Superuser
	attributes := r.Attributes.With(d.Attributes)
	c.mountpoint, out.Code, _ = fillMountpoint(cmp.Or(d.Mountpoint, l.mountpoint(c.zone.load())), c.tenant, r.ClientID, r.Username, attributes)
	if out.Code == packet.Success {
		out.Client, out.Claimant = c.describeAdmitted(hs), *c.claimant()
		out.Client.Attributes = attributes
		ofListener, _ := c.bothZones()
		out.GuardsUsername = l.e.distrustsUsername(r.Username, 0, c.tenant, ofListener)
	}
	return out
}

// authenticate returns the decision about the probe, and the name of the authenticator that has made it.
func (p *Probe) authenticate(ctx context.Context, l *Listener, hs *handshake) (Decision, string) {
	switch {
	case p.Assume != nil:
		return *p.Assume, ""
	case hs.certName && l.options().PeerCertLogin:
		return Decision{Result: Allow}, ""
	}
	for _, a := range l.e.authenticatorsOf(l.opts.Load().zone.load()) {
		if a.value.pool != nil && p.MayAsk != nil && !p.MayAsk(a.name) {
			continue
		}
		if d := a.value.evaluate(ctx, &hs.req); d.Result != Ignore {
			return d, a.name
		}
	}
	return Decision{}, ""
}

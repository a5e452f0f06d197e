package engine

import (
	"context"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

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

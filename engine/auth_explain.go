package engine

import (
	"context"
	"time"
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
	z, _ := e.Zone(r.Zone) // a zone that does not exist overrides nothing
	hs := &handshake{req: *r}
	r = &hs.req
	if r.MayBeAnonymous = e.allowsAnonymous(&z); r.Attributes == nil && z.attributes != nil {
		r.Attributes = z.initialAttributes(hs)
	}
	for _, l := range e.authenticatorsOf(&z) {
		began := e.now()
		d := l.value.evaluate(ctx, r)
		steps = append(steps, LoginStep{l.name, d, e.now().Sub(began)})
		if d.Result != Ignore {
			d.Attributes = r.Attributes.With(d.Attributes)
			return d, steps
		}
	}
	d = Decision{Result: Deny, Why: "no authenticator recognized the client", Attributes: r.Attributes}
	admits := r.MayBeAnonymous
	if !admits && e.allowsLocal(&z) {
		d.Why, admits = notLocalText, (&ConnInfo{Peer: r.Peer, Proxied: r.Proxied}).isLocal()
	}
	if admits {
		d.Result, d.ExactUsername, d.ExactClientID, d.AnyUsername = Allow, true, true, true
	}
	return d, append(steps, LoginStep{Decision: d})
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

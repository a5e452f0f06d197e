package engine

import (
	"context"
	"time"
)

// LoginStep is what one link of the chain of authenticators has said.
type LoginStep struct {
	Name     string // of the link; "" at the end for AllowAnonymous
	Decision Decision
	Took     time.Duration
}

// ExplainLogin asks the chain of authenticators about a client that does not connect, and says what each link has
// answered up to the one that decides. It may block until ctx ends. Nobody waits for it: it takes no place of those
// that AuthLimits count.
func (e *Engine) ExplainLogin(ctx context.Context, r *ConnectRequest) (d Decision, steps []LoginStep) {
	for _, l := range e.authenticators.get() {
		began := e.now()
		d := l.value.evaluate(ctx, r)
		steps = append(steps, LoginStep{l.name, d, e.now().Sub(began)})
		if d.Result != Ignore {
			return d, steps
		}
	}
	anonymous := e.settings.Load().AllowAnonymous
	if z, ok := e.Zone(r.Zone); ok && z.AllowAnonymous != nil {
		anonymous = *z.AllowAnonymous
	}
	d = Decision{Result: Deny, Why: "no authenticator knows the client"}
	if anonymous {
		d.Result, d.ExactUsername, d.ExactClientID = Allow, true, true
	}
	return d, append(steps, LoginStep{Decision: d})
}

// evaluate asks l now.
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

package authjwt

import (
	"context"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// method is the name of the enhanced authentication of MQTT 5.0: the authentication data is a
// token. A client that came in by it sends a new one before the old one ends, and stays connected.
const method = "jwt"

// exchange takes one token.
type exchange struct {
	a *authJWT
	r engine.ConnectRequest
}

// Begin implements engine.AuthMethod.
func (a *authJWT) Begin(r *engine.ConnectRequest) engine.AuthExchange { return &exchange{a, *r} }

// Screen implements engine.ScreenedExchange.
func (x *exchange) Screen(data []byte) (engine.AuthStep, bool) {
	if data == nil { // it wants to be asked
		return engine.AuthStep{Code: packet.ContinueAuthentication}, true
	}
	d, known := x.a.checkToken(string(data), &x.r)
	return step(d), known
}

// Step implements engine.AuthExchange.
func (x *exchange) Step(ctx context.Context, data []byte) engine.AuthStep {
	s, known := x.Screen(data)
	if !known {
		s = step(x.a.fetchAndCheck(ctx, string(data), &x.r))
	}
	return s
}

// step gives a decision about a token as the outcome of an exchange, which nobody but the token
// decides.
func step(d engine.Decision) engine.AuthStep {
	switch {
	case d.Result == engine.Deny:
		return engine.AuthStep{Code: d.Code, Decision: d}
	case d.Result == engine.Ignore:
		return engine.AuthStep{Code: packet.NotAuthorized, Decision: d}
	case d.Superuser: // as a rule, which the next token takes back
		all := &acl.Rules{}
		if err := all.Add(acl.Rule{Publish: true, Subscribe: true}); err != nil {
			return engine.AuthStep{Code: packet.UnspecifiedError}
		}
		d.Superuser, d.Rules = false, all
	}
	return engine.AuthStep{Decision: d}
}

var _ engine.ScreenedExchange = (*exchange)(nil)

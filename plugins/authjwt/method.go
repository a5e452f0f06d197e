package authjwt

import (
	"context"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// method is the name of the MQTT 5.0 enhanced authentication method whose authentication data is a token. A client that
// connects with it can stay connected by reauthenticating before its token expires.
const method = "jwt"

// exchange is one authentication exchange, which consists of a single token.
type exchange struct {
	a *authJWT
	r engine.ConnectRequest
}

// Begin implements engine.AuthMethod.
func (a *authJWT) Begin(r *engine.ConnectRequest) engine.AuthExchange { return &exchange{a, *r} }

// Screen implements engine.ScreenedExchange.
func (x *exchange) Screen(data []byte) (engine.AuthStep, bool) {
	if data == nil { // the client sent no token, so ask for one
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

// step converts a decision about a token into the result of an exchange. No other plugin is consulted during an
// exchange, so Ignore becomes a rejection.
func step(d engine.Decision) engine.AuthStep {
	switch {
	case d.Result == engine.Deny:
		return engine.AuthStep{Code: d.Code, Decision: d}
	case d.Result == engine.Ignore:
		return engine.AuthStep{Code: packet.NotAuthorized, Decision: d}
	case d.Superuser: // granted as an access rule, so that the next token can revoke it
		all := &acl.Rules{}
		if err := all.Add(acl.Rule{Publish: true, Subscribe: true}); err != nil {
			return engine.AuthStep{Code: packet.UnspecifiedError}
		}
		d.Superuser, d.Rules = false, all
	}
	return engine.AuthStep{Decision: d}
}

var _ engine.ScreenedExchange = (*exchange)(nil)

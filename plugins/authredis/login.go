package authredis

import (
	"context"
	"errors"
	"fmt"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
)

// Screen implements [engine.Screener].
func (a *authRedis) Screen(r *engine.ConnectRequest) (d engine.Decision, known bool) {
	return a.server.Screen(r, a.anonymous)
}

// Proof implements [engine.Prover].
func (a *authRedis) Proof(string) (engine.Proof, bool) {
	proof := backend.LookupProof("auth.redis.auth_cmd", a.login.uses)
	proof.IsSuperuser = func(ctx context.Context, r *engine.ConnectRequest) (bool, error) {
		super, ok := a.super.fill(placeholder.OfLogin(r))
		if !ok {
			return false, nil
		}
		return isSuperuser(a.query(ctx, super)[0])
	}
	return proof, true
}

// Authenticate implements [engine.Authenticator]. The password and superuser commands share one round trip.
func (a *authRedis) Authenticate(ctx context.Context, r *engine.ConnectRequest) engine.Decision {
	values := a.inFormat(placeholder.OfLogin(r))
	login, ok := a.login.fill(values)
	if !ok {
		return backend.Refused("auth.redis.auth_cmd uses a client certificate or an attribute, and the client has none")
	}
	requests := []request{login}
	if super, ok := a.super.fill(values); ok {
		requests = append(requests, super)
	}
	replies := a.query(ctx, requests...)
	d, err := a.checkPassword(ctx, replies[0], r.Password)
	if err != nil {
		return a.policy.LoginFailed(ctx, r, fmt.Errorf("auth.redis.auth_cmd: %w", err))
	}
	if d.Result == engine.Allow && !d.Superuser && len(replies) > 1 {
		if d.Superuser, err = isSuperuser(replies[1]); err != nil {
			a.policy.SuperuserFailed(ctx, fmt.Errorf("auth.redis.super_cmd: %w", err))
		}
	}
	return d
}

// checkPassword compares a password with the reply to auth_cmd: a string, or a list of the password and its salt.
func (a *authRedis) checkPassword(ctx context.Context, r reply, given []byte) (engine.Decision, error) {
	if r.err != nil {
		return engine.Decision{}, r.err
	}
	fields, isList := r.value.([]any)
	if !isList {
		fields = []any{r.value}
	}
	if a.emqx5 {
		return a.checkRecord(ctx, fields, given)
	}
	var salt *string
	if len(fields) > 1 && fields[1] != nil {
		text := fmt.Sprint(fields[1])
		salt = &text
	}
	if isList && len(fields) > 0 && fields[0] == nil && salt == nil {
		return engine.Decision{Result: engine.Ignore, Why: "Redis has no entry for the client"}, nil
	}
	if len(fields) == 0 || fields[0] == nil {
		return backend.Refused("Redis has no password for the client"), nil
	}
	stored, ok := fields[0].(string)
	if !ok {
		return engine.Decision{}, errors.New("the password in the reply is not a string")
	}
	right, err := a.form.Check(ctx, stored, salt, given)
	if err != nil {
		return engine.Decision{}, err
	}
	if !right {
		return backend.Refused("the password is wrong"), nil
	}
	exact := !a.login.isScript() // Redis compares keys byte for byte, but a script may change the case first
	return engine.Decision{Result: engine.Allow, ExactUsername: exact, ExactClientID: exact, AnyUsername: !a.login.uses("%u"), Verified: backend.VerifiedBy(a.login.uses)}, nil
}

func isSuperuser(r reply) (bool, error) {
	if r.err != nil {
		return false, r.err
	}
	switch r.value {
	case "1", int64(1):
		return true, nil
	case nil, "", "0", "false", int64(0):
		return false, nil
	}
	return false, errors.New("the reply is neither 1 nor 0")
}

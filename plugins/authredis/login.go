package authredis

import (
	"context"
	"fmt"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
)

// Screen implements [engine.Screener].
func (a *authRedis) Screen(r *engine.ConnectRequest) (d engine.Decision, known bool) {
	return a.server.Screen(r, a.anonymous)
}

// Authenticate implements [engine.Authenticator]. Both questions go out together: neither
// needs the answer of the other.
func (a *authRedis) Authenticate(ctx context.Context, r *engine.ConnectRequest) engine.Decision {
	of := placeholder.OfLogin(r)
	login, ok := a.login.words(of)
	if !ok { // it has no certificate, and is known by that
		return backend.Refused("auth_cmd asks by a certificate, and there is none")
	}
	questions := [][]any{login}
	if super, ok := a.super.words(of); ok {
		questions = append(questions, super)
	}
	replies, err := a.ask(ctx, questions...)
	if err == nil {
		err = replies[0].err
	}
	if err != nil {
		a.say.Error("a login could not be checked", err, "clientid", r.ClientID)
		return backend.Unavailable("Redis gives no answer to auth_cmd")
	}
	d, err := a.judge(ctx, replies[0].value, r.Password)
	if err != nil {
		a.say.Error("a password could not be checked", err, "clientid", r.ClientID)
		return backend.Unavailable(err.Error())
	}
	if d.Result == engine.Allow && len(replies) > 1 {
		if err := replies[1].err; err != nil {
			a.say.Error("nobody is a superuser: auth.redis.super_cmd fails", err)
		}
		d.Superuser = replies[1].value == "1" || replies[1].value == int64(1)
	}
	return d
}

// judge compares a password with the answer to auth_cmd: one text, or a list of the password
// and its salt.
func (a *authRedis) judge(ctx context.Context, answer any, given []byte) (engine.Decision, error) {
	list, is := answer.([]any)
	if !is {
		list = []any{answer}
	}
	if is && len(list) > 0 && list[0] == nil {
		return engine.Decision{Result: engine.Ignore, Why: "Redis does not know the client"}, nil
	}
	if len(list) == 0 || list[0] == nil {
		return backend.Refused("Redis has no password of the client"), nil
	}
	var salt *string
	if len(list) > 1 {
		if list[1] == nil && a.form.Salted() {
			return backend.Refused("Redis has no salt of the client"), nil
		}
		if list[1] != nil {
			text := fmt.Sprint(list[1])
			salt = &text
		}
	}
	ok, err := a.form.Check(ctx, fmt.Sprint(list[0]), salt, given)
	if err != nil {
		return engine.Decision{}, fmt.Errorf("answer to auth.redis.auth_cmd: %w", err)
	}
	if !ok {
		return backend.Refused("the password is not right"), nil
	}
	return engine.Decision{Result: engine.Allow}, nil
}

// Package authhttp is the plugin that asks an HTTP service whether a client may connect, whether it
// is a superuser, and whether it may publish or subscribe to a topic.
package authhttp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/risk"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
)

const name = "auth_http"

// Descriptor describes the plugin.
func Descriptor() plugins.Descriptor {
	return plugins.Descriptor{
		Name:        name,
		Description: "EMQ X Authentication/ACL with HTTP API",
		Keys:        keys(),
		New:         func() plugins.Plugin { return &authHTTP{network: systemNetwork()} },
		ServerKeys:  requestKeys[:],
		SentSecrets: []string{"auth.http.header.$name", "auth.http.auth_req.header.$name", "auth.http.super_req.header.$name", "auth.http.acl_req.header.$name"},
	}
}

type authHTTP struct {
	network network
	policy  *backend.Policy
	limits  engine.AuthLimits
	service *service
	engine  *engine.Engine

	auth, super, acl *request // nil: turned off
	anonymous        backend.Anonymous
	remove           []func()

	nomatch  engine.Verdict // replaces the answer ignore for a topic
	confines bool           // see Confines

	authTimeout time.Duration // of a login for which limits has none
}

// Start implements plugins.Plugin.
func (a *authHTTP) Start(_ context.Context, env plugins.Env) error {
	if err := a.prepare(env); err != nil {
		return err
	}
	a.logSettings(env.Logger)
	a.service.watch()
	if a.auth != nil {
		a.remove = append(a.remove, env.Engine.AddAuthenticator(name, 0, a))
	}
	if a.acl != nil {
		a.remove = append(a.remove, a.policy.AddTopicSource(a.acl.breaker.server, a))
	}
	return nil
}

// prepare reads the settings. It sends nothing to the server.
func (a *authHTTP) prepare(env plugins.Env) (err error) {
	cfg := env.Config
	a.engine = env.Engine
	a.policy = backend.NewPolicy(env, name, "auth.http")
	if a.service, err = newService(cfg, env.Logger, a.network); err != nil {
		return err
	}
	a.limits = engine.AuthLimits{Concurrent: cfg.Int("auth.http.pool_size")}
	if t := a.service.timeout; t > 0 { // the request times out first and reports the cause
		a.limits.Timeout, a.limits.TimeoutKey = t+time.Second, "auth.http.request.timeout"
	}
	for kind, r := range []**request{loginRequest: &a.auth, superuserRequest: &a.super, topicRequest: &a.acl} {
		if *r, err = newRequest(a.service, cfg, requestKind(kind)); err != nil {
			return err
		}
	}
	for _, r := range a.service.requests {
		// The sample URL of the superuser request is harmless: the node answers 404, so nobody is a superuser.
		if err := backend.CheckNotSelf(env, cfg, r.key, r.url); err != nil && !(r.isExample && r.kind == superuserRequest) {
			return err
		}
	}
	a.anonymous = backend.AnonymousPolicy(cfg, "auth.http")
	a.nomatch, a.confines = backend.ReadNomatch(cfg, "auth.http").Verdict(), cfg.IsAuto(NomatchKey) && !cfg.HasOriginalDefaults()
	a.authTimeout = cfg.Duration("auth.timeout")
	return nil
}

// logSettings logs which requests are on, because leaving out a key turns its request off.
func (a *authHTTP) logSettings(log *slog.Logger) {
	where := func(r *request) string {
		if r == nil {
			return "off"
		}
		return r.shown
	}
	risk.LogAll(log, a.Risks())
	if a.acl != nil && a.acl.isExample {
		log.Warn("auth.http.acl_req is not set: its default URL is skipped until a service answers there", "url", a.acl.shown)
	}
	for _, r := range a.service.requests {
		if r.proxy != nil {
			log.Warn("authentication requests go through a proxy: add the host to NO_PROXY to connect directly", "url", r.shown, "proxy", r.proxy.Host)
		}
	}
	log.Info("HTTP authentication enabled", "logins", where(a.auth), "superusers", where(a.super), "topics", where(a.acl))
}

// Risks implements risk.Source.
func (a *authHTTP) Risks() (all []risk.Risk) {
	if a.service.isUnverified() {
		all = append(all, risk.UnverifiedService.At("auth.http.ssl.verify"))
	}
	if a.auth == nil {
		return all
	}
	if risk.IsInClear(a.auth.url) {
		all = append(all, risk.LoginsInClear.At(a.auth.key))
	}
	if !a.auth.uses("%P") && !a.auth.uses("%C") && !a.auth.uses("%d") {
		all = append(all, risk.PasswordNotSent.At(a.auth.key+".params"))
	}
	return all
}

// Stop implements plugins.Plugin.
func (a *authHTTP) Stop(context.Context) error {
	for _, remove := range a.remove {
		remove()
	}
	a.service.stop()
	return nil
}

// Health implements plugins.Health.
func (a *authHTTP) Health() []plugins.Outage {
	outages := append(a.service.health(), a.policy.Health()...)
	if a.auth == nil && a.acl == nil {
		outages = append(outages, backend.Idle("auth.http.auth_req"))
	}
	return outages
}

// Strict implements plugins.Strict: the service decides about every client.
func (a *authHTTP) Strict() bool {
	return a.auth != nil && a.anonymous.Refuses() && (!a.auth.emqx5 || a.isLast())
}

// isLast reports whether no other authenticator is called after this one.
func (a *authHTTP) isLast() bool {
	order := a.engine.AuthOrder()
	return len(order) == 0 || order[len(order)-1] == name
}

// Blocking implements engine.Blocking.
func (a *authHTTP) Blocking() bool { return true }

// AuthLimits implements engine.Limited.
func (a *authHTTP) AuthLimits() engine.AuthLimits { return a.limits }

// Screen implements engine.Screener: a client without a username or password needs no request, except for EMQX 5.
func (a *authHTTP) Screen(r *engine.ConnectRequest) (engine.Decision, bool) {
	if a.auth.format5 {
		return engine.Decision{}, false
	}
	return a.anonymous.Screen(r)
}

// superuserGrace is how long the superuser request may go on after the login was rejected. If it
// finishes, its connection can be reused.
const superuserGrace = 100 * time.Millisecond

// Proof implements [engine.Prover].
func (a *authHTTP) Proof(string) (engine.Proof, bool) {
	proof := backend.LookupProof(a.auth.key+".params", a.auth.uses)
	if a.super != nil {
		proof.IsSuperuser = func(ctx context.Context, r *engine.ConnectRequest) (bool, error) {
			began := time.Now()
			d, err := a.super.ask(ctx, placeholder.OfLogin(r))
			if d.Result == engine.Allow {
				err = a.super.checkRefusesOthers(ctx, began, a.authTimeout)
			}
			if errors.Is(err, errMalformed) || (err != nil && a.super.isExample) { // as in a login
				return false, nil
			}
			return err == nil && d.Result == engine.Allow, err
		}
	}
	return proof, true
}

// Authenticate implements engine.Authenticator. It sends the login and superuser requests together.
func (a *authHTTP) Authenticate(ctx context.Context, r *engine.ConnectRequest) engine.Decision {
	ctx, cancel := context.WithCancel(ctx)
	values, began := placeholder.OfLogin(r), time.Now()
	var super engine.Decision
	var superErr error
	done := make(chan struct{})
	go func() {
		defer close(done)
		if a.super != nil {
			super, superErr = a.super.ask(ctx, values)
		}
	}()
	defer func() { // no request may outlive its slot in the pool
		select {
		case <-done:
		case <-time.After(superuserGrace):
		}
		cancel()
		<-done
	}()
	d, err := a.auth.ask(ctx, values)
	switch {
	case err != nil:
		return a.policy.LoginFailed(ctx, r, err)
	case d.Result == engine.Ignore && a.auth.emqx5 && a.isLast():
		// Services for EMQX 5 answer ignore for an unknown user, and rely on the broker to reject it.
		return denied(d.Why + ", and no other authenticator follows")
	case d.Result != engine.Allow:
		return d
	case !d.Until.IsZero() && !d.Until.After(time.Now()):
		return denied("expire_at in the HTTP response is in the past")
	}
	// How the service compares names is unknown, so the engine folds them for denials and bans.
	d.ExactClientID, d.AnyUsername = !a.auth.uses("%c"), !a.auth.uses("%u")
	d.Verified = backend.VerifiedBy(a.auth.uses)
	if d.Superuser {
		return d
	}
	<-done
	if super.Result == engine.Allow {
		superErr = a.super.checkRefusesOthers(ctx, began, cmp.Or(a.limits.Timeout, a.authTimeout))
	}
	switch {
	case errors.Is(superErr, errMalformed), superErr != nil && a.super.isExample:
		a.policy.SuperuserFailed(ctx, superErr)
	case superErr != nil: // letting the client in would keep the failure as a denial for the whole connection
		return a.policy.LoginFailed(ctx, r, fmt.Errorf("superuser request: %w", superErr))
	}
	d.Superuser = superErr == nil && super.Result == engine.Allow
	return d
}

// Sends implements [backend.Query].
func (a *authHTTP) Sends(name string) bool { return a.acl.uses(name) }

// AskTopic implements backend.TopicAsker.
func (a *authHTTP) AskTopic(ctx context.Context, c *engine.ClientInfo, action engine.Action, topic string) (engine.Verdict, error) {
	d, err := a.acl.ask(ctx, placeholder.WithOptions(ctx, placeholder.OfTopic(c, action, topic)))
	// After a failure, deliveries follow the last answer. A service that refuses with {"result":"denied"} could then never end a right.
	if errors.Is(err, errUnclear) && engine.IsBackgroundCheck(ctx) {
		a.acl.service.log.Error("unclear HTTP response treated as a denial", "key", a.acl.key, "url", a.acl.shown, "err", err)
		return engine.Deny, nil
	}
	if err != nil {
		return engine.Deny, err
	}
	if d.Result == engine.Ignore && !a.acl.isSkipped() {
		return a.nomatch, nil
	}
	return d.Result, nil
}

// Confines implements engine.AllowList. The answer ignore would otherwise grant every topic that no rule denies.
func (a *authHTTP) Confines(*engine.ClientInfo) bool { return a.confines && !a.acl.isSkipped() }

// OptionDependent implements engine.OptionDependent.
func (a *authHTTP) OptionDependent() bool { return a.acl.uses("${qos}") || a.acl.uses("${retain}") }

var (
	_ plugins.Plugin       = (*authHTTP)(nil)
	_ plugins.Health       = (*authHTTP)(nil)
	_ plugins.Strict       = (*authHTTP)(nil)
	_ engine.Authenticator = (*authHTTP)(nil)
	_ engine.AllowList     = (*authHTTP)(nil)
	_ engine.Blocking      = (*authHTTP)(nil)
	_ engine.Limited       = (*authHTTP)(nil)
	_ engine.Screener      = (*authHTTP)(nil)
	_ backend.TopicAsker   = (*authHTTP)(nil)
)

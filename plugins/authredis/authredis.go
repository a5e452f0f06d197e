// Package authredis is the plugin that reads passwords and access rules from Redis, with the commands of the
// configuration:
//
//	HSET mqtt_user:ann password secret is_superuser 0
//	HSET mqtt_acl:ann sensors/# 1 commands/ann 2
package authredis

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/password"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
)

const name = "auth_redis"

// Descriptor describes the plugin.
func Descriptor() plugins.Descriptor {
	return plugins.Descriptor{
		Name:        name,
		Description: "EMQ X Authentication/ACL with Redis",
		Keys:        keys(),
		New:         func() plugins.Plugin { return new(authRedis) },
		ServerKeys:  []string{"auth.redis.server"},
		SentSecrets: []string{"auth.redis.password", "auth.redis.sentinel_password"},
	}
}

type authRedis struct {
	client  *client
	server  *backend.Server
	policy  *backend.Policy
	timeout time.Duration
	remove  []func()

	login, super, topics *command
	form                 password.Form
	emqx5                bool // see backend.FormatKey
	nomatch              backend.Nomatch
	anonymous            backend.Anonymous
}

// Start implements [plugins.Plugin]. It does not wait for the server.
func (a *authRedis) Start(_ context.Context, env plugins.Env) error {
	if err := a.prepare(env); err != nil {
		return err
	}
	a.policy = backend.NewPolicy(env, name, "auth.redis")
	a.server = backend.WatchAccount(a.client.name, a.ping)
	if a.login != nil {
		a.remove = append(a.remove, env.Engine.AddAuthenticator(name, 0, a))
	}
	if a.topics != nil {
		a.remove = append(a.remove, a.policy.AddRuleSource(a.server, a))
	}
	env.Logger.Info("using Redis for authentication", "server", a.client.name,
		"passwords", a.login != nil, "superusers", a.login != nil && a.super != nil, "topics", a.topics != nil)
	return nil
}

// prepare reads the settings, and creates the connection pools.
func (a *authRedis) prepare(env plugins.Env) (err error) {
	cfg := env.Config
	parseLogin := parseLoginCommand
	if a.emqx5 = backend.IsEMQX5(cfg, "auth.redis"); a.emqx5 {
		parseLogin = parseLoginCommand5
	}
	if a.login, err = parseLogin(cfg.String("auth.redis.auth_cmd")); err != nil {
		return fmt.Errorf("auth.redis.auth_cmd: %w", err)
	}
	if a.super, err = parseCommand(cfg.String("auth.redis.super_cmd"), placeholder.Lookup); err != nil {
		return fmt.Errorf("auth.redis.super_cmd: %w", err)
	}
	if a.topics, err = parseCommand(cfg.String("auth.redis.acl_cmd"), placeholder.Access); err != nil {
		return fmt.Errorf("auth.redis.acl_cmd: %w", err)
	}
	a.nomatch = backend.ReadNomatch(cfg, "auth.redis")
	a.anonymous = backend.AnonymousPolicy(cfg, "auth.redis")
	a.timeout = cfg.Duration("auth.redis.query_timeout")
	if a.form, err = password.ParseForm(cfg.String("auth.redis.password_hash")); err != nil {
		return fmt.Errorf("auth.redis.password_hash: %w", err)
	}
	if a.client, err = newClient(cfg, env.Logger); err != nil {
		return err
	}
	return nil
}

// Stop implements [plugins.Plugin].
func (a *authRedis) Stop(context.Context) error {
	for _, remove := range a.remove {
		remove()
	}
	a.client.interrupt()
	a.server.Stop()
	a.client.close()
	return nil
}

// ping is the health check.
func (a *authRedis) ping(ctx context.Context) error {
	err := a.client.ping(ctx)
	if hasErrorPrefix(err, "WRONGPASS", "invalid password") {
		return backend.WrongCredentials(err)
	}
	if hasErrorPrefix(err, "NOAUTH", "DENIED", "AUTH ", "Client sent AUTH", "DB index") {
		return backend.LoginRejected(err)
	}
	return err
}

// Login implements [plugins.Account].
func (a *authRedis) Login() plugins.Login { return a.server.Login() }

// Health implements [plugins.Health].
func (a *authRedis) Health() []plugins.Outage {
	outages := slices.Concat(a.server.Health(), a.client.health(), a.policy.Health())
	if a.login == nil && a.topics == nil {
		outages = append(outages, backend.Idle("auth.redis.auth_cmd"))
	}
	return outages
}

// Strict implements [plugins.Strict]: a missing key rejects the client if auth_cmd returns a single value.
func (a *authRedis) Strict() bool {
	return a.login != nil && !a.emqx5 && (a.login.verb == "HGET" || a.login.verb == "GET") && a.anonymous.Refuses()
}

// Blocking implements [engine.Blocking].
func (a *authRedis) Blocking() bool { return true }

// AuthLimits implements [engine.Limited].
func (a *authRedis) AuthLimits() engine.AuthLimits {
	return engine.AuthLimits{Concurrent: a.client.pools.size, Timeout: a.timeout, TimeoutKey: "auth.redis.query_timeout"}
}

// query returns a reply for each request within the timeout. It does not wait for a server that is known to be down.
func (a *authRedis) query(ctx context.Context, requests ...request) []reply {
	if err := a.server.Err(); err != nil {
		return failAll(requests, err)
	}
	ctx, cancel := context.WithTimeout(ctx, a.timeout)
	defer cancel()
	replies := a.client.send(ctx, requests)
	for _, r := range replies {
		if r.err != nil && !isCommandError(r.err) && !errors.Is(r.err, context.Canceled) {
			a.server.Recheck()
		}
	}
	return replies
}

var (
	_ plugins.Plugin   = (*authRedis)(nil)
	_ plugins.Health   = (*authRedis)(nil)
	_ plugins.Strict   = (*authRedis)(nil)
	_ engine.Screener  = (*authRedis)(nil)
	_ engine.Limited   = (*authRedis)(nil)
	_ engine.Blocking  = (*authRedis)(nil)
	_ engine.Selective = (*authRedis)(nil)
)

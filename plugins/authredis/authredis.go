// Package authredis is the plugin that asks Redis who may connect, and which topics are
// theirs:
//
//	HSET mqtt_user:ann password secret is_superuser 0
//	HSET mqtt_acl:ann sensors/# 1 commands/ann 2
//
// What is asked are the commands of the configuration. They are taken apart before names are
// put in, so a name never adds a word to one.
package authredis

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/password"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
)

const name = "auth_redis"

// Descriptor describes the plugin.
func Descriptor() plugins.Descriptor {
	return plugins.Descriptor{
		Name: name,
		V2:   plugins.Listing{Version: "2.3", Description: "Authentication/ACL with Redis"},
		V3:   plugins.Listing{Version: "3.0", Description: "EMQ X Authentication/ACL with Redis"},
		Keys: keys(),
		New:  func() plugins.Plugin { return new(authRedis) },
	}
}

type authRedis struct {
	client    *client
	server    *backend.Server
	say       *backend.Seldom
	patience  time.Duration
	form      password.Form
	login     command
	single    bool // login has one answer: nothing refuses a client then
	super     command
	topics    command
	nomatch   backend.Nomatch
	anonymous backend.Anonymous
	remove    []func()
}

// command is one of the configuration, word by word; nil is off.
type command []placeholder.Text

func newCommand(cfg *config.Config, key string) (c command) {
	for word := range strings.FieldsSeq(cfg.String(key)) {
		c = append(c, placeholder.Parse(word, placeholder.Access))
	}
	return c
}

// words are those to send about a client; ok is false where it lacks what they ask by.
func (c command) words(v placeholder.Values) (out []any, ok bool) {
	for _, text := range c {
		word, ok := text.Fill(v, nil)
		if !ok {
			return nil, false
		}
		out = append(out, word)
	}
	return out, len(out) > 0
}

// Start begins to be asked. It does not wait for the server.
func (a *authRedis) Start(_ context.Context, env plugins.Env) error {
	cfg := env.Config
	a.login, a.super, a.topics = newCommand(cfg, "auth.redis.auth_cmd"), newCommand(cfg, "auth.redis.super_cmd"), newCommand(cfg, "auth.redis.acl_cmd")
	verb, _, _ := strings.Cut(strings.TrimSpace(cfg.String("auth.redis.auth_cmd")), " ")
	a.single = strings.EqualFold(verb, "HGET") || strings.EqualFold(verb, "GET")
	a.nomatch = backend.Nomatch(cfg.String("auth.redis.acl_nomatch"))
	a.anonymous = backend.Anonymous(cfg.String("auth.redis.anonymous"))
	a.patience = cfg.Duration("auth.redis.query_timeout")
	var err error
	if a.form, err = password.ParseForm(cfg.String("auth.redis.password_hash")); err != nil {
		return fmt.Errorf("auth.redis.password_hash: %w", err)
	}
	if a.client, err = newClient(cfg); err != nil {
		return err
	}
	a.say = backend.NewSeldom(env.Logger, cfg)
	a.server = backend.Watch(a.client.name, a.client.ping)
	if a.login != nil {
		a.remove = append(a.remove, env.Engine.AddAuthenticator(name, 0, a))
	}
	if a.topics != nil {
		a.remove = append(a.remove, env.Engine.AddRuleSource(name, 0, a))
	}
	env.Logger.Info("Redis is asked", "server", a.client.name,
		"passwords", a.login != nil, "superusers", a.login != nil && a.super != nil, "topics", a.topics != nil)
	return nil
}

// Stop ends the asking.
func (a *authRedis) Stop(context.Context) error {
	for _, remove := range a.remove {
		remove()
	}
	a.server.Stop()
	if err := a.client.Close(); err != nil {
		return fmt.Errorf("close connections to Redis: %w", err)
	}
	return nil
}

// Health implements [plugins.Health].
func (a *authRedis) Health() []plugins.Away {
	away := a.server.Health()
	if a.login == nil && a.topics == nil {
		away = append(away, backend.Idle("auth.redis.auth_cmd"))
	}
	return away
}

// Strict implements [plugins.Strict].
func (a *authRedis) Strict() bool { return a.single && a.anonymous.Refuses() }

// Blocking implements [engine.Blocking].
func (a *authRedis) Blocking() bool { return true }

// AuthLimits implements [engine.Limited].
func (a *authRedis) AuthLimits() engine.AuthLimits {
	return engine.AuthLimits{Concurrent: a.client.pool, Timeout: a.patience, TimeoutKey: "auth.redis.query_timeout"}
}

// ask is client.ask within the time for it. A server that is known to be away is not waited
// for.
func (a *authRedis) ask(ctx context.Context, commands ...[]any) ([]reply, error) {
	if err := a.server.Away(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, a.patience)
	defer cancel()
	out, err := a.client.ask(ctx, commands...)
	if err != nil && !errors.Is(err, context.Canceled) {
		a.server.Doubt()
	}
	return out, err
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

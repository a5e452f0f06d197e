// Package authldap is the plugin that reads passwords and access rules from an LDAP directory:
//
//	dn: uid=ann,ou=device,dc=emqx,dc=io
//	objectClass: mqttUser
//	objectClass: mqttDevice
//	objectClass: mqttSecurity
//	uid: ann
//	userPassword: {SSHA}...
//	mqttPublishTopic: sensors/ann/#
//
// Values are escaped when they become part of a distinguished name or a filter, so they cannot select another entry.
package authldap

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/go-ldap/ldap/v3"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/password"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
)

const name = "auth_ldap"

// Descriptor describes the plugin.
func Descriptor() plugins.Descriptor {
	return plugins.Descriptor{
		Name:        name,
		Description: "EMQ X Authentication/ACL with LDAP",
		Keys:        keys(),
		New:         func() plugins.Plugin { return new(authLDAP) },
		ServerKeys:  []string{"auth.ldap.servers", "auth.ldap.port"},
		SentSecrets: []string{"auth.ldap.bind_password"},
	}
}

type authLDAP struct {
	search            search
	legacy            bool // entries have the layout of EMQ 2.3
	passwordAttribute string
	form              password.Form // of legacy entries
	nomatch           backend.Nomatch
	anonymous         backend.Anonymous
	timeout           time.Duration

	readers *pool // bound as the broker
	binders *pool // for binding as clients; nil if the broker compares passwords itself
	server  *backend.Server
	policy  *backend.Policy
	log     *slog.Logger
	remove  []func()

	containerErr atomic.Pointer[error] // set while the container of the entries is missing
}

// Start implements [plugins.Plugin]. It does not wait for the server.
func (a *authLDAP) Start(_ context.Context, env plugins.Env) error {
	if err := a.prepare(env); err != nil {
		return err
	}
	servers := a.readers.dialer.String()
	a.server = backend.WatchAccount("LDAP server "+servers, a.ping)
	a.remove = append(a.remove, env.Engine.AddAuthenticator(name, 0, a))
	if !a.legacy {
		a.remove = append(a.remove, a.policy.AddRuleSource(a.server, a))
	}
	env.Logger.Info("using LDAP for authentication", "servers", servers, "passwords", true, "topics", !a.legacy)
	return nil
}

// prepare reads the settings, and creates the connection pools.
func (a *authLDAP) prepare(env plugins.Env) (err error) {
	cfg := env.Config
	if a.search, err = newSearch(cfg); err != nil {
		return err
	}
	a.legacy, a.passwordAttribute = cfg.String("auth.ldap.auth_dn") != "", cfg.String("auth.ldap.password.attributetype")
	if a.legacy {
		a.passwordAttribute = "password"
	}
	if a.form, err = password.ParseForm(cfg.String("auth.ldap.password_hash")); err != nil {
		return fmt.Errorf("auth.ldap.password_hash: %w", err)
	}
	a.nomatch = backend.ReadNomatch(cfg, "auth.ldap")
	if a.legacy && a.nomatch.Policy != "ignore" && a.nomatch.Policy != "auto" {
		return errors.New("auth.ldap.acl_nomatch has no effect with auth.ldap.auth_dn, whose entries have no topics: use the ACL file")
	}
	a.anonymous, a.timeout = backend.Anonymous(cfg.String("auth.ldap.anonymous")), cfg.Duration("auth.ldap.timeout")
	a.log, a.policy = backend.LimitedLogger(env.Logger, cfg), backend.NewPolicy(env, name, "auth.ldap")
	if err := a.makePools(cfg); err != nil {
		return err
	}
	return nil
}

func (a *authLDAP) makePools(cfg *config.Config) error {
	d, err := newDialer(cfg, a.log)
	if err != nil {
		return err
	}
	dn, err := literal(cfg, "auth.ldap.bind_dn")
	if err != nil {
		return err
	}
	var login func(*ldap.Conn) error
	if secret := cfg.Secret("auth.ldap.bind_password"); dn != "" {
		login = func(c *ldap.Conn) error {
			if err := c.Bind(dn, secret.Reveal()); err != nil {
				return fmt.Errorf("bind as auth.ldap.bind_dn: %w", err)
			}
			return nil
		}
	}
	size := cfg.Int("auth.ldap.pool")
	a.readers = newPool(size, d, login)
	if cfg.String("auth.ldap.method") == "bind" {
		a.binders = newPool(size, d, nil)
	}
	return nil
}

// Stop implements [plugins.Plugin].
func (a *authLDAP) Stop(context.Context) error {
	for _, remove := range a.remove {
		remove()
	}
	a.server.Stop()
	a.readers.close()
	if a.binders != nil {
		a.binders.close()
	}
	return nil
}

// ping is the health check. A missing container is reported but does not count as an outage: the broker may be allowed
// to read the entries of clients and not their parent.
func (a *authLDAP) ping(ctx context.Context) error {
	switch err := a.readers.do(ctx, a.search.checkContainer); {
	case errors.Is(err, errNoContainer):
		a.containerErr.Store(&err)
	case isAnswer(err):
		a.containerErr.Store(nil)
	default:
		return err
	}
	return nil
}

// Login implements [plugins.Account].
func (a *authLDAP) Login() plugins.Login { return a.server.Login() }

// Health implements [plugins.Health].
func (a *authLDAP) Health() []plugins.Outage {
	outages := append(a.server.Health(), a.policy.Health()...)
	if err := a.containerErr.Load(); err != nil {
		outages = append(outages, plugins.Outage{
			What: a.search.containerKey, Message: "the LDAP entry in " + a.search.containerKey + " was not found", Missing: true, Why: *err,
		})
	}
	return outages
}

// Blocking implements [engine.Blocking].
func (a *authLDAP) Blocking() bool { return true }

// AuthLimits implements [engine.Limited].
func (a *authLDAP) AuthLimits() engine.AuthLimits {
	return engine.AuthLimits{Concurrent: cap(a.readers.inUse), Timeout: a.timeout, TimeoutKey: "auth.ldap.timeout"}
}

// query runs a request within the timeout. It does not wait for a server that is known to be down.
func (a *authLDAP) query(ctx context.Context, p *pool, request func(*ldap.Conn) error) error {
	if err := a.server.Err(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, a.timeout)
	defer cancel()
	err := p.do(ctx, request)
	if !isAnswer(err) && !errors.Is(err, errWrongClass) && !errors.Is(ctx.Err(), context.Canceled) {
		a.server.Recheck()
	}
	return err
}

var (
	_ plugins.Plugin      = (*authLDAP)(nil)
	_ plugins.Health      = (*authLDAP)(nil)
	_ engine.Screener     = (*authLDAP)(nil)
	_ engine.Limited      = (*authLDAP)(nil)
	_ engine.Blocking     = (*authLDAP)(nil)
	_ engine.Selective    = (*authLDAP)(nil)
	_ backend.RuleFetcher = (*authLDAP)(nil)
)

// Package authldap is the plugin that asks a directory who may connect, and which topics are
// theirs:
//
//	dn: uid=ann,ou=device,dc=emqx,dc=io
//	objectClass: mqttUser
//	objectClass: mqttDevice
//	objectClass: mqttSecurity
//	uid: ann
//	userPassword: {SSHA}...
//	mqttPublishTopic: sensors/ann/#
//
// Names are escaped where they become part of a distinguished name or a filter, so that they
// never lead to another entry.
package authldap

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/go-ldap/ldap/v3"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/password"
)

const name = "auth_ldap"

// Descriptor describes the plugin.
func Descriptor() plugins.Descriptor {
	return plugins.Descriptor{
		Name: name,
		V2:   plugins.Listing{Version: "2.3", Description: "Authentication/ACL with LDAP"},
		V3:   plugins.Listing{Version: "3.0", Description: "EMQ X Authentication/ACL with LDAP"},
		Keys: keys(),
		New:  func() plugins.Plugin { return new(authLDAP) },
	}
}

type authLDAP struct {
	place     place
	old       bool          // entries are those of EMQ 2.3
	secret    string        // attribute that has the password
	form      password.Form // of it, in entries of EMQ 2.3
	readers   *pool         // connections of the broker
	users     *pool         // on which clients log in; nil: the broker compares passwords
	server    *backend.Server
	anonymous backend.Anonymous
	say       *backend.Seldom
	patience  time.Duration
	remove    []func()
}

// Start begins to be asked. It does not wait for the server.
func (a *authLDAP) Start(_ context.Context, env plugins.Env) (err error) {
	cfg := env.Config
	if a.place, err = placeOf(cfg); err != nil {
		return err
	}
	a.old, a.secret = cfg.String("auth.ldap.auth_dn") != "", cfg.String("auth.ldap.password.attributetype")
	if a.old {
		a.secret = "password"
	}
	if a.form, err = password.ParseForm(cfg.String("auth.ldap.password_hash")); err != nil {
		return fmt.Errorf("auth.ldap.password_hash: %w", err)
	}
	if err := a.connections(cfg); err != nil {
		return err
	}
	a.anonymous = backend.Anonymous(cfg.String("auth.ldap.anonymous"))
	a.patience, a.say = cfg.Duration("auth.ldap.timeout"), backend.NewSeldom(env.Logger, cfg)
	a.server = backend.Watch("LDAP server "+strings.Join(a.readers.servers, ","), a.ping)
	a.remove = append(a.remove, env.Engine.AddAuthenticator(name, 0, a))
	if !a.old {
		a.remove = append(a.remove, env.Engine.AddRuleSource(name, 0, a))
	}
	env.Logger.Info("the directory is asked", "servers", a.readers.servers, "passwords", true, "topics", !a.old)
	return nil
}

func (a *authLDAP) connections(cfg *config.Config) (err error) {
	like := pool{starttls: cfg.Bool("auth.ldap.ssl.starttls")}
	for _, s := range cfg.List("auth.ldap.servers") {
		address, err := backend.Address(s, cfg.Int("auth.ldap.port"))
		if err != nil {
			return fmt.Errorf("auth.ldap.servers: %w", err)
		}
		like.servers = append(like.servers, address)
	}
	if len(like.servers) == 0 {
		return errors.New("auth.ldap.servers is empty")
	}
	var secure *tls.Config
	if cfg.Bool("auth.ldap.ssl") {
		if secure, err = backend.TLS(cfg, "auth.ldap.ssl"); err != nil {
			return err
		}
	}
	like.tls = secure
	size := cfg.Int("auth.ldap.pool")
	if cfg.String("auth.ldap.method") == "bind" {
		a.users = newPool(size, like)
	}
	if dn, word := cfg.String("auth.ldap.bind_dn"), cfg.Secret("auth.ldap.bind_password").Reveal(); dn != "" {
		like.login = func(c *ldap.Conn) error {
			if err := c.Bind(dn, word); err != nil {
				return fmt.Errorf("log in as auth.ldap.bind_dn: %w", err)
			}
			return nil
		}
	}
	a.readers = newPool(size, like)
	return nil
}

// Stop ends the asking.
func (a *authLDAP) Stop(context.Context) error {
	for _, remove := range a.remove {
		remove()
	}
	a.server.Stop()
	a.readers.close()
	if a.users != nil {
		a.users.close()
	}
	return nil
}

// ping looks whether a server is there, and whether it has the folder.
func (a *authLDAP) ping(ctx context.Context) error {
	err := a.readers.do(ctx, func(c *ldap.Conn) error {
		_, err := c.Search(ldap.NewSearchRequest(a.place.folder, ldap.ScopeBaseObject, ldap.NeverDerefAliases, 1, 0, false, "(objectClass=*)", []string{"1.1"}, nil))
		return err
	})
	if a.place.folder != "" && ldap.IsErrorWithCode(err, ldap.LDAPResultNoSuchObject) {
		a.say.Error("the directory knows nobody: auth.ldap.device_dn is not there", err, "dn", a.place.folder)
		return nil
	}
	if answered(err) {
		return nil
	}
	return err
}

// answered reports whether err is the answer of a server that works.
func answered(err error) bool {
	var said *ldap.Error
	return err == nil || errors.As(err, &said) && said.ResultCode < ldap.ErrorNetwork &&
		!ldap.IsErrorAnyOf(err, ldap.LDAPResultBusy, ldap.LDAPResultUnavailable, ldap.LDAPResultInvalidCredentials)
}

// Health implements [plugins.Health].
func (a *authLDAP) Health() []plugins.Away { return a.server.Health() }

// Blocking implements [engine.Blocking].
func (a *authLDAP) Blocking() bool { return true }

// AuthLimits implements [engine.Limited].
func (a *authLDAP) AuthLimits() engine.AuthLimits {
	return engine.AuthLimits{Concurrent: cap(a.readers.turns), Timeout: a.patience, TimeoutKey: "auth.ldap.timeout"}
}

// ask is pool.do within the time for it. A server that is known to be away is not waited for.
func (a *authLDAP) ask(ctx context.Context, p *pool, question func(*ldap.Conn) error) error {
	if err := a.server.Away(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, a.patience)
	defer cancel()
	err := p.do(ctx, question)
	if ldap.IsErrorWithCode(err, ldap.ErrorNetwork) || errors.Is(err, context.DeadlineExceeded) {
		a.server.Doubt()
	}
	return err
}

var (
	_ plugins.Plugin    = (*authLDAP)(nil)
	_ plugins.Health    = (*authLDAP)(nil)
	_ engine.Screener   = (*authLDAP)(nil)
	_ engine.Limited    = (*authLDAP)(nil)
	_ engine.Blocking   = (*authLDAP)(nil)
	_ engine.RuleSource = (*authLDAP)(nil)
	_ engine.Selective  = (*authLDAP)(nil)
)

// Package sqlauth is what the plugins for SQL databases have in common: passwords and access
// rules of clients are read from tables by queries of the configuration. What differs stands in
// a [Database].
package sqlauth

import (
	"context"
	"crypto/tls"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/password"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
)

// Database is one kind of database.
type Database struct {
	Plugin    string // "auth_mysql"
	Prefix    string // of its keys: "auth.mysql"
	Name      string // for people: "MySQL"
	Port      int    // the usual one
	User      string // as whom the shipped file asks it
	Superuser string // what the column of super_query says of one, for the reference
	// IsSuperuser reports whether a value, as the driver gives it, says so.
	IsSuperuser func(value any) bool
	// Folds says that the database takes names for one that differ in letter case or blanks at the end.
	Folds bool
	// Param gives the n-th parameter of a query, from 1.
	Param func(n int) string
	// Answered reports whether an error is an answer of the database, and no fault of the connection.
	Answered func(error) bool
	// NoTable reports whether an error says that there is no such table.
	NoTable func(error) bool
	// Connector makes connections.
	Connector func(Connection) (driver.Connector, error)
}

// Connection says how to get to a database.
type Connection struct {
	Addr     string // host:port, or the path of a socket
	User     string
	Password string
	Database string
	TLS      *tls.Config // nil: none
	Timeout  time.Duration
}

// Plugin asks one Database.
type Plugin struct {
	Database Database

	db        *sql.DB
	look      *sql.DB // has the connection that looks whether the server is there
	server    *backend.Server
	timeout   time.Duration
	pool      int
	form      password.Form
	login     placeholder.Query
	super     placeholder.Query
	acl       placeholder.Query
	nomatch   backend.Nomatch
	anonymous backend.Anonymous
	removes   []func()
	tried     map[string]bool       // the queries that are good, or done without; the goroutine of server alone uses it
	shipped   bool                  // acl_query is that of EMQ's files
	tableless atomic.Pointer[error] // why it has had no table since the start; nil: it has
	seldom    *backend.Seldom
}

// Start begins to be asked. It does not wait for the database.
func (p *Plugin) Start(_ context.Context, env plugins.Env) (err error) {
	d, cfg := p.Database, env.Config
	p.seldom = backend.NewSeldom(env.Logger, cfg)
	if p.form, err = password.ParseForm(cfg.String(d.Prefix + ".password_hash")); err != nil {
		return fmt.Errorf("%s.password_hash: %w", d.Prefix, err)
	}
	c, err := d.connection(cfg)
	if err != nil {
		return err
	}
	connector, err := d.Connector(c)
	if err != nil {
		return fmt.Errorf("%s: %w", d.Prefix, err)
	}
	p.timeout, p.pool = c.Timeout, cfg.Int(d.Prefix+".pool")
	p.nomatch = backend.Nomatch(cfg.String(d.Prefix + ".acl_nomatch"))
	p.anonymous = backend.Anonymous(cfg.String(d.Prefix + ".anonymous"))
	for name, q := range map[string]*placeholder.Query{"auth_query": &p.login, "super_query": &p.super, "acl_query": &p.acl} {
		*q = placeholder.SQL(strings.TrimRight(cfg.String(d.Prefix+"."+name), "; \t"), placeholder.Access, d.Param)
	}
	p.tried, p.shipped = map[string]bool{}, strings.Join(strings.Fields(strings.TrimRight(cfg.String(d.Prefix+".acl_query"), "; \t")), " ") == shippedRules
	p.db, p.look = sql.OpenDB(connector), sql.OpenDB(connector)
	p.db.SetMaxOpenConns(p.pool)
	p.db.SetMaxIdleConns(p.pool)
	p.look.SetMaxOpenConns(1)
	p.server = backend.Watch(d.Name+" server "+cfg.String(d.Prefix+".server"), p.ping)
	if p.login.Text != "" {
		p.removes = append(p.removes, env.Engine.AddAuthenticator(d.Plugin, 0, p))
	}
	if p.acl.Text != "" {
		p.removes = append(p.removes, env.Engine.AddRuleSource(d.Plugin, 0, p))
	}
	env.Logger.Info("the database is asked", "logins", p.login.Text != "", "superusers", p.super.Text != "", "access_rules", p.acl.Text != "")
	return nil
}

// Stop ends the asking.
func (p *Plugin) Stop(context.Context) error {
	for _, remove := range p.removes {
		remove()
	}
	p.server.Stop()
	return errors.Join(p.look.Close(), p.db.Close())
}

// Health implements [plugins.Health].
func (p *Plugin) Health() []plugins.Away {
	away := p.server.Health()
	if p.login.Text == "" && p.acl.Text == "" {
		away = append(away, backend.Idle(p.Database.Prefix+".auth_query"))
	}
	if why := p.tableless.Load(); why != nil {
		away = append(away, plugins.Away{What: "table of " + p.Database.Prefix + ".acl_query", Missing: true, Why: fmt.Errorf("nobody has access rules from there (an empty acl_query asks for none): %w", *why)})
	}
	return away
}

// ping looks whether the server is there, and once whether it understands the queries. Without
// super_query nobody is a superuser, and the clients of fleets that have no such column come in. So do
// those of fleets that have the acl_query of EMQ's files and never made its table; a query that somebody
// has written himself is meant.
func (p *Plugin) ping(ctx context.Context) error {
	if err := p.retry(ctx, func() error { return p.look.PingContext(ctx) }); err != nil {
		return err
	}
	for name, q := range map[string]placeholder.Query{"auth_query": p.login, "super_query": p.super, "acl_query": p.acl} {
		if q.Text == "" || p.tried[name] {
			continue
		}
		s, err := p.look.PrepareContext(ctx, q.Text) // which does not run it: a query may count logins
		if err != nil && name == "super_query" && p.Database.Answered(err) {
			p.seldom.Error("super_query does not work, so nobody is a superuser", err)
			p.tried[name] = true
			continue
		}
		if err != nil && name == "acl_query" && p.shipped && p.Database.NoTable(err) {
			p.tableless.Store(&err)
			continue
		}
		if err != nil {
			return fmt.Errorf("%s.%s: %w", p.Database.Prefix, name, err)
		}
		_ = s.Close() // the connection may be a pool's, which has forgotten it
		if p.tried[name] = true; name == "acl_query" {
			p.tableless.Store(nil)
		}
	}
	return nil
}

// Blocking implements [engine.Blocking].
func (p *Plugin) Blocking() bool { return true }

// AuthLimits implements [engine.Limited].
func (p *Plugin) AuthLimits() engine.AuthLimits {
	return engine.AuthLimits{Concurrent: p.pool, Timeout: p.timeout, TimeoutKey: p.Database.Prefix + ".query_timeout"}
}

// connection reads where the database is.
func (d Database) connection(cfg *config.Config) (c Connection, err error) {
	get := func(name string) string { return cfg.String(d.Prefix + "." + name) }
	c = Connection{
		User: get("username"), Password: cfg.Secret(d.Prefix + ".password").Reveal(), Database: get("database"), Timeout: cfg.Duration(d.Prefix + ".query_timeout"),
	}
	if c.Addr, err = backend.Address(get("server"), d.Port); err != nil {
		return c, fmt.Errorf("%s.server: %w", d.Prefix, err)
	}
	if !cfg.Bool(d.Prefix + ".ssl") {
		return c, nil
	}
	if c.TLS, err = backend.TLS(cfg, d.Prefix+".ssl_opts"); err != nil {
		return c, fmt.Errorf("TLS to the %s server: %w", d.Name, err)
	}
	if host, _, err := net.SplitHostPort(c.Addr); err == nil && c.TLS.ServerName == "" {
		c.TLS.ServerName = host
	}
	return c, nil
}

var (
	_ plugins.Plugin       = (*Plugin)(nil)
	_ plugins.Health       = (*Plugin)(nil)
	_ engine.Authenticator = (*Plugin)(nil)
	_ engine.Blocking      = (*Plugin)(nil)
	_ engine.Limited       = (*Plugin)(nil)
	_ engine.Screener      = (*Plugin)(nil)
	_ engine.RuleSource    = (*Plugin)(nil)
	_ engine.Selective     = (*Plugin)(nil)
)

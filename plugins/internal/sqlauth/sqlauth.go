// Package sqlauth implements the plugins for SQL databases, which read passwords and access rules
// with queries from the configuration. A [Database] describes what differs between them.
package sqlauth

import (
	"context"
	"crypto/tls"
	"database/sql"
	"database/sql/driver"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/password"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
)

// Database describes one kind of database. Its functions that take an error also accept nil.
type Database struct {
	Plugin    string // "auth_mysql"
	Prefix    string // of its keys: "auth.mysql"
	Name      string // for messages: "MySQL"
	Port      int    // the default
	User      string // the default, from EMQ's configuration file
	Superuser string // the value of super_query that marks a superuser, for the reference
	Dialect   placeholder.Dialect
	// IsSuperuser reports whether a value of super_query marks a superuser.
	IsSuperuser func(value any) bool
	// Folds says that the default collations ignore case and accents.
	Folds bool
	// Prepares says that the driver needs a prepared statement to bind parameters in one round trip.
	Prepares bool
	// Verify has the server check a query without running it, because a query may count logins.
	Verify func(context.Context, *sql.Conn, placeholder.Query) error
	// Answered reports whether an error came from the server.
	Answered func(error) bool
	// ConnectionLost reports whether an error only says that the connection has ended, even if the server sent it.
	ConnectionLost func(error) bool
	// Rejection returns the server's reason if an error says that the broker may not log in to the database, and "" otherwise.
	Rejection func(error) string
	// WrongCredentials reports whether a rejection concerns the username or password, so that repeating it may lock the account.
	WrongCredentials func(error) bool
	// NoTable reports whether an error says that a table does not exist.
	NoTable func(error) bool
	// BadValue reports whether an error says that a parameter is not a valid value of its type.
	BadValue func(error) bool
	// Connector returns the driver's connector.
	Connector func(Connection) (driver.Connector, error)
}

// Connection holds the settings for connecting to a database.
type Connection struct {
	Addr     string // host:port, or the path of a socket
	User     string
	Password string
	Database string
	TLS      *tls.Config // nil: none
	Timeout  time.Duration
}

// Plugin authenticates and authorizes clients with one Database.
type Plugin struct {
	Database Database

	db          *sql.DB
	probe       *sql.DB // the connection of the health check
	server      *backend.Server
	policy      *backend.Policy
	timeout     time.Duration
	pool        int
	form        password.Form
	emqx5       bool // see backend.FormatKey
	login       *query
	super       *query
	acl         *query
	nomatch     backend.Nomatch
	anonymous   backend.Anonymous
	removes     []func()
	shipped     bool                  // acl_query is the one in EMQ's files
	statesRules bool                  // acl_query is set
	tableless   atomic.Pointer[error] // the error while its table has been missing since the start, or nil
}

// Start implements [plugins.Plugin]. It does not wait for the database.
func (p *Plugin) Start(_ context.Context, env plugins.Env) error {
	if err := p.prepare(env); err != nil {
		return err
	}
	d, cfg := p.Database, env.Config
	p.server = backend.WatchAccount(d.Name+" server "+cfg.String(d.Prefix+".server"), p.checkHealth)
	if p.login.Text != "" {
		p.removes = append(p.removes, env.Engine.AddAuthenticator(d.Plugin, 0, p))
	}
	if p.acl.Text != "" {
		p.removes = append(p.removes, p.policy.AddRuleSource(p.server, p))
	}
	env.Logger.Info("database queries enabled", "logins", p.login.Text != "", "superusers", p.super.Text != "", "access_rules", p.acl.Text != "")
	return nil
}

// prepare reads the settings, and creates the connection pools.
func (p *Plugin) prepare(env plugins.Env) error {
	d, cfg := p.Database, env.Config
	if err := p.configure(cfg); err != nil {
		return err
	}
	c, err := d.connection(cfg)
	if err != nil {
		return err
	}
	connector, err := d.Connector(c)
	if err != nil {
		return fmt.Errorf("%s: %w", d.Prefix, err)
	}
	p.timeout, p.policy = c.Timeout, backend.NewPolicy(env, d.Plugin, d.Prefix)
	connector = advisingConnector{connector, backend.AdviceFor(d.Prefix + ".ssl_opts")}
	p.db, p.probe = sql.OpenDB(connector), sql.OpenDB(connector)
	p.db.SetMaxOpenConns(p.pool)
	p.db.SetMaxIdleConns(p.pool)
	p.probe.SetMaxOpenConns(1)
	return nil
}

// advisingConnector adds the remedies to an error about the server's certificate.
type advisingConnector struct {
	driver.Connector
	advice backend.CertificateAdvice
}

func (c advisingConnector) Connect(ctx context.Context) (driver.Conn, error) {
	conn, err := c.Connector.Connect(ctx)
	return conn, c.advice.AddTo(err)
}

// configure reads the keys that are not about the connection.
func (p *Plugin) configure(cfg *config.Config) (err error) {
	d := p.Database
	if p.form, err = password.ParseForm(cfg.String(d.Prefix + ".password_hash")); err != nil {
		return fmt.Errorf("%s.password_hash: %w", d.Prefix, err)
	}
	p.emqx5, p.anonymous = backend.IsEMQX5(cfg, d.Prefix), backend.AnonymousPolicy(cfg, d.Prefix)
	known := placeholder.Login
	if p.emqx5 {
		known = placeholder.WithAttributes(known)
	}
	if p.login, err = d.newQuery(cfg, "auth_query", known); err != nil {
		return err
	}
	if p.super, err = d.newQuery(cfg, "super_query", placeholder.Login); err != nil {
		return err
	}
	if p.acl, err = d.newQuery(cfg, "acl_query", placeholder.Access); err != nil {
		return err
	}
	p.shipped = strings.Join(strings.Fields(strings.TrimRight(cfg.String(p.acl.key), "; \t")), " ") == shippedRules
	p.pool = cfg.Int(d.Prefix + ".pool")
	p.nomatch, p.statesRules = backend.ReadNomatch(cfg, d.Prefix), cfg.StatesRulesQuery(d.Prefix)
	return nil
}

// Stop implements [plugins.Plugin].
func (p *Plugin) Stop(context.Context) error {
	for _, remove := range p.removes {
		remove()
	}
	p.server.Stop()
	// Closing reports an error for a connection that the server has already ended, and closes the others anyway.
	_, _ = p.probe.Close(), p.db.Close()
	return nil
}

// Login implements [plugins.Account].
func (p *Plugin) Login() plugins.Login { return p.server.Login() }

// Health implements [plugins.Health].
func (p *Plugin) Health() []plugins.Outage {
	outages := append(p.server.Health(), p.policy.Health()...)
	if p.login.Text == "" && p.acl.Text == "" {
		outages = append(outages, backend.Idle(p.Database.Prefix+".auth_query"))
	}
	if why := p.tableless.Load(); why != nil {
		outages = append(outages, plugins.Outage{
			What: "table of " + p.Database.Prefix + ".acl_query", Missing: true,
			Why: fmt.Errorf("no client gets access rules from the database; create the table, or set acl_query to an empty value: %w", *why),
		})
	}
	return outages
}

// checkHealth pings the server, and has it verify each query once.
func (p *Plugin) checkHealth(ctx context.Context) error {
	return p.retry(ctx, func() error {
		conn, err := p.probe.Conn(ctx)
		switch {
		case p.Database.WrongCredentials(err):
			return backend.WrongCredentials(err)
		case p.Database.Rejection(err) != "":
			return backend.LoginRejected(err)
		case err != nil:
			return err
		}
		defer conn.Close() // it returns to the pool
		if err := conn.PingContext(ctx); err != nil {
			return err
		}
		for _, q := range []*query{p.login, p.super, p.acl} {
			if err := p.verify(ctx, conn, q); err != nil {
				return fmt.Errorf("%s: %w", q.key, err)
			}
		}
		return nil
	})
}

// verify tolerates two errors, because EMQ's files have all three queries and many databases only a table of
// passwords: any error of super_query, and a missing table of the unchanged acl_query.
func (p *Plugin) verify(ctx context.Context, conn *sql.Conn, q *query) error {
	if q.Text == "" || q.verified {
		return nil
	}
	switch err := p.Database.Verify(ctx, conn, q.Query); {
	case err == nil:
		q.verified = true
		if q == p.acl {
			p.tableless.Store(nil)
		}
	case q == p.super && p.Database.Answered(err) && !p.Database.ConnectionLost(err):
		p.policy.SuperuserFailed(ctx, fmt.Errorf("%s: %w", q.key, err))
		q.verified = true
	case q == p.acl && p.shipped && p.Database.NoTable(err):
		p.tableless.Store(&err)
	default:
		return err
	}
	return nil
}

// Blocking implements [engine.Blocking].
func (p *Plugin) Blocking() bool { return true }

// AuthLimits implements [engine.Limited].
func (p *Plugin) AuthLimits() engine.AuthLimits {
	return engine.AuthLimits{Concurrent: p.pool, Timeout: p.timeout, TimeoutKey: p.Database.Prefix + ".query_timeout"}
}

// connection reads the connection settings.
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
	if c.TLS, err = backend.AuthTLS(cfg, d.Prefix+".ssl_opts"); err != nil {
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
	_ plugins.Strict       = (*Plugin)(nil)
)

// Package authmongo is the plugin that reads passwords and access rules of clients from MongoDB.
package authmongo

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.mongodb.org/mongo-driver/v2/mongo/readpref"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/password"
)

// Descriptor describes the plugin.
func Descriptor() plugins.Descriptor {
	return plugins.Descriptor{
		Name: plugin,
		V2:   plugins.Listing{Version: "2.3", Description: "Authentication/ACL with MongoDB"},
		V3:   plugins.Listing{Version: "3.0", Description: "EMQ X Authentication/ACL with MongoDB"},
		Keys: keys(),
		New:  func() plugins.Plugin { return new(authMongo) },
	}
}

type authMongo struct {
	seldom  *backend.Seldom
	client  *mongo.Client
	db      *mongo.Database
	server  *backend.Server
	timeout time.Duration
	pool    int
	removes []func()

	users, supers, rules        string // collections; "" where nobody is asked
	passwordField, saltField    string
	superField                  string
	form                        password.Form
	userSelector, superSelector selector
	ruleSelectors               []selector
	nomatch                     backend.Nomatch
	anonymous                   backend.Anonymous
}

// Start begins to be asked. It does not wait for the database.
func (a *authMongo) Start(_ context.Context, env plugins.Env) (err error) {
	cfg := env.Config
	a.seldom = backend.NewSeldom(env.Logger, cfg)
	if err := a.queries(cfg); err != nil {
		return err
	}
	o, err := a.options(cfg)
	if err != nil {
		return err
	}
	if a.client, err = mongo.Connect(o); err != nil { // it connects when it is asked
		return fmt.Errorf("settings of the MongoDB driver: %w", err)
	}
	a.db = a.client.Database(cfg.String(prefix + "database"))
	a.server = backend.Watch("MongoDB server "+name(cfg.String(prefix+"server")), func(ctx context.Context) error { return a.client.Ping(ctx, readpref.Nearest()) })
	if a.users != "" {
		a.removes = append(a.removes, env.Engine.AddAuthenticator(plugin, 0, a))
	}
	if a.rules != "" {
		a.removes = append(a.removes, env.Engine.AddRuleSource(plugin, 0, a))
	}
	env.Logger.Info("the database is asked", "logins", a.users != "", "superusers", a.supers != "", "access_rules", a.rules != "")
	return nil
}

// Stop ends the asking.
func (a *authMongo) Stop(ctx context.Context) error {
	for _, remove := range a.removes {
		remove()
	}
	a.server.Stop()
	return a.client.Disconnect(ctx)
}

// Health implements [plugins.Health].
func (a *authMongo) Health() []plugins.Away {
	away := a.server.Health()
	if a.users == "" && a.rules == "" {
		away = append(away, backend.Idle(prefix+"auth_query.collection"))
	}
	return away
}

// Blocking implements [engine.Blocking].
func (a *authMongo) Blocking() bool { return true }

// AuthLimits implements [engine.Limited].
func (a *authMongo) AuthLimits() engine.AuthLimits {
	return engine.AuthLimits{Concurrent: a.pool, Timeout: a.timeout, TimeoutKey: prefix + "query_timeout"}
}

// queries reads what is to be asked.
func (a *authMongo) queries(cfg *config.Config) (err error) {
	get := func(name string) string { return strings.TrimSpace(cfg.String(prefix + name)) }
	if a.form, err = password.ParseForm(get("auth_query.password_hash")); err != nil {
		return fmt.Errorf("%sauth_query.password_hash: %w", prefix, err)
	}
	a.users, a.anonymous = get("auth_query.collection"), backend.Anonymous(get("anonymous"))
	a.passwordField, a.saltField, _ = strings.Cut(get("auth_query.password_field"), ",")
	a.passwordField, a.saltField = strings.TrimSpace(a.passwordField), strings.TrimSpace(a.saltField)
	if a.saltField == "" && a.form.Salted() {
		return fmt.Errorf("%sauth_query.password_hash wants a salt: name its field in password_field, as in password,salt", prefix)
	}
	if cfg.Bool(prefix + "super_query") {
		a.supers, a.superField = get("super_query.collection"), get("super_query.super_field")
	}
	read := func(name string, to *selector) {
		text := get(name)
		if text == "" {
			text = "username=%u"
		}
		s, e := parseSelector(text)
		if e != nil {
			err = errors.Join(err, fmt.Errorf("%s%s: %w", prefix, name, e))
		}
		*to = s
	}
	read("auth_query.selector", &a.userSelector)
	read("super_query.selector", &a.superSelector)
	if !cfg.Bool(prefix + "acl_query") {
		return err
	}
	a.rules, a.nomatch = get("acl_query.collection"), backend.Nomatch(get("acl_nomatch"))
	names := []string{}
	for _, n := range cfg.Instances(prefix + "acl_query.selector.$N") {
		names = append(names, "acl_query.selector."+n)
	}
	if get("acl_query.selector") != "" || len(names) == 0 {
		names = append(names, "acl_query.selector")
	}
	a.ruleSelectors = make([]selector, len(names))
	for i, name := range names {
		read(name, &a.ruleSelectors[i])
	}
	return err
}

// options says how to get to the database.
func (a *authMongo) options(cfg *config.Config) (*options.ClientOptions, error) {
	get := func(name string) string { return strings.TrimSpace(cfg.String(prefix + name)) }
	a.timeout, a.pool = cfg.Duration(prefix+"query_timeout"), cfg.Int(prefix+"pool")
	o := options.Client()
	if server := get("server"); strings.Contains(server, "://") {
		o.ApplyURI(server)
	} else {
		var hosts []string
		for text := range strings.FieldsFuncSeq(server, func(r rune) bool { return r == ',' || r == ' ' }) {
			addr, err := backend.Address(text, 27017)
			if err != nil {
				return nil, fmt.Errorf("%sserver: %w", prefix, err)
			}
			hosts = append(hosts, addr)
		}
		o.SetHosts(hosts)
		switch get("type") {
		case "single":
			o.SetDirect(len(hosts) == 1)
		case "rs":
			if set := get("rs_set_name"); set != "" {
				o.SetReplicaSet(set)
			}
		}
	}
	if login := get("login"); login != "" {
		o.SetAuth(options.Credential{Username: login, Password: cfg.Secret(prefix + "password").Reveal(), AuthSource: get("auth_source")})
	}
	if cfg.Bool(prefix + "ssl") {
		t, err := backend.TLS(cfg, prefix+"ssl_opts")
		if err != nil {
			return nil, fmt.Errorf("TLS to the MongoDB server: %w", err)
		}
		o.SetTLSConfig(t)
	}
	if get("r_mode") == "slave_ok" {
		o.SetReadPreference(readpref.SecondaryPreferred())
	}
	o.SetAppName("lacewing").SetMaxPoolSize(uint64(a.pool) + 1).SetServerSelectionTimeout(a.timeout).SetConnectTimeout(a.timeout)
	return o, o.Validate()
}

// name takes what is secret out of the address of a server.
func name(server string) string {
	scheme, rest, ok := strings.Cut(server, "://")
	if !ok {
		return server
	}
	if i := strings.LastIndexByte(rest, '@'); i >= 0 {
		rest = rest[i+1:]
	}
	host, _, _ := strings.Cut(rest, "/")
	return scheme + "://" + host
}

var (
	_ plugins.Plugin       = (*authMongo)(nil)
	_ plugins.Health       = (*authMongo)(nil)
	_ engine.Authenticator = (*authMongo)(nil)
	_ engine.Blocking      = (*authMongo)(nil)
	_ engine.Limited       = (*authMongo)(nil)
	_ engine.Screener      = (*authMongo)(nil)
	_ engine.RuleSource    = (*authMongo)(nil)
	_ engine.Selective     = (*authMongo)(nil)
)

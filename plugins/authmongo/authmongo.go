// Package authmongo is the plugin that reads passwords and access rules of clients from MongoDB.
package authmongo

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/password"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
)

// Descriptor describes the plugin.
func Descriptor() plugins.Descriptor {
	return plugins.Descriptor{
		Name:        plugin,
		Description: "EMQ X Authentication/ACL with MongoDB",
		Keys:        keys(),
		New:         func() plugins.Plugin { return new(authMongo) },
		ServerKeys:  []string{"auth.mongo.server"},
		SentSecrets: []string{"auth.mongo.password"},
	}
}

type authMongo struct {
	log     *slog.Logger
	policy  *backend.Policy
	client  *mongo.Client
	db      *mongo.Database
	server  *backend.Server
	timeout time.Duration
	pool    int
	advice  backend.CertificateAdvice
	removes []func()

	users, supers, rules        string // collections; "" turns the query off
	passwordField, saltField    string
	superField                  string
	form                        password.Form
	userSelector, superSelector selector
	ruleSelectors               []selector
	nomatch                     backend.Nomatch
	anonymous                   backend.Anonymous
}

// Start implements [plugins.Plugin]. It does not wait for the database.
func (a *authMongo) Start(_ context.Context, env plugins.Env) (err error) {
	cfg := env.Config
	a.log, a.policy = backend.LimitedLogger(env.Logger, cfg), backend.NewPolicy(env, plugin, "auth.mongo")
	if err := a.readQueries(cfg); err != nil {
		return err
	}
	o, err := a.clientOptions(cfg)
	if err != nil {
		return err
	}
	if a.client, err = mongo.Connect(o.SetServerMonitor(logFailedServers(env.Logger))); err != nil { // it does not wait for a connection
		return fmt.Errorf("settings of the MongoDB driver: %w", err)
	}
	a.db = a.client.Database(cfg.String(prefix + "database"))
	a.server = backend.WatchAccount("MongoDB server "+displayName(cfg.String(prefix+"server")), a.ping)
	if a.users != "" {
		a.removes = append(a.removes, env.Engine.AddAuthenticator(plugin, 0, a))
	}
	if a.rules != "" {
		a.removes = append(a.removes, a.policy.AddRuleSource(a.server, a))
	}
	env.Logger.Info("using MongoDB for authentication", "logins", a.users != "", "superusers", a.supers != "", "access_rules", a.rules != "")
	return nil
}

// Stop implements [plugins.Plugin].
func (a *authMongo) Stop(ctx context.Context) error {
	for _, remove := range a.removes {
		remove()
	}
	a.server.Stop()
	return a.client.Disconnect(ctx)
}

// Login implements [plugins.Account].
func (a *authMongo) Login() plugins.Login { return a.server.Login() }

// Health implements [plugins.Health].
func (a *authMongo) Health() []plugins.Outage {
	outages := append(a.server.Health(), a.policy.Health()...)
	if a.users == "" && a.rules == "" {
		outages = append(outages, backend.Idle(prefix+"auth_query.collection"))
	}
	return outages
}

// Blocking implements [engine.Blocking].
func (a *authMongo) Blocking() bool { return true }

// AuthLimits implements [engine.Limited].
func (a *authMongo) AuthLimits() engine.AuthLimits {
	return engine.AuthLimits{Concurrent: a.pool, Timeout: a.timeout, TimeoutKey: prefix + "query_timeout"}
}

// readQueries reads the keys of the three queries.
func (a *authMongo) readQueries(cfg *config.Config) (err error) {
	get := func(name string) string { return strings.TrimSpace(cfg.String(prefix + name)) }
	if a.form, err = password.ParseForm(get("auth_query.password_hash")); err != nil {
		return fmt.Errorf("%sauth_query.password_hash: %w", prefix, err)
	}
	collection := func(query string) string { // a placeholder in a collection name is an error, since no client would be found
		name, e := placeholder.Unescape(get(query + ".collection"))
		if e != nil {
			err = errors.Join(err, fmt.Errorf("%s%s.collection: %w", prefix, query, e))
		}
		return name
	}
	a.users, a.anonymous = collection("auth_query"), backend.Anonymous(get("anonymous"))
	a.passwordField, a.saltField, _ = strings.Cut(get("auth_query.password_field"), ",")
	a.passwordField, a.saltField = strings.TrimSpace(a.passwordField), strings.TrimSpace(a.saltField)
	if a.saltField == "" && a.form.Salted() {
		return fmt.Errorf("%sauth_query.password_hash needs a salt: name its field in password_field, as in password,salt", prefix)
	}
	if cfg.Bool(prefix + "super_query") {
		a.supers, a.superField = collection("super_query"), get("super_query.super_field")
	}
	read := func(name string, known []string, to *selector) {
		text := get(name)
		if text == "" {
			text = "username=%u"
		}
		s, e := parseSelector(text, known)
		if e != nil {
			err = errors.Join(err, fmt.Errorf("%s%s: %w", prefix, name, e))
		}
		*to = s
	}
	read("auth_query.selector", placeholder.Lookup, &a.userSelector)
	read("super_query.selector", placeholder.Lookup, &a.superSelector)
	if !cfg.Bool(prefix + "acl_query") {
		return err
	}
	a.rules, a.nomatch = collection("acl_query"), backend.ReadNomatch(cfg, "auth.mongo")
	names := []string{}
	for _, n := range cfg.Instances(prefix + "acl_query.selector.$N") {
		names = append(names, "acl_query.selector."+n)
	}
	if get("acl_query.selector") != "" || len(names) == 0 {
		names = append(names, "acl_query.selector")
	}
	a.ruleSelectors = make([]selector, len(names))
	for i, name := range names {
		read(name, placeholder.Access, &a.ruleSelectors[i])
	}
	return err
}

var (
	_ plugins.Plugin       = (*authMongo)(nil)
	_ plugins.Health       = (*authMongo)(nil)
	_ engine.Authenticator = (*authMongo)(nil)
	_ engine.Blocking      = (*authMongo)(nil)
	_ engine.Limited       = (*authMongo)(nil)
	_ engine.Screener      = (*authMongo)(nil)
	_ backend.RuleFetcher  = (*authMongo)(nil)
	_ engine.Selective     = (*authMongo)(nil)
)

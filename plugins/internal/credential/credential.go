// Package credential implements the plugins auth_clientid and auth_username. Each checks a connecting client against a
// table of names and passwords in the replicated metadata store.
package credential

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Table describes the credentials of one plugin.
type Table struct {
	Kind   string // the kind of the credentials in the store: "auth_username"
	Prefix string // the prefix of the configuration keys: "auth.user"
	Field  string // the last part of the key that holds the name: "username"
	// Name returns the name by which a client is looked up. ok is false if the client sent none.
	Name func(r *engine.ConnectRequest) (name string, ok bool)
	// IDOnly means that the name is the client ID.
	IDOnly bool
	// Other is the table of the other plugin. It needs no Prefix.
	Other *Table
}

// Keys returns the plugin's configuration keys.
func (t Table) Keys() []config.Key {
	return append([]config.Key{
		{
			Name: t.Prefix + ".$N." + t.Field, Type: config.String, Plugin: t.Kind, Guards: config.Nothing, // the cluster stores the credential
			Doc: "The " + t.Field + " of a credential. Setting it loads the plugin. The credential follows the configuration until a command changes or deletes it, so removing it here ends its login.",
		},
		{
			Name: t.Prefix + ".$N.password", Type: config.SecretT, Public: []string{"public"}, Plugin: t.Kind, Guards: config.Nothing,
			Doc: "Password of the credential with the same number.",
		},
		{
			Name: t.Prefix + ".password_hash", Type: config.Enum, Enum: []string{"plain", "md5", "sha", "sha256"}, Default: "sha256", Plugin: t.Kind,
			Doc: "Hash algorithm for passwords that are set from now on. Passwords are always salted. plain is accepted and treated as sha256.",
		},
		{
			Name: config.DormantUsersKey(t.Kind), Type: config.List, Plugin: t.Kind, Guards: config.Nothing, Unlisted: true,
			Doc: "Configured names that do not load the plugin, in percent-encoding.",
		},
		backend.AnonymousKey(t.Kind, t.Prefix+".anonymous"),
	}, t.policyKeys()...)
}

// Plugin authenticates clients against one Table.
type Plugin struct {
	Table Table
	// TrustCertificates passes a client to the next plugin instead of rejecting it if its certificate proves its
	// username.
	TrustCertificates bool
	// FileUser is [plugins.Env.FileUser], or nil.
	FileUser func(name string) (raftstore.Credential, bool)
	// Restrict, if it is not nil, has the last word about each login.
	Restrict func(*engine.ConnectRequest, engine.Decision) engine.Decision

	store       *raftstore.Store
	log         *slog.Logger
	remove      func()
	anonymous   backend.Anonymous
	rehashQueue chan *rehashJob

	refuseUnknown bool
	other         *Plugin // checks the table of the other plugin after a wrong password; nil if that is off

	cancel  context.CancelFunc
	done    chan struct{}
	pending atomic.Bool // configured credentials are waiting for the cluster to have a leader
}

// Start applies the configured credentials and registers the authenticator. If the cluster has no leader, the credentials are applied
// in the background once it has one.
func (p *Plugin) Start(ctx context.Context, env plugins.Env) error {
	p.store, p.log = env.Store, env.Logger
	p.anonymous = backend.Anonymous(env.Config.String(p.Table.Prefix + ".anonymous"))
	stated, err := p.Table.readStated(env.Config)
	if err != nil {
		return err
	}
	table := storedTable{p.store, p.Table.Kind, env.Config.String(p.Table.Prefix + ".password_hash"), p.Table.Kind == "auth_username" && env.Config.KeepsListsConfining(), p.log}
	apply := func(ctx context.Context) error { return env.Credentials.Apply(ctx, table, stated, p.log) }
	if err = apply(ctx); err != nil && !errors.Is(err, raftstore.ErrNoLeader) {
		return err
	}
	var life context.Context
	life, p.cancel = context.WithCancel(context.WithoutCancel(ctx))
	p.done, p.rehashQueue = make(chan struct{}), make(chan *rehashJob, maxRehashQueue)
	p.configurePolicy(env.Config)
	p.pending.Store(err != nil)
	go func() {
		defer close(p.done)
		if p.pending.Load() {
			p.applyWhenLeader(life, apply)
		}
		p.rehashLoop(life)
	}()
	p.remove = env.Engine.AddAuthenticator(p.Table.Kind, 0, p)
	return nil
}

// Stop removes the authenticator. The credentials remain stored.
func (p *Plugin) Stop(context.Context) error {
	p.remove()
	p.cancel()
	<-p.done
	return nil
}

// IsIdle reports whether Health has nothing more to report.
func (p *Plugin) IsIdle() bool { return !p.pending.Load() }

// Health implements plugins.Health.
func (p *Plugin) Health() []plugins.Outage {
	if !p.pending.Load() {
		return nil
	}
	return []plugins.Outage{{
		What: "leader of the cluster", Message: "the cluster has no leader",
		Why: errors.New("the configured credentials will be applied once there is a leader"),
	}}
}

var (
	_ plugins.Plugin       = (*Plugin)(nil)
	_ plugins.Health       = (*Plugin)(nil)
	_ engine.Authenticator = (*Plugin)(nil)
	_ engine.Blocking      = (*Plugin)(nil)
	_ engine.Screener      = (*Plugin)(nil)
	_ engine.Limited       = (*Plugin)(nil)
)

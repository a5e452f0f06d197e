// Package credential implements the plugins auth_clientid and auth_username. Each checks a connecting client against a
// table of names and passwords in the replicated metadata store.
package credential

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/shell"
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
			Doc: "The " + t.Field + " of a credential to create when the plugin starts. An existing credential is not overwritten.",
		},
		{
			Name: t.Prefix + ".$N.password", Type: config.SecretT, Public: []string{"public"}, Plugin: t.Kind, Guards: config.Nothing,
			Doc: "Password of the credential with the same number.",
		},
		{
			Name: t.Prefix + ".password_hash", Type: config.Enum, Enum: []string{"plain", "md5", "sha", "sha256"}, Default: "sha256", Plugin: t.Kind,
			Doc: "Hash algorithm for passwords that are set from now on. Passwords are always salted. plain is accepted and treated as sha256.",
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

// Start creates the configured credentials that do not exist yet and registers the authenticator. If the cluster has no
// leader, the credentials are created in the background once it has one.
func (p *Plugin) Start(ctx context.Context, env plugins.Env) error {
	p.store, p.log = env.Store, env.Logger
	p.anonymous = backend.Anonymous(env.Config.String(p.Table.Prefix + ".anonymous"))
	pairs, existing, err := p.readPairs(env.Config)
	if err != nil {
		return err
	}
	if len(pairs) > 0 && p.store.HasLeader() {
		if pairs, err = p.create(ctx, pairs); err != nil && !errors.Is(err, raftstore.ErrNoLeader) {
			return err
		}
	}
	var life context.Context
	life, p.cancel = context.WithCancel(context.WithoutCancel(ctx))
	p.done, p.rehashQueue = make(chan struct{}), make(chan *rehashJob, maxRehashQueue)
	p.configurePolicy(env.Config)
	p.pending.Store(len(pairs) > 0)
	go func() {
		defer close(p.done)
		p.createWhenLeader(life, pairs)
		p.warnOfIgnoredPasswords(life, existing)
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

// Health implements plugins.Health.
func (p *Plugin) Health() []plugins.Outage {
	if !p.pending.Load() {
		return nil
	}
	return []plugins.Outage{{
		What: "leader of the cluster", Message: "the cluster has no leader",
		Why: errors.New("the configured credentials will be created once there is a leader"),
	}}
}

// pair is a configured credential.
type pair struct {
	key, name, password, hash string
}

// readPairs returns the configured credentials that are missing, and those that exist. A password that somebody has chosen is never
// overwritten, because it may have been changed through the API.
func (p *Plugin) readPairs(cfg *config.Config) (missing, existing []pair, err error) {
	t, view := p.Table, p.store.View()
	for _, n := range cfg.Instances(t.Prefix + ".$N." + t.Field) {
		c := pair{
			key: t.Prefix + "." + n, name: cfg.String(t.Prefix + "." + n + "." + t.Field),
			password: cfg.Secret(t.Prefix + "." + n + ".password").Reveal(), hash: cfg.String(t.Prefix + ".password_hash"),
		}
		if c.name == "" && c.password == "" {
			continue
		}
		if c.name == "" || c.password == "" {
			return nil, nil, fmt.Errorf("%s needs both a %s and a password", c.key, t.Field)
		}
		if _, exists := view.Credential(t.Kind, c.name); !exists {
			missing = append(missing, c)
		} else {
			existing = append(existing, c)
		}
	}
	return missing, existing, nil
}

// warnOfIgnoredPasswords reports the configured passwords that differ from the stored ones. Their hashes may be slow on purpose.
func (p *Plugin) warnOfIgnoredPasswords(ctx context.Context, existing []pair) {
	command := "users"
	if p.Table.IDOnly {
		command = "clientid"
	}
	for _, c := range existing {
		if ctx.Err() != nil {
			return
		}
		if stored, exists := p.store.View().Credential(p.Table.Kind, c.name); exists && !stored.Check(c.password) {
			p.log.Warn("configured password is ignored, because another one is stored: update the stored one, or remove the configured one",
				"key", c.key+".password", p.Table.Field, c.name, "fix", "lacewing ctl "+command+" update "+shell.Quote(c.name))
		}
	}
}

// create writes credentials to the store. After an error, it returns those that were not written.
func (p *Plugin) create(ctx context.Context, pairs []pair) ([]pair, error) {
	for i, one := range pairs {
		c, err := raftstore.NewCredential(p.Table.Kind, one.name, one.hash, one.password)
		if err == nil {
			err = p.store.PutCredential(ctx, c, raftstore.IfAbsent)
		}
		if err != nil && !errors.Is(err, raftstore.ErrExists) {
			return pairs[i:], fmt.Errorf("create the credential %s: %w", one.key, err)
		}
	}
	return nil, nil
}

// leaderPollInterval is the time between two checks for a leader.
const leaderPollInterval = 500 * time.Millisecond

// createWhenLeader writes credentials as soon as the cluster has a leader.
func (p *Plugin) createWhenLeader(ctx context.Context, pairs []pair) {
	for len(pairs) > 0 {
		var err error
		if p.store.Sync(ctx) {
			if pairs, err = p.create(ctx, pairs); err != nil && ctx.Err() == nil && !errors.Is(err, raftstore.ErrNoLeader) {
				p.log.Error("cannot create a configured credential", "err", err)
				pairs = pairs[1:] // the store rejected this one, so a retry would fail too
				continue
			}
		}
		if len(pairs) == 0 {
			break
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(leaderPollInterval):
		}
	}
	p.pending.Store(false)
}

var (
	_ plugins.Plugin       = (*Plugin)(nil)
	_ plugins.Health       = (*Plugin)(nil)
	_ engine.Authenticator = (*Plugin)(nil)
	_ engine.Blocking      = (*Plugin)(nil)
	_ engine.Screener      = (*Plugin)(nil)
	_ engine.Limited       = (*Plugin)(nil)
)

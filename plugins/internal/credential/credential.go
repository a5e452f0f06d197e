// Package credential is what the plugins auth_clientid and auth_username have in
// common: a table of names with passwords, kept in the replicated store, that is
// asked when a client connects.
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
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Table says which names a plugin keeps.
type Table struct {
	Kind   string // of the credentials: "auth_username"
	Prefix string // of the keys: "auth.user"
	Field  string // that names the name in the keys: "username"
	// Name is what the client is looked up by; ok is false where it gave none.
	Name func(r *engine.ConnectRequest) (name string, ok bool)
	// IDOnly says that it is the client id.
	IDOnly bool
}

// Keys are the keys of the plugin.
func (t Table) Keys() []config.Key {
	return []config.Key{
		{
			Name: t.Prefix + ".$N." + t.Field, Type: config.String, Plugin: t.Kind,
			Doc: "The " + t.Field + " of a credential that is made when the plugin starts and does not exist yet.",
		},
		{
			Name: t.Prefix + ".$N.password", Type: config.SecretT, Plugin: t.Kind,
			Doc: "The password of that credential.",
		},
		{
			Name: t.Prefix + ".password_hash", Type: config.Enum, Enum: []string{"plain", "md5", "sha", "sha256"}, Default: "sha256", Plugin: t.Kind,
			Doc: "How passwords are stored that are set from now on, salted in every case. plain is taken and stored as sha256.",
		},
		backend.AnonymousKey(t.Kind, t.Prefix+".anonymous"),
	}
}

// Plugin asks one Table.
type Plugin struct {
	Table Table
	// TrustCertificates leaves clients to others whose name a certificate proves, unless they have its password.
	TrustCertificates bool

	store       *raftstore.Store
	log         *slog.Logger
	remove      func()
	anonymous   backend.Anonymous
	rehashQueue chan *rehashJob

	cancel  context.CancelFunc
	done    chan struct{}
	pending atomic.Bool // configured credentials wait for a leader
}

// Start begins to be asked, once the configured pairs that do not exist yet are written. A
// cluster without a leader writes nothing: they are made as soon as it has one.
func (p *Plugin) Start(ctx context.Context, env plugins.Env) error {
	p.store, p.log = env.Store, env.Logger
	p.anonymous = backend.Anonymous(env.Config.String(p.Table.Prefix + ".anonymous"))
	pairs, err := p.missingPairs(env.Config)
	if err != nil {
		return err
	}
	if len(pairs) > 0 && p.store.HasLeader() {
		if pairs, err = p.make(ctx, pairs); err != nil && !errors.Is(err, raftstore.ErrNoLeader) {
			return err
		}
	}
	var life context.Context
	life, p.cancel = context.WithCancel(context.WithoutCancel(ctx))
	p.done, p.rehashQueue = make(chan struct{}), make(chan *rehashJob, maxRehashQueue)
	p.pending.Store(len(pairs) > 0)
	go func() {
		defer close(p.done)
		p.createWhenLeader(life, pairs)
		p.rehashLoop(life)
	}()
	p.remove = env.Engine.AddAuthenticator(p.Table.Kind, 0, p)
	return nil
}

// Stop ends the asking. Credentials stay.
func (p *Plugin) Stop(context.Context) error {
	p.remove()
	p.cancel()
	<-p.done
	return nil
}

// Health implements plugins.Health.
func (p *Plugin) Health() []plugins.Away {
	if !p.pending.Load() {
		return nil
	}
	return []plugins.Away{{What: "leader of the cluster", Why: errors.New("configured credentials are made once there is one")}}
}

// pair is a configured credential.
type pair struct{ key, name, password, hash string }

// missingPairs returns the configured credentials that do not exist. One that exists is not
// overwritten: its password may have been changed since.
func (p *Plugin) missingPairs(cfg *config.Config) (out []pair, err error) {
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
			return nil, fmt.Errorf("%s has a %s and a password only together", c.key, t.Field)
		}
		if _, there := view.Credential(t.Kind, c.name); !there {
			out = append(out, c)
		}
	}
	return out, nil
}

// make writes credentials, and returns those that an error has left.
func (p *Plugin) make(ctx context.Context, pairs []pair) ([]pair, error) {
	for i, one := range pairs {
		c, err := raftstore.NewCredential(p.Table.Kind, one.name, one.hash, one.password)
		if err == nil {
			err = p.store.PutCredential(ctx, c, raftstore.IfAbsent)
		}
		if err != nil && !errors.Is(err, raftstore.ErrExists) {
			return pairs[i:], fmt.Errorf("credential of %s: %w", one.key, err)
		}
	}
	return nil, nil
}

// leaderPollInterval is the time between two looks whether there is a leader.
const leaderPollInterval = 500 * time.Millisecond

// createWhenLeader writes credentials when the cluster has a leader.
func (p *Plugin) createWhenLeader(ctx context.Context, pairs []pair) {
	for len(pairs) > 0 {
		var err error
		if p.store.Sync(ctx) {
			if pairs, err = p.make(ctx, pairs); err != nil && ctx.Err() == nil && !errors.Is(err, raftstore.ErrNoLeader) {
				p.log.Error("configured credential not made", "err", err)
				pairs = pairs[1:] // this one will not be: it was refused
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

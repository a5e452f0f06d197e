package node

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/accounts"
	"github.com/lacewing-mqtt/lacewing/internal/configured"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/node/internal/datadir"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// This file applies the admin user and the API keys that the configuration states. Package configured has the rule.

const (
	defaultPasswordKey = config.AdminPasswordKey
	defaultLoginKey    = "dashboard.default_user.login"
	bootstrapAppKey    = "management.bootstrap_app"
)

// openConfiguredCredentials reads what the node has stated before. The metadata must be open.
func (n *Node) openConfiguredCredentials() error {
	if n.Config().HasOriginalDefaults() { // each start of EMQ and EMQX creates what is missing
		return nil
	}
	var err error
	if n.credentials, err = configured.Open(n.data.File(datadir.CredentialsFile), n.meta); err != nil {
		n.logging.Always.Warn("cannot read which credentials the configuration had: a password that has changed since is ignored", "err", err)
	}
	if n.meta.IsEmpty() {
		return n.credentials.Forget()
	}
	return nil
}

// shareConfiguredCredentials keeps the cluster informed about the credentials that the node states, until ctx ends.
func (n *Node) shareConfiguredCredentials(ctx context.Context) {
	if n.credentials == nil {
		return
	}
	select {
	case <-n.configured: // the engine exists
	case <-ctx.Done():
		return
	}
	n.engine.Scheduler().Run(ctx, 5*time.Second, func() periodic.Pace {
		n.credentials.Share(ctx)
		return periodic.Relaxed
	})
}

// createDefaultUsers calls [defaultUsers.create].
func (n *Node) createDefaultUsers(ctx context.Context) error {
	return defaultUsers{n.layers, n.credentials}.create(ctx, n.gate.Has(gate.Outside))
}

// defaultUsers writes the credentials of a configuration to the metadata.
type defaultUsers struct {
	layers *configLayers
	record *configured.Record // nil only creates what is missing
}

// create applies the default admin user, the bootstrap API key and the keys of management.bootstrap_file. isOutside says that the node has
// left its cluster.
func (d defaultUsers) create(ctx context.Context, isOutside bool) error {
	if err := d.layers.convertMetadata(ctx); err != nil {
		return err
	}
	if err := d.applyDefaultUser(ctx); err != nil {
		return err
	}
	if isOutside { // API keys would count as data of its own, which prevents the rejoin
		return nil
	}
	return d.applyAPIKeys(ctx)
}

func (d defaultUsers) applyDefaultUser(ctx context.Context) error {
	cfg := d.layers.current.Load()
	_, source := cfg.Origin(defaultPasswordKey)
	c := configured.Credential{
		Name: cfg.String(defaultLoginKey), Secret: cfg.Secret(defaultPasswordKey).Reveal(),
		Source: fmt.Sprintf("%s (%s)", defaultPasswordKey, cmp.Or(source, "default")),
		Replaces: func(hash string) bool {
			return raftstore.Hash(hash) == raftstore.LockedHash || raftstore.CheckPassword(raftstore.Hash(hash), raftstore.DefaultPassword)
		},
	}
	if c.IsDefault = c.Secret == "" || c.Secret == raftstore.DefaultPassword; c.Name == "" {
		return nil
	}
	users := adminUsers{syncedStore{d.layers.meta}, cfg.IsSet(defaultLoginKey)}
	if _, others := d.layers.meta.View().Users(0, 0); others > 0 && users.Lookup(c.Name) == "" && !users.isNameStated && cfg.EndsDefaultPassword() {
		return nil // the variables of another admin were removed after the first start, which must not add one with a public password
	}
	if err := d.record.Apply(ctx, users, []configured.Credential{c}, d.layers.always); err != nil {
		return err
	}
	u, _ := d.layers.meta.View().User(c.Name)
	switch {
	case u.Hash == raftstore.LockedHash && c.Secret == raftstore.DefaultPassword && cfg.IsSet(defaultPasswordKey):
		return d.layers.meta.SetUserPassword(ctx, c.Name, c.Secret)
	case d.layers.hasConfiguredLogins():
		_, err := admin.EndDefaultPassword(ctx, d.layers.meta, cfg, d.layers.always)
		return err
	}
	return nil
}

// applyAPIKeys applies the secrets of the keys, and then the roles of those in the file. A command can change either without
// detaching the other.
func (d defaultUsers) applyAPIKeys(ctx context.Context) error {
	cfg := d.layers.current.Load()
	file, err := readBootstrapFile(cfg)
	if err != nil {
		return err
	}
	always := func(string) bool { return true } // the file has always replaced what was stored before it
	keys, secrets, roles := apiKeys{syncedStore{d.layers.meta}, cfg, map[string]string{}}, []configured.Credential{}, []configured.Credential{}
	for _, k := range file {
		keys.roles[k.id] = k.role
		secrets = append(secrets, configured.Credential{Name: k.id, Secret: k.secret, Source: bootstrapFileKey, Replaces: always})
	}
	if id, secret := cfg.String(bootstrapAppKey+".id"), cfg.Secret(bootstrapAppKey+".secret").Reveal(); id != "" {
		secrets = append(secrets, configured.Credential{Name: id, Secret: secret, Source: bootstrapAppKey, IsDefault: secret == ""})
	}
	if err := d.record.Apply(ctx, keys, secrets, d.layers.always); err != nil {
		return err
	}
	for _, k := range file {
		if app, exists := d.layers.meta.View().Application(k.id); exists && len(app.Topics) == 0 { // the file cannot lift a limit to topics
			roles = append(roles, configured.Credential{Name: k.id, Secret: k.role, Source: bootstrapFileKey, Replaces: always})
		}
	}
	return d.record.Apply(ctx, apiKeyRoles{keys.syncedStore}, roles, d.layers.always)
}

// syncedStore implements configured.Store.Sync.
type syncedStore struct{ meta *raftstore.Store }

func (s syncedStore) Sync(ctx context.Context) error {
	if !s.meta.Sync(ctx) {
		return raftstore.ErrNoLeader
	}
	return nil
}

// asChanged reports a write that has lost against another node as configured.ErrChanged.
func asChanged(err error) error {
	if errors.Is(err, raftstore.ErrExists) || errors.Is(err, raftstore.ErrNotFound) {
		return configured.ErrChanged
	}
	return err
}

// adminUsers implements configured.Store, Deleter and Keeper. A verifier is the hash of a password.
type adminUsers struct {
	syncedStore
	isNameStated bool
}

// Keeps lets only another stated name end an admin user, because operators remove these variables after the first start.
func (s adminUsers) Keeps(name, _ string) bool {
	return !s.isNameStated || s.meta.View().IsLastAdmin(name)
}

func (s adminUsers) Delete(ctx context.Context, name, was string) error {
	return s.meta.DeleteUser(s.expecting(ctx, name, was), name)
}

// expecting returns a context whose write takes place only while the user has the hash was.
func (adminUsers) expecting(ctx context.Context, name, was string) context.Context {
	return raftstore.WithCondition(ctx, func(v raftstore.View) error {
		if u, _ := v.User(name); string(u.Hash) != was {
			return configured.ErrChanged
		}
		return nil
	})
}

func (adminUsers) Kind() string { return admin.KindAdminUser }

func (s adminUsers) Lookup(name string) string {
	u, _ := s.meta.View().User(name)
	return string(u.Hash)
}

func (adminUsers) Matches(hash string, c configured.Credential) bool {
	return raftstore.CheckPassword(raftstore.Hash(hash), c.Secret)
}

func (s adminUsers) Put(ctx context.Context, c configured.Credential, was string) error {
	if was == "" {
		return asChanged(s.meta.CreateUser(ctx, c.Name, c.Secret, accounts.InitialUserTags))
	}
	return s.meta.SetUserPassword(s.expecting(ctx, c.Name, was), c.Name, c.Secret)
}

// apiKeys implements configured.Store, Deleter and Keeper. A verifier is the time of the key's creation, and a digest of that and the secret.
type apiKeys struct {
	syncedStore
	cfg   *config.Config
	roles map[string]string // for the keys that have to be created
}

// Keeps spares the keys of a setting that is absent altogether, because operators remove it after the first start.
func (s apiKeys) Keeps(_, source string) bool {
	switch source {
	case bootstrapFileKey:
		return s.cfg.String(bootstrapFileKey) == ""
	case bootstrapAppKey:
		return s.cfg.String(bootstrapAppKey+".id") == ""
	}
	return true // an earlier release has not recorded the source
}

func (s apiKeys) Delete(ctx context.Context, id, _ string) error {
	return asChanged(s.meta.DeleteApplication(ctx, id))
}

func (apiKeys) Kind() string { return admin.KindAPIKey }

func verifierOfKey(created, secret string) string {
	return fmt.Sprintf("%s:%x", created, sha256.Sum256([]byte(created+":"+secret)))
}

func (s apiKeys) Lookup(id string) string {
	view := s.meta.View()
	app, exists := view.Application(id)
	if !exists {
		return ""
	}
	secret, _ := view.Secret(app) // one that cannot be read matches no stated secret
	return verifierOfKey(fmt.Sprint(app.Created), secret)
}

func (apiKeys) Matches(verifier string, c configured.Credential) bool {
	created, _, _ := strings.Cut(verifier, ":")
	return verifier == verifierOfKey(created, c.Secret)
}

// Put creates the key again, because a secret cannot be changed. The other fields survive, so a disabled key stays disabled.
func (s apiKeys) Put(ctx context.Context, c configured.Credential, was string) error {
	app, exists := s.meta.View().Application(c.Name)
	switch {
	case exists != (was != ""):
		return configured.ErrChanged
	case exists:
		ctx = context.WithoutCancel(ctx) // a key that is left deleted would not return
		if err := s.meta.DeleteApplication(ctx, c.Name); err != nil && !errors.Is(err, raftstore.ErrNotFound) {
			return err
		}
		app.Hash = ""
	default:
		app = raftstore.Application{ID: c.Name, Name: c.Name, Desc: "created at startup (" + c.Source + ")", Status: true, Role: s.roles[c.Name]}
	}
	_, err := s.meta.CreateApplication(ctx, app, c.Secret)
	return asChanged(err)
}

// apiKeyRoles implements configured.Store for the roles of existing keys. A verifier names the roles.
type apiKeyRoles struct{ syncedStore }

func (apiKeyRoles) Kind() string { return admin.KindAPIKey + "_role" }

func (s apiKeyRoles) Lookup(id string) string {
	app, _ := s.meta.View().Application(id)
	return "role " + app.Role + strings.Join(app.Roles, ",")
}

func (apiKeyRoles) Matches(verifier string, c configured.Credential) bool {
	return verifier == "role "+c.Secret
}

func (s apiKeyRoles) Put(ctx context.Context, c configured.Credential, _ string) error {
	return s.meta.SetApplicationRole(ctx, c.Name, c.Secret, nil)
}

// ensureDefaultUsers calls createDefaultUsers now, or in the background as soon as the cluster has a leader.
func (n *Node) ensureDefaultUsers(ctx context.Context) error {
	n.goBackground(n.shareConfiguredCredentials)
	if n.cluster == nil || n.meta.HasLeader() {
		if err := n.createDefaultUsers(ctx); err == nil || !errors.Is(err, raftstore.ErrNoLeader) {
			return err
		}
	}
	n.goBackground(func(background context.Context) {
		for {
			if n.meta.Sync(background) {
				err := n.createDefaultUsers(background)
				if err == nil {
					return
				}
				if background.Err() == nil && !errors.Is(err, raftstore.ErrNoLeader) {
					n.log.Error("cannot create the default users", "err", err)
				}
			}
			select {
			case <-background.Done():
				return
			case <-time.After(500 * time.Millisecond):
			}
		}
	})
	return nil
}

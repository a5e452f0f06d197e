package upgrade

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Release 0.8.0 and earlier ones stored the text file://PATH in place of a secret, and 0.9.0 cut a variable of EMQX 5 at its #. Both
// results are easy to guess, so three steps replace them with the configured secret.

func replaceAdminPassword(ctx context.Context, m *Metadata) error {
	const key = "dashboard.default_user.password"
	login, password := m.Config.String("dashboard.default_user.login"), m.Config.Secret(key).Reveal()
	misread := m.Config.SecretReference(key)
	if cut, fromEMQX := m.Config.CutSecret(key); fromEMQX {
		misread = cut
	}
	if u, exists := m.Store.View().User(login); !exists || misread == "" || !u.Check(misread) {
		return nil
	}
	return raftstore.Update(ctx, m.Store, raftstore.Row(raftstore.View.User, login), func(ctx context.Context, u *raftstore.User) error {
		if u == nil || !u.Check(misread) {
			return nil
		}
		err := m.Store.SetUserPassword(ctx, login, password)
		if err == nil {
			m.Log.Warn("admin password had been cut at a # or was the path of a file: replaced with the configured password", "username", login)
		}
		return err
	})
}

// replaceAPISecret creates the key again, because the secret of a key cannot be changed. A disabled key stays disabled.
func replaceAPISecret(ctx context.Context, m *Metadata) error {
	secret, view := m.Config.Secret("management.bootstrap_app.secret").Reveal(), m.Store.View()
	app, exists := view.Application(m.Config.String("management.bootstrap_app.id"))
	if !exists || secret == "" {
		return nil
	}
	if stored, _ := view.Secret(app); stored == secret || !strings.HasPrefix(stored, config.FileScheme) { // an unreadable secret stays
		return nil
	}
	m.Log.Warn("API key had the path of a file as its secret: replacing it with the configured secret", "key", app.ID)
	if err := m.Store.DeleteApplication(ctx, app.ID); err != nil && !errors.Is(err, raftstore.ErrNotFound) {
		return err
	}
	app.Hash = ""
	if _, err := m.Store.CreateApplication(ctx, app, secret); !errors.Is(err, raftstore.ErrExists) { // another node may be starting too
		return err
	}
	return nil
}

func replaceDevicePasswords(ctx context.Context, m *Metadata) error {
	for _, t := range []struct{ kind, prefix, field string }{{"auth_username", "auth.user.", ".username"}, {"auth_clientid", "auth.client.", ".clientid"}} {
		for _, number := range m.Config.Instances(t.prefix + "$N" + t.field) {
			name, key := m.Config.String(t.prefix+number+t.field), t.prefix+number+".password"
			stored, exists := m.Store.View().Credential(t.kind, name)
			if misread := m.Config.SecretReference(key); !exists || misread == "" || !stored.Check(misread) {
				continue
			}
			c, err := raftstore.NewCredential(t.kind, name, m.Config.String(t.prefix+"password_hash"), m.Config.Secret(key).Reveal())
			if err == nil {
				err = m.Store.PutCredential(ctx, c, raftstore.IfPresent)
			}
			if err != nil && !errors.Is(err, raftstore.ErrNotFound) {
				return err
			}
		}
	}
	return nil
}

// markInherited concerns 0.7.0, which stored the values that a node had inherited as plain fallbacks. Without the mark, an inherited
// grant would not end when the members withdraw it.
func markInherited(ctx context.Context, m *Metadata) error {
	view, self := m.Store.View(), m.Store.NodeID()
	next, hasChanged := view.Settings(self), false
	for name, stored := range m.Overrides.Node {
		if config.IsFallback(stored) && !m.isKeptSample(name) {
			next.Set(self, name, config.Inherited(strings.TrimSpace(stored)))
			hasChanged = true
		}
	}
	if !hasChanged {
		return nil
	}
	return m.Store.ChangeSettings(ctx, view.Settings(self), next)
}

// isKeptSample reports whether a node's fallback is a sample that stayed on when a command set another key of its plugin.
func (m *Metadata) isKeptSample(name string) bool {
	table := m.Config.Table()
	k, _, _ := table.Lookup(name)
	samples := append(slices.Collect(maps.Values(k.Compat)), k.Default, "true")
	if !k.IsSample() || !slices.Contains(samples, strings.TrimSpace(m.Overrides.Node[name])) {
		return false
	}
	_, commanded := m.Overrides.SplitInherited()
	for _, layer := range []map[string]string{commanded.Cluster, commanded.Node} {
		for other, stored := range layer {
			if sibling, _, _ := table.Lookup(other); sibling.Plugin == k.Plugin && !config.IsFallback(stored) {
				return true
			}
		}
	}
	return false
}

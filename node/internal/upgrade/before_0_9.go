package upgrade

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/node/internal/datadir"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Release 0.8.0 and earlier ones ignored the settings of EMQX 5. They also stored the text file://PATH in place of a secret. That text is
// easy to guess, so the configured secret replaces it.
var before0_9 = []step{
	{precedes: v0_9, name: "keep the emulated release", settings: keepEmulatedRelease},
	{precedes: v0_9, name: "keep ignoring the settings of EMQX 5", settings: keepIgnoringEMQX5},
	{precedes: v0_9, name: "replace a misread API secret", metadata: replaceAPISecret},
	{precedes: v0_9, name: "replace misread device passwords", metadata: replaceDevicePasswords},
}

// keepEmulatedRelease concerns the releases that did not derive compat.release from EMQ's files and variables, or not from those of
// EMQX 5. The emulation would change how plugins judge logins, and could make the metrics public.
func keepEmulatedRelease(d Directory) (key, value string) {
	guessed, withoutEMQX5 := d.Config.GuessedRelease()
	kept := guessed
	switch mode, hasMode := d.read(datadir.OpenedFile); {
	case mode == "documented", !hasMode && !d.has(datadir.CreatedFile):
		kept = config.Own
	case mode == "given":
		kept = withoutEMQX5
	}
	if kept == guessed {
		return "", ""
	}
	return config.ReleaseKey, cmp.Or(string(kept), "documented")
}

// keepIgnoringEMQX5 concerns 0.8.0 and earlier releases. The settings that they have ignored could add listeners and users, replace the
// access rules, or form another cluster.
func keepIgnoringEMQX5(d Directory) (key, value string) {
	if !d.HasEMQX5Input {
		return "", ""
	}
	return config.EMQX5Key, "off"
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

package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl/admin/accounts"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/internal/shell"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

const defaultPasswordKey = "dashboard.default_user.password"

// createDefaultUsers stores the default admin user, the bootstrap API key and the keys of management.bootstrap_file.
func (n *Node) createDefaultUsers(ctx context.Context) error {
	if err := n.convertMetadata(ctx); err != nil {
		return err
	}
	cfg := n.Config()
	if login := cfg.String("dashboard.default_user.login"); login != "" {
		if err := n.storeDefaultUser(ctx, cfg, login); err != nil {
			_, source := cfg.Origin(defaultPasswordKey)
			return fmt.Errorf("create the default admin user %q with %s (%s): %w", login, defaultPasswordKey, cmp.Or(source, "default"), err)
		}
	}
	if n.gate.Has(gate.Outside) { // API keys would count as data of its own, which prevents the rejoin
		return nil
	}
	if err := n.storeBootstrapKeys(ctx); err != nil {
		return err
	}
	if id := cfg.String("management.bootstrap_app.id"); id != "" {
		if err := n.storeBootstrapApp(ctx, id, cfg.Secret("management.bootstrap_app.secret").Reveal()); err != nil {
			return fmt.Errorf("create API key %s: %w", id, err)
		}
	}
	return nil
}

// storeDefaultUser creates the user. If it exists, the configured password replaces only the default one.
func (n *Node) storeDefaultUser(ctx context.Context, cfg *config.Config, login string) error {
	password := cfg.Secret(defaultPasswordKey).Reveal()
	if _, exists := n.meta.View().User(login); !exists {
		if err := n.meta.CreateUser(ctx, login, password, accounts.InitialUserTags); !errors.Is(err, raftstore.ErrExists) {
			return err
		}
	}
	if password == "" || password == raftstore.DefaultPassword {
		return nil
	}
	_, source := cfg.Origin(defaultPasswordKey)
	return raftstore.Update(ctx, n.meta, raftstore.Row(raftstore.View.User, login), func(ctx context.Context, u *raftstore.User) error {
		if u == nil || u.Check(password) {
			return nil
		}
		if !u.Check(raftstore.DefaultPassword) {
			n.logging.always.Warn("configured admin password is ignored, because the user already has another one",
				"username", login, "from", source, "fix", "lacewing ctl admins passwd "+shell.Quote(login))
			return nil
		}
		err := n.meta.SetUserPassword(ctx, login, password)
		if err == nil {
			n.logging.always.Warn("default admin password replaced with the configured one", "username", login, "from", source)
		}
		return err
	})
}

// storeBootstrapApp creates the API key, unless it exists.
func (n *Node) storeBootstrapApp(ctx context.Context, id, secret string) error {
	view := n.meta.View()
	app, exists := view.Application(id)
	if !exists {
		app = raftstore.Application{ID: id, Name: id, Desc: "created at startup (management.bootstrap_app)", Status: true}
		if _, err := n.meta.CreateApplication(ctx, app, secret); !errors.Is(err, raftstore.ErrExists) {
			return err
		}
		return nil
	}
	if secret != "" && app.Status && !view.CheckApplication(id, secret, time.Now()) {
		n.logging.always.Warn("configured secret of an API key is ignored, because the key has another one or has expired",
			"key", id, "fix", "lacewing ctl apikeys delete "+id+", and restart the node")
	}
	return nil
}

package admin

import (
	"context"
	"errors"
	"log/slog"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/shell"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// PasswordCommand returns the command that gives an admin user a new password.
func PasswordCommand(name string) string { return "lacewing ctl admins passwd " + shell.Quote(name) }

// EndDefaultPassword locks the initial admin user if it has the default password and cfg does not ask for that. It returns that user's
// name, or "" if nothing has changed.
func EndDefaultPassword(ctx context.Context, store *raftstore.Store, cfg *config.Config, log *slog.Logger) (name string, err error) {
	u, exists := store.View().User(cfg.String("dashboard.default_user.login"))
	if !cfg.EndsDefaultPassword() || !exists || !u.Check(raftstore.DefaultPassword) {
		return "", nil
	}
	switch err := store.ReplaceUserHash(ctx, u, raftstore.LockedHash); {
	case errors.Is(err, raftstore.ErrNotFound): // another node or a command has changed the password meanwhile
		return "", nil
	case err != nil:
		return "", err
	}
	log.Info("default admin password ended, because the node has logins", "username", u.Name, "set_one_with", PasswordCommand(u.Name))
	return u.Name, nil
}

// NoteFirstLogin calls [EndDefaultPassword] for a command that has given the node its first login, and tells the caller.
func (c *Cluster) NoteFirstLogin(ctx context.Context) {
	login := c.Config().String("dashboard.default_user.login")
	switch name, err := EndDefaultPassword(ctx, c.Store, c.Config(), c.Log); {
	case err != nil:
		Warn(ctx, "the default admin password still works (%v); replace it with: %s", err, PasswordCommand(login))
	case name != "":
		Warn(ctx, "the node has logins now, so the default admin password no longer works; to use the console, run: %s", PasswordCommand(name))
	}
}

package upgrade

import (
	"context"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Release 0.9.0 cut a variable of EMQX 5 at its #, and earlier ones took the text file://PATH for the secret. These steps cover both.
var before0_10 = []step{
	{precedes: v0_10, name: "keep a cookie that was misread", cookie: findMisreadCookie},
	{precedes: v0_10, name: "replace a misread admin password", metadata: replaceAdminPassword},
}

// findMisreadCookie concerns 0.8.0 and earlier releases, which took the text file://PATH for the cookie, and 0.9.0, which cut a variable
// of EMQX 5 at its #. Today's reading would separate the node from its cluster.
func findMisreadCookie(d Directory) string {
	for _, key := range config.CookieKeys {
		text, mayBeInUse := d.Config.UnreadReference(key), true
		if text == "" {
			text, mayBeInUse = d.Config.CutSecret(key)
		}
		if text != "" && mayBeInUse && d.hasMetadata() && raftstore.HasSharedSecret(d.Path, []byte(text)) {
			return text
		}
	}
	return ""
}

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

package admin

import (
	"context"
	"strings"

	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// The kinds of [Credential] that belong to no plugin.
const (
	KindAPIKey    = "api_key"
	KindAdminUser = "admin_user"
)

// Credential names an API key, an admin user, or the password that a plugin stores for a device.
type Credential struct {
	Kind string // KindAPIKey, KindAdminUser or the name of the plugin
	Name string
}

// AskRevoked makes a node catch up with the metadata. The result is the file or variable from which the node would create the
// credential again, or "".
const AskRevoked Query[Credential, string] = "credential.revoked"

// AskCatchUp makes a node catch up with the metadata.
const AskCatchUp Query[struct{}, struct{}] = "access.catch_up"

// ConfirmRevocation warns of the nodes that have not confirmed a revocation, and of the files that will undo it. deleted is zero if a
// credential was only changed.
func (c *Cluster) ConfirmRevocation(ctx context.Context, deleted Credential) {
	limited, cancel := context.WithTimeout(ctx, NodeTimeout)
	defer cancel()
	nodes := c.Nodes()
	sources, errs := OnEach(limited, nodes, func(ctx context.Context, n Node) (string, error) {
		if m, _ := c.Store.MemberRecord(n.ID()); n != c.Local && m.Level < raftstore.SettingsLevel {
			_, err := AskCatchUp.With(struct{}{})(ctx, n)
			return "", err
		}
		return AskRevoked.With(deleted)(ctx, n)
	})
	var pending []string
	for i, n := range nodes {
		if errs[i] != nil && n != c.Local {
			pending = append(pending, n.Name())
		} else if sources[i] != "" {
			Warn(ctx, "node %s will create %.100q again when it or the plugin restarts, unless you remove it from %s", n.Name(), deleted.Name, sources[i])
		}
	}
	if len(pending) > 0 {
		Warn(ctx, "not confirmed by %s; a node applies the change as soon as it receives it from the cluster", strings.Join(pending, ", "))
	}
}

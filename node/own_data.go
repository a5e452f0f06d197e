package node

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cluster"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// reviewDiscovery lets the cluster decide what becomes of a node that ran alone before it got its discovery settings. The
// error [cluster.ErrReset] asks for a new start.
func (n *Node) reviewDiscovery(ctx context.Context) error {
	if n.cluster == nil {
		return nil
	}
	err := n.cluster.ReviewDiscovery(ctx, cluster.LoneOptions{OwnData: n.listOwnData, Isolate: func(reason error) { n.gate.Set(gate.Lone, reason) }})
	if err != nil && ctx.Err() == nil && !errors.Is(err, cluster.ErrReset) {
		return n.data.Unusable(err)
	}
	return err
}

// listOwnData names the kinds of data that this node has stored, apart from what its configuration would create again.
func (n *Node) listOwnData() (kinds []string) {
	add := func(has bool, kind string) {
		if has {
			kinds = append(kinds, kind)
		}
	}
	held := n.engine.GuestStatus()
	retained, _ := n.engine.Retained(0, 1) // $SYS topics come last
	add(held.Sessions > 0, "sessions")
	add(len(retained) > 0 && !strings.HasPrefix(retained[0].Topic, "$SYS/"), "retained messages")
	add(held.Delayed > 0, "delayed messages")
	add(n.hasOwnUsers(), "admin users or passwords")
	add(n.hasOwnAPIKeys(), "API keys")
	add(n.meta.HasSettings() || len(n.meta.View().PluginStates(n.meta.NodeID())) > 0, "MQTT users, bans, rules or runtime configuration")
	return kinds
}

// hasOwnUsers reports whether the admin users differ from the configured default user.
func (n *Node) hasOwnUsers() bool {
	cfg := n.Config()
	users, _ := n.meta.View().Users(0, 2)
	return slices.ContainsFunc(users, func(u raftstore.User) bool {
		hasOwnPassword := u.Hash != raftstore.LockedHash && !u.Check(cfg.Secret(defaultPasswordKey).Reveal())
		return u.Name != cfg.String("dashboard.default_user.login") || u.Role != "" || hasOwnPassword
	})
}

// hasOwnAPIKeys reports whether an API key is not one that the configuration defines, or has been restricted since.
func (n *Node) hasOwnAPIKeys() bool {
	cfg, view := n.Config(), n.meta.View()
	configured, _ := readBootstrapFile(cfg) // after an error, its keys count as the node's own
	configured = append(configured, bootstrapKey{id: cfg.String("management.bootstrap_app.id"), secret: cfg.Secret("management.bootstrap_app.secret").Reveal()})
	apps, _ := view.Applications(0, len(configured)+1)
	return slices.ContainsFunc(apps, func(a raftstore.Application) bool {
		secret, err := view.Secret(a)
		return err != nil || !a.Status || a.Expired != 0 || !slices.Contains(configured, bootstrapKey{a.ID, secret, a.Role})
	})
}

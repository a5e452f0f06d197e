package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/cluster"
	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/internal/longlock"
	"github.com/lacewing-mqtt/lacewing/node/internal/datadir"
	"github.com/lacewing-mqtt/lacewing/node/internal/logging"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// This file handles a node that is outside its cluster: one that has left, was removed, or has lost its data directory.

// saveParting writes datadir.PartingFile. A node must be able to leave with a full disk, so a failure is only logged.
func (n *Node) saveParting() {
	var backup bytes.Buffer
	err := errors.Join(n.deleteParting(), n.meta.BackupAsMember(&backup))
	if err == nil {
		err = atomicfile.WriteFile(n.data.File(datadir.PartingFile), backup.Bytes(), 0o600)
	}
	if err != nil {
		n.log.Warn("cannot save the cluster's users and settings for lacewing ctl cluster standalone", "err", err)
	}
}

func (n *Node) deleteParting() error {
	if err := os.Remove(n.data.File(datadir.PartingFile)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Standalone implements control.Members.
func (m *members) Standalone(ctx context.Context) error {
	if m.cluster == nil {
		return errNoCluster
	}
	n := (*Node)(m)
	ctx = context.WithoutCancel(ctx)
	m.replacement.mu.Lock()
	defer m.replacement.mu.Unlock()
	if n.gate.Has(gate.Expected) {
		return fmt.Errorf("%w: a cluster expects this node; give it another name, or remove it there with lacewing ctl cluster force-leave, and restart it", cluster.ErrRefused)
	}
	err := n.cluster.Standalone(n.saveParting, func() error {
		n.gate.Set(gate.CatchingUp, errApplying)
		return n.adoptParting(ctx)
	})
	if err != nil {
		return err
	}
	if err := n.deleteParting(); err != nil || m.awaitsRestart() {
		return err
	}
	defer n.gate.Set(gate.CatchingUp, nil)
	n.gate.Set(gate.Inheriting, nil)
	return m.afterChange(ctx, nil)
}

// adoptParting gives the node metadata that is no more open than that of its cluster. Without datadir.PartingFile, it denies everything.
func (n *Node) adoptParting(ctx context.Context) error {
	backup, err := os.ReadFile(n.data.File(datadir.PartingFile))
	if errors.Is(err, fs.ErrNotExist) {
		latest, _ := n.meta.View().AccessRules()
		rules := raftstore.AccessVersion{Number: latest.Number + 1, Time: time.Now().UnixNano(), By: "cluster standalone", Rules: 1, Text: []byte("{deny, all}.\n")}
		err = errors.Join(n.meta.SetConfig(ctx, raftstore.Cluster, "mqtt.allow_anonymous", "false"), n.meta.PutAccessRules(ctx, rules))
	} else if err == nil {
		err = n.meta.Restore(bytes.NewReader(backup))
	}
	if err != nil {
		return err
	}
	// Its bridges would take the remote sessions from the cluster.
	return errors.Join(n.meta.SetPluginState(ctx, n.meta.NodeID(), plugins.BridgePlugin, false), n.setJoining(false))
}

// replacement coordinates the automatic join of a node that has lost its data directory with an operator's commands.
type replacement struct {
	mu        longlock.Mutex   // held during a join
	failures  logging.RetryLog // guarded by mu
	hasJoined bool             // guarded by mu
	isNew     bool             // the data directory was created at this start, so its sessions and messages are those of the first moments
}

// replaceMember is called whenever the member at address has found this node in place of a member with the same name. An empty node
// joins, and any other waits.
func (n *Node) replaceMember(address string) {
	if !n.replacement.mu.TryLock() {
		return
	}
	defer n.replacement.mu.Unlock()
	if len(n.cluster.Peers()) > 0 {
		return
	}
	n.gate.Set(gate.Expected, fmt.Errorf("a cluster has a member with this node's name; to take its place, run: lacewing ctl cluster join --force %s", address))
	if n.checkServing() != nil || n.meta.HasSettings() || n.hasOwnUsers() || n.hasOwnAPIKeys() || (!n.replacement.isNew && len(n.listOwnData()) > 0) {
		return
	}
	err := (*members)(n).join(n.backgroundCtx, address, true)
	if n.replacement.hasJoined = err == nil || errors.Is(err, cluster.ErrUnfinished); err != nil {
		n.replacement.failures.Warn(n.log, "cannot replace the member with this node's name yet", err)
	}
}

// reviewDiscovery lets the cluster decide what becomes of a node that ran alone before it got its discovery settings. The
// error [cluster.ErrReset] asks for a new start.
func (n *Node) reviewDiscovery(ctx context.Context) error {
	if n.cluster == nil {
		return nil
	}
	err := n.cluster.ReviewDiscovery(ctx, cluster.DiscoveryOptions{OwnData: n.listOwnData, Isolate: func(reason error) { n.gate.Set(gate.Lone, reason) }})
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

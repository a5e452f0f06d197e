package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// applyMetadata puts the stored access rules, configuration and plugin states into effect. It is the one path for
// a restore, a join and a change on another node. Reconfigure bars the listeners whose access settings change, and they are
// opened again last, when the plugins that protect them are running.
//
// If the metadata has been replaced as a whole, which the caller may also assert with replaced, clients are rejected until
// its configuration is in effect, because any part of the old one may be more permissive.
func (n *Node) applyMetadata(ctx context.Context, replaced bool) (rejected, pluginErr error) {
	n.conf.applying.Lock()
	defer n.conf.applying.Unlock()
	if n.meta.HasLostOwnRows() { // applying that would unload its authentication plugins
		n.gate.Set(gate.Applying, errNoMember)
		return nil, nil
	}
	next := n.meta.Watch(raftstore.Replaced)
	replaced, n.conf.replaced = replaced || isClosed(n.conf.replaced), next
	if replaced {
		n.gate.Set(gate.Applying, errApplying)
	}
	generation := n.meta.View().Generation()
	if replaced && generation != n.conf.generation {
		n.engine.DisconnectClients(ctx, "the users and settings have been replaced")
	}
	n.conf.generation = generation
	n.access.ApplyStored()
	n.plugins.Arrange()
	rejected = n.Reconfigure(ctx)
	pluginErr = n.plugins.Sync(ctx) // an authentication plugin that fails to start rejects all clients itself
	if replaced || !n.isImporting() {
		n.openListeners(replaced)
	}
	if rejected == nil || n.gate.Has(gate.Applying) {
		n.reportRejected(rejected)
	}
	return rejected, pluginErr
}

// reportRejected closes the node because it cannot apply the stored settings, or ends that if err is nil.
func (n *Node) reportRejected(err error) {
	summary := ""
	if err != nil {
		summary = n.Config().Hide(err.Error()) + "; fix the cause, or undo the setting with lacewing ctl config unset"
		err = fmt.Errorf("%w: %s", errApplying, summary)
	}
	n.gate.Set(gate.Applying, err)
	admin.SetAlarm(n.engine.Alarms(), alarm.SettingsRejected.New(summary))
}

// closeIfOutdated closes a node that has rejected stored settings, if they change who gets in.
func (n *Node) closeIfOutdated(rejected error) {
	all := n.layers.authPlugins()
	running, stored := n.Config().Policy(all), controlled{n}.StoredConfig().Policy(all)
	for _, w := range append(running.Weaker(stored), stored.Weaker(running)...) {
		if w.Row.DecidesAccess(nil) || w.Key == config.ACLFileKey || n.plugins.Protects(w.Row.Plugin) {
			n.reportRejected(rejected)
			return
		}
	}
}

// applyReplaced waits until this node has the cluster's latest metadata, and applies it as a replacement.
func (n *Node) applyReplaced(ctx context.Context) error {
	if err := n.awaitSync(ctx); err != nil {
		return err
	}
	return errors.Join(n.applyMetadata(ctx, true))
}

// awaitSync waits until this node has all committed metadata.
func (n *Node) awaitSync(ctx context.Context) error {
	for !n.meta.Sync(ctx) {
		select {
		case <-ctx.Done():
			return admin.NodeDownError(n.name, raftstore.ErrNoLeader)
		case <-time.After(100 * time.Millisecond):
		}
	}
	return nil
}

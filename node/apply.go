package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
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

// storeVersion identifies one state of the metadata tables that the configuration and the plugins depend on. Each
// channel is closed when its table changes after that state.
type storeVersion struct{ config, pluginConfigs, pluginStates <-chan struct{} }

// currentVersion must be called before the tables are read, so that no change is missed in between.
func (n *Node) currentVersion() storeVersion {
	return storeVersion{n.meta.Watch(raftstore.Config), n.meta.Watch(raftstore.PluginConfigs), n.meta.Watch(raftstore.PluginStates)}
}

func (v storeVersion) outdated() bool {
	return isClosed(v.config) || isClosed(v.pluginConfigs) || isClosed(v.pluginStates)
}

// applyProgress records which version of the metadata the node has applied. A change that was made on another node
// can be read from the store before it has been applied here.
type applyProgress struct {
	mu       sync.Mutex
	version  storeVersion
	rejected error         // why the configuration of that version is not in effect, or nil
	advanced chan struct{} // closed when version changes
}

func (p *applyProgress) get() (version storeVersion, advanced <-chan struct{}, rejected error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.version, p.advanced, p.rejected
}

func (p *applyProgress) set(version storeVersion, rejected error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.advanced != nil {
		close(p.advanced)
	}
	p.version, p.rejected, p.advanced = version, rejected, make(chan struct{})
}

// applyStored applies the metadata changes that are newer than previous.
func (n *Node) applyStored(ctx context.Context, previous storeVersion, rejections *rejectionLog) {
	version := n.currentVersion()
	rejected, err := n.applyMetadata(ctx, false)
	rejections.update(rejected)
	if err != nil && isClosed(previous.pluginStates) && ctx.Err() == nil {
		n.log.Error("cannot load or unload plugins to match their stored states", "err", err)
	}
	n.conf.progress.set(version, rejected)
}

// rollbackWait is how long a rejected value may stay in the store before it is logged. It exceeds the time that
// settings.Service.Change waits for all nodes.
const rollbackWait = 15 * time.Second

// rejectionLog logs a stored configuration that this node cannot apply. It waits first, because a request stores its
// value before the nodes try it, and rolls it back if one of them rejects it. That request reports the error to its
// caller, and there is nothing for an operator to fix.
type rejectionLog struct {
	log       *slog.Logger
	onLasting func(error) // if set, it is called with each error that is logged
	pending   *time.Timer
}

// update records the result of the latest attempt to apply the configuration.
func (r *rejectionLog) update(rejected error) {
	if r.pending != nil {
		r.pending.Stop()
	}
	if rejected != nil {
		r.pending = time.AfterFunc(rollbackWait, func() {
			r.log.Error("cannot apply the stored configuration: the previous values stay in effect", "err", rejected)
			if r.onLasting != nil {
				r.onLasting(rejected)
			}
		})
	}
}

// applyWait is how long a read waits for stored changes to be applied.
const applyWait = 400 * time.Millisecond

// awaitApplied waits until the stored configuration and plugin states are in effect. It returns false if that takes
// too long or the configuration was rejected. In that case the node is still using values from before an acknowledged
// change.
func (n *Node) awaitApplied(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, applyWait)
	defer cancel()
	for {
		version, advanced, rejected := n.conf.progress.get()
		if !version.outdated() {
			return rejected == nil
		}
		select {
		case <-advanced:
		case <-ctx.Done():
			return false
		}
	}
}

// reportLostSecrets raises an alarm about the secrets that a wrong seal.key cannot decrypt, until they have been replaced.
func (n *Node) reportLostSecrets(ctx context.Context) {
	names := n.meta.ListLostSecrets()
	if len(names) == 0 {
		return
	}
	n.log.Error("seal.key cannot decrypt the stored secrets", "lost_secrets", names)
	for ; len(names) > 0; names = n.meta.ListLostSecrets() {
		n.engine.Alarms().Update(alarm.MetadataUnrepairable.New(fmt.Sprintf(
			`seal.key cannot decrypt %s, and backups fail. Stop the node, and put the original file back or run "lacewing ctl store repair --metadata-from FILE" `+
				"with a backup. Otherwise delete what is named and create it again.", strings.Join(names, ", "))))
		if !periodic.Sleep(ctx, time.Second) {
			return
		}
	}
	n.engine.Alarms().Clear(alarm.MetadataUnrepairable.ID())
}

// sweepInterval is how often expired bans are deleted. A ban stops applying when it expires, even if it is not deleted.
const sweepInterval = time.Minute

// followMetadata applies changes to the stored configuration and plugin states, from whichever node they come. It also
// periodically retries plugins that failed to start and, on the leader, deletes expired bans and memberships.
func (n *Node) followMetadata(ctx context.Context) {
	var clock cautiousClock
	clock.read(time.Now(), n.now())
	rejections := &rejectionLog{log: n.log, onLasting: n.closeIfOutdated}
	defer rejections.update(nil)
	for sweep := n.engine.Scheduler().Next(sweepInterval); ; {
		applied, _, _ := n.conf.progress.get()
		select {
		case <-ctx.Done():
			return
		case <-applied.config:
			n.applyStored(ctx, applied, rejections)
		case <-applied.pluginConfigs:
			n.applyStored(ctx, applied, rejections)
		case <-applied.pluginStates:
			n.applyStored(ctx, applied, rejections)
		case <-sweep:
			sweep = n.engine.Scheduler().Next(sweepInterval)
			now := clock.read(time.Now(), n.now())
			if err := errors.Join(n.meta.CompleteSettings(ctx), n.plugins.Sync(ctx)); err != nil { // the plugin set has already logged the first failure
				n.log.Debug("retrying plugins failed", "err", err)
			}
			if n.gate.Has(gate.Applying) {
				n.applyStored(ctx, applied, rejections)
			} else if !n.isImporting() {
				n.reviewListeners()
			}
			if n.meta.Leads() {
				if err := n.meta.SweepBans(ctx, now); err != nil && ctx.Err() == nil {
					n.log.Warn("cannot delete expired bans", "err", err)
				}
				if err := n.meta.SweepMemberships(ctx, now); err != nil && ctx.Err() == nil {
					n.log.Warn("cannot delete expired memberships", "err", err)
				}
			}
		}
	}
}

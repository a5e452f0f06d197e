package node

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/raftstore"
)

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

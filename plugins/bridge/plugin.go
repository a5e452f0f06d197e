// Package bridge implements the plugin that forwards messages to and from other MQTT brokers. DESIGN.md explains how a
// bridge avoids losing messages, and how a cluster runs each bridge on exactly one node.
//
// The tests that need a whole node, a cluster or mosquitto are in conformance/features.
package bridge

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/longlock"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/outbox"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

const name = plugins.BridgePlugin

// Prefixes of a bridge's outbox name and of its keys in the replicated records.
const (
	outboxPrefix     = "bridge/"
	leasePrefix      = "bridge/lease/"
	flushedPrefix    = "bridge/flushed/"
	overridePrefix   = "bridge/overrides/"
	inheritedPrefix  = "bridge/inherited/"
	definitionPrefix = "bridge/definition/"
	restoreKey       = "bridge/restored"
)

const (
	reconcileInterval = 100 * time.Millisecond
)

// Descriptor describes the plugin. The EMQ API documents do not list it, because EMQ X 3.0 has bridges built in.
func Descriptor() plugins.Descriptor {
	return plugins.Descriptor{
		Name: name, Description: "Bridges to other MQTT brokers", Default: true, Keys: keys(),
		New:      func() plugins.Plugin { return &plugin{} },
		Unloaded: func(env plugins.Env) plugins.Connecting { return outbox.NewLeftovers(env, plugins.KindBridge) },

		NoAccessControl: true,
	}
}

type plugin struct {
	env    plugins.Env
	stop   func()
	config atomic.Pointer[config.Config]
	list   atomic.Pointer[[]*bridge] // sorted by name, for readers that must not wait for mu

	mu      longlock.Mutex // held while reconciling; guards the fields below and the bridges
	bridges map[string]*bridge
	synced  bool // the local records have caught up with the cluster at least once
	stopped bool
}

// Start implements plugins.Plugin. When it returns, messages are being queued for the bridges.
func (p *plugin) Start(ctx context.Context, env plugins.Env) error {
	p.env, p.bridges = env, map[string]*bridge{}
	p.list.Store(new([]*bridge))
	for _, o := range env.Engine.Outboxes() {
		if name, ours := strings.CutPrefix(o.Name(), outboxPrefix); ours {
			p.bridge(name).restored = true
		}
	}
	if err := p.Configure(ctx, env.Config); err != nil {
		return err
	}
	p.stop = outbox.Go(p.run)
	return nil
}

// Configure implements plugins.Configurer. A bridge whose settings did not change stays connected.
func (p *plugin) Configure(ctx context.Context, cfg *config.Config) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	names := cfg.Instances("bridge.$name.address")
	if before := p.config.Swap(cfg); before != nil {
		changes := config.Diff(before, cfg)
		for _, b := range p.bridges {
			own := func(c config.Change) bool { return strings.HasPrefix(c.Key, "bridge."+b.name+".") }
			isRemoved := b.settings != nil && b.definition == "" && !slices.Contains(names, b.name) // its keys may have had their defaults
			if slices.ContainsFunc(changes, own) || isRemoved {
				b.disconnect()
				b.settings, b.definition = nil, ""
			}
		}
	}
	for _, name := range names {
		if b := p.bridge(name); b.settings == nil {
			b.settings = readSettings(cfg, name)
		}
	}
	p.reconcile(ctx)
	return nil
}

// Stop implements plugins.Plugin. The outboxes keep their filters across a node restart, but lose them when the plugin
// is unloaded.
func (p *plugin) Stop(ctx context.Context) error {
	p.stop()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stopped = true
	active, switched := p.env.Store.View().PluginStates(p.env.Store.NodeID())[name]
	for _, b := range p.bridges {
		b.disconnect()
		b.endOutage()
		b.endNotifications()
		if switched && !active {
			b.updateLease(ctx, outbox.Read(p.env.Store), plan{})
			b.setForwards(nil)
			b.queue.SetOrigins(false, false)
		}
		b.queue.KeepAdopted(nil)
		b.queue.PassOn("")
		b.queue.Close()
	}
	return nil
}

// bridge returns the named bridge, and creates it if necessary. The caller holds mu.
func (p *plugin) bridge(name string) *bridge {
	if p.bridges[name] == nil {
		p.bridges[name] = newBridge(p.env, name)
		p.list.Store(new(slices.SortedFunc(maps.Values(p.bridges), func(a, b *bridge) int {
			return strings.Compare(a.name, b.name)
		})))
		p.env.Engine.Scheduler().Notify()
	}
	return p.bridges[name]
}

func (p *plugin) run(ctx context.Context) {
	for scheduler := p.env.Engine.Scheduler(); ctx.Err() == nil; {
		stored, changed := p.env.Store.Watch(raftstore.Config), scheduler.Changed()
		p.mu.Lock()
		p.reconcile(ctx)
		p.mu.Unlock()
		select {
		case <-ctx.Done():
		case <-stored:
		case <-scheduler.NextAt(periodic.SteadyIf(!p.IsIdle(), periodic.Unused), reconcileInterval, changed):
		}
	}
}

// IsIdle reports whether there is no bridge.
func (p *plugin) IsIdle() bool { return len(*p.list.Load()) == 0 }

// reconcile reconciles every bridge, including those that are configured only on other nodes. The caller holds mu.
func (p *plugin) reconcile(ctx context.Context) {
	for key := range outbox.Read(p.env.Store) {
		for _, prefix := range []string{leasePrefix, definitionPrefix} {
			if name, ours := strings.CutPrefix(key, prefix); ours {
				p.bridge(name)
			}
		}
	}
	p.synced = p.synced || len(p.bridges) > 0 && p.env.Store.Sync(ctx)
	for _, b := range p.bridges {
		b.loadDefinition(p.config.Load())
		b.reconcile(ctx, p.synced)
	}
}

// Health implements plugins.Health.
func (p *plugin) Health() (all []plugins.Outage) {
	for _, b := range *p.list.Load() {
		if c := b.client.Load(); c != nil {
			all = append(all, c.health()...)
			all = append(all, b.queue.RejectionHealth(b.title)...)
		}
		if b.plan.Load().abandoned && b.queue.Info().Len > 0 {
			all = append(all, plugins.Outage{
				What: "definition of " + b.title, Message: b.title + " has queued messages and is not configured", Missing: true,
				Why: errors.New("configure the bridge again, or delete its queued messages"),
			})
		}
		all = append(all, b.queue.DeadLetterHealth(b.title)...)
	}
	return all
}

// Connectors implements plugins.Connecting.
func (p *plugin) Connectors() (all []plugins.Connector) {
	for _, b := range *p.list.Load() {
		if c := b.describe(p.config.Load()); c.State != plugins.StateRemoved || c.Queue+c.DeadLetters > 0 {
			all = append(all, c)
		}
	}
	return all
}

// Steer implements plugins.Connecting.
func (p *plugin) Steer(ctx context.Context, name string, a plugins.Action) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	b := p.bridges[name]
	if b == nil || p.stopped {
		return plugins.ErrNoConnector
	}
	defer p.reconcile(ctx)
	switch a.Verb {
	case plugins.Purge:
		b.log.Warn("bridge queue purged by an operator", "messages", b.purge())
		return nil
	case plugins.DetectVersion:
		return b.forgetVersions(ctx)
	case plugins.Skip:
		if c := b.client.Load(); c != nil {
			return c.skipSuspects(ctx)
		}
		if b.plan.Load().stopped {
			return b.skipFirst()
		}
		return nil
	}
	p.env.Store.Sync(ctx) // without a leader, the write below reports the error
	var o overrides
	outbox.Read(p.env.Store).Get(overridePrefix+name, &o)
	if err := o.add(a); err != nil {
		return err
	}
	if c := b.client.Load(); c != nil && a.Verb == plugins.Start && c.state() == plugins.StateAway {
		b.disconnect() // reconnect now instead of after the backoff
	}
	return outbox.Write(ctx, p.env.Store, overridePrefix+name, o)
}

var (
	_ plugins.Configurer = (*plugin)(nil)
	_ plugins.Health     = (*plugin)(nil)
	_ plugins.Connecting = (*plugin)(nil)
	_ plugins.Bridging   = (*plugin)(nil)
)

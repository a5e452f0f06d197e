package plugins

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/configured"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/internal/sitereport"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Options configures a Set.
type Options struct {
	Node   string
	Engine *engine.Engine
	Store  *raftstore.Store
	Logger *slog.Logger
	// Say logs the plugins' health problems, which an operator must see at any log level. If it is nil, Logger is used.
	Say    *slog.Logger
	States States
	// Lacking receives the sorted, unprefixed names of the plugins that plugins.loaded names and this build lacks. It
	// is called whenever that list changes, and must not call the Set. It may be nil.
	Lacking func(names []string)
	// Sockets returns the listener factory for a plugin. If it is nil, plugins cannot listen.
	Sockets func(plugin string) Sockets
	// Gate becomes [Env.Gate], and is told about plugins that fail to start. It may be nil.
	Gate *gate.Gate
	// Dialer becomes [Env.Dialer]. It may be nil.
	Dialer Dialer
	// Credentials becomes [Env.Credentials]. It may be nil.
	Credentials *configured.Record
	// FileUser becomes [Env.FileUser].
	FileUser func(username string) (raftstore.Credential, bool)
	// CompleteReport becomes [Env.CompleteReport].
	CompleteReport func(ctx context.Context, bridge string, r *sitereport.Report)
}

// States persists which plugins are active on this node. A write is durable when it returns.
type States interface {
	// Active returns the recorded state of a plugin. known is false if the plugin was never loaded or unloaded.
	Active(name string) (active, known bool)
	SetActive(ctx context.Context, name string, active bool) error

	// Loads returns the plugins that operators have loaded anywhere in the cluster, the latest first.
	Loads() []string
	// PutFirst moves a plugin to the front of Loads, unless it is active on another node. activeByDefault is its state
	// on nodes that have no recorded state for it.
	PutFirst(ctx context.Context, name string, activeByDefault bool) error

	// Config returns the node's current configuration, including stored values.
	Config() *config.Config
}

// Set holds the plugins of one node. It is safe for concurrent use. Operations that start or stop plugins run one at a
// time, and each waits for the others until its context ends. List, Running and Config never wait.
type Set struct {
	opt     Options
	order   []string // the start order, as given to NewSet
	entries map[string]*entry

	lifecycle chan struct{} // a lock that can be awaited with a context; serializes starts and stops
	closed    atomic.Bool
	missing   []string // the names last passed to Options.Lacking; guarded by lifecycle

	chain orderState
}

type entry struct {
	Descriptor                         // without Keys, which the configuration has too
	mayHaveRules bool                  // see Set.hasRules
	now          atomic.Pointer[state] // nil if the plugin is inactive; written under Set.lifecycle

	leftover atomic.Pointer[Connecting] // the result of Descriptor.Unloaded, or nil; written under Set.lifecycle

	standIn *standIn // nil unless the plugin is restarting or has failed; guarded by Set.lifecycle
	failed  atomic.Pointer[Outage]
	sockets Sockets // the listeners of the latest instance; guarded by Set.lifecycle
}

// state describes an active plugin.
type state struct {
	plugin Plugin         // nil while it is being restarted
	config *config.Config // the configuration that it runs with
	health *healthWatch   // nil unless the plugin implements Health
}

// running returns the plugin's instance, or nil if it is not running.
func (e *entry) running() Plugin {
	if now := e.now.Load(); now != nil {
		return now.plugin
	}
	return nil
}

// NewSet returns a Set of the given plugins without starting them. It panics if a name is empty, repeated or prefixed.
func NewSet(opt Options, descriptors ...Descriptor) *Set {
	if opt.Say == nil {
		opt.Say = opt.Logger
	}
	if opt.Gate == nil {
		opt.Gate = new(gate.Gate)
	}
	s := &Set{opt: opt, entries: make(map[string]*entry), lifecycle: make(chan struct{}, 1)}
	for _, d := range descriptors {
		if d.Name == "" || d.Name != BareName(d.Name) || s.entries[d.Name] != nil {
			panic("plugins: the name " + strconv.Quote(d.Name) + " is repeated, empty or begins with emq_ or emqx_")
		}
		e := &entry{Descriptor: d, mayHaveRules: slices.ContainsFunc(d.Keys, isRulesKey)}
		e.Keys = nil
		s.entries[d.Name] = e
		s.order = append(s.order, d.Name)
	}
	return s
}

// lock waits until no other plugin is being started or stopped, or until ctx ends.
func (s *Set) lock(ctx context.Context) error {
	select {
	case s.lifecycle <- struct{}{}:
		return nil
	default:
	}
	select {
	case s.lifecycle <- struct{}{}:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("another plugin is being started or stopped: %w", ctx.Err())
	}
}

func (s *Set) unlock() { <-s.lifecycle }

// Start starts the active plugins. Whether a plugin is active depends on its recorded state, then on plugins.loaded,
// then on its default. If one fails, Start stops the others and returns the error, because a broker that runs without
// its authentication plugin would be open to everyone. If the cause may lie in the metadata, which only a running node can
// change, the plugin is marked as failed instead.
func (s *Set) Start(ctx context.Context) error {
	if err := s.lock(ctx); err != nil {
		return err
	}
	defer s.unlock()
	s.applyAuthOrder(s.opt.States.Config())
	s.reportPublicSecrets("", s.opt.States.Config().PublicSecrets(""))
	list := listOf(s.opt.States.Config())
	s.updateMissing(list)
	for _, name := range s.order {
		e := s.entries[name]
		if contradiction := s.describeContradiction(e); contradiction != "" {
			s.opt.Say.Warn("a stored plugin state overrides plugins.loaded", "plugin", name, "detail", contradiction)
		}
		if e.running() != nil {
			continue
		}
		if !s.shouldRun(e, list) {
			s.noteUnloaded(e)
			continue
		}
		if err := s.start(ctx, e, s.opt.States.Config()); err != nil && s.dependsOnMetadata(e) {
			s.markFailed(e, err)
		} else if err != nil {
			return errors.Join(err, s.stopAll(ctx))
		}
	}
	return nil
}

// dependsOnMetadata reports whether a plugin has runtime settings, or runs because of its recorded state. On a single node, a state that
// only repeats the configuration file does not count.
func (s *Set) dependsOnMetadata(e *entry) bool {
	_, isRecorded := s.opt.States.Active(e.Name)
	isClustered := s.opt.Store != nil && len(s.opt.Store.Members()) > 1
	if isRecorded && (isClustered || !s.IsListed(e.Name)) {
		return true
	}
	return slices.ContainsFunc(s.opt.States.Config().Values(), func(v config.Value) bool { return v.Row.Plugin == e.Name && v.Origin >= config.OriginCluster })
}

// checkRunning returns an error if a plugin that checks clients or their messages has failed to start.
func (s *Set) checkRunning() error {
	for _, name := range s.order {
		e := s.entries[name]
		if failed := e.failed.Load(); failed != nil && (e.Essential || !e.NoAccessControl) {
			return e.adviseOn(failed.Why)
		}
	}
	return nil
}

// Sync starts and stops plugins to match the recorded states, which a restored backup or another node may have changed.
// It also retries plugins that failed to start. A [Guard] that refuses to stop keeps running. An error for one plugin
// does not skip the others.
func (s *Set) Sync(ctx context.Context) error {
	if err := s.lock(ctx); err != nil {
		return err
	}
	defer s.unlock()
	if s.closed.Load() {
		return nil
	}
	s.Arrange()
	list := listOf(s.opt.States.Config())
	s.updateMissing(list)
	var errs []error
	for _, name := range s.order {
		e := s.entries[name]
		switch active, p := s.shouldRun(e, list), e.running(); {
		case active && p == nil:
			err := s.start(ctx, e, s.opt.States.Config())
			if err != nil {
				s.markFailed(e, err)
			}
			errs = append(errs, err)
		case !active:
			if g, ok := p.(Guard); ok && g.MayStop(ctx) != nil {
				continue
			}
			errs = append(errs, s.stop(ctx, e))
			s.noteUnloaded(e)
		}
	}
	return errors.Join(errs...)
}

// Close stops the running plugins in reverse start order, without changing their recorded state.
func (s *Set) Close(ctx context.Context) error {
	s.closed.Store(true)
	if err := s.lock(ctx); err != nil {
		return err
	}
	defer s.unlock()
	return s.stopAll(ctx)
}

func (s *Set) stopAll(ctx context.Context) error {
	var errs []error
	for _, name := range slices.Backward(s.order) {
		if err := s.stop(ctx, s.entries[name]); err != nil {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// List returns every plugin of this build, sorted by name.
func (s *Set) List() []Status {
	var asked []string
	if s.opt.Engine != nil {
		asked = s.opt.Engine.AuthOrder()
	}
	rows := make([]Status, 0, len(s.order))
	for _, e := range s.entries {
		row := Status{Name: e.Name, Description: e.Description, Version: e.Version, Inherited: s.isInherited(e.Name)}
		now, failed := e.now.Load(), e.failed.Load()
		switch {
		case failed != nil:
			row.Outages = []Outage{*failed}
		case now != nil:
			row.Active, row.AuthOrder = true, slices.Index(asked, e.Name)+1
			row.Health, row.Outages = now.health != nil, now.health.list()
		}
		rows = append(rows, row)
	}
	slices.SortFunc(rows, func(a, b Status) int { return strings.Compare(a.Name, b.Name) })
	return rows
}

// Running returns the running instance of a plugin, so that the caller can use its own methods.
func (s *Set) Running(name string) (Plugin, bool) {
	if e := s.entries[BareName(name)]; e != nil {
		p := e.running()
		return p, p != nil
	}
	return nil, false
}

// Strict reports whether any running plugin rejects every client that it does not know.
func (s *Set) Strict() bool {
	cfg := s.opt.States.Config()
	skipsPlugins := func(name string) bool { z := cfg.Zone(name); return !z.EnableAuthn || z.AuthPlugins != "" }
	if slices.ContainsFunc(cfg.Zones(), skipsPlugins) {
		return false
	}
	for _, e := range s.entries {
		if p, ok := e.running().(Strict); ok && p.Strict() {
			return true
		}
	}
	return false
}

// Load starts a plugin and records it as active. It returns ErrUnknown, ErrNotInstalled, ErrAlreadyStarted, or an error
// of the plugin or the store. After an error, the plugin's state is unchanged. A plugin that is inherited, or that
// its configured users have loaded, keeps running, and counts as loaded by a command from then on.
func (s *Set) Load(ctx context.Context, name string) error {
	if err := s.lock(ctx); err != nil {
		return err
	}
	defer s.unlock()
	e, err := s.find(name)
	if err != nil {
		return err
	}
	if e.running() != nil && (s.isInherited(e.Name) || s.runsOnlyForItsUsers(e.Name)) {
		return s.opt.States.SetActive(ctx, e.Name, true)
	}
	if e.running() != nil {
		return named(e.Name, ErrAlreadyStarted)
	}
	if err := s.putFirst(ctx, e); err != nil {
		return named(e.Name, err)
	}
	if err := s.start(ctx, e, s.opt.States.Config()); err != nil {
		return err
	}
	if err := s.opt.States.SetActive(ctx, e.Name, true); err != nil {
		return named(e.Name, errors.Join(fmt.Errorf("record the plugin's state: %w", err), s.stop(ctx, e)))
	}
	return nil
}

// Unload records a plugin as inactive and stops it. It returns ErrUnknown, ErrNotInstalled, ErrNotStarted, ErrInUse, or
// an error of the store. If the plugin does not stop cleanly, it is unloaded anyway and its error is returned.
//
// A plugin that plugins.loaded names and this build lacks can be unloaded too, which overrides its entry in that list.
func (s *Set) Unload(ctx context.Context, name string) error {
	if err := s.lock(ctx); err != nil {
		return err
	}
	defer s.unlock()
	e, err := s.findActive(name)
	if err != nil {
		return s.unloadMissing(ctx, name, err)
	}
	if g, ok := e.running().(Guard); ok {
		if err := g.MayStop(ctx); err != nil {
			return named(e.Name, err)
		}
	}
	if err := s.opt.States.SetActive(ctx, e.Name, false); err != nil {
		return named(e.Name, fmt.Errorf("record the plugin's state: %w", err))
	}
	defer s.noteUnloaded(e)
	return s.stop(ctx, e)
}

// noteUnloaded calls Descriptor.Unloaded once for each time that a plugin is not loaded.
func (s *Set) noteUnloaded(e *entry) {
	if e.Unloaded != nil && e.leftover.Load() == nil && s.opt.Engine != nil {
		env := Env{Node: s.opt.Node, Engine: s.opt.Engine, Store: s.opt.Store, Logger: s.opt.Logger.With("plugin", e.Name)}
		e.leftover.Store(new(e.Unloaded(env)))
	}
}

// findActive is like find, but returns ErrNotStarted unless the plugin is running or has failed to start.
func (s *Set) findActive(name string) (*entry, error) {
	e, err := s.find(name)
	if err == nil && e.running() == nil && e.failed.Load() == nil {
		err = named(e.Name, ErrNotStarted)
	}
	return e, err
}

// Reload restarts an active plugin with the node's current configuration.
func (s *Set) Reload(ctx context.Context, name string) error {
	if err := s.lock(ctx); err != nil {
		return err
	}
	defer s.unlock()
	e, err := s.findActive(name)
	if err != nil {
		return err
	}
	cfg := s.opt.States.Config()
	return s.restart(ctx, e, cfg, cfg)
}

// Config returns the keys of a plugin: first those that have a value, then the others. Secrets are masked.
func (s *Set) Config(name string) ([]config.PluginRow, error) {
	e, err := s.find(name)
	if err != nil {
		return nil, err
	}
	return s.opt.States.Config().PluginRows(e.Name), nil
}

// Refresh applies a configuration to the active plugins whose keys it changes. A plugin that rejects it keeps its old
// values, and the other plugins are still updated.
type Refresh func(ctx context.Context, to *config.Config) error

// Reconfigure calls change while no plugin can be loaded, unloaded or configured, so that no plugin misses an update
// that change makes to [States.Config]. The Refresh is valid until change returns.
func (s *Set) Reconfigure(ctx context.Context, change func(Refresh) error) error {
	if err := s.lock(ctx); err != nil {
		return err
	}
	defer s.unlock()
	return change(s.refresh)
}

func (s *Set) refresh(ctx context.Context, to *config.Config) error {
	s.applyAuthOrder(to)
	var errs []error
	seen := make(map[*config.Config]map[string]bool) // caches the comparison, since most plugins share one configuration
	for _, name := range s.order {
		e := s.entries[name]
		now := e.now.Load()
		if now == nil {
			continue
		}
		if seen[now.config] == nil {
			seen[now.config] = changedPlugins(now.config, to)
		}
		if seen[now.config][name] {
			errs = append(errs, s.apply(ctx, e, now.config, to))
		}
	}
	return errors.Join(errs...)
}

// changedPlugins returns the plugins whose keys differ between two configurations.
func changedPlugins(from, to *config.Config) map[string]bool {
	plugins := make(map[string]bool)
	if from == to {
		return plugins
	}
	for _, c := range config.Diff(from, to) {
		if k, _, ok := to.Table().Lookup(c.Key); ok {
			plugins[k.Plugin] = true
		}
	}
	return plugins
}

// find returns the entry of a plugin. The name may have a prefix.
func (s *Set) find(name string) (*entry, error) {
	bare := BareName(name)
	if e := s.entries[bare]; e != nil {
		if s.closed.Load() {
			return nil, named(bare, errors.New("the node is stopping"))
		}
		return e, nil
	}
	if documented[bare] {
		return nil, named(bare, ErrNotInstalled)
	}
	return nil, named(bare, ErrUnknown)
}

// start creates and starts a new instance. Like the methods below, it needs the lifecycle lock.
func (s *Set) start(ctx context.Context, e *entry, cfg *config.Config) error {
	p := e.New()
	e.sockets = s.sockets(e.Name)
	err := p.Start(ctx, Env{
		Node:    s.opt.Node,
		Engine:  s.opt.Engine,
		Store:   s.opt.Store,
		Config:  cfg,
		Logger:  s.opt.Logger.With("plugin", e.Name),
		Sockets: e.sockets,
		Dialer:  s.opt.Dialer,
		Active:  s.IsActive,
		Gate:    s.opt.Gate,

		SourceReceiver: s.sourceReceiver,
		Credentials:    s.opt.Credentials,
		FileUser:       s.opt.FileUser,
		CompleteReport: s.opt.CompleteReport,
	})
	if err != nil {
		err = errors.Join(err, e.sockets.Close(ctx))
		return named(e.Name, fmt.Errorf("start: %w", err))
	}
	now := &state{plugin: p, config: cfg}
	if h, ok := p.(Health); ok {
		now.health = s.watchHealth(e, h)
	}
	e.now.Store(now)
	e.leftover.Store(nil)
	s.reportPublicSecrets(e.Name, cfg.PublicSecrets(e.Name))
	s.clearFailure(e)
	s.updateLogins(ctx)
	return nil
}

// updateLogins tells the engine whether an authentication plugin is active, which includes one that has failed to start. The first one
// disconnects the clients that were admitted only because there was none.
func (s *Set) updateLogins(ctx context.Context) {
	e := s.opt.Engine
	if e == nil || s.closed.Load() {
		return
	}
	has := slices.ContainsFunc(s.order, func(name string) bool { return s.Protects(name) && s.entries[name].now.Load() != nil })
	if has == e.HasLogins() {
		return
	}
	e.SetHasLogins(has)
	if has {
		_ = e.RecheckLogins(context.WithoutCancel(ctx)) // it fails only if its context ends
	}
}

// stop stops the running instance, if any, and marks the plugin inactive. It also clears a failed start.
func (s *Set) stop(ctx context.Context, e *entry) error {
	err := s.stopInstance(ctx, e)
	e.now.Store(nil)
	s.reportPublicSecrets(e.Name, nil)
	s.clearFailure(e)
	s.updateLogins(ctx)
	return err
}

// stopInstance stops the running instance, if any, and leaves the plugin marked active.
func (s *Set) stopInstance(ctx context.Context, e *entry) error {
	now := e.now.Load()
	if now == nil || now.plugin == nil {
		return nil
	}
	e.now.Store(&state{config: now.config})
	err := errors.Join(now.plugin.Stop(ctx), e.sockets.Close(ctx))
	now.health.stop()
	if err != nil {
		return named(e.Name, fmt.Errorf("stop: %w", err))
	}
	return nil
}

// apply changes the configuration of an active plugin. After an error, the plugin runs with the old configuration.
func (s *Set) apply(ctx context.Context, e *entry, from, to *config.Config) error {
	now := e.now.Load()
	c, ok := now.plugin.(Configurer)
	if !ok {
		return s.restart(ctx, e, from, to)
	}
	if err := c.Configure(ctx, to); err != nil {
		return named(e.Name, err)
	}
	e.now.Store(&state{plugin: now.plugin, config: to, health: now.health})
	s.reportPublicSecrets(e.Name, to.PublicSecrets(e.Name))
	return nil
}

// restart stops the instance and starts a new one with the configuration to. If that fails, it falls back to from.
func (s *Set) restart(ctx context.Context, e *entry, from, to *config.Config) error {
	s.installStandIn(e)
	if err := s.stopInstance(ctx, e); err != nil {
		s.opt.Logger.Warn("plugin did not stop cleanly", "plugin", e.Name, "err", err)
	}
	err := s.start(ctx, e, to)
	if err == nil {
		return nil
	}
	if back := s.start(ctx, e, from); back != nil {
		err = errors.Join(err, fmt.Errorf("restart with the previous configuration: %w", back))
		s.markFailed(e, err)
	}
	return err
}

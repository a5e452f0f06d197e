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
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Options are what a Set is made from.
type Options struct {
	Node   string
	Engine *engine.Engine
	Store  *raftstore.Store
	Logger *slog.Logger
	// Say takes the lines about what plugins lack, which an operator needs at any level;
	// nil is Logger.
	Say    *slog.Logger
	States States
	// Lacking is told which plugins plugins.loaded names and this build has not, without
	// prefix, ascending; and again when somebody has taken one off the list by Unload.
	// It must not call the Set. nil is told nothing.
	Lacking func(names []string)
	// Sockets makes the room for the addresses of a plugin; nil: there are none.
	Sockets func(plugin string) Sockets
}

// States is the lasting memory of a Set: which plugins are active on this node
// and how they are configured. Writes return when they would survive a crash.
type States interface {
	// Active returns the recorded state of a plugin; known is false for one that
	// was never switched.
	Active(name string) (active, known bool)
	SetActive(ctx context.Context, name string, active bool) error

	// Store keeps the configuration of a plugin: canonical keys with their text.
	Store(ctx context.Context, name string, set map[string]string) error

	// Loads returns the plugins of the cluster that somebody has loaded, the latest load
	// first.
	Loads() []string
	// PutFirst brings a plugin to the front of Loads, unless it is active on another node.
	// unswitched says what it is on nodes where nobody has switched it.
	PutFirst(ctx context.Context, name string, activeByDefault bool) error

	// Config is the present configuration of the node, stored ones included.
	Config() *config.Config
	// Preview is the configuration as it would be with set stored for a plugin.
	Preview(name string, set map[string]string) (*config.Config, error)
}

// Set holds the plugins of one node. Its methods may be called from any goroutine.
// Starts and stops are done one at a time, and wait for each other as long as their
// context lasts; List, Running and Config wait for nobody.
type Set struct {
	opt     Options
	order   []string // as given to NewSet: the order of starting
	entries map[string]*entry

	lifecycle chan struct{} // holds one: who has put it there starts and stops
	closed    atomic.Bool
	missing   []string // with the turn: what Lacking was told last

	chain orderState
}

type entry struct {
	Descriptor
	now atomic.Pointer[state] // changed with the turn; nil: not active

	standIn *standIn // with the turn; nil: there is none
	failed  atomic.Pointer[Away]
	sockets Sockets // with the turn: addresses of the instance that was started last
}

// state is a plugin that is active.
type state struct {
	plugin Plugin         // nil while it is being restarted
	config *config.Config // that it runs with
	health *healthWatch   // nil: it is no Health
}

// running returns the plugin, nil if it does not run.
func (e *entry) running() Plugin {
	if now := e.now.Load(); now != nil {
		return now.plugin
	}
	return nil
}

// NewSet makes a Set of the given plugins; none is started. It panics on two
// descriptors of one name and on a name that nobody could load.
func NewSet(opt Options, descriptors ...Descriptor) *Set {
	if opt.Say == nil {
		opt.Say = opt.Logger
	}
	s := &Set{opt: opt, entries: make(map[string]*entry), lifecycle: make(chan struct{}, 1)}
	for _, d := range descriptors {
		if d.Name == "" || d.Name != BareName(d.Name) || s.entries[d.Name] != nil {
			panic("plugins: the name " + strconv.Quote(d.Name) + " is repeated, empty or begins with emq_ or emqx_")
		}
		s.entries[d.Name] = &entry{Descriptor: d}
		s.order = append(s.order, d.Name)
	}
	return s
}

// lock waits until no other plugin is being started or stopped.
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

// Start starts every plugin that the stored state, or without one plugins.loaded, or
// without that its default, says is active. The first failure is returned, after what
// had been started is stopped again: a broker without its authentication would be an
// open one.
func (s *Set) Start(ctx context.Context) error {
	if err := s.lock(ctx); err != nil {
		return err
	}
	defer s.unlock()
	s.applyAuthOrder(s.opt.States.Config())
	list := parseLoadedList(s.opt.States.Config().LoadedPlugins())
	s.updateMissing(list)
	for _, name := range s.order {
		e := s.entries[name]
		if !s.shouldRun(e, list) || e.running() != nil {
			continue
		}
		if err := s.start(ctx, e, s.opt.States.Config()); err != nil {
			return errors.Join(err, s.stopAll(ctx))
		}
	}
	return nil
}

// Sync brings the plugins to the recorded states, after those were changed by others:
// a restored backup, another node; and starts those that have failed to. A plugin that
// guards itself stays. Every plugin is tried.
func (s *Set) Sync(ctx context.Context) error {
	if err := s.lock(ctx); err != nil {
		return err
	}
	defer s.unlock()
	if s.closed.Load() {
		return nil
	}
	s.Arrange()
	list := parseLoadedList(s.opt.States.Config().LoadedPlugins())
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
		}
	}
	return errors.Join(errs...)
}

// Close stops the running plugins, last started first, without changing their
// recorded state.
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

// List returns every plugin of this build, ascending by name.
func (s *Set) List() []Status {
	var asked []string
	if s.opt.Engine != nil {
		asked = s.opt.Engine.AuthOrder()
	}
	rows := make([]Status, 0, len(s.order))
	for _, e := range s.entries {
		row := Status{Name: e.Name, V2: e.V2, V3: e.V3}
		now, failed := e.now.Load(), e.failed.Load()
		switch {
		case failed != nil:
			row.Away = []Away{*failed}
		case now != nil:
			row.Active, row.AuthOrder = true, slices.Index(asked, e.Name)+1
			row.Health, row.Away = now.health != nil, now.health.list()
		}
		rows = append(rows, row)
	}
	slices.SortFunc(rows, func(a, b Status) int { return strings.Compare(a.Name, b.Name) })
	return rows
}

// Running returns the running plugin of that name, for calls that a plugin offers
// beyond this package.
func (s *Set) Running(name string) (Plugin, bool) {
	if e := s.entries[BareName(name)]; e != nil {
		p := e.running()
		return p, p != nil
	}
	return nil, false
}

// Strict reports whether a plugin that runs refuses every client that it does not know.
func (s *Set) Strict() bool {
	for _, e := range s.entries {
		if p, ok := e.running().(Strict); ok && p.Strict() {
			return true
		}
	}
	return false
}

// Load starts a plugin and records that it is active. Errors: ErrUnknown,
// ErrNotInstalled, ErrAlreadyStarted, that of the plugin, that of the store; after
// each of them the plugin is as it was.
func (s *Set) Load(ctx context.Context, name string) error {
	if err := s.lock(ctx); err != nil {
		return err
	}
	defer s.unlock()
	e, err := s.find(name)
	if err != nil {
		return err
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
		return named(e.Name, errors.Join(fmt.Errorf("record state: %w", err), s.stop(ctx, e)))
	}
	return nil
}

// Unload records that a plugin is not active and stops it. Errors: ErrUnknown,
// ErrNotInstalled, ErrNotStarted, ErrInUse, that of the store. A plugin that fails
// to stop cleanly is dropped all the same, and its error returned. A plugin that
// plugins.loaded names and this build has not is taken off that list.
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
		return named(e.Name, fmt.Errorf("record state: %w", err))
	}
	return s.stop(ctx, e)
}

// findActive is find for a plugin that runs, or is to and failed; ErrNotStarted for
// any other.
func (s *Set) findActive(name string) (*entry, error) {
	e, err := s.find(name)
	if err == nil && e.running() == nil && e.failed.Load() == nil {
		err = named(e.Name, ErrNotStarted)
	}
	return e, err
}

// Reload stops an active plugin and starts it again with its configuration read
// anew.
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

// Config returns the configuration of a plugin: first the keys that have a value,
// then those that only the table knows. Secrets are stars.
func (s *Set) Config(name string) ([]config.PluginRow, error) {
	e, err := s.find(name)
	if err != nil {
		return nil, err
	}
	return s.opt.States.Config().PluginRows(e.Name), nil
}

// SetConfig replaces the whole configuration of a plugin. The set takes the place
// of what file, environment and flags say; a key left out has its default. An
// active plugin has taken the new values when SetConfig returns; when it refuses
// them it goes on with the old ones and nothing is stored. Errors: ErrUnknown,
// ErrNotInstalled, ErrBadConfig, that of the store.
func (s *Set) SetConfig(ctx context.Context, name string, set map[string]string) error {
	if err := s.lock(ctx); err != nil {
		return err
	}
	defer s.unlock()
	e, err := s.find(name)
	if err != nil {
		return err
	}
	return s.setConfig(ctx, e, set)
}

// setConfig is SetConfig, with the turn.
func (s *Set) setConfig(ctx context.Context, e *entry, set map[string]string) error {
	before := s.opt.States.Config()
	set, err := before.CheckPlugin(e.Name, set)
	if err != nil {
		return named(e.Name, fmt.Errorf("%w: %w", ErrBadConfig, err))
	}
	after, err := s.opt.States.Preview(e.Name, set)
	if err != nil {
		return named(e.Name, fmt.Errorf("%w: %w", ErrBadConfig, err))
	}
	active := e.now.Load() != nil
	if active {
		if err := s.apply(ctx, e, before, after); err != nil {
			return fmt.Errorf("%w: %w", ErrBadConfig, err)
		}
	}
	if err := s.opt.States.Store(ctx, e.Name, set); err != nil {
		err = fmt.Errorf("store configuration: %w", err)
		if active {
			err = errors.Join(err, s.apply(ctx, e, after, before))
		}
		return named(e.Name, err)
	}
	return nil
}

// Refresh brings the active plugins to a configuration: those that run with other
// values of their keys. Every plugin is tried; one that refuses goes on with its
// old values.
type Refresh func(ctx context.Context, to *config.Config) error

// Reconfigure calls change while no plugin is loaded, unloaded or configured, so that
// none misses what change makes of [States.Config]. Its Refresh is valid until it returns.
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
	seen := make(map[*config.Config]map[string]bool) // plugins run with few different ones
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
			if err := s.apply(ctx, e, now.config, to); err != nil {
				errs = append(errs, err)
			}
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

// find returns the entry of a name with or without prefix.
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

// start makes and starts a new instance. It has the turn, as all below.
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
	s.clearFailure(e)
	return nil
}

// stop stops the instance that runs, if any, and ends the wait for one that failed.
func (s *Set) stop(ctx context.Context, e *entry) error {
	err := s.stopInstance(ctx, e)
	e.now.Store(nil)
	s.clearFailure(e)
	return err
}

// stopInstance stops the instance that runs, if any, and leaves the plugin active.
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

// apply brings an active plugin from one configuration to another; on an error it
// runs with the old one.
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
	return nil
}

// restart stops the instance and starts one with the values to; if that fails, one
// with the values from.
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
		err = errors.Join(err, fmt.Errorf("and with the old configuration: %w", back))
		s.markFailed(e, err)
	}
	return err
}

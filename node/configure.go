package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl/accesslist"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/streams"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/internal/longlock"
	"github.com/lacewing-mqtt/lacewing/node/internal/enforce"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/rules"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// configState is the state of the changes of a running node's configuration.
type configState struct {
	load func() (*config.Config, error) // Options.Load
	file string                         // Options.ConfigFile

	started *config.Config // the configuration that the node started with
	// awaitsRestart replaces the loaded configuration at the next start. It is nil unless the last reload was rejected because it needs a
	// restart, and is guarded by the lock that plugins.Set.Reconfigure holds.
	awaitsRestart *config.Config
	pending       atomic.Pointer[map[string]config.Change] // see Node.Pending
	// loadID identifies the last successful start or reload, and is "" until then. It is guarded like awaitsRestart.
	loadID string

	applying longlock.Mutex  // held during applyMetadata
	replaced <-chan struct{} // closed when the metadata is replaced after the last applyMetadata; guarded by applying

	generation uint64 // of the metadata at the last applyMetadata; guarded by applying

	progress applyProgress
	stamps   stamps
}

// loadStoredConfig computes the configuration that the node starts with. If the runtime values make it invalid, the node starts
// without those of the engine and must reject clients, because only a running node can undo them.
func (n *Node) loadStoredConfig() (cfg *config.Config, rejected error) {
	n.conf.replaced = n.meta.Watch(raftstore.Replaced)
	n.conf.generation = n.meta.View().Generation()
	n.conf.progress.set(n.currentVersion(), nil)
	cfg, err := n.layers.withOverrides(n.layers.overrides())
	n.layers.warnOverrides(err)
	if rejected = validateForEngine(cfg); rejected != nil {
		cfg = controlled{n}.ConfigWith(withoutEngineKeys(n.layers.overrides()))
	}
	n.conf.started = cfg
	n.setApplied(cfg)
	n.logging.Configure(cfg)
	for _, notice := range cfg.Notices() {
		n.layers.logNotice(notice)
	}
	n.layers.logOverrides()
	return cfg, rejected
}

// withoutEngineKeys deletes the values that validateForEngine checks. The others may protect the management API.
func withoutEngineKeys(o config.Overrides) config.Overrides {
	isEngineKey := func(key, _ string) bool {
		group, _, _ := strings.Cut(key, ".")
		return slices.Contains([]string{"mqtt", "zone", "broker"}, group)
	}
	maps.DeleteFunc(o.Cluster, isEngineKey)
	maps.DeleteFunc(o.Node, isEngineKey)
	return o
}

// validateForEngine returns an error if values that are each valid do not fit together.
func validateForEngine(cfg *config.Config) error {
	for name, z := range zones(cfg) {
		if err := z.Validate(); err != nil {
			return fmt.Errorf("zone %s: %w", name, err)
		}
	}
	return engineSettings(cfg).Validate()
}

// Config returns the configuration in effect.
func (n *Node) Config() *config.Config { return n.layers.current.Load() }

// LoadedConfig returns the configuration from the start or the last reload, without the replicated layers. Use it as
// Options.Config after [ErrRestart].
func (n *Node) LoadedConfig() *config.Config { return n.layers.base.Load() }

// StoredConfig implements settings.Host.
func (n controlled) StoredConfig() *config.Config { return n.ConfigWith(n.layers.overrides()) }

// ConfigWith implements settings.Host.
func (n controlled) ConfigWith(o config.Overrides) *config.Config {
	cfg, _ := n.layers.withOverrides(o) // Reconfigure logs the invalid values
	return cfg
}

// Reconfigure applies the stored configuration and returns when it is in effect. If a component rejects its new
// values, all components keep the old ones. Listeners only lose access here; applyMetadata opens and updates them.
func (n *Node) Reconfigure(ctx context.Context) error {
	return n.plugins.Reconfigure(ctx, func(refresh plugins.Refresh) error {
		next, err := n.layers.withOverrides(n.layers.overrides())
		n.layers.warnOverrides(err)
		defer n.updatePending()
		return n.apply(ctx, next, refresh)
	})
}

// apply switches the node to the configuration next. The engine's values are validated first, and then the plugins
// are configured, because only they can still reject it. apply must be called within plugins.Set.Reconfigure.
func (n *Node) apply(ctx context.Context, next *config.Config, refresh plugins.Refresh) error {
	old := n.Config()
	changes := config.Diff(old, next)
	newSettings, newZones := engineSettings(next), zones(next)
	// The zones are compared too, because setting a key such as max_inflight has an effect even if its value is the default.
	if len(changes) == 0 && reflect.DeepEqual(zones(old), newZones) {
		n.setApplied(next)
		return nil
	}
	if err := validateForEngine(next); err != nil {
		return fmt.Errorf("apply configuration: %w", err)
	}
	if err := streams.CheckReload(old, next, n.meta.View()); err != nil {
		return fmt.Errorf("apply configuration: %w", err)
	}
	aclChanged := old.Path(config.ACLFileKey) != next.Path(config.ACLFileKey)
	var restoreRules func()
	if aclChanged {
		var err error
		if restoreRules, err = n.access.SwitchFile(next.Path(config.ACLFileKey)); err != nil {
			return fmt.Errorf("apply configuration: %w", err)
		}
	}
	if err := refresh(ctx, next); err != nil {
		err = fmt.Errorf("apply configuration: %w", err)
		if aclChanged {
			restoreRules()
		}
		return errors.Join(err, refresh(ctx, old))
	}
	if changesListeners(changes) {
		resume := n.listeners.Withdraw(n.backgroundCtx, next) // a caller that gives up must leave no client behind
		defer resume()
	}
	if err := errors.Join(n.engine.Configure(newSettings), n.engine.SetGroupStrategies(groupStrategies(next))); err != nil {
		return fmt.Errorf("apply configuration: %w", err)
	}
	for name, z := range newZones {
		if err := n.engine.SetZone(name, z); err != nil {
			return fmt.Errorf("apply configuration: zone %s: %w", name, err)
		}
	}
	n.setApplied(next)
	n.logging.Configure(next)
	n.monitor.Configure(next)
	if n.mgmt.services != nil { // otherwise it reads the configuration when it is created
		n.mgmt.services.Events.Configure()
		n.mgmt.services.Streams.Reconfigured()
	}
	n.access.Revise()
	if aclChanged {
		n.engine.CleanACLAll()
		n.access.LogRules()
	}
	n.listeners.Configure(next)
	n.engine.Scheduler().Notify()
	if slices.ContainsFunc(sortedKeys(newZones), func(name string) bool { return next.Zone(name).Anonymous < old.Zone(name).Anonymous }) {
		_ = n.engine.RecheckLogins(n.backgroundCtx) // it fails only when the node stops
	}
	for _, c := range changes {
		n.log.Info("configuration changed", "key", c.Key, "old", c.Old, "new", c.New)
	}
	return nil
}

// setApplied records that all components have the configuration cfg.
func (n *Node) setApplied(cfg *config.Config) {
	n.layers.current.Store(cfg)
	if n.cluster != nil {
		n.cluster.Reconfigured()
	}
}

// ReloadConfig reloads the configuration file. If the file is invalid, or a key has changed that needs a restart,
// it returns an error and changes nothing. The other changes of a mosquitto.conf apply in spite of such a key, because they may
// withdraw a user.
func (n *Node) ReloadConfig(ctx context.Context) error {
	if n.conf.load == nil {
		return errors.New("the node was started without a configuration file")
	}
	defer func() { n.logging.Reopen(n.LoadedConfig()) }() // also after an error, because the file may have been rotated
	var before *config.Config
	isLoaded := false // even after an error, which may concern only the schemas
	err := n.plugins.Reconfigure(ctx, func(refresh plugins.Refresh) error {
		previous := n.conf.loadID
		before = n.LoadedConfig()
		err := n.reloadConfig(ctx, refresh)
		isLoaded = n.conf.loadID != previous
		return err
	})
	if isLoaded {
		n.takeover.importAfterReload(ctx)
		err = errors.Join(err, n.createDefaultUsers(ctx), n.plugins.Sync(ctx)) // a new user may load its plugin
		err = errors.Join(err, n.takeover.applyPasswordFile(ctx, before))
		if n.Config().Mosquitto() != nil {
			err = errors.Join(err, n.access.RecheckSubscriptions(ctx))
		}
	}
	return err
}

func (n *Node) reloadConfig(ctx context.Context, refresh plugins.Refresh) error {
	base, err := n.conf.load()
	if n.reportReload("configuration", err) != nil {
		return fmt.Errorf("reload the configuration: %w", err)
	}
	next, err := n.layers.layered(base, n.layers.overrides())
	n.layers.warnOverrides(err)
	if err := n.layers.findLoss(n.data, base); err != nil {
		return n.reportReload("configuration", fmt.Errorf("nothing was changed, because %w", err))
	}
	var needRestart []string
	was, is := accesslist.StyleOf(n.LoadedConfig()), accesslist.StyleOf(base)
	is.NoDollar = was.NoDollar // it can change at runtime
	if was != is || base.Translation().Applies() != n.LoadedConfig().Translation().Applies() {
		needRestart = append(needRestart, "the translation of EMQX 5's settings, or the order of its sources of rules")
	}
	for _, c := range config.Diff(n.Config(), next) {
		if k, _, ok := n.Config().Table().Lookup(c.Key); ok && !c.Hot && k.Plugin == "" {
			needRestart = append(needRestart, c.Key)
		}
	}
	defer n.updatePending()
	n.conf.awaitsRestart = nil
	if len(needRestart) > 0 {
		n.conf.awaitsRestart = base
		if base.Mosquitto() == nil {
			return fmt.Errorf("a restart is needed for %s; nothing was changed", strings.Join(needRestart, ", "))
		}
		n.logging.Always.Warn("some changes need a restart", "node", n.name, "keys", strings.Join(needRestart, ", "))
		admin.Warn(ctx, "a restart is needed for %s", strings.Join(needRestart, ", "))
		base = base.WithValuesOf(n.LoadedConfig(), needRestart)
		next, _ = n.layers.layered(base, n.layers.overrides()) // the invalid values were logged above
	}
	if err := n.reportReload("configuration", n.applyReloaded(ctx, next, refresh)); err != nil {
		return err
	}
	old := n.layers.base.Swap(base)
	previous := append(old.Notices(), n.plugins.ListIgnoredKeys(old)...)
	for _, notice := range append(base.Notices(), n.plugins.ListIgnoredKeys(base)...) {
		if !slices.Contains(previous, notice) {
			n.layers.logNotice(notice)
			admin.Warn(ctx, "%s", notice)
		}
	}
	n.layers.logOverrides()
	n.confirmLoad()
	if base.Mosquitto() != nil { // each change of its rules is a new file
		n.takeover.removeTranslatedFiles()
	}
	if e := rules.Of(n.plugins); e != nil { // a file can change while its key does not
		return n.reportReload("schemas", e.ReloadSchemas(ctx, next))
	}
	return nil
}

// Reload reloads the named parts: "acl", "certificates" and "configuration", or without names the first two. It returns
// the parts that it reloaded. The others are unchanged, and the error says why.
//
// On a node that has no ACL file, requesting only "acl" is an error. Together with other parts it is omitted from the
// result, so that a certificate renewal hook succeeds on such a node.
func (n *Node) Reload(ctx context.Context, what ...string) ([]string, error) {
	if len(what) == 0 {
		what = []string{"acl", "certificates"}
		if n.Config().Mosquitto() != nil { // that includes the rules and the users
			what[0] = "configuration"
		}
	}
	if len(what) > 1 && !slices.Contains(what, "configuration") && n.Config().Mosquitto() == nil && n.EditedConfigFile() != "" { // "systemctl reload" is expected to reload everything
		n.log.Warn("the configuration file has changed and was not reloaded: run lacewing ctl reload configuration, or restart the node", "file", n.conf.file)
	}
	defer n.engine.Scheduler().Notify()
	var reloaded []string
	var errs []error
	for _, w := range what {
		var err error
		switch w {
		case "acl":
			if err = n.ReloadACL(ctx); errors.Is(err, enforce.ErrNoFile) && len(what) > 1 {
				continue
			}
		case "certificates":
			err = n.ReloadCertificates()
			n.warnOfExpiredCertificates(ctx)
		case "configuration":
			err = n.ReloadConfig(ctx)
		default:
			err = fmt.Errorf("cannot reload %q: expected acl, certificates or configuration", w)
		}
		if err != nil {
			errs = append(errs, err)
			continue
		}
		reloaded = append(reloaded, w)
	}
	if n.gate.Has(gate.PluginFailed) || n.gate.Has(gate.Applying) { // a file that was missing may exist now
		errs = append(errs, errors.Join(n.applyMetadata(ctx, false)))
	}
	return reloaded, errors.Join(errs...)
}

package node

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// Config returns the configuration in effect.
func (n *Node) Config() *config.Config { return n.cfg.Load() }

// overrides reads the replicated layers of the configuration.
func (n *Node) overrides() config.Overrides {
	v := n.meta.View()
	o := config.Overrides{
		Cluster: v.Config(""),
		Plugin:  make(map[string]string),
		Node:    v.Config(n.meta.NodeID()),
	}
	for name, pairs := range v.PluginConfigs(n.meta.NodeID()) {
		o.Replaced = append(o.Replaced, name)
		for _, p := range pairs {
			o.Plugin[p.Key] = p.Value
		}
	}
	slices.Sort(o.Replaced)
	return o
}

// withOverrides puts the replicated layers over what was read at the start or at
// the last reload.
func (n *Node) withOverrides(o config.Overrides) (*config.Config, error) {
	return n.layered(n.base.Load(), o)
}

// warnOverrides tells the operator about stored values that do not hold any more.
func (n *Node) warnOverrides(err error) {
	if err != nil {
		n.log.Warn("stored configuration values are left out", "err", strings.ReplaceAll(err.Error(), "\n", "; "))
	}
}

// Reconfigure puts the stored configuration into effect and returns when it is. When
// a part of the node refuses its new values, all parts keep the old ones.
func (n *Node) Reconfigure(ctx context.Context) error {
	return n.plugins.Reconfigure(ctx, func(refresh plugins.Refresh) error {
		next, err := n.withOverrides(n.overrides())
		n.warnOverrides(err)
		return n.apply(ctx, next, refresh)
	})
}

// apply brings the node from the configuration in effect to another. The plugins
// come first, as only they can refuse; what the engine takes is checked before.
// Called with the plugins' turn.
func (n *Node) apply(ctx context.Context, next *config.Config, refresh plugins.Refresh) error {
	old, shown := n.applied, n.Config()
	changes := config.Diff(shown, next)
	newSettings, newZones := settings(next), zones(next)
	// That a value was set can mean something even where it is that of the default:
	// mqueue_type.
	if len(changes) == 0 && old == shown && reflect.DeepEqual(zones(old), newZones) {
		n.inEffect(next)
		return nil
	}
	if err := newSettings.Validate(); err != nil {
		return fmt.Errorf("apply configuration: %w", err)
	}
	for name, z := range newZones {
		if err := z.Validate(); err != nil {
			return fmt.Errorf("apply configuration: zone %s: %w", name, err)
		}
	}
	aclChanged := old.Path(aclKey) != next.Path(aclKey)
	var oldRules *ruleSet
	if aclChanged {
		var err error
		if oldRules, err = n.acl.load(next.Path(aclKey)); err != nil {
			return fmt.Errorf("apply configuration: %w", err)
		}
	}
	if err := refresh(ctx, next); err != nil {
		err = fmt.Errorf("apply configuration: %w", err)
		if aclChanged {
			n.acl.current.Store(oldRules)
		}
		return errors.Join(err, refresh(ctx, shown))
	}
	if err := n.engine.Configure(newSettings); err != nil {
		return fmt.Errorf("apply configuration: %w", err)
	}
	for name, z := range newZones {
		if err := n.engine.SetZone(name, z); err != nil {
			return fmt.Errorf("apply configuration: zone %s: %w", name, err)
		}
	}
	n.inEffect(next)
	n.logging.configure(next)
	n.monitor.configure(next)
	if n.diagnosis != nil { // else it reads the configuration when it is made
		n.diagnosis.Configure()
	}
	if aclChanged {
		n.engine.CleanACLAll()
		n.logACL()
	}
	n.configureWebSocket(next)
	for _, c := range changes {
		n.log.Info("configuration changed", "key", c.Key, "old", c.Old, "new", c.New)
	}
	return nil
}

// inEffect notes the configuration that all parts of the node have.
func (n *Node) inEffect(cfg *config.Config) {
	n.applied = cfg
	n.cfg.Store(cfg)
}

// ReloadConfig reads the configuration file again. A change of keys that take effect
// at the next start only, or a file that is not good, refuses all of it.
func (n *Node) ReloadConfig(ctx context.Context) error {
	if n.load == nil {
		return errors.New("the node was started without a configuration file")
	}
	return n.plugins.Reconfigure(ctx, func(refresh plugins.Refresh) error { return n.reloadConfig(ctx, refresh) })
}

func (n *Node) reloadConfig(ctx context.Context, refresh plugins.Refresh) error {
	base, err := n.load()
	if err != nil {
		return fmt.Errorf("read configuration again: %w", err)
	}
	if n.documented {
		base = base.WithoutGuess()
	}
	next, err := n.layered(base, n.overrides())
	n.warnOverrides(err)
	var cold []string
	for _, c := range config.Diff(n.Config(), next) {
		if k, _, ok := n.table.Lookup(c.Key); ok && !c.Hot && k.Plugin == "" {
			cold = append(cold, c.Key)
		}
	}
	if len(cold) > 0 {
		return fmt.Errorf("a restart is needed for %s; nothing was changed", strings.Join(cold, ", "))
	}
	if err := n.apply(ctx, next, refresh); err != nil {
		return err
	}
	previous := n.base.Swap(base).Notices()
	for _, notice := range base.Notices() {
		if !slices.Contains(previous, notice) {
			n.logging.always.Warn(notice, "node", n.name)
		}
	}
	return nil
}

// Reload reloads the named parts: "acl", "certificates" and "configuration", or without names the first two. It returns
// the parts that it reloaded. The others are unchanged, and the error says why.
//
// On a node that has no ACL file, asking for "acl" alone is an error. Beside other parts it is only left out of the
// result, so that a certificate renewal hook succeeds on such a node.
func (n *Node) Reload(ctx context.Context, what ...string) ([]string, error) {
	if len(what) == 0 {
		what = []string{"acl", "certificates"}
	}
	var read []string
	var errs []error
	for _, w := range what {
		var err error
		switch w {
		case "acl":
			if err = n.ReloadACL(ctx); errors.Is(err, errNoACLFile) && len(what) > 1 {
				continue
			}
		case "certificates":
			err = n.ReloadCertificates()
		case "configuration":
			err = n.ReloadConfig(ctx)
		default:
			err = fmt.Errorf("%q is none of acl, certificates, configuration", w)
		}
		if err != nil {
			errs = append(errs, err)
			continue
		}
		read = append(read, w)
	}
	return read, errors.Join(errs...)
}

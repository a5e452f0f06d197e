package node

import (
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl/admin/imports"
	"github.com/lacewing-mqtt/lacewing/impl/admin/settings"
	"github.com/lacewing-mqtt/lacewing/node/internal/datadir"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// configLayers combines the configuration that a node has loaded with what its metadata adds. It needs no running component, so a start
// and a check share it. config_lost.go and upgrade.go have its checks.
type configLayers struct {
	node        string // node.name
	data        datadir.Dir
	log, always *slog.Logger         // always ignores the log level
	plugins     []plugins.Descriptor // all of this build; never changed
	meta        *raftstore.Store     // nil until the metadata is open

	base    atomic.Pointer[config.Config] // from the file, the environment and flags
	current atomic.Pointer[config.Config] // base with the replicated layers; the configuration in effect
}

// setLoaded puts a configuration into effect before the replicated layers apply.
func (c *configLayers) setLoaded(base *config.Config) {
	c.base.Store(base)
	c.current.Store(base)
}

// overrides reads the replicated layers of the configuration.
func (c *configLayers) overrides() config.Overrides {
	return settings.StoredOverrides(c.meta.View(), c.meta.NodeID())
}

// withOverrides applies the replicated layers to the configuration that was loaded at the start or the last reload.
func (c *configLayers) withOverrides(o config.Overrides) (*config.Config, error) {
	return c.layered(c.base.Load(), o)
}

// layered returns the configuration that base, the replicated layers o and the imported settings make together.
func (c *configLayers) layered(base *config.Config, o config.Overrides) (*config.Config, error) {
	setup, err1 := c.meta.Setup()
	cfg, err2 := imports.Layer(base, o, setup, c.data.Path)
	return cfg, errors.Join(err1, err2)
}

func (c *configLayers) ownConfig() imports.OwnConfig {
	return imports.NewOwnConfig(c.base.Load(), c.overrides())
}

// authPlugins returns the authentication plugins of this build, sorted.
func (c *configLayers) authPlugins() (names []string) {
	for _, d := range c.plugins {
		if !d.NoAccessControl {
			names = append(names, d.Name)
		}
	}
	slices.Sort(names)
	return names
}

// runtimeOf returns what the metadata adds to the loaded configuration base.
func (c *configLayers) runtimeOf(base *config.Config) config.Runtime {
	r := config.Runtime{Overrides: c.overrides()}
	_, r.HasClusterRules = c.meta.View().AccessRules()
	for _, t := range c.meta.View().Tenants() {
		r.TenantZones = append(r.TenantZones, t.Zone)
	}
	for _, d := range c.plugins {
		// A stored state takes precedence over the list of plugins in the configuration.
		switch isLoaded, isStored := storedPluginState(c.meta, d.Name); {
		case isLoaded, !isStored && d.IsListedIn(base):
			r.Running = append(r.Running, d.Name)
		case isStored:
			r.Unloaded = append(r.Unloaded, d.Name)
		}
	}
	return r
}

// hasConfiguredLogins reports whether an authentication plugin runs because of the node's own configuration.
func (c *configLayers) hasConfiguredLogins() bool {
	return slices.ContainsFunc(c.plugins, func(d plugins.Descriptor) bool {
		isLoaded, isStored := storedPluginState(c.meta, d.Name)
		return !d.NoAccessControl && d.IsListedIn(c.base.Load()) && (isLoaded || !isStored)
	})
}

// warnOverrides logs stored values that are no longer valid.
func (c *configLayers) warnOverrides(err error) {
	if err != nil {
		c.log.Warn("ignoring invalid stored configuration values", "err", strings.ReplaceAll(err.Error(), "\n", "; "))
	}
}

// logOverrides reports each runtime value that overrides a different value in the file, regardless of the log level.
func (c *configLayers) logOverrides() {
	for _, o := range c.ownConfig().Overrides() {
		if o.Conflict {
			c.always.Warn("a runtime value overrides the configuration file", "node", c.node, "key", o.Key, "value", o.Value,
				"ignored", o.FileValue, "source", o.FileSource, "undo", "lacewing ctl config unset "+o.Key)
		}
	}
}

// logNotice reports a setting that does not have the effect its author intended, regardless of the log level.
func (c *configLayers) logNotice(notice string) {
	c.always.Warn("check the configuration", "node", c.node, "detail", notice)
}

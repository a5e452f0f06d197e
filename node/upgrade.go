package node

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/node/internal/datadir"
	"github.com/lacewing-mqtt/lacewing/node/internal/enforce"
	"github.com/lacewing-mqtt/lacewing/node/internal/upgrade"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/luahook"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// WithDirectorySettings returns cfg with the settings that an upgrade has stored in a data directory, or is about to store there.
// hasEMQX5Input is [config.Translation.HasUndecidedInput].
func WithDirectorySettings(cfg *config.Config, dir string, hasEMQX5Input bool) *config.Config {
	settings := upgrade.Directory{Path: dir, Config: cfg, HasEMQX5Input: hasEMQX5Input}.Settings()
	return cfg.WithFallbacks(settings, filepath.Join(dir, datadir.UpgradeFile))
}

// directoryOf returns the data directory of a loaded configuration.
func directoryOf(cfg *config.Config) upgrade.Directory {
	return upgrade.Directory{Path: cfg.String("node.data_dir"), Config: cfg, HasEMQX5Input: cfg.Translation().HasUndecidedInput}
}

// convertMetadata runs the upgrade steps that need a leader.
func (c *configLayers) convertMetadata(ctx context.Context) error {
	return (&upgrade.Metadata{Store: c.meta, Config: c.current.Load(), Overrides: c.overrides(), Log: c.always.With("node", c.node)}).Convert(ctx)
}

// accessOf returns what decides about clients with the loaded configuration base. It ignores rules that cannot be read, because the
// node reports those itself and serves no client with them.
func (c *configLayers) accessOf(base *config.Config) upgrade.Access {
	runtime, view := c.runtimeOf(base), c.meta.View()
	a := upgrade.Access{Directory: directoryOf(base), Stored: view}
	a.Config, _ = c.layered(base, runtime.Overrides)
	a.Plugins = slices.DeleteFunc(c.authPlugins(), func(name string) bool { return !slices.Contains(runtime.Running, name) })
	a.RunsScripts = slices.Contains(runtime.Running, luahook.Name)
	if latest, inUse := view.AccessRules(); inUse {
		a.Rules, _ = acl.Parse("cluster rules", bytes.NewReader(latest.Text))
	} else if set, err := enforce.ReadFile(a.Config.Path(config.ACLFileKey)); err == nil && set.File != "" {
		a.Rules = set.Rules
	}
	view.EachAccessList(0, func(l *raftstore.AccessList) bool {
		a.HasAllowList = l.Confines()
		return !a.HasAllowList
	})
	return a
}

// withKeptSettings returns base with the settings that preserve the results of an earlier release, and those settings.
func (c *configLayers) withKeptSettings(base *config.Config) (*config.Config, map[string]string) {
	dir := directoryOf(base)
	source, kept := filepath.Join(dir.Path, datadir.UpgradeFile), dir.DormantUsers()
	access := c.accessOf(base.WithFallbacks(kept, source)) // dormant users decide which plugins run
	for _, plugin := range access.Plugins {
		if slices.Contains(config.UserPlugins(), plugin) { // a command has loaded it, so its users have been in effect
			delete(kept, config.DormantUsersKey(plugin))
		}
	}
	maps.Copy(kept, access.KeptSettings())
	return base.WithFallbacks(kept, source), kept
}

// keepEarlierResults puts the settings of withKeptSettings into effect, and returns the function that persists them. That has to wait until
// the start can no longer be refused, because the earlier release does not know them.
func (c *configLayers) keepEarlierResults() (persist func() error) {
	base, kept := c.withKeptSettings(c.base.Load())
	if len(kept) == 0 {
		return func() error { return nil }
	}
	c.setLoaded(base)
	return func() error {
		for _, key := range sortedKeys(kept) {
			c.always.Warn("the upgrade has stored a setting that keeps the earlier behavior", "node", c.node, "key", key, "value", kept[key],
				"advice", "set the value that you want in the configuration")
		}
		maps.Copy(kept, directoryOf(base).Settings())
		return upgrade.StoreSettings(c.data.Path, kept)
	}
}

// checkUpgrade prevents a first start after an upgrade that would drop messages, and logs which clients may be refused. It runs before
// the store opens.
func (c *configLayers) checkUpgrade(ctx context.Context) error {
	a := c.accessOf(c.base.Load())
	if a.Check() != nil && c.meta.Sync(ctx) { // a command may have made the choice while the node was down
		a = c.accessOf(c.base.Load())
	}
	if err := a.Check(); err != nil {
		return asUpgradeChoice(err)
	}
	for _, advice := range a.Advice() {
		c.always.Warn("the upgrade has changed a default", "node", c.node, "detail", advice)
	}
	return nil
}

// asUpgradeChoice gives an exit code to the result of [upgrade.Access.Check], which may be nil.
func asUpgradeChoice(err error) error {
	if err == nil {
		return nil
	}
	return &StartError{What: "the upgrade needs your choice", Err: err, Code: ExitConfig}
}

// markOpenedDirectory marks the directory, after it has stored the settings that upgrade steps have derived from the absence or the content
// of that mark.
func (n *Node) markOpenedDirectory(settings map[string]string) error {
	err := upgrade.StoreSettings(n.data.Path, settings)
	if err == nil {
		err = n.data.MarkOpened()
	}
	if err != nil {
		return n.data.Unusable(err)
	}
	return nil
}

// listUpgradeSettings returns the settings that an upgrade has stored, except for those that the configuration has replaced.
func (c *configLayers) listUpgradeSettings() map[string]string {
	base := c.base.Load()
	stored, kept := directoryOf(base).Settings(), map[string]string{}
	for _, v := range base.KeptValues() {
		if value, ok := stored[v.Key]; ok {
			kept[v.Key] = value
		}
	}
	return kept
}

// addUpgradeSettings adds the result of listUpgradeSettings from a backup to the settings of the data directory. The settings of plugins
// take effect together with the restored metadata. The others decide how the configuration is read, so they need a restart.
func (n *Node) addUpgradeSettings(ctx context.Context, restored map[string]string) (notes []string, err error) {
	if len(restored) == 0 {
		return nil, nil
	}
	err = n.plugins.Reconfigure(ctx, func(plugins.Refresh) error { // its lock keeps a reload from replacing base meanwhile
		base := n.LoadedConfig()
		own, all := directoryOf(base).Settings(), maps.Clone(restored)
		maps.Copy(all, own)
		if err := upgrade.StoreSettings(n.data.Path, all); err != nil {
			return n.data.Unusable(err)
		}
		source, ofPlugins := filepath.Join(n.data.Path, datadir.UpgradeFile), map[string]string{}
		for _, v := range base.WithFallbacks(all, source).KeptValues() {
			if _, isOwn := own[v.Key]; isOwn {
				continue
			}
			note := fmt.Sprintf("the restore has set %s = %s on node %s, because an upgrade had stored that setting on the original node", v.Key, v.Text, n.name)
			if v.Row.Plugin == "" {
				note += "; restart the node before clients use it"
			} else {
				ofPlugins[v.Key] = all[v.Key]
			}
			notes = append(notes, note)
		}
		n.layers.base.Store(base.WithFallbacks(ofPlugins, source))
		return nil
	})
	return notes, err
}

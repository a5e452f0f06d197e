package node

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"

	"github.com/lacewing-mqtt/lacewing/node/internal/datadir"
	"github.com/lacewing-mqtt/lacewing/node/internal/upgrade"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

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

package node

import (
	"context"
	"path/filepath"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/node/internal/upgrade"
)

// WithDirectorySettings returns cfg with the settings that an upgrade has stored in a data directory, or is about to store there.
// hasEMQX5Input is [config.Translation.HasUndecidedInput].
func WithDirectorySettings(cfg *config.Config, dir string, hasEMQX5Input bool) *config.Config {
	settings := upgrade.Directory{Path: dir, Config: cfg, HasEMQX5Input: hasEMQX5Input}.Settings()
	return cfg.WithFallbacks(settings, filepath.Join(dir, upgrade.SettingsFile))
}

// directoryOf returns the data directory of a loaded configuration.
func directoryOf(cfg *config.Config) upgrade.Directory {
	return upgrade.Directory{Path: cfg.String("node.data_dir"), Config: cfg, HasEMQX5Input: cfg.Translation().HasUndecidedInput}
}

// convertMetadata runs the upgrade steps that need a leader.
func (n *Node) convertMetadata(ctx context.Context) error {
	return (&upgrade.Metadata{Store: n.meta, Config: n.Config(), Overrides: n.overrides(), Log: n.logging.always.With("node", n.name)}).Convert(ctx)
}

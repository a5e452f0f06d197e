package backup

import (
	"context"
	"fmt"
	"slices"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// The settings that an upgrade has stored decide who gets in, but are in each node's data directory. A full backup has them in the note
// with the node's files. A metadata backup starts no job, so it uses these queries.
const (
	askUpgradeSettings admin.Query[struct{}, map[string]string] = "upgrade_settings.list"
	addUpgradeSettings admin.Query[map[string]string, []string] = "upgrade_settings.add" // the result has the notes
)

func (s *Service) answerUpgradeSettings(q admin.Queries) {
	askUpgradeSettings.Answer(q, func(context.Context, struct{}) (map[string]string, error) { return s.o.UpgradeSettings(), nil })
	addUpgradeSettings.Answer(q, s.o.RestoreUpgradeSettings)
}

// collectUpgradeSettings returns the settings of the nodes that respond, and warns of the others.
func (s *Service) collectUpgradeSettings(ctx context.Context) raftstore.UpgradeSettings {
	limited, cancel := context.WithTimeout(ctx, admin.NodeTimeout)
	defer cancel()
	nodes, all := s.o.Cluster.Nodes(), raftstore.UpgradeSettings{}
	settings, errs := admin.OnEach(limited, nodes, askUpgradeSettings.With(struct{}{}))
	for i, n := range nodes {
		if errs[i] == nil {
			all[n.ID()] = settings[i]
		} else {
			admin.Warn(ctx, "node %s does not respond, so the backup lacks any settings that an upgrade has stored on it", n.Name())
		}
	}
	return all
}

// giveUpgradeSettings gives the members their settings before the metadata is restored, so that no node ever applies that metadata
// without them. hasAdded reports whether a node may have changed.
func (s *Service) giveUpgradeSettings(ctx context.Context, heirs []raftstore.Heir) (hasAdded bool, err error) {
	byID := map[string]raftstore.Heir{}
	for _, h := range heirs {
		byID[h.ID] = h
	}
	nodes := s.o.Cluster.Nodes()
	receivers := slices.DeleteFunc(slices.Clone(nodes), func(n admin.Node) bool { return len(byID[n.ID()].Settings) == 0 })
	_, errs := admin.OnEach(ctx, receivers, askUpgradeSettings.With(struct{}{}))
	var ready []admin.Node
	for i, n := range receivers {
		if errs[i] == nil {
			ready = append(ready, n)
		} else if !byID[n.ID()].IsOriginal {
			return false, refused("node %s needs the settings that an upgrade had stored on the original node, but it is down; "+
				"start or remove it; nothing has changed", n.Name())
		}
	}
	notes, errs := admin.OnEach(ctx, ready, func(ctx context.Context, n admin.Node) ([]string, error) {
		return addUpgradeSettings.With(byID[n.ID()].Settings)(ctx, n)
	})
	added := slices.Concat(notes...)
	for _, note := range added {
		s.reportNote(ctx, note)
	}
	for i, err := range errs {
		if err != nil {
			return len(added) > 0, fmt.Errorf("the metadata is not restored, because node %s cannot store the settings of an upgrade: %w", ready[i].Name(), err)
		}
	}
	for _, n := range nodes {
		if byID[n.ID()].IsGuessed {
			s.reportNote(ctx, "the backup does not say which settings an upgrade had stored on the original of node "+n.Name()+
				"; if there were any, set them in the configuration, or the node may admit other clients")
		}
	}
	return len(added) > 0, nil
}

func (s *Service) reportNote(ctx context.Context, note string) {
	s.o.Cluster.Log.Warn("restore needs attention", "detail", note)
	admin.Warn(ctx, "%s", note)
}

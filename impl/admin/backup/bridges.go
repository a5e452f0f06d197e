package backup

import (
	"bytes"
	"context"
	"maps"
	"slices"

	"github.com/lacewing-mqtt/lacewing/plugins/bridge"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// syncBridges waits until this node's bridges have followed the metadata and the node's state. It returns the value of client_id, or
// "", for each of them.
func (s *Service) syncBridges(ctx context.Context) map[string]string {
	bridges, err := s.o.Cluster.Plugins.Bridging()
	if err != nil { // the plugin is not running
		return nil
	}
	bridges.SyncBridges(ctx)
	ids := map[string]string{}
	for _, b := range bridges.Bridges() {
		ids[b.Name] = b.Settings["client_id"]
	}
	return ids
}

// inheritBridges decides which remote sessions the restored bridges use. It runs on the node that has installed the metadata, and
// releases that node's copy of it.
func (j *job) inheritBridges(ctx context.Context, ids map[string]string, versions bridge.Versions, resume bool) (notes []string, err error) {
	defer func() { j.metadata = bytes.Buffer{} }()
	if err := bridge.MarkRestored(ctx, j.s.o.Cluster.Store, j.e, len(ids) > 0, versions); err != nil || len(ids) == 0 {
		return nil, err
	}
	original, err := raftstore.ViewBackup(&j.metadata)
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(ids)) {
		note, err := bridge.Inherit(ctx, j.s.o.Cluster.Store, original, name, ids[name], resume)
		if err != nil {
			return nil, err
		}
		if note != "" {
			notes = append(notes, note)
		}
	}
	return notes, nil
}

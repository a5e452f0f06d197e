package streams

import (
	"context"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
)

// askDisk is the query for the sizes on disk of a node's largest streams, by name.
const askDisk admin.Query[struct{}, map[string]int64] = "streams.disk"

// diskSizes handles askDisk on this node. A stream is both a holder and a group, so either list may have it.
func (s *Service) diskSizes(context.Context, struct{}) (map[string]int64, error) {
	disk, sizes := s.cluster.Engine.Usage().Disk, map[string]int64{}
	for _, g := range disk.Groups {
		if name, ok := strings.CutPrefix(g.Name, engine.HolderStream+" "); ok {
			sizes[name] = g.Bytes
		}
	}
	for _, h := range disk.Holders {
		if h.Kind == engine.HolderStream {
			sizes[h.Name] = h.Bytes
		}
	}
	return sizes, nil
}

// describeSpace adds the sizes on disk, and the warning that the streams may not fit. It is not part of describe, because measuring
// visits all sessions, and the periodic inspection needs neither.
func (s *Service) describeSpace(ctx context.Context, c *catalog, streams []api.Stream) {
	homes := slices.DeleteFunc(s.cluster.Nodes(), func(n admin.Node) bool {
		return !slices.ContainsFunc(streams, func(st api.Stream) bool { return st.Messages > 0 && conv.Deref(st.Node) == n.Name() })
	})
	// A home that cannot answer only leaves a size unknown. The list is still complete, so the response must not be marked as partial.
	ctx, cancel := context.WithTimeout(ctx, admin.BroadcastTimeout)
	defer cancel()
	sizes, _ := admin.OnEach(ctx, homes, askDisk.With(struct{}{}))
	warning := s.storeWarning(c)
	for i := range streams {
		st := &streams[i]
		if st.Node != nil && st.Messages == 0 {
			st.DiskBytes = new(int64(0))
		} else if at := slices.IndexFunc(homes, func(n admin.Node) bool { return n.Name() == conv.Deref(st.Node) }); at >= 0 {
			st.DiskBytes = conv.NonZero(sizes[at][st.Name])
		}
		if _, isActive := find(c.active, st.Name); isActive && warning != "" && st.MaxSizeBytes > 0 {
			st.Warnings = new(append(conv.Deref(st.Warnings), warning))
		}
	}
}

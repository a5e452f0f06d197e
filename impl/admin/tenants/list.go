package tenants

import (
	"cmp"
	"context"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Tenants lists the tenants with their usage.
func (s *Service) Tenants(ctx context.Context) (api.TenantList, error) {
	view := s.cluster.Store.View()
	all, err := s.describe(ctx, view, "", view.Tenants())
	return api.TenantList{Items: all}, err
}

// Tenant returns one tenant with its usage.
func (s *Service) Tenant(ctx context.Context, name string) (api.Tenant, error) {
	view := s.cluster.Store.View()
	t, exists := view.Tenant(name)
	if !exists {
		return api.Tenant{}, notFound(name)
	}
	one, err := s.describe(ctx, view, name, []raftstore.Tenant{t})
	if err != nil {
		return api.Tenant{}, err
	}
	return one[0], nil
}

// describe adds the usage on all nodes to some tenants. only is the name of the single tenant, or "".
func (s *Service) describe(ctx context.Context, view raftstore.View, only string, stored []raftstore.Tenant) ([]api.Tenant, error) {
	all := make([]api.Tenant, 0, len(stored))
	if len(stored) == 0 {
		return all, nil
	}
	nodes, missing, err := admin.GatherNamed(ctx, s.cluster, s.cluster.Nodes(), askUsage.With(only))
	store := s.cluster.Store
	current := store.Sync(ctx) // the nodes have just recorded their traffic
	totals := store.View()
	for _, t := range stored {
		out := api.Tenant{
			Name: t.Name, MaxConnections: t.MaxConnections, MaxSessions: t.MaxSessions, MaxSubscriptions: t.MaxSubscriptions,
			PublishLimit: cmp.Or(t.PublishLimit.Text, "0"), MaxStorage: cmp.Or(t.MaxStorage.Text, "0"), MaxStorageBytes: t.MaxStorage.Bytes,
			Zone: t.Zone, Deleting: t.Deleting, Etag: admin.ETag(view, t), Missing: missing,
			Scope: api.QuotasPerNode, WhenFull: cmp.Or(api.TenantWhenFull(t.WhenFull), api.WhenFullAsZone),
		}
		if t.ClusterScope {
			out.Scope = api.QuotasPerCluster
		}
		for _, node := range nodes {
			combine(&out.Usage, node[t.Name], func(a, b int64) int64 { return a + b })
			combine(&out.Highest, node[t.Name], func(a, b int64) int64 { return max(a, b) })
		}
		u := &out.Usage // every node has a copy of the retained messages
		u.StorageBytes += out.Highest.RetainedBytes - u.RetainedBytes
		u.Retained, u.RetainedBytes = out.Highest.Retained, out.Highest.RetainedBytes
		*u = withTotals(*u, totals.TenantTraffic(t.Name), current)
		all = append(all, out)
	}
	return all, err
}

func combine(u *api.TenantUsage, v api.TenantUsage, f func(a, b int64) int64) {
	*u = api.TenantUsage{
		Connections: f(u.Connections, v.Connections), Sessions: f(u.Sessions, v.Sessions), Subscriptions: f(u.Subscriptions, v.Subscriptions),
		Retained: f(u.Retained, v.Retained), StorageBytes: f(u.StorageBytes, v.StorageBytes),
		MessagesIn: f(u.MessagesIn, v.MessagesIn), MessagesOut: f(u.MessagesOut, v.MessagesOut), Rejected: f(u.Rejected, v.Rejected),
		RetainedBytes: f(u.RetainedBytes, v.RetainedBytes), BytesIn: f(u.BytesIn, v.BytesIn), BytesOut: f(u.BytesOut, v.BytesOut), Dropped: f(u.Dropped, v.Dropped),
	}
}

// localUsage handles askUsage.
func (s *Service) localUsage(ctx context.Context, name string) (map[string]api.TenantUsage, error) {
	s.RecordTraffic(ctx)
	var names []string
	if name != "" {
		names = []string{name}
	}
	all := map[string]api.TenantUsage{}
	for _, u := range s.cluster.Engine.TenantUsage(names...) {
		all[u.Name] = api.TenantUsage{
			Connections: u.Connections, Sessions: u.Sessions, Subscriptions: u.Subscriptions, Retained: u.Retained,
			StorageBytes: u.StorageBytes, MessagesIn: u.MessagesIn, MessagesOut: u.MessagesOut, Rejected: u.Rejected,
			RetainedBytes: u.RetainedBytes, BytesIn: u.BytesIn, BytesOut: u.BytesOut, Dropped: u.Dropped,
		}
	}
	return all, nil
}

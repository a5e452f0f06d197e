// Package tenants manages the tenants of a cluster. The engine separates their clients. This package stores their definitions,
// passes them to the engine, adds up their usage, and deletes them.
//
// Its tests need whole nodes, and are in conformance/features.
package tenants

import (
	"context"
	"crypto/rand"
	"fmt"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Service manages the tenants. It is safe for concurrent use.
type Service struct {
	cluster *admin.Cluster

	mu      sync.Mutex // serializes the calls to Engine.SetTenants, and guards applied
	applied uint64     // the version that the engine has
	added   chan struct{}

	run       string        // identifies the counters of this process
	recording chan struct{} // holds a token during RecordTraffic
}

// The queries between nodes. Their argument is the name of a tenant.
const (
	askRefresh admin.Query[struct{}, bool]                     = "tenants.refresh"
	askUsage   admin.Query[string, map[string]api.TenantUsage] = "tenants.usage" // "" asks for all tenants
	askData    admin.Query[string, string]                     = "tenants.data"
	askStream  admin.Query[string, string]                     = "tenants.stream"
	askPurge   admin.Query[string, bool]                       = "tenants.purge"
)

// New returns a Service, and registers its queries.
func New(c *admin.Cluster) *Service {
	s := &Service{cluster: c, added: make(chan struct{}, 1), run: rand.Text(), recording: make(chan struct{}, 1)}
	askRefresh.Answer(c.Queries, func(ctx context.Context, _ struct{}) (bool, error) { return true, s.catchUp(ctx) })
	askUsage.Answer(c.Queries, s.localUsage)
	askData.Answer(c.Queries, s.localData)
	askStream.Answer(c.Queries, s.localStream)
	askPurge.Answer(c.Queries, s.purge)
	return s
}

// whenFull has the choices that the metadata stores.
var whenFull = map[api.TenantWhenFull]engine.WhenFull{api.WhenFullDropOldest: engine.WhenFullDropOldest, api.WhenFullRefuse: engine.WhenFullRefuse}

// Refresh gives the engine the tenants of this node's metadata.
func (s *Service) Refresh() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	view := s.cluster.Store.View()
	if view.TenantsVersion() == s.applied {
		return nil
	}
	var all []engine.Tenant
	added := false
	for _, t := range view.Tenants() {
		added = added || !s.cluster.Engine.HasTenant(t.Name)
		all = append(all, engine.Tenant{
			Name: t.Name, MaxConnections: t.MaxConnections, MaxSessions: t.MaxSessions, MaxSubscriptions: t.MaxSubscriptions,
			PublishLimit: engine.RateLimit{Rate: t.PublishLimit.PerSecond, Burst: float64(t.PublishLimit.Burst)},
			MaxStorage:   t.MaxStorage.Bytes, Zone: t.Zone, Deleting: t.Deleting, ClusterScope: t.ClusterScope, WhenFull: whenFull[api.TenantWhenFull(t.WhenFull)],
			Created: time.UnixMilli(t.Created),
		})
	}
	if err := s.cluster.Engine.SetTenants(all); err != nil {
		return fmt.Errorf("apply the tenants: %w", err)
	}
	s.applied = view.TenantsVersion()
	s.reportMissingZones(all)
	if added {
		s.warnOfAnonymousAccess()
		select {
		case s.added <- struct{}{}:
		default: // a signal is already pending
		}
	}
	return nil
}

// catchUp is Refresh with all committed metadata.
func (s *Service) catchUp(ctx context.Context) error {
	if !admin.CatchUp(ctx, s.cluster.Store.Sync) {
		return admin.StoreError(raftstore.ErrNoLeader)
	}
	return s.Refresh()
}

// Run follows the metadata, and completes the deletion of tenants. It returns when ctx is done.
func (s *Service) Run(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	running.Go(func() { s.runDeletions(ctx) })
	running.Go(func() { s.recordPeriodically(ctx) })
	running.Go(func() {
		for {
			select {
			case <-s.added: // a client may have logged in with the prefix before the engine knew the tenant
				_ = s.cluster.Engine.RecheckLogins(ctx) // it fails only when the node stops
			case <-ctx.Done():
				return
			}
		}
	})
	for {
		changed := s.cluster.Store.Watch(raftstore.Tenants)
		if err := s.Refresh(); err != nil {
			s.cluster.Log.Error("the previous tenants stay in effect", "err", err)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

func notFound(name string) error { return admin.NotFound("tenant %.40s does not exist", name) }

func invalid(format string, args ...any) error {
	return admin.Fail(admin.BadParam, fmt.Sprintf(format, args...))
}

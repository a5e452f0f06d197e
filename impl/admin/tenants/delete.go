package tenants

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// A tenant is first closed in the metadata, which makes every node refuse its clients and purge its data. It is removed after a
// round in which all nodes have responded and none has found anything, because sessions and messages can be between two nodes
// during a purge.

// purgeRounds is the number of rounds in one attempt, and retryInterval the pause between attempts.
const (
	purgeRounds   = 3
	retryInterval = 5 * time.Second
)

// DeleteTenant deletes a tenant and all its data. If done is false, the tenant is closed and its deletion continues in the
// background.
func (s *Service) DeleteTenant(ctx context.Context, name string) (done bool, err error) {
	audit.Target(ctx, "tenant "+name)
	if err := s.catchUp(ctx); err != nil {
		return false, err
	}
	old, exists := s.cluster.Store.View().Tenant(name)
	if !exists {
		return false, notFound(name)
	}
	streams, err := askStream.Ask(ctx, s.cluster, "", name)
	if err != nil {
		return false, err
	}
	for _, node := range streams {
		if node.Value != "" {
			return false, admin.Refuse(admin.InUse, "tenant %s cannot be deleted, because stream %s records its topics; delete or change that stream first", name, node.Value)
		}
	}
	audit.Change(ctx, old, nil)
	if err := s.cluster.Store.CloseTenant(conditional(ctx, name), name); err != nil {
		return false, s.translate(name, err)
	}
	return s.finishDeletion(ctx, name), nil
}

// localStream handles askStream. It returns a stream with a filter that names the tenant, or "".
func (s *Service) localStream(_ context.Context, name string) (string, error) {
	for _, d := range s.cluster.Engine.Streams().Definitions() {
		if slices.ContainsFunc(d.Filters, func(filter string) bool {
			tenant, _ := topic.TenantOf(filter)
			return tenant == name
		}) {
			return d.Name, nil
		}
	}
	return "", nil
}

// finishDeletion purges a closed tenant on all nodes, and reports whether it is gone.
func (s *Service) finishDeletion(ctx context.Context, name string) bool {
	for range purgeRounds {
		found, err := askPurge.TellAll(ctx, s.cluster, name)
		if err == nil && !s.isComplete(len(found)) {
			return false
		}
		if err == nil && slices.Contains(found, true) {
			continue
		}
		if err == nil {
			if err = s.cluster.Store.RemoveTenant(ctx, name); err == nil {
				s.cluster.Log.Info("tenant deleted", "tenant", name)
			}
		}
		if err == nil || errors.Is(err, raftstore.ErrNotFound) { // another node may have been faster
			_, _ = askRefresh.TellAll(ctx, s.cluster, struct{}{}) // each node also follows the metadata
			return true
		}
		if ctx.Err() == nil {
			s.cluster.Log.Warn("tenant is not deleted yet", "tenant", name, "err", err)
		}
		break
	}
	return false
}

// purge handles askPurge. It reports whether this node had data of the tenant.
func (s *Service) purge(ctx context.Context, name string) (found bool, err error) {
	if err := s.catchUp(ctx); err != nil {
		return false, err
	}
	found = s.cluster.Engine.TenantData(name) != ""
	if err = s.cluster.Engine.PurgeTenant(ctx, name); errors.Is(err, engine.ErrNotFound) { // it has been removed meanwhile
		return false, nil
	}
	return found, err
}

// runDeletions completes the deletions that their requests could not, until ctx is done.
func (s *Service) runDeletions(ctx context.Context) {
	for {
		changed := s.cluster.Store.Watch(raftstore.Tenants)
		var retry <-chan time.Time
		for _, t := range s.cluster.Store.View().Tenants() {
			if !t.Deleting {
				continue
			}
			// This purge needs no quorum and has no timeout. If it fails, the one in finishDeletion reports why.
			if s.Refresh() == nil {
				_ = s.cluster.Engine.PurgeTenant(ctx, t.Name)
			}
			if s.cluster.Store.Leader() != s.cluster.Store.NodeID() || !s.finishDeletion(ctx, t.Name) {
				retry = periodic.Next(retryInterval)
			}
		}
		select {
		case <-changed:
		case <-retry:
		case <-ctx.Done():
			return
		}
	}
}

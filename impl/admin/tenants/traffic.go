package tenants

import (
	"context"
	"time"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Each node adds its counters to the totals in the metadata: periodically, before it reports its usage, and when it stops. An
// answer has only those totals, so it does not fall when a node is down or has restarted.

const (
	recordInterval = 10 * time.Second
	recordTimeout  = time.Second
)

// RecordTraffic adds what this node has counted since the last call to the totals. After a failure, the next call does that.
func (s *Service) RecordTraffic(ctx context.Context) {
	counts := map[string]raftstore.TenantTraffic{}
	select {
	case s.recording <- struct{}{}:
		defer func() { <-s.recording }()
	case <-ctx.Done():
		return
	}
	for _, u := range s.cluster.Engine.TenantTraffic() {
		counts[u.Name] = raftstore.TenantTraffic{
			MessagesIn: u.MessagesIn, MessagesOut: u.MessagesOut, BytesIn: u.BytesIn, BytesOut: u.BytesOut, Dropped: u.Dropped, Rejected: u.Rejected,
		}
	}
	ctx, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()
	if err := s.cluster.Store.CountTenantTraffic(ctx, s.run, counts); err != nil {
		s.cluster.Log.Debug("cannot record the traffic of tenants", "err", err)
	}
}

// recordPeriodically calls RecordTraffic while there are tenants, until ctx is done.
func (s *Service) recordPeriodically(ctx context.Context) {
	for {
		changed := s.cluster.Store.Watch(raftstore.Tenants)
		var due <-chan time.Time
		if len(s.cluster.Store.View().Tenants()) > 0 {
			due = periodic.Next(recordInterval)
		}
		select {
		case <-due:
			s.RecordTraffic(ctx)
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// withTotals replaces the counters in u, which are those of the running nodes, with the recorded totals. If those are not current,
// it takes the higher values.
func withTotals(u api.TenantUsage, total raftstore.TenantTraffic, current bool) api.TenantUsage {
	for counter, n := range map[*int64]int64{
		&u.MessagesIn: total.MessagesIn, &u.MessagesOut: total.MessagesOut, &u.BytesIn: total.BytesIn, &u.BytesOut: total.BytesOut,
		&u.Dropped: total.Dropped, &u.Rejected: total.Rejected,
	} {
		if current || n > *counter {
			*counter = n
		}
	}
	return u
}

// Package nodes describes the nodes of a cluster, drains and removes them, and controls their listeners and certificates.
//
// Most of its tests need a whole node, and are in node and conformance/api.
package nodes

import (
	"context"
	"sync"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
)

// Service manages nodes. It is safe for concurrent use.
type Service struct {
	cluster   *admin.Cluster
	members   Members
	listeners Listeners
}

// New returns a Service, and registers its queries.
func New(c *admin.Cluster, m Members, l Listeners) *Service {
	s := &Service{cluster: c, members: m, listeners: l}
	askDrain.Answer(c.Queries, s.drain)
	askClearedAlarms.Answer(c.Queries, func(context.Context, struct{}) ([]engine.Alarm, error) { return c.Engine.Alarms().History(), nil })
	s.answerListeners(c.Queries)
	return s
}

// Nodes describes every member of the cluster, sorted by name. A node that does not respond is reported as not running.
func (s *Service) Nodes(ctx context.Context) ([]admin.NodeInfo, error) {
	nodes := s.cluster.Nodes()
	infos := make([]admin.NodeInfo, len(nodes))
	limited, cancel := context.WithTimeout(ctx, admin.BroadcastTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for i, n := range nodes {
		wg.Go(func() {
			var err error
			if infos[i], err = n.Info(limited); err != nil {
				infos[i] = admin.NodeInfo{Name: n.Name()}
			}
		})
	}
	wg.Wait()
	return infos, ctx.Err()
}

// Node describes one member. Errors: UnknownNode, NodeDown.
func (s *Service) Node(ctx context.Context, name string) (admin.NodeInfo, error) {
	return admin.AskOne(ctx, s.cluster, name, func(ctx context.Context, n admin.Node) (admin.NodeInfo, error) { return n.Info(ctx) })
}

// AllListeners returns the listeners of every node.
func (s *Service) AllListeners(ctx context.Context) ([]admin.Of[[]admin.Listener], error) {
	return admin.Each(ctx, s.cluster, func(ctx context.Context, n admin.Node) ([]admin.Listener, error) { return n.Listeners(ctx) })
}

// Listeners returns the listeners of one node. Errors: UnknownNode.
func (s *Service) Listeners(ctx context.Context, node string) ([]admin.Listener, error) {
	return admin.AskOne(ctx, s.cluster, node, func(ctx context.Context, n admin.Node) ([]admin.Listener, error) { return n.Listeners(ctx) })
}

// AllMetrics returns the counters of every node.
func (s *Service) AllMetrics(ctx context.Context) ([]admin.Of[admin.Metrics], error) {
	return admin.Each(ctx, s.cluster, func(ctx context.Context, n admin.Node) (admin.Metrics, error) { return n.Metrics(ctx) })
}

// Metrics returns the counters of one node. Errors: UnknownNode.
func (s *Service) Metrics(ctx context.Context, node string) (admin.Metrics, error) {
	return admin.AskOne(ctx, s.cluster, node, func(ctx context.Context, n admin.Node) (admin.Metrics, error) { return n.Metrics(ctx) })
}

// AllStats returns the gauges of every node.
func (s *Service) AllStats(ctx context.Context) ([]admin.Of[admin.Stats], error) {
	return admin.Each(ctx, s.cluster, func(ctx context.Context, n admin.Node) (admin.Stats, error) { return n.Stats(ctx) })
}

// Stats returns the gauges of one node. Errors: UnknownNode.
func (s *Service) Stats(ctx context.Context, node string) (admin.Stats, error) {
	return admin.AskOne(ctx, s.cluster, node, func(ctx context.Context, n admin.Node) (admin.Stats, error) { return n.Stats(ctx) })
}

// AllAlarms returns the active alarms of every node.
func (s *Service) AllAlarms(ctx context.Context) ([]admin.Of[[]admin.Alarm], error) {
	return admin.Each(ctx, s.cluster, visibleAlarms)
}

// Alarms returns the active alarms of one node. Errors: UnknownNode.
func (s *Service) Alarms(ctx context.Context, node string) ([]admin.Alarm, error) {
	return admin.AskOne(ctx, s.cluster, node, visibleAlarms)
}

// visibleAlarms returns a node's alarms as the caller may see them.
func visibleAlarms(ctx context.Context, n admin.Node) ([]admin.Alarm, error) {
	alarms, err := n.Alarms(ctx)
	for i, a := range alarms {
		alarms[i].Summary = visibleSummary(ctx, a.ID, a.Summary)
	}
	return alarms, err
}

func visibleSummary(ctx context.Context, id, summary string) string {
	if d, _ := alarm.Lookup(id); d.QuotesRemoteError {
		return audit.RemoteError(ctx, summary)
	}
	return summary
}

const askClearedAlarms admin.Query[struct{}, []engine.Alarm] = "alarms.cleared"

// ClearedAlarms returns the latest alarms that each node has cleared since it started, newest first.
func (s *Service) ClearedAlarms(ctx context.Context) ([]admin.Of[[]engine.Alarm], error) {
	nodes, err := askClearedAlarms.Ask(ctx, s.cluster, "", struct{}{})
	for _, n := range nodes {
		for i, a := range n.Value {
			n.Value[i].Summary = visibleSummary(ctx, a.ID, a.Summary)
		}
	}
	return nodes, err
}

// RaftInfo is this node's view of Raft leadership.
type RaftInfo struct {
	Leads     bool
	HasLeader bool
}

// Storage returns the statistics of this node's session and message store.
func (s *Service) Storage(ctx context.Context) (admin.Storage, error) {
	return s.cluster.Local.Storage(ctx)
}

// Raft returns this node's view of Raft leadership.
func (s *Service) Raft() RaftInfo {
	return RaftInfo{Leads: s.cluster.Store.Leads(), HasLeader: s.cluster.Store.HasLeader()}
}

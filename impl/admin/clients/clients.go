// Package clients lists and searches clients, sessions, subscriptions and queues, acts on clients, and publishes messages.
package clients

import (
	"context"
	"slices"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/access"
)

// Service manages the clients of all nodes. It is safe for concurrent use.
type Service struct {
	cluster *admin.Cluster
	samples Samples
	bans    *access.Bans
}

// New returns a Service, and registers its queries.
func New(c *admin.Cluster, samples Samples, bans *access.Bans) *Service {
	s := &Service{cluster: c, samples: samples, bans: bans}
	askSearch.Answer(c.Queries, s.search)
	askSearchOf013.Answer(c.Queries, s.search)
	askClient.Answer(c.Queries, s.detail)
	askQueue.Answer(c.Queries, s.queue)
	askSubscriptions.Answer(c.Queries, s.subscriptions)
	askMatching.Answer(c.Queries, s.matching)
	askAct.Answer(c.Queries, s.act)
	askEntries.Answer(c.Queries, s.entries)
	askSubscribers.Answer(c.Queries, s.subscribers)
	askChange.Answer(c.Queries, s.change)
	askDelayed.Answer(c.Queries, s.delayed)
	askDeleteDelayed.Answer(c.Queries, s.deleteDelayed)
	return s
}

// Samples provides the measurements of the local node's clients. Package diagnosis implements it.
type Samples interface {
	// Row returns a client's current state together with its rates.
	Row(id string) (api.Client, bool)
	// SortKey returns a function that gives a client's value of a metric. The function must be called in the order of
	// client IDs.
	SortKey(by api.ClientOrder) func(id string) float64
}

// Clients lists the connections of one node, or of all nodes if node is "".
func (s *Service) Clients(ctx context.Context, node string, w admin.Window) (admin.Page[admin.Client], error) {
	return admin.List(ctx, s.cluster, node, w, func(ctx context.Context, n admin.Node, offset, limit int) ([]admin.Client, int, error) {
		return n.Clients(ctx, offset, limit)
	})
}

// Client returns the connection with the given client ID as a list of zero or one rows. It searches all nodes if node
// is "".
func (s *Service) Client(ctx context.Context, node, id string) ([]admin.Client, error) {
	return admin.FindClient(ctx, s.cluster, node, id, func(ctx context.Context, n admin.Node) ([]admin.Client, error) { return n.Client(ctx, id) })
}

// Kick closes a client's connection on whichever node has it. Errors: ClientOffline.
func (s *Service) Kick(ctx context.Context, id string) error {
	return s.cluster.OnOwner(ctx, admin.ClientOffline, func(ctx context.Context, n admin.Node) error { return n.Kick(ctx, id) })
}

// CleanACL drops a connection's cached ACL decisions for one topic. Errors: ClientOffline.
func (s *Service) CleanACL(ctx context.Context, id, topic string) error {
	return s.cluster.OnOwner(ctx, admin.ClientOffline, func(ctx context.Context, n admin.Node) error { return n.CleanACL(ctx, id, topic) })
}

// Sessions lists the sessions of one node, or of all nodes if node is "".
func (s *Service) Sessions(ctx context.Context, node string, w admin.Window) (admin.Page[admin.Session], error) {
	return admin.List(ctx, s.cluster, node, w, func(ctx context.Context, n admin.Node, offset, limit int) ([]admin.Session, int, error) {
		return n.Sessions(ctx, offset, limit)
	})
}

// Session returns the session with the given client ID as a list of zero or one rows. It searches all nodes if node is
// "".
func (s *Service) Session(ctx context.Context, node, id string) ([]admin.Session, error) {
	return admin.FindClient(ctx, s.cluster, node, id, func(ctx context.Context, n admin.Node) ([]admin.Session, error) { return n.Session(ctx, id) })
}

// Subscriptions lists the subscriptions of one node, or of all nodes if node is "".
func (s *Service) Subscriptions(ctx context.Context, node string, w admin.Window) (admin.Page[admin.Subscription], error) {
	return admin.List(ctx, s.cluster, node, w, func(ctx context.Context, n admin.Node, offset, limit int) ([]admin.Subscription, int, error) {
		return n.Subscriptions(ctx, offset, limit)
	})
}

// SubscriptionsOf returns a client's subscriptions. It searches all nodes if node is "".
func (s *Service) SubscriptionsOf(ctx context.Context, node, id string) ([]admin.Subscription, error) {
	if node != "" {
		return admin.AskOne(ctx, s.cluster, node, func(ctx context.Context, n admin.Node) ([]admin.Subscription, error) {
			return n.SubscriptionsOf(ctx, id)
		})
	}
	lists, err := admin.FindClient(ctx, s.cluster, "", id, func(ctx context.Context, n admin.Node) ([][]admin.Subscription, error) {
		rows, err := n.SubscriptionsOf(ctx, id)
		if err != nil || len(rows) > 0 {
			return [][]admin.Subscription{rows}, err
		}
		sessions, err := n.Session(ctx, id) // a client without subscriptions has been found too
		return make([][]admin.Subscription, len(sessions)), err
	})
	return slices.Concat(lists...), err
}

// Routes lists the routes of the cluster: one row for each filter and node.
func (s *Service) Routes(ctx context.Context, w admin.Window) (admin.Page[admin.Route], error) {
	return admin.List(ctx, s.cluster, "", w, func(ctx context.Context, n admin.Node, offset, limit int) ([]admin.Route, int, error) {
		return n.Routes(ctx, offset, limit)
	})
}

// RoutesOf returns the routes whose filter equals the given one. Wildcards are not expanded.
func (s *Service) RoutesOf(ctx context.Context, filter string) ([]admin.Route, error) {
	return admin.AskAll(ctx, s.cluster, "", func(ctx context.Context, n admin.Node) ([]admin.Route, error) { return n.RoutesOf(ctx, filter) })
}

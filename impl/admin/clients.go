package admin

import "context"

// Clients lists the connections of one node, or of all nodes if node is "".
func (s *Service) Clients(ctx context.Context, node string, w Window) (Page[Client], error) {
	return list(ctx, s, node, w, func(ctx context.Context, n Node, offset, limit int) ([]Client, int, error) {
		return n.Clients(ctx, offset, limit)
	})
}

// Client returns the connection with the given client ID as a list of zero or one rows. It searches all nodes if node
// is "".
func (s *Service) Client(ctx context.Context, node, id string) ([]Client, error) {
	return askAll(ctx, s, node, func(ctx context.Context, n Node) ([]Client, error) { return n.Client(ctx, id) })
}

// Kick closes a client's connection on whichever node has it. Errors: ClientOffline.
func (s *Service) Kick(ctx context.Context, id string) error {
	return s.onOwner(ctx, ClientOffline, func(ctx context.Context, n Node) error { return n.Kick(ctx, id) })
}

// CleanACL drops a connection's cached ACL decisions for one topic. Errors: ClientOffline.
func (s *Service) CleanACL(ctx context.Context, id, topic string) error {
	return s.onOwner(ctx, ClientOffline, func(ctx context.Context, n Node) error { return n.CleanACL(ctx, id, topic) })
}

// Sessions lists the sessions of one node, or of all nodes if node is "".
func (s *Service) Sessions(ctx context.Context, node string, w Window) (Page[Session], error) {
	return list(ctx, s, node, w, func(ctx context.Context, n Node, offset, limit int) ([]Session, int, error) {
		return n.Sessions(ctx, offset, limit)
	})
}

// Session returns the session with the given client ID as a list of zero or one rows. It searches all nodes if node is
// "".
func (s *Service) Session(ctx context.Context, node, id string) ([]Session, error) {
	return askAll(ctx, s, node, func(ctx context.Context, n Node) ([]Session, error) { return n.Session(ctx, id) })
}

// Subscriptions lists the subscriptions of one node, or of all nodes if node is "".
func (s *Service) Subscriptions(ctx context.Context, node string, w Window) (Page[Subscription], error) {
	return list(ctx, s, node, w, func(ctx context.Context, n Node, offset, limit int) ([]Subscription, int, error) {
		return n.Subscriptions(ctx, offset, limit)
	})
}

// SubscriptionsOf returns a client's subscriptions. It searches all nodes if node is "".
func (s *Service) SubscriptionsOf(ctx context.Context, node, id string) ([]Subscription, error) {
	return askAll(ctx, s, node, func(ctx context.Context, n Node) ([]Subscription, error) { return n.SubscriptionsOf(ctx, id) })
}

// Routes lists the routes of the cluster: one row for each filter and node.
func (s *Service) Routes(ctx context.Context, w Window) (Page[Route], error) {
	return list(ctx, s, "", w, func(ctx context.Context, n Node, offset, limit int) ([]Route, int, error) {
		return n.Routes(ctx, offset, limit)
	})
}

// RoutesOf returns the routes whose filter equals the given one. Wildcards are not expanded.
func (s *Service) RoutesOf(ctx context.Context, filter string) ([]Route, error) {
	return askAll(ctx, s, "", func(ctx context.Context, n Node) ([]Route, error) { return n.RoutesOf(ctx, filter) })
}

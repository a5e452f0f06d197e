package clients

import (
	"context"

	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
)

// askSearch is the query for one node's part of a client search.
const askSearch admin.Query[clientSearch, part[api.Client]] = "clients.search"

// askSearchOf013 is only answered. Release 0.13.0 sends it in place of askSearch if Exact is empty.
const askSearchOf013 admin.Query[clientSearch, part[api.Client]] = "search"

// clientSearch holds the arguments of askSearch.
type clientSearch struct {
	Text  string
	State api.ClientState // "" means all
	Sort  api.ClientOrder // "" means by client ID
	After *position
	Limit int
	Exact Filter
}

// Search searches connected and offline clients.
func (s *Service) Search(ctx context.Context, p api.SearchClientsParams) (api.Clients, error) {
	after, err := parseCursor(p.Cursor)
	if err != nil {
		return api.Clients{}, err
	}
	q := clientSearch{Text: conv.Deref(p.Q), State: api.ClientState(conv.Deref(p.State)), Sort: api.ClientOrder(conv.Deref(p.Sort)), After: after, Limit: admin.RowLimit(p.Limit, 50) + 1}
	if q.Exact.Address, err = ParseAddress(conv.Deref(p.IpAddress)); err != nil {
		return api.Clients{}, err
	}
	if name := conv.Deref(p.Username); name != "" {
		q.Exact.Usernames = []string{name}
	}
	parts, err := askSearch.Ask(ctx, s.cluster, conv.Deref(p.Node), q)
	if err != nil {
		return api.Clients{}, err
	}
	out := api.Clients{}
	out.Items, out.Total, out.Next = page(parts, q.Limit-1)
	return out, nil
}

// search handles askSearch on this node.
func (s *Service) search(ctx context.Context, q clientSearch) (part[api.Client], error) {
	e := s.cluster.Engine
	out := part[api.Client]{}
	best := firstRows[engine.ClientLabels]{after: q.After, limit: q.Limit}
	byID := q.Sort == "" || q.Sort == api.ClientOrderClientId
	from, whole := "", q.Text != "" || !byID || !q.Exact.isEmpty()
	if !whole && q.After != nil {
		from = q.After.Client
	}
	sortKey, node := s.samples.SortKey(q.Sort), s.cluster.NodeName()
	err := s.match(ctx, from, q.Exact.Usernames, newPattern(q.Text), q.State, func(c engine.ClientLabels) bool {
		if !q.Exact.matches(&c) {
			return true
		}
		out.Total++
		at := position{Client: c.ClientID, Node: node}
		if !byID {
			at.Figure = sortKey(c.ClientID)
		}
		if best.wants(&at) {
			best.add(at, c)
		}
		return whole || len(best.rows) < q.Limit
	})
	if !whole {
		_, out.Total = e.SessionsIn(clientSet(q.State), 0, 0)
	}
	for _, p := range best.cut() {
		row, there := s.samples.Row(p.Row.ClientID)
		if !there { // the client has just left; keep its row, or the next page could be missed
			row = api.Client{ClientId: p.Row.ClientID, Username: conv.NonZero(p.Row.Username), Node: node}
		}
		out.Rows = append(out.Rows, placed[api.Client]{p.At, row})
	}
	return out, err
}

package diagnosis

import (
	"context"
	"math"

	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
)

// askSearch is the query for one node's part of a client search.
const askSearch admin.Query[clientSearch, part[api.Client]] = "search"

// clientSearch holds the arguments of askSearch.
type clientSearch struct {
	Text  string
	State api.ClientState // "" means all
	Sort  api.ClientOrder // "" means by client ID
	After *position
	Limit int
}

// Clients searches connected and offline clients.
func (m *Monitor) Clients(ctx context.Context, p api.SearchClientsParams) (api.Clients, error) {
	after, err := parseCursor(p.Cursor)
	if err != nil {
		return api.Clients{}, err
	}
	q := clientSearch{Text: text(p.Q), State: api.ClientState(text(p.State)), Sort: api.ClientOrder(text(p.Sort)), After: after, Limit: rows(p.Limit, 50) + 1}
	parts, err := askSearch.Ask(ctx, m.admin, text(p.Node), q)
	if err != nil {
		return api.Clients{}, err
	}
	out := api.Clients{}
	out.Items, out.Total, out.Next = page(parts, q.Limit-1)
	return out, nil
}

// search handles askSearch on this node. It sorts by the metrics of the last round, so that the order is stable from
// page to page.
func (m *Monitor) search(ctx context.Context, q clientSearch) (part[api.Client], error) {
	e := m.o.Engine
	out := part[api.Client]{}
	best := firstRows[engine.ClientLabels]{after: q.After, limit: q.Limit}
	byID := q.Sort == "" || q.Sort == api.ClientOrderClientId
	from, whole := "", q.Text != "" || !byID
	if !whole && q.After != nil {
		from = q.After.Client
	}
	samples, now := m.latest.Load().samples, m.clock.now()
	err := m.match(ctx, from, newPattern(q.Text), q.State, func(c engine.ClientLabels) bool {
		out.Total++
		at := position{Client: c.ClientID, Node: m.o.Node}
		switch {
		case q.Sort == api.ClientOrderReconnects:
			at.Figure = float64(m.activity.reconnects.count(c.ClientID, now))
		case !byID:
			for len(samples) > 0 && samples[0].id < c.ClientID {
				samples = samples[1:]
			}
			if len(samples) > 0 && samples[0].id == c.ClientID {
				at.Figure = samples[0].order(q.Sort)
			}
		}
		if best.wants(&at) {
			best.add(at, c)
		}
		return whole || len(best.rows) < q.Limit
	})
	if !whole {
		_, sessions := e.Sessions(0, 0)
		_, online := e.Clients(0, 0)
		out.Total = map[api.ClientState]int{api.Online: online, api.Offline: sessions - online}[q.State]
		if q.State == "" || q.State == api.All {
			out.Total = sessions
		}
	}
	for _, p := range best.cut() {
		row, there := m.clientOf(p.Row.ClientID)
		if !there { // the client has just left; keep its row, or the next page could be missed
			row = api.Client{ClientId: p.Row.ClientID, Username: nonZero(p.Row.Username), Node: m.o.Node}
		}
		out.Rows = append(out.Rows, placed[api.Client]{p.At, row})
	}
	return out, err
}

// order returns the sample's sort key. For the age it uses the arrival time, which does not change between requests.
func (s *sample) order(by api.ClientOrder) float64 {
	switch by {
	case api.ClientOrderQueue:
		return float64(s.queue)
	case api.ClientOrderAge:
		if s.oldest == 0 {
			return 0
		}
		return float64(math.MaxInt64 - s.oldest)
	case api.ClientOrderDropped:
		return float64(s.dropped)
	case api.ClientOrderAckTime:
		return float64(s.ackTime)
	case api.ClientOrderIn:
		return float64(s.in)
	case api.ClientOrderOut:
		return float64(s.out)
	}
	return 0
}

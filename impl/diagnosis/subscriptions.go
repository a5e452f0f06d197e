package diagnosis

import (
	"context"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
)

// askSubscriptions is the query for one node's part of a subscription search.
const askSubscriptions admin.Query[subscriptionSearch, part[api.Subscription]] = "subscriptions"

// subscriptionSearch holds the arguments of askSubscriptions. An empty string matches everything.
type subscriptionSearch struct {
	Client, Topic, Text string
	After               *position
	Limit               int
}

// Subscriptions searches the subscriptions of clients.
func (m *Monitor) Subscriptions(ctx context.Context, p api.SearchSubscriptionsParams) (api.Subscriptions, error) {
	after, err := parseCursor(p.Cursor)
	if err != nil {
		return api.Subscriptions{}, err
	}
	q := subscriptionSearch{Client: text(p.ClientId), Topic: text(p.Topic), Text: text(p.Q), After: after, Limit: rows(p.Limit, 50) + 1}
	if q.Topic != "" && !topic.ValidName([]byte(q.Topic)) {
		return api.Subscriptions{}, &admin.Error{Kind: admin.BadTopic, Subject: q.Topic, Message: "the topic must be a valid topic name without wildcards"}
	}
	parts, err := askSubscriptions.Ask(ctx, m.admin, text(p.Node), q)
	if err != nil {
		return api.Subscriptions{}, err
	}
	out := api.Subscriptions{}
	out.Items, out.Total, out.Next = page(parts, q.Limit-1)
	return out, nil
}

// text returns the value of an optional string parameter, or "".
func text[S ~string](p *S) string {
	if p == nil {
		return ""
	}
	return string(*p)
}

// subscriptions handles askSubscriptions on this node.
func (m *Monitor) subscriptions(ctx context.Context, q subscriptionSearch) (part[api.Subscription], error) {
	e := m.o.Engine
	out := part[api.Subscription]{}
	best := firstRows[engine.SubscriptionInfo]{after: q.After, limit: q.Limit}
	add := func(s engine.SubscriptionInfo) {
		out.Total++
		if at := (position{Client: s.ClientID, Filter: s.Name(), Node: m.o.Node}); best.wants(&at) {
			best.add(at, s)
		}
	}
	named := func(s engine.SubscriptionInfo) bool {
		part, inside := strings.CutPrefix(q.Text, "*")
		return strings.HasPrefix(s.Name(), part) || strings.HasPrefix(s.Filter, part) || inside && strings.Contains(s.Name(), part)
	}
	switch {
	case q.Client != "" || q.Topic != "":
		list := e.SubscriptionsOf(q.Client)
		if q.Topic != "" {
			list = e.Receivers(q.Topic)
		}
		for _, s := range list {
			if (q.Client == "" || s.ClientID == q.Client) && named(s) {
				add(s)
			}
		}
	case q.Text != "":
		n := 0
		for s := range e.SubscriptionsFrom("") {
			if n++; n%4096 == 0 && ctx.Err() != nil {
				return out, ctx.Err()
			}
			if named(s) {
				add(s)
			}
		}
	default:
		from := ""
		if q.After != nil {
			from = q.After.Client
		}
		for s := range e.SubscriptionsFrom(from) {
			if add(s); len(best.rows) == q.Limit {
				break
			}
		}
		_, out.Total = e.Subscriptions(0, 0)
	}
	for _, p := range best.cut() {
		_, connected := e.Client(p.Row.ClientID)
		out.Rows = append(out.Rows, placed[api.Subscription]{p.At, api.Subscription{
			ClientId: p.Row.ClientID, Node: m.o.Node, Filter: p.At.Filter, Qos: int(p.Row.QoS), Connected: connected, NoLocal: nonZero(p.Row.NoLocal),
		}})
	}
	return out, nil
}

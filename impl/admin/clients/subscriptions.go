package clients

import (
	"context"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
)

// askSubscriptions is the query for one node's part of a subscription search.
const askSubscriptions admin.Query[subscriptionSearch, part[api.Subscription]] = "subscriptions"

// subscriptionSearch holds the arguments of askSubscriptions. An empty string matches everything.
type subscriptionSearch struct {
	Client, Topic, Text string
	After               *position
	Limit               int
}

// SearchSubscriptions searches the subscriptions of clients.
func (s *Service) SearchSubscriptions(ctx context.Context, p api.SearchSubscriptionsParams) (api.Subscriptions, error) {
	after, err := parseCursor(p.Cursor)
	if err != nil {
		return api.Subscriptions{}, err
	}
	q := subscriptionSearch{Client: conv.Deref(p.ClientId), Topic: conv.Deref(p.Topic), Text: conv.Deref(p.Q), After: after, Limit: admin.RowLimit(p.Limit, 50) + 1}
	if q.Topic != "" && !topic.ValidName([]byte(q.Topic)) {
		return api.Subscriptions{}, &admin.Error{Kind: admin.BadTopic, Subject: q.Topic, Message: "the topic must be a valid topic name without wildcards"}
	}
	parts, err := askSubscriptions.Ask(ctx, s.cluster, conv.Deref(p.Node), q)
	if err != nil {
		return api.Subscriptions{}, err
	}
	out := api.Subscriptions{}
	out.Items, out.Total, out.Next = page(parts, q.Limit-1)
	return out, nil
}

// subscriptions handles askSubscriptions on this node.
func (s *Service) subscriptions(ctx context.Context, q subscriptionSearch) (part[api.Subscription], error) {
	e := s.cluster.Engine
	out := part[api.Subscription]{}
	best := firstRows[engine.SubscriptionInfo]{after: q.After, limit: q.Limit}
	node := s.cluster.NodeName()
	add := func(sub engine.SubscriptionInfo) {
		out.Total++
		if at := (position{Client: sub.ClientID, Filter: sub.Name(), Node: node}); best.wants(&at) {
			best.add(at, sub)
		}
	}
	named := func(sub engine.SubscriptionInfo) bool {
		part, inside := strings.CutPrefix(q.Text, "*")
		return strings.HasPrefix(sub.Name(), part) || strings.HasPrefix(sub.Filter, part) || inside && strings.Contains(sub.Name(), part)
	}
	switch {
	case q.Client != "" || q.Topic != "":
		list := slices.Values(e.SubscriptionsOf(q.Client))
		if q.Topic != "" {
			list = e.EachReceiver(q.Topic)
		}
		for sub := range list {
			if (q.Client == "" || sub.ClientID == q.Client) && named(sub) {
				add(sub)
			}
		}
	case q.Text != "":
		n := 0
		for sub := range e.SubscriptionsFrom("") {
			if n++; n%4096 == 0 && ctx.Err() != nil {
				return out, ctx.Err()
			}
			if named(sub) {
				add(sub)
			}
		}
	default:
		from := ""
		if q.After != nil {
			from = q.After.Client
		}
		for sub := range e.SubscriptionsFrom(from) {
			add(sub)
			if len(best.rows) == q.Limit {
				break
			}
		}
		_, out.Total = e.Subscriptions(0, 0)
	}
	denied := map[string]map[string]bool{} // by the ID of an offline client
	for _, p := range best.cut() {
		id := p.Row.ClientID
		_, connected := e.Client(id)
		if !connected && denied[id] == nil {
			if predictor := e.PredictSession(id); predictor != nil {
				denied[id] = predictor.DeniedSubscriptions()
			}
		}
		out.Rows = append(out.Rows, placed[api.Subscription]{p.At, api.Subscription{
			ClientId: id, Node: node, Filter: p.At.Filter, Qos: int(p.Row.QoS), Connected: connected, NoLocal: conv.NonZero(p.Row.NoLocal),
			Suspended: conv.NonZero(p.Row.Suspended), Denied: conv.NonZero(denied[id][p.Row.Name()]),
		}})
	}
	return out, nil
}

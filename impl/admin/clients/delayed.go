package clients

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
)

// The queries for delayed messages. Each message is on one node.
const (
	askDelayed       admin.Query[delayedSearch, delayedPage] = "delayed.list"
	askDeleteDelayed admin.Query[engine.DelayedQuery, int]   = "delayed.delete"
)

// Delayed lists and deletes delayed messages.
type Delayed struct{ cluster *admin.Cluster }

// NewDelayed returns the service for the delayed messages of the nodes of s, which answers its queries.
func NewDelayed(s *Service) Delayed { return Delayed{s.cluster} }

// delayedSearch holds the arguments of askDelayed.
type delayedSearch struct {
	Query    engine.DelayedQuery
	Limit    int
	Payloads bool
}

// delayedPage is the result of askDelayed.
type delayedPage struct {
	Items []api.DelayedMessage
	Total int
}

// delayedQuery validates a selection. An empty value is an error, because the engine would take it to mean all messages.
func delayedQuery(filter, publisher *string) (q engine.DelayedQuery, err error) {
	if publisher != nil && *publisher == "" {
		return q, admin.Fail(admin.BadParam, "the client ID is empty")
	}
	if filter != nil {
		err = checkFilter(*filter)
	}
	return engine.DelayedQuery{Filter: conv.Deref(filter), ClientID: conv.Deref(publisher)}, err
}

// ListDelayed returns the matching delayed messages of all nodes that are due first. Errors: BadParam.
func (s Delayed) ListDelayed(ctx context.Context, p api.ListDelayedParams, payloads bool) (api.DelayedMessages, error) {
	q, err := delayedQuery(p.Filter, p.ClientId)
	if err != nil {
		return api.DelayedMessages{}, err
	}
	limit := admin.RowLimit(p.Limit, 20)
	pages, missing, err := admin.GatherNamed(ctx, s.cluster, s.cluster.Nodes(), askDelayed.With(delayedSearch{q, limit, payloads}))
	out := api.DelayedMessages{Items: []api.DelayedMessage{}, Missing: missing}
	for _, page := range pages {
		out.Items, out.Total = append(out.Items, page.Items...), out.Total+page.Total
	}
	slices.SortStableFunc(out.Items, func(a, b api.DelayedMessage) int { return a.Due.Compare(b.Due) })
	out.Items = out.Items[:min(len(out.Items), limit)]
	return out, err
}

// delayed handles askDelayed on this node.
func (s *Service) delayed(_ context.Context, q delayedSearch) (delayedPage, error) {
	found, total, err := s.cluster.Engine.DelayedMessages(q.Query, q.Limit)
	page := delayedPage{Total: total}
	for _, d := range found {
		m := d.Message
		row := api.DelayedMessage{
			Topic: m.Topic, Size: len(m.Payload), Qos: int(m.QoS), Retain: m.Retain, From: conv.NonZero(m.From),
			At: m.At.UTC(), Due: d.Due.UTC(), Node: s.cluster.NodeName(),
		}
		if q.Payloads {
			row.Payload = new(append([]byte{}, m.Payload[:min(len(m.Payload), maxPayloadLen, maxTotalPayload/q.Limit)]...))
		}
		page.Items = append(page.Items, row)
	}
	return page, err
}

// DeleteDelayed deletes the matching delayed messages on all nodes. Errors: MissingParam, BadParam, and NodeDown if a node has not
// confirmed the deletion.
func (s Delayed) DeleteDelayed(ctx context.Context, p api.DeleteDelayedParams) (out api.DelayedDeleted, err error) {
	if p.Filter == nil && p.ClientId == nil {
		return out, admin.Fail(admin.MissingParam, "give a topic filter or a client ID; the filter # deletes all delayed messages")
	}
	q, err := delayedQuery(p.Filter, p.ClientId)
	if err != nil {
		return out, err
	}
	target := strings.TrimSpace("delayed messages " + q.Filter)
	if q.ClientID != "" {
		target += " of client " + q.ClientID
	}
	audit.Target(ctx, target)

	nodes := s.cluster.Nodes()
	counts, errs := admin.OnEach(ctx, nodes, askDeleteDelayed.With(q))
	var failures []string
	for i, n := range nodes {
		if out.Deleted += counts[i]; errs[i] != nil {
			failures = append(failures, fmt.Sprintf("node %s has not confirmed the deletion (%v)", n.Name(), errs[i]))
		}
	}
	audit.Change(ctx, nil, out)
	if failures != nil {
		return out, admin.Fail(admin.NodeDown, fmt.Sprintf("%s; messages deleted on the other nodes: %d; repeat the request when all nodes are up and upgraded",
			strings.Join(failures, "; "), out.Deleted))
	}
	return out, nil
}

// deleteDelayed handles askDeleteDelayed on this node.
func (s *Service) deleteDelayed(ctx context.Context, q engine.DelayedQuery) (int, error) {
	deleted, err := s.cluster.Engine.DeleteDelayed(ctx, q)
	if err == nil && deleted == 0 { // this may repeat a deletion that is still not persisted
		err = s.cluster.Engine.Sync(ctx)
	}
	if err != nil {
		return 0, admin.FailBy(admin.NodeDown, "the deletion is not persisted", err)
	}
	return deleted, nil
}

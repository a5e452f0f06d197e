package diagnosis

import (
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
)

// The queries for top lists.
const (
	askTopClients admin.Query[api.TopClientsParams, api.Clients]   = "top_clients"
	askTopTopics  admin.Query[api.TopTopicsParams, api.BusyTopics] = "top_topics"
	askGroups     admin.Query[api.ListGroupsParams, api.Groups]    = "groups"
)

// defaultTop is the default number of rows in a top list.
const defaultTop = 20

// metricOf returns the value of a metric in a client row.
func metricOf(c *api.Client, by api.ClientFigure) float64 {
	of := func(p *float64) float64 {
		if p == nil {
			return 0
		}
		return *p
	}
	switch by {
	case api.ClientFigureAge:
		return of(c.Age)
	case api.ClientFigureDropped:
		return float64(c.Dropped)
	case api.ClientFigureAckTime:
		return of(c.AckTime)
	case api.ClientFigureIn:
		return c.In
	case api.ClientFigureOut:
		return c.Out
	case api.ClientFigureReconnects:
		return float64(c.Reconnects)
	}
	return float64(c.Queue)
}

// metric returns the value of a metric in a sample.
func (s *sample) metric(by api.ClientFigure, now int64) float64 {
	switch by {
	case api.ClientFigureAge:
		if s.oldest == 0 {
			return 0
		}
		return float64(max(now-s.oldest, 1))
	case api.ClientFigureDropped:
		return float64(s.dropped)
	case api.ClientFigureAckTime:
		return float64(s.ackTime)
	case api.ClientFigureIn:
		return float64(s.in)
	case api.ClientFigureOut:
		return float64(s.out)
	}
	return float64(s.queue)
}

// ranked keeps the maxLen entries with the highest values.
type ranked[T any] struct {
	maxLen int
	list   []rankedValue[T]
}

type rankedValue[T any] struct {
	value float64
	of    T
}

func (r *ranked[T]) put(value float64, of T) {
	if len(r.list) >= 2*r.maxLen+16 {
		r.cut()
	}
	r.list = append(r.list, rankedValue[T]{value, of})
}

func (r *ranked[T]) cut() []rankedValue[T] {
	slices.SortStableFunc(r.list, func(a, b rankedValue[T]) int { return cmp.Compare(b.value, a.value) })
	r.list = r.list[:min(len(r.list), r.maxLen)]
	return r.list
}

// maxFresh is the number of sessions that a ranking reads itself. Reading many more could exceed the timeout of the query.
const maxFresh = 100_000

// eachSample calls f with the samples for a ranking. Rates come from the last round, but a queue can fill between two rounds, so the
// first fresh sessions are read now. f must not keep its argument.
func (m *Monitor) eachSample(by api.ClientFigure, fresh int, f func(*sample)) {
	from := ""
	if by == api.ClientFigureQueue || by == api.ClientFigureAge || by == api.ClientFigureDropped {
		rows := make([]engine.Vitals, min(stepClients, fresh))
		var s sample
		for ; fresh > 0; fresh -= len(rows) {
			n := m.o.Engine.Vitals(from, rows, false)
			for i := range rows[:n] {
				v := &rows[i]
				if s = (sample{id: v.ClientID, queue: int32(v.Queue), dropped: droppedOf(v)}); !v.Oldest.IsZero() {
					s.oldest = v.Oldest.UnixNano()
				}
				f(&s)
			}
			if n < len(rows) {
				return
			}
			from = rows[n-1].ClientID + "\x00"
		}
	}
	samples := m.latest.Load().samples
	for i := range samples {
		if samples[i].id >= from {
			f(&samples[i])
		}
	}
}

// topClients handles askTopClients on this node.
func (m *Monitor) topClients(ctx context.Context, p api.TopClientsParams) (api.Clients, error) {
	m.awaitFirstRound(ctx)
	by, now := cmp.Or(conv.Deref(p.By), api.ClientFigureQueue), m.o.Now().UnixNano()
	top, total := ranked[string]{maxLen: cmp.Or(conv.Deref(p.Limit), defaultTop)}, 0
	if by == api.ClientFigureReconnects {
		m.activity.reconnects.each(m.clock.Now(), 1, func(id string, n int, _ *repeat) {
			total++
			top.put(float64(n), id)
		})
	} else {
		m.eachSample(by, maxFresh, func(s *sample) {
			if v := s.metric(by, now); v > 0 {
				total++
				top.put(v, s.id)
			}
		})
	}
	out := api.Clients{Items: []api.Client{}, Total: total}
	for _, x := range top.cut() {
		c, there := m.Row(x.of)
		if !there && by == api.ClientFigureReconnects { // the client is offline and has no session
			c, there = api.Client{ClientId: x.of, Node: m.o.Node, Reconnects: int(x.value)}, true
		}
		if there && metricOf(&c, by) > 0 {
			out.Items = append(out.Items, c)
		}
	}
	return out, nil
}

// TopClients returns the clients with the highest value of a metric.
func (m *Monitor) TopClients(ctx context.Context, p api.TopClientsParams) (api.Clients, error) {
	all, err := askTopClients.Ask(ctx, m.cluster, conv.Deref(p.Node), p)
	if err != nil {
		return api.Clients{}, err
	}
	out := api.Clients{Items: []api.Client{}}
	for _, of := range all {
		out.Items = append(out.Items, of.Value.Items...)
		out.Total += of.Value.Total
	}
	by := cmp.Or(conv.Deref(p.By), api.ClientFigureQueue)
	slices.SortStableFunc(out.Items, func(a, b api.Client) int { return cmp.Compare(metricOf(&b, by), metricOf(&a, by)) })
	out.Items = out.Items[:min(len(out.Items), cmp.Or(conv.Deref(p.Limit), defaultTop))]
	return out, nil
}

// topTopics handles askTopTopics on this node.
func (m *Monitor) topTopics(_ context.Context, p api.TopTopicsParams) (api.BusyTopics, error) {
	return api.BusyTopics{Items: busiest(slices.Clone(m.latest.Load().busy), p)}, nil
}

// busiest sorts the topics and truncates them to the limit.
func busiest(items []api.BusyTopic, p api.TopTopicsParams) []api.BusyTopic {
	slices.SortStableFunc(items, func(a, b api.BusyTopic) int {
		if conv.Deref(p.By) == api.TopTopicsParamsByBytes {
			return cmp.Compare(b.Bytes, a.Bytes)
		}
		return cmp.Compare(b.Messages, a.Messages)
	})
	return items[:min(len(items), cmp.Or(conv.Deref(p.Limit), defaultTop))]
}

// TopTopics returns the busiest topics. The traffic of a topic is summed over all nodes.
func (m *Monitor) TopTopics(ctx context.Context, p api.TopTopicsParams) (api.BusyTopics, error) {
	limit := 1000 // a topic that ranks lower on every node can still rank first overall
	all, err := askTopTopics.Ask(ctx, m.cluster, conv.Deref(p.Node), api.TopTopicsParams{By: p.By, Limit: &limit})
	if err != nil {
		return api.BusyTopics{}, err
	}
	items, places := []api.BusyTopic{}, map[string]int{}
	for _, of := range all {
		for _, x := range of.Value.Items {
			i, there := places[x.Topic]
			if !there {
				places[x.Topic] = len(items)
				items = append(items, x)
				continue
			}
			y := &items[i]
			mine, its := conv.Deref(y.Share)*y.Messages, conv.Deref(x.Share)*x.Messages
			if its > mine {
				y.Publisher, mine = x.Publisher, its
			}
			y.Messages += x.Messages
			y.Bytes += x.Bytes
			share := mine / max(y.Messages, 1e-9)
			y.Share = &share
		}
	}
	return api.BusyTopics{Items: busiest(items, p)}, nil
}

// groups handles askGroups on this node.
func (m *Monitor) groups(context.Context, api.ListGroupsParams) (api.Groups, error) {
	all := m.latest.Load().groups
	return api.Groups{Items: all, Total: len(all)}, nil
}

// Groups returns the shared subscriptions with the most queued messages. A group with members on several nodes is one
// row.
func (m *Monitor) Groups(ctx context.Context, p api.ListGroupsParams) (api.Groups, error) {
	all, err := askGroups.Ask(ctx, m.cluster, "", p)
	if err != nil {
		return api.Groups{}, err
	}
	items, places := []api.Group{}, map[[2]string]int{}
	for _, of := range all {
		for _, x := range of.Value.Items {
			key := [2]string{x.Group, x.Filter}
			i, there := places[key]
			if !there {
				places[key] = len(items)
				items = append(items, x)
				continue
			}
			y := &items[i]
			y.Members += x.Members
			y.Online += x.Online
			y.Queue += x.Queue
			y.QueueRate, y.Out = sum(y.QueueRate, x.QueueRate), sum(y.Out, x.Out)
			if x.Age != nil && *x.Age > conv.Deref(y.Age) {
				y.Age = x.Age
			}
		}
	}
	slices.SortStableFunc(items, func(a, b api.Group) int {
		return cmp.Or(cmp.Compare(b.Queue, a.Queue), cmp.Compare(a.Filter, b.Filter), cmp.Compare(a.Group, b.Group))
	})
	return api.Groups{Items: items[:min(len(items), cmp.Or(conv.Deref(p.Limit), defaultTop))], Total: len(items)}, nil
}

func sum(a, b *float64) *float64 {
	n := conv.Deref(a) + conv.Deref(b)
	return &n
}

// SortKey implements clients.Samples. It uses the last round, so that the order is stable from page to page.
func (m *Monitor) SortKey(by api.ClientOrder) func(id string) float64 {
	samples, now := m.latest.Load().samples, m.clock.Now()
	return func(id string) float64 {
		if by == api.ClientOrderReconnects {
			return float64(m.activity.reconnects.count(id, now))
		}
		for len(samples) > 0 && samples[0].id < id {
			samples = samples[1:]
		}
		if len(samples) > 0 && samples[0].id == id {
			return samples[0].order(by)
		}
		return 0
	}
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

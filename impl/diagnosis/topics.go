package diagnosis

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
)

// askTopics is the query for the child levels of a topic.
const askTopics admin.Query[api.BrowseTopicsParams, api.TopicLevels] = "topics"

// defaultPageSize is the default number of rows in a page.
const defaultPageSize = 50

// busyNow converts the counts of busy topics over a period to rates, sorted by topic.
func busyNow(found []engine.BusyTopic, seconds float64) []api.BusyTopic {
	out := make([]api.BusyTopic, 0, len(found))
	for i := range found {
		x := &found[i]
		if x.Messages <= 0 {
			continue
		}
		share := float64(x.FromMessages) / float64(x.Messages)
		row := api.BusyTopic{Topic: x.Topic, Messages: float64(x.Messages) / seconds, Bytes: float64(x.Bytes) / seconds, Share: &share}
		if x.From != "" {
			row.Publisher = &x.From
		}
		out = append(out, row)
	}
	slices.SortFunc(out, func(a, b api.BusyTopic) int { return cmp.Compare(a.Topic, b.Topic) })
	return out
}

// topics handles askTopics on this node.
func (m *Monitor) topics(_ context.Context, p api.BrowseTopicsParams) (api.TopicLevels, error) {
	prefix := ""
	if p.Under != nil {
		prefix = *p.Under + "/"
	}
	limit := cmp.Or(conv.Deref(p.Limit), defaultPageSize)
	busy := m.latest.Load().busy
	names := make([]string, len(busy))
	for i := range busy {
		names[i] = busy[i].Topic
	}
	levels, more := m.o.Engine.TopicLevels(prefix, p.Cursor, limit, names)
	out := api.TopicLevels{Items: make([]api.TopicLevel, len(levels))}
	for i := range levels {
		x := &levels[i]
		row := api.TopicLevel{Level: x.Level, Topic: x.Topic, Deeper: x.Deeper, Retained: x.Retained}
		if x.RetainedBelow > 0 {
			row.RetainedBelow = &x.RetainedBelow
		}
		if x.Subscribers > 0 {
			row.Subscribers = &x.Subscribers
		}
		var messages, bytes float64
		add := func(from string, in func(string) bool) {
			at, _ := slices.BinarySearch(names, from)
			for ; at < len(names) && in(names[at]); at++ {
				messages += busy[at].Messages
				bytes += busy[at].Bytes
			}
		}
		add(x.Topic, func(s string) bool { return s == x.Topic })
		add(x.Topic+"/", func(s string) bool { return strings.HasPrefix(s, x.Topic+"/") })
		if messages > 0 {
			row.Messages, row.Bytes = &messages, &bytes
		}
		out.Items[i] = row
	}
	if more && len(levels) > 0 {
		out.Next = &levels[len(levels)-1].Level
	}
	return out, nil
}

// Topics returns one page of the child levels of a topic, sorted by name.
func (m *Monitor) Topics(ctx context.Context, p api.BrowseTopicsParams) (api.TopicLevels, error) {
	all, err := askTopics.Ask(ctx, m.cluster, "", p)
	if err != nil {
		return api.TopicLevels{}, err
	}
	out, places := api.TopicLevels{Items: []api.TopicLevel{}}, map[string]int{}
	var end *string // the last level that every node has covered
	for _, of := range all {
		if next := of.Value.Next; next != nil && (end == nil || *next < *end) {
			end = next
		}
		for _, x := range of.Value.Items {
			i, there := places[x.Level]
			if !there {
				places[x.Level] = len(out.Items)
				out.Items = append(out.Items, x)
				continue
			}
			y := &out.Items[i]
			y.Deeper, y.Retained = y.Deeper || x.Deeper, y.Retained || x.Retained
			if conv.Deref(x.RetainedBelow) > conv.Deref(y.RetainedBelow) { // every node has the same retained messages, so do not add them up
				y.RetainedBelow = x.RetainedBelow
			}
			if n := conv.Deref(x.Subscribers) + conv.Deref(y.Subscribers); n > 0 {
				y.Subscribers = &n
			}
			if x.Messages != nil {
				y.Messages, y.Bytes = sum(y.Messages, x.Messages), sum(y.Bytes, x.Bytes)
			}
		}
	}
	slices.SortFunc(out.Items, func(a, b api.TopicLevel) int { return cmp.Compare(a.Level, b.Level) })
	n := min(len(out.Items), cmp.Or(conv.Deref(p.Limit), defaultPageSize))
	for end != nil && n > 0 && out.Items[n-1].Level > *end {
		n--
	}
	if more := end != nil || n < len(out.Items); more && n > 0 {
		out.Next = &out.Items[n-1].Level
	}
	out.Items = out.Items[:n]
	return out, nil
}

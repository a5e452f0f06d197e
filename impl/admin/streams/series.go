package streams

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
	"github.com/lacewing-mqtt/lacewing/plugins/rules"
)

// seriesTime is how long a series may take.
const seriesTime = 5 * time.Second

// Series aggregates a numeric field of the selected messages over equal intervals.
func (s *Service) Series(ctx context.Context, name string, p api.GetStreamSeriesParams) (api.StreamSeries, error) {
	audit.Target(ctx, "stream "+name)
	var out api.StreamSeries
	q, err := Select(p.Filter, p.Since, p.Until, p.Offset).Query()
	if err != nil {
		return out, err
	}
	field, err := rulesql.ParseNumberField(conv.Deref(p.Field))
	if err != nil {
		return out, invalid("invalid field: %v", err)
	}
	release, err := s.acquire(s.queries)
	if err != nil {
		return out, err
	}
	defer release()
	info, err := s.info(ctx, name)
	if err != nil {
		return out, Translate(name, err)
	}

	since, until := periodOf(q, info)
	points := int64(conv.Or(p.Points, 200))
	width := (until - since + points - 1) / points
	intervals := make([]interval, (until-since+width-1)/width)
	out.Since, out.Until, out.IntervalMs = time.UnixMilli(since).UTC(), time.UnixMilli(until).UTC(), width
	q.Backward, q.To = true, info.LastOffset+1
	reached := out.Until
	byTopic, maxTopics := map[string][]interval{}, conv.Deref(p.Topics)
	decoder := rules.Of(s.cluster.Plugins)
	complete, err := s.scan(ctx, name, q, seriesTime, func(m *engine.StreamMessage) bool {
		reached = m.At
		v, ok := field.Read(m.Payload)
		if !ok && decoder != nil {
			d, _ := decoder.Decode(m.Topic, m.Payload, m.At) // without values, the message is skipped
			v, ok = field.Read(d.Values)
		}
		if !ok {
			out.Skipped++
			return true
		}
		// A message can lie outside the default period, for example after a step of the clock.
		i := max(0, min((m.At.UnixMilli()-since)/width, int64(len(intervals)-1)))
		intervals[i].add(v)
		if byTopic[m.Topic] == nil && len(byTopic) < maxTopics {
			byTopic[strings.Clone(m.Topic)] = make([]interval, len(intervals))
		}
		if own := byTopic[m.Topic]; own != nil {
			own[i].add(v)
		} else if maxTopics > 0 && out.MoreTopics == nil {
			out.MoreTopics = new(true)
		}
		return true
	})
	if !complete {
		out.Truncated, out.Reached = true, new(reached.UTC())
	}
	out.Points = pointsOf(intervals, since, width)
	if maxTopics > 0 {
		out.Topics = &[]api.TopicSeries{}
		for _, topic := range slices.Sorted(maps.Keys(byTopic)) {
			*out.Topics = append(*out.Topics, api.TopicSeries{Topic: topic, Points: pointsOf(byTopic[topic], since, width)})
		}
	}
	return out, err
}

// pointsOf returns the intervals that have values. since and width are in milliseconds.
func pointsOf(intervals []interval, since, width int64) []api.StreamPoint {
	points := []api.StreamPoint{}
	for i, v := range intervals {
		if v.count > 0 {
			points = append(points, api.StreamPoint{At: time.UnixMilli(since + int64(i)*width).UTC(), Count: v.count, Min: v.min, Max: v.max, Avg: v.average()})
		}
	}
	return points
}

// periodOf returns the period of a series in Unix milliseconds. It is never empty.
func periodOf(q engine.StreamQuery, info engine.StreamInfo) (since, until int64) {
	oldest, newest := info.Oldest, info.Newest
	if info.Messages == 0 {
		oldest, newest = time.Now(), time.Now()
	}
	since, until = oldest.UnixMilli(), newest.UnixMilli()+1
	if !q.Until.IsZero() {
		until = q.Until.Add(time.Millisecond - 1).UnixMilli()
		since = min(since, until-1)
	}
	if !q.Since.IsZero() {
		since = q.Since.UnixMilli()
	}
	return since, max(until, since+1)
}

// interval aggregates values.
type interval struct {
	count    int64
	min, max float64
	sum      float64 // divided by sumScale
}

// sumScale keeps the sum of very large values finite. It is a power of two, so it does not affect rounding.
const sumScale = 1 << 40

func (i *interval) add(v float64) {
	if i.count == 0 {
		i.min, i.max = v, v
	}
	i.count, i.min, i.max, i.sum = i.count+1, min(i.min, v), max(i.max, v), i.sum+v/sumScale
}

func (i *interval) average() float64 { return max(i.min, min(i.sum/float64(i.count)*sumScale, i.max)) }

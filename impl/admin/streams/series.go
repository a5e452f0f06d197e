package streams

import (
	"cmp"
	"context"
	"errors"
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
	q, err := Select(p.Filter, p.Since, p.Until, p.Offset).queryAsCaller(ctx)
	if err != nil {
		return out, err
	}
	field, err := rulesql.ParseNumberField(conv.Deref(p.Field))
	if err != nil {
		return out, invalid("invalid field: %v", err)
	}
	release, err := s.acquire(ctx, s.queries)
	if err != nil {
		return out, err
	}
	defer release()
	info, err := s.info(ctx, name)
	if err != nil {
		return out, Translate(name, err)
	}

	q.Backward, q.To = true, info.LastOffset+1
	blank := aggregation{
		query: q, field: field, decoder: rules.Of(s.cluster.Plugins), points: int64(conv.Or(p.Points, 200)), maxTopics: conv.Deref(p.Topics),
	}
	blank.since, blank.until = periodOf(q, info)
	a := blank
	err = s.aggregate(ctx, info, &a)
	if err == nil && !a.out.Truncated && a.earliest < a.since { // the default period has to include the buffered samples
		blank.since = a.earliest
		a = blank
		err = s.aggregate(ctx, info, &a)
	}
	return a.result(), err
}

// maxLateness is how long after a period the Sparkplug samples that belong to it are looked for.
const maxLateness = 24 * time.Hour

// aggregation builds a series. Its times are in Unix milliseconds.
type aggregation struct {
	query        engine.StreamQuery
	field        *rulesql.NumberField
	decoder      *rules.Engine // nil while the rule engine is not running
	points       int64
	maxTopics    int
	since, until int64

	out          api.StreamSeries
	intervals    []interval
	byTopic      map[string][]interval
	earliest     int64 // of the samples that precede a default period, or else since
	reached      time.Time
	hasSparkplug bool
}

// aggregate passes the messages of a's period to it, and then the later ones that may have samples of that period.
func (s *Service) aggregate(ctx context.Context, info engine.StreamInfo, a *aggregation) error {
	width := (a.until - a.since + a.points - 1) / a.points
	a.out.Since, a.out.Until, a.out.IntervalMs = time.UnixMilli(a.since).UTC(), time.UnixMilli(a.until).UTC(), width
	a.intervals, a.byTopic = make([]interval, (a.until-a.since+width-1)/width), map[string][]interval{}
	a.earliest, a.reached = a.since, a.out.Until
	deadline := time.Now().Add(seriesTime)
	complete, err := s.scan(ctx, info.Name, a.query, seriesTime, a.addMessage)
	if !complete || a.out.Truncated {
		a.out.Truncated, a.out.Reached = true, new(a.reached.UTC())
		return err
	}
	namesSparkplug := slices.ContainsFunc(slices.Concat(a.query.Filters, info.Filters), func(f string) bool { return strings.Contains(f, "spBv1.0") })
	if a.query.Until.IsZero() || (!a.hasSparkplug && !namesSparkplug) {
		return nil
	}
	later := a.query
	later.Backward, later.Since, later.Until = false, a.query.Until, a.query.Until.Add(maxLateness)
	complete, err = s.scan(ctx, info.Name, later, time.Until(deadline), func(m *engine.StreamMessage, place rules.Place) bool {
		d := a.decode(m, place)
		a.addSamples(m.Topic, d.Samples)
		return !a.out.Truncated
	})
	if !complete || a.out.Truncated {
		a.out.Truncated = false
		a.out.Warning = cmp.Or(a.out.Warning, "buffered samples may be missing, because the time did not suffice to read the messages after the period")
	}
	return err
}

func (a *aggregation) decode(m *engine.StreamMessage, place rules.Place) (d rules.Decoded) {
	if a.decoder != nil {
		d, _ = a.decoder.Decode(m.Topic, m.Payload, m.At, place) // without values, the message is skipped
	}
	a.hasSparkplug = a.hasSparkplug || d.Format == rules.FormatSparkplug
	a.out.Truncated = errors.Is(d.Err, rules.ErrBirthsPending)
	return d
}

// addMessage adds the values of a message of the period, and reports whether to continue.
func (a *aggregation) addMessage(m *engine.StreamMessage, place rules.Place) bool {
	v, ok := a.field.Read(m.Payload)
	var d rules.Decoded
	if !ok {
		d = a.decode(m, place)
		v, ok = a.field.Read(d.Values)
	}
	if d.Err != nil {
		d.Warning = d.Err.Error()
	}
	switch {
	case a.out.Truncated:
		a.out.Warning = d.Warning
		return false
	case a.addSamples(m.Topic, d.Samples):
	case ok:
		a.add(m.Topic, m.At.UnixMilli(), v)
	default:
		a.out.Skipped++
		a.out.Warning = cmp.Or(a.out.Warning, d.Warning)
	}
	a.reached = m.At
	return true
}

// addSamples adds the samples that lie in the period, and reports whether any sample has the field.
func (a *aggregation) addSamples(topic string, all []rules.Samples) (found bool) {
	for _, s := range all {
		v, ok := a.field.Read(s.Values)
		found = found || ok
		at := s.At.UnixMilli()
		isOutside := (!a.query.Since.IsZero() && at < a.since) || (!a.query.Until.IsZero() && at >= a.until)
		switch {
		case !ok || isOutside:
		case at < a.since-a.out.IntervalMs:
			a.earliest = min(a.earliest, at)
		default:
			a.add(topic, at, v)
		}
	}
	return found
}

func (a *aggregation) add(topic string, at int64, v float64) {
	// A message can lie outside the default period, for example after a step of the clock.
	i := max(0, min((at-a.since)/a.out.IntervalMs, int64(len(a.intervals)-1)))
	a.intervals[i].add(v)
	if a.byTopic[topic] == nil && len(a.byTopic) < a.maxTopics {
		a.byTopic[strings.Clone(topic)] = make([]interval, len(a.intervals))
	}
	if own := a.byTopic[topic]; own != nil {
		own[i].add(v)
	} else if a.maxTopics > 0 && a.out.MoreTopics == nil {
		a.out.MoreTopics = new(true)
	}
}

func (a *aggregation) result() api.StreamSeries {
	out := a.out
	out.Points = pointsOf(a.intervals, a.since, out.IntervalMs)
	if a.maxTopics > 0 {
		out.Topics = &[]api.TopicSeries{}
		for _, topic := range slices.Sorted(maps.Keys(a.byTopic)) {
			*out.Topics = append(*out.Topics, api.TopicSeries{Topic: topic, Points: pointsOf(a.byTopic[topic], a.since, out.IntervalMs)})
		}
	}
	return out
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

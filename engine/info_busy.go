package engine

import (
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// BusyTopic estimates the traffic on a topic from a sample.
type BusyTopic struct {
	Topic           string
	Messages, Bytes int64  // Bytes counts payloads only
	From            string // client ID of the busiest publisher
	FromMessages    int64
}

// Limits of the sample: the number of topics, the publishers per topic, and the total bytes of topic names above which
// topics longer than busyLongTopic are skipped.
const (
	maxBusyTopics     = 512
	maxBusyPublishers = 4
	maxBusyNameBytes  = 4 << 20
	busyLongTopic     = 1 << 10
)

// busyTopics finds the topics with the most messages, using the Space-Saving algorithm of Metwally et al. on a random
// sample. When the list is full, a new topic replaces the one with the lowest count, and inherits that count as its
// error bound.
type busyTopics struct {
	every atomic.Int64 // one message in this many is sampled; 0 disables sampling

	mu     sync.Mutex
	list   []busyTopic
	places map[string]int
	names  int   // total bytes of the topic names
	tick   int64 // the instant at which the current period began
	seen   int   // samples in the current period
}

type busyTopic struct {
	BusyTopic
	overcount int64 // the part of Messages that may belong to other topics
	from      [maxBusyPublishers]busyPublisher
}

type busyPublisher struct {
	id string
	n  int64
}

// BusyTopics returns the topics with the most messages since the previous call, in no particular order. It excludes
// $SYS topics and messages forwarded by other nodes. The first call starts the sampling and returns nothing. Each call
// resets the counts, so there should be only one caller.
func (e *Engine) BusyTopics() []BusyTopic {
	return e.busy.take()
}

func (t *busyTopics) take() []BusyTopic {
	t.every.CompareAndSwap(0, 1)
	t.mu.Lock()
	list := t.list
	t.list, t.places, t.names = make([]busyTopic, 0, min(len(list)+8, maxBusyTopics)), make(map[string]int, len(list)), 0
	t.mu.Unlock()
	out := make([]BusyTopic, 0, len(list))
	for i := range list {
		x := &list[i]
		certain := x.Messages - x.overcount
		x.Bytes = int64(float64(x.Bytes) * float64(certain) / float64(x.Messages))
		x.Messages = certain
		top := slices.MaxFunc(x.from[:], func(a, b busyPublisher) int { return int(a.n - b.n) })
		x.From, x.FromMessages = top.id, min(top.n, certain)
		out = append(out, x.BusyTopic)
	}
	return out
}

// idleSampleInterval is the number of messages after which a Batch checks again whether sampling has started.
const idleSampleInterval = 1 << 10

// sample counts m on behalf of all messages since the last sample, and schedules the next sample. The gap is random, so
// that every message has the same probability even in a short-lived Batch.
func (b *Batch) sample(m *Message, en *topicEntry) {
	t := &b.e.busy
	every := t.every.Load()
	switch {
	case every == 0:
		b.weight, b.unsampled = 0, idleSampleInterval
		return
	case b.weight == 0: // this Batch has not sampled yet
		b.weight = every
		if b.unsampled = b.skip(); b.unsampled > 0 {
			b.unsampled--
			return
		}
	}
	if !en.crossed && !en.sys {
		t.add(b.now, m, b.weight)
	}
	b.weight = t.every.Load()
	b.unsampled = b.skip()
}

// skip returns a random number of messages to skip, such that one in b.weight is sampled on average.
func (b *Batch) skip() int64 {
	if b.weight == 1 {
		return 0
	}
	u := (float64(b.random()) + 0.5) / (1 << 32)
	return int64(math.Log(u) / math.Log1p(-1/float64(b.weight)))
}

// The sampling rate adapts to the load. It is halved after busyManySamples within one busyTick, and doubled after fewer
// than busyFewSamples.
const (
	busyTick          = int64(100 * time.Millisecond)
	busyManySamples   = 200
	busyFewSamples    = 50
	maxSampleInterval = 1 << 20
)

func (t *busyTopics) add(now int64, m *Message, weight int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if now-t.tick >= busyTick {
		if every := t.every.Load(); t.seen < busyFewSamples && every > 1 {
			t.every.Store(every / 2)
		}
		t.tick, t.seen = now, 0
	}
	if t.seen++; t.seen >= busyManySamples {
		t.seen = 0
		t.every.Store(min(t.every.Load()*2, maxSampleInterval))
	}
	i, known := t.places[m.Topic]
	switch {
	case known:
	case len(m.Topic) > busyLongTopic && t.names+len(m.Topic) > maxBusyNameBytes:
		return
	case t.places == nil: // BusyTopics has not been called yet
		return
	case len(t.list) < maxBusyTopics:
		i = len(t.list)
		t.list = append(t.list, busyTopic{Topic: m.Topic})
	default:
		for j := range t.list {
			if t.list[j].Messages < t.list[i].Messages {
				i = j
			}
		}
		old := &t.list[i]
		delete(t.places, old.Topic)
		t.names -= len(old.Topic)
		*old = busyTopic{Topic: m.Topic, Messages: old.Messages, Bytes: old.Bytes, overcount: old.Messages}
	}
	x := &t.list[i]
	if !known {
		t.places[m.Topic] = i
		t.names += len(m.Topic)
	}
	x.Messages += weight
	x.Bytes += weight * int64(len(m.Payload))
	p := &x.from[0]
	for j := range x.from {
		q := &x.from[j]
		if q.id == m.From && q.n > 0 {
			p = q
			break
		}
		if q.n < p.n {
			p = q
		}
	}
	p.id = m.From
	p.n += weight
}

// Package monitor has bounded tables of what an operator wants to find among very many topics and clients.
package monitor

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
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
	MaxBusyTopics     = 512
	maxBusyPublishers = 4
	maxBusyNameBytes  = 4 << 20
	busyLongTopic     = 1 << 10
)

// BusyTopics finds the topics with the most messages, using the Space-Saving algorithm of Metwally et al. on a random
// sample. When the list is full, a new topic replaces the one with the lowest count, and inherits that count as its
// error bound.
type BusyTopics struct {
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

// Interval returns the number of messages for which one sample stands. It is 0 until the first call of Take.
func (t *BusyTopics) Interval() int64 { return t.every.Load() }

// Take returns the topics that were sampled since the previous call, and begins a new sample.
func (t *BusyTopics) Take() []BusyTopic {
	t.every.CompareAndSwap(0, 1)
	t.mu.Lock()
	list := t.list
	t.list, t.places, t.names = make([]busyTopic, 0, min(len(list)+8, MaxBusyTopics)), make(map[string]int, len(list)), 0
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

// The sampling rate adapts to the load. It is halved after busyManySamples within one busyTick, and doubled after fewer
// than busyFewSamples.
const (
	busyTick          = int64(100 * time.Millisecond)
	busyManySamples   = 200
	busyFewSamples    = 50
	maxSampleInterval = 1 << 20
)

// Add counts m as weight messages.
func (t *BusyTopics) Add(now int64, m *message.Message, weight int64) {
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
	case t.places == nil: // Take has not been called yet
		return
	case len(t.list) < MaxBusyTopics:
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

package engine

import (
	"math"

	"github.com/lacewing-mqtt/lacewing/engine/internal/monitor"
)

// BusyTopic estimates the traffic on a topic from a sample.
//
// Its fields are:
//
//	Topic           string
//	Messages, Bytes int64  // Bytes counts payloads only
//	From            string // client ID of the busiest publisher
//	FromMessages    int64
type BusyTopic = monitor.BusyTopic

// BusyTopics returns the topics with the most messages since the previous call, in no particular order. It excludes
// $SYS topics and messages forwarded by other nodes. The first call starts the sampling and returns nothing. Each call
// resets the counts, so there should be only one caller.
func (e *Engine) BusyTopics() []BusyTopic {
	return e.busy.Take()
}

// idleSampleInterval is the number of messages after which a Batch checks again whether sampling has started.
const idleSampleInterval = 1 << 10

// sample counts m on behalf of all messages since the last sample, and schedules the next sample. The gap is random, so
// that every message has the same probability even in a short-lived Batch.
func (b *Batch) sample(m *Message, en *topicEntry) {
	t := &b.e.busy
	every := t.Interval()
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
		t.Add(b.now, m, b.weight)
	}
	b.weight = t.Interval()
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

// OverflowRetention is how long [Engine.Overflows] reports a client after its last dropped message.
const OverflowRetention = monitor.OverflowRetention

// An Overflow counts the QoS 1 and 2 messages that a client's queue has dropped for lack of room. It outlives the session.
//
// Its fields are:
//
//	ClientID    string // empty for the sum of the clients that exceed the size of the table
//	Dropped     int64
//	First, Last time.Time
//	Limit       string // describes the limit that the queue has reached
//	FixedWindow string // see Vitals.FixedWindow
type Overflow = monitor.Overflow

// Overflows returns the clients whose queues have dropped messages within OverflowRetention, sorted by client ID.
func (e *Engine) Overflows() (all []Overflow) {
	return e.overflows.List(e.time(), &e.timeline)
}

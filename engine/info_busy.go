package engine

import (
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// BusyTopic is what was published to a topic, estimated from a sample.
type BusyTopic struct {
	Topic           string
	Messages, Bytes int64  // of payload
	From            string // client id of whoever published most of it
	FromMessages    int64
}

// The bounds of what is remembered of busy topics: topics, publishers of each, and bytes of their names above which
// long ones are passed over.
const (
	busyMost      = 512
	busyFrom      = 4
	busyNames     = 4 << 20
	busyLongTopic = 1 << 10
)

// busyTopics finds the topics that get most messages: space-saving, by A. Metwally and others, over one message in
// every. The topic with the fewest gives its place, and its count as a fault, to one that is new.
type busyTopics struct {
	every atomic.Int64 // 0: nobody wants to know

	mu     sync.Mutex
	list   []busyTopic
	places map[string]int
	names  int   // bytes
	tick   int64 // when seen began, ns since the epoch
	seen   int   // samples since
}

type busyTopic struct {
	BusyTopic
	fault int64 // what of Messages may be those of others
	from  [busyFrom]busyPublisher
}

type busyPublisher struct {
	id string
	n  int64
}

// BusyTopics gives the topics with most messages since the last call, those of $SYS and of other nodes left out, in no
// order. The first call begins to take samples and gives none. It is for one observer.
func (e *Engine) BusyTopics() []BusyTopic {
	t := &e.busy
	t.every.CompareAndSwap(0, 1)
	t.mu.Lock()
	list := t.list
	t.list, t.places, t.names = make([]busyTopic, 0, min(len(list)+8, busyMost)), make(map[string]int, len(list)), 0
	t.mu.Unlock()
	out := make([]BusyTopic, 0, len(list))
	for i := range list {
		x := &list[i]
		sure := x.Messages - x.fault
		x.Bytes = int64(float64(x.Bytes) * float64(sure) / float64(x.Messages))
		x.Messages = sure
		top := slices.MaxFunc(x.from[:], func(a, b busyPublisher) int { return int(a.n - b.n) })
		x.From, x.FromMessages = top.id, min(top.n, sure)
		out = append(out, x.BusyTopic)
	}
	return out
}

// unwatched is after how many messages a Batch asks again whether somebody wants to know.
const unwatched = 1 << 10

// sample counts m for all messages since the last sample, and says when the next one is due: by chance, and each
// message with the same one, however short the life of a Batch is.
func (b *Batch) sample(m *Message, en *topicEntry) {
	t := &b.e.busy
	every := t.every.Load()
	switch {
	case every == 0:
		b.weight, b.unsampled = 0, unwatched
		return
	case b.weight == 0: // it has taken none yet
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

// skip is how many messages are passed over when one in weight is taken.
func (b *Batch) skip() int64 {
	if b.weight == 1 {
		return 0
	}
	u := (float64(b.random()) + 0.5) / (1 << 32)
	return int64(math.Log(u) / math.Log1p(-1/float64(b.weight)))
}

// The samples of a tenth of a second: above the most fewer messages are looked at, below the least more.
const (
	busyTick  = int64(100 * time.Millisecond)
	busyMany  = 200
	busyFew   = 50
	busyRarer = 1 << 20
)

func (t *busyTopics) add(now int64, m *Message, weight int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if now-t.tick >= busyTick {
		if every := t.every.Load(); t.seen < busyFew && every > 1 {
			t.every.Store(every / 2)
		}
		t.tick, t.seen = now, 0
	}
	if t.seen++; t.seen >= busyMany {
		t.seen = 0
		t.every.Store(min(t.every.Load()*2, busyRarer))
	}
	i, known := t.places[m.Topic]
	switch {
	case known:
	case len(m.Topic) > busyLongTopic && t.names+len(m.Topic) > busyNames:
		return
	case t.places == nil: // not asked for yet
		return
	case len(t.list) < busyMost:
		i = len(t.list)
		t.list = append(t.list, busyTopic{BusyTopic: BusyTopic{Topic: m.Topic}})
	default:
		for j := range t.list {
			if t.list[j].Messages < t.list[i].Messages {
				i = j
			}
		}
		old := &t.list[i]
		delete(t.places, old.Topic)
		t.names -= len(old.Topic)
		*old = busyTopic{BusyTopic: BusyTopic{Topic: m.Topic, Messages: old.Messages, Bytes: old.Bytes}, fault: old.Messages}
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

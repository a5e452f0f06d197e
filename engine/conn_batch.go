package engine

import (
	"math/rand/v2"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// Batch is the scratch of one driver goroutine, which alone may use it: counters, touched connections and caches of one
// round of input. Drivers with a goroutine for each connection share a few from a pool: a Batch that was flushed
// belongs to nobody.
type Batch struct {
	e       *Engine
	shard   *counterShard     // where Flush adds counts
	counts  [NumMetrics]int64 // of this round
	swept   uint32            // Engine.sweeps when sweep ran last
	now     int64             // ns since the epoch, read once a round; 0 between rounds
	touched []*Conn           // have output that this Batch will write
	urgent  []*Conn           // of these, those that have much
	feeds   sessionQueue      // can take more retained messages
	vec     [][]byte          // what Transport.Write gets
	staged  Position          // what the answers to the packet in hand wait for
	wanted  Position          // what this round waits for

	topics      *topicCache    // nil until used
	cacheMisses int            // topics that the read in hand had and the cache had not
	lookAhead   bool           // there were many in the last one: foresee pays
	ahead       []*filterNode  // scratch of foresee
	sum         int            // of what foresee and its like have read, so that the compiler keeps that
	recent      *topicEntry    // of topics, used last
	crossing    *topicCache    // the same for messages of other nodes
	peer        string         // node that the message in hand has come from; "" for this one
	publishLock *publishLock   // that publications of QoS 1 and 2 hold
	share       string         // name of the shared subscription that a message of another node is for; "" for none
	one         [1]*shareGroup // scratch of crossed
	feed        *retainedFeed  // whose retained message is being delivered; nil for other messages
	nodes       []*filterNode  // scratch of match
	seen        map[*Session]int32
	mostSeen    int    // that it has held
	name        []byte // scratch: a topic name
	alias       []byte // scratch: the topic of an alias

	in     packet.Publish // decoded
	ack    packet.Ack
	out    packet.Publish    // encoded for one receiver
	origin packet.Properties // scratch: the properties of a message to another node
	msg    Message           // the message in hand, for hooks
	info   ClientInfo        // of described
	fanout fanout            // of the publication in hand
	fed    fanout            // of what a queue or the retainer gives out
	bytes  []byte            // scratch: one encoded packet
	events []event

	described *Conn      // that the access rules were asked about last in this round
	unknown   *aclLookup // that allowed has no answer to; nil otherwise

	answers   []byte // acknowledgements for the connection in hand that wait for nothing, see answer
	answered  int    // how many
	answering *Conn  // that connection, while there are some
	spares    spares // messages to use again
	unsampled int64  // messages until the next sample of busy topics
	weight    int64  // how many the sample stands for

	delivery StoredDelivery // scratch
	lines    []traceLine    // of traces
	rand     *rand.Rand
}

// NewBatch makes the scratch of one driver goroutine.
func (e *Engine) NewBatch() *Batch {
	shard := &e.counters[e.batchCount.Add(1)%counterShards]
	return &Batch{e: e, shard: shard, publishLock: &e.moves.locks[e.batchCount.Load()%publishLocks], seen: map[*Session]int32{}}
}

// borrowBatch gives a Batch for work outside of drivers; giveBack flushes it.
func (e *Engine) borrowBatch() *Batch {
	b := e.batches.Get().(*Batch)
	b.begin()
	return b
}

func (b *Batch) release() {
	b.Flush()
	b.e.batches.Put(b)
}

// begin starts a round if none is in progress.
func (b *Batch) begin() {
	if b.now == 0 {
		b.now = b.e.time()
	}
}

// Flush publishes the counters and writes every connection that has output since the last Flush once. Retained messages
// that are left go out from Run.
func (b *Batch) Flush() {
	b.finish()
	for b.feeds.len() > 0 {
		b.e.needPump(b.feeds.pop())
	}
}

// FlushRound is Flush for a driver that, as long as it answers more, looks for input without waiting and calls it
// again: each time one chunk of the retained messages that are left goes out, behind what came for others. If Run sent
// them for such drivers too, it would keep Go's scheduler on one processor from looking at the network for 10 ms at a
// time.
func (b *Batch) FlushRound() (more bool) {
	b.finish()
	if b.feeds.len() > 0 {
		b.begin()
		b.e.feedDue(b, b.feeds.pop())
		b.finish()
	}
	return b.feeds.len() > 0
}

// sessionQueue is sessions, first in, first out.
type sessionQueue struct {
	list []*Session
	head int // the first
}

func (q *sessionQueue) len() int { return len(q.list) - q.head }

func (q *sessionQueue) push(s *Session) {
	if q.head > 64 && q.head > len(q.list)/2 {
		n := copy(q.list, q.list[q.head:])
		clear(q.list[n:])
		q.list, q.head = q.list[:n], 0
	}
	q.list = append(q.list, s)
}

// pop takes the first one; there is one.
func (q *sessionQueue) pop() *Session {
	s := q.list[q.head]
	q.list[q.head] = nil
	if q.head++; q.head == len(q.list) {
		q.list, q.head = q.list[:0], 0
	}
	return s
}

// finish ends a round.
func (b *Batch) finish() {
	b.begin()
	b.fireHooks()
	if b.e.links.pending.Load() {
		b.e.sendRoutes(b)
	}
	if b.wanted != 0 {
		b.want()
	}
	b.writeTouched()
	b.fireHooks()
	b.publishCounts()
	if n := b.e.sweeps.Load(); n != b.swept {
		b.swept = n
		b.sweep()
	}
	b.now, b.described = 0, nil
}

// want has the store commit what this round waits for.
func (b *Batch) want() {
	store := b.e.durable.store
	store.Want(b.wanted)
	if store.Committed() >= b.wanted { // answerCommitted may have been before there was something to answer
		b.e.Progress()
	}
	b.wanted = 0
}

// manyTouched is how many connections may have output before the round ends: each of them borrows memory for it.
const manyTouched = 16 << 10

// writeTouched writes every connection that has output. No lock is held.
func (b *Batch) writeTouched() {
	for i := 0; i < len(b.touched); i++ { // flush may append
		b.touched[i].flush(b)
	}
	clear(b.touched)
	clear(b.urgent)
	b.touched, b.urgent = b.touched[:0], b.urgent[:0]
}

// sweepInterval is how often a Batch that is in use forgets match results that are out of date, and so the sessions in
// them.
const sweepInterval = int64(10 * time.Second)

// sweep forgets match results that are out of date.
func (b *Batch) sweep() {
	now := b.e.router.generation.Load()
	b.topics.sweep(now)
	b.crossing.sweep(now)
	clear(b.nodes[:cap(b.nodes)])
	if b.topics != nil && cap(b.touched) > 1024 {
		b.touched, b.urgent = nil, nil
	}
	b.spares = spares{}
}

// flushUrgent writes the connections with much output before the round ends. No lock is held.
func (b *Batch) flushUrgent() {
	for i := 0; i < len(b.urgent); i++ {
		b.urgent[i].flush(b)
	}
	clear(b.urgent)
	b.urgent = b.urgent[:0]
}

// publishCounts adds the counters of the round to the engine's.
func (b *Batch) publishCounts() {
	shard := b.shard
	for i, n := range b.counts {
		if n != 0 {
			shard[i].Add(n)
			b.counts[i] = 0
		}
	}
}

func (b *Batch) random() uint32 {
	if b.rand == nil {
		b.rand = rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))
	}
	return b.rand.Uint32()
}

// event is something that happened while a lock was held and is told to hooks without one.
type event struct {
	kind   eventKind
	s      *Session
	m      *refMessage // held
	slot   slot        // of evRedispatch
	reason string      // of evDropped; summary of evQueueAlarm
	alarm  bool
	granted
}

type eventKind byte

const (
	evDelivered eventKind = iota
	evAcked
	evDropped
	evQueueAlarm
	evRedispatch
)

// fireHooks tells what has happened. No lock is held.
func (b *Batch) fireHooks() {
	if len(b.lines) > 0 {
		b.writeTraces()
	}
	for i := 0; i < len(b.events); i++ { // hooks may add to it
		ev := b.events[i]
		b.events[i] = event{}
		switch ev.kind {
		case evDelivered:
			for _, h := range b.e.hooks.Load().delivered {
				h(ev.s.names(), &ev.m.Message, ev.granted)
			}
		case evAcked:
			for _, h := range b.e.hooks.Load().acked {
				h(ev.s.names(), &ev.m.Message, ev.granted)
			}
		case evDropped:
			for _, h := range b.e.hooks.Load().dropped {
				h(ev.s.names(), &ev.m.Message, ev.reason)
			}
		case evQueueAlarm:
			b.e.queueAlarm(ev.s, ev.alarm, ev.reason)
		case evRedispatch:
			b.redispatch(ev.s, ev.slot, DropSessionEnded)
		}
		if ev.m != nil {
			ev.m.unref()
		}
	}
	b.events = b.events[:0]
}

// dropped counts a delivery that will not be and notes it for the hooks. m is held by the caller and stays so.
func (b *Batch) dropped(s *Session, m *refMessage, reason string) {
	switch reason {
	case DropExpired:
		b.counts[MessagesExpired]++
	case DropQueueFull, DropOutputFull, DropDenied:
		b.counts[MessagesDropped]++
	case DropSessionEnded:
		if (s.link != nil || s.superseded) && m.Topic != linkproto.NoTopic {
			b.countLostMessage()
		}
	case DropMemory:
		b.counts[MessagesDropped]++
		b.counts[MemoryRejected]++
	case DropOffline:
		if s.link != nil {
			b.counts[MessagesDropped]++
		}
	}
	if s.link != nil {
		b.oweRetained(s, &m.Message)
		return
	}
	if s.outbox != nil {
		return
	}
	hooks := b.e.hooks.Load()
	for _, h := range hooks.lost {
		h(s.clientID, m.Topic, reason)
	}
	if len(hooks.dropped) > 0 {
		b.events = append(b.events, event{kind: evDropped, s: s, m: m.ref(), reason: reason})
	}
}

package engine

import (
	"math/rand/v2"
	"runtime"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/backend"
	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// Batch collects the effects of one round of input, so that each connection is written once per round. A driver passes
// the same Batch to Conn.Feed for every connection that has input, and then calls Flush to end the round. A Batch also
// holds counters, caches and scratch buffers.
//
// A Batch must be used by one goroutine at a time. After Flush it may be passed to another goroutine, so a driver with
// one goroutine per connection can keep a few in a pool.
type Batch struct {
	e     *Engine
	shard *counterShard // where Flush adds counts

	reply      replyWait // what the response to the current packet waits for
	hasRoutes  bool      // Batch.mayPublish has been true since the current input was read
	congesting int       // bytes that the current read has added to a congested store or link; see Conn.yieldToBacklog

	role        batchRole
	touch       uint8              // the bit of Conn.touched that this round sets
	spent       int                // the used part of the round's budget; see route_budget.go
	pluginInput int                // bytes that hooks, validations and rules have seen since chargePlugins has read the clock
	postponed   fifo[func(*Batch)] // the publishers that wait for the next round
	lane        *lane
	peerLoad    *peerLoad // of the link whose broadcasts this round delivers, or nil

	counts          [NumMetrics]int64 // counted in this round
	deliveries      deliveryTimer
	load            batchLoad
	swept           uint32          // value of Engine.sweeps at the last sweep
	now             int64           // instant at which the round began; 0 between rounds
	at              time.Time       // now as a wall time
	skew            int64           // the difference between at and now
	touched         []*Conn         // connections with output that this Batch will write
	urgent          []*Conn         // touched connections with enough output to be written early
	feeds           fifo[*Session]  // sessions that are ready for more retained messages
	ready           []*sub          // members of share groups that have room again
	members         []*sub          // members of share groups that have joined, left, connected or disconnected
	unfit           []unfitDelivery // deliveries of share groups that their members cannot take
	withheld        []firstWithheld
	droppedBacklogs []droppedBacklog
	answers         backend.PacketAnswers // of the decision that Conn.allowed is making
	vec             [][]byte              // scratch: argument of Transport.Write
	receipt         receipt               // publisher of the next injected message, if it has a receipt
	willOf          int64                 // the number of the connection whose will is being injected, or 0
	wanted          Position              // highest store position that anything in this round waits for
	pressing        bool                  // more than an unhurried PUBACK waits for the current input; see durable_sharing.go
	sharing         sharedCommit

	topics      *topicCache    // match results by topic; nil until first used
	cacheMisses int            // misses of that cache during the current read
	lookAhead   bool           // the previous read had enough misses for prefetchRoutes to pay off
	ahead       []*filterNode  // scratch for prefetchRoutes
	sum         int            // sink for prefetched values, so that the compiler keeps the loads
	recent      *topicEntry    // most recently used entry of topics
	crossing    *topicCache    // like topics, for messages from other nodes
	lastCrossed *topicEntry    // most recently used entry of crossing
	peer        string         // node that forwarded the current message; empty if it is local
	publishLock *publishLock   // held while a QoS 1 or 2 message is routed in a cluster
	share       string         // shared subscription that a forwarded message is for, if any
	one         [1]*shareGroup // scratch: the group of that subscription
	feed        *retainedFeed  // source of the retained message being delivered, if any
	nodes       []*filterNode  // scratch for matching
	wideMatches members        // likewise
	seen        map[*Session]int32
	mostSeen    int    // largest size that seen has reached
	name        []byte // scratch: a topic name
	alias       []byte // scratch: the topic that an alias stands for

	in         packet.Publish // the current incoming PUBLISH
	ack        packet.Ack
	out        packet.Publish    // scratch: a PUBLISH for one subscriber
	properties packet.Properties // scratch: the properties of a message for another node
	stamped    packet.Properties // scratch: the properties of msg with its origin
	toPeer     envelopeEncoder
	ofPeer     envelopeDecoder
	msg        Message    // the current message, as hooks see it
	info       ClientInfo // describes the connection in described
	fanout     fanout     // delivery state of the current message
	fed        fanout     // delivery state of a queued or retained message
	passed     fanout     // delivery state of a message that changes its member in a share group
	bytes      []byte     // scratch: one encoded packet
	events     []event

	described *Conn // connection whose access was last checked in this round
	permit    permit
	unknown   *backend.Lookup // set when Conn.allowed needs a lookup before it can decide

	acks      []byte         // encoded acknowledgements that need no commit; see Conn.answer
	ackCount  int            // number of packets in acks
	ackConn   *Conn          // connection that acks belongs to; nil if acks is empty
	spares    message.Spares // free list of messages
	assembly  message.Assembly
	unsampled int64 // messages to skip before the next sample for the busiest topics
	weight    int64 // number of messages that the sample represents

	derivation Derivation  // of the current message
	cause      *Derivation // publishes the next injected message, if that is derived
	direct     bool        // the Deriver must not see that message

	delivery StoredDelivery // scratch
	lines    []traceLine    // pending trace output
	rand     *rand.Rand
}

// replyWait is what the response to one packet waits for. It is reset as a whole before each packet, and before each message that the node
// publishes itself.
type replyWait struct {
	staged       Position // the highest store position that the packet has staged
	routeVersion uint64   // the version of the routes that the other nodes need for the last new subscription
	awaitsRound  bool     // the packet has added to queues that the pager cannot write fast enough
}

// NewBatch returns a Batch for use by one driver goroutine.
func (e *Engine) NewBatch() *Batch {
	i := e.batchCount.Add(1) % uint32(len(e.counters))
	return &Batch{
		e: e, shard: &e.counters[i], publishLock: &e.moves.locks[i], lane: &e.lanes[i],
		touch: touchedByRound, seen: map[*Session]int32{},
	}
}

// makeShards creates the counters. There is one shard for every CPU, and the event loops create their Batches in a row, so no two
// loops write to the same cache line.
func (e *Engine) makeShards() {
	e.counters = make([]counterShard, max(minShards, runtime.GOMAXPROCS(0)))
	e.lanes = make([]lane, len(e.counters))
}

// minShards leaves shards for the pooled Batches on a small machine.
const minShards = 8

// cacheLinePad keeps the fields before and after it out of each other's cache line.
type cacheLinePad [64]byte

// borrowBatch returns a pooled Batch for work outside a driver. The caller must call release.
func (e *Engine) borrowBatch() *Batch {
	b := e.batches.Get().(*Batch)
	b.role = sharedGoroutine
	b.begin()
	return b
}

// release flushes a borrowed Batch and returns it to the pool.
func (b *Batch) release() {
	b.Flush()
	b.e.batches.Put(b)
}

// begin starts a round if none is in progress.
func (b *Batch) begin() {
	if b.now == 0 {
		b.now, b.skew = b.e.time(), b.e.timeline.Skew()
		b.at = time.Unix(0, b.now+b.skew)
	}
}

// Flush ends the round. It calls pending hooks, writes each connection that has new output, and publishes the counters.
// Retained messages that remain to be delivered are left to Engine.Run.
func (b *Batch) Flush() {
	b.finish()
	for b.postponed.len() > 0 { // no further round may follow
		b.runPostponed()
	}
	for b.feeds.len() > 0 {
		b.e.pumps.add(b.feeds.pop())
	}
}

// FlushRound is Flush for an event loop. After all other output, it continues the publishers that had used up the round's budget of
// deliveries, and delivers one chunk of pending retained messages. While it returns true, the driver must poll for input without blocking and call it again.
//
// Leaving those messages to Engine.Run, as Flush does, would keep the Go scheduler on a single CPU from polling the
// network for 10 ms at a time.
func (b *Batch) FlushRound() (more bool) {
	b.role = eventLoop
	b.finish()
	if b.postponed.len() > 0 {
		b.runPostponed()
	}
	if b.feeds.len() > 0 {
		b.begin()
		b.feeds.pop().feedDue(b)
		b.finish()
	}
	return b.feeds.len()+b.postponed.len() > 0
}

// fifo is a first-in, first-out queue.
type fifo[T any] struct {
	list []T
	head int // index of the first element
}

func (q *fifo[T]) len() int { return len(q.list) - q.head }

func (q *fifo[T]) push(x T) {
	if q.head > 64 && q.head > len(q.list)/2 {
		n := copy(q.list, q.list[q.head:])
		clear(q.list[n:])
		q.list, q.head = q.list[:n], 0
	}
	q.list = append(q.list, x)
}

// pop removes and returns the first element. The queue must not be empty.
func (q *fifo[T]) pop() T {
	x := q.list[q.head]
	clear(q.list[q.head : q.head+1])
	if q.head++; q.head == len(q.list) {
		q.list, q.head = q.list[:0], 0
	}
	return x
}

// finish ends a round.
func (b *Batch) finish() {
	used := b.now != 0
	b.begin()
	b.fireHooks()
	for again := true; again; again = len(b.ready)+len(b.members)+len(b.unfit) > 0 { // a write can give a member room
		b.balanceGroups()
		if b.e.links.routes.IsPending() {
			b.e.links.sendRoutes(b)
		}
		if b.wanted != 0 {
			b.want()
		}
		if b.sharing.at != 0 {
			b.wantShared()
		}
		b.writeTouched()
		b.fireHooks()
	}
	if used {
		b.reportRound()
	}
	b.publishCounts()
	if n := b.e.sweeps.Load(); n != b.swept {
		b.swept = n
		b.sweep()
	}
	b.now, b.described, b.permit.conn = 0, nil, nil
	b.spent, b.pluginInput = 0, 0
	b.touch = touchedByRound
	if b.peerLoad != nil {
		b.peerLoad.isDelivering.Store(false)
		b.peerLoad = nil
	}
}

// want asks the store to commit everything that this round waits for.
func (b *Batch) want() {
	b.e.durable.store.Want(b.wanted)
	b.e.checkCommitted(b.wanted)
	b.wanted = 0
}

// checkCommitted follows the registration of waiters for the position at, because releaseCommitted may have run before that.
func (e *Engine) checkCommitted(at Position) {
	if e.durable.store.Committed() >= at {
		e.Progress()
	}
}

// manyTouched is the number of connections with pending output at which they are written before the round ends, because
// each one holds a buffer.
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

// sweepInterval is how often an active Batch drops stale match results, which would keep ended sessions in memory.
const sweepInterval = int64(10 * time.Second)

// sweep drops stale match results and releases scratch memory.
func (b *Batch) sweep() {
	now := b.e.router.generation.Load()
	b.topics.sweep(now)
	b.crossing.sweep(now)
	clear(b.nodes[:cap(b.nodes)])
	if b.topics != nil && cap(b.touched) > 1024 {
		b.touched, b.urgent = nil, nil
	}
	b.spares = message.Spares{}
}

// flushUrgent writes the connections that have a lot of output, without ending the round. No lock is held.
func (b *Batch) flushUrgent() {
	for i := 0; i < len(b.urgent); i++ {
		b.urgent[i].flush(b)
	}
	clear(b.urgent)
	b.urgent = b.urgent[:0]
}

// publishCounts adds the round's counters to the engine's metrics.
func (b *Batch) publishCounts() {
	b.publishDeliveries()
	b.deliveries.session = nil
	shard := b.shard
	for i, n := range &b.counts {
		if n != 0 {
			shard.counts[i].Add(n)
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

// event is recorded while a lock is held, and passed to the hooks after the lock is released.
type event struct {
	kind   eventKind
	s      *Session
	m      *refMessage   // the event holds a reference
	reason string        // drop reason for evDropped; summary for evQueueAlarm
	took   time.Duration // for evSlow
	alarm  bool
	granted
}

type eventKind byte

const (
	evDelivered eventKind = iota
	evAcked
	evDropped
	evQueueAlarm
	evBehind
	evSlow
)

// fireHooks writes pending traces and calls the hooks for the recorded events. No lock is held.
func (b *Batch) fireHooks() {
	if len(b.lines) > 0 {
		b.writeTraces()
	}
	if len(b.withheld) > 0 {
		b.logWithheld()
	}
	if len(b.droppedBacklogs) > 0 {
		b.reportDroppedBacklogs()
	}
	for i := 0; i < len(b.events); i++ { // hooks may append events
		ev := b.events[i]
		b.events[i] = event{}
		switch ev.kind {
		case evDelivered:
			for _, h := range b.e.hooks.Load().delivered {
				ev.granted.as(h, ev.s.names(), &ev.m.Message)
			}
		case evAcked:
			for _, h := range b.e.hooks.Load().acked {
				ev.granted.as(h, ev.s.names(), &ev.m.Message)
			}
		case evDropped:
			for _, h := range b.e.hooks.Load().dropped {
				h(ev.s.names(), &ev.m.Message, ev.reason)
			}
		case evQueueAlarm:
			b.e.queueAlarm(ev.s, ev.alarm, ev.reason)
		case evSlow:
			b.reportSlow(ev)
		case evBehind:
			if c := ev.s.conn.Load(); c != nil {
				c.prioritize(priorityLease)
			}
		}
		if ev.m != nil {
			ev.m.Unref()
		}
	}
	b.events = b.events[:0]
}

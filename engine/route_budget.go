package engine

import (
	"context"
	"sync"
	"time"
)

// A few bytes of input can cause millions of deliveries, so a round also has a budget of deliveries. Batch.place applies it before a message
// has any effect, and a fan-out that has begun is never interrupted.
//
// Invariant: a goroutine that serves several clients starts no broadcast, and no other counted fan-out once its budget is used up. The
// exceptions are Engine.Publish and Conn.DoSynchronously. Such a goroutine does not wait for a broadcast either: a retained message for the same
// topic is itself a broadcast, and a move waits for the broadcasts before it stops the other publications.

const (
	// countedFanOut is the number of receivers from which a message counts against the budget. The size of a read bounds the others.
	countedFanOut = 16
	// maxLoopFanOut is the number of receivers above which a message is a broadcast.
	maxLoopFanOut = 4096

	// The approximate costs of one delivery, relative to each other.
	costWritten, costKept, costStored = 1, 4, 16
	// costFlush is that of a write to a connection. It counts for derived messages, each of which is written on its own.
	costFlush = 64

	// roundBudget takes about 30 ms.
	roundBudget = 32 << 10 * costStored
	// laneBudget is larger, because it has to combine several broadcasts in each write to a subscriber.
	laneBudget = 8 * roundBudget

	// pluginTime is the length of a round after which Publish hooks, validations and rules wait for the next one.
	pluginTime = 10 * time.Millisecond
	// pluginStride is their input between two readings of the clock, in bytes. A message counts with an eighth of it more.
	pluginStride = 2 << 10
)

// batchRole says what else the goroutine of a Batch has to do.
type batchRole uint8

const (
	ownGoroutine      batchRole = iota // it serves one connection, so it can take its time
	eventLoop                          // it calls FlushRound
	sharedGoroutine                    // it may serve timers or other clients, and has no next round
	broadcastLane                      // see lane
	synchronousCaller                  // like ownGoroutine, but it cannot be paused for other nodes either
)

// placement says when and where a message is published.
type placement uint8

const (
	publishNow placement = iota
	inNextRound
	inLane
	afterPeers // see peerPace
)

// place decides when a message for the topic of en is published. publisher is nil if the message has no connection.
func (b *Batch) place(en *topicEntry, publisher *Conn) placement {
	where := b.placeLocally(en)
	if en.remote > 0 && b.role != synchronousCaller && b.e.links.pace.delays(publisher) {
		return afterPeers
	}
	return where
}

// placeLocally is place without regard to other nodes.
func (b *Batch) placeLocally(en *topicEntry) placement {
	switch isBroadcast := b.isBroadcast(en); {
	case b.role == ownGoroutine || b.role == synchronousCaller:
		return publishNow
	case isBroadcast && b.role != broadcastLane:
		return inLane
	case b.hasBudget() || (!isBroadcast && en.receivers() < countedFanOut && !b.derives(en)):
		return publishNow
	case b.role == eventLoop:
		return inNextRound
	}
	return inLane
}

// isSmall reports whether en is known to have few receivers on every node. It is inlined, so most messages need no call of place.
func (b *Batch) isSmall(en *topicEntry) bool {
	return en.matched && en.receivers()+en.remote < countedFanOut && en.generation == b.e.router.generation.Load()
}

// placeTopic is place for a message that the hooks have not seen yet.
func (b *Batch) placeTopic(name string, publisher *Conn) placement {
	return b.place(b.lookupString(name), publisher)
}

// isBroadcast reports whether the topic of en has too many receivers for an event loop. It does not take the time to list that many.
func (b *Batch) isBroadcast(en *topicEntry) bool {
	if r := &b.e.router; !en.matched || en.generation != r.generation.Load() {
		r.match(b, en, maxLoopFanOut)
	}
	return !en.matched || en.receivers() > maxLoopFanOut
}

func (b *Batch) hasBudget() bool {
	isShared := b.role == eventLoop || b.role == sharedGoroutine
	return b.spent < roundBudget || (!isShared && b.spent < laneBudget)
}

// charge counts the message of k, which has just been delivered to that many local receivers, against the budgets.
func (b *Batch) charge(k *fanout, en *topicEntry, receivers int) {
	switch {
	case k.stored:
		b.spent += receivers * costStored
	case k.ref != nil:
		b.spent += receivers * costKept
	default:
		b.spent += receivers * costWritten
	}
	if en.remote > 0 {
		b.e.links.pace.charge(k.m, en.remote)
	}
	if b.peerLoad != nil && receivers >= minAudience {
		b.peerLoad.noteDelivered(b)
	}
}

// chargePlugins counts a message that the Publish hooks, the Deriver or the Validator have just seen. Each of their calls is short, but a
// round can have thousands, and only the clock knows what they cost.
func (b *Batch) chargePlugins(m *Message) {
	b.pluginInput += len(m.Payload) + pluginStride/8
	if b.pluginInput < pluginStride {
		return
	}
	b.pluginInput = 0
	if b.role == eventLoop && b.e.time()-b.now > int64(pluginTime) {
		b.spent = max(b.spent, roundBudget)
	}
}

// beginBroadcast keeps the output of other clients from waiting for the broadcasts of this round. No lock is held.
func (b *Batch) beginBroadcast() {
	if b.touch != touchedByBroadcast {
		b.writeTouched()
		b.touch = touchedByBroadcast
	}
}

// renewBudget writes the output of a long read on a goroutine of its own, and so keeps the acknowledgments of a link flowing.
func (c *Conn) renewBudget(b *Batch) {
	c.flushAcks(b)
	if b.wanted != 0 {
		b.want()
	}
	b.writeTouched()
	b.spent = 0
	b.now = 0
	b.begin()
}

// requestRound starts a round of paging out, and returns the value of p.rounds at its end.
func (p *pager) requestRound() uint64 {
	round := p.rounds.Load() + 1
	p.pagingOut.start()
	return round
}

// yieldToPager pauses a publisher whose broadcasts fill the queues faster than they move to disk. Its acknowledgments wait too, but a
// publisher need not wait for those.
func (c *Conn) yieldToPager(b *Batch) Next {
	p := &b.e.pager
	round := p.requestRound()
	await := func(ctx context.Context) {
		pollUntil(ctx, func() bool { return p.rounds.Load() >= round || c.isReplaced() })
	}
	return c.offloadAfter(await, readOn)
}

// postpone has job called in the next round or in the lane of b. It returns false if the engine is closing.
func (b *Batch) postpone(where placement, job func(*Batch)) bool {
	if where == inNextRound {
		b.postponed.push(job)
		return true
	}
	return b.lane.add(b.e, job)
}

// runPostponed gives the publishers that wait for a round a budget of their own, so that new input cannot starve them.
func (b *Batch) runPostponed() {
	b.begin()
	for b.postponed.len() > 0 && b.hasBudget() {
		b.postponed.pop()(b)
	}
	b.finish()
}

// A lane publishes the broadcasts of one event loop, in rounds of its own. Its goroutine exists only while it has work. A connection has
// at most one job in it.
//
// mu guards the jobs and running, which is set whenever there are jobs. It is not held while a job runs, and only the lock of the
// workers is taken under it.
type lane struct {
	mu      sync.Mutex
	jobs    fifo[func(*Batch)]
	running bool
}

func (l *lane) add(e *Engine, job func(*Batch)) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.running = l.running || e.workers.start(func() { l.run(e) })
	if l.running {
		l.jobs.push(job)
	}
	return l.running
}

func (l *lane) run(e *Engine) {
	b := e.borrowBatch()
	own := b.lane
	b.role, b.lane = broadcastLane, l
	for l.keepRunning() {
		b.begin()
		for b.hasBudget() && l.runNext(b) {
		}
		b.Flush()
	}
	b.lane = own
	b.release()
}

// keepRunning reports whether l has a job. Otherwise the next job starts a new goroutine.
func (l *lane) keepRunning() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.running = l.jobs.len() > 0
	return l.running
}

// runNext runs the first job, and reports whether there was one.
func (l *lane) runNext(b *Batch) bool {
	l.mu.Lock()
	if l.jobs.len() == 0 {
		l.mu.Unlock()
		return false
	}
	job := l.jobs.pop()
	l.mu.Unlock()
	job(b)
	b.spent += maxLoopFanOut // so that the round ends even if its jobs deliver nothing
	return true
}

package engine

import (
	"container/heap"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// DelayedOptions are the limits of delayed messages. Zero values do not limit.
type DelayedOptions struct {
	MaxMessages int   // a message above it is refused
	MaxBytes    int64 // of topics, payloads and properties
}

// delayed holds the messages that are to be published later. They are durable like retained ones.
type delayed struct {
	options atomic.Pointer[DelayedOptions] // nil: off; what waits goes on waiting
	next    atomic.Int64                   // when the first is due, ns since the epoch; 0: none waits
	target  atomic.Pointer[string]         // the node that gets what waits; nil: it stays

	mu      sync.Mutex
	waiting delayedHeap
	inHand  *delayedMessage // being published
	bytes   int64
	refused int64
}

// delayedMessage is a message that waits.
type delayedMessage struct {
	due int64
	m   *refMessage // its number orders those that are due at one time
}

// delayedHeap has the first that is due on top.
type delayedHeap []delayedMessage

func (h delayedHeap) Len() int { return len(h) }
func (h delayedHeap) Less(i, j int) bool {
	if h[i].due == h[j].due {
		return h[i].m.number.Load() < h[j].m.number.Load()
	}
	return h[i].due < h[j].due
}
func (h delayedHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h *delayedHeap) Push(x any)   { *h = append(*h, x.(delayedMessage)) }
func (h *delayedHeap) Pop() any {
	old := *h
	x := old[len(old)-1]
	old[len(old)-1] = delayedMessage{}
	*h = old[:len(old)-1]
	return x
}

// EnableDelayed switches delayed messages on, or changes the limits; what waits already stays.
func (e *Engine) EnableDelayed(o DelayedOptions) error {
	if o.MaxMessages < 0 || o.MaxBytes < 0 {
		return fmt.Errorf("%w: limits of delayed messages are negative", ErrBadSetting)
	}
	e.delayed.options.Store(&o)
	return nil
}

// DisableDelayed switches delayed messages off: none is taken, and what waits goes on waiting until they are on again.
func (e *Engine) DisableDelayed() { e.delayed.options.Store(nil) }

// Delayed gives how many messages wait, and how many were refused at a limit since the start.
func (e *Engine) Delayed() (waiting int, refused int64) {
	d := &e.delayed
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.waiting), d.refused
}

// Delay takes m over for a Publish hook, which returns handled: a copy of it is published under another topic when it
// is due, through hooks, retainer and routing, and with the time of m for its expiry. The publisher is answered when
// the store has it. Errors: ErrBadTopic; ErrQuota at a limit, when the store cannot keep it, or when delayed messages
// are off.
func (e *Engine) Delay(m *Message, name string, due time.Time) error {
	if !topic.ValidName(name) || !m.QoS.Valid() {
		return ErrBadTopic
	}
	d, du := &e.delayed, &e.durable
	o := d.options.Load()
	if o == nil {
		return ErrQuota
	}
	if du.store != nil && du.store.Err() != nil && !(m.unattended && du.uncommitted() < maxUncommitted) {
		m.setExceeded(limitStore)
		return ErrQuota
	}
	if e.memoryPressure() != MemoryNormal && !m.unattended {
		e.count(MemoryRejected)
		m.setExceeded(limitMemory)
		return ErrQuota
	}
	sh := keepMessage(m)
	sh.Topic, sh.staged, sh.skew = name, 0, e.timeline.Skew()
	if sh.At.IsZero() {
		sh.At = e.timeline.Time(e.time())
	}
	at := e.timeline.Instant(due)
	size := int64(sh.queued())
	d.mu.Lock()
	defer d.mu.Unlock()
	if o.MaxMessages > 0 && len(d.waiting) >= o.MaxMessages || o.MaxBytes > 0 && d.bytes+size > o.MaxBytes {
		d.refused++
		e.count(DelayedRejected)
		if suppressed, ok := mayLog(&e.delayedFull, e.clock.Load()); ok {
			e.log.Warn("delayed message rejected: limit reached", "clientid", m.From, "topic", name, "messages", len(d.waiting),
				"max_messages", o.MaxMessages, "bytes", d.bytes, "max_bytes", o.MaxBytes, loglimit.Key, suppressed)
		}
		m.setExceeded(limitDelayed)
		return ErrQuota
	}
	du.assignNumber(sh)
	if du.store != nil {
		sh.at.Store(uint64(du.store.PutMessage(sh.number.Load(), &sh.Message, false)))
		m.staged = du.store.PutDelayed(sh.number.Load(), e.timeline.Wall(at))
		du.addUse(sh)
	}
	d.push(delayedMessage{at, sh})
	return nil
}

// push adds x. d.mu is held.
func (d *delayed) push(x delayedMessage) {
	heap.Push(&d.waiting, x)
	d.bytes += int64(x.m.queued())
	d.next.Store(d.waiting[0].due)
}

// runDelayed publishes what is due at now.
func (e *Engine) runDelayed(now int64) {
	d := &e.delayed
	for {
		if next := d.next.Load(); next == 0 || next > now || d.options.Load() == nil {
			return
		}
		b := e.borrowBatch()
		for n := 0; n < 1000; n++ { // flush now and then
			x, ok := d.pop(now)
			if !ok {
				break
			}
			if _, err := b.inject(&x.m.Message, true); err != nil {
				if suppressed, ok := mayLog(&e.undelayed, e.clock.Load()); ok {
					e.log.Warn("delayed message not published", "topic", x.m.Topic, "err", err, loglimit.Key, suppressed)
				}
			}
			e.endDelayed(x)
		}
		b.release()
	}
}

// endDelayed follows what pop gave, when that is on its way: a crash between the two repeats the message, and does not
// lose it.
func (e *Engine) endDelayed(x delayedMessage) {
	d, du := &e.delayed, &e.durable
	if du.store == nil {
		return
	}
	d.mu.Lock()
	du.store.EndDelayed(x.m.number.Load())
	d.inHand = nil
	d.mu.Unlock()
	du.dropUse(x.m)
}

// pop takes the first message that is due at now.
func (d *delayed) pop(now int64) (delayedMessage, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.waiting) == 0 || d.waiting[0].due > now {
		return delayedMessage{}, false
	}
	x := heap.Pop(&d.waiting).(delayedMessage)
	d.inHand = &x
	d.bytes -= int64(x.m.queued())
	d.next.Store(0)
	if len(d.waiting) > 0 {
		d.next.Store(d.waiting[0].due)
	}
	return x, true
}

// giveBack undoes pop.
func (d *delayed) giveBack(x delayedMessage) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.inHand = nil
	d.push(x)
}

// rewrite stages again what was staged at or before that Position.
func (d *delayed) rewrite(b *Batch, before Position) {
	du := &b.e.durable
	d.mu.Lock()
	defer d.mu.Unlock()
	again := func(x delayedMessage) {
		if Position(x.m.at.Load()) <= before {
			b.e.putMessage(b, x.m, false)
			b.stage(du.store.PutDelayed(x.m.number.Load(), b.e.timeline.Wall(x.due)))
		}
	}
	for _, x := range d.waiting {
		again(x)
	}
	if d.inHand != nil {
		again(*d.inHand)
	}
}

package engine

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/hashtree"
	"github.com/lacewing-mqtt/lacewing/engine/internal/hlc"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// Stamp is a timestamp of a hybrid logical clock. It orders the changes of a retained message in a cluster: the
// greatest one wins on every node. The zero Stamp is that of a message which was stored before there were stamps.
type Stamp = hlc.Timestamp

// RetainerOptions are the limits of the retainer. Zero values do not limit.
type RetainerOptions struct {
	MaxMessages int           // a message for a further topic, or any message while there are more, is not retained
	MaxPayload  int           // bytes; a larger payload is not retained
	Expiry      time.Duration // life of messages that bring no expiry interval; those below $SYS/ have none
	Volatile    bool          // messages are not stored: they end with the process
}

// retainer keeps the last message with RETAIN of each topic [MQTT-3.3.1-5].
type retainer struct {
	e          *Engine
	options    atomic.Pointer[RetainerOptions] // nil: off
	names      topic.Names[retained, *retained]
	restored   atomic.Bool // what the store had has no default expiry yet
	clock      hlc.Clock
	tree       atomic.Pointer[retainedTree] // nil: the node is alone
	refusedLog loglimit.Limiter             // of messages that were not retained
	aheadLog   loglimit.Limiter             // of timestamps from the future
}

// retained is one stored message. It never changes: the next message of the topic replaces it.
type retained struct {
	m      *refMessage     // never goes back to the pool, because deliveries in progress may refer to it
	expiry *retainedExpiry // nil for never
	at     atomic.Uint64   // Position behind the record that it is stored; others may have staged its message again
	place  int32           // in the tree
	state  atomic.Uint32   // retainedStored, retainedOver: two fields would make each of many half as large again
}

const (
	retainedStored = 1 << iota // the store has it; set before others know of it
	retainedOver               // it was taken out or replaced; set before a successor is routed
)

func (n *retained) stored() bool { return n.state.Load()&retainedStored != 0 }

func (n *retained) over() bool { return n.state.Load()&retainedOver != 0 }

// expired reports whether n has expired at the given instant.
func (n *retained) expired(now int64) bool { return n.expiry != nil && n.expiry.at <= now }

// Expired is expired for retainedTree, which uses wall time.
func (n *retained) Expired(wall int64) bool {
	return n.expiry != nil && n.expired(n.expiry.r.e.timeline.FromWall(wall))
}

// until has n, which nobody else knows yet, end at that time, ns since the epoch. The caller arms it when it is in the
// index.
func (r *retainer) until(n *retained, at int64) {
	n.expiry = &retainedExpiry{r: r, n: n, at: at}
	n.expiry.timer.Owner = n.expiry
}

// arm sets the timer of n, if it has one.
func (r *retainer) arm(n *retained) {
	if n.expiry != nil {
		r.e.wheel.Set(&n.expiry.timer, n.expiry.at)
	}
}

// Key gives the topic.
func (n *retained) Key() string { return n.m.Topic }

// retainedTree is what a node of a cluster knows of its retained messages so that it can be held against what another
// has.
type retainedTree = hashtree.Tree[*retained]

// What a retainedTree wants to know of n besides its Key.
func (n *retained) Changed() Stamp { return n.m.stamp }
func (n *retained) Size() int      { return len(n.m.Payload) }
func (n *retained) Place() *int32  { return &n.place }

// stamp gives the stamp of a change of m's topic, which has v, that this node takes now; zero if other nodes do not
// hear of it. names is locked.
func (r *retainer) stamp(b *Batch, m *Message, v *retained) Stamp {
	if !replicated(m) {
		return Stamp{}
	}
	return r.clock.Next(b.wall(), r.known(m.Topic, v))
}

// known gives the stamp of the last change of a topic, which has v, as far as that is known. names is locked.
func (r *retainer) known(name string, v *retained) Stamp {
	if v != nil {
		return v.m.stamp
	}
	if l := r.tree.Load(); l != nil {
		return l.Deleted(name)
	}
	return Stamp{}
}

// put stores or removes the retained message of m's topic. It gives m the stamp of the change, if others are to hear of
// it.
func (r *retainer) put(b *Batch, m *Message) {
	o := r.options.Load()
	if o == nil {
		return
	}
	if len(m.Payload) == 0 { // [MQTT-3.3.1-6] [MQTT-3.3.1-7] [MQTT-3.3.1-10] [MQTT-3.3.1-11]
		r.clear(b, m)
		return
	}
	store := r.e.durable.store
	if m.Sys || isSys(m.Topic) || o.Volatile {
		store = nil
	}
	if store != nil && store.Err() != nil && m.QoS == 0 { // with QoS 1 and 2 it was refused, or is a will
		r.refuse(b, m, "the store cannot keep it")
		return
	}
	if o.MaxPayload > 0 && len(m.Payload) > o.MaxPayload {
		r.refuse(b, m, "payload too large")
		if !m.Sys { // the previous value is out of date [MQTT-3.3.1-5]
			r.clear(b, m)
		}
		return
	}
	if m.QoS == 0 && !m.unattended && r.lacksMemory(m) {
		b.counts[MemoryRejected]++
		r.refuse(b, m, string(limitMemory))
		return
	}
	n := &retained{m: keepMessage(m)}
	switch {
	case m.HasExpiry:
		r.until(n, b.now+int64(m.Expiry)*int64(time.Second))
	case o.Expiry > 0 && !isSys(m.Topic):
		r.until(n, b.now+int64(o.Expiry))
	}
	full := false
	var old *retained
	r.names.Update(m.Topic, func(v *retained) *retained {
		if n := r.names.Len(); o.MaxMessages > 0 && (n > o.MaxMessages || n == o.MaxMessages && v == nil) {
			full = true
			return v
		}
		old = v
		if v != nil {
			n.m.Topic = v.m.Topic // the text that the index has
		}
		m.stamp = r.stamp(b, m, v)
		n.m.stamp = m.stamp
		r.enter(b, n, v, store)
		return n
	})
	if full {
		r.refuse(b, m, "too many retained messages")
		return
	}
	r.entered(n, old)
}

// enter stages that n takes the place of v, if it is to be stored, and notes it in the tree. names is locked.
func (r *retainer) enter(b *Batch, n, v *retained, store Store) {
	if store != nil {
		r.stage(b, n)
		r.e.durable.addUse(n.m)
		n.state.Or(retainedStored)
	} else if v != nil && v.stored() {
		b.stage(r.e.durable.store.EndRetained(n.m.Topic))
	}
	if l := r.tree.Load(); l != nil {
		if n.m.stamp == (Stamp{}) {
			l.Replace(v, nil)
		} else {
			l.Replace(v, n)
		}
	}
}

// entered follows enter. names is not locked.
func (r *retainer) entered(n, old *retained) {
	if old != nil {
		r.forget(old)
	}
	r.arm(n)
	r.e.gauges.retained.set(int64(r.names.Len()))
}

// clear removes the retained message of m's topic. It gives m the stamp of the change, if others are to hear of it, and
// reports whether there was a message.
func (r *retainer) clear(b *Batch, m *Message) bool {
	var old *retained
	r.names.Update(m.Topic, func(v *retained) *retained {
		old = v
		m.stamp = r.stamp(b, m, v)
		r.leave(b, m.Topic, v, m.stamp)
		return nil
	})
	if old != nil {
		r.forget(old)
	}
	return old != nil
}

// leave stages that v, nil for none, is not the message of a topic any more, and notes it in the tree. With a stamp,
// nodes that have not heard of it are told. names is locked.
func (r *retainer) leave(b *Batch, name string, v *retained, s Stamp) {
	du, l := &r.e.durable, r.tree.Load()
	if l == nil || s == (Stamp{}) {
		if v != nil && v.stored() {
			b.stage(du.store.EndRetained(name))
		}
		if l != nil {
			l.Replace(v, nil)
		}
		return
	}
	l.Replace(v, nil)
	c, over := l.Delete(name, s)
	for _, x := range over {
		b.counts[RetainedForgotten]++
		r.endTombstone(b, x)
	}
	o := r.options.Load()
	switch {
	case du.store != nil && l.HasTombstone(c) && (o == nil || !o.Volatile):
		c.Stored = true
		du.live.Add(c.Size())
		at := b.stage(du.store.ClearRetained(name, s))
		l.StoredAt(c, uint64(at))
	case v != nil && v.stored():
		b.stage(du.store.EndRetained(name))
	}
}

// endTombstone has the store forget a tombstone that is out of the tree. names is locked.
func (r *retainer) endTombstone(b *Batch, c *hashtree.Tombstone) {
	if c.Stored {
		r.e.durable.store.EndRetained(c.Key)
		r.e.durable.live.Add(-c.Size())
	}
}

// refuse counts and logs a message that is delivered but not retained.
func (r *retainer) refuse(b *Batch, m *Message, why string) {
	b.counts[RetainedDropped]++
	if suppressed, ok := mayLog(&r.refusedLog, b.now); ok {
		r.e.log.Warn("message not retained", "topic", m.Topic, "clientid", m.From, "err", why, loglimit.Key, suppressed)
	}
}

// stage stores n. names is locked, so that the store sees changes of a topic in their order.
func (r *retainer) stage(b *Batch, n *retained) {
	r.e.putMessage(b, n.m, false)
	n.at.Store(uint64(b.stage(r.e.durable.store.PutRetained(n.m.number.Load(), n.m.Topic, n.m.stamp))))
}

// expire takes v out, if it is there still: every node does that by itself.
func (r *retainer) expire(b *Batch, v *retained) {
	out := false
	r.names.Update(v.m.Topic, func(now *retained) *retained {
		if out = now == v; !out {
			return now
		}
		r.leave(b, v.m.Topic, v, Stamp{})
		return nil
	})
	if out {
		r.forget(v)
	}
}

// forget cleans up after a message that was taken out or replaced.
func (r *retainer) forget(old *retained) {
	old.state.Or(retainedOver)
	if old.stored() {
		r.e.durable.dropUse(old.m)
	}
	if old.expiry != nil {
		r.e.wheel.Stop(&old.expiry.timer)
	}
	r.e.gauges.retained.set(int64(r.names.Len()))
}

// retainedExpiry takes a message out when its time is over.
type retainedExpiry struct {
	timer timer
	r     *retainer
	n     *retained
	at    int64 // ns since the epoch
}

func (x *retainedExpiry) fire(b *Batch) {
	if b.now < x.at {
		b.e.wheel.Set(&x.timer, x.at)
		return
	}
	x.r.expire(b, x.n)
}

// EnableRetainer switches retained messages on, or changes the limits.
func (e *Engine) EnableRetainer(o RetainerOptions) error {
	if o.MaxMessages < 0 || o.MaxPayload < 0 || o.Expiry < 0 {
		return fmt.Errorf("%w: retainer limits are negative", ErrBadSetting)
	}
	e.retainer.options.Store(&o)
	e.links.mu.Lock()
	conns := e.links.conns
	e.links.mu.Unlock()
	for _, c := range conns { // what was above the old limits may be wanted now
		c.link.retained.acceptLeaves(func(uint16) bool { return true })
	}
	if o.Expiry > 0 && e.retainer.restored.CompareAndSwap(true, false) {
		e.retainer.age(o.Expiry)
	}
	return nil
}

// age gives those restored messages that bring no expiry interval the one of the options, from when they came.
func (r *retainer) age(expiry time.Duration) {
	r.eachSome(func(found []*retained) {
		for _, v := range found {
			if v.expiry != nil || !v.stored() {
				continue
			}
			n := &retained{m: v.m}
			n.state.Store(retainedStored)
			r.until(n, v.m.received()+int64(expiry))
			if now := r.names.Update(v.m.Topic, func(now *retained) *retained {
				if now != v {
					return now
				}
				if l := r.tree.Load(); l != nil && v.m.stamp != (Stamp{}) {
					l.Replace(v, n)
				}
				return n
			}); now == n {
				r.arm(n)
			}
		}
	})
}

// DisableRetainer switches retained messages off: they are neither stored nor delivered; what is stored stays.
func (e *Engine) DisableRetainer() { e.retainer.options.Store(nil) }

// eachSome gives all messages to f, some at a time.
func (r *retainer) eachSome(f func([]*retained)) {
	var cur topic.Cursor
	for !cur.Done() {
		var found []*retained
		found, cur = r.names.All(cur, feedChunk, nil)
		f(found)
	}
}

// RetainedOf gives the retained message of a topic, or nil.
func (e *Engine) RetainedOf(name string) *Message {
	if v := e.retainer.names.Get(name); v != nil && !v.over() {
		return &v.m.Message
	}
	return nil
}

// Retained gives a page of the retained messages in the order of their topics, those below $SYS last, and how many
// there are.
func (e *Engine) Retained(offset, limit int) (rows []*Message, total int) {
	total = e.retainer.names.Len()
	if offset < 0 || limit <= 0 {
		return nil, total
	}
	var found []*retained
	for _, part := range retainedOrder {
		var there int
		was := len(found)
		found, there = e.retainer.names.Range(part[0], part[1], offset, limit, found)
		limit -= len(found) - was
		offset = max(0, offset-there)
	}
	for _, r := range found {
		rows = append(rows, &r.m.Message)
	}
	return rows, total
}

// retainedOrder is the topics that # and $SYS/# match, from and to.
var retainedOrder = [...][2]string{{"", "$"}, {"%", ""}, {"$SYS", "$SYS\x00"}, {"$SYS/", "$SYS0"}}

// CleanRetained removes the retained messages whose topics match filter and says how many these were.
func (e *Engine) CleanRetained(filter string) int {
	if !topic.ValidFilter(filter) {
		return 0
	}
	b := e.borrowBatch()
	defer b.release()
	n := 0
	var cur topic.Cursor
	for !cur.Done() {
		var found []*retained
		found, cur = e.retainer.names.Match(filter, cur, feedChunk, nil)
		for _, r := range found {
			m := Message{Topic: r.m.Topic, Sys: r.m.Sys, Inside: true}
			if e.retainer.clear(b, &m) {
				n++
			}
			b.replicateRetained(nil, &m)
		}
		b.writeTouched()
	}
	return n
}

// Retain stores m as the retained message of its topic without publishing it: for what was stored before a restart.
func (e *Engine) Retain(m *Message) error {
	if !topic.ValidName(m.Topic) || !m.QoS.Valid() {
		return ErrBadTopic
	}
	if e.retainer.options.Load() == nil {
		return errors.New("retainer is off")
	}
	b := e.borrowBatch()
	defer b.release()
	own := *m
	own.Retain = true
	b.adoptReceived(&own)
	e.retainer.put(b, &own)
	b.replicateRetained(nil, &own)
	return nil
}

package engine

import (
	"errors"
	"fmt"
	"iter"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/hashtree"
	"github.com/lacewing-mqtt/lacewing/engine/internal/hlc"
	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/internal/retained"
	"github.com/lacewing-mqtt/lacewing/engine/internal/turns"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// Stamp is a timestamp of a hybrid logical clock. It orders the changes to a retained message in a cluster: the
// greatest stamp wins on every node. Messages that an older release stored have the zero Stamp.
type Stamp = hlc.Timestamp

// RetainerOptions limits the retained messages. A limit of 0 means no limit. A QoS 1 or 2 message that exceeds a limit is
// rejected. A QoS 0 message or a will cannot be rejected, so it is delivered to current subscribers but not retained.
type RetainerOptions struct {
	MaxMessages int           // at this number no new topics are retained
	MaxPayload  int           // in bytes; a larger message that is delivered removes the previous one
	Expiry      time.Duration // lifetime of messages without an expiry interval, except under $SYS/
	Volatile    bool          // do not persist retained messages
}

// retainer keeps the last message with RETAIN of each topic [MQTT-3.3.1-5].
type retainer struct {
	e          *Engine
	options    atomic.Pointer[RetainerOptions] // nil if disabled
	table      *retained.Table                 // it has a tree in a cluster
	restored   atomic.Bool                     // restored messages still lack the default expiry
	clock      hlc.Clock
	late       lateRetained
	stale      staleSessions
	turns      turns.Table // by topic; see Batch.publish
	unretained eventAlarm
	refusedLog loglimit.Limiter // limits the log lines about messages that were not retained
	aheadLog   loglimit.Limiter // limits the log lines about timestamps in the future
}

// until makes n expire at the given instant. n must not be in the table yet.
func (r *retainer) until(n *retained.Entry, at int64) {
	x := &retainedExpiry{r: r, n: n}
	x.Timer, x.timer.Owner = x, x
	x.At.Store(at)
	n.Expiry = &x.Expiry
}

// persists reports whether retained messages and tombstones go to the store under the options o, which may be nil.
func (r *retainer) persists(o *RetainerOptions) bool {
	return r.e.durable.store != nil && (o == nil || !o.Volatile)
}

// apply is retained.Table.Apply with the journal of b.
func (r *retainer) apply(b *Batch, name string, decide func(old *retained.Entry) (retained.Change, bool)) (replaced *retained.Entry) {
	var added *retained.Entry
	replaced = r.table.Apply(retainedJournal{b}, name, func(old *retained.Entry) (retained.Change, bool) {
		c, ok := decide(old)
		if ok {
			added = c.Entry
		}
		return c, ok
	})
	r.account(added, replaced)
	r.e.gauges.retained.set(int64(r.table.Len()))
	return replaced
}

// account books a change of the table. Either entry may be nil.
func (r *retainer) account(added, removed *retained.Entry) {
	if added != nil && removed != nil && added.Msg.From == removed.Msg.From && added.Msg.Size() == removed.Msg.Size() {
		return
	}
	if added != nil {
		r.e.space.retained.add(ownerOf(&added.Msg.Message), added.Key(), amountOf(&added.Msg.Message))
	}
	if removed != nil {
		r.e.space.retained.add(ownerOf(&removed.Msg.Message), removed.Key(), amountOf(&removed.Msg.Message).negated())
	}
}

// retainedJournal implements retained.Journal.
type retainedJournal struct{ b *Batch }

func (j retainedJournal) Put(n *retained.Entry) Position {
	at := j.restage(n)
	if j.b.e.space.congested.Load() {
		j.b.congesting += n.Msg.Size()
	}
	j.b.e.durable.addUse(n.Msg)
	return at
}

// restage stages n, and returns the position of the first of its two records. A segment can end between them.
func (j retainedJournal) restage(n *retained.Entry) Position {
	j.b.e.putMessage(j.b, n.Msg, false)
	first := Position(n.Msg.StoredAt.Load())
	j.b.stage(j.b.e.durable.store.PutRetained(n.Msg.Number.Load(), n.Key(), n.Changed()))
	return first
}

func (j retainedJournal) PutTombstone(c *hashtree.Tombstone) Position {
	j.b.e.durable.live.Add(c.Size())
	return j.b.stage(j.b.e.durable.store.ClearRetained(c.Key, c.Deleted))
}

func (j retainedJournal) EndTombstone(c *hashtree.Tombstone) {
	j.b.e.durable.store.EndRetained(c.Key)
	j.b.e.durable.live.Add(-c.Size())
}

func (j retainedJournal) End(name string)           { j.b.stage(j.b.e.durable.store.EndRetained(name)) }
func (j retainedJournal) Release(n *retained.Entry) { j.b.e.durable.dropUse(n.Msg) }
func (j retainedJournal) CountEvicted()             { j.b.counts[RetainedForgotten]++ }

// stamp returns the timestamp for a local change to the topic of m, whose current retained message is v. It returns
// zero if the change is not replicated. The table is locked.
func (r *retainer) stamp(b *Batch, m *Message, v *retained.Entry) Stamp {
	if !replicated(m) {
		return Stamp{}
	}
	return r.clock.Next(b.wall(), r.table.Known(m.Topic, v))
}

// exceeded returns the limit of RetainerOptions that a retained message with size bytes of payload would exceed, if any.
func (r *retainer) exceeded(name string, size int) limit {
	switch o := r.options.Load(); {
	case o == nil || size == 0:
	case o.MaxPayload > 0 && size > o.MaxPayload:
		return limitRetainedSize
	case o.MaxMessages > 0 && r.table.Len() >= o.MaxMessages && r.table.Get(name) == nil:
		return limitRetainedCount
	}
	return ""
}

// admitRetained returns the limit at which m, whose publisher expects an acknowledgement, must be rejected because it
// cannot be retained. Otherwise put retains m unconditionally, so an acknowledged message is always retained. Concurrent
// publishers can therefore exceed MaxMessages by one message each.
func (b *Batch) admitRetained(m *Message) limit {
	if !m.Retain {
		return ""
	}
	l := b.e.retainer.exceeded(m.Topic, len(m.Payload))
	message.FlagsOf(m).MustRetain = l == ""
	if l != "" {
		b.e.retainer.refuse(b, m, string(l))
	}
	return l
}

// put sets or removes the retained message of m's topic. If the change is replicated, put sets m.stamp.
//
// A message that admitRetained has admitted is exempt from all limits here, because its publisher gets an acknowledgement. Each
// message that a limit keeps out is counted.
func (r *retainer) put(b *Batch, m *Message) {
	if m.QoS == 0 && !message.FlagsOf(m).Unattended { // nobody waits for it, so it needs no commit of its own
		defer func(before Position) { b.wanted = before }(b.wanted)
	}
	o, admitted := r.options.Load(), message.FlagsOf(m).MustRetain
	message.FlagsOf(m).MustRetain = false // the copies that are made of m have not been admitted
	if o == nil {
		if admitted && len(m.Payload) > 0 {
			r.refuse(b, m, "retained messages are disabled, because the retainer plugin is not loaded")
			r.unretained.note(r.e, func() string {
				return fmt.Sprintf("A message on %q was acknowledged, but not retained", clipName(m.Topic))
			})
		}
		return
	}
	if len(m.Payload) == 0 { // [MQTT-3.3.1-6] [MQTT-3.3.1-7] [MQTT-3.3.1-10] [MQTT-3.3.1-11]
		if !r.clear(b, m) && m.QoS > 0 && r.persists(o) { // the acknowledgement relies on an earlier removal, which may be deferred
			b.stage(r.e.durable.store.Staged())
		}
		return
	}
	persist := r.persists(o) && !m.Sys && !isSys(m.Topic)
	if persist && r.e.durable.store.Err() != nil && m.QoS == 0 && !admitted { // a QoS 1 or 2 message was rejected earlier, unless it is a will
		why := string(limitStore)
		if r.e.durable.lacksQuorum() {
			why = "the message store has no quorum"
		}
		r.refuse(b, m, why)
		return
	}
	if o.MaxPayload > 0 && len(m.Payload) > o.MaxPayload && !admitted {
		r.refuse(b, m, string(limitRetainedSize))
		if !m.Sys { // the previous value is out of date [MQTT-3.3.1-5]
			r.clear(b, m)
		}
		return
	}
	if m.QoS == 0 && !message.FlagsOf(m).Unattended && !admitted { // the room for QoS 1 and 2 was checked before the publication
		if l := r.lacksRoom(m, true); l != "" {
			r.e.countRejection(l, m.Topic)
			r.refuse(b, m, string(l))
			return
		}
	}
	n := &retained.Entry{Msg: message.Keep(m)}
	switch {
	case m.HasExpiry:
		r.until(n, b.now+int64(m.Expiry)*int64(time.Second))
	case o.Expiry > 0 && !isSys(m.Topic):
		r.until(n, b.now+int64(o.Expiry))
	}
	// The count and the stamp depend on the old value, so both are decided while the table is locked. Replacing a value needs no
	// room in the count.
	full := false
	r.apply(b, m.Topic, func(old *retained.Entry) (retained.Change, bool) {
		if old != nil {
			n.Msg.Topic = old.Key() // share the index's copy of the string
		} else if full = o.MaxMessages > 0 && r.table.Len() >= o.MaxMessages && !admitted; full {
			return retained.Change{}, false
		}
		stamp := r.stamp(b, m, old)
		message.StateOf(m).Stamp, message.StateOf(&n.Msg.Message).Stamp = stamp, stamp
		return retained.Change{Entry: n, Persist: persist}, true
	})
	if full {
		r.refuse(b, m, string(limitRetainedCount))
	}
}

// clear removes the retained message of m's topic and reports whether there was one. If the change is replicated, clear
// sets m.stamp.
func (r *retainer) clear(b *Batch, m *Message) bool { return r.clearIf(b, m, nil) }

// clearIf is clear, unless isDue is set and returns false for the present entry, which may be nil.
func (r *retainer) clearIf(b *Batch, m *Message, isDue func(*retained.Entry) bool) bool {
	return r.apply(b, m.Topic, func(old *retained.Entry) (retained.Change, bool) {
		if isDue != nil && !isDue(old) {
			return retained.Change{}, false
		}
		stamp := r.stamp(b, m, old)
		message.StateOf(m).Stamp = stamp
		return retained.Change{Removed: stamp, Persist: r.persists(r.options.Load())}, true
	}) != nil
}

// refuse counts and logs a message that is not retained.
func (r *retainer) refuse(b *Batch, m *Message, why string) {
	b.counts[RetainedDropped]++
	if suppressed, ok := mayLog(&r.refusedLog, b.now); ok {
		r.e.log.Warn("message not retained", "topic", m.Topic, "clientid", m.From, "size", len(m.Payload), "err", why, loglimit.Key, suppressed)
	}
}

// tickAlarm raises and clears the alarm about messages that were acknowledged while the retainer was disabled.
func (r *retainer) tickAlarm(now int64) {
	if event, hasEnded := r.unretained.update(now, alarm.RetainerMissing.Lifetime, r.options.Load() == nil); hasEnded {
		r.e.alarms.Clear(alarm.RetainerMissing.ID())
	} else if event != "" {
		r.e.alarms.Raise(alarm.RetainerMissing.New(event + ", because the plugin retainer is not loaded; run: lacewing ctl plugins load retainer"))
	}
}

// retainedExpiry implements retained.Timer. Every node detects the expiry by itself.
type retainedExpiry struct {
	retained.Expiry
	timer timer
	r     *retainer
	n     *retained.Entry
}

func (x *retainedExpiry) Start()                   { x.r.e.setTimer(&x.timer, x.At.Load()) }
func (x *retainedExpiry) Stop()                    { x.r.e.wheel.Stop(&x.timer) }
func (x *retainedExpiry) Instant(wall int64) int64 { return x.r.e.timeline.FromWall(wall) }

func (x *retainedExpiry) fire(b *Batch) {
	if b.now < x.At.Load() {
		x.Start()
		return
	}
	removal := x.r.removalBefore(x.n.Changed())
	x.r.apply(b, x.n.Key(), func(old *retained.Entry) (retained.Change, bool) { return removal, old == x.n })
}

// removalBefore returns the change for a message with the given stamp that has expired or cannot be kept. Its tombstone keeps all earlier
// messages from returning, but does not delete that message on a node with other limits.
func (r *retainer) removalBefore(stamp Stamp) retained.Change {
	return retained.Change{Removed: stamp.Previous(), Persist: r.persists(r.options.Load())}
}

// EnableRetainer enables retained messages or changes their limits. They are disabled in a new engine.
func (e *Engine) EnableRetainer(o RetainerOptions) error {
	if o.MaxMessages < 0 || o.MaxPayload < 0 || o.Expiry < 0 {
		return fmt.Errorf("%w: retainer limits must not be negative", ErrBadSetting)
	}
	e.retainer.options.Store(&o)
	e.links.retryRetained() // messages that exceeded the old limits may fit now
	if o.Expiry > 0 && e.retainer.restored.CompareAndSwap(true, false) {
		e.retainer.age(o.Expiry)
	}
	return nil
}

// age applies the default expiry, counted from their arrival, to the restored messages that have no expiry interval.
func (r *retainer) age(expiry time.Duration) {
	for found := range r.table.Chunks {
		for _, old := range found {
			if old.Expiry == nil && old.IsStored() {
				n := &retained.Entry{Msg: old.Msg}
				r.until(n, old.Msg.Received()+int64(expiry))
				r.table.SetExpiry(old, n)
			}
		}
	}
}

// DisableRetainer disables retained messages. Existing ones are kept, but none are added or delivered.
func (e *Engine) DisableRetainer() { e.retainer.options.Store(nil) }

// RetainedOf returns the retained message of a topic, or nil. The caller must not modify it.
func (e *Engine) RetainedOf(name string) *Message {
	if v := e.retainer.table.Get(name); v != nil && !v.IsRemoved() {
		return &v.Msg.Message
	}
	return nil
}

// Retained returns a page of the retained messages, sorted by topic with $SYS topics last, and their total number. The
// caller must not modify them.
func (e *Engine) Retained(offset, limit int) (rows []*Message, total int) {
	total = e.retainer.table.Len()
	if offset < 0 || limit <= 0 {
		return nil, total
	}
	var found []*retained.Entry
	for _, part := range retainedOrder {
		var inRange int
		was := len(found)
		found, inRange = e.retainer.table.Range(part[0], part[1], offset, limit, found)
		limit -= len(found) - was
		offset = max(0, offset-inRange)
	}
	for _, r := range found {
		rows = append(rows, &r.Msg.Message)
	}
	return rows, total
}

// RetainedMatching yields the retained messages that match a valid filter, in the order of their topics. It begins after the given
// topic, unless that is "". The caller must not modify them.
func (e *Engine) RetainedMatching(filter, after string) iter.Seq[*Message] {
	return func(yield func(*Message) bool) {
		var cur topic.Cursor
		if after != "" {
			cur = topic.Behind(after)
		}
		var found []*retained.Entry
		for now := e.now(); !cur.Done(); {
			found, cur = e.retainer.table.Match(filter, cur, feedChunk, found[:0])
			for _, r := range found {
				m := &r.Msg.Message
				isVisible := m.Topic > after && !r.IsRemoved() && !topic.Hidden(filter, m.Topic) && !e.onCurrentClock(m).Expired(now)
				if isVisible && !yield(m) {
					return
				}
			}
		}
	}
}

// retainedOrder divides all topics into ranges, of which the last has the $SYS topics.
var retainedOrder = [...][2]string{{"", "$SYS"}, {"$SYS0", ""}, {"$SYS", "$SYS0"}}

// CleanRetained removes the retained messages whose topics match filter, and returns their number.
func (e *Engine) CleanRetained(filter string) int {
	if !topic.ValidFilter(filter) {
		return 0
	}
	b := e.borrowBatch()
	defer b.release()
	n := 0
	var cur topic.Cursor
	for !cur.Done() {
		var found []*retained.Entry
		found, cur = e.retainer.table.Match(filter, cur, feedChunk, nil)
		for _, r := range found {
			m := Message{Topic: r.Msg.Topic, Sys: r.Msg.Sys, Inside: true}
			if e.retainer.clear(b, &m) {
				n++
			}
			b.replicateRetained(nil, &m)
		}
		b.writeTouched()
	}
	return n
}

// CleanRetainedBefore is [Engine.CleanRetained] for the messages that were received no later than the given time.
func (e *Engine) CleanRetainedBefore(filter string, at time.Time) (n int) {
	b := e.borrowBatch()
	defer b.release()
	for old := range e.RetainedMatching(filter, "") {
		m := Message{Topic: old.Topic, Sys: old.Sys, Inside: true}
		// The test is made under the table's lock, because a newer message may have replaced old.
		if e.retainer.clearIf(b, &m, func(r *retained.Entry) bool { return r != nil && !r.Msg.At.After(at) }) {
			b.replicateRetained(nil, &m)
			if n++; n%feedChunk == 0 {
				b.writeTouched()
			}
		}
	}
	return n
}

// Retain makes m the retained message of its topic without publishing it, for example during an import. It fails if m
// exceeds a limit of [RetainerOptions]. If its publisher has reached its share of disk or memory, it fails with [ErrQuota].
func (e *Engine) Retain(m *Message) error {
	if !topic.ValidName(m.Topic) || !m.QoS.Valid() {
		return ErrBadTopic
	}
	if e.retainer.options.Load() == nil {
		return errors.New("retained messages are disabled")
	}
	if l := e.retainer.lacksRoom(m, true); l != "" {
		return e.rejectAt(l)
	}
	b := e.borrowBatch()
	defer b.release()
	own := *m
	own.Retain = true
	if l := b.admitRetained(&own); l != "" {
		return errors.New(string(l))
	}
	b.adoptReceived(&own)
	e.retainer.put(b, &own)
	b.replicateRetained(nil, &own)
	return nil
}

// replicated reports whether m is replicated to other nodes when it is retained.
func replicated(m *Message) bool {
	return !m.Sys && crosses(m.Topic) && len(m.Topic) <= packet.MaxString && (!m.Inside || packet.ValidString([]byte(m.Topic)))
}

// takeOver converts a message from another node into a retained message, or returns nil for a removal. why is not empty
// if the message cannot be retained here.
func (r *retainer) takeOver(b *Batch, m *Message, o *RetainerOptions) (n *retained.Entry, why string) {
	if len(m.Payload) == 0 {
		return nil, ""
	}
	n = &retained.Entry{}
	switch {
	case m.HasExpiry:
		r.until(n, message.Received(m)+int64(m.Expiry)*int64(time.Second))
	case o.Expiry > 0:
		r.until(n, message.Received(m)+int64(o.Expiry))
	}
	switch {
	case o.MaxPayload > 0 && len(m.Payload) > o.MaxPayload:
		return n, string(limitRetainedSize)
	case n.IsExpired(b.now):
		return n, "the message has expired"
	}
	n.Msg = message.Keep(m)
	return n, ""
}

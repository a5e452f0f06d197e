package store

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/internal/bufpool"
)

const (
	// groupTarget is the size at which a group takes no more records.
	groupTarget = 1 << 20
	// A journal keeps up to pooledGroups buffers of at most pooledSize bytes. Further ones go to bufpool, which the garbage
	// collector empties. A node has a journal for each copy, and would otherwise keep many megabytes after a burst.
	pooledSize, pooledGroups = 256 << 10, 4

	// recordSlack is room for the fixed fields of a message's record, and for the small records that follow it.
	recordSlack = 512

	// never is the position of a change that is staged after Close. It is never committed.
	never = engine.Position(math.MaxUint64)
)

// group is a batch of records that are written together. Its buffer starts with room for the header. The buffer is reused
// when it is outgrown and when the group is recycled, so no slice of it may be kept beyond either.
type group struct {
	buf     []byte
	start   engine.Position
	records int
	bodies  int   // bytes of message records in the payload
	off     int64 // offset in its file, once it is written
	first   int64 // when the first record was staged, by journal.now

	deferrable int  // how many of the records may wait for a later commit; see deferral.go
	removals   int  // how many of them remove a delivery
	pressing   bool // awake has been told that the group is not deferrable
}

func (g *group) payload() []byte      { return g.buf[groupHeaderSize:] }
func (g *group) end() engine.Position { return g.start + engine.Position(len(g.buf)-groupHeaderSize) }

// grow makes room for n more bytes. append would allocate five times the final size of a full group on the way there.
func (g *group) grow(n int) {
	if n += len(g.buf); n > cap(g.buf) {
		old := g.buf
		g.buf = append(bufpool.Get(n), old...)
		bufpool.Put(old)
	}
}

// journal collects staged records in groups. It is the part of a store that does no I/O.
type journal struct {
	now   func() int64          // monotonic time in nanoseconds
	awake func(deferrable bool) // called with mu held when a group gets its first record, and when it stops being deferrable
	// joined, if set, is called with mu held for records that a crash must not separate.
	joined func(from, to engine.Position)

	staged atomic.Uint64 // changed with mu held

	schedule

	mu        sync.Mutex
	cur       *group   // the group that takes records, or nil
	completed []*group // completed groups
	size      int64    // bytes of the completed groups
	pool      []*group
	lastSize  int               // of the payload of the group that was recycled last
	open      []openPublication // sorted by message: a few for each publishing goroutine, and many during a restore
	quiet     chan struct{}     // signaled when a publication ends; nil if nobody waits
	closed    bool
}

// openPublication is a message whose publication has not ended, and the position after its record.
type openPublication struct {
	message uint64
	at      engine.Position
}

// beginRecord locks the journal and returns the group to which the caller appends one record.
func (j *journal) beginRecord() *group {
	j.mu.Lock()
	if j.cur == nil {
		j.cur = j.fresh()
	}
	return j.cur
}

// beginMessages is beginRecord for records with size bytes of messages. They start a new group if the current one would exceed
// limit.
func (j *journal) beginMessages(size, limit int) *group {
	g := j.beginRecord()
	if size += recordSlack; g.records > 0 && len(g.buf)+size > limit {
		j.complete()
		j.cur = j.fresh()
		g, size = j.cur, max(size, limit-groupHeaderSize) // it will probably fill up too
	}
	g.grow(size)
	return g
}

// complete ends the current group. The caller holds j.mu.
func (j *journal) complete() {
	j.press()
	j.completed, j.size, j.cur = append(j.completed, j.cur), j.size+int64(len(j.cur.buf)), nil
}

// press ends the deferral of the current group. The caller holds j.mu.
func (j *journal) press() {
	if !j.cur.pressing && j.awake != nil {
		j.cur.pressing = true
		j.awake(false)
	}
}

// messageSize returns the bytes of the variable fields in the record of m.
func messageSize(m *engine.Message) int {
	return len(m.Topic) + len(m.From) + len(m.Username) + len(m.Payload) + len(m.Properties)
}

// endRecord counts the record, unlocks the journal, and returns the position after the record.
func (j *journal) endRecord() engine.Position {
	g := j.cur
	if j.closed {
		g.buf = g.buf[:groupHeaderSize]
		j.mu.Unlock()
		return never
	}
	g.records++
	if g.records > g.deferrable {
		j.press()
	}
	p := g.end()
	if len(g.buf) >= groupTarget {
		j.complete()
	}
	j.staged.Store(uint64(p))
	j.mu.Unlock()
	return p
}

func (j *journal) fresh() *group {
	var g *group
	if n := len(j.pool); n > 0 {
		g, j.pool = j.pool[n-1], j.pool[:n-1]
	} else {
		g = &group{buf: make([]byte, groupHeaderSize, 16<<10)}
	}
	*g = group{buf: g.buf, start: j.Staged(), first: j.now()}
	g.grow(j.lastSize)
	if j.awake != nil && !j.closed {
		j.awake(true)
	}
	return g
}

// take moves all staged groups to the end of list.
func (j *journal) take(list []*group) []*group {
	j.mu.Lock()
	defer j.mu.Unlock()
	before := len(list)
	list = append(list, j.completed...)
	clear(j.completed)
	j.completed, j.size = j.completed[:0], 0
	if j.cur != nil && j.cur.records > 0 {
		list = append(list, j.cur)
		j.cur = nil
	}
	j.noteTaken(list[before:])
	return list
}

// cut ends the current group, so that the position it returns is a group boundary.
func (j *journal) cut() engine.Position {
	j.mu.Lock()
	defer j.mu.Unlock()
	if g := j.cur; g != nil && g.records > 0 {
		j.complete()
	}
	return j.Staged()
}

// recycle returns groups to the pool.
func (j *journal) recycle(list []*group) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, g := range list {
		j.lastSize = min(len(g.payload()), groupTarget)
		if cap(g.buf) <= pooledSize && len(j.pool) < pooledGroups {
			g.buf = g.buf[:groupHeaderSize]
			j.pool = append(j.pool, g)
		} else {
			bufpool.Put(g.buf)
			g.buf = nil
		}
	}
}

// waiting returns the number of staged bytes that have not been taken.
func (j *journal) waiting() int64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	n := j.size
	if j.cur != nil {
		n += int64(len(j.cur.buf))
	}
	return n
}

// stopStaging makes the journal ignore all further changes. If orderly is set, it first stages the record of a graceful
// shutdown.
func (j *journal) stopStaging(orderly bool) {
	g := j.beginRecord()
	if orderly && !j.closed {
		g.buf = append(g.buf, byte(kindOrderly))
		g.records++
		j.staged.Store(uint64(g.end()))
	}
	if len(g.buf) > groupHeaderSize {
		j.completed, j.size = append(j.completed, g), j.size+int64(len(g.buf))
	}
	j.cur, j.closed = nil, true
	j.mu.Unlock()
}

// findOpen returns the place of message in j.open, and whether it is there. The caller holds j.mu.
func (j *journal) findOpen(message uint64) (int, bool) {
	if n := len(j.open); n == 0 || j.open[n-1].message < message {
		return n, false
	} else if j.open[n-1].message == message {
		return n - 1, true
	}
	return slices.BinarySearchFunc(j.open, message, func(o openPublication, message uint64) int { return cmp.Compare(o.message, message) })
}

// isOpen reports whether the publication of message is open. The caller holds j.mu.
func (j *journal) isOpen(message uint64) bool {
	_, open := j.findOpen(message)
	return open
}

// endOpen records the end of a publication. The caller holds j.mu.
func (j *journal) endOpen(message uint64) {
	i, open := j.findOpen(message)
	if !open {
		return
	}
	j.open = slices.Delete(j.open, i, i+1)
	if j.quiet != nil {
		select {
		case j.quiet <- struct{}{}:
		default:
		}
	}
}

// awaitPublications waits until every publication that began at or before p has ended. It returns false if stop is
// closed first.
func (j *journal) awaitPublications(p engine.Position, stop <-chan struct{}) bool {
	quiet := make(chan struct{}, 1)
	defer func() {
		j.mu.Lock()
		j.quiet = nil
		j.mu.Unlock()
	}()
	for {
		j.mu.Lock()
		j.quiet = quiet
		open := slices.ContainsFunc(j.open, func(o openPublication) bool { return o.at <= p })
		j.mu.Unlock()
		if !open {
			return true
		}
		select {
		case <-quiet:
		case <-stop:
			return false
		}
	}
}

// Staged returns the position after the last staged change.
func (j *journal) Staged() engine.Position { return engine.Position(j.staged.Load()) }

// PutSession stages a session without its subscriptions, deliveries and releases.
func (j *journal) PutSession(session uint64, s *engine.StoredSession) engine.Position {
	g := j.beginRecord()
	g.buf = appendSession(g.buf, session, s)
	return j.endRecord()
}

// EndSession stages the removal of a session and everything in it.
func (j *journal) EndSession(session uint64) engine.Position {
	g := j.beginRecord()
	g.buf = appendUint(append(g.buf, byte(kindSessionEnd)), session)
	return j.endRecord()
}

// PutSubscription stages a subscription of a session.
func (j *journal) PutSubscription(session uint64, x *engine.StoredSubscription) engine.Position {
	g := j.beginRecord()
	g.buf = appendSubscription(g.buf, session, x)
	return j.endRecord()
}

// EndSubscription stages the removal of the named subscription.
func (j *journal) EndSubscription(session uint64, name string) engine.Position {
	g := j.beginRecord()
	g.buf = appendText(appendUint(append(g.buf, byte(kindSubscriptionEnd)), session), name)
	return j.endRecord()
}

// PutMessage stages a message. If open is set, EndPublication must follow.
func (j *journal) PutMessage(message uint64, m *engine.Message, open bool) engine.Position {
	g := j.beginMessages(messageSize(m), groupTarget)
	before := len(g.buf)
	g.buf = appendMessage(g.buf, message, m, open)
	g.bodies += len(g.buf) - before
	switch i, known := j.findOpen(message); {
	case open && !known && !j.closed:
		j.open = slices.Insert(j.open, i, openPublication{message, g.end()})
	case !open && known:
		j.endOpen(message)
	}
	return j.endDeferrable()
}

// EndPublication stages the end of an open publication.
func (j *journal) EndPublication(message, session uint64, id uint16, at int64) engine.Position {
	g := j.beginRecord()
	g.buf = appendPublicationEnd(g.buf, message, session, id, at)
	j.endOpen(message)
	return j.endRecord()
}

// PutDelivery stages a delivery.
func (j *journal) PutDelivery(session uint64, d *engine.StoredDelivery) engine.Position {
	g := j.beginRecord()
	g.buf = appendDelivery(g.buf, session, d, j.isOpen(d.Message))
	return j.endRecord()
}

// PutGiven stages the delivery of a retained message to a new subscription.
func (j *journal) PutGiven(session uint64, d *engine.StoredDelivery, name string, last bool) engine.Position {
	g := j.beginRecord()
	g.buf = appendGiven(g.buf, session, d, j.isOpen(d.Message), name, last)
	return j.endRecord()
}

// EndDelivery stages the removal of a delivery.
func (j *journal) EndDelivery(session, seq uint64) engine.Position {
	g := j.beginRecord()
	g.buf = appendPair(g.buf, kindDeliveryEnd, session, seq)
	g.removals++
	if g.removals > fewRecords {
		return j.endRecord()
	}
	return j.endDeferrable()
}

// Recorded stages the receipt of PUBREC for a delivery.
func (j *journal) Recorded(session, seq uint64) engine.Position {
	return j.pair(kindRecorded, session, seq)
}

// Begun stages that the deliveries up to seq have been sent at least once.
func (j *journal) Begun(session, seq uint64) engine.Position {
	return j.pair(kindBegun, session, seq)
}

func (j *journal) pair(k kind, session, seq uint64) engine.Position {
	g := j.beginRecord()
	g.buf = appendPair(g.buf, k, session, seq)
	return j.endRecord()
}

// PutRelease stages a QoS 2 publication that waits for PUBREL.
func (j *journal) PutRelease(session uint64, id uint16, at int64) engine.Position {
	g := j.beginRecord()
	g.buf = appendRelease(g.buf, session, id, at)
	return j.endRecord()
}

// EndRelease stages the end of the wait for PUBREL.
func (j *journal) EndRelease(session uint64, id uint16) engine.Position {
	g := j.beginRecord()
	g.buf = appendReleaseEnd(g.buf, session, id)
	return j.endRecord()
}

// PutRetained stages a message as the retained message of topic.
func (j *journal) PutRetained(message uint64, topic string, stamp engine.Stamp) engine.Position {
	g := j.beginRecord()
	g.buf = appendRetained(g.buf, message, topic, stamp, j.isOpen(message))
	return j.endDeferrable()
}

// ClearRetained stages a tombstone: topic has had no retained message since stamp.
func (j *journal) ClearRetained(topic string, stamp engine.Stamp) engine.Position {
	g := j.beginRecord()
	g.buf = appendRetainedClear(g.buf, topic, stamp)
	return j.endDeferrable()
}

// EndRetained stages the removal of topic's retained message or tombstone.
func (j *journal) EndRetained(topic string) engine.Position {
	g := j.beginRecord()
	g.buf = appendText(append(g.buf, byte(kindRetainedEnd)), topic)
	return j.endDeferrable()
}

// PutDelayed stages a delayed message and its due time.
func (j *journal) PutDelayed(message uint64, due int64) engine.Position {
	g := j.beginRecord()
	g.buf = appendDelayed(g.buf, message, due, j.isOpen(message))
	return j.endRecord()
}

// EndDelayed stages the removal of a delayed message.
func (j *journal) EndDelayed(message uint64) engine.Position {
	g := j.beginRecord()
	g.buf = appendUint(append(g.buf, byte(kindDelayedEnd)), message)
	return j.endRecord()
}

// stageKind stages a record that has no fields.
func (j *journal) stageKind(k kind) engine.Position {
	g := j.beginRecord()
	g.buf = append(g.buf, byte(k))
	return j.endRecord()
}

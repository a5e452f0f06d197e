package engine

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/digest"
	"github.com/lacewing-mqtt/lacewing/engine/internal/hashtree"
	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/internal/retained"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// This file replicates retained messages. Each change is sent to all nodes with a timestamp, and the latest change
// wins. Every few seconds each pair of nodes also compares checksums and repairs the differences; see
// retain_antientropy.go. cluster/DESIGN.md explains why this converges.

// linkRetained is the replication state of one link. Its fields are guarded by mu, a leaf lock.
type linkRetained struct {
	mu       sync.Mutex
	pending  map[string]bool // topics whose state must be sent; true if the peer requested it
	order    []string        // the same topics in sending order
	inbox    []syncPacket    // sync packets that wait until few topics are pending
	leafSums [][]byte        // see sendLeafSums

	// Only the node that initiates comparisons uses these fields.
	leaves  []uint16 // leaves that remain to be listed
	listed  int      // unanswered lists
	waiting bool     // waiting for leaf checksums
	parts   [][]byte // unsent list packets of a large leaf
	differ  int      // buckets that differed in the last comparison
	seen    [hashtree.Buckets]bool

	working int // tasks that work has returned and that are not finished
	catchUp retainedCatchUp

	refused  map[uint16]leafBackoff // leaves that cannot converge because of this node's limits
	alarmed  bool
	repaired int // repairs since the last logRepairs
}

// leafBackoff holds the pause of a leaf that cannot converge.
type leafBackoff struct {
	until int64
	pause time.Duration
}

const (
	maxPendingTopics   = 64 << 10 // further changes are left to anti-entropy
	fewPendingTopics   = 1000     // sync packets are handled only up to this many pending topics
	maxSweptTombstones = 100000   // tombstones removed per sweep
)

// restoreTombstones restores the tombstones. A node that is not in a cluster removes them from the store.
func (r *retainer) restoreTombstones(b *Batch, list []StoredClear) {
	l, du := r.table.Tree(), &r.e.durable
	for _, x := range list {
		if l == nil {
			du.store.EndRetained(x.Topic)
			continue
		}
		r.clock.Observe(b.wall(), x.Stamp)
		du.live.Add(r.table.RestoreTombstone(retainedJournal{b}, x.Topic, x.Stamp, x.Position).Size())
	}
}

// rewriteTombstones is Rewrite for tombstones.
func (r *retainer) rewriteTombstones(before Position) {
	put := func(c *hashtree.Tombstone) Position { return r.e.durable.store.ClearRetained(c.Key, c.Deleted) }
	r.table.RestageTombstones(before, put, func() bool { return r.e.ctx.Err() != nil })
}

// sweepTombstones removes the tombstones that have expired, unless another node may still need them.
func (r *retainer) sweepTombstones() {
	if t := r.table; t.Tree() != nil && !r.e.links.needTombstones() {
		b := r.e.borrowBatch()
		defer b.release()
		t.SweepTombstones(retainedJournal{b}, b.wall(), maxSweptTombstones)
	}
}

// needTombstones reports whether another node may have missed deletions, because it is down or has not finished its first comparisons.
func (l *links) needTombstones() bool {
	return slices.ContainsFunc(l.sessions(), func(s *Session) bool {
		c := s.conn.Load()
		if c == nil {
			return true
		}
		k := &c.link.retained
		k.mu.Lock()
		defer k.mu.Unlock()
		return c.link.retains && k.catchUp.comparisons <= firstComparisons
	})
}

// merged is the result of applying a change from another node.
type merged byte

const (
	mergeKnown   merged = iota // the change is not newer than the local state
	mergeTaken                 // the change was applied
	mergeRefused               // the message exceeds a limit of this node
	mergeLater                 // the change cannot be applied now
)

// merge applies a change from another node if m.stamp is newer than the last known change to the topic.
func (r *retainer) merge(b *Batch, m *Message) merged {
	o, stamp := r.options.Load(), message.StateOf(m).Stamp
	if o == nil || !replicated(m) || r.table.Tree() == nil {
		return mergeLater
	}
	if r.e.guest != nil { // its host gets the change too
		return mergeKnown
	}
	if r.clock.Observe(b.wall(), stamp) {
		r.noteAhead(b, m)
	}
	if v := r.table.Get(m.Topic); v != nil && stamp.Compare(v.Changed()) <= 0 { // the fast path for duplicates
		return mergeKnown
	}
	if r.persists(o) && r.e.durable.store.Err() != nil || r.lacksRoom(m, false) != "" {
		return mergeLater
	}
	n, why := r.takeOver(b, m, o)
	known := false
	r.apply(b, m.Topic, func(old *retained.Entry) (retained.Change, bool) {
		if known = stamp.Compare(r.table.Known(m.Topic, old)) <= 0; known {
			return retained.Change{}, false
		}
		if n != nil && why == "" && old == nil && o.MaxMessages > 0 && r.table.Len() >= o.MaxMessages {
			why = string(limitRetainedCount)
			return retained.Change{}, false
		}
		if why != "" { // the local message is out of date, so remove it
			return r.removalBefore(stamp), true
		}
		return retained.Change{Entry: n, Removed: stamp, Persist: r.persists(o)}, true
	})
	switch {
	case known:
		return mergeKnown
	case why != "":
		r.refuse(b, m, why)
		return mergeRefused
	}
	return mergeTaken
}

// noteAhead counts and logs a timestamp from the future.
func (r *retainer) noteAhead(b *Batch, m *Message) {
	b.counts[RetainedAhead]++
	if suppressed, ok := r.aheadLog.AllowAt(time.Unix(0, b.now), time.Minute); ok {
		r.e.log.Warn("retained message has a timestamp in the future; synchronize the clocks of the nodes", "topic", m.Topic,
			"ahead", time.Duration(message.StateOf(m).Stamp.At()-b.wall()).Round(time.Second), loglimit.Key, suppressed)
	}
}

// replicateRetained sends a local change of a retained message to the other nodes. It skips the nodes in en, which may
// be nil, because routing sends them the message anyway.
func (b *Batch) replicateRetained(en *topicEntry, m *Message) {
	l := &b.e.links
	if message.StateOf(m).Stamp == (Stamp{}) || l.retaining.Load() == 0 {
		return
	}
	l.mu.Lock()
	conns := l.conns
	l.mu.Unlock()
	for _, c := range conns {
		if !c.link.retains || en != nil && slices.ContainsFunc(en.links, func(d delivery) bool { return d.s == c.session }) {
			continue
		}
		switch direct := c.link.retained.idle() && c.hasRoom(b); {
		case direct && len(m.Payload) == 0: // unlike the tombstone, m names its publisher; see mergeUnrouted
			c.sendRetained(b, m, false)
		case direct:
			c.sendState(b, m.Topic, false)
		case c.link.retained.owe(m.Topic, false):
			b.e.needPump(c.session)
		}
	}
}

// oweRetained schedules the replication of m after it was dropped from the link session s.
func (b *Batch) oweRetained(s *Session, m *Message) {
	if c := s.conn.Load(); c != nil && m.Retain && message.StateOf(m).Stamp != (Stamp{}) && c.link.retains && c.link.retained.owe(m.Topic, false) {
		b.e.needPump(s)
	}
}

// idle reports whether no topics are pending.
func (k *linkRetained) idle() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return len(k.order) == 0
}

// owe schedules the state of a topic for sending, and reports whether it is the only pending topic.
func (k *linkRetained) owe(name string, asked bool) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if was, exists := k.pending[name]; exists {
		k.pending[name] = was || asked
		return false
	}
	if len(k.order) >= maxPendingTopics && !asked {
		return false
	}
	if k.pending == nil {
		k.pending = map[string]bool{}
	}
	k.pending[name] = asked
	k.order = append(k.order, name)
	return len(k.order) == 1
}

// next removes and returns the first pending topic.
func (k *linkRetained) next() (name string, asked, ok bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.order) == 0 {
		return "", false, false
	}
	name = k.order[0]
	asked = k.pending[name]
	delete(k.pending, name)
	k.order[0] = ""
	if k.order = k.order[1:]; len(k.order) == 0 {
		k.order, k.pending = nil, nil
	}
	return name, asked, true
}

// work returns the next anti-entropy task: a sync packet to handle or send, or a leaf to list. The caller calls finishWork afterward.
func (k *linkRetained) work() (p syncPacket, leaf int, ok bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	defer func() {
		if ok {
			k.working++
		}
	}()
	switch {
	case len(k.order) > fewPendingTopics:
	case len(k.inbox) > 0:
		p = k.inbox[0]
		if k.inbox = k.inbox[1:]; len(k.inbox) == 0 {
			k.inbox = nil
		}
		return p, 0, true
	case k.listed < maxOpenLists && len(k.parts) > 0:
		p = syncPacket{syncList, k.parts[0]}
		k.parts = k.parts[1:]
		k.listed++
		return p, 0, true
	case k.listed < maxOpenLists && len(k.leaves) > 0:
		leaf = int(k.leaves[0])
		if k.leaves = k.leaves[1:]; len(k.leaves) == 0 {
			k.leaves = nil
		}
		return p, leaf, true
	}
	return p, 0, false
}

func (k *linkRetained) finishWork() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.working--
}

// owesRetained reports whether links.feedRetained has work to do.
func (c *Conn) owesRetained() bool {
	k := &c.link.retained
	k.mu.Lock()
	defer k.mu.Unlock()
	return len(k.order)+len(k.inbox) > 0 || k.listed < maxOpenLists && len(k.leaves)+len(k.parts) > 0
}

// feedRetained sends at most one chunk of pending replication data to another node, as far as the link has room. Run sends
// the rest, as it does for subscribers.
func (l *links) feedRetained(b *Batch, s *Session) {
	c := s.conn.Load()
	if c == nil || !c.link.retains {
		return
	}
	for range feedChunk {
		if !c.hasRoom(b) { // the next flush resumes this
			return
		}
		if name, asked, ok := c.link.retained.next(); ok {
			c.sendState(b, name, asked)
			continue
		}
		p, leaf, ok := c.link.retained.work()
		switch {
		case !ok:
			return
		case p.kind == syncList && p.body != nil && c.initiatesSync():
			c.sendSync(b, p.kind, p.body)
		case p.kind != 0:
			if c.handleListed(b, p) != ReadOn {
				return
			}
		default:
			c.list(b, leaf)
		}
		c.link.retained.finishWork()
	}
	if c.owesRetained() {
		l.e.needPump(s)
	}
}

// sendState sends the retained message or the tombstone of a topic to another node.
func (c *Conn) sendState(b *Batch, name string, asked bool) {
	r := &b.e.retainer
	m := &Message{Topic: name}
	if v := r.table.Get(name); v != nil {
		m = &v.Msg.Message
		if v.IsExpired(b.now) {
			return
		}
	} else if l := r.table.Tree(); l != nil {
		message.StateOf(m).Stamp = l.Deleted(name)
	}
	c.sendRetained(b, m, asked)
}

// sendRetained is sendState for the retained message m, or for a tombstone if m has no payload.
func (c *Conn) sendRetained(b *Batch, m *Message, asked bool) {
	if message.StateOf(m).Stamp == (Stamp{}) {
		return
	}
	b.origin = append(b.toPeer.appendOrigin(b.origin[:0], b.e.onCurrentClock(m), nil, originState, asked), m.Properties...)
	p := packet.Publish{Topic: []byte(m.Topic), Payload: m.Payload, Retain: true, Properties: b.origin, HasExpiry: m.HasExpiry}
	if m.HasExpiry {
		p.Expiry = message.Remaining(m, b.now)
	}
	b.bytes = p.Append(b.bytes[:0], c.version)
	c.mu.Lock()
	c.queue(b, b.bytes) // bypass the output that waits for the store, which hasRoom does not count
	c.mu.Unlock()
}

// handleState applies the retained message or tombstone that another node has sent.
func (c *Conn) handleState(b *Batch, m *Message, asked bool) Next {
	k := &c.link.retained
	before := b.e.durable.store.Err()
	result := b.mergeUnrouted(m)
	if !asked {
		return ReadOn
	}
	hash := digest.Text(m.Topic)
	if result == mergeRefused {
		c.refuseLeaf(b, uint16(hashtree.LeafOf(hash)))
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if result == mergeTaken {
		b.counts[RetainedRepaired]++
		k.repaired++
	}
	if result == mergeLater {
		k.catchUp.noteUnstored(b.e.awaitsQuorum(cmp.Or(before, b.e.durable.store.Err())))
	}
	k.catchUp.receive(b.now, hash)
	return ReadOn
}

// refuseLeaf records that a leaf cannot converge because of a local limit. Its comparisons back off exponentially.
func (c *Conn) refuseLeaf(b *Batch, leaf uint16) {
	k := &c.link.retained
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.refused == nil {
		k.refused = map[uint16]leafBackoff{}
	}
	x := k.refused[leaf]
	if x.until > b.now {
		return
	}
	x.pause = min(max(2*x.pause, minRefusalPause), maxRefusalPause)
	x.until = b.now + int64(x.pause)
	k.refused[leaf] = x
}

// acceptLeaves ends the backoff of the selected leaves, which are equal or can converge again.
func (k *linkRetained) acceptLeaves(which func(leaf uint16) bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for leaf := range k.refused {
		if which(leaf) {
			delete(k.refused, leaf)
		}
	}
}

// retryRetained ends the backoff of all leaves on all links.
func (l *links) retryRetained() {
	for _, c := range l.connected() {
		c.link.retained.acceptLeaves(func(uint16) bool { return true })
	}
}

// left returns a bit set of the bucket's leaves that are in backoff.
func (k *linkRetained) left(bucket int, now int64) (bits uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.refused) == 0 {
		return 0
	}
	for i := range hashtree.BucketLeaves {
		if x, ok := k.refused[uint16(bucket*hashtree.BucketLeaves+i)]; ok && x.until > now {
			bits |= 1 << i
		}
	}
	return bits
}

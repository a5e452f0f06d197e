package engine

import (
	"cmp"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/digest"
	"github.com/lacewing-mqtt/lacewing/engine/internal/hashtree"
	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/internal/origin"
	"github.com/lacewing-mqtt/lacewing/engine/internal/retained"
	"github.com/lacewing-mqtt/lacewing/engine/internal/retainsync"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// This file replicates retained messages. Each change is sent to all nodes with a timestamp, and the latest change
// wins. Every few seconds each pair of nodes also compares checksums and repairs the differences; see
// package retainsync. cluster/DESIGN.md explains why this converges.

// maxSweptTombstones is the number of tombstones that one sweep removes.
const maxSweptTombstones = 100000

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
		return c == nil || c.link.retained.MayLackDeletions()
	})
}

// merge applies a change from another node if m.stamp is newer than the last known change to the topic.
func (r *retainer) merge(b *Batch, m *Message) retainsync.Merged {
	o, stamp := r.options.Load(), message.StateOf(m).Stamp
	if o == nil || !replicated(m) || r.table.Tree() == nil {
		return retainsync.Later
	}
	if r.e.guest != nil { // its host gets the change too
		return retainsync.Known
	}
	if r.clock.Observe(b.wall(), stamp) {
		r.noteAhead(b, m)
	}
	if v := r.table.Get(m.Topic); v != nil && stamp.Compare(v.Changed()) <= 0 { // the fast path for duplicates
		return retainsync.Known
	}
	if (r.persists(o) && r.e.durable.store.Err() != nil) || r.lacksRoom(m, false) != "" {
		return retainsync.Later
	}
	n, why := r.takeOver(b, m, o)
	known := false
	r.apply(b, m.Topic, func(old *retained.Entry) (retained.Change, bool) {
		known = stamp.Compare(r.table.Known(m.Topic, old)) <= 0
		if known {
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
		return retainsync.Known
	case why != "":
		r.refuse(b, m, why)
		return retainsync.Refused
	}
	return retainsync.Taken
}

// noteAhead counts and logs a timestamp from the future.
func (r *retainer) noteAhead(b *Batch, m *Message) {
	b.counts[RetainedAhead]++
	if suppressed, ok := r.aheadLog.AllowAt(time.Unix(0, b.now), time.Minute); ok {
		r.e.log.Warn("retained message has a timestamp in the future; synchronize the clocks of the nodes", "topic", m.Topic,
			"ahead", time.Duration(message.StateOf(m).Stamp.At()-b.wall()).Round(time.Second), loglimit.Key, suppressed)
	}
}

// replicateRetained sends a local change of a retained message to the other nodes. It skips the nodes in links,
// because routing sends them the message anyway.
func (b *Batch) replicateRetained(links []delivery, m *Message) {
	l := &b.e.links
	if message.StateOf(m).Stamp == (Stamp{}) || !l.hasConns.Load() {
		return
	}
	for _, c := range l.connected() {
		if slices.ContainsFunc(links, func(d delivery) bool { return d.s == c.session }) {
			continue
		}
		switch direct := c.link.retained.IsIdle() && c.hasRoom(b); {
		case direct && len(m.Payload) == 0: // unlike the tombstone, m names its publisher; see mergeUnrouted
			c.sendRetained(b, m, false)
		case direct:
			c.sendState(b, m.Topic, false)
		case c.link.retained.Owe(m.Topic, false):
			b.e.pumps.add(c.session)
		}
	}
}

// queuedTopics has, by the hash of its topic, the last retained message that had to wait in the queue of a link. Each element is one
// more than the link's newest sequence number at that time, or 0. It is guarded by Session.mu.
type queuedTopics [1024]uint64

func (t *queuedTopics) of(name string) *uint64 { return &t[digest.Text(name)%uint64(len(t))] }

// noteQueuedRetained follows the delivery of a retained message to the link session s.
func (s *Session) noteQueuedRetained(name string) {
	if s.directConn() == nil {
		s.view(func(v sessionView) { *s.link.queuedRetained.of(name) = v.newest() + 1 })
	}
}

// mayQueueRetained reports whether a retained message of the topic may still wait in the link session s.
func (s *Session) mayQueueRetained(name string) (waits bool) {
	if s.directConn() != nil {
		return false
	}
	s.view(func(v sessionView) {
		next := *s.link.queuedRetained.of(name) // a QoS 0 message has no number, but precedes this one
		waits = next != 0 && (next > v.newest() || !v.hasDelivered(next))
	})
	return waits
}

// keepRetainedOrder adds to links the nodes that have no route for the topic any more, but an earlier value in their queue. The new value
// must follow that one, or a subscriber that returns would get the earlier value last.
func (b *Batch) keepRetainedOrder(links []delivery, name string) []delivery {
	if !b.e.links.hasConns.Load() {
		return links
	}
	for _, c := range b.e.links.connected() {
		isRouted := slices.ContainsFunc(links, func(d delivery) bool { return d.s == c.session })
		if !isRouted && c.session.mayQueueRetained(name) {
			links = append(slices.Clip(links), delivery{s: c.session, qos: 2, rap: true})
		}
	}
	return links
}

// oweRetained schedules the replication of m after it was dropped from the link session s.
func (b *Batch) oweRetained(s *Session, m *Message) {
	c := s.conn.Load()
	isChange := m.Retain && message.StateOf(m).Stamp != (Stamp{})
	if c == nil || !isChange {
		return
	}
	if c.link.retained.Owe(m.Topic, false) {
		b.e.pumps.add(s)
	}
}

// feedRetained sends at most one chunk of pending replication data to another node, as far as the link has room. Run sends
// the rest, as it does for subscribers.
func (l *links) feedRetained(b *Batch, s *Session) {
	c := s.conn.Load()
	if c == nil {
		return
	}
	if c.link.retained.Feed(retainedNode{c, b}, feedChunk) != nil {
		c.fail(b, packet.ProtocolError)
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
	b.properties = append(b.toPeer.appendEnvelope(b.properties[:0], b.e.onCurrentClock(m), nil, envelopeState, asked), origin.Unmarked(m.Properties)...)
	p := packet.Publish{Topic: []byte(m.Topic), Payload: m.Payload, Retain: true, Properties: b.properties, HasExpiry: m.HasExpiry}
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
	if !asked {
		b.e.retainer.late.mergeUnrouted(b, m, b.ofPeer.at)
	} else if !b.e.retainer.late.repairs.hold(b, c, m) {
		c.applyRepair(b, m, b.ofPeer.at)
	}
	return ReadOn
}

// applyRepair applies a change that this node has requested on the link c.
func (c *Conn) applyRepair(b *Batch, m *Message, at int64) {
	before := b.e.durable.store.Err()
	result := b.e.retainer.late.mergeUnrouted(b, m, at)
	failure := retainsync.NoFailure
	switch result {
	case retainsync.Taken:
		b.counts[RetainedRepaired]++
	case retainsync.Later:
		failure = b.e.classifyFailure(cmp.Or(before, b.e.durable.store.Err()))
	}
	c.link.retained.NoteArrival(b.now, m.Topic, result, failure)
}

// retryRetained ends the backoff of all leaves on all links.
func (l *links) retryRetained() {
	for _, c := range l.connected() {
		c.link.retained.Retry()
	}
}

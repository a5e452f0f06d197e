package engine

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/hashtree"
	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
)

// This file implements anti-entropy, with which two nodes find the differences between their retained messages. One
// node sends the checksums of its hash tree's buckets. The other replies with the leaf checksums of the buckets that
// differ. The first then lists the entries of the leaves that differ, and each node sends what the other lacks (see
// retain_replicate.go).

// syncPacket is a message of the anti-entropy protocol.
type syncPacket struct {
	kind byte
	body []byte
}

// The kinds of sync packets. All numbers in them are little-endian.
const (
	syncSums   = 's' // the checksums of all buckets
	syncLeaves = 'l' // answers syncSums; per differing bucket: number (1 byte), skipped leaves (8), leaf checksums
	syncList   = 't' // leaf (2 bytes), first and last hash of the listed range, entries
	syncReply  = 'r' // answers syncList: leaf, count (4 bytes) and list of wanted hashes, newer entries
	syncWant   = 'w' // answers syncReply: leaf, wanted hashes
)

const (
	syncTopic = LinkPrefix // the topic of sync packets; the receiver ignores it

	maxListEntries   = 1000 // entries per list
	maxOpenLists     = 16   // unanswered lists
	maxInbox         = 64   // queued sync packets; a correct peer never exceeds it
	bucketsPerPacket = 16   // buckets per syncLeaves packet
	bucketLen        = 1 + 8 + 8*hashtree.BucketLeaves

	minRefusalPause, maxRefusalPause = 10 * time.Second, 10 * time.Minute
)

// initiatesSync reports whether this node starts the comparisons. Exactly one end of a link does.
func (c *Conn) initiatesSync() bool { return c.l.e.id < c.link.peer }

// compareRetained starts a comparison with the node of c, unless one is in progress.
func (c *Conn) compareRetained(b *Batch) {
	r := &b.e.retainer
	l, o := r.table.Tree(), r.options.Load()
	if !c.link.retains || l == nil {
		return
	}
	c.logRepairs(b)
	unable := o == nil || b.e.guest != nil || b.e.durable.store.Err() != nil
	if c.holdComparison(b, nil) || !c.initiatesSync() || unable && !c.startsCatchUp() {
		return
	}
	k := &c.link.retained
	k.mu.Lock()
	busy := k.waiting || k.listed+k.working+len(k.leaves)+len(k.parts) > 0
	if !busy {
		k.catchUp.begin(b.now)
		k.waiting, k.differ, k.seen = true, 0, [hashtree.Buckets]bool{}
	}
	k.mu.Unlock()
	if busy {
		return
	}
	sums := l.BucketSums()
	body := make([]byte, 0, 8*len(sums))
	for _, x := range sums {
		body = binary.LittleEndian.AppendUint64(body, x)
	}
	c.sendSync(b, syncSums, body)
}

// logRepairs logs the number of repaired messages. It also raises or clears the alarm about messages that exceed this
// node's limits.
func (c *Conn) logRepairs(b *Batch) {
	k := &c.link.retained
	k.mu.Lock()
	n, refused := k.repaired, len(k.refused)
	k.repaired = 0
	changed := k.alarmed != (refused > 0)
	k.alarmed = refused > 0
	k.mu.Unlock()
	if n > 0 {
		b.e.log.Info("retained messages updated from another node", "id", c.link.peer, "messages", n)
	}
	if changed && refused > 0 {
		b.e.alarms.Raise(alarm.RetainedLimit.NewFor(LinkPrefix+c.link.peer,
			"Another node has retained messages that this node cannot store. Use the same retainer limits on all nodes."))
	} else if changed {
		b.e.alarms.Clear(alarm.RetainedLimit.IDFor(LinkPrefix + c.link.peer))
	}
}

// dropRetained clears the anti-entropy state and alarm of a link that has closed.
func (c *Conn) dropRetained(e *Engine) {
	k := &c.link.retained
	k.mu.Lock()
	alarmed := k.alarmed
	k.alarmed, k.refused = false, nil
	k.mu.Unlock()
	if alarmed {
		e.alarms.Clear(alarm.RetainedLimit.IDFor(LinkPrefix + c.link.peer))
	}
}

// sendSync sends a sync packet.
func (c *Conn) sendSync(b *Batch, kind byte, body []byte) {
	b.origin = packet.Properties(b.origin[:0]).AddUser(originSync, string(kind))
	p := packet.Publish{Topic: []byte(syncTopic), Payload: body, Properties: b.origin}
	c.send(b, p.Append(nil, c.version))
}

// handleSync handles a sync packet from another node.
func (c *Conn) handleSync(b *Batch, kind string, body []byte) Next {
	switch kind {
	case string(syncAskRoutes):
		return c.handleAskRoutes(b, body)
	case string(syncRoutes):
		return c.handleRelayedRoutes(b, body)
	case string(syncAskParts):
		return c.handleAskParts(b, body)
	case string(syncParts):
		return c.handleParts(b, body)
	}
	if !c.link.retains || len(kind) != 1 {
		return c.fail(b, packet.ProtocolError)
	}
	switch kind[0] {
	case syncAskCopy:
		return c.handleAskCopy(b, body)
	case syncCopy:
		return c.handleCopy(b, body)
	case syncCopying:
		c.link.catchUp.noteProgress(b.now)
		return ReadOn
	}
	if answer := kind[0] == syncLeaves || kind[0] == syncReply; answer != c.initiatesSync() {
		return c.fail(b, packet.ProtocolError)
	}
	switch kind[0] {
	case syncSums:
		return c.handleSums(b, body)
	case syncLeaves:
		return c.handleLeaves(b, body)
	case syncList, syncReply, syncWant:
	default:
		return c.fail(b, packet.ProtocolError)
	}
	k := &c.link.retained
	k.mu.Lock()
	full := len(k.inbox) >= maxInbox
	if !full {
		k.inbox = append(k.inbox, syncPacket{kind[0], slices.Clone(body)})
	}
	k.mu.Unlock()
	if full {
		return c.fail(b, packet.ProtocolError)
	}
	b.e.needPump(c.session)
	return ReadOn
}

// handleSums replies with the leaf checksums of the buckets that differ.
func (c *Conn) handleSums(b *Batch, body []byte) Next {
	if len(body) != 8*hashtree.Buckets {
		return c.fail(b, packet.ProtocolError)
	}
	if c.holdComparison(b, body) {
		return ReadOn
	}
	r, k := &b.e.retainer, &c.link.retained
	l := r.table.Tree()
	first := c.startsCatchUp() // the peer may be waiting for this node's messages
	failure := b.e.durable.store.Err()
	k.mu.Lock()
	if k.catchUp.begin(b.now); !first && b.e.awaitsQuorum(failure) {
		k.catchUp.noteUnstored(true)
	}
	k.mu.Unlock()
	if l == nil || r.options.Load() == nil || b.e.guest != nil || failure != nil && !first {
		c.sendSync(b, syncLeaves, nil)
		return ReadOn
	}
	var equal [hashtree.Buckets]bool
	var list []byte
	var packets [][]byte
	n := 0
	for i, mine := range l.BucketSums() {
		if equal[i] = binary.LittleEndian.Uint64(body[8*i:]) == mine; equal[i] {
			continue
		}
		if n++; n > 1 && n%bucketsPerPacket == 1 { // a full packet implies that another one follows
			packets, list = append(packets, list), nil
		}
		list = append(list, byte(i))
		list = binary.LittleEndian.AppendUint64(list, k.left(i, b.now))
		for _, x := range l.LeafSums(i) {
			list = binary.LittleEndian.AppendUint64(list, x)
		}
	}
	if n > 0 && n%bucketsPerPacket == 0 {
		packets, list = append(packets, list), nil
	}
	k.mu.Lock()
	k.leafSums = append(packets, list)
	k.mu.Unlock()
	c.sendLeafSums(b)
	k.acceptLeaves(func(leaf uint16) bool { return equal[leaf/hashtree.BucketLeaves] })
	return ReadOn
}

// sendLeafSums sends the next packet of leaf checksums, and a request whose answer calls it again. On a slow link, all packets at once
// would hold up new routes and pings.
func (c *Conn) sendLeafSums(b *Batch) {
	k, l := &c.link.retained, &b.e.links
	k.mu.Lock()
	packets := k.leafSums
	if k.leafSums = nil; len(packets) > 1 {
		k.leafSums = packets[1:]
	}
	k.mu.Unlock()
	if len(packets) > 0 {
		c.sendSync(b, syncLeaves, packets[0])
	}
	if len(packets) <= 1 {
		return
	}
	l.sending.Lock()
	defer l.sending.Unlock()
	c.sendRouteRequest(b, []string{linkproto.Echo}, false, groupState{}, routeRequest{paces: true})
}

// handleLeaves finds the leaves that differ and schedules them for listing.
func (c *Conn) handleLeaves(b *Batch, body []byte) Next {
	r, k := &b.e.retainer, &c.link.retained
	l := r.table.Tree()
	if len(body)%bucketLen != 0 || len(body) > bucketsPerPacket*bucketLen || l == nil {
		return c.fail(b, packet.ProtocolError)
	}
	n := len(body) / bucketLen
	var leaves []uint16
	var seen [hashtree.Buckets]bool
	for ; len(body) > 0 && b.e.guest == nil; body = body[bucketLen:] { // a guest compares only because its peer waits for that
		bucket := int(body[0])
		seen[bucket] = true
		out := binary.LittleEndian.Uint64(body[1:]) | k.left(bucket, b.now)
		for i, mine := range l.LeafSums(bucket) {
			if out>>i&1 == 0 && binary.LittleEndian.Uint64(body[9+8*i:]) != mine {
				leaves = append(leaves, uint16(bucket*hashtree.BucketLeaves+i))
			}
		}
	}
	k.mu.Lock()
	if !k.waiting { // unsolicited
		k.mu.Unlock()
		return c.fail(b, packet.ProtocolError)
	}
	if k.leaves = append(k.leaves, leaves...); len(k.leaves) > hashtree.Buckets*hashtree.BucketLeaves {
		k.mu.Unlock()
		return c.fail(b, packet.ProtocolError)
	}
	k.differ += n
	for i := range seen {
		k.seen[i] = k.seen[i] || seen[i]
	}
	all := n < bucketsPerPacket
	seen = k.seen
	if all {
		k.waiting = false
	}
	k.mu.Unlock()
	if all {
		k.acceptLeaves(func(leaf uint16) bool { return !seen[leaf/hashtree.BucketLeaves] })
	}
	if len(leaves) > 0 {
		b.e.needPump(c.session)
	}
	return ReadOn
}

// list sends the first packet of a leaf's entries, and queues any further packets.
func (c *Conn) list(b *Batch, leaf int) {
	l := b.e.retainer.table.Tree()
	all := l.Entries(leaf, b.wall())
	var parts [][]byte
	for from, done := uint64(0), false; !done; {
		n := min(len(all), maxListEntries)
		to := ^uint64(0)
		if done = n == len(all); !done {
			for n < len(all) && all[n].Hash == all[n-1].Hash {
				n++
			}
			if done = n == len(all); !done {
				to = all[n].Hash - 1
			}
		}
		p := binary.LittleEndian.AppendUint16(nil, uint16(leaf))
		p = binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(p, from), to)
		parts = append(parts, hashtree.AppendEntries(p, all[:n]))
		all, from = all[n:], to+1
	}
	k := &c.link.retained
	k.mu.Lock()
	k.listed++
	k.parts = append(k.parts, parts[1:]...)
	k.mu.Unlock()
	c.sendSync(b, syncList, parts[0])
}

// handleListed handles a syncList, syncReply or syncWant packet.
func (c *Conn) handleListed(b *Batch, p syncPacket) Next {
	body := p.body
	if len(body) < 2 {
		return c.fail(b, packet.ProtocolError)
	}
	leaf := int(binary.LittleEndian.Uint16(body))
	body = body[2:]
	if leaf >= hashtree.Buckets*hashtree.BucketLeaves {
		return c.fail(b, packet.ProtocolError)
	}
	switch p.kind {
	case syncList:
		return c.handleList(b, leaf, body)
	case syncReply:
		return c.handleReply(b, leaf, body)
	}
	if len(body)%8 != 0 || len(body) > 8*maxListEntries {
		return c.fail(b, packet.ProtocolError)
	}
	c.oweWanted(b, leaf, body)
	return ReadOn
}

// handleList compares the peer's entries for a range of a leaf with the local ones. The reply requests the peer's newer
// entries and lists the newer local ones.
func (c *Conn) handleList(b *Batch, leaf int, body []byte) Next {
	l := b.e.retainer.table.Tree()
	if l == nil || len(body) < 16 {
		return c.fail(b, packet.ProtocolError)
	}
	from, to := binary.LittleEndian.Uint64(body), binary.LittleEndian.Uint64(body[8:])
	theirs, ok := hashtree.ReadEntries(body[16:], leaf)
	if !ok {
		return c.fail(b, packet.ProtocolError)
	}
	var newer []hashtree.Entry
	mine := l.Entries(leaf, b.wall())
	want := c.wanted(b, leaf, theirs, mine)
	for _, x := range mine {
		if x.Hash < from || x.Hash > to {
			continue
		}
		if len(newer) == maxListEntries {
			break // the next comparison finds the rest
		}
		i, exists := hashtree.Find(theirs, x.Hash)
		if !exists || x.Changed.Compare(theirs[i].Changed) > 0 {
			newer = append(newer, x)
		}
	}
	p := binary.LittleEndian.AppendUint16(nil, uint16(leaf))
	p = binary.LittleEndian.AppendUint32(p, uint32(len(want)))
	for _, hash := range want {
		p = binary.LittleEndian.AppendUint64(p, hash)
	}
	c.sendSync(b, syncReply, hashtree.AppendEntries(p, newer))
	return ReadOn
}

// handleReply handles the reply to a list.
func (c *Conn) handleReply(b *Batch, leaf int, body []byte) Next {
	l, k := b.e.retainer.table.Tree(), &c.link.retained
	k.mu.Lock()
	k.listed--
	bad := k.listed < 0
	k.mu.Unlock()
	if bad || l == nil || len(body) < 4 {
		return c.fail(b, packet.ProtocolError)
	}
	n := int(binary.LittleEndian.Uint32(body))
	if body = body[4:]; n > len(body)/8 {
		return c.fail(b, packet.ProtocolError)
	}
	c.oweWanted(b, leaf, body[:8*n])
	theirs, ok := hashtree.ReadEntries(body[8*n:], leaf)
	if !ok {
		return c.fail(b, packet.ProtocolError)
	}
	if len(theirs) == maxListEntries {
		k.mu.Lock()
		k.catchUp.partial = true
		k.mu.Unlock()
	}
	p := binary.LittleEndian.AppendUint16(nil, uint16(leaf))
	for some := range slices.Chunk(c.wanted(b, leaf, theirs, l.Entries(leaf, b.wall())), maxListEntries) {
		p = p[:2]
		for _, hash := range some {
			p = binary.LittleEndian.AppendUint64(p, hash)
		}
		c.sendSync(b, syncWant, p)
	}
	return ReadOn
}

// wanted returns the hashes of the peer's entries that are newer and within this node's limits. It applies the peer's
// removals of local messages at once.
func (c *Conn) wanted(b *Batch, leaf int, theirs, mine []hashtree.Entry) (hashes []uint64) {
	r, k := &b.e.retainer, &c.link.retained
	o, l := r.options.Load(), r.table.Tree()
	failure := b.e.durable.store.Err()
	defer func() {
		k.mu.Lock()
		defer k.mu.Unlock()
		if failure != nil && len(theirs) > 0 {
			k.catchUp.noteUnstored(b.e.awaitsQuorum(failure))
		}
		k.catchUp.want(b.now, leaf, hashes)
	}()
	if o == nil || failure != nil {
		return nil
	}
	refused := false
	for _, x := range theirs {
		i, here := hashtree.Find(mine, x.Hash)
		if here && x.Changed.Compare(mine[i].Changed) <= 0 {
			continue
		}
		switch {
		case x.Deleted && here:
			m := Message{Topic: mine[i].Key}
			message.StateOf(&m).Stamp = x.Changed
			if r.merge(b, &m) == mergeTaken {
				b.counts[RetainedRepaired]++
				k.mu.Lock()
				k.repaired++
				k.mu.Unlock()
			}
		case x.Deleted:
			switch over, full := l.Forgets(x.Changed, b.wall()); {
			case full:
				refused = true
			case !over || b.e.links.needTombstones():
				hashes = append(hashes, x.Hash)
			}
		case o.MaxPayload > 0 && int64(x.Size) > int64(o.MaxPayload), o.MaxMessages > 0 && !here && r.table.Len() >= o.MaxMessages:
			refused = true
		default:
			hashes = append(hashes, x.Hash)
		}
	}
	if refused {
		c.refuseLeaf(b, uint16(leaf))
	} else if len(hashes) == 0 {
		k.acceptLeaves(func(x uint16) bool { return int(x) == leaf })
	}
	return hashes
}

// oweWanted schedules the entries of a leaf that the peer has requested.
func (c *Conn) oweWanted(b *Batch, leaf int, hashes []byte) {
	mine := b.e.retainer.table.Tree().Entries(leaf, b.wall())
	for ; len(hashes) > 0; hashes = hashes[8:] {
		if i, ok := hashtree.Find(mine, binary.LittleEndian.Uint64(hashes)); ok {
			c.link.retained.owe(mine[i].Key, true)
		}
	}
}

// describe returns the number of buckets that differed in the last comparison.
func (k *linkRetained) describe() int {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.differ
}

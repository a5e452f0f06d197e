package retainsync

import (
	"encoding/binary"
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine/internal/hashtree"
)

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
	maxListEntries   = 1000 // entries per list
	maxOpenLists     = 16   // unanswered lists
	maxInbox         = 64   // queued sync packets; a correct peer never exceeds it
	bucketsPerPacket = 16   // buckets per syncLeaves packet
	bucketLen        = 1 + 8 + 8*hashtree.BucketLeaves
)

// Compare starts a comparison if this node initiates them and none is in progress. The node must have a Tree.
func (k *Peer) Compare(node Node) {
	s := node.State()
	able := s.Enabled && !s.Guest && node.StoreFailure() == NoFailure
	if node.Hold(nil) || !k.initiates {
		return
	}
	if !able && !k.startsCatchUp() {
		return
	}
	k.mu.Lock()
	busy := k.waiting || k.listed+k.working+len(k.leaves)+len(k.parts) > 0
	if !busy {
		k.catchUp.begin()
		k.waiting, k.differ, k.seen = true, 0, [hashtree.Buckets]bool{}
	}
	k.mu.Unlock()
	if busy {
		return
	}
	sums := s.Tree.BucketSums()
	body := make([]byte, 0, 8*len(sums))
	for _, x := range sums {
		body = binary.LittleEndian.AppendUint64(body, x)
	}
	node.SendSync(syncSums, body)
}

// Handle handles a packet that the other node has passed to Node.SendSync. It does not keep body.
func (k *Peer) Handle(node Node, kind byte, body []byte) error {
	isAnswer := kind == syncLeaves || kind == syncReply
	if isAnswer != k.initiates {
		return ErrProtocol
	}
	switch kind {
	case syncSums:
		return k.HandleSums(node, body)
	case syncLeaves:
		return k.handleLeaves(node, body)
	case syncList, syncReply, syncWant:
	default:
		return ErrProtocol
	}
	k.mu.Lock()
	full := len(k.inbox) >= maxInbox
	if !full {
		k.inbox = append(k.inbox, syncPacket{kind, slices.Clone(body)})
	}
	k.mu.Unlock()
	if full {
		return ErrProtocol
	}
	node.Wake()
	return nil
}

// HandleSums replies with the leaf checksums of the buckets that differ.
func (k *Peer) HandleSums(node Node, body []byte) error {
	if len(body) != 8*hashtree.Buckets {
		return ErrProtocol
	}
	if node.Hold(body) {
		return nil
	}
	s := node.State()
	first := k.startsCatchUp() // the peer may be waiting for this node's messages
	failure := node.StoreFailure()
	k.mu.Lock()
	k.catchUp.begin()
	if !first && failure == Temporary {
		k.catchUp.noteUnstored(true)
	}
	k.mu.Unlock()
	hasTable := s.Tree != nil && s.Enabled && !s.Guest
	// An empty answer tells the peer that it lacks nothing. A temporary failure must not cause one, because the peer may have had
	// the same failure, and may be repeating its catch-up.
	if !hasTable || (failure == Lasting && !first) {
		node.SendSync(syncLeaves, nil)
		return nil
	}
	var equal [hashtree.Buckets]bool
	var list []byte
	var packets [][]byte
	n := 0
	for i, mine := range s.Tree.BucketSums() {
		equal[i] = binary.LittleEndian.Uint64(body[8*i:]) == mine
		if equal[i] {
			continue
		}
		n++
		if n > 1 && n%bucketsPerPacket == 1 { // a full packet implies that another one follows
			packets = append(packets, list)
			list = nil
		}
		list = append(list, byte(i))
		list = binary.LittleEndian.AppendUint64(list, k.pausedLeaves(i, s.Now))
		for _, x := range s.Tree.LeafSums(i) {
			list = binary.LittleEndian.AppendUint64(list, x)
		}
	}
	if n > 0 && n%bucketsPerPacket == 0 {
		packets = append(packets, list)
		list = nil
	}
	k.mu.Lock()
	k.leafSums = append(packets, list)
	k.mu.Unlock()
	k.SendLeafSums(node)
	k.acceptLeaves(func(leaf uint16) bool { return equal[leaf/hashtree.BucketLeaves] })
	return nil
}

// SendLeafSums sends the next packet of leaf checksums, and a request whose answer calls it again. On a slow link, all packets at once
// would hold up new routes and pings.
func (k *Peer) SendLeafSums(node Node) {
	k.mu.Lock()
	packets := k.leafSums
	k.leafSums = nil
	if len(packets) > 1 {
		k.leafSums = packets[1:]
	}
	k.mu.Unlock()
	if len(packets) > 0 {
		node.SendSync(syncLeaves, packets[0])
	}
	if len(packets) > 1 {
		node.Pace()
	}
}

// handleLeaves finds the leaves that differ and schedules them for listing.
func (k *Peer) handleLeaves(node Node, body []byte) error {
	s := node.State()
	if len(body)%bucketLen != 0 || len(body) > bucketsPerPacket*bucketLen || s.Tree == nil {
		return ErrProtocol
	}
	n := len(body) / bucketLen
	var leaves []uint16
	var seen [hashtree.Buckets]bool
	for ; len(body) > 0 && !s.Guest; body = body[bucketLen:] {
		bucket := int(body[0])
		seen[bucket] = true
		out := binary.LittleEndian.Uint64(body[1:]) | k.pausedLeaves(bucket, s.Now)
		for i, mine := range s.Tree.LeafSums(bucket) {
			if out>>i&1 == 0 && binary.LittleEndian.Uint64(body[9+8*i:]) != mine {
				leaves = append(leaves, uint16(bucket*hashtree.BucketLeaves+i))
			}
		}
	}
	k.mu.Lock()
	if !k.waiting { // unsolicited
		k.mu.Unlock()
		return ErrProtocol
	}
	k.leaves = append(k.leaves, leaves...)
	if len(k.leaves) > hashtree.Leaves {
		k.mu.Unlock()
		return ErrProtocol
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
		node.Wake()
	}
	return nil
}

// list sends the first packet of a leaf's entries, and queues any further packets.
func (k *Peer) list(node Node, leaf int) {
	s := node.State()
	all := s.Tree.Entries(leaf, s.Wall)
	var parts [][]byte
	for from, done := uint64(0), false; !done; {
		n := min(len(all), maxListEntries)
		for n < len(all) && all[n].Hash == all[n-1].Hash {
			n++
		}
		done = n == len(all)
		to := ^uint64(0)
		if !done {
			to = all[n].Hash - 1
		}
		p := binary.LittleEndian.AppendUint16(nil, uint16(leaf))
		p = binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(p, from), to)
		parts = append(parts, hashtree.AppendEntries(p, all[:n]))
		all = all[n:]
		from = to + 1
	}
	k.mu.Lock()
	k.listed++
	k.parts = append(k.parts, parts[1:]...)
	k.mu.Unlock()
	node.SendSync(syncList, parts[0])
}

// handleListed handles a syncList, syncReply or syncWant packet.
func (k *Peer) handleListed(node Node, p syncPacket) error {
	body := p.body
	if len(body) < 2 {
		return ErrProtocol
	}
	leaf := int(binary.LittleEndian.Uint16(body))
	body = body[2:]
	if leaf >= hashtree.Leaves {
		return ErrProtocol
	}
	switch p.kind {
	case syncList:
		return k.handleList(node, leaf, body)
	case syncReply:
		return k.handleReply(node, leaf, body)
	}
	if len(body)%8 != 0 || len(body) > 8*maxListEntries {
		return ErrProtocol
	}
	k.oweWanted(node, leaf, body)
	return nil
}

// handleList compares the peer's entries for a range of a leaf with the local ones. The reply requests the peer's newer
// entries and lists the newer local ones.
func (k *Peer) handleList(node Node, leaf int, body []byte) error {
	s := node.State()
	if s.Tree == nil || len(body) < 16 {
		return ErrProtocol
	}
	from, to := binary.LittleEndian.Uint64(body), binary.LittleEndian.Uint64(body[8:])
	theirs, ok := hashtree.ReadEntries(body[16:], leaf)
	if !ok {
		return ErrProtocol
	}
	var newer []hashtree.Entry
	mine := s.Tree.Entries(leaf, s.Wall)
	want := k.wanted(node, leaf, theirs, mine)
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
	node.SendSync(syncReply, hashtree.AppendEntries(p, newer))
	return nil
}

// handleReply handles the reply to a list.
func (k *Peer) handleReply(node Node, leaf int, body []byte) error {
	s := node.State()
	k.mu.Lock()
	k.listed--
	bad := k.listed < 0
	k.mu.Unlock()
	if bad || s.Tree == nil || len(body) < 4 {
		return ErrProtocol
	}
	n := int(binary.LittleEndian.Uint32(body))
	body = body[4:]
	if n > len(body)/8 {
		return ErrProtocol
	}
	k.oweWanted(node, leaf, body[:8*n])
	theirs, ok := hashtree.ReadEntries(body[8*n:], leaf)
	if !ok {
		return ErrProtocol
	}
	if len(theirs) == maxListEntries {
		k.mu.Lock()
		k.catchUp.partial = true
		k.mu.Unlock()
	}
	p := binary.LittleEndian.AppendUint16(nil, uint16(leaf))
	for some := range slices.Chunk(k.wanted(node, leaf, theirs, s.Tree.Entries(leaf, s.Wall)), maxListEntries) {
		p = p[:2]
		for _, hash := range some {
			p = binary.LittleEndian.AppendUint64(p, hash)
		}
		node.SendSync(syncWant, p)
	}
	return nil
}

// wanted returns the hashes of the peer's entries that are newer and within this node's limits. It applies the peer's
// removals of local messages at once.
func (k *Peer) wanted(node Node, leaf int, theirs, mine []hashtree.Entry) (hashes []uint64) {
	s := node.State()
	failure := node.StoreFailure()
	defer func() {
		k.mu.Lock()
		defer k.mu.Unlock()
		if failure != NoFailure && len(theirs) > 0 {
			k.catchUp.noteUnstored(failure == Temporary)
		}
		k.catchUp.want(leaf, hashes)
	}()
	if !s.Enabled || failure != NoFailure {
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
			if node.Remove(mine[i].Key, x.Changed) {
				k.mu.Lock()
				k.repaired++
				k.mu.Unlock()
			}
		case x.Deleted:
			switch over, full := s.Tree.Forgets(x.Changed, s.Wall); {
			case full:
				refused = true
			case !over || node.NeedsTombstones():
				hashes = append(hashes, x.Hash)
			}
		case s.MaxPayload > 0 && int64(x.Size) > int64(s.MaxPayload), s.MaxMessages > 0 && !here && node.Count() >= s.MaxMessages:
			refused = true
		default:
			hashes = append(hashes, x.Hash)
		}
	}
	if refused {
		k.refuseLeaf(s.Now, uint16(leaf))
	} else if len(hashes) == 0 {
		k.acceptLeaves(func(x uint16) bool { return int(x) == leaf })
	}
	return hashes
}

// oweWanted schedules the entries of a leaf that the peer has requested.
func (k *Peer) oweWanted(node Node, leaf int, hashes []byte) {
	s := node.State()
	mine := s.Tree.Entries(leaf, s.Wall)
	for ; len(hashes) > 0; hashes = hashes[8:] {
		if i, ok := hashtree.Find(mine, binary.LittleEndian.Uint64(hashes)); ok {
			k.Owe(mine[i].Key, true)
		}
	}
}

// DifferingBuckets returns the number of buckets that differed in the last comparison.
func (k *Peer) DifferingBuckets() int {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.differ
}

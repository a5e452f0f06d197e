package routesync

import (
	"cmp"
	"encoding/binary"
	"math/big"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/digest"
	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
)

// When a peer's copy of the routes has the wrong checksum, this node repairs it. It divides the filters into parts by their hashes, and
// fetches the peer's checksum of each part. It then names the parts that differ, and sends its filters in those parts and all its share
// groups. At the end, the peer removes those of the named routes that have not arrived.
//
// The two checksums of a part need not be from the same moment. A route that has changed since the link opened is sent as a change
// anyway, and equal checksums show that all other routes of the part are equal.

const (
	routesPerPart  = 8 // until there are digest.MaxParts parts
	partsPerPacket = 1024

	minChunk, maxChunk = 2 << 10, 256 << 10
	maxScannedFilters  = 32 << 10                      // for one chunk, because subscriptions wait meanwhile
	chunkTime          = int64(500 * time.Millisecond) // a chunk that is acknowledged sooner doubles the next one
)

// A transfer repairs a peer's copy of the routes. It sends one chunk at a time, so that a new subscription waits for at most one
// chunk. Each chunk is read from the router together with the changes that precede it, so it never undoes one of them.
type transfer struct {
	sent atomic.Int64 // routes

	// Guarded by Table.mu.
	active    bool // from the mismatch until the end has been acknowledged
	comparing bool // checksums of parts have been requested
	compared  int  // parts
	due       bool // the next chunk may be sent
	bytes     int  // the size of the next chunk, which adapts to the speed of the link

	differing digest.Selection // guarded by Table.mu until the first chunk is due, and constant from then on
	after     string           // the last filter that was examined, or "" before the first chunk; used only while sending
}

// chunk is the next part of a transfer.
type chunk struct {
	filters     []string
	first, last bool
}

// NextChunkSize returns the size of the chunk that follows one of the given size, whose answer took the given time.
func NextChunkSize(size int, took int64, least, most int) int {
	switch {
	case took < chunkTime:
		return min(2*size, most)
	case took > 2*chunkTime:
		return max(size/2, least)
	}
	return size
}

// beginTransfer begins to repair the peer's copy, and returns the packet with which the comparison begins, if any. Table.mu is held.
func (p *Peer) beginTransfer() (askParts []byte) {
	x := &p.transfer
	x.active = true
	x.bytes = cmp.Or(x.bytes, minChunk)
	x.compared = 0
	x.differing = digest.Selection{Parts: digest.PartCount(p.table.sum.Count / routesPerPart), Bits: new(big.Int)}
	return p.continueTransfer()
}

// continueTransfer returns the next packet of the comparison, or else lets the first chunk be sent. Table.mu is held.
func (p *Peer) continueTransfer() (askParts []byte) {
	x := &p.transfer
	x.comparing = x.compared < x.differing.Parts
	if x.comparing {
		askParts = binary.LittleEndian.AppendUint16(nil, uint16(x.differing.Parts))
		return binary.LittleEndian.AppendUint16(askParts, uint16(x.compared))
	}
	x.due = true
	p.table.Wake()
	return nil
}

// AnswerParts returns the packet for the asking node's [Peer.HandleParts]. filters is this node's copy of that node's filters.
//
// askParts has the number of parts and the first part that is wanted, in 2 bytes each. The answer has the checksums of up to
// partsPerPacket parts, or none if the copy is empty.
func AnswerParts(askParts []byte, filters *digest.Parts, empty bool) (sums []byte, err error) {
	if len(askParts) != 4 {
		return nil, ErrProtocol
	}
	parts, first := int(binary.LittleEndian.Uint16(askParts)), int(binary.LittleEndian.Uint16(askParts[2:]))
	if parts != digest.PartCount(parts) || first >= parts {
		return nil, ErrProtocol
	}
	if empty {
		return nil, nil
	}
	for i := first; i < min(parts, first+partsPerPacket); i++ {
		sums = binary.LittleEndian.AppendUint64(sums, filters.Sum(i, parts))
	}
	return sums, nil
}

// HandleParts compares the peer's checksums with this node's, and returns the next packet for [AnswerParts], if any.
func (p *Peer) HandleParts(sums []byte) (askParts []byte, err error) {
	t, x := p.table, &p.transfer
	t.mu.Lock()
	defer t.mu.Unlock()
	if !x.comparing || len(sums)%8 != 0 || len(sums)/8 > x.differing.Parts-x.compared {
		return nil, ErrProtocol
	}
	if len(sums) == 0 {
		x.differing = digest.Selection{}
	}
	for sum := range slices.Chunk(sums, 8) {
		if binary.LittleEndian.Uint64(sum) != t.parts.Sum(x.compared, x.differing.Parts) {
			x.differing.Bits.SetBit(x.differing.Bits, x.compared, 1)
		}
		x.compared++
	}
	return p.continueTransfer(), nil
}

// nextChunk returns the next chunk, of at most about the given size. The routes are locked.
func (x *transfer) nextChunk(node Node, size int) chunk {
	c, scanned := chunk{first: x.after == "", last: true}, 0
	node.ScanFilters(x.after, func(filter string) bool {
		scanned++
		if size <= 0 || scanned > maxScannedFilters {
			c.last = false
			return false
		}
		x.after = filter
		if x.differing.Has(filter) && node.HasRoute(filter, true) {
			c.filters = append(c.filters, filter)
			size -= len(filter)
		}
		return true
	})
	if c.first {
		x.sent.Store(0)
	}
	x.sent.Add(int64(len(c.filters)))
	if c.last {
		x.after = ""
	}
	return c
}

// sendChunk sends the next chunk of a transfer. groups are all share groups if it is the last one.
func (p *Peer) sendChunk(node Node, c chunk, groups []Change, version uint64) {
	if c.first {
		p.Ask(node, []string{linkproto.RoutesBeginOf(p.transfer.differing)}, Request{})
	}
	end := Request{version: version, chunk: !c.last}
	p.send(node, c.filters, true, nil, end)
	if c.last {
		p.sendChanges(node, groups, 0)
		p.Ask(node, []string{linkproto.RoutesEnd}, Request{version: version, complete: true})
	} else if len(c.filters) == 0 {
		p.Ask(node, []string{linkproto.Echo}, end)
	}
}

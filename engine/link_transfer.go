package engine

import (
	"cmp"
	"encoding/binary"
	"math/big"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/digest"
	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// When a peer's copy of the routes has the wrong checksum, this node repairs it. It divides the filters into parts by their hashes, and
// fetches the peer's checksum of each part. It then names the parts that differ, and sends its filters in those parts and all its share
// groups. At the end, the peer removes those of the named routes that have not arrived.
//
// The two checksums of a part need not be from the same moment. A route that has changed since the link opened is sent as a change
// anyway, and equal checksums show that all other routes of the part are equal.

// The kinds of sync packets that compare routes.
const (
	syncAskParts = 'a' // the number of parts and the first part that is wanted, 2 bytes each
	syncParts    = 'b' // the checksums of up to partsPerPacket parts; none if the node has no filters of the asking one
)

const (
	routesPerPart  = 8 // until there are digest.MaxParts parts
	partsPerPacket = 1024

	minRouteChunk, maxRouteChunk = 2 << 10, 256 << 10
	maxScannedFilters            = 32 << 10                      // for one chunk, because subscriptions wait meanwhile
	chunkTime                    = int64(500 * time.Millisecond) // a chunk that is acknowledged sooner doubles the next one
)

// A routeTransfer repairs a peer's copy of the routes. It sends one chunk at a time, so that a new subscription waits for at most one
// chunk. Each chunk is read from the router together with the changes that precede it, so it never undoes one of them.
type routeTransfer struct {
	sent atomic.Int64 // routes

	// Guarded by links.mu.
	active    bool // from the mismatch until the end has been acknowledged
	comparing bool // checksums of parts have been requested
	compared  int  // parts
	due       bool // the next chunk may be sent
	bytes     int  // the size of the next chunk, which adapts to the speed of the link

	differing digest.Selection // guarded by links.mu until the first chunk is due, and constant from then on
	after     string           // the last filter that was examined, or "" before the first chunk; guarded by links.sending
}

// routeChunk is the next part of a routeTransfer.
type routeChunk struct {
	filters     []string
	first, last bool
}

// beginTransfer begins to repair the copy of the peer of c, and returns the request with which the comparison begins, if any.
// l.mu is held.
func (l *links) beginTransfer(c *Conn) (request []byte) {
	t := &c.link.transfer
	t.active, t.bytes, t.compared, t.differing = true, cmp.Or(t.bytes, minRouteChunk), 0, digest.Selection{}
	if t.comparing = c.link.sendsParts; t.comparing {
		t.differing = digest.Selection{Parts: digest.PartCount(l.routes.Count / routesPerPart), Bits: new(big.Int)}
	}
	return l.continueTransfer(t)
}

// continueTransfer returns the next request of the comparison, or else lets the first chunk be sent. l.mu is held.
func (l *links) continueTransfer(t *routeTransfer) (request []byte) {
	if t.comparing = t.compared < t.differing.Parts; t.comparing {
		return binary.LittleEndian.AppendUint16(binary.LittleEndian.AppendUint16(nil, uint16(t.differing.Parts)), uint16(t.compared))
	}
	t.due = true
	l.pending.Store(true)
	return nil
}

// handleAskParts answers with checksums of this node's copy of the peer's filters.
func (c *Conn) handleAskParts(b *Batch, body []byte) Next {
	if len(body) != 4 {
		return c.fail(b, packet.ProtocolError)
	}
	parts, first := int(binary.LittleEndian.Uint16(body)), int(binary.LittleEndian.Uint16(body[2:]))
	if parts != digest.PartCount(parts) || first >= parts {
		return c.fail(b, packet.ProtocolError)
	}
	c.link.catchUp.hasRoutes.Store(false)
	c.link.catchUp.noteProgress(b.now)
	var sums []byte
	s := c.session
	s.subMu.Lock()
	for i := first; i < min(parts, first+partsPerPacket) && s.link.routes.count.Load() > 0; i++ {
		sums = binary.LittleEndian.AppendUint64(sums, s.link.routes.parts.Sum(i, parts))
	}
	s.subMu.Unlock()
	c.sendSync(b, syncParts, sums)
	return ReadOn
}

// handleParts compares the peer's checksums with this node's, and continues the transfer.
func (c *Conn) handleParts(b *Batch, sums []byte) Next {
	l, t := &b.e.links, &c.link.transfer
	l.mu.Lock()
	if !t.comparing || len(sums)%8 != 0 || len(sums)/8 > t.differing.Parts-t.compared {
		l.mu.Unlock()
		return c.fail(b, packet.ProtocolError)
	}
	if len(sums) == 0 {
		t.differing = digest.Selection{}
	}
	for ; len(sums) > 0; sums, t.compared = sums[8:], t.compared+1 {
		if binary.LittleEndian.Uint64(sums) != l.parts.Sum(t.compared, t.differing.Parts) {
			t.differing.Bits.SetBit(t.differing.Bits, t.compared, 1)
		}
	}
	request := l.continueTransfer(t)
	l.mu.Unlock()
	c.link.catchUp.noteProgress(b.now)
	if request != nil {
		c.sendSync(b, syncAskParts, request)
	}
	return ReadOn
}

// next returns the next chunk, of at most about the given size. router.mu and links.sending are held.
func (t *routeTransfer) next(r *router, size int) routeChunk {
	chunk, scanned := routeChunk{first: t.after == "", last: true}, 0
	r.rowsMu.RLock()
	defer r.rowsMu.RUnlock()
	for filter := range r.rows.Ascend(anyWeight, t.after+"\x00") {
		if scanned++; size <= 0 || scanned > maxScannedFilters {
			chunk.last = false
			break
		}
		if t.after = filter; t.differing.Has(filter) && r.hasFilterRoute(filter) {
			chunk.filters, size = append(chunk.filters, filter), size-len(filter)
		}
	}
	if chunk.first {
		t.sent.Store(0)
	}
	if t.sent.Add(int64(len(chunk.filters))); chunk.last {
		t.after = ""
	}
	return chunk
}

// nextChunkSize returns the size of the chunk that follows one of the given size, whose answer took the given time.
func nextChunkSize(size int, took int64, least, most int) int {
	switch {
	case took < chunkTime:
		return min(2*size, most)
	case took > 2*chunkTime:
		return max(size/2, least)
	}
	return size
}

// sendChunk sends the next chunk of a transfer. weights are all share groups if it is the last one. links.sending is held.
func (c *Conn) sendChunk(b *Batch, chunk routeChunk, weights []routeChange, version uint64) {
	if chunk.first {
		c.sendRouteRequest(b, []string{linkproto.RoutesBeginOf(c.link.transfer.differing)}, false, groupState{}, routeRequest{})
	}
	end := routeRequest{version: version, chunk: !chunk.last}
	c.sendRouteBatches(b, chunk.filters, true, groupState{}, end)
	if chunk.last {
		c.sendRouteChanges(b, weights, 0)
		c.sendRouteRequest(b, []string{linkproto.RoutesEnd}, false, groupState{}, routeRequest{version: version, complete: true})
	} else if len(chunk.filters) == 0 {
		c.sendRouteRequest(b, []string{linkproto.Echo}, false, groupState{}, end)
	}
}

// handleRoutesBegin notes the routes that the peer is about to send again, if it still has them.
func (c *Conn) handleRoutesBegin(differing digest.Selection) {
	s, k := c.session, c.link
	k.catchUp.hasRoutes.Store(false)
	k.unconfirmed = map[string]struct{}{}
	s.eachFilter(func(some []string) bool {
		for _, filter := range some {
			if differing.Has(filter) {
				k.unconfirmed[filter] = struct{}{}
			}
		}
		return true
	})
	s.subMu.Lock()
	defer s.subMu.Unlock()
	for _, u := range s.subs.all() {
		k.unconfirmed[u.name] = struct{}{}
	}
	c.noteRouteSettled("")
}

// noteRouteSettled records that the peer has just sent or withdrawn the named route.
func (c *Conn) noteRouteSettled(name string) {
	if k := c.link; k.unconfirmed != nil {
		delete(k.unconfirmed, name)
		k.catchUp.arrived.Store(int64(c.session.routeCount() - len(k.unconfirmed)))
	}
}

// handleRoutesEnd removes the routes that the peer no longer has.
func (c *Conn) handleRoutesEnd(b *Batch) {
	for name := range c.link.unconfirmed {
		c.session.cutRoute(b, name)
	}
	c.link.unconfirmed = nil
	c.link.catchUp.hasRoutes.Store(true)
}

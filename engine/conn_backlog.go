package engine

import (
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/bufpool"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/bytesize"
)

// A backlog may take a sixteenth of the budget that is still free. Large backlogs therefore leave room for later ones, and all approach the
// same size as they are handled and refilled.
const (
	maxBacklog     = 1 << 20
	minBacklog     = 4 << 10 // whatever the budget is
	backlogDivisor = 16

	maxReadAheadMemory = 64 << 20
	// maxChunk is the size of a driver's largest read, so a backlog is handled in the same steps as other input.
	maxChunk = 256 << 10
)

// The backlogs of clients that have left may take this multiple of the budget besides it. What has been read cannot be given back, so
// only less reading limits them beyond that.
const endedBacklogFactor = 2

// readAheadBudget accounts for the backlogs of all connections.
type readAheadBudget struct {
	limit int64
	used  atomic.Int64 // by the clients that are connected
	ended atomic.Int64 // by those that have left, which need no PINGRESP
	left  atomic.Int64 // connections whose clients have left; see Conn.markLeft

	fullAt int64 // when tick has last found it used up, or 0; guarded by Engine.stepping
}

// free returns the bytes that are left for connected clients.
func (r *readAheadBudget) free() int64 {
	return r.limit - r.used.Load() - max(r.ended.Load()-endedBacklogFactor*r.limit, 0)
}

// share returns the size up to which a backlog may grow now.
func (r *readAheadBudget) share() int {
	return int(min(max(r.free()/backlogDivisor, minBacklog), maxBacklog))
}

// tick raises the alarm while less than an eighth of the budget is free. e.stepping is held.
func (r *readAheadBudget) tick(e *Engine, now int64) {
	switch isFull := r.free() < r.limit/8; {
	case isFull && (r.fullAt == 0 || now-r.fullAt >= int64(10*time.Second)):
		r.fullAt = now
		e.alarms.Update(alarm.ReadAheadFull.New(fmt.Sprintf("paused clients have sent %s that the node has not handled yet, and clients that have left %s; "+
			"a paused client may get its PINGRESP late, and reconnect", bytesize.Format(r.used.Load()), bytesize.Format(r.ended.Load()))))
	case !isFull && r.fullAt != 0 && now-r.fullAt > int64(alarm.ReadAheadFull.Lifetime):
		r.fullAt = 0
		e.alarms.Clear(alarm.ReadAheadFull.ID())
	}
}

// Backlogs describes the input that paused clients have sent, and that the engine has read but not yet handled.
type Backlogs struct {
	Bytes int64
	Ended int64 // connections that the client has closed or disconnected, and that end after their backlog
}

// Backlogs returns the current backlogs.
func (e *Engine) Backlogs() Backlogs {
	return Backlogs{Bytes: e.readAhead.used.Load() + e.readAhead.ended.Load(), Ended: e.readAhead.left.Load()}
}

// ReadLimit returns how many bytes the driver should read next. It is small only while backlogs use up Options.ReadAheadMemory, or while
// that of c is nearly full. It has the same calling rules as [Conn.Feed].
//
// Any read can become a backlog. While the budget is short, a connection therefore earns larger reads with the input that did not pause it.
func (c *Conn) ReadLimit() int {
	if !c.ofClient() {
		return math.MaxInt
	}
	if p := c.pause.Load(); p != nil {
		return p.readLimit()
	}
	return c.l.e.readAhead.share() + int(c.unpausedKiB)<<10
}

func (p *connPause) readLimit() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return max(p.room(), minBacklog/4)
}

// An inputBacklog is the input that has been read during a pause.
type inputBacklog struct {
	budget  *readAheadBudget
	chunks  [][]byte // from bufpool, oldest first
	parsing int      // the size of the piece that the parser has
	size    int      // of that piece and the chunks
	scanner packetScanner
	isEnded bool // its client has left
}

func (q *inputBacklog) grow(n int) {
	q.size += n
	if q.isEnded {
		q.budget.ended.Add(int64(n))
	} else {
		q.budget.used.Add(int64(n))
	}
}

// markEnded returns the backlog's part of the budget to the connected clients.
func (q *inputBacklog) markEnded() {
	size := q.size
	q.grow(-size)
	q.isEnded = true
	q.grow(size)
}

func (q *inputBacklog) setParsing(n int) {
	q.grow(n - q.parsing)
	q.parsing = n
}

func (q *inputBacklog) room() int { return q.budget.share() - q.size }

// add appends a copy of in, and scans it.
func (q *inputBacklog) add(in []byte) (found sighting) {
	last := len(q.chunks) - 1
	if last < 0 || len(q.chunks[last])+len(in) > maxChunk {
		q.chunks, last = append(q.chunks, nil), last+1
	}
	q.chunks[last] = bufpool.Append(q.chunks[last], in, 0)
	q.grow(len(in))
	if q.isScanned() {
		q.scanner.scan(in, &found)
	}
	return found
}

// take removes the oldest chunk, or its first limit bytes. The result replaces the parser's previous piece, and the caller returns it to
// bufpool.
func (q *inputBacklog) take(limit int) []byte {
	chunk := q.chunks[0]
	if len(chunk) > limit {
		chunk, q.chunks[0] = bufpool.Append(nil, chunk[:limit], 0), chunk[limit:]
	} else {
		q.chunks[0], q.chunks = nil, q.chunks[1:]
	}
	q.grow(-len(chunk))
	q.setParsing(len(chunk))
	return chunk
}

func (q *inputBacklog) discard() {
	q.grow(-q.size)
	q.chunks, q.parsing = nil, 0
}

// beginScan scans tail, which starts with a packet, and the chunks that follow it. Further calls do nothing, because add scans from now on.
func (q *inputBacklog) beginScan(v packet.Version, tail []byte) (found sighting) {
	if !q.isScanned() {
		q.scanner.version = v
		q.scanner.scan(tail, &found)
		for _, chunk := range q.chunks {
			q.scanner.scan(chunk, &found)
		}
	}
	return found
}

func (q *inputBacklog) isScanned() bool { return q.scanner.version != 0 }

// A packetScanner follows the packet boundaries in a stream that arrives in pieces.
type packetScanner struct {
	version   packet.Version
	header    [5]byte // the part of the current fixed header that has arrived
	headerLen int
	current   packet.Header
	missing   int  // bytes of the current packet's body
	firstByte byte // of that body, once it has arrived
	isDone    bool // the parser will stop here, at a DISCONNECT or an invalid header
}

// A sighting counts the packets that a scan has seen the end of.
type sighting struct {
	messages    int32
	pings       int
	packets     int
	disconnects bool
	cancelsWill bool // that DISCONNECT is a normal one [MQTT-3.14.4-3]
}

// scan adds the packets that end in p to found.
func (s *packetScanner) scan(p []byte, found *sighting) {
	for len(p) > 0 && !s.isDone {
		if s.missing == 0 {
			had := s.headerLen
			s.headerLen += copy(s.header[had:], p)
			h, n, err := packet.ParseHeader(s.version, s.header[:s.headerLen])
			if err != nil {
				s.isDone = err != packet.ErrIncomplete
				return
			}
			s.current, s.missing, s.headerLen, p = h, h.Remaining, 0, p[n-had:]
		}
		n := min(s.missing, len(p))
		if n > 0 && s.missing == s.current.Remaining {
			s.firstByte = p[0]
		}
		if s.missing, p = s.missing-n, p[n:]; s.missing > 0 {
			return
		}
		found.packets++
		switch h := s.current; h.Type {
		case packet.TypePublish:
			found.messages++
		case packet.TypePingreq:
			if s.isDone = h.Flags != 0 || h.Remaining != 0; !s.isDone {
				found.pings++
			}
		case packet.TypeDisconnect:
			isNormal := h.Remaining == 0 || s.version == packet.V5 && packet.ReasonCode(s.firstByte) == packet.NormalDisconnection
			found.disconnects, found.cancelsWill, s.isDone = true, isNormal && h.Flags == 0, true
		}
	}
}

// countsDiscarded reports whether the parser has to add the messages that it discards to c.unhandled. A scan adds them in advance.
func (c *Conn) countsDiscarded() bool {
	return c.session != nil && c.isNetworkClient() && !c.isReadAhead()
}

// discardInput counts the messages in rest, which follows the last packet of a connection that has ended.
func (c *Conn) discardInput(rest []byte) {
	if c.countsDiscarded() {
		var found sighting
		(&packetScanner{version: c.version}).scan(rest, &found)
		c.unhandled.Add(found.messages)
	}
}

// countUnhandled counts the messages as dropped that c has read, but will never handle. It has finished.
func (c *Conn) countUnhandled() {
	if n := c.unhandled.Swap(0); n > 0 {
		c.Do(func(b *Batch) { b.countDrops(DropConnectionEnded, int(n)) })
	}
}

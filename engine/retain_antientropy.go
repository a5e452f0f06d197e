package engine

import (
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/internal/retained"
	"github.com/lacewing-mqtt/lacewing/engine/internal/retainsync"
	"github.com/lacewing-mqtt/lacewing/engine/internal/routesync"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
)

// This file connects package retainsync, which compares the retained messages of two nodes, to the retainer and to a link.

// retainedNode implements [retainsync.Node] for the link c during the round b.
type retainedNode struct {
	c *Conn
	b *Batch
}

func (n retainedNode) State() retainsync.State {
	r := &n.b.e.retainer
	s := retainsync.State{Now: n.b.now, Wall: n.b.wall(), Guest: r.e.guest != nil}
	if tree := r.table.Tree(); tree != nil {
		s.Tree = tree
	}
	if o := r.options.Load(); o != nil {
		s.Enabled = true
		s.MaxPayload, s.MaxMessages = o.MaxPayload, o.MaxMessages
	}
	return s
}

func (n retainedNode) Count() int                        { return n.b.e.retainer.table.Len() }
func (n retainedNode) NeedsTombstones() bool             { return n.b.e.links.needTombstones() }
func (n retainedNode) SendSync(kind byte, body []byte)   { n.c.sendSync(n.b, kind, body) }
func (n retainedNode) SendTopic(name string, asked bool) { n.c.sendState(n.b, name, asked) }
func (n retainedNode) HasRoom() bool                     { return n.c.hasRoom(n.b) }
func (n retainedNode) Wake()                             { n.b.e.pumps.add(n.c.session) }
func (n retainedNode) Hold(sums []byte) bool             { return n.b.e.links.holdComparison(n.b, n.c, sums) }

func (n retainedNode) StoreFailure() retainsync.Failure {
	return n.b.e.classifyFailure(n.b.e.durable.store.Err())
}

func (n retainedNode) Remove(name string, at Stamp) bool {
	m := Message{Topic: name}
	message.StateOf(&m).Stamp = at
	if n.b.e.retainer.merge(n.b, &m) != retainsync.Taken {
		return false
	}
	n.b.counts[RetainedRepaired]++
	return true
}

// leafSumsPace tags the request whose answer allows the next packet of leaf checksums.
type leafSumsPace struct{}

func (n retainedNode) Pace() {
	n.b.e.links.request(n.b, n.c, []string{linkproto.Echo}, routesync.Request{Tag: leafSumsPace{}})
}

// classifyFailure says whether an error of the store, which may be nil, will end by itself.
func (e *Engine) classifyFailure(err error) retainsync.Failure {
	switch {
	case err == nil:
		return retainsync.NoFailure
	case errors.Is(err, ErrNoQuorum) && !e.links.cutOff.Load():
		return retainsync.Temporary
	}
	return retainsync.Lasting
}

// compareRetained starts a comparison with the node of c, unless one is in progress.
func (c *Conn) compareRetained(b *Batch) {
	if b.e.retainer.table.Tree() != nil {
		c.logRepairs(b)
		c.link.retained.Compare(retainedNode{c, b})
	}
}

// logRepairs logs the number of repaired messages. It also raises or clears the alarm about messages that exceed this
// node's limits.
func (c *Conn) logRepairs(b *Batch) {
	n, refuses := c.link.retained.TakeReport()
	changed := c.link.retainedAlarm.Swap(refuses) != refuses
	if n > 0 {
		b.e.log.Info("retained messages updated from another node", "id", c.link.peer, "messages", n)
	}
	if changed && refuses {
		b.e.alarms.Raise(alarm.RetainedLimit.NewFor(LinkPrefix+c.link.peer,
			"Another node has retained messages that this node cannot store. Use the same retainer limits on all nodes."))
	} else if changed {
		b.e.alarms.Clear(alarm.RetainedLimit.IDFor(LinkPrefix + c.link.peer))
	}
}

// dropRetained clears the anti-entropy state and alarm of a link that has closed.
func (c *Conn) dropRetained(e *Engine) {
	c.link.retained.Retry()
	if c.link.retainedAlarm.Swap(false) {
		e.alarms.Clear(alarm.RetainedLimit.IDFor(LinkPrefix + c.link.peer))
	}
}

// hasRetained reports whether this node need not wait for the retained messages of the peer of c any more.
func (c *Conn) hasRetained() bool {
	e := c.l.e
	complete, gaveUp := c.link.retained.CheckComplete()
	if gaveUp {
		e.count(RetainedIncomplete)
		e.log.Warn("serving without some retained messages of another node: a store is full, or that node has its retainer off", "peer_node", c.link.name)
	}
	return complete
}

// A node that has hardly any retained messages would find in its comparisons that everything differs, and would fetch each message from
// every peer. It therefore first copies them from one peer, page by page, and holds its comparisons back until then.
//
// A copy only saves work. It may end at any point, because the comparisons alone decide that the node has caught up. A peer answers
// at once even if it makes a copy itself, so no two nodes wait for each other.

// The kinds of sync packets of a copy.
const (
	syncAskCopy = 'c' // the size of the page, MaxPayload and MaxMessages of the asking node (4 bytes each), and the first topic
	syncCopy    = 'd' // the first topic of the next page, or nothing at the end of the copy
	syncCopying = 'e' // empty; the sender's copy has advanced, and a comparison with it waits for that
)

const (
	fewRetained              = 1000 // a node with fewer asks for a copy, and a node with twice as many sends one
	minCopyPage, maxCopyPage = 8 << 10, 512 << 10
	copyTimeout              = int64(5 * time.Second) // for one page
	copiedOverhead           = 64                     // about the bytes that a message takes on a link, without its topic, payload and properties
)

// runningCopy is the copy that this node is making. It is guarded by links.mu.
type runningCopy struct {
	source   *Conn // nil if there is no copy
	bytes    int   // the size of the last page that was requested
	askedAt  int64
	advanced bool // since the last tickCopy
}

// heldComparison is what a link knows about copies. It is guarded by links.mu.
type heldComparison struct {
	considered bool   // the peer has been considered as the source of a copy
	held       bool   // a comparison waits for the end of a copy
	sums       []byte // the checksums with which the peer has begun that comparison
}

// holdComparison reports whether a comparison with the peer of c has to wait for a copy, which it may begin. sums is the peer's
// checksums, or nil.
func (l *links) holdComparison(b *Batch, c *Conn, sums []byte) bool {
	e, k := b.e, &c.link.comparison
	wanted := e.guest == nil && e.retainer.table.Len() < fewRetained && e.mayCopyRetained()
	l.mu.Lock()
	begins := false
	if l.copy.source == nil {
		if begins, k.considered = wanted && !k.considered && slices.Contains(l.conns, c), true; begins {
			l.copy = runningCopy{source: c, bytes: minCopyPage, askedAt: b.now}
		}
	}
	held := l.copy.source != nil
	if k.held = k.held || held; held && sums != nil {
		k.sums = slices.Clone(sums)
	}
	l.mu.Unlock()
	if begins {
		c.askCopy(b, minCopyPage, nil)
	}
	return held
}

func (e *Engine) mayCopyRetained() bool {
	return e.retainer.options.Load() != nil && e.durable.store.Err() == nil
}

// askCopy asks the peer for a page of its retained messages.
func (c *Conn) askCopy(b *Batch, size int, from []byte) {
	var o RetainerOptions
	if current := b.e.retainer.options.Load(); current != nil {
		o = *current
	}
	var body []byte
	for _, n := range [...]int{size, o.MaxPayload, o.MaxMessages} {
		body = binary.LittleEndian.AppendUint32(body, uint32(min(n, math.MaxInt32)))
	}
	c.sendSync(b, syncAskCopy, append(body, from...))
}

// handleAskCopy sends a page of retained messages. The answer precedes all pages but the last, so that the next request is already on
// its way while the peer stores the page.
func (c *Conn) handleAskCopy(b *Batch, body []byte) Next {
	if len(body) < 12 {
		return c.fail(b, packet.ProtocolError)
	}
	field := func(i int) int { return int(binary.LittleEndian.Uint32(body[4*i:]) & math.MaxInt32) }
	size, maxPayload, maxMessages := min(field(0), maxCopyPage), field(1), field(2)
	r := &b.e.retainer
	var page, some []*retained.Entry
	from, n := string(body[12:]), r.table.Len()
	more := r.options.Load() != nil && n >= 2*fewRetained && (maxMessages == 0 || n <= maxMessages)
	for more && size > 0 {
		some, _ = r.table.Range(from, "", 0, feedChunk, some[:0])
		more = len(some) > 0
		for i := 0; i < len(some) && size > 0; i++ {
			m := some[i].Msg
			if size -= copiedOverhead; maxPayload == 0 || len(m.Payload) <= maxPayload {
				page, size = append(page, some[i]), size-len(m.Topic)-len(m.Payload)-len(m.Properties)
			}
			if size <= 0 || i == len(some)-1 {
				from = m.Topic + "\x00"
			}
		}
	}
	if more {
		c.sendSync(b, syncCopy, []byte(from))
	}
	for _, v := range page {
		if !v.IsExpired(b.now) {
			c.sendRetained(b, &v.Msg.Message, true)
		}
	}
	if !more {
		c.sendSync(b, syncCopy, nil)
	}
	return ReadOn
}

// handleCopy asks for the page that begins with the topic next, or ends the copy.
func (l *links) handleCopy(b *Batch, c *Conn, next []byte) Next {
	k := &l.copy
	continues := len(next) > 0 && b.e.mayCopyRetained()
	l.mu.Lock()
	if k.source != c {
		l.mu.Unlock()
		return ReadOn // it has timed out
	}
	size := routesync.NextChunkSize(k.bytes, b.now-k.askedAt, minCopyPage, maxCopyPage)
	k.bytes, k.askedAt, k.advanced = size, b.now, true
	if !continues {
		k.source = nil
	}
	l.mu.Unlock()
	if continues {
		c.askCopy(b, size, next)
	} else {
		l.resumeComparisons()
	}
	return ReadOn
}

// resumeComparisons continues the comparisons that have waited for a copy, if that has ended.
func (l *links) resumeComparisons() {
	for _, c := range l.connected() {
		l.mu.Lock()
		k := c.link.comparison
		k.held = k.held && l.copy.source == nil
		if k.held {
			c.link.comparison.held, c.link.comparison.sums = false, nil
		}
		l.mu.Unlock()
		if k.held && k.sums != nil {
			c.Do(func(b *Batch) { _ = c.link.retained.HandleSums(retainedNode{c, b}, k.sums) }) // they were valid when they arrived
		} else if k.held {
			c.Do(c.compareRetained)
		}
	}
}

// tickCopy ends a copy whose source does not answer. Otherwise it keeps the peers that wait for a comparison
// from taking the copy for a lack of progress. It is called once in each ping interval.
func (l *links) tickCopy(now int64) {
	l.mu.Lock()
	conns, copying, advanced := l.conns, l.copy.source != nil, l.copy.advanced
	l.copy.advanced = false
	if now-l.copy.askedAt > copyTimeout {
		l.copy.source = nil
	}
	l.mu.Unlock()
	if !copying {
		return
	}
	for _, c := range conns {
		if advanced && c.link.isUp() {
			c.Do(func(b *Batch) { c.sendSync(b, syncCopying, nil) })
		}
	}
}

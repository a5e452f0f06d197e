package engine

import (
	"errors"

	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/internal/retainsync"
	"github.com/lacewing-mqtt/lacewing/engine/internal/routesync"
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

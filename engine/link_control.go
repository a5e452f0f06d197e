package engine

import (
	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// This file sends and receives the control messages of a link, which carry session moves, delayed messages and wills.
// Package linkproto defines their format.

// transferOf returns the metadata with which the delivery p is forwarded to the new home.
func transferOf(p *slot, kind linkproto.TransferKind) linkproto.Transfer {
	d := linkproto.Transfer{Kind: kind, Seq: p.Seq, QoS: p.QoS, Retain: p.Flags&queue.Retain != 0}
	if p.IDs != nil {
		d.IDs = *p.IDs
	}
	if p.Group != nil {
		d.Name = groupOf(p).subscription()
	}
	return d
}

// handleControlMessage handles a PUBLISH from a peer that belongs to a session move or to a handover.
func (c *Conn) handleControlMessage(b *Batch, p *packet.Publish, m *Message) Next {
	e := b.e
	if p.QoS != 2 {
		return c.fail(b, packet.ProtocolError)
	}
	if !e.overdraw(int64(len(m.Payload))) { // the peer keeps the message and sends it again
		return c.rejectAtLimit(b, p, limitStore)
	}
	publisher := c.qos2Packet(p)
	switch kind, text := linkproto.ParseControl(b.share); kind {
	case linkproto.Delayed:
		return c.handleDelayed(b, p, m, publisher, text)
	case linkproto.Marker, linkproto.Ended, linkproto.TakeWill:
		switch kind { // each is idempotent, so it need not be staged in one step with the packet identifier
		case linkproto.Marker:
			e.moves.handleMarker(b, text, c.link.peer)
			e.retainer.late.handleMarker(b, text, c.link.peer)
			c.link.intake.handleMarker(text)
		case linkproto.Ended:
			e.moves.handleSessionEnded(b, text, c.link.peer)
		default:
			e.lostConns.takeWill(b, text)
		}
		k := b.beginControl()
		publisher.closePublication(b, k)
		k.end()
		c.acknowledge(b, p, packet.Success, nil)
		return ReadOn
	}
	d, ok := linkproto.ParseTransfer(b.share)
	if !ok {
		return c.fail(b, packet.ProtocolError)
	}
	e.space.noteAdopted(c.session, storedSize(m)+int64(len(p.Topic))+sizeDelivery)
	if d.Kind == linkproto.Pages {
		if !e.moves.handleLentPages(b, d.Token, m.Payload, publisher) {
			return c.fail(b, packet.ProtocolError)
		}
		c.acknowledge(b, p, packet.Success, nil)
		return ReadOn
	}
	m.Topic, m.QoS = string(p.Topic), d.QoS
	k := &b.fanout
	k.begin(b, m, false)
	k.open = true
	if d.Kind == linkproto.NodeDone || d.Kind == linkproto.NodeReady {
		e.moves.handleProgressReport(b, k, &d, publisher)
	} else {
		e.moves.handleForwardedDelivery(b, k, &d, publisher)
	}
	c.acknowledge(b, p, packet.Success, nil)
	return ReadOn
}

// arrivingSession returns the session that arrives with the given move token, or nil.
func (m *moves) arrivingSession(token string) *Session {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.arriving[token]
}

// forward queues the message of k, which the stub s has received, with the metadata d on the link to the new home. The stub is
// locked.
func (out *departure) forward(b *Batch, s *Session, k *fanout, d linkproto.Transfer) (taken bool) {
	out.link.edit(b, func(link sessionEdit) { taken = out.forwardOn(link, s, k, d) })
	return taken
}

// forwardOn is forward for a caller that has the link already.
func (out *departure) forwardOn(link sessionEdit, s *Session, k *fanout, d linkproto.Transfer) bool {
	if !packet.ValidString([]byte(k.m.Topic)) {
		link.b.dropped(s, k.refMessage(), DropSessionEnded)
		return true
	}
	d.Token = out.token
	if !link.appendInternal(k, controlGroup(d.String()), 2, d.Retain || k.m.Retain) { // the new home needs to know a retained publication
		return false
	}
	s.e.moves.budget().charge(out.link, link.newest(), costOfTransfer(k.refMessage()))
	return true
}

// beginControl starts the publication of a control message that carries no application message.
func (b *Batch) beginControl() *fanout {
	k := &b.fanout
	m := &Message{Topic: linkproto.NoTopic, QoS: 2, Inside: true}
	b.setReceived(m)
	k.begin(b, m, false)
	k.open = true
	return k
}

// sendControl publishes such a control message atomically. The function to adds it to the link sessions.
func (b *Batch) sendControl(to func(k *fanout)) {
	k := b.beginControl()
	to(k)
	qos2Packet{}.closePublication(b, k)
	k.end()
}

// sendMarker queues the marker of a move on each of the link sessions that is not nil. All publish locks are held.
func (b *Batch) sendMarker(token string, links ...*Session) {
	b.sendControl(func(k *fanout) {
		for _, l := range links {
			if l != nil {
				l.edit(b, func(link sessionEdit) { appendControl(link, k, linkproto.Marker.Name(token)) })
			}
		}
	})
}

// appendControl queues the control message of k, with the given name, on a link. It reports false if that session has ended.
func appendControl(link sessionEdit, k *fanout, name string) bool {
	return link.appendInternal(k, controlGroup(name), 2, k.m.Retain)
}

// sendControlTo sends one control message on the link session l.
func (b *Batch) sendControlTo(l *Session, name string) {
	b.sendControl(func(k *fanout) {
		l.edit(b, func(link sessionEdit) { appendControl(link, k, name) })
	})
}

// sendEnded tells the peer of the link session l to end its stub with that token.
func (b *Batch) sendEnded(l *Session, token string) {
	b.sendControlTo(l, linkproto.Ended.Name(token))
}

// probeNode is the node name of a NodeDone that only asks whether the arrival still exists. No node has that name.
const probeNode = "?"

// probeStubs asks the peer of the link session l whether it still has the sessions that this node's stubs forward to. A
// crash of the peer may have preserved the end of such a session, but not its report to the stub.
func (b *Batch) probeStubs(l *Session) {
	var tokens []string
	for _, s := range b.e.moves.allStubs() {
		if out := s.moving.Load().out; out.link == l {
			tokens = append(tokens, out.token)
		}
	}
	for _, list := range linkproto.JoinTokens(tokens) {
		b.sendNodeDone(l, list, probeNode)
	}
}

// sendNodeDone reports on the link session l that the stubs with the listed tokens have forwarded everything from node.
func (b *Batch) sendNodeDone(l *Session, tokens, node string) {
	d := linkproto.Transfer{Token: tokens, Kind: linkproto.NodeDone, Name: node}
	b.sendControlTo(l, d.String())
}

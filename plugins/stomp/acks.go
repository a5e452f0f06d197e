package stomp

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// delivery is a PUBLISH of QoS 1 or 2. The engine gets its answer when all copies are acknowledged.
type delivery struct {
	packetID uint16
	answer   packet.Type
	copies   int
}

// unacked is a copy that waits for an ACK.
type unacked struct {
	to *subscription
	of *delivery
}

// messageCopy is a message as one subscription gets it.
type messageCopy struct {
	to *subscription
	id string
}

// match numbers the copies of p. due says that somebody has to call takeDue: no ACK of the client will.
func (t *subscriptions) match(p *packet.Publish) (copies []messageCopy, due bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	var d *delivery
	if p.QoS > 0 {
		d = &delivery{packetID: p.PacketID, answer: packet.TypePuback}
	}
	if p.QoS == 2 { // an operator or a hook has subscribed so
		d.answer = packet.TypePubrec
	}
	for _, number := range p.SubscriptionIDs {
		f := t.byNumber[number]
		if f == nil { // unsubscribed meanwhile
			continue
		}
		for e := f.members.Front(); e != nil; e = e.Next() {
			s := e.Value.(*subscription)
			copies = append(copies, messageCopy{s, t.assignID(s, d)})
		}
	}
	if d == nil || d.copies > 0 {
		return copies, false
	}
	t.queueAck(d.answer, d.packetID)
	return copies, len(t.due) == 1
}

// assignID gives the next message of s its id. One of QoS 0, where d is nil, is not remembered: if its ACK would settle
// earlier ones, its id names the last of them, as in "7-5". mu is held.
func (t *subscriptions) assignID(s *subscription, d *delivery) string {
	t.lastMessage++
	switch {
	case d != nil && s.mode != ackAuto:
		d.copies++
		t.unacked[t.lastMessage] = unacked{s, d}
		s.unacked = append(s.unacked, t.lastMessage)
	case s.mode == ackClient && len(s.unacked) > 0:
		return fmt.Sprintf("%d-%d", t.lastMessage, s.unacked[len(s.unacked)-1])
	}
	return strconv.FormatUint(t.lastMessage, 10)
}

// parseAckID is the number of the message that an ACK of id settles.
func parseAckID(id string) uint64 {
	number, _ := strconv.ParseUint(id[strings.IndexByte(id, '-')+1:], 10, 64) // on an error it is that of no message
	return number
}

// settle takes an ACK. A message that waits for none is no error.
func (t *subscriptions) settle(number uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.unacked[number].to
	if s == nil {
		return
	}
	i, _ := slices.BinarySearch(s.unacked, number)
	if s.mode == ackClient {
		t.release(s, 0, i+1)
	} else {
		t.release(s, i, i+1)
	}
}

// release forgets s.unacked[from:to]. mu is held.
func (t *subscriptions) release(s *subscription, from, to int) {
	for _, number := range s.unacked[from:to] {
		d := t.unacked[number].of
		delete(t.unacked, number)
		if d.copies--; d.copies == 0 {
			t.queueAck(d.answer, d.packetID)
		}
	}
	s.unacked = slices.Delete(s.unacked, from, to)
}

// queueAck notes an acknowledgement for the engine. mu is held.
func (t *subscriptions) queueAck(kind packet.Type, id uint16) {
	t.due = append(t.due, &packet.Ack{Kind: kind, PacketID: id})
}

// complete answers a PUBREL. due is that of match.
func (t *subscriptions) complete(id uint16) (due bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.queueAck(packet.TypePubcomp, id)
	return len(t.due) == 1
}

func (t *subscriptions) takeDue() (due []packet.Packet) {
	t.mu.Lock()
	defer t.mu.Unlock()
	due, t.due = t.due, nil
	return due
}

package stomp

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// delivery is a PUBLISH with QoS 1 or 2. It ends when none of its copies is waiting for an ACK. It is then acknowledged
// to the engine if the client has consumed a copy, and declined otherwise.
type delivery struct {
	packetID uint16
	answer   packet.Type
	copies   int
	consumed bool
}

// outcome is a packet for the engine that ends a delivery, or the instruction to decline the delivery.
type outcome struct {
	packet.Ack
	decline bool
}

// unacked is a copy of a message that is waiting for the client's ACK.
type unacked struct {
	to *subscription
	of *delivery
}

// messageCopy is the copy of a message for one subscription.
type messageCopy struct {
	to *subscription
	id string
}

// match returns a copy of p for each matching subscription. If due is true, the caller must flush the acknowledgments,
// because no ACK from the client will trigger that.
func (t *subscriptions) match(p *packet.Publish) (copies []messageCopy, due bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	var d *delivery
	if p.QoS > 0 {
		d = &delivery{packetID: p.PacketID, answer: packet.TypePuback}
	}
	if p.QoS == 2 { // only for a subscription that an operator or a hook has added
		d.answer = packet.TypePubrec
	}
	for _, number := range p.SubscriptionIDs {
		f := t.byNumber[number]
		if f == nil { // the client has unsubscribed in the meantime
			continue
		}
		for e := f.members.Front(); e != nil; e = e.Next() {
			s := e.Value.(*subscription)
			copies = append(copies, messageCopy{s, t.assignID(s, d)})
			if d != nil && s.mode == ackAuto {
				d.consumed = true
			}
		}
	}
	if d == nil || d.copies > 0 {
		return copies, false
	}
	t.finish(d)
	return copies, len(t.due) == 1
}

// assignID returns the ID of the next message for s. d is nil for QoS 0, and such a message is not tracked. If its ACK
// would cumulatively acknowledge earlier messages, its ID includes the number of the last of them, as in "7-5". mu is
// held.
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

// parseAckID returns the number of the message that an ACK for id acknowledges.
func parseAckID(id string) uint64 {
	number, _ := strconv.ParseUint(id[strings.IndexByte(id, '-')+1:], 10, 64) // an invalid ID gives a number that matches no message
	return number
}

// settle handles an ACK or a NACK. It ignores an untracked message.
func (t *subscriptions) settle(number uint64, consumed bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.unacked[number].to
	if s == nil {
		return
	}
	i, _ := slices.BinarySearch(s.unacked, number)
	if s.mode == ackClient {
		t.release(s, 0, i+1, consumed)
	} else {
		t.release(s, i, i+1, consumed)
	}
}

// release stops tracking s.unacked[from:to]. mu is held.
func (t *subscriptions) release(s *subscription, from, to int, consumed bool) {
	for _, number := range s.unacked[from:to] {
		d := t.unacked[number].of
		delete(t.unacked, number)
		d.consumed = d.consumed || consumed
		if d.copies--; d.copies == 0 {
			t.finish(d)
		}
	}
	s.unacked = slices.Delete(s.unacked, from, to)
}

// finish queues the outcome of a delivery for the engine. mu is held.
func (t *subscriptions) finish(d *delivery) {
	t.due = append(t.due, outcome{packet.Ack{Kind: d.answer, PacketID: d.packetID}, !d.consumed})
}

// complete queues the PUBCOMP for a PUBREL. due has the same meaning as in match.
func (t *subscriptions) complete(id uint16) (due bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.due = append(t.due, outcome{Kind: packet.TypePubcomp, PacketID: id})
	return len(t.due) == 1
}

func (t *subscriptions) takeDue() (due []outcome) {
	t.mu.Lock()
	defer t.mu.Unlock()
	due, t.due = t.due, nil
	return due
}

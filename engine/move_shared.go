package engine

import (
	"bytes"
	"hash/maphash"
	"math"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
)

// An old home forwards a message once for each session that has it queued. The new home recognizes the repetitions of a
// large message, so that it keeps one copy in memory and in the store, as the old home did. See MOVE.md.

const (
	minSharedPayload  = 512 // in bytes; sharing a smaller message would save less than its receipt costs
	maxExpiryDrift    = 5   // in seconds
	maxSharedMessages = 16 << 10
	sharedIdleTime    = int64(30 * time.Second) // how long a message is remembered after its last transfer
)

// sharedMessages are the large messages that have recently been forwarded to this node. The store forgets a message with
// its last delivery, so each also has a delivery to the holder, a stored session that a restore discards.
type sharedMessages struct {
	mu      sync.Mutex // taken after Session.mu
	entries map[sharedKey]*sharedMessage
	holder  uint64 // the holder's number in the store, or 0
	seq     uint64 // of the holder's last delivery
}

type sharedKey struct {
	at    int64
	topic string
	qos   byte
	hash  uint64 // of the payload
}

var sharedSeed = maphash.MakeSeed()

type sharedMessage struct {
	m      *refMessage // holds a reference
	seq    uint64      // of its delivery to the holder
	usedAt int64
}

// isShareable reports whether the message m of the transfer d is worth sharing.
func (s *Session) isShareable(m *Message, d *linkproto.Transfer) bool {
	return len(m.Payload) >= minSharedPayload && d.QoS > 0 && d.Kind != linkproto.Recorded && d.Name == "" && s.persisted.Load() != nil
}

func sharedKeyOf(m *Message) sharedKey {
	return sharedKey{m.At.UnixNano(), m.Topic, byte(m.QoS), maphash.Bytes(sharedSeed, m.Payload)}
}

// acceptSharedTransfer is appendTransfer for a message that other sessions may have too. It also closes the
// publication.
func (s *Session) acceptSharedTransfer(q sessionEdit, in *arrival, k *fanout, d *linkproto.Transfer, group *shareGroup, from qos2Packet) {
	b := q.b
	t := &b.e.moves.shared
	key := sharedKeyOf(k.m)
	t.mu.Lock()
	x := t.entries[key]
	if x == nil || x.m.EndedAt.Load() == 0 || !isRepetition(k.m, &x.m.Message) {
		t.mu.Unlock()
		q.appendTransfer(in, k, d, group)
		if x == nil {
			t.add(b, key, k.ref)
		}
		k.closePublication(b, from)
		return
	}
	// The message's publication has ended, so it cannot make the delivery and the packet identifier one step. A receipt
	// does that instead, and the session's lock keeps the delivery from ending in between.
	if d.Seq == 0 {
		d.Seq = q.nextForwardedSeq(in)
	}
	receipt := b.beginTransferReceipt(from, s.persisted.Load().number, d.Seq)
	x.usedAt = b.now
	k.ref, k.stored, k.open = x.m.Ref(), true, false
	q.appendTransfer(in, k, d, group)
	t.mu.Unlock()
	k.closePublication(b, from)
	b.endReceipt(receipt)
}

// isRepetition reports whether two messages with the same sharedKey are interchangeable. A link carries the remaining
// expiry interval, so the time that each copy spent on the way makes the intervals differ slightly.
func isRepetition(a, b *Message) bool {
	return a.From == b.From && a.Username == b.Username && a.HasUsername == b.HasUsername && a.Inside == b.Inside &&
		a.Retain == b.Retain && a.HasExpiry == b.HasExpiry && max(a.Expiry, b.Expiry)-min(a.Expiry, b.Expiry) <= maxExpiryDrift &&
		bytes.Equal(a.Properties, b.Properties) && bytes.Equal(a.Payload, b.Payload)
}

// add remembers m, whose publication is open. At the limit it replaces a random message, because the sessions of a fleet
// repeat the same sequence, which would defeat replacing the oldest.
func (t *sharedMessages) add(b *Batch, key sharedKey, m *refMessage) {
	du := &b.e.durable
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.entries[key] != nil {
		return
	}
	for key := range t.entries {
		if len(t.entries) < maxSharedMessages {
			break
		}
		t.remove(du, key)
	}
	if t.holder == 0 {
		t.holder, t.seq, t.entries = du.sessions.Add(1), 0, map[sharedKey]*sharedMessage{}
		du.store.PutSession(t.holder, &StoredSession{ClientID: sharedHolder})
	}
	if m.StoredAt.Load() <= du.rewritten.Load() {
		b.e.putMessage(b, m, true)
	}
	t.seq++
	du.store.PutDelivery(t.holder, &StoredDelivery{Seq: t.seq, Message: m.Number.Load(), QoS: 1})
	du.changeUses(m, message.Remembered)
	t.entries[key] = &sharedMessage{m.Ref(), t.seq, b.now}
}

// remove forgets one message. t.mu is held.
func (t *sharedMessages) remove(du *durability, key sharedKey) {
	x := t.entries[key]
	delete(t.entries, key)
	du.store.EndDelivery(t.holder, x.seq)
	du.changeUses(x.m, -message.Remembered)
	x.m.Unref()
}

// sweep forgets the messages that were last forwarded at or before the given instant, and those that no session has any
// more. The holder ends with the last one.
func (t *sharedMessages) sweep(du *durability, idleSince int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for key, x := range t.entries {
		if x.usedAt <= idleSince || x.m.Uses.Load() == message.Remembered {
			t.remove(du, key)
		}
	}
	if t.holder != 0 && len(t.entries) == 0 {
		du.store.EndSession(t.holder)
		t.holder, t.entries = 0, nil
	}
}

func (t *sharedMessages) forgetAll(du *durability) { t.sweep(du, math.MaxInt64) }

// forgetShared releases the messages that are remembered for sharing, so that the store can drop them.
func (m *moves) forgetShared() { m.shared.forgetAll(&m.e.durable) }

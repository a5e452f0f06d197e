package engine

import (
	"bytes"
	"hash/maphash"
	"sync"

	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
)

// A message that many sessions have queued comes back once for each of them, when they load their pages or arrive from another
// node. This file recognizes the repetitions, so that one copy serves them all, in memory and in the journal.

// sharedMessages is a table of the repeated messages. The store forgets a message with its last delivery, so each also has a delivery
// to the holder, a stored session that a restore discards.
//
// The invariant is that the journal has every message in the table. A delivery may therefore refer to one without staging it, if
// mu is held from the lookup until the delivery is staged. A rewrite of the journal empties the table before it visits the sessions.
type sharedMessages struct {
	mu      sync.Mutex // taken after Session.mu and before pager.mu; guards the fields below
	entries map[sharedKey]*sharedMessage
	holder  uint64 // the holder's number in the store, or 0
	seq     uint64 // of the holder's last delivery
	seen    *sightings
}

type sharedKey struct {
	at   int64
	hash uint64 // of the topic, the QoS and the payload
}

var sharedSeed = maphash.MakeSeed()

func sharedKeyOf(m *Message) sharedKey {
	hash := maphash.Bytes(sharedSeed, m.Payload) + 3*maphash.String(sharedSeed, m.Topic) + uint64(m.QoS)
	return sharedKey{m.At.UnixNano(), hash}
}

type sharedMessage struct {
	m      *refMessage // holds a reference
	seq    uint64      // of its delivery to the holder
	usedAt int64
}

// isUnused reports whether no session has the message any more.
func (x *sharedMessage) isUnused() bool { return x.m.Uses.Load() == message.Remembered }

// isRepetition reports whether two messages with the same sharedKey are interchangeable, if their expiry intervals may differ by
// drift seconds.
func isRepetition(a, b *Message, drift uint32) bool {
	sameSender := a.From == b.From && a.Username == b.Username && a.HasUsername == b.HasUsername && a.Inside == b.Inside && a.Sys == b.Sys
	sameExpiry := a.HasExpiry == b.HasExpiry && max(a.Expiry, b.Expiry)-min(a.Expiry, b.Expiry) <= drift
	sameHeader := a.Topic == b.Topic && a.QoS == b.QoS && a.Retain == b.Retain && bytes.Equal(a.Properties, b.Properties)
	return sameSender && sameExpiry && sameHeader && bytes.Equal(a.Payload, b.Payload)
}

// sightings is a Bloom filter of the recent keys that were not in the table. Each key sets one bit.
type sightings struct {
	bits  [sightingBits / 8]byte
	count int
}

const (
	sightingBits = 1 << 18
	maxSightings = sightingBits / 16
	// smallPayload is the size below which remembering a message costs about as much as storing it once more.
	smallPayload = 512
)

// isWorthAdding reports whether to remember m, which is not in the table. A small message has to come twice. t.mu is held.
func (t *sharedMessages) isWorthAdding(key sharedKey, m *Message) bool {
	if len(m.Payload) >= smallPayload {
		return true
	}
	if t.seen == nil || t.seen.count == maxSightings {
		t.seen = &sightings{}
	}
	bit := maphash.Comparable(sharedSeed, key) % sightingBits
	mask := byte(1) << (bit % 8)
	if t.seen.bits[bit/8]&mask != 0 {
		return true
	}
	t.seen.bits[bit/8] |= mask
	t.seen.count++
	return false
}

// add remembers m, and stages it unless the journal has it. open says that its publication has not ended. t.mu is held.
func (t *sharedMessages) add(b *Batch, key sharedKey, m *refMessage, open bool) {
	du := &b.e.durable
	if t.holder == 0 {
		t.holder = du.sessions.Add(1)
		t.entries = map[sharedKey]*sharedMessage{}
		du.store.PutSession(t.holder, &StoredSession{ClientID: sharedHolder})
	}
	if m.StoredAt.Load() <= du.rewritten.Load() {
		b.e.putMessage(b, m, open)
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

// sweep forgets the messages for which unwanted returns true, and returns how many remain. The holder ends with the last one.
func (t *sharedMessages) sweep(du *durability, unwanted func(*sharedMessage) bool) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	for key, x := range t.entries {
		if unwanted(x) {
			t.remove(du, key)
		}
	}
	if t.holder != 0 && len(t.entries) == 0 {
		du.store.EndSession(t.holder)
		t.holder, t.seq = 0, 0
		t.entries = nil
	}
	return len(t.entries)
}

// forgetShared releases all messages that are remembered for sharing, so that the store can drop them.
func (e *Engine) forgetShared() {
	all := func(*sharedMessage) bool { return true }
	e.moves.shared.sweep(&e.durable, all)
	e.pager.loaded.sweep(&e.durable, all)
}

package engine

import (
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
)

// An old home forwards a message once for each session that has it queued. The new home recognizes the repetitions,
// so that it keeps one copy in memory and in the store, as the old home did. See design/MOVE.md.

const (
	// maxExpiryDrift is in seconds. A link carries the remaining expiry interval, so the time that each copy has spent on the way
	// makes the intervals differ slightly.
	maxExpiryDrift    = 5
	maxSharedMessages = 16 << 10
	sharedIdleTime    = int64(30 * time.Second) // how long a message is remembered after its last transfer
)

// isShareable reports whether the message of the transfer d can be shared.
func (s *Session) isShareable(d *linkproto.Transfer) bool {
	return d.QoS > 0 && d.Kind != linkproto.Recorded && d.Name == "" && s.persisted.Load() != nil
}

// acceptTransfer is appendTransfer for a message that other sessions may have too. It also closes the
// publication.
func (t *sharedMessages) acceptTransfer(s *Session, q sessionEdit, in *arrival, k *fanout, d *linkproto.Transfer, group *shareGroup, from qos2Packet) {
	b := q.b
	key := sharedKeyOf(k.m)
	t.mu.Lock()
	x := t.entries[key]
	if x == nil || x.m.EndedAt.Load() == 0 || !isRepetition(k.m, &x.m.Message, maxExpiryDrift) {
		isNew := x == nil && t.isWorthAdding(key, k.m)
		t.mu.Unlock()
		q.appendTransfer(in, k, d, group)
		if isNew {
			t.remember(b, key, k.ref)
		}
		from.closePublication(b, k)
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
	from.closePublication(b, k)
	b.endReceipt(receipt)
}

// remember remembers a message whose publication is open. At the limit it replaces a random message, because the sessions of
// a fleet repeat the same sequence, which would defeat replacing the oldest.
func (t *sharedMessages) remember(b *Batch, key sharedKey, forwarded *refMessage) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.entries[key] != nil {
		return
	}
	for key := range t.entries {
		if len(t.entries) < maxSharedMessages {
			break
		}
		t.remove(&b.e.durable, key)
	}
	t.add(b, key, forwarded, true)
}

// sweepShared forgets the messages that have not been forwarded for a while, and those that no session has any more.
func (m *moves) sweepShared(now int64) {
	m.shared.sweep(&m.e.durable, func(x *sharedMessage) bool { return now-x.usedAt >= sharedIdleTime || x.isUnused() })
}

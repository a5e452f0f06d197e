package engine

import (
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// A fleet sends one message at a time, and a commit for each would cost more than everything else. A PUBLISH therefore lets its records
// wait for Settings.AckDelay if nothing depends on them but the PUBACK of a client that is in no hurry. QoS 1 deliveries do not wait for
// a commit. Whatever else does sets Batch.pressing, or wants a later position, and either makes all staged records due.

// shareAfter is how long a connection must have had no response to be in no hurry. A client that awaits each acknowledgment gets
// them more often than that.
const shareAfter = int64(500 * time.Millisecond)

// A sharingStore can let the records of several clients share a commit.
type sharingStore interface {
	WantShared(p Position, delay time.Duration, isAwaited bool)
}

// sharedCommit is what the messages of a round want committed without a hurry.
type sharedCommit struct {
	at        Position // 0 if there is nothing
	isAwaited bool     // a PUBACK waits for it
	hasWaiter bool     // that of the current message does
}

// mayShareCommit reports whether w, the only deferred packet of c, may wait for a shared commit. c.mu is held.
func (c *Conn) mayShareCommit(b *Batch, w wait) bool {
	return w.kind == packet.TypePuback && w.round == 0 && b.now-c.respondedAt >= shareAfter
}

// shareCommit lets the records of the current PUBLISH wait. before is what the round had wanted without them.
func (b *Batch) shareCommit(before Position) {
	_, canShare := b.e.durable.store.(sharingStore)
	if canShare && b.e.settings.Load().AckDelay > 0 && !b.e.closing.Load() {
		b.sharing.at, b.wanted = b.wanted, before
		b.sharing.isAwaited = b.sharing.isAwaited || b.sharing.hasWaiter
	}
}

// wantShared passes the round's shared commit to the store.
func (b *Batch) wantShared() {
	b.e.durable.store.(sharingStore).WantShared(b.sharing.at, b.e.settings.Load().AckDelay, b.sharing.isAwaited)
	b.e.checkCommitted(b.sharing.at)
	b.sharing = sharedCommit{}
}

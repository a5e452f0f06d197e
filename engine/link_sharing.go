package engine

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// A peer keeps each message until it is acknowledged, and the publisher does not wait for that. An acknowledgment on a link therefore
// needs no commit of its own: it waits for LinkAckDelay, or for Settings.AckDelay if that is longer and the message is an ordinary one.
//
// Invariant: whoever waits for a peer's acknowledgments calls HurryLinks during that wait, so only an idle link sees the longer delay.

// LinkAckDelay is how long an answer to another node may wait for a commit, unless it follows Settings.AckDelay.
const LinkAckDelay = 20 * time.Millisecond

// syncHurry is the kind of the sync packet that asks a peer to commit what it has received. It has no body and no answer.
const syncHurry = 'h'

// A patientStore can let a few records wait for up to LinkAckDelay.
type patientStore interface{ WantSoon(Position) }

// linkSharing is the state of a link's connection for shared commits.
type linkSharing struct {
	isOn      bool         // see LinkOptions.SharesCommits; immutable
	hurriedAt atomic.Int64 // when syncHurry was last sent
}

// parseLink is parse for feedLink. It postpones the commit, unless a delivery or a SUBACK waits for the same input.
func (c *Conn) parseLink(b *Batch, p []byte) Next {
	store, ok := b.e.durable.store.(patientStore)
	if !ok || c.link == nil {
		return c.parse(b, p)
	}
	before := b.wanted
	b.pressing = false
	next := c.parse(b, p)
	if b.pressing {
		b.wanted = max(b.wanted, b.e.durable.store.Staged()) // an answer cannot pass the earlier ones
	} else if b.wanted > before {
		store.WantSoon(b.wanted)
		b.e.checkCommitted(b.wanted)
		b.wanted = before
	}
	return next
}

// followsAckDelay reports whether the acknowledgments of ordinary messages on the link c wait for longer than LinkAckDelay.
func (c *Conn) followsAckDelay(e *Engine) bool {
	return c.link.sharing.isOn && e.settings.Load().AckDelay > LinkAckDelay
}

// shareForwardedCommit lets the records of the QoS 1 message that the link c has just acknowledged wait for Settings.AckDelay. before
// is what the round had wanted without them.
func (c *Conn) shareForwardedCommit(b *Batch, before Position) {
	c.flushAcks(b) // an acknowledgment that needs no commit still waits for the earlier ones
	if b.wanted > before && !b.pressing {
		b.sharing.hasWaiter = false // that is only for clients
		c.shareCommit(b, before)
	}
}

// handleHurry ends the wait of the acknowledgments on the link c.
func (c *Conn) handleHurry(b *Batch) Next {
	if c.followsAckDelay(b.e) && c.hasDeferred(wait.isPuback) {
		b.pressing = true
	}
	return ReadOn
}

func (w wait) isPuback() bool { return w.kind == packet.TypePuback }

// HurryLinks asks the peers to acknowledge the messages that they have received, without waiting for their [Settings.AckDelay]. It is
// cheap enough for each round of a poll. No lock is held.
func (e *Engine) HurryLinks() {
	now := e.time()
	for _, c := range e.links.connected() {
		k := &c.link.sharing
		last := k.hurriedAt.Load()
		isDue := k.isOn && (last == 0 || now-last >= int64(LinkAckDelay))
		if isDue && c.session.status().inflight > 0 && k.hurriedAt.CompareAndSwap(last, now) {
			c.Do(func(b *Batch) { c.sendSync(b, syncHurry, nil) })
		}
	}
}

// collectTimeout bounds how long a shutdown waits for the acknowledgments that its peers are delaying.
const collectTimeout = 10 * LinkAckDelay

// collectAcknowledgments ends the longer delay of the peers before a closing engine drops its links. It would otherwise send all
// messages of that delay again after its restart.
func (l *links) collectAcknowledgments(ctx context.Context) {
	var peers []string
	for _, c := range l.connected() {
		if c.followsAckDelay(l.e) {
			peers = append(peers, c.link.peer)
		}
	}
	if len(peers) == 0 || l.e.halted.Load() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, collectTimeout)
	defer cancel()
	_ = l.e.FlushLinks(ctx, peers) // what is left stays queued
}

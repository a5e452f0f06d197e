package bridge

import (
	"context"
	"time"

	"github.com/lacewing-mqtt/lacewing/plugins/internal/outbox"
)

// This file hands a bridge over to another node. See "When the holder drains or stops" in DESIGN.md.

const (
	// How long a draining node waits for a safe moment to offer its lease. With a replicated journal it can afford to wait
	// longer, because an adopter continues the bridge if the node stops first.
	idleWait, replicatedIdleWait = 2 * time.Second, time.Minute
	// successorWait is how long a draining node stays disconnected for another node to take over.
	successorWait = 5 * time.Second
	// flushTimeout limits one flush, and is also the pause before the next.
	flushTimeout = 10 * time.Second
)

// confirmation is the record in which a node says that it holds its messages, and that none is on its way to the lease holder.
type confirmation struct {
	Flush int64 `json:"flush,omitempty"`
}

func (b *bridge) confirmationKey(nodeID string) string { return flushedPrefix + b.name + "/" + nodeID }

// isFlushed reports whether the lease is offered, and its holder has nothing that could be overtaken.
func (l lease) isFlushed() bool { return l.Leaving && l.Flush != 0 }

// planDeparture returns the next values of Leaving and Flush for the lease that this node holds.
func (b *bridge) planDeparture(l lease, records outbox.Records) (leaving bool, flush int64) {
	if !b.env.Engine.Draining() {
		b.drainingSince, b.flushBegan = time.Time{}, time.Time{}
		return false, 0
	}
	if b.drainingSince.IsZero() {
		b.drainingSince = time.Now()
	}
	waited := time.Since(b.drainingSince)
	switch {
	case l.Leaving && time.Since(b.leftAt) > successorWait: // this node runs the bridge again, and needs the messages
		return true, 0
	case l.Leaving:
		return true, l.Flush
	case !awaitsAdoption(b.env.Store.View(), l.Home):
		return b.leaveIf(func() bool { return !b.hasHandshakes() || waited > idleWait }), 0
	case waited > replicatedIdleWait:
		return b.leaveIf(func() bool { return !b.hasHandshakes() || waited > replicatedIdleWait+idleWait }), 0
	case l.Flush != 0 && time.Since(b.flushBegan) < flushTimeout:
		isEmpty := func() bool { return b.queue.Info().Len == 0 && !b.hasHandshakes() }
		return b.isConfirmed(l, records) && b.leaveIf(isEmpty), l.Flush
	case time.Since(b.flushBegan) > 2*flushTimeout && b.mayFlush():
		b.flushBegan = time.Now()
		return false, b.flushBegan.UnixNano()
	}
	return false, 0
}

// mayFlush reports whether a flush is likely to end soon.
func (b *bridge) mayFlush() bool {
	_, clients := b.env.Engine.Clients(0, 0)
	oldest := b.queue.Info().Oldest
	isRecent := oldest.IsZero() || b.env.Engine.ClusterTime(time.Now()).Sub(oldest) < idleWait
	store := b.env.Store
	members := store.Members()
	return clients == 0 && isRecent && len(upNodes(store, members)) == len(members)
}

// hasHandshakes reports whether there are messages that a successor would repeat.
func (b *bridge) hasHandshakes() bool {
	i := b.queue.Info()
	return i.Open+i.Releases > 0
}

// leaveIf disconnects if the bridge is ready to offer its lease, and reports whether it is still ready afterward.
func (b *bridge) leaveIf(ready func() bool) bool {
	if !ready() {
		return false
	}
	b.disconnect()
	b.queue.Hold()
	if !ready() {
		return false
	}
	b.leftAt = time.Now()
	return true
}

// isConfirmed reports whether all other members have confirmed the flush.
func (b *bridge) isConfirmed(l lease, records outbox.Records) bool {
	for _, m := range b.env.Store.Members() {
		var c confirmation
		records.Get(b.confirmationKey(m.ID), &c)
		if m.ID != l.Node && c.Flush != l.Flush {
			return false
		}
	}
	return true
}

// mustHold reports whether another node flushes the bridge.
func (b *bridge) mustHold(l lease) bool {
	return l.Flush != 0 && l.Node != b.env.Store.NodeID()
}

// confirmFlush writes this node's confirmation when it is due, and deletes it after the flush.
func (b *bridge) confirmFlush(ctx context.Context, l lease, records outbox.Records) {
	var stored, next confirmation
	key := b.confirmationKey(b.env.Store.NodeID())
	records.Get(key, &stored)
	if b.mustHold(l) {
		next.Flush = l.Flush
	}
	if next == stored || next.Flush != 0 && b.queue.IsPassingTo(l.Home) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	if err := outbox.Write(ctx, b.env.Store, key, next); err != nil { // the next reconciliation retries
		b.log.Debug("bridge flush confirmation failed", "err", err)
	}
}

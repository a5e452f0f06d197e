package engine

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// Disconnecting a fleet does more harm than a short disturbance. A replicated journal that cannot commit therefore holds at first: its Err stays
// nil, so messages wait for their acknowledgments as they do for a slow disk. This file limits what accumulates meanwhile, and keeps the
// waiting clients from giving up.

// holdingStore is a Store that can hold.
type holdingStore interface {
	// Holding returns the error that Err will return unless the quorum returns in time, or nil. It is as cheap as Err.
	Holding() error
}

// holdCause returns why the store holds, or nil.
func (du *durability) holdCause() error {
	if store, ok := du.store.(holdingStore); ok {
		return store.Holding()
	}
	return nil
}

// cannotCommit reports whether the store holds, is full or fails.
func (du *durability) cannotCommit() bool {
	return du.store != nil && (du.holdCause() != nil || du.store.Err() != nil)
}

// IsHolding reports whether the engine delays acknowledgments because its journal has no quorum, but still keeps its clients.
func (e *Engine) IsHolding() bool { return e.durable.holdCause() != nil }

// isBackedUp reports whether the clients that add to the journal are not read until it commits again.
func (e *Engine) isBackedUp() bool { return e.space.congested.Load() && e.IsHolding() }

// maxReassureInterval is below the time for which common clients wait for a PINGRESP, in seconds.
const maxReassureInterval = 4

// reassureClients sends PINGRESP to the clients that would otherwise get none during a disturbance. e.stepping is held.
func (c *cluster) reassureClients(now int64) {
	e, second := c.e, now/int64(time.Second)
	if second == c.reassuredIn {
		return
	}
	c.reassuredIn = second
	e.suspended.mu.Lock()
	waiting := slices.Collect(maps.Keys(e.suspended.of))
	e.suspended.mu.Unlock()
	for _, conn := range e.durable.waitingConns() {
		if !conn.suspended.Load() {
			waiting = append(waiting, conn)
		}
	}
	b := e.borrowBatch()
	defer b.release()
	for _, conn := range waiting {
		conn.reassure(b, second)
		if len(b.touched) >= manyTouched {
			b.writeTouched()
		}
	}
}

// reassure sends PINGRESP if it is due in the given second, and if a PINGREQ is unread or its answer waits behind an acknowledgment.
func (c *Conn) reassure(b *Batch, second int64) {
	asked := c.hasDeferred(func(w wait) bool { return w.kind == packet.TypePingresp })
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.ready || !c.ofClient() || c.keepAlive == 0 {
		return
	}
	interval := min(max(int64(c.keepAlive)/3, 1), maxReassureInterval)
	if (asked || c.isPaused()) && second%interval == 0 {
		c.queuePingresp(b)
	}
}

// queuePingresp sends a PINGRESP ahead of the deferred packets. c.mu is held.
func (c *Conn) queuePingresp(b *Batch) {
	if c.ready && !c.blocked {
		b.counts[PacketsPingresp]++
		c.queue(b, (*packet.Pingresp)(nil).Append(nil, c.version))
	}
}

// isPaused reports whether the broker has stopped reading from c. c.mu is held.
func (c *Conn) isPaused() bool {
	return c.held || c.suspended.Load() || (c.limits != nil && c.limits.until.Load() != 0)
}

// hasGivenUp reports whether the store has no quorum and has stopped holding.
func (du *durability) hasGivenUp() bool {
	return du.store != nil && errors.Is(du.store.Err(), ErrNoQuorum)
}

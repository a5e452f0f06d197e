package engine

import (
	"context"
	"fmt"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// A Deriver can make a connection fall behind its input. A client that disconnects and returns at once would then take that connection
// over before its last messages and its DISCONNECT have been handled. The invariant is that no takeover ends a connection before it has
// handled the input that had reached this node at the first attempt. A takeover that cannot wait for that fails.

// Conn.input has these flags. The bits below them count the goroutines that are handling input.
const (
	inputOffloaded = 1 << (16 + iota) // a message has been offloaded at some time
	inputClosed                       // the driver has called Closed, and the last of those goroutines ends the connection
	inputWatched                      // watchInput has been started
	inputSettled                      // watchInput has returned, so a takeover may end the connection
	inputInvalid                      // see Conn.TakeInvalid

	inputHandlers = inputOffloaded - 1
)

const (
	takeoverWait = 10 * time.Second // after that, the new connection is refused

	// Nothing tells whether an open connection has more input in the network. Such input is awaited until the connection has been idle
	// for idleGrace in total, or for offloadedGrace if the client keeps it busy with offloaded messages.
	idleGrace      = 50 * time.Millisecond
	offloadedGrace = 5 * time.Second
)

var errInputPending = fmt.Errorf("%w: the messages of its previous connection are still being processed", errMove)

// unreadCounter is a Transport that knows how many bytes have arrived which it has not read yet.
type unreadCounter interface{ Unread() int }

func (c *Conn) beginInput() { c.input.Add(1) }

// endInput undoes beginInput.
func (c *Conn) endInput() {
	if state := c.input.Add(-1); state&(inputHandlers|inputClosed) == inputClosed {
		c.End(ReasonClosed, "")
	}
}

// postponeClose reports whether c is still handling input behind an offloaded message. It then ends when that is done.
func (c *Conn) postponeClose() bool {
	return c.input.Load()&inputOffloaded != 0 && c.input.Or(inputClosed)&inputHandlers != 0
}

// unread returns the number of bytes that wait in the transport, as far as that is known.
func (c *Conn) unread() int {
	if t, ok := c.t.(unreadCounter); ok {
		return t.Unread()
	}
	return 0
}

// hasInput reports whether c is handling input or is about to. Input that waits for a limit, for a backend or for the client to read does
// not count, because that can take forever.
func (c *Conn) hasInput() bool {
	c.mu.Lock()
	paused := c.isPaused()
	c.mu.Unlock()
	return (!paused && c.unread() > 0) || c.input.Load()&inputHandlers != 0
}

// requestTakeover reports whether a takeover may end c now, which is so if c is nil. Otherwise the caller has to ask again.
func (c *Conn) requestTakeover() bool {
	if c == nil || c.ended.Load() {
		return true
	}
	e, state := c.l.e, c.input.Load()
	switch {
	case state&inputWatched != 0:
		return state&inputSettled != 0
	case state&inputOffloaded == 0 && e.hooks.Load().deriver == nil:
		return true
	case !c.hasInput() && (state&inputOffloaded == 0 || e.time()-c.lastSeen.Load() >= int64(idleGrace)):
		return true
	}
	if c.input.Or(inputWatched)&inputWatched == 0 {
		e.workers.start(c.watchInput) // an engine that is closing ends c anyway
	}
	return false
}

// watchInput waits until a takeover may end c. It continues after the takeover attempt that started it has failed. Otherwise a
// client that keeps sending would restart the wait for each attempt.
func (c *Conn) watchInput() {
	defer c.input.Or(inputSettled)
	began, arrived := time.Now(), int64(c.unread())+c.received.bytes.Load()
	var idle time.Duration // counted in polls, so that a stall of the process does not add to it
	var fed int64          // the first count of received bytes that includes all that had arrived
	pollUntil(c.l.e.ctx, func() bool {
		if !c.hasInput() {
			idle += time.Millisecond
		}
		received := c.received.bytes.Load()
		if fed < arrived {
			fed = received
		}
		handled := received > fed // the driver feeds more only when the earlier input has been handled
		grace := idleGrace
		if c.input.Load()&inputOffloaded != 0 {
			grace = offloadedGrace
		}
		return c.ended.Load() || idle >= idleGrace || (handled && time.Since(began) >= grace)
	})
}

// awaitTakeover waits until a takeover may end c, which may be nil. It returns false if that takes too long.
func (c *Conn) awaitTakeover(ctx context.Context) bool {
	if c.requestTakeover() {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, takeoverWait)
	defer cancel()
	return pollUntil(ctx, c.requestTakeover)
}

// pendingConn returns the connection of a client ID if the claimant has to wait before it takes that over, and otherwise nil.
func (e *Engine) pendingConn(clientID string, claimant *Claimant) *Conn {
	if old := e.connOf(clientID); old != nil && !e.rejects(clientID, claimant) && !old.requestTakeover() {
		return old
	}
	return nil
}

// findSessionAfter is findSession once the previous connection old has handled its input.
func (c *Conn) findSessionAfter(hs *handshake, old *Conn) Next {
	return c.runBlocking(nil, func(ctx context.Context) func(*Batch) Next {
		settled := old.awaitTakeover(ctx)
		return func(b *Batch) Next {
			if !settled {
				hs.why = "the messages of the client's previous connection are still being processed"
				return c.refuse(b, packet.ServerUnavailable)
			}
			return c.findSession(b, hs)
		}
	})
}

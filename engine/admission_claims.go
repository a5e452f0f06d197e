package engine

import (
	"context"
	"runtime"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/overload"
)

const (
	// claimsPerCPU limits the claims in progress. They share the CPUs, so without a limit all of them finish too late.
	claimsPerCPU = 128
	// claimGrace is the time after which a claim may stop counting, because it probably waits for a silent node.
	claimGrace = 3 * time.Second
)

// claimGate limits how many connecting clients claim their IDs and move their sessions at once. A claim is never canceled,
// so the other clients wait before it, in an auth pool, where the broker notices if they leave.
type claimGate struct {
	pool *authPool

	mu    sync.Mutex // no other lock is taken under it
	slots overload.Slots
}

func (g *claimGate) init(e *Engine) {
	g.slots = overload.Slots{Limit: claimsPerCPU * runtime.GOMAXPROCS(0), Grace: claimGrace}
	g.pool = e.newAuthPool("cluster", g, overload.Claim)
}

// AuthLimits implements Limited. One worker lets the clients through, so each has its slot before the next one is chosen.
func (g *claimGate) AuthLimits() AuthLimits { return AuthLimits{Concurrent: 1, Timeout: time.Minute} }

// isOpen reports whether a new client may begin its claim at once.
func (g *claimGate) isOpen() bool {
	calls, queued := g.pool.Load()
	return calls+queued == 0 && g.hasRoom()
}

func (g *claimGate) hasRoom() bool {
	now := g.pool.Now()
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.slots.Wait(now) == 0
}

// take counts a claim until release is called.
func (g *claimGate) take(now int64) *overload.Slot {
	slot := new(overload.Slot)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.slots.Evict(now) // that claim continues
	g.slots.Take(slot, now)
	return slot
}

// release may be called more than once.
func (g *claimGate) release(slot *overload.Slot) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.slots.Release(slot)
}

// needsClaimTurn reports whether an authenticated client has to wait before its claim.
func (c *Conn) needsClaimTurn(hs *handshake) bool {
	e := c.l.e
	return !hs.hasClaimTurn && c.ofClient() && e.homes.registry() != nil && !e.admission.claims.isOpen()
}

// awaitClaimTurn suspends the client until its claim may begin, and then admits it.
func (c *Conn) awaitClaimTurn(hs *handshake, d Decision) Next {
	g := &c.l.e.admission.claims
	return c.runBlocking(g.pool, func(ctx context.Context) func(*Batch) Next {
		pollUntil(ctx, g.hasRoom) // if ctx ends first, the pool refuses the client
		return func(b *Batch) Next {
			hs.hasClaimTurn = true
			return c.admit(b, hs, d)
		}
	})
}

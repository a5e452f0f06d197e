package engine

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/overload"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// Admission connects the queues through which clients enter, including those of package transport and of the gateways. It
// raises one alarm for all of them, and lets a congested stage slow the handshakes down. See design/ADMISSION.md.
type Admission struct {
	e         *Engine
	claims    claimGate
	monitor   overload.Monitor
	admitted  atomic.Int64 // clients since the last sample
	sampleDue int64        // guarded by Engine.stepping

	// bypassedUntil is in the future if a client has recently logged in without an auth pool.
	bypassedUntil atomic.Int64

	// mu is a leaf lock that guards the pacers. A handshake needs the permission of both.
	mu                   sync.Mutex
	loginPace, claimPace overload.Pacer
}

// bypassMemory is how long a login that needed no auth pool keeps the pools from slowing handshakes down.
const bypassMemory = time.Minute

// Admission is for the drivers and gateways of this module. Programs that embed the engine do not need it.
func (e *Engine) Admission() *Admission { return &e.admission }

// Monitor returns the monitor of all stages.
func (a *Admission) Monitor() *overload.Monitor { return &a.monitor }

// Pace permits one new TLS handshake and returns 0, or returns how long to wait before trying again.
func (a *Admission) Pace() time.Duration {
	now := a.e.time()
	a.mu.Lock()
	defer a.mu.Unlock()
	if wait := a.claimPace.Take(now); wait > 0 {
		return wait
	}
	return a.loginPace.Take(now)
}

// pacerOf returns the pacer for a pool of logins or claims. a.mu is held.
func (a *Admission) pacerOf(d *authPool) *overload.Pacer {
	if d.step == overload.Claim {
		return &a.claimPace
	}
	return &a.loginPace
}

// noteAnswer records that the pool d has served a connecting client.
func (a *Admission) noteAnswer(d *authPool) {
	now := a.e.time()
	congested := d.Overload(now).Congested && a.isNeededByAll(d, now)
	a.mu.Lock()
	defer a.mu.Unlock()
	a.pacerOf(d).Answer(now, congested)
}

// isPacedBy reports whether handshakes are being slowed down for the pool d.
func (a *Admission) isPacedBy(d *authPool, now int64) bool {
	a.mu.Lock()
	active := a.pacerOf(d).IsActive(now)
	a.mu.Unlock()
	return active && a.isNeededByAll(d, now)
}

// isNeededByAll reports whether all clients log in through the pool d. A handshake does not show which authenticator its
// client needs, and a slow one must not delay the clients of the others.
func (a *Admission) isNeededByAll(d *authPool, now int64) bool {
	if d.step == overload.Claim {
		return true
	}
	chain := a.e.authenticators.get()
	if len(chain) != 1 || chain[0].value.pool != d || now < a.bypassedUntil.Load() {
		return false
	}
	return !a.e.listeners.has(func(o *ListenerOptions) bool { return o.PeerCertLogin })
}

// noteLogin records whether an authenticated client has needed the authenticators' pool.
func (a *Admission) noteLogin(hs *handshake, now int64) {
	if !hs.waited || hs.connect.AuthMethod != "" {
		a.bypassedUntil.Store(now + int64(bypassMemory))
	}
}

// tick raises, updates or clears the alarm. Engine.stepping is held.
func (a *Admission) tick(now int64) {
	if now < a.sampleDue {
		return
	}
	a.sampleDue = now + int64(idleTick*9/10) // an idle tick that is slightly early must not be skipped
	r, overloaded := a.monitor.Sample(now, a.admitted.Swap(0), alarm.AdmissionsLimited.Lifetime)
	if !overloaded {
		a.e.alarms.Clear(alarm.AdmissionsLimited.ID())
		return
	}
	verb := "have been"
	if r.Ended {
		verb = "were"
	}
	a.e.alarms.Update(alarm.AdmissionsLimited.New(fmt.Sprintf(
		"admissions %s limited by %s for %v (clients waiting: %d, admitted: %d; attempts abandoned: %d)",
		verb, r.Stage, r.Duration.Round(time.Second), r.Waiting, r.Admitted, r.Abandoned)))
}

// A client that gives up waiting for its first access check leaves a will, which needs a check too. In a storm, those
// checks would take all of a source's capacity. A client with a will therefore waits for a congested source before its
// CONNACK, when leaving costs nothing. Its turn in the pool makes no call, and its later checks count as begun work.

const (
	// minAccessBacklog is the shortest queue of a source that makes connecting clients wait.
	minAccessBacklog = 32
	// turnsPerCall is how many turns occupy a worker for as long as one call. If turns took no time, the whole queue would
	// be admitted before the first check of those clients arrives.
	turnsPerCall = 16
	// minTurnPause is the shortest pause that timers measure well. Shorter ones are added up.
	minTurnPause = 2 * time.Millisecond
)

// accessTurns is the state of a source for these turns.
type accessTurns struct {
	failing  atomic.Bool  // the latest lookup failed; clients connect without waiting for a source that is down
	callTime atomic.Int64 // duration of the latest successful call
	owed     atomic.Int64 // time that turns have yet to pause
}

// findCongestedSource returns a source for which an authenticated client has to wait, or nil.
func (c *Conn) findCongestedSource(hs *handshake, d *Decision) *source {
	hasWaited := c.hadAccessTurn || hs.hasClaimTurn
	if hasWaited || hs.connect.Will == nil || d.Superuser || d.Rules != nil {
		return nil
	}
	for _, entry := range c.l.e.authorizers.values() {
		s := sourceOf(entry.Source)
		if s == nil || s.turns.failing.Load() {
			continue
		}
		if _, queued := s.pool.Load(); queued < minAccessBacklog {
			continue
		}
		if info := c.describeRefused(hs); entry.Source.Concerns(&info, ActionPublish) {
			return s
		}
	}
	return nil
}

// awaitAccessTurn suspends the client until its turn at s, and then admits it. The turn decides nothing about access, so
// the client also continues if it gets none.
func (c *Conn) awaitAccessTurn(hs *handshake, d Decision, s *source) Next {
	proceed := func(b *Batch) Next {
		c.hadAccessTurn = true
		return c.admit(b, hs, d)
	}
	hs.fallback = proceed
	return c.runBlocking(s.pool, func(ctx context.Context) func(*Batch) Next {
		t := &s.turns
		if t.owed.Add(t.callTime.Load()/turnsPerCall) >= int64(minTurnPause) {
			periodic.Sleep(ctx, time.Duration(t.owed.Swap(0))) // the pool handles a canceled turn
		}
		return proceed
	})
}

const (
	// claimsPerCPU limits the claims in progress. They share the CPUs, so without a limit all of them finish too late.
	claimsPerCPU = 128
	// claimGrace is the time after which a claim may stop counting, because it probably waits for a silent node.
	claimGrace = 3 * time.Second
)

// claimGate limits how many connecting clients claim their IDs and move their sessions at once. A claim is never canceled,
// so the other clients wait before it, in an auth pool, where the broker notices if they leave.
//
// mu is a leaf lock that guards the slots. A claim that loses its slot continues, but is no longer counted.
type claimGate struct {
	pool *authPool

	mu    sync.Mutex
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

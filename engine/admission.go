package engine

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/overload"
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

	mu                   sync.Mutex // no other lock is taken under it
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

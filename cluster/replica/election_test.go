package replica

import (
	"context"
	"fmt"
	"testing"
	"time"
)

// Each attempt gets the time that package cluster gives it. The slowest disks here still count as responding there.
func TestElectionWithSlowDisks(t *testing.T) {
	for _, c := range []struct {
		candidate, voter time.Duration
		within           int // heartbeats
	}{
		{heartbeat / 2, heartbeat / 2, 4}, {heartbeat * 4 / 5, heartbeat * 4 / 5, 6}, {0, heartbeat * 19 / 10, 20}, {heartbeat * 19 / 10, heartbeat * 19 / 10, 20},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			scenario(t, 3, func(t *testing.T, cl *cluster) {
				q := cl.replicated(3)
				cl.disks["b"].set(func(d *disk) { d.delay = c.candidate })
				cl.disks["c"].set(func(d *disk) { d.delay = c.voter })
				cl.commit(q, 2, 100)
				cl.destroy("a")
				began := time.Now()
				for attempt := 1; ; attempt++ {
					ctx, cancel := context.WithTimeout(t.Context(), 10*heartbeat)
					j, err := cl.node("b").Adopt(ctx, testHome)
					cancel()
					if err == nil {
						if took := time.Since(began); took > time.Duration(c.within)*heartbeat {
							t.Errorf("the adoption took %v, want at most %d heartbeats", took, c.within)
						}
						cl.expect(cl.run(j, nil), 1, 2)
						return
					}
					if attempt == 3 {
						t.Fatalf("no leader after %v: %v", time.Since(began), err)
					}
					time.Sleep(2 * heartbeat)
				}
			})
		})
	}
}

// The adopter b lacks the end of the log, and cannot reach the leader a. Its only way to the leadership is through c, which the heartbeats
// of a would interrupt in an election of its own.
func TestAdoptionBehindABrokenLink(t *testing.T) {
	for _, latency := range []time.Duration{0, heartbeat / 5, heartbeat} {
		for _, hangs := range []bool{false, true} {
			t.Run(fmt.Sprintf("latency %v, hung disk %v", latency, hangs), func(t *testing.T) {
				scenario(t, 3, func(t *testing.T, cl *cluster) {
					q := cl.replicated(3)
					cl.block("a", "b", true)
					cl.block("b", "a", true)
					cl.mu.Lock()
					cl.delay["c"] = latency
					cl.mu.Unlock()
					cl.commit(q, 2, 100)
					if hangs {
						cl.disks["a"].set(func(d *disk) { d.delay = 500 * heartbeat })
						defer cl.disks["a"].set(func(d *disk) { d.delay = 0 })
					}
					adopt := func() (*Journal, error) {
						ctx, cancel := context.WithTimeout(t.Context(), 5*heartbeat+20*latency)
						defer cancel()
						return cl.node("b").Adopt(ctx, testHome)
					}

					_, err := adopt()
					wantErr(t, "adoption of a running home", err, context.DeadlineExceeded)
					wantErr(t, "its engine", q.Cause(), nil)

					cl.node("a").Resign()
					j, err := adopt()
					if err != nil {
						t.Fatalf("%v%s", err, cl.describe())
					}
					cl.expect(cl.run(j, nil), 1, 2)
				})
			})
		}
	}
}

package catchup

import (
	"testing"
	"time"
)

const promise = time.Second

// newReplicatedCluster returns a node that has caught up, and has the leader's lease.
func newReplicatedCluster(t *testing.T) *testCluster {
	t.Helper()
	c := newTestCluster()
	c.view.Replicated = true
	c.view.ConfirmedFor = promise
	c.runHealthy(20 * tick)
	if c.Status() != nil || !c.isLeased() {
		t.Fatalf("the node has not caught up: %v", c.Status())
	}
	return c
}

func (c *testCluster) isLeased() bool { return c.now <= c.LeasedUntil() }

func TestWhoNeedsTheLeadersLease(t *testing.T) {
	for _, tc := range []struct {
		name   string
		change func(*View)
		want   bool
	}{
		{"confirmed", func(*View) {}, true},
		{"not confirmed", func(v *View) { v.Confirmed = false }, false},
		{"without a quorum", func(v *View) { v.Confirmed, v.CutOff = false, true }, false},
		{"marked down", func(v *View) { v.Incarnation, v.CutOff = 0, true }, false},
		{"without replication", func(v *View) { v.Confirmed, v.Replicated = false, false }, true},
		{"without peers", func(v *View) { v.Confirmed, v.Peers = false, nil }, true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c := newReplicatedCluster(t)
			tc.change(&c.view)
			c.runHealthy(2 * stallTimeout)
			if c.now > c.RoutesUntil() {
				t.Fatal("the routes are not current, so the leader's lease decides nothing")
			}
			if c.isLeased() != tc.want || c.LacksLeader() == tc.want || c.IsLeaderOverdue() == tc.want {
				t.Errorf("leased: %t, want %t (lacks a leader: %t, overdue: %t)", c.isLeased(), tc.want, c.LacksLeader(), c.IsLeaderOverdue())
			}
		})
	}
}

// The node may have been paused between reading its view and applying it.
func TestLeaseCountsFromTheReadingOfTheView(t *testing.T) {
	for confirmedFor, want := range map[time.Duration]int64{promise: int64(promise), time.Millisecond: minLeaderLease} {
		c := newReplicatedCluster(t)
		c.view.ConfirmedFor = confirmedFor
		c.Tick(c.now+tick, &c.view, nil) // without links, the routes do not limit the lease
		if got := c.LeasedUntil() - c.view.AsOf; got != want {
			t.Errorf("a promise of %v gives a lease of %v, want %v", confirmedFor, time.Duration(got), time.Duration(want))
		}
	}
}

func TestMissingLeaseIsOverdueAfterTheStallTimeout(t *testing.T) {
	c := newReplicatedCluster(t)
	for outage := range 2 {
		c.view.Confirmed = false
		c.runHealthy(stallTimeout)
		c.now += 10 * stallTimeout // a pause of this node does not count
		c.advance()
		if c.IsLeaderOverdue() {
			t.Fatalf("outage %d: the lease is overdue too early", outage)
		}
		c.advance()
		if !c.IsLeaderOverdue() {
			t.Fatalf("outage %d: the lease is not overdue", outage)
		}
		c.view.Confirmed = true
		c.runHealthy(10 * tick)
		if c.IsLeaderOverdue() || !c.isLeased() {
			t.Fatalf("outage %d: the lease has not returned", outage)
		}
	}
}

func TestLeadersLeaseDoesNotCoverTheRoutesOfAnEarlierIncarnation(t *testing.T) {
	c := newReplicatedCluster(t)
	c.view.Incarnation++
	c.advance()
	if c.LacksLeader() || c.isLeased() {
		t.Errorf("lacks a leader: %t, leased: %t, want neither", c.LacksLeader(), c.isLeased())
	}
}

package cluster

import (
	"testing"
	"time"
)

// Nodes that start together need a moment for their first leader; clients that come meanwhile are not refused as by a minority.
func TestAlone(t *testing.T) {
	now := time.Now()
	for _, tc := range []struct {
		name           string
		started, lease time.Duration // ago
		want           bool
	}{
		{"cluster that forms", 5 * time.Second, 5 * time.Second, false},
		{"never heard of a leader", time.Minute, time.Minute, true},
		{"change of the leader", time.Minute, 2 * time.Second, false},
		{"minority", time.Minute, 4 * time.Second, true},
		{"minority soon after the start", 6 * time.Second, 4 * time.Second, true},
	} {
		c := &Cluster{o: Options{Heartbeat: time.Second}, started: now.Add(-tc.started)}
		c.lease.until = now.Add(-tc.lease)
		if got := c.QuorumLost(); got != tc.want {
			t.Errorf("%s: got %v, want %v", tc.name, got, tc.want)
		}
	}
}

// The leader's word counts from when it has seen a node ready, so after a long start it has run out already.
func TestNotAloneAfterALongStart(t *testing.T) {
	c := &Cluster{o: Options{Heartbeat: time.Second}, started: time.Now().Add(-time.Minute)}
	c.renewLease(time.Now(), 50*time.Second, 1)
	c.SetReady(true)
	if c.QuorumLost() {
		t.Error("a node that has just heard the leader refuses its first clients")
	}
}

func TestPauseIsNoAttemptToReachQuorum(t *testing.T) {
	now := time.Now()
	for _, tc := range []struct {
		name     string
		attempts []time.Duration // ago; the lease expired an hour ago
		want     bool
	}{
		{"still paused", []time.Duration{2 * time.Hour}, false},
		{"just resumed", []time.Duration{2 * time.Hour, time.Minute, 0}, false},
		{"cut off", []time.Duration{2 * time.Hour, 4 * time.Minute, 0}, true},
	} {
		c := &Cluster{o: Options{Heartbeat: time.Minute}, started: now.Add(-3 * time.Hour)}
		c.lease.until = now.Add(-time.Hour)
		for _, ago := range tc.attempts {
			c.lease.noteAttempt(now.Add(-ago))
		}
		if got := c.hasFailedToReachQuorum(); got != tc.want {
			t.Errorf("%s: got %v, want %v", tc.name, got, tc.want)
		}
		c.removedSince = now
		if c.hasFailedToReachQuorum() {
			t.Errorf("%s: a node that has heard of its removal admits clients without a claim", tc.name)
		}
	}
}

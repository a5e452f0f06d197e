package engine_test

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// roam creates a session with a QoS 1 subscription to "old" on node 0, calls before, and moves the session to the given nodes in turn.
func (c *slowCluster) roam(before func(), nodes ...int) *wire {
	c.t.Helper()
	s := c.client(0, packet.V5, "s")
	s.say(sub("old", 1))
	c.tick(2)
	s.want("SUBACK 0x1")
	before()
	for _, node := range nodes {
		s = c.nodes[node].connect(packet.V5, "s")
		c.run(20)
		s.want("CONNACK 0x0 true")
	}
	return s
}

// A node makes its cut only after it has committed the session's routes, also one that a clean session has already put into effect.
func TestMoveAwaitsTheCommitOfItsRoutes(t *testing.T) {
	const oldHome, newHome, third = 0, 1, 2
	for name, x := range map[string]struct {
		slow        int
		routeExists bool
	}{
		"old home":                   {oldHome, false},
		"old home, existing route":   {oldHome, true},
		"third node":                 {third, false},
		"third node, existing route": {third, true},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.Bubble(t, func(t *testing.T) {
				c := newSlowCluster(t, 3, oldHome, newHome, third)
				tab := c.client(newHome, packet.V5, "tab", clean)
				c.roam(func() {}).say(&packet.Disconnect{})
				c.run(2)
				var isDeparting atomic.Bool
				c.intercept(func(_ string, commit func() (engine.MoveResult, error)) (engine.MoveResult, error) {
					isDeparting.Store(true)
					return commit()
				})
				isAskedForCut := isDeparting.Load
				if x.slow == third {
					isAskedForCut = func() bool { return c.cutAsked }
				}

				c.slowDisk = c.nodes[x.slow]
				if x.routeExists {
					tab.say(sub("old", 1))
					c.run(2)
					tab.want("SUBACK 0x1")
				}
				s := c.nodes[newHome].connect(packet.V5, "s")
				c.run(5)
				if !c.nodes[newHome].e.HasReceivers("old") || c.slowDisk.m.Staged() == c.slowDisk.m.Committed() {
					t.Fatal("the route is not waiting for its commit")
				}
				if isAskedForCut() {
					t.Error("the node was asked for its cut before it had committed the route")
				}
				c.slowDisk = nil
				c.run(20)
				s.want("CONNACK 0x0 true")
				if !isAskedForCut() {
					t.Error("the node was not asked for its cut")
				}
			})
		})
	}
}

func TestSubscriptionChangeWaitsForCuts(t *testing.T) {
	for name, x := range map[string]struct {
		change packet.Packet
		topic  string
		want   packet.QoS // 0 for no message
	}{
		"new filter":  {sub("new", 1), "new", 1},
		"new options": {sub("old", 2), "old", 2},
		"unsubscribe": {unsub("old"), "old", 0},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.Bubble(t, func(t *testing.T) {
				c := newSlowCluster(t, 3, 0, 1, 2)
				p := c.client(2, packet.V5, "p", clean)
				s := c.roam(func() { c.cut(1, 2) }, 1, 0)
				s.say(sub("old", 1), x.change)
				c.run(10)
				s.want("SUBACK 0x1")
				c.connect(1, 2)
				c.run(10)
				if got := s.all(); len(got) != 1 {
					t.Fatalf("got %v, want the acknowledgment", got)
				}
				p.say(pub(x.topic, "m", 2, 1))
				c.run(5)
				var got packet.QoS
				for _, m := range s.all() {
					got += m.(*packet.Publish).QoS
				}
				if got != x.want {
					t.Errorf("got QoS %d, want %d", got, x.want)
				}
			})
		})
	}
}

func TestSubscriptionIsRefusedWithoutCut(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newSlowCluster(t, 3, 0, 1, 2)
		s := c.roam(func() { c.cut(1, 2) }, 1, 0)
		s.say(sub("new", 1))
		c.run(105)
		s.want("DISCONNECT 0x89")
		if e := c.nodes[0].e; e.HasReceivers("new") || e.Metrics()[engine.SubscriptionsRefused] != 1 {
			t.Error("the subscription exists, or its refusal was not counted")
		}
	})
}

// The returning node can be asked for its second cut only when the two other nodes reach each other.
func TestReturningNodeMakesItsCutsBeforeItPublishes(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newSlowCluster(t, 3, 0, 1, 2)
		s := c.roam(func() { c.stop(2) }, 1, 0)
		s.say(sub("new", 1))
		c.run(2)
		s.want("SUBACK 0x1")
		c.cut(0, 1)
		c.start(2)
		c.run(30)
		if err := c.nodes[2].e.CheckCaughtUp(); err == nil || !strings.Contains(err.Error(), "session moves of node n0") {
			t.Fatalf("the node says %v", err)
		}
		c.connect(0, 1)
		c.awaitReady(2)
		c.client(2, packet.V5, "p", clean).say(pub("new", "m", 1, 1))
		c.run(5)
		if got := s.all(); len(got) != 1 {
			t.Errorf("got %v, want the message", got)
		}
	})
}

func TestStubStopsReturningNodeWhileNewHomeIsDown(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newSlowCluster(t, 3, 0, 1, 2)
		c.roam(func() { c.stop(2) }, 1)
		c.nodes[0].e.SetReplicated(true)
		c.stop(1)
		c.start(2)
		c.run(30)
		if c.nodes[2].e.CheckCaughtUp() == nil {
			t.Fatal("the node is ready")
		}
		c.start(1)
		c.awaitReady(1, 2)
	})
}

func TestSubscriptionBetweenOfferAndCommitMovesToo(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newSlowCluster(t, 2, 0, 1)
		c.intercept(func(_ string, commit func() (engine.MoveResult, error)) (engine.MoveResult, error) {
			c.intercept(nil)
			if err := c.nodes[0].e.Subscribe("s", engine.Subscription{Filter: "new", QoS: 1}); err != nil {
				t.Error(err)
			}
			return commit()
		})
		c.roam(func() {}, 1)
		if !c.nodes[1].e.HasReceivers("new") {
			t.Error("the subscription is lost")
		}
	})
}

func TestDropSessionDuringMove(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newSlowCluster(t, 2, 0, 1)
		c.roam(func() {})
		c.intercept(func(_ string, commit func() (engine.MoveResult, error)) (engine.MoveResult, error) {
			if c.nodes[1].e.DropSession("s") == nil {
				t.Error("dropping the uncommitted copy counts as a deletion")
			}
			if err := c.nodes[0].e.DropSession("s"); err != nil {
				t.Error(err)
			}
			return commit()
		})
		s := c.nodes[1].connect(packet.V5, "s")
		c.run(20)
		s.want("CONNACK 0x0 false")
	})
}

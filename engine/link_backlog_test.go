package engine_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// newBacklog returns a cluster in which acknowledged messages of a publisher on node 0 are stuck on their way to a
// subscriber on node 2. The link that carries the publisher's routes and moves is not affected.
func newBacklog(t *testing.T, change ...func(*fabric)) (c *moveScene, p *roamer) {
	c = newScene(t, 3, change...)
	c.client, p = c.join("s", 2), c.join("p", 0)
	c.publishers = []*roamer{p}
	c.client.subscribe("from/p", 2)
	c.run()
	c.mute[[2]int{0, 2}] = true
	for range 3 {
		c.publish()
	}
	if len(p.open) > 0 {
		t.Fatalf("messages %v are not acknowledged", p.open)
	}
	return c, p
}

// resumeAndPublish connects p to node 1 and publishes there as soon as it is accepted.
func (c *moveScene) resumeAndPublish(p *roamer) {
	c.at[p] = 1
	p.ask(1)
	for range 50 {
		c.run()
	}
	c.publish()
	c.read()
}

func TestPublisherDoesNotOvertakeItsBacklog(t *testing.T) {
	for name, change := range map[string]func(*fabric){"one copy": func(*fabric) {}, "replicated": replicated} {
		t.Run(name, func(t *testing.T) {
			testkit.Bubble(t, func(t *testing.T) {
				c, p := newBacklog(t, change)
				c.resumeAndPublish(p)
				clear(c.mute)
				p.await()
				c.verify()
			})
		})
	}
}

// A guest waits for the links that it has not connected yet.
func TestPublisherWaitsForLinksOfGuest(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c, p := newBacklog(t, replicated)
		c.lose(0, 0, 1)
		c.adopt(0)
		c.cut(0, 2)
		c.resumeAndPublish(p)
		c.connect(0, 2)
		p.await()
		c.retire(0, 1)
		c.verify()
	})
}

// The backlog for a node that is down does not prevent a move.
func TestBacklogForNodeThatIsDown(t *testing.T) {
	t.Run("one copy", func(t *testing.T) {
		testkit.Bubble(t, func(t *testing.T) {
			c, p := newBacklog(t)
			c.crash(2, 0)
			c.resume(p, 1)
		})
	})
	t.Run("guest", func(t *testing.T) {
		testkit.Bubble(t, func(t *testing.T) {
			c, p := newBacklog(t, replicated)
			c.crash(2, 0)
			c.lose(0, 0, 1)
			c.adopt(0)
			c.wait(3 * time.Second)
			c.resume(p, 1)
		})
	})
}

// Only the clients that have published wait for a backlog, even if they publish and disconnect in one read.
func TestBacklogHoldsOnlyPublishers(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c, _ := newBacklog(t)
		quiet, quick := c.join("quiet", 0), c.join("quick", 0)
		synctest.Wait()
		w := c.nodes[0]
		quick.f.c.Feed(w.b, (&packet.Disconnect{}).Append(pub("from/p", "x", 1, 1).Append(nil, packet.V5), packet.V5))
		w.b.Flush()
		c.resume(quiet, 1)
		if quick.enter(1) || quick.code != packet.ServerUnavailable {
			t.Errorf("CONNACK %v, want 0x88 while the backlog is stuck", quick.code)
		}
	})
}

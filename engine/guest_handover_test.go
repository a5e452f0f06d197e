package engine_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func (c *moveScene) setRetained(node int, topic, payload string) {
	c.t.Helper()
	if err := c.nodes[node].e.Retain(&engine.Message{Topic: topic, Payload: []byte(payload), QoS: 1}); err != nil {
		c.t.Fatal(err)
	}
	c.wait(250 * time.Millisecond)
}

// wantCommitted checks the retained messages that a crash leaves on a node. An empty payload means none.
func (c *moveScene) wantCommitted(node int, want map[string]string) {
	c.t.Helper()
	w := c.nodes[node]
	e, err := engine.New(engine.Options{ID: w.id, Store: w.m.Crash(0)})
	if err != nil {
		c.t.Fatal(err)
	}
	defer e.Halt()
	for topic, payload := range want {
		got := ""
		if m := e.RetainedOf(topic); m != nil {
			got = string(m.Payload)
		}
		if got != payload {
			c.t.Errorf("%s has %q on %s, want %q", w.id, got, topic, payload)
		}
	}
}

// A guest loads only the retained changes that its host lacks, and all nodes get them.
func TestGuestPassesOnItsRetainedChanges(t *testing.T) {
	for _, hostIsLost := range []bool{false, true} {
		t.Run(fmt.Sprint("adopted twice: ", hostIsLost), func(t *testing.T) {
			testkit.Bubble(t, func(t *testing.T) {
				c := newScene(t, 3, replicated)
				for _, topic := range []string{"same", "changed", "deleted", "outdated", "revived", "gone"} {
					c.setRetained(1, topic, "old")
				}
				c.cut(0, 1)
				c.cut(0, 2)
				for _, change := range [][2]string{{"new", "lost"}, {"changed", "lost"}, {"deleted", ""}, {"outdated", "lost"}, {"revived", ""}, {"gone", "lost"}} {
					c.setRetained(0, change[0], change[1])
				}
				for _, change := range [][2]string{{"outdated", "later"}, {"revived", "later"}, {"gone", ""}} {
					c.setRetained(2, change[0], change[1])
				}
				c.lose(0, 0, 1)
				if _, n := c.nodes[0].e.Retained(0, 0); n != 2 {
					t.Errorf("the guest has loaded %d retained messages, want 2", n)
				}
				if hostIsLost { // after the journal has been compacted
					c.during(func() {
						if !c.nodes[0].m.Clean() {
							t.Error("the journal was not compacted")
						}
					})
					c.lose(0, 0, 2)
				}
				c.adopt(0)
				c.setRetained(2, "during", "later")
				if c.nodes[0].e.RetainedOf("during") != nil {
					t.Error("the guest stores the changes of its peers")
				}
				c.retire(0, 1)
				for _, node := range []int{1, 2} {
					c.wantCommitted(node, map[string]string{
						"same": "old", "new": "lost", "changed": "lost", "deleted": "", "outdated": "later", "revived": "later", "gone": "",
					})
				}
			})
		})
	}
}

// A guest does not end while its host has no room for a retained message that only the lost node had.
func TestGuestWaitsForItsHostsRetainer(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newScene(t, 3, replicated)
		c.setRetained(1, "first", "x")
		c.cut(0, 1)
		c.cut(0, 2)
		c.setRetained(0, "second", "x")
		for _, w := range c.nodes[1:] {
			testkit.Must(t, w.e.EnableRetainer(engine.RetainerOptions{MaxMessages: 1}))
		}
		c.lose(0, 0, 1)
		c.adopt(0)
		c.wait(3 * time.Second)
		if s := c.nodes[0].e.GuestStatus(); s.Done {
			t.Fatalf("status: %+v", s)
		}
		for _, w := range c.nodes[1:] {
			testkit.Must(t, w.e.EnableRetainer(engine.RetainerOptions{}))
		}
		c.retire(0, 1)
		c.wantCommitted(2, map[string]string{"first": "x", "second": "x"})
	})
}

// Of its peers' routes, a guest keeps only the share groups that they have now.
func TestGuestKeepsOnlyShareGroups(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newScene(t, 3, replicated)
		c.join("one", 1).subscribe("plain", 1)
		leaving := c.join("two", 2, clean)
		leaving.subscribe("$share/old/t", 1)
		leaving.subscribe("$share/older/t", 1)
		c.lose(0, 0, 1)
		c.nodes[2].e.Kick("two")
		c.join("three", 2, func(p *packet.Connect) { p.CleanStart = true }).subscribe("$share/new/t", 1)
		c.adopt(0)
		c.join("four", 1).subscribe("later", 1)
		c.wait(6 * time.Second)
		for i, l := range c.nodes[0].e.Links() {
			if !l.Up || l.Routes != i {
				t.Errorf("got %+v, want a link with %d routes", l, i)
			}
		}
		c.retire(0, 1)
	})
}

// The nodes of the tests in this file.
const (
	lostNode    = 0
	firstHost   = 1
	heirNode    = 2
	secondHost  = 3
	anotherHost = 4
)

// loseCleanClient loses the node of a clean session with a will, and returns a client that subscribes to that will.
func loseCleanClient(t *testing.T) (c *moveScene, heir *movingClient) {
	c = newScene(t, 5, replicated)
	heir = c.join("heir", heirNode)
	heir.subscribe("wills", 2)
	c.join("x", lostNode, clean, namedWill(0))
	c.lose(lostNode, 0, firstHost)
	return c, heir
}

// stepWillHandover lets the guest and its host take turns to commit. Both stay stalled afterwards.
func (c *moveScene) stepWillHandover(steps int) {
	host := c.nodes[firstHost].e
	host.RefuseClients(packet.ServerUnavailable) // delays the handover until the links are up
	c.adopt(lostNode)
	c.wait(250 * time.Millisecond)
	c.stalled[lostNode].Store(true)
	c.stalled[firstHost].Store(true)
	host.RefuseClients(packet.Success)
	time.Sleep(time.Second) // on the bubble's clock; the guest tries again
	c.run()
	for step := range steps {
		c.nodes[[]int{lostNode, firstHost}[step%2]].commit()
		c.run()
		c.nodes[firstHost].pass(100 * time.Millisecond)
		c.run()
	}
}

// The will of a clean session is published once, at whichever record the node that hosts its guest fails.
func TestWillSurvivesLossOfHost(t *testing.T) {
	testkit.SkipRaceInMergeCheck(t)
	recoveries := map[string]func(c *moveScene, guestRecords, hostRecords int){
		"both journals are adopted": func(c *moveScene, guestRecords, hostRecords int) {
			c.lose(lostNode, guestRecords, secondHost)
			c.lose(firstHost, hostRecords, anotherHost)
			c.adopt(firstHost)
			c.adopt(lostNode)
			c.retire(lostNode, heirNode)
			c.retire(firstHost, heirNode)
		},
		"the host restarts": func(c *moveScene, guestRecords, hostRecords int) {
			c.lose(lostNode, guestRecords, secondHost)
			c.nodes[firstHost].prepare = func(*engine.Engine) { c.begin(firstHost) }
			c.crash(firstHost, hostRecords)
			c.stalled[firstHost].Store(false)
			c.back(firstHost)
			c.adopt(lostNode)
			c.retire(lostNode, heirNode)
		},
	}
	for name, recoverFrom := range recoveries {
		for steps := range 7 {
			t.Run(fmt.Sprintf("%s after %d commits", name, steps), func(t *testing.T) {
				// Between two commits, neither journal has records that depend on the other journal.
				for records, last := 0, false; !last && !t.Failed(); records = nextPrefix(records) {
					testkit.Bubble(t, func(t *testing.T) {
						c, heir := loseCleanClient(t)
						c.stepWillHandover(steps)
						heir.work()
						if steps == 6 { // the steps must cover the whole handover
							heir.expect("x")
						}
						last = c.nodes[lostNode].isLastPrefix(records) && c.nodes[firstHost].isLastPrefix(records)
						recoverFrom(c, records, records)
						c.wait(2*time.Second, heir)
						heir.expect("x")
						if e := c.engines[firstHost]; e != nil && e.GuestStatus().Connections > 0 {
							t.Error("the first host still has its copy of the will")
						}
					})
				}
			})
		}
	}
}

// A compaction keeps a will that the host has been offered.
func TestOfferedWillSurvivesCompaction(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c, heir := loseCleanClient(t)
		c.stepWillHandover(2)
		c.mute[[2]int{lostNode, firstHost}] = true
		c.stalled[lostNode].Store(false)
		c.stalled[firstHost].Store(false)
		c.run()
		host := c.nodes[firstHost]
		if guest, host := c.nodes[lostNode].e.GuestStatus(), host.e.GuestStatus(); guest.Messages != 1 || host.Connections != 1 {
			t.Fatalf("the guest has queued %d messages and the host has %d connections, want 1 and 1", guest.Messages, host.Connections)
		}
		host.m.Clean()
		c.run()
		host.prepare = func(*engine.Engine) { c.begin(firstHost) }
		c.restart(firstHost, 0)
		c.retire(lostNode, heirNode)
		c.wait(time.Second, heir)
		heir.expect("x")
	})
}

// A will is not lost if the host fails while it looks up the access rules.
func TestWillSurvivesLossOfHostDuringLookup(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c, heir := loseCleanClient(t)
		answer := make(chan struct{})
		defer close(answer)
		c.nodes[firstHost].e.AddTopicSource("slow", 0, slowRules{answer})
		c.adopt(lostNode)
		c.wait(time.Second, heir)
		heir.expect()
		if n := c.nodes[firstHost].e.GuestStatus().Connections; n != 1 || c.nodes[lostNode].e.GuestStatus().Done {
			t.Fatalf("the host has %d wills, or the guest has not waited for it", n)
		}
		c.lose(lostNode, 0, anotherHost)
		c.lose(firstHost, 0, secondHost)
		c.adopt(firstHost)
		c.adopt(lostNode)
		c.retire(lostNode, heirNode)
		c.retire(firstHost, heirNode)
		c.wait(time.Second, heir)
		heir.expect("x")
	})
}

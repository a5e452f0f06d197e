package engine_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// groupFilter is the shared subscription of the tests in this file.
const groupFilter = "$share/g/from/p"

// newGroupScene returns a cluster whose client is the only member of a share group. The publisher is on the third node.
func newGroupScene(t *testing.T, nodes int) *moveScene {
	c := newScene(t, nodes)
	c.client, c.publishers = c.joinGroup("s", oldHome), []*movingClient{c.join("p", thirdNode)}
	return c
}

// joinGroup connects a new member of the share group to a node.
func (c *moveScene) joinGroup(id string, node int) *movingClient {
	r := c.join(id, node)
	r.subscribe(groupFilter, 2)
	c.run()
	return r
}

// asGroupMember makes the client of a moveScene use shared subscriptions.
func asGroupMember(m *testCluster) { m.share = "$share/g/" }

// forEachStrategy runs a test in a bubble once for each way to choose a member.
func forEachStrategy(t *testing.T, nodes int, test func(t *testing.T, c *moveScene)) {
	for _, strategy := range []engine.SharedStrategy{engine.SharedRandom, engine.SharedRoundRobin, engine.SharedHash, engine.SharedSticky} {
		t.Run(string(strategy), func(t *testing.T) {
			testkit.Bubble(t, func(t *testing.T) {
				c := newGroupScene(t, nodes)
				useStrategy(strategy, c.nodes...)
				test(t, c)
			})
		})
	}
}

// A move does not wait for a node that is down or slow. That node must keep a route to the group until it knows the new home.
func TestGroupKeepsRouteWhileMemberMoves(t *testing.T) {
	for name, delayRoutes := range map[string]func(c *moveScene){
		"the link is down": func(c *moveScene) { c.cut(thirdNode, newHome) },
		"the link is slow": func(c *moveScene) { c.mute[[2]int{newHome, thirdNode}] = true },
	} {
		t.Run(name, func(t *testing.T) {
			forEachStrategy(t, 3, func(t *testing.T, c *moveScene) {
				delayRoutes(c)
				c.moveTo(newHome)
				c.wait(time.Second, c.client)
				if _, stubs := c.nodes[oldHome].e.Moves(); stubs != 1 {
					t.Fatalf("%d stubs wait for the third node, want 1", stubs)
				}
				c.publish()
				c.read()
				c.client.expect("p:1")

				c.client.giveUp()
				c.publish()
				clear(c.mute)
				c.connect(thirdNode, newHome)
				c.verify()
				if groups := c.nodes[oldHome].e.Groups(); len(groups) > 0 {
					t.Errorf("the old home still has the groups %+v", groups)
				}
			})
		})
	}
}

// Neither the publisher's node nor the first home knows the current home, so a message follows both stubs.
func TestGroupKeepsRouteInChainedMove(t *testing.T) {
	forEachStrategy(t, 4, func(t *testing.T, c *moveScene) {
		c.cut(thirdNode, newHome)
		c.cut(thirdNode, nextHome)
		c.moveTo(newHome)
		c.cut(oldHome, nextHome)
		c.moveTo(nextHome)
		c.publish()
		c.read()
		c.client.expect("p:1")
		c.connect(thirdNode, newHome)
		c.connect(thirdNode, nextHome)
		c.connect(oldHome, nextHome)
		c.verify()
	})
}

// A node that knows the new home does not use the stub, so it does not depend on an old home that shuts down.
func TestGroupPrefersOfflineMemberToStub(t *testing.T) {
	forEachStrategy(t, 4, func(t *testing.T, c *moveScene) {
		c.cut(nextHome, newHome) // keeps the stub alive
		c.moveTo(newHome)
		c.client.giveUp()
		c.run()
		if groups := c.nodes[oldHome].e.Groups(); len(groups) > 0 {
			t.Errorf("the old home lists its stub in the groups %+v", groups)
		}
		c.crash(oldHome, 0)
		for range 20 {
			c.publish()
		}
		c.resume(c.client, newHome)
		c.read()
		c.client.all(c.publishers[0])
	})
}

// A member can leave its group on the new home while its stub still attracts messages.
func TestMessageForMemberThatLeftGoesToAnother(t *testing.T) {
	for name, leave := range map[string]func(c *moveScene){
		"it unsubscribes": func(c *moveScene) {
			c.client.f.say(&packet.Unsubscribe{PacketID: 1, Filters: []string{groupFilter}})
		},
		"its session ends": func(c *moveScene) {
			c.client.ask(newHome, func(p *packet.Connect) { p.CleanStart = true })
		},
	} {
		t.Run(name, func(t *testing.T) {
			forEachStrategy(t, 3, func(_ *testing.T, c *moveScene) {
				c.cut(thirdNode, newHome)
				c.moveTo(newHome)
				c.client.work()
				c.mute[[2]int{oldHome, newHome}] = true
				c.client.giveUp()
				c.mute[[2]int{newHome, oldHome}] = true // the old home must not hand the message to a connected member
				c.resume(c.client, newHome)
				c.publish()
				other := c.join("other", newHome)
				other.f.say(sub(groupFilter, 2)) // its SUBACK waits for the old home
				c.run()
				leave(c)
				c.run()
				clear(c.mute)
				c.wait(time.Second, c.client, other)
				c.client.expect()
				other.expect("p:1")
			})
		})
	}
}

// The new home knows the group only through a stub, because it cannot reach the other member's node.
func TestMessageForMemberThatLeftFollowsStub(t *testing.T) {
	forEachStrategy(t, 4, func(t *testing.T, c *moveScene) {
		c.cut(thirdNode, newHome)
		c.cut(nextHome, newHome)
		c.moveTo(newHome)
		c.client.work()
		c.client.f.say(&packet.Unsubscribe{PacketID: 1, Filters: []string{groupFilter}})
		c.run()
		c.mute[[2]int{oldHome, newHome}] = true
		c.publish()
		other := c.joinGroup("other", nextHome)
		clear(c.mute)
		c.wait(time.Second, c.client, other)
		c.client.expect()
		other.expect("p:1")
	})
}

// The session ends during its move, and a crash of the new home may lose the report of that to the stub.
func TestStubEndsWithItsSessionAtAnyCrashPoint(t *testing.T) {
	for records := range 8 {
		testkit.Bubble(t, func(t *testing.T) {
			c := newGroupScene(t, 3)
			c.cut(thirdNode, newHome) // keeps the stub alive
			c.moveTo(newHome)
			c.stalled[newHome].Store(true)
			c.client.ask(newHome, func(p *packet.Connect) { p.CleanStart = true })
			c.run()
			c.crash(newHome, records)
			c.stalled[newHome].Store(false)
			c.back(newHome)
			c.wait(time.Second)
			if _, stubs := c.nodes[oldHome].e.Moves(); stubs != 0 {
				t.Errorf("after %d records, the old home still has its stub", records)
			}
		})
	}
}

// Two stubs whose members have left the group must not pass a message back and forth forever.
func TestMessageForGroupOfStubsIsDropped(t *testing.T) {
	forEachStrategy(t, 4, func(t *testing.T, c *moveScene) {
		other := c.joinGroup("other", newHome)
		c.crash(nextHome, 0) // keeps the stubs alive
		c.moveTo(newHome)
		c.resume(other, oldHome)
		for _, r := range []*movingClient{c.client, other} {
			r.work()
			r.f.say(&packet.Unsubscribe{PacketID: 1, Filters: []string{groupFilter}})
		}
		c.run()
		c.publishers[0].publish()
		c.quiesce()
		c.wait(time.Second, c.client, other)
		c.client.expect()
		other.expect()
		if dropped := c.nodes[oldHome].e.Metrics()[engine.MessagesDropped] + c.nodes[newHome].e.Metrics()[engine.MessagesDropped]; dropped != 1 {
			t.Errorf("%d messages were counted as dropped, want 1", dropped)
		}
	})
}

// The queue of a removed node goes to the current members, even if the group had none here in between.
func TestQueueOfRemovedNodeFindsNewGroup(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newGroupScene(t, 3)
		c.mute[[2]int{thirdNode, oldHome}] = true
		p := c.publishers[0]
		p.mixed, p.next = true, 1 // a QoS 2 message that was sent may not go to another member
		c.publish()
		c.client.f.say(&packet.Unsubscribe{PacketID: 1, Filters: []string{groupFilter}})
		c.run()
		other := c.joinGroup("other", newHome)
		c.crash(oldHome, 0)
		c.nodes[thirdNode].e.DropLink(fmt.Sprint("n", oldHome))
		c.wait(time.Second, other)
		other.expect("p:2")
	})
}

// TestGroupMemberCrashPoints is TestMoveCrashPoints for a client with shared subscriptions.
func TestGroupMemberCrashPoints(t *testing.T) {
	testkit.SkipRaceInMergeCheck(t)
	crashAtEveryPoint(t, func(c *moveScene, node, records int) {
		c.restart(node, records)
		c.verify()
	}, asGroupMember)
}

// queueForFleet queues each payload for n offline sessions on the old home.
func queueForFleet(t *testing.T, n int, payloads ...string) (c *moveScene, fleet []*movingClient) {
	c = newScene(t, 3, replicated)
	for i := range n {
		r := c.join(fmt.Sprint("device", i), oldHome)
		r.subscribe("firmware", 2)
		r.giveUp()
		fleet = append(fleet, r)
	}
	for _, p := range payloads { // the engine's clock stands still, so they all have the same time
		if _, err := c.nodes[oldHome].e.Publish(&engine.Message{Topic: "firmware", Payload: []byte(p), QoS: 2}); err != nil {
			t.Fatal(err)
		}
	}
	c.run()
	return c, fleet
}

// adoptFleet begins to move offline sessions to the new home.
func (c *moveScene) adoptFleet(fleet ...*movingClient) {
	var ids []string
	for _, r := range fleet {
		ids = append(ids, r.id)
	}
	go c.nodes[newHome].e.AdoptAll(context.Background(), ids, c.nodes[oldHome].id)
	c.run()
	c.run()
}

// expectAtNewHome connects the clients to the new home, where each must get exactly these payloads.
func (c *moveScene) expectAtNewHome(fleet []*movingClient, payloads ...string) {
	c.t.Helper()
	for _, r := range fleet {
		c.resume(r, newHome)
	}
	c.wait(time.Second, fleet...)
	for _, r := range fleet {
		r.expect(payloads...)
	}
}

func TestMovedSessionsShareLargeMessages(t *testing.T) {
	const sessions, size = 20, 100_000
	testkit.Bubble(t, func(t *testing.T) {
		parts := []string{strings.Repeat("a", size/2), strings.Repeat("a", size/2-1) + "b"}
		c, fleet := queueForFleet(t, sessions, parts...)
		w := c.nodes[newHome]
		before := w.m.Staged()
		c.adoptFleet(fleet...)
		c.awaitCompletion()
		if written := w.m.Staged() - before; written < size || written > 2*size {
			t.Errorf("the new home wrote %d bytes for messages of %d bytes", written, size)
		}
		c.expectAtNewHome(fleet, parts...)
		if live := w.m.Stats().Live; live > size/4 {
			t.Errorf("%d bytes are still live after all deliveries", live)
		}
	})
}

// The copy that a later session refers to must still be in the store, whatever has happened to the first session.
func TestSharedMessageOutlivesItsFirstSession(t *testing.T) {
	image := strings.Repeat("a", 1000)
	for name, between := range map[string]func(c *moveScene, first *movingClient){
		"delivered": func(c *moveScene, first *movingClient) {
			c.stalled[newHome].Store(true) // otherwise the new home would forget the message at once
			first.work()
			if len(first.got) != 1 {
				c.t.Fatalf("the first client got %d messages", len(first.got))
			}
		},
		"compacted": func(c *moveScene, _ *movingClient) { c.nodes[newHome].m.Clean() },
	} {
		t.Run(name, func(t *testing.T) {
			testkit.Bubble(t, func(t *testing.T) {
				c, fleet := queueForFleet(t, 2, image)
				c.adoptFleet(fleet[0])
				fleet[0].ask(newHome)
				c.run()
				c.mute[[2]int{oldHome, newHome}] = true // delays the second transfer
				c.adoptFleet(fleet[1])
				if _, sessions := c.nodes[oldHome].e.Sessions(0, 0); sessions != 0 {
					t.Fatal("the second session has not moved")
				}
				between(c, fleet[0])
				clear(c.mute)
				c.run()
				c.nodes[newHome].commit()
				c.restart(newHome, 0)
				c.expectAtNewHome(fleet, image)
			})
		})
	}
}

// A shared transfer is delivered once, at whichever of its records the new home crashes.
func TestSharedTransferCrashPoints(t *testing.T) {
	image := strings.Repeat("a", 1000)
	eachPrefix(t, func(t *testing.T, records int) bool {
		c, fleet := queueForFleet(t, 3, image)
		c.intercept(func(_ string, call func() (engine.MoveResult, error)) (engine.MoveResult, error) {
			c.stalled[newHome].Store(true)
			return call()
		})
		c.adoptFleet(fleet...)
		last := c.nodes[newHome].isLastPrefix(records)
		c.restart(newHome, records)
		c.expectAtNewHome(fleet, image)
		return last
	})
}

// Releases without shared messages would take their holder for a client.
func TestShutdownForgetsSharedMessages(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c, fleet := queueForFleet(t, 2, strings.Repeat("a", 1000))
		c.adoptFleet(fleet...)
		w := c.nodes[newHome]
		testkit.Must(t, w.e.Close(t.Context()))
		w.commit()
		stored, err := w.m.Crash(0).Load()
		testkit.Must(t, err)
		for _, s := range stored.Sessions {
			if s.Expiry == 0 {
				t.Errorf("the store still has the session %s", s.ClientID)
			}
		}
	})
}

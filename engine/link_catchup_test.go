package engine_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// catchUpScene has a publisher on node 0 and a client on node 1.
type catchUpScene struct {
	*moveScene
	publisher, subscriber *wire
}

func newCatchUpScene(t *testing.T) *catchUpScene {
	c := &catchUpScene{moveScene: newScene(t, 3)}
	for _, w := range c.nodes {
		w.e.SetCatchUpWait(3 * time.Second)
	}
	c.publisher, c.subscriber = c.nodes[0].connect(packet.V5, "p", clean), c.nodes[1].connect(packet.V5, "s", clean)
	c.tick(20, 0, 1, 2)
	c.publisher.want("CONNACK 0x0 false")
	c.subscriber.want("CONNACK 0x0 false")
	return c
}

// tick advances the given nodes by n ticks.
func (c *catchUpScene) tick(n int, nodes ...int) {
	for range n {
		for _, i := range nodes {
			c.nodes[i].pass(100 * time.Millisecond)
		}
		synctest.Wait()
		c.quiesce()
	}
}

func (c *catchUpScene) isolate(node int) {
	for other := range c.nodes {
		c.mute[[2]int{node, other}], c.mute[[2]int{other, node}] = true, true
	}
}

func TestNodeCatchesUpOnRoutesBeforeItAcknowledges(t *testing.T) {
	for _, x := range []struct {
		stalled bool
		ticks   int
	}{{true, 13}, {true, 40}, {false, 13}} {
		t.Run(fmt.Sprintf("%+v", x), func(t *testing.T) {
			testkit.Bubble(t, func(t *testing.T) {
				c := newCatchUpScene(t)
				c.isolate(0)
				c.subscriber.say(sub("t/#", 1))
				if x.stalled {
					c.tick(x.ticks, 1, 2)
					w := c.nodes[0] // its input comes before its next tick
					w.skip(time.Duration(x.ticks) * 100 * time.Millisecond)
				} else {
					c.tick(x.ticks, 0, 1, 2)
				}
				c.subscriber.want("SUBACK 0x1")
				c.publisher.say(pub("t", "mqtt", 1, 1))
				var matched int
				go func() {
					matched, _ = c.nodes[0].e.PublishStored(context.Background(), &engine.Message{Topic: "t/api", QoS: 1})
				}()
				if x.ticks > 30 { // the peers have closed the links
					c.cut(0, 1)
					c.cut(0, 2)
				}
				c.tick(3, 0, 1, 2)
				c.publisher.want()

				clear(c.mute)
				if x.ticks > 30 {
					c.connect(0, 1)
					c.connect(0, 2)
				}
				c.tick(6, 0, 1, 2)
				synctest.Wait()
				c.publisher.want("PUBACK #1")
				if got := c.subscriber.all(); len(got) != 2 || matched != 1 {
					t.Errorf("the subscriber got %v, and the program's message matched %d sessions", got, matched)
				}
			})
		})
	}
}

func TestOneSilentPeerDoesNotDelayPublishers(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newCatchUpScene(t)
		c.isolate(2)
		for id := range uint16(50) {
			c.tick(1, 0, 1)
			c.publisher.say(pub("t", "", 1, id+1))
			c.publisher.want(fmt.Sprintf("PUBACK #%d 0x10", id+1))
		}
	})
}

func TestNodeThatStaysCutOffAcknowledgesAgain(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newCatchUpScene(t)
		c.isolate(0)
		c.tick(10, 0, 1, 2)
		c.publisher.say(pub("t", "", 1, 1))
		c.tick(20, 0, 1, 2)
		c.publisher.want()
		c.tick(11, 0, 1, 2)
		c.publisher.want("PUBACK #1 0x10")
		c.tick(20, 0, 1, 2)
		c.publisher.say(pub("t", "", 1, 2))
		c.publisher.want("PUBACK #2 0x10")
	})
}

const stallTimeout = 10 * time.Second

// slowCluster is a cluster whose links carry few bytes, so that a little data takes as long as a large fleet's. The test is its
// leader, and marks the nodes up and down.
type slowCluster struct {
	*moveScene
	bandwidth int // bytes for each tick and direction
	// slowDisk is a node that works but commits nothing, or nil.
	slowDisk *world

	mu      sync.Mutex
	epoch   uint64
	since   map[int]uint64 // of the members; 0 for one that is down
	cutOff  map[int]bool
	stalled map[int]bool
}

// newSlowCluster starts a cluster of the given members. The other nodes, up to size, have never run.
func newSlowCluster(t *testing.T, size int, members ...int) *slowCluster {
	c := &slowCluster{bandwidth: 1 << 20, since: map[int]uint64{}, cutOff: map[int]bool{}, stalled: map[int]bool{}}
	c.moveScene = newScene(t, size)
	for i, w := range c.nodes {
		c.crash(i, 0)
		w.m = newWorld(t).m
		w.prepare = func(e *engine.Engine) {
			e.SetCatchUpWait(3 * time.Second)
			e.FollowCluster(func() engine.ClusterView { return c.viewOf(i) }, stallTimeout)
		}
	}
	for _, i := range members {
		c.start(i)
	}
	c.awaitReady(members...)
	return c
}

func (c *slowCluster) viewOf(node int) engine.ClusterView {
	c.mu.Lock()
	defer c.mu.Unlock()
	v := engine.ClusterView{Incarnation: c.since[node], Confirmed: !c.cutOff[node], CutOff: c.cutOff[node]}
	v.UpSince = min(c.since[node], 1) // this registry publishes no wills
	for i := range c.nodes {
		if since, member := c.since[i]; member && i != node {
			id := fmt.Sprint("n", i)
			v.Peers = append(v.Peers, engine.ClusterPeer{ID: id, Name: id, Up: since != 0})
		}
	}
	return v
}

func (c *slowCluster) mark(node int, up bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.epoch++; up {
		c.since[node] = c.epoch
	} else {
		c.since[node] = 0
	}
}

// start starts a node on what its store has, and marks it up.
func (c *slowCluster) start(node int) {
	c.mark(node, true)
	c.nodes[node].crash(0)
	c.back(node)
}

func (c *slowCluster) stop(node int) {
	c.crash(node, 0)
	c.mark(node, false)
}

// tick lets time pass on the running nodes, and moves a tick's bytes over the links.
func (c *slowCluster) tick(n int) {
	for range n {
		const hops = 4
		for hop := range hops {
			for i, w := range c.nodes {
				if c.engines[i] == nil || c.stalled[i] {
					continue
				}
				if hop == 0 {
					w.pass(100 * time.Millisecond)
				}
				if w.m.Err() == nil && w != c.slowDisk {
					w.commit()
				}
				for j := range c.nodes {
					if !c.stalled[j] {
						c.carry(i, j, c.bandwidth/hops)
					}
				}
			}
			synctest.Wait()
		}
	}
}

// run is tick for tests in which goroutines poll, as those of a move do.
func (c *slowCluster) run(n int) {
	for range n {
		time.Sleep(20 * time.Millisecond)
		synctest.Wait()
		c.tick(1)
	}
}

func (c *slowCluster) setCutOff(node int, is bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.cutOff[node] = is
}

// awaitReady returns the number of ticks after which the nodes have caught up.
func (c *slowCluster) awaitReady(nodes ...int) (ticks int) {
	c.t.Helper()
	for _, i := range nodes {
		for c.tick(1); c.nodes[i].e.CheckCaughtUp() != nil; c.tick(1) {
			if ticks++; ticks > 5000 {
				c.t.Fatalf("node %d: %v", i, c.nodes[i].e.CheckCaughtUp())
			}
		}
	}
	return ticks
}

func (c *slowCluster) client(node int, v packet.Version, id string, change ...func(*packet.Connect)) *wire {
	c.t.Helper()
	p := c.nodes[node].connect(v, id, change...)
	synctest.Wait()
	c.tick(2)
	if got := p.all(); len(got) != 1 || got[0].(*packet.Connack).Code != packet.Success {
		c.t.Fatalf("%s got %v", id, got)
	}
	return p
}

// enroll gives a persistent client the filters dev/PREFIX0/cmd and so on, and retains a message for each.
func (c *slowCluster) enroll(node int, prefix string, n int) *wire {
	c.t.Helper()
	p := c.client(node, packet.V5, "fleet"+prefix)
	for i := range n {
		state := pub(fmt.Sprintf("dev/%s%d/state", prefix, i), "on", 0, 0)
		state.Retain = true
		p.say(sub(fmt.Sprintf("dev/%s%d/cmd", prefix, i), 1), state)
	}
	c.tick(5)
	if got := len(p.all()); got != n {
		c.t.Fatalf("%d of %d SUBACKs", got, n)
	}
	return p
}

// checkKnows fails unless a node has the routes and the retained messages that enroll has made.
func (c *slowCluster) checkKnows(node int, prefix string, n int, retained bool) {
	c.t.Helper()
	e := c.nodes[node].e
	for i := range n {
		name := fmt.Sprintf("dev/%s%d/", prefix, i)
		if !e.HasReceivers(name + "cmd") {
			c.t.Fatalf("node %d is ready without the route %scmd", node, name)
		}
		if retained && e.RetainedOf(name+"state") == nil {
			c.t.Fatalf("node %d is ready without the retained message %sstate", node, name)
		}
	}
}

func (c *slowCluster) hasAlarm(node int, id string) bool {
	return slices.ContainsFunc(c.nodes[node].e.Alarms().List(), func(a engine.Alarm) bool { return a.ID == id })
}

// Only the node with the lower ID starts comparisons of retained messages, so the late node is the first and then the last.
func TestNodeIsReadyOnlyWithAllRoutesAndRetainedMessages(t *testing.T) {
	testkit.SkipRaceInMergeCheck(t)
	for _, x := range []struct {
		late, a, b int
		restarts   bool
	}{{0, 1, 2, false}, {2, 0, 1, false}, {0, 1, 2, true}, {2, 0, 1, true}} {
		t.Run(fmt.Sprintf("%+v", x), func(t *testing.T) {
			testkit.Bubble(t, func(t *testing.T) {
				c := newSlowCluster(t, 3, x.a, x.b)
				if x.restarts {
					c.start(x.late)
					c.awaitReady(x.late)
					c.stop(x.late)
				}
				const devices = 300
				c.enroll(x.a, "a", devices)
				c.enroll(x.b, "b", devices)
				c.bandwidth = 800
				c.start(x.late)
				e := c.nodes[x.late].e
				c.tick(5)
				if err := e.CheckCaughtUp(); err == nil || !strings.Contains(err.Error(), fmt.Sprintf("of %d have arrived", devices)) {
					t.Errorf("the node says %v, want its progress", err)
				}
				c.nodes[x.late].connect(packet.V5, "early", clean).want("CONNACK 0x88 false")
				if _, err := e.Publish(&engine.Message{Topic: "dev/a0/cmd", QoS: 1}); err != packet.ServerUnavailable {
					t.Errorf("Publish returned %v", err)
				}
				if ticks := c.awaitReady(x.late); ticks < 150 {
					t.Fatalf("the transfer took only %d ticks, which proves nothing", ticks)
				}
				c.checkKnows(x.late, "a", devices, true)
				c.checkKnows(x.late, "b", devices, true)
				for i, w := range c.nodes {
					if history := append(w.e.Alarms().History(), w.e.Alarms().List()...); len(history) > 0 {
						t.Errorf("node %d has raised %v", i, history)
					}
				}
			})
		})
	}
}

// A full store is a reason to serve without some retained messages, but a journal that has briefly lost its quorum is not.
func TestRetainedCatchUpOutlastsALostQuorum(t *testing.T) {
	for late := range 2 { // only one end of a link starts comparisons
		testkit.Bubble(t, func(t *testing.T) {
			const devices = 300
			c := newSlowCluster(t, 2, 1-late)
			p := c.client(1-late, packet.V5, "fleet")
			for i := range devices {
				state := pub(fmt.Sprint("state/", i), "on", 0, 0)
				state.Retain = true
				p.say(state)
			}
			c.tick(5)
			c.bandwidth = 800
			c.start(late)
			w := c.nodes[late]
			for w.e.Stats().Retained.Count == 0 {
				c.tick(1)
			}
			w.m.Fail(engine.ErrNoQuorum)
			c.tick(20)
			w.m.Fail(nil)
			c.awaitReady(late)
			if got := w.e.Stats().Retained.Count; got != devices {
				t.Errorf("node %d is ready with %d of %d retained messages", late, got, devices)
			}
		})
	}
}

func TestSubscriptionOvertakesTheTransferOfAllRoutes(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newSlowCluster(t, 2, 0)
		c.enroll(0, "a", 3000)
		s := c.client(0, packet.V5, "s")
		c.bandwidth = 800
		c.start(1)
		c.nodes[1].e.DisableRetainer()
		c.tick(5)
		for _, filter := range []string{"new", "dev/a999/cmd"} { // the second is one of the last in the transfer
			s.say(sub(filter, 1))
			s.want()
			for ticks := 0; len(s.in) == 0; ticks++ {
				if c.tick(1); ticks > 15 {
					t.Fatalf("the SUBACK for %s waits for the transfer", filter)
				}
			}
			s.want("SUBACK 0x1")
			if c.nodes[1].e.CheckCaughtUp() == nil || filter == "new" && !c.nodes[1].e.HasReceivers(filter) {
				t.Fatal("the transfer has ended, or the other node lacks the route")
			}
		}
		c.awaitReady(1)
		c.checkKnows(1, "a", 3000, false)
	})
}

func TestSubackWaitsUntilNodeIsMarkedDown(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newSlowCluster(t, 3, 0, 1, 2)
		s := c.client(0, packet.V5, "s")
		c.crash(2, 0)
		s.say(sub("t", 1))
		c.tick(50)
		s.want()
		c.mark(2, false)
		c.tick(1)
		s.want("SUBACK 0x1")
	})
}

func TestSubackDoesNotWaitForNodeThatHasShutDown(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newSlowCluster(t, 3, 0, 1, 2)
		s, e := c.client(0, packet.V5, "s"), c.nodes[2].e
		if err := e.Close(context.Background()); err != nil {
			t.Fatal(err)
		}
		c.ends[[2]int{0, 2}].c.Do(func(b *engine.Batch) { c.ends[[2]int{0, 2}].c.Feed(b, c.ends[[2]int{2, 0}].take(1<<20)) })
		if _, err := e.PublishStored(context.Background(), &engine.Message{Topic: "t", QoS: 1}); err == nil {
			t.Error("the node acknowledges a message after its shutdown")
		}
		c.crash(2, 0)
		s.say(sub("t", 1))
		c.tick(2)
		s.want("SUBACK 0x1")
	})
}

func TestBrokenLinkRefusesOnlyNewSubscriptions(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newSlowCluster(t, 3, 0, 1, 2)
		old, waiting, v3 := c.client(0, packet.V5, "old"), c.client(0, packet.V5, "waiting"), c.client(0, packet.V311, "v3")
		p := c.client(1, packet.V5, "p", clean)
		old.say(sub("old", 1))
		c.tick(2)
		old.want("SUBACK 0x1")
		c.cut(0, 1)
		waiting.say(sub("waiting", 1))
		for id := range uint16(105) {
			p.say(pub("x", "", 1, id+1))
			p.want(fmt.Sprintf("PUBACK #%d 0x10", id+1))
			c.tick(1)
		}
		waiting.want("DISCONNECT 0x89")
		if !c.hasAlarm(0, "subscriptions_refused.n1") {
			t.Error("no alarm")
		}
		old.say(sub("old", 1), sub("new", 1))
		v3.say(sub("old", 1))
		c.tick(1)
		old.want("SUBACK 0x1", "SUBACK 0x83")
		v3.want("SUBACK 0x1")
		if v3.say(sub("new", 1)); !v3.closed {
			t.Error("an MQTT 3 client was not disconnected")
		}
		waiting = c.client(0, packet.V5, "waiting")
		waiting.say(sub("waiting", 1)) // the session has the subscription, but node 1 still lacks it
		c.tick(1)
		waiting.want("DISCONNECT 0x89")

		c.connect(0, 1)
		c.tick(3)
		old.say(sub("new", 1))
		c.tick(2)
		old.want("SUBACK 0x1")
		if c.hasAlarm(0, "subscriptions_refused.n1") || !c.nodes[1].e.HasReceivers("waiting") {
			t.Error("the alarm stays, or the route is missing")
		}
		if n := c.nodes[0].e.Metrics()[engine.SubscriptionsRefused]; n != 4 {
			t.Errorf("%d refusals were counted, want 4", n)
		}
	})
}

func TestStalledNodeHoldsAllMessagesUntilItHasTheRoutes(t *testing.T) {
	testkit.SkipRaceInMergeCheck(t)
	testkit.Bubble(t, func(t *testing.T) {
		c := newSlowCluster(t, 3, 0, 1, 2)
		w := c.nodes[2]
		p := c.client(2, packet.V5, "p", clean)
		dying := c.client(2, packet.V5, "dying", clean, func(m *packet.Connect) {
			m.Will = &packet.Will{Topic: "dev/a997/cmd", Payload: []byte("will"), QoS: 1}
		})
		if err := w.e.Delay(&engine.Message{Payload: []byte("delayed"), QoS: 1}, "dev/a998/cmd", w.now().Add(time.Second)); err != nil {
			t.Fatal(err)
		}
		c.stalled[2] = true
		c.cut(0, 2)
		c.mark(2, false)
		c.tick(15)
		fleet := c.enroll(0, "a", 1000)

		c.stalled[2], c.bandwidth = false, 400
		w.skip(2200 * time.Millisecond)
		p.say(pub("dev/a999/cmd", "client", 1, 1))
		dying.hangUp()
		go w.e.PublishStored(context.Background(), &engine.Message{Topic: "dev/a996/cmd", Payload: []byte("api"), QoS: 1})
		c.connect(0, 2)
		c.tick(2)
		c.mark(2, true)
		c.tick(35)
		p.want()
		c.awaitReady(2)
		c.tick(10)
		p.want("PUBACK #1")
		var got []string
		for _, m := range fleet.all() {
			got = append(got, string(m.(*packet.Publish).Payload))
		}
		if slices.Sort(got); !slices.Equal(got, []string{"api", "client", "delayed", "will"}) {
			t.Errorf("the fleet got %q", got)
		}
	})
}

func TestRestartedNodeGetsRoutesOfNodeThatIsDown(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newSlowCluster(t, 3, 0, 1, 2)
		c.stop(2)
		c.enroll(1, "a", 2500)
		c.stop(1)
		c.start(2)
		c.awaitReady(2)
		c.checkKnows(2, "a", 2500, true)
	})
}

func TestNewNodeSaysThatItNeedsNodeThatIsDown(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newSlowCluster(t, 3, 0, 1)
		c.enroll(1, "a", 1)
		c.stop(1)
		c.start(2)
		e := c.nodes[2].e
		var published error
		go func() {
			_, published = e.PublishStored(context.Background(), &engine.Message{Topic: "dev/a0/cmd", QoS: 1})
		}()
		c.tick(120)
		if err := e.CheckCaughtUp(); !errors.Is(err, engine.ErrCatchUpStalled) || !strings.Contains(err.Error(), "force-leave n1") {
			t.Errorf("the node says %v", err)
		}
		if published != packet.ServerUnavailable || !c.hasAlarm(2, "catch_up_stalled") {
			t.Errorf("the message got %v, or there is no alarm", published)
		}
		c.start(1)
		c.awaitReady(1, 2)
		if c.checkKnows(2, "a", 1, true); c.hasAlarm(2, "catch_up_stalled") {
			t.Error("the alarm stays")
		}
	})
}

func TestNodeWithoutQuorumServesAndCounts(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newSlowCluster(t, 3, 0, 1, 2)
		p := c.client(0, packet.V5, "p", clean)
		c.cut(0, 1)
		c.cut(0, 2)
		p.say(sub("t", 0))
		c.tick(20)
		p.want()
		c.setCutOff(0, true)
		c.tick(1)
		p.say(sub("u", 0), pub("x", "", 1, 1), pub("x", "", 1, 2))
		p.want("SUBACK 0x0", "SUBACK 0x0", "PUBACK #1 0x10", "PUBACK #2 0x10")
		if m := c.nodes[0].e.Metrics(); m[engine.MessagesUnconfirmed] != 2 || m[engine.SubscriptionsUnconfirmed] != 1 {
			t.Errorf("counted %d messages and %d subscriptions", m[engine.MessagesUnconfirmed], m[engine.SubscriptionsUnconfirmed])
		}
	})
}

func TestReplicatedNodeWithoutLeaseHoldsAndThenRefuses(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newSlowCluster(t, 3, 0, 1, 2)
		c.nodes[0].e.SetReplicated(true)
		p, s, local := c.client(0, packet.V5, "p", clean), c.client(0, packet.V5, "s", clean), c.client(0, packet.V5, "local", clean)
		holdFor := func(ticks int, filter string) {
			c.setCutOff(0, true)
			c.run(1)
			p.say(pub("x", "", 1, 1))
			s.say(sub(filter, 1))
			c.run(ticks)
			p.want()
			s.want()
		}
		holdFor(50, "a")
		c.setCutOff(0, false)
		c.run(5)
		p.want("PUBACK #1 0x10")
		s.want("SUBACK 0x1")

		holdFor(95, "b")
		c.run(10)
		p.want("DISCONNECT 0x9c")
		s.want("DISCONNECT 0x89")
		local.say(sub("c", 1), sub("d", 0))
		local.want("SUBACK 0x83", "SUBACK 0x0")
		local.say(pub("d", "m", 0, 0))
		if got := local.all(); len(got) != 1 || got[0].Type() != packet.TypePublish {
			t.Errorf("got %v, want the QoS 0 message", got)
		}
		if m := c.nodes[0].e.Metrics(); m[engine.MessagesUnconfirmed] != 0 || m[engine.SubscriptionsUnconfirmed] != 1 {
			t.Errorf("counted %d messages and %d subscriptions", m[engine.MessagesUnconfirmed], m[engine.SubscriptionsUnconfirmed])
		}
	})
}

// A node that has been paused is not ready, even before its next tick, until it knows whether it was marked down.
func TestThawedNodeIsNotReady(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newSlowCluster(t, 3, 0, 1, 2)
		w := c.nodes[2]
		c.setCutOff(2, true)
		w.skip(2200 * time.Millisecond)
		if w.e.CheckCaughtUp() == nil {
			t.Error("the node is ready")
		}
		c.setCutOff(2, false)
		c.awaitReady(2)
	})
}

package engine_test

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// survive loses a node of a moveScene for good, and checks the guarantees of a move after its guest has ended.
func (c *moveScene) survive(node, records int) {
	host := (node + 1) % 3
	c.lose(node, records, host)
	c.publish()
	c.adopt(node)
	c.pass(time.Second) // an uncommitted arrival asks its old home once per second
	c.leaveNode(node, host)
	c.publish()
	c.retire(node, (node+2)%3)
	c.verify()
}

// Any node may be lost at any point of a move, whose client is in the middle of QoS 2 handshakes.
func TestAdoptionAtMoveCrashPoints(t *testing.T) {
	testkit.SkipRaceInMergeCheck(t)
	crashAtEveryPoint(t, (*moveScene).survive, replicated)
}

// A node is lost at each record of incoming and outgoing QoS 2 handshakes, with its clients and on its links.
func TestAdoptionInHandshakes(t *testing.T) {
	testkit.SkipRaceInMergeCheck(t)
	for node := range 3 {
		for steps := range 6 {
			t.Run(fmt.Sprintf("node %d after %d steps", node, steps), func(t *testing.T) {
				eachPrefix(t, func(t *testing.T, records int) bool {
					c := newMoveScene(t, 3, replicated)
					c.resume(c.client, newHome)
					c.awaitCompletion()
					for i := range steps + 1 {
						if i == steps {
							c.stalled[node].Store(true)
						}
						for _, p := range c.publishers {
							p.publish()
							p.work()
						}
						c.client.work()
						if i < steps {
							c.work()
						}
					}
					c.run()
					c.client.work()
					last := c.nodes[node].isLastPrefix(records)
					c.survive(node, records)
					return last
				})
			})
		}
	}
}

// The adopter is lost while its guest hands sessions out. Both journals are then adopted by another node.
func TestAdopterIsLost(t *testing.T) {
	const lost, adopter, second = 0, 3, 4
	for name, stalled := range map[string]int{"guest has staged records": lost, "adopter has staged records": adopter} {
		t.Run(name, func(t *testing.T) {
			eachPrefix(t, func(t *testing.T, records int) bool {
				c := newMoveScene(t, 5, replicated)
				c.lose(lost, 0, adopter)
				c.adopt(lost)
				c.publish()
				c.intercept(func(_ string, call func() (engine.MoveResult, error)) (engine.MoveResult, error) {
					c.stalled[stalled].Store(true)
					return call()
				})
				go c.nodes[adopter].e.AdoptAll(context.Background(), []string{"q", "s"}, "n0")
				c.run()
				c.run()
				last := c.nodes[stalled].isLastPrefix(records)
				c.lose(lost, records, second)
				c.lose(adopter, records, second)
				c.publish()
				c.adopt(adopter)
				c.adopt(lost)
				c.pass(time.Second)
				c.leaveNode(lost, newHome)
				c.publish()
				c.retire(lost, second)
				c.retire(adopter, second)
				c.verify()
				return last
			})
		})
	}
}

// A guest hands over wills, delayed and retained messages, outboxes and disconnect events, each once.
func TestGuestHandsEverythingOver(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newScene(t, 3, replicated)
		lost, host := c.nodes[0].e, c.nodes[1].e
		var mu sync.Mutex
		var events, hooked []string
		for _, e := range []*engine.Engine{lost, host} {
			e.AddHooks("test", engine.Hooks{
				ClientDisconnected: func(c engine.ClientInfo, reason string) {
					mu.Lock()
					defer mu.Unlock()
					if e == host {
						events = append(events, c.ClientID+" "+reason)
					}
				},
				Publish: func(m *engine.Message) (bool, packet.ReasonCode) {
					mu.Lock()
					defer mu.Unlock()
					if e == host {
						hooked = append(hooked, string(m.Payload))
					}
					return false, packet.Success
				},
			})
		}
		heir := c.join("heir", 2)
		heir.subscribe("wills", 2)
		c.join("clean", 0, clean, namedWill(0))
		c.join("persistent", 0, namedWill(0))
		c.join("later", 0, namedWill(20))
		c.join("expiring", 0, namedWill(3000), func(p *packet.Connect) { p.SessionExpiry = 1 })
		c.join("plain", 0, clean)
		back, cleanBack := c.join("back", 0, namedWill(20)), c.join("clean back", 0, clean, namedWill(0))
		c.join("polite", 0, clean, namedWill(0)).f.say(&packet.Disconnect{})
		c.wait(2 * time.Second)
		for id, row := range c.books.rows {
			if row.p.Will != nil || c.books.coming[id].p.Will != nil {
				t.Errorf("the registry has the will of %s", id)
			}
		}
		c.cut(0, 1)
		c.cut(0, 2)
		for i := range 300 {
			if _, err := lost.Publish(&engine.Message{Topic: fmt.Sprint("r/", i), Payload: []byte("x"), QoS: 1, Retain: true}); err != nil {
				t.Fatal(err)
			}
		}
		if err := lost.Delay(&engine.Message{Payload: []byte("delayed"), QoS: 2}, "wills", c.nodes[0].now().Add(time.Second)); err != nil {
			t.Fatal(err)
		}
		for range 3 {
			if err := lost.Outbox("hook").Put(&engine.Message{Topic: "event", QoS: 1}, nil); err != nil {
				t.Fatal(err)
			}
		}
		c.run()

		c.lose(0, 0, 1)
		if !cleanBack.enter(2, clean) {
			t.Fatalf("clean start while the home is down: CONNACK %v", cleanBack.code)
		}
		if s := c.nodes[0].e.GuestStatus(); s.Done || s.Sessions != 4 || s.Delayed != 1 || s.Outbound != 3 || s.Connections != 7 || len(s.Waiting) != 2 {
			t.Errorf("status of the new guest: %+v", s)
		}
		c.adopt(0)
		c.wait(2*time.Second, heir) // longer than the expiry interval and the delay
		heir.expect("clean", "delayed")
		c.resume(back, 2)
		c.retire(0, 1)
		c.wait(2*time.Second, heir)
		heir.expect("clean", "delayed", "persistent", "expiring")
		c.wait(20*time.Second, heir)
		heir.expect("clean", "delayed", "persistent", "expiring", "later")

		slices.Sort(hooked)
		if !slices.Equal(hooked, []string{"clean", "delayed", "expiring", "later", "persistent"}) {
			t.Errorf("the host's hook saw %q", hooked)
		}
		want := []string{"back node_down", "clean node_down", "expiring node_down", "later node_down", "persistent node_down", "plain node_down"}
		slices.Sort(events)
		if !slices.Equal(events, want) {
			t.Errorf("events %q, want %q", events, want)
		}
		if n := host.Outbox("hook").Info().Len; n != 3 {
			t.Errorf("%d messages in the host's outbox, want 3", n)
		}
		for _, w := range c.nodes[1:] {
			w.crash(0)
			if _, n := w.e.Retained(0, 0); n != 300 {
				t.Errorf("%s has committed %d retained messages, want 300", w.id, n)
			}
		}
	})
}

// An adopted outbox is not complete while another node's link still has a message for it.
func TestAdoptedOutboxExpectsForwardedMessages(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newScene(t, 3, replicated)
		c.nodes[0].e.Outbox("bridge")
		c.nodes[1].e.Outbox("bridge").KeepAdopted(func(string, *engine.Outbox) bool { return true })
		sender := c.nodes[2].e.Outbox("bridge")
		sender.PassOn("n0")
		c.run()
		c.mute[[2]int{2, 0}] = true
		testkit.Must(t, sender.Put(&engine.Message{Topic: "t", QoS: 2}, nil))
		c.run()
		c.lose(0, 0, 1)
		c.mute[[2]int{2, 0}] = true
		c.adopt(0)
		c.wait(time.Second)
		adopted := c.nodes[0].e.Outbox("bridge")
		if n := adopted.Info().Len; n != 0 || !adopted.ExpectsMore() {
			t.Fatalf("before the message arrives: %d messages, expects more: %v", n, adopted.ExpectsMore())
		}
		clear(c.mute)
		c.wait(time.Second)
		if n := adopted.Info().Len; n != 1 || adopted.ExpectsMore() {
			t.Errorf("afterward: %d messages, expects more: %v", n, adopted.ExpectsMore())
		}
		c.cut(0, 2)
		c.wait(30 * time.Second)
		if adopted.ExpectsMore() {
			t.Error("the outbox still waits for a node that is down")
		}
	})
}

// A guest does not end before every node has committed its retained messages.
func TestGuestWaitsForRetainedMessages(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newScene(t, 3, replicated)
		c.cut(0, 2)
		if _, err := c.nodes[0].e.Publish(&engine.Message{Topic: "r", Payload: []byte("x"), QoS: 1, Retain: true}); err != nil {
			t.Fatal(err)
		}
		c.run()
		c.nodes[2].e.EnableRetainer(engine.RetainerOptions{MaxMessages: 1})
		c.nodes[2].e.Publish(&engine.Message{Topic: "$local/full", Payload: []byte("x"), Retain: true})
		c.lose(0, 0, 1)
		c.adopt(0)
		c.wait(6 * time.Second)
		g := c.nodes[0].e
		if s := g.GuestStatus(); s.Done || !slices.Equal(s.Waiting, []string{"n2"}) {
			t.Fatalf("status while a node has no room: %+v", s)
		}
		c.nodes[2].e.EnableRetainer(engine.RetainerOptions{})
		c.stalled[2].Store(true)
		for range 44 {
			for _, w := range c.nodes {
				w.pass(250 * time.Millisecond)
			}
			c.run()
		}
		if s := g.GuestStatus(); s.Done || c.nodes[2].e.RetainedOf("r") == nil {
			t.Fatalf("status before the commit: %+v; message %v", s, c.nodes[2].e.RetainedOf("r"))
		}
		c.stalled[2].Store(false)
		c.retire(0, 1)
	})
}

// A node that refuses clients may not know the cluster's subscriptions yet, so it must take nothing that it would publish.
func TestHostThatRefusesClientsTakesNothing(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newScene(t, 3, replicated)
		heir := c.join("heir", 2)
		heir.subscribe("wills", 2)
		c.join("clean", 0, clean, namedWill(0))
		c.join("persistent", 0, namedWill(0))
		if err := c.nodes[0].e.Delay(&engine.Message{Payload: []byte("delayed"), QoS: 2}, "wills", c.nodes[0].now().Add(time.Second)); err != nil {
			t.Fatal(err)
		}
		c.run()
		host := c.nodes[1].e
		host.RefuseClients(packet.ServerUnavailable)
		c.lose(0, 0, 1)
		c.adopt(0)
		c.wait(2*time.Second, heir)
		c.during(func() { host.AdoptAll(context.Background(), []string{"persistent"}, "n0") })
		c.wait(2*time.Second, heir)
		heir.expect()
		host.RefuseClients(packet.Success)
		c.retire(0, 1)
		c.wait(2*time.Second, heir)
		heir.expect("clean", "delayed", "persistent")
	})
}

// slowRules denies the client "denied" and allows all others, once its channel is closed.
type slowRules struct{ answer chan struct{} }

func (s slowRules) AskTopic(ctx context.Context, c *engine.ClientInfo, _ engine.Action, _ string) (engine.Verdict, error) {
	select {
	case <-s.answer:
	case <-ctx.Done():
		return engine.Deny, ctx.Err()
	}
	if c.ClientID == "denied" {
		return engine.Deny, nil
	}
	return engine.Allow, nil
}

func (slowRules) OnFailure() engine.Verdict { return engine.Deny }

// The will of a clean session is checked against the host's access rules, also if they have to be looked up.
func TestGuestWillsFollowHostRules(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newScene(t, 3, replicated)
		heir := c.join("heir", 2)
		heir.subscribe("wills", 2)
		c.join("allowed", 0, clean, namedWill(0))
		c.join("denied", 0, clean, namedWill(0))
		answer := make(chan struct{})
		c.nodes[1].e.AddTopicSource("slow", 0, slowRules{answer})
		c.lose(0, 0, 1)
		c.adopt(0)
		c.wait(time.Second, heir)
		if s := c.nodes[1].e.GuestStatus(); s.Connections != 2 {
			t.Errorf("status of the host during the lookup: %+v", s)
		}
		close(answer)
		c.retire(0, 1)
		c.wait(time.Second, heir)
		heir.expect("allowed")
	})
}

// Messages for a share group go to connected members on other nodes, including those that were queued for the lost node.
func TestGuestInShareGroup(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newScene(t, 3, replicated)
		gone, member, p := c.join("gone", 0), c.join("member", 1), c.join("p", 2)
		c.publishers = []*movingClient{p}
		gone.f.say(sub("$share/g/from/p", 2))
		c.run()
		c.lose(0, 0, 1)
		for range 3 { // queued for the lost node, which has the only member
			c.publish()
		}
		member.f.say(sub("$share/g/from/p", 2))
		c.run()
		c.adopt(0)
		c.run()
		for range 10 {
			c.publish()
			member.work()
		}
		c.retire(0, 1)
		c.resume(gone, 2)
		c.wait(time.Second, member, gone)
		member.got = append(member.got, gone.got...)
		if len(gone.got) > 3 {
			t.Errorf("the offline member got %q", gone.got)
		}
		var want []string
		for n := range p.next {
			want = append(want, fmt.Sprint("p:", n+1))
		}
		member.expect(want...)
	})
}

// A client whose home is down waits for the guest. If none comes, it is asked to retry and never gets an empty session.
func TestConnectWaitsForAdoption(t *testing.T) {
	for name, known := range map[string]bool{"registry knows the client": true, "registry is unsure": false} {
		t.Run(name, func(t *testing.T) {
			testkit.Bubble(t, func(t *testing.T) {
				c := newScene(t, 3, replicated)
				s := c.join("s", 0)
				c.lose(0, 0, 1)
				if !known {
					clear(c.books.rows)
					c.books.unsure = "n0"
				}
				for range 3 {
					began := time.Now()
					if s.enter(2) || s.code != packet.ServerUnavailable || time.Since(began) < 4*time.Second || time.Since(began) > 5*time.Second {
						t.Fatalf("CONNACK %v after %v, want 0x88 after 4 to 5 s", s.code, time.Since(began))
					}
					c.wait(5 * time.Second)
				}
				s.ask(2)
				time.Sleep(2 * time.Second) // on the bubble's clock
				c.adopt(0)
				s.await()
				if s.code != packet.Success || !s.present {
					t.Errorf("CONNACK %v, session present %v", s.code, s.present)
				}
				if m := c.nodes[2].e.Metrics(); m[engine.SessionsLost] != 0 || m[engine.HomeWaits] != 3 {
					t.Errorf("%d sessions lost and %d clients asked to retry, want 0 and 3", m[engine.SessionsLost], m[engine.HomeWaits])
				}
			})
		})
	}
}

// Held-back messages wait for the guest of the old home, however late it comes.
func TestReplicatedMoveKeepsOrder(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newMoveScene(t, 3, replicated)
		c.holdBack(oldHome)
		c.lose(oldHome, 0, thirdNode)
		c.wait(30*time.Second, c.client)
		c.adopt(oldHome)
		c.leaveNode(oldHome, thirdNode)
		c.retire(oldHome, thirdNode)
		c.verify()
	})
}

// A guest applies the host's queue limit, and the host counts what that drops.
func TestGuestDropsAreCounted(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newScene(t, 3, replicated)
		host := c.nodes[1].e
		z, _ := host.Zone(engine.DefaultZoneName)
		z.MaxQueueLen = 2
		if host.SetZone(engine.DefaultZoneName, z) != nil {
			t.Fatal("the zone is not valid")
		}
		c.join("s", 0).subscribe("from/p", 2)
		c.publishers = []*movingClient{c.join("p", 2)}
		c.run()
		c.lose(0, 0, 1)
		for range 5 {
			c.publish()
		}
		c.adopt(0)
		c.wait(time.Second)
		if n := host.Metrics()[engine.MessagesDropped]; n != 3 {
			t.Errorf("the host counts %d dropped messages, want 3", n)
		}
	})
}

var faultSeeds = flag.Int("fault-seeds", 20, "number of runs of TestAdoptionUnderFaults")

// Clients that publish to each other change nodes, by themselves and in background batches, over links that stall and
// break. One node is lost at some point, and its guest may crash too. QoS 2 messages arrive once and in order. Two
// more clients form a share group, which gets each message once.
func TestAdoptionUnderFaults(t *testing.T) {
	seeds := *faultSeeds
	if testing.Short() {
		seeds /= 4
	}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			testkit.Bubble(t, func(t *testing.T) { adoptionUnderFaults(t, rand.New(rand.NewPCG(uint64(seed), 34))) })
		})
	}
}

func adoptionUnderFaults(t *testing.T, r *rand.Rand) {
	const nodes, lost, host, steps = 4, 0, 1, 400
	c := newScene(t, nodes, replicated)
	var clients []*movingClient
	var ids []string
	for i := range 6 {
		x := c.join(fmt.Sprint("c", i), max(0, i-2))
		x.subscribe("from/+", 2)
		x.padding = i % 2 * 600 // moved sessions share large messages
		clients, ids = append(clients, x), append(ids, x.id)
	}
	subscribers, group := clients, []*movingClient{c.join("m0", lost), c.join("m1", lost)}
	for _, x := range group {
		x.subscribe("$share/g/from/+", 2)
		clients, ids = append(clients, x), append(ids, x.id)
	}
	c.run()
	lostAt, first := r.IntN(steps), 0 // clients connect to the nodes from first on
	for step := range steps {
		i, x := r.IntN(nodes), clients[r.IntN(len(clients))]
		j, to := (i+1+r.IntN(nodes-1))%nodes, first+r.IntN(nodes-first)
		switch k := r.IntN(100); {
		case step == lostAt || step > lostAt && k == 0:
			c.lose(lost, r.IntN(8), host)
			c.adopt(lost)
			first = 1
		case k < 15:
			if x.code == packet.Success && len(x.open) < 10 {
				x.publish()
			}
		case k < 50:
			c.carry(i, j, 1+r.IntN(2000))
		case k < 65:
			c.nodes[i].commit()
		case k < 85:
			x.work()
		case k < 90:
			c.work()
		case k < 95:
			x.ask(to)
		case k < 98:
			if to != i {
				go c.nodes[to].e.AdoptAll(context.Background(), ids, c.nodes[i].id)
			}
		case k < 99:
			c.connect(i, j)
		default:
			if r.IntN(2) == 0 {
				c.cut(i, j)
			} else {
				c.pass(engine.DefaultSubackWait + 100*time.Millisecond) // moves stop waiting for nodes that are slow to acknowledge routes
			}
		}
		time.Sleep(time.Millisecond) // on the bubble's clock; a move polls at this interval
		synctest.Wait()
	}
	for i := range nodes {
		for j := range i {
			if c.ends[[2]int{i, j}] == nil {
				c.connect(i, j)
			}
		}
	}
	for range 100 { // the calls in progress end
		time.Sleep(200 * time.Millisecond)
		c.wait(time.Millisecond)
	}
	c.retire(lost, host)
	for _, x := range clients {
		c.resume(x, 1+r.IntN(nodes-1))
	}
	c.awaitCompletion()
	for before, got := -1, 0; before < got; {
		before, got = got, 0
		c.wait(time.Second, clients...)
		for _, x := range clients {
			got += len(x.got)
		}
	}
	whole := &movingClient{m: c.testCluster, id: "the group", got: slices.Concat(group[0].got, group[1].got), anyOrder: true}
	for _, x := range append(slices.Clone(subscribers), whole) {
		for _, p := range clients {
			x.all(p)
		}
	}
	c.homes(c.at)
}

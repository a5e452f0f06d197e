package engine_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// withQueues runs a test in a cluster whose old home has offline sessions with that many messages each. The first publisher is on the
// third node. Its budget for moves is 2 MiB, and its queues stay in memory until they move.
func withQueues(t *testing.T, sessions, messages int, change func(*testCluster), test func(c *moveScene, fleet []*movingClient, ids []string)) {
	forcePaging(t, 4<<20)
	testkit.Bubble(t, func(t *testing.T) {
		c, fleet, ids := newFleet(t, sessions, change)
		c.publishers[0].publishMany(messages)
		c.run()
		test(c, fleet, ids)
	})
}

// adoptAll has the new home adopt sessions in one attempt, and returns those that are left.
func (c *moveScene) adoptAll(ids []string) (left []string) {
	c.during(func() { left = c.nodes[newHome].e.AdoptAll(context.Background(), ids, c.nodes[oldHome].id) })
	return left
}

// offer asks the old home for sessions without moving them, and returns how many it offers. A background move has no claimant.
func (c *moveScene) offer(ids []string, claimant *engine.Claimant) (offered int) {
	var rs []engine.MoveRequest
	for _, id := range ids {
		rs = append(rs, engine.MoveRequest{ClientID: id, Fence: engine.Fence{Epoch: 99}, To: c.nodes[newHome].id, Claimant: claimant})
	}
	c.during(func() {
		offers, err := c.nodes[oldHome].e.BeginMoves(context.Background(), rs)
		if err != nil {
			c.t.Errorf("offer sessions: %v", err)
		}
		for _, o := range offers {
			if o.Found {
				offered++
			}
		}
	})
	return offered
}

// fetchQueues connects the fleet to the new home, and checks that each client gets every message once and in order.
func (c *moveScene) fetchQueues(fleet []*movingClient) {
	c.t.Helper()
	total := 0
	for _, p := range c.publishers {
		total += p.next
	}
	for _, r := range fleet {
		c.resume(r, newHome)
		c.until("end of the queue", func() bool {
			r.work()
			return len(r.got) >= total
		})
		for _, p := range c.publishers {
			r.all(p)
		}
	}
}

func (c *moveScene) wantTransfersBelow(bytes int64) {
	c.t.Helper()
	e := c.nodes[oldHome].e
	if host := c.nodes[oldHome].host; host != nil {
		e = host
	}
	if s := e.TransferStats(); s.Peak == 0 || s.Peak > bytes {
		c.t.Errorf("got %+v, want a peak of up to %d bytes", s, bytes)
	}
}

func TestLongQueuesMoveAsPages(t *testing.T) {
	testkit.SkipRaceInMergeCheck(t)
	withQueues(t, 20, 200, replicated, func(c *moveScene, fleet []*movingClient, ids []string) {
		if left := c.adoptAll(ids[:10]); len(left) > 0 {
			t.Fatalf("%v have not moved", left)
		}
		if s := c.nodes[oldHome].e.Backlog().Stats(); s.PagedOut < 20*200 || s.Files != 1 {
			t.Errorf("got %+v, want all queues in one file, so that they share their messages", s)
		}
		c.fetchQueues(fleet)
		c.wantTransfersBelow(256 << 10)
	})
}

// A loan would be lost with a node that stays down, whereas a transfer waits for its return.
func TestMoveCausesNoLoanWithoutReplication(t *testing.T) {
	withQueues(t, 2, 200, withBatches, func(c *moveScene, fleet []*movingClient, _ []string) {
		c.fetchQueues(fleet)
		if s := c.nodes[oldHome].e.Backlog().Stats(); s.PagedOut > 0 {
			t.Errorf("got %+v, want no pages", s)
		}
	})
}

func TestBackgroundMovesLeaveTheBudgetToClients(t *testing.T) {
	testkit.SkipRaceInMergeCheck(t)
	withQueues(t, 60, 50, replicated, func(c *moveScene, fleet []*movingClient, ids []string) {
		old := c.nodes[oldHome].e
		n := c.offer(ids, nil)
		if s := old.TransferStats(); n == len(ids) || s.Bytes < s.Budget/2 || s.Bytes > s.Budget*6/10 {
			t.Fatalf("%d sessions were offered with %+v, want half of the budget", n, s)
		}
		if background, clients := c.offer(ids[n:], nil), c.offer(ids[n:n+5], &engine.Claimant{}); background != 0 || clients != 5 {
			t.Errorf("got %d further offers in the background and %d for clients, want 0 and 5", background, clients)
		}
		c.cut(oldHome, newHome)
		if s := old.TransferStats(); s.Bytes != 0 {
			t.Errorf("got %+v, although the new home is down", s)
		}
		c.connect(oldHome, newHome)
		c.wait(5 * time.Second)
		if s := old.TransferStats(); s.Bytes != 0 {
			t.Errorf("got %+v, although the offers were abandoned", s)
		}
		for left, round := ids, 0; len(left) > 0; round++ {
			if round == 10 {
				t.Fatalf("%v do not move", left)
			}
			left = c.adoptAll(left)
			c.run()
		}
		c.fetchQueues(fleet)
		c.wantTransfersBelow(old.TransferStats().Budget * 7 / 10)
	})
}

// The records of pages take memory too, and a whole fleet with long queues can connect at once.
func TestOnlySmallSessionsPassAFullBudget(t *testing.T) {
	testkit.SkipRaceInMergeCheck(t)
	for messages, want := range map[int]int{100: 1, 5000: 0} {
		t.Run(fmt.Sprint(messages), func(t *testing.T) {
			withQueues(t, 1, messages, replicated, func(c *moveScene, _ []*movingClient, ids []string) {
				old := c.nodes[oldHome].e
				engine.PageOutAll(old)
				engine.FillMoveBudget(old, c.nodes[newHome].id)
				if n := c.offer(ids, &engine.Claimant{}); n != want {
					t.Errorf("got %d offers of a session with %d pages, want %d", n, old.Backlog().Stats().Pages, want)
				}
			})
		})
	}
}

func TestBudgetFollowsTheMemoryForQueues(t *testing.T) {
	withQueues(t, 1, 0, replicated, func(c *moveScene, _ []*movingClient, _ []string) {
		old := c.nodes[oldHome].e
		for memory, want := range map[int64]int64{0: 16 << 20, 1 << 20: 2 << 20, 10 << 20: 5 << 20, 1 << 30: 16 << 20} {
			old.Backlog().SetMemory(memory)
			if got := old.TransferStats().Budget; got != want {
				t.Errorf("with %d bytes for queues: got a budget of %d, want %d", memory, got, want)
			}
		}
	})
}

func TestBudgetCountsARepeatedOfferOnce(t *testing.T) {
	const messages, payload = 20, 10_000
	withQueues(t, 1, 0, replicated, func(c *moveScene, _ []*movingClient, ids []string) {
		c.publishers[0].padding = payload
		c.publishers[0].publishMany(messages)
		c.run()
		old := c.nodes[oldHome].e
		for _, epoch := range []uint64{98, 99} {
			r := engine.MoveRequest{ClientID: ids[0], Fence: engine.Fence{Epoch: epoch}, To: c.nodes[newHome].id}
			c.during(func() {
				if offers, err := old.BeginMoves(context.Background(), []engine.MoveRequest{r}); err != nil || !offers[0].Found {
					c.t.Errorf("got %+v, %v, want an offer", offers, err)
				}
			})
			if s := old.TransferStats(); s.Bytes < messages*payload || s.Bytes > messages*payload*3/2 {
				c.t.Errorf("epoch %d: got %+v, want about %d bytes", epoch, s, messages*payload)
			}
		}
	})
}

func TestBudgetCountsTransfersUntilTheirDelivery(t *testing.T) {
	const messages, overhead = 20, 640
	withQueues(t, 2, messages, replicated, func(c *moveScene, fleet []*movingClient, ids []string) {
		wantBytes := func(when string, least, most int64) {
			if s := c.nodes[oldHome].e.TransferStats(); s.Bytes < least || s.Bytes > most {
				c.t.Errorf("%s: got %+v, want %d to %d bytes", when, s, least, most)
			}
		}
		c.adoptAll(ids[:1]) // the first move needs the link that is muted next
		c.run()
		c.mute[[2]int{oldHome, newHome}] = true
		c.adoptFleet(fleet[1])
		if _, sessions := c.nodes[oldHome].e.Sessions(0, 0); sessions != 1 {
			c.t.Fatalf("the old home has %d sessions, want only its publisher's", sessions)
		}
		wantBytes("after the move", messages*overhead, messages*overhead*3/2)
		c.crash(oldHome, 0)
		clear(c.mute)
		c.back(oldHome)
		wantBytes("after a restart", messages*overhead, messages*overhead*3/2)
		c.fetchQueues(fleet)
		c.run()
		wantBytes("after the delivery", 0, 0)
	})
}

func TestQueueBeyondTheBudgetMoves(t *testing.T) {
	withQueues(t, 1, 0, replicated, func(c *moveScene, fleet []*movingClient, ids []string) {
		c.nodes[oldHome].e.Backlog().SetMemory(0) // it cannot be paged
		c.publishers[0].padding = 500_000
		for range 36 {
			c.publishers[0].publishMany(1)
			c.nodes[thirdNode].pass(time.Second) // the link is congested, so the publisher is paused after each message
		}
		c.run()
		if left, s := c.adoptAll(ids), c.nodes[oldHome].e.TransferStats(); len(left) > 0 || s.Peak <= s.Budget {
			t.Errorf("%v are left with %+v, want a move that exceeds the budget", left, s)
		}
		c.fetchQueues(fleet)
	})
}

// The backlog for a node that was down would be forwarded once for each stub, if sessions left before it.
// beginBacklog has the old home, or a guest in its place, receive the beginning of a backlog with broadcasts.
func (c *moveScene) beginBacklog(isAdopted bool) {
	if isAdopted {
		c.lose(oldHome, 0, newHome)
	} else {
		c.crash(oldHome, 0)
	}
	c.publishers[0].publishMany(200)
	c.nodes[oldHome].pass(time.Second)
	backlog := [2]int{thirdNode, oldHome}
	if isAdopted {
		c.adopt(oldHome)
	} else {
		c.back(oldHome)
	}
	c.mute[backlog] = true
	c.run()
	c.mute[backlog] = false
	c.carry(thirdNode, oldHome, 2000) // its beginning
	c.mute[backlog] = true
	c.run()
}

// On a slow link, the backlog can take long.
func TestFewClientsLeaveBeforeTheBacklog(t *testing.T) {
	for isAdopted, want := range map[bool]int{true: 0, false: 15} {
		t.Run(fmt.Sprint("adopted=", isAdopted), func(t *testing.T) {
			withQueues(t, 20, 0, replicated, func(c *moveScene, _ []*movingClient, ids []string) {
				c.beginBacklog(isAdopted)
				if n := c.offer(ids, &engine.Claimant{}); n != want {
					t.Errorf("%d connecting clients may leave, want %d", n, want)
				}
			})
		})
	}
}

func TestSessionsLeaveAfterTheBacklog(t *testing.T) {
	testkit.SkipRaceInMergeCheck(t)
	for _, isAdopted := range []bool{true, false} {
		t.Run(fmt.Sprint("adopted=", isAdopted), func(t *testing.T) {
			withQueues(t, 20, 0, replicated, func(c *moveScene, fleet []*movingClient, ids []string) {
				c.beginBacklog(isAdopted)
				if left := c.adoptAll(ids); len(left) != len(ids) {
					t.Fatalf("only %v have waited for the backlog", left)
				}
				clear(c.mute)
				c.run()
				if left := c.adoptAll(ids); len(left) > 0 {
					t.Fatalf("%v have not moved after the backlog", left)
				}
				c.run()
				c.wantTransfersBelow(256 << 10)
				c.fetchQueues(fleet)
			})
		})
	}
}

// A peer whose store cannot commit the marker must not keep the clients of a lost node out.
func TestGuestDoesNotWaitForASilentPeer(t *testing.T) {
	withQueues(t, 2, 0, replicated, func(c *moveScene, _ []*movingClient, ids []string) {
		c.lose(oldHome, 0, newHome)
		c.adopt(oldHome)
		c.mute[[2]int{thirdNode, oldHome}] = true
		c.run()
		time.Sleep(2 * time.Second)
		if left := c.adoptAll(ids); len(left) > 0 {
			t.Errorf("%v have not moved", left)
		}
	})
}

// The client returns between the choice of its offline session and the request for it.
func TestBackgroundMoveLeavesAConnectedClient(t *testing.T) {
	withQueues(t, 2, 3, replicated, func(c *moveScene, fleet []*movingClient, ids []string) {
		c.resume(fleet[0], oldHome)
		if left := c.adoptAll(ids); !slices.Equal(left, ids[:1]) {
			t.Errorf("%v have stayed, want %v", left, ids[:1])
		}
		c.run()
		if fleet[0].work(); fleet[0].told != packet.Success {
			t.Errorf("the client was disconnected with %v", fleet[0].told)
		}
		c.fetchQueues(fleet)
	})
}

// BenchmarkMove is what each message costs that waits in a session, or each subscription that it has, when its client
// connects at another node.
func BenchmarkMove(b *testing.B) {
	for _, what := range []string{"messages", "subscriptions"} {
		for _, n := range []int{1000, 10_000} {
			b.Run(fmt.Sprintf("%s=%d", what, n), func(b *testing.B) {
				for b.Loop() {
					b.StopTimer()
					m := newTestCluster(b, 3)
					for _, w := range m.nodes {
						z, _ := w.e.Zone("external")
						z.MaxInflight = 0
						if err := w.e.SetZone("external", z); err != nil {
							b.Fatal(err)
						}
					}
					s, p := m.movingClient("s"), m.movingClient("p")
					if !s.enter(0) || !p.enter(2) {
						b.Fatal("clients were not let in")
					}
					messages := 1
					if what == "messages" {
						messages = n
						s.f.say(sub("from/p", 1))
					} else {
						for i := 0; i < n; i += 1000 {
							x := &packet.Subscribe{PacketID: 1}
							for k := range 1000 {
								x.Filters = append(x.Filters, packet.Subscription{Filter: fmt.Sprint("site/", i+k), QoS: 1})
							}
							x.Filters[0].Filter = "from/p"
							s.f.say(x)
						}
					}
					m.quiesce()
					s.work()
					s.giveUp()
					m.quiesce()
					for i := range messages {
						p.f.say(pub("from/p", fmt.Sprint("p:", i), 1, uint16(i+1)))
					}
					m.quiesce()
					b.StartTimer()
					if !s.enter(1) || !s.present {
						b.Fatal("the session did not move")
					}
					m.until("messages", func() bool { s.work(); return len(s.got) >= messages })
				}
				b.ReportMetric(0, "ns/op")
				b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*n), "ns/element")
			})
		}
	}
}

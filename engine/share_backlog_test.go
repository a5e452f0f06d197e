package engine_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

var allStrategies = []engine.SharedStrategy{engine.SharedRandom, engine.SharedRoundRobin, engine.SharedSticky, engine.SharedHash, engine.SharedHashTopic}

// groupScene is a cluster whose share groups have one strategy, and whose messages are ascending numbers.
type groupScene struct {
	*testCluster
	t    *testing.T
	sent int
}

func withGroups(t *testing.T, nodes int, memory int64, strategy engine.SharedStrategy, test func(c *groupScene)) {
	forcePaging(t, memory)
	testkit.Bubble(t, func(t *testing.T) {
		c := &groupScene{testCluster: newTestCluster(t, nodes), t: t}
		for _, w := range c.nodes {
			w.prepare = func(e *engine.Engine) {
				testkit.Must(t, e.SetGroupStrategies(map[string]engine.SharedStrategy{"g": strategy, "h": strategy}))
			}
			w.prepare(w.e)
		}
		test(c)
	})
}

func (c *groupScene) member(id string, node int, filter string, change ...func(*packet.Connect)) *movingClient {
	r := c.movingClient(id)
	r.enter(node, change...)
	r.subscribe(filter, 1)
	c.settle()
	return r
}

func maxPacket(n uint32) func(*packet.Connect) {
	return func(c *packet.Connect) { c.MaximumPacketSize = n }
}

func (c *groupScene) settle() {
	synctest.Wait()
	c.quiesce()
	synctest.Wait()
}

// send publishes n messages of the given size, to each of the topics in turn.
func (c *groupScene) send(node, n, size int, topics ...string) {
	for range n {
		payload := fmt.Appendf(nil, "%-*d", size, c.sent)
		_, err := c.nodes[node].e.Publish(&engine.Message{Topic: topics[c.sent%len(topics)], From: "p", Payload: payload, QoS: 1})
		testkit.Must(c.t, err)
		c.sent++
	}
	c.settle()
}

// consume lets the members work until they have received n messages together.
func (c *groupScene) consume(n int, members ...*movingClient) {
	c.t.Helper()
	for idle, got := 0, 0; got != n; idle++ {
		before := got
		got = 0
		for _, r := range members {
			r.work()
			got += len(r.got)
		}
		c.settle()
		if got != before {
			idle = 0
		} else if c.pass(100 * time.Millisecond); idle == 30 {
			c.t.Fatalf("the members got %d messages, want %d", got, n)
		}
	}
}

func (c *groupScene) wantAscending(r *movingClient) {
	c.t.Helper()
	var numbers []int
	for _, payload := range r.got {
		n, _ := strconv.Atoi(payload)
		numbers = append(numbers, n)
	}
	if !slices.IsSorted(numbers) {
		c.t.Errorf("%s got %v", r.id, numbers)
	}
}

func TestTemporaryMemberLeavesBacklogOnDisk(t *testing.T) {
	const n, window = 200, 4
	for _, strategy := range allStrategies {
		for _, order := range []string{"persistent first", "backlog first", "both connected"} {
			if order == "both connected" && strategy != engine.SharedRandom && strategy != engine.SharedRoundRobin {
				continue // the member for a key is not a matter of choice
			}
			t.Run(fmt.Sprint(strategy, ", ", order), func(t *testing.T) {
				withGroups(t, 1, 64<<20, strategy, func(c *groupScene) {
					c.member("temporary", 0, "$share/g/#", clean)
					if order == "backlog first" {
						c.send(0, n/2, 0, "t")
					}
					p := c.member("persistent", 0, "$share/g/#")
					if order != "both connected" {
						p.giveUp()
					}
					c.send(0, n-c.sent, 0, "t")
					c.crash(0, 0)
					c.back(0)
					p.enter(0)
					c.consume(n-window, p)
					c.wantAscending(p)
				})
			})
		}
	}
}

func TestTemporaryMemberTakesBacklogFromDisk(t *testing.T) {
	for _, strategy := range allStrategies {
		for _, node := range []int{0, 1} {
			t.Run(fmt.Sprint(strategy, " on node ", node), func(t *testing.T) {
				withGroups(t, 2, 16<<10, strategy, func(c *groupScene) {
					c.member("persistent", 0, "$share/g/#").giveUp()
					c.send(0, 100, 0, "t")
					v := c.member("temporary", node, "$share/g/#", clean)
					c.send(0, 100, 0, "t")
					c.pass(time.Second)
					c.settle()
					isWorkQueue := strategy == engine.SharedRandom || strategy == engine.SharedRoundRobin
					if s, _ := c.nodes[node].e.Session("temporary"); s.QueueLen > 4 && (node == 0 || isWorkQueue) {
						t.Errorf("the temporary member holds %d messages", s.QueueLen)
					}
					c.consume(200, v)
					c.wantAscending(v)
				})
			})
		}
	}
}

func TestGroupTakesBacklogFromBehindOtherMessages(t *testing.T) {
	testkit.SkipRaceInMergeCheck(t)
	for _, strategy := range []engine.SharedStrategy{engine.SharedRandom, engine.SharedHashTopic} {
		for _, restart := range []bool{false, true} {
			t.Run(fmt.Sprint(strategy, ", restart ", restart), func(t *testing.T) {
				withGroups(t, 1, 256<<10, strategy, func(c *groupScene) {
					old := c.member("old", 0, "$share/g/mail")
					old.subscribe("$share/h/pdf", 1)
					old.giveUp()
					c.send(0, 1200, 100, "mail", "pdf")
					c.nodes[0].wantOnDisk("old", 600)
					if restart {
						c.crash(0, 0)
						c.back(0)
					}
					worker := c.member("new", 0, "$share/h/pdf")
					c.send(0, 20, 100, "mail", "pdf")
					c.consume(610, worker)
					c.wantAscending(worker)
					c.crash(0, 0)
					c.back(0)
					old.enter(0)
					c.consume(610, old)
					c.wantAscending(old)
					c.wantNoPages()
				})
			})
		}
	}
}

// fullStore is a store that reports that it is full, and still commits, as one with a reserve does.
type fullStore struct {
	*store.Memory
	full atomic.Bool
}

func (s *fullStore) Err() error {
	if s.full.Load() {
		return engine.ErrStoreFull
	}
	return nil
}

func TestGroupPassesBacklogInFullStore(t *testing.T) {
	for _, strategy := range allStrategies {
		for _, memory := range []int64{0, 16 << 10} {
			t.Run(fmt.Sprint(strategy, ", memory ", memory), func(t *testing.T) {
				withGroups(t, 1, memory, strategy, func(c *groupScene) {
					w := c.nodes[0]
					_ = w.e.Close(ended()) // it has nothing to commit
					w.stopPager()
					disk := &fullStore{Memory: store.NewMemory(false)}
					w.m, w.wrapped = disk.Memory, disk
					w.boot()
					c.back(0)
					a, b := c.member("a", 0, "$share/g/#"), c.member("b", 0, "$share/g/#")
					a.giveUp()
					b.giveUp()
					c.send(0, 150, 0, "t")
					disk.full.Store(true)
					if _, err := w.e.Publish(&engine.Message{Topic: "t", QoS: 1}); err == nil {
						t.Fatal("the store is not full")
					}
					if s, _ := w.e.Session("a"); s.QueueLen > 0 {
						a = b
					}
					a.enter(0)
					c.consume(150, a)
					c.wantAscending(a)
				})
			})
		}
	}
}

func TestGroupSkipsMemberThatCannotTakeMessage(t *testing.T) {
	for _, strategy := range allStrategies {
		for _, place := range []string{"same node", "other node", "backlog", "own queue"} {
			t.Run(fmt.Sprint(strategy, ", ", place), func(t *testing.T) {
				withGroups(t, 2, 0, strategy, func(c *groupScene) {
					node := 0
					if place == "other node" {
						node = 1
					}
					var small, large *movingClient
					switch place {
					case "backlog":
						large = c.member("large", 0, "$share/g/#")
						large.giveUp()
						c.send(0, 50, 1000, "a", "b", "c")
						small = c.member("small", 0, "$share/g/#", maxPacket(512))
						large.enter(0)
					case "own queue":
						small = c.member("small", 0, "$share/g/#")
						small.giveUp()
						c.send(0, 50, 1000, "a", "b", "c")
						large = c.member("large", 0, "$share/g/#")
						large.giveUp()
						small.enter(0, maxPacket(512))
						large.enter(0)
					default:
						small, large = c.member("small", node, "$share/g/#", maxPacket(512)), c.member("large", 0, "$share/g/#")
					}
					c.send(node, 100-c.sent, 1000, "a", "b", "c")
					c.consume(100, large)

					large.enter(0, clean)
					c.settle()
					c.send(0, 1, 1000, "a")
					c.send(0, 1, 10, "a")
					c.consume(1, small)
					if n := c.nodes[node].e.Metrics()[engine.OutputTooLarge]; n != 1 {
						t.Errorf("%d messages were too large, want the one that no member could take", n)
					}
				})
			})
		}
	}
}

func TestOrderedBacklogIsPagedOut(t *testing.T) {
	withGroups(t, 1, 64<<10, engine.SharedHashTopic, func(c *groupScene) {
		r := c.member("r", 0, "$share/g/#")
		r.giveUp()
		c.send(0, 600, 500, "t")
		// The read-ahead keeps half of the budget in memory. Depending on when the last round ran, so does a tail of up to a quarter.
		c.nodes[0].wantOnDisk("r", 540)
		r.enter(0)
		c.consume(600, r)
		c.wantAscending(r)
	})
}

// Members come and go while their backlogs are in pages. The messages of each topic must still be sent in order, and once.
func TestPagedKeysKeepTheirOrder(t *testing.T) {
	testkit.SkipRaceInMergeCheck(t)
	topics := strings.Fields("t/a t/b t/c t/d t/e t/f t/g")
	for seed := range uint64(12) {
		strategy, memory := []engine.SharedStrategy{engine.SharedHashTopic, engine.SharedHashTopic, engine.SharedSticky}[seed%3], []int64{8 << 10, 256 << 10}[seed%2]
		withGroups(t, 1, memory, strategy, func(c *groupScene) {
			random := rand.New(rand.NewPCG(seed, 66))
			var members []*movingClient
			online := map[*movingClient]bool{}
			earlier, latest, seen := map[string]int{}, map[string]int{}, map[int]bool{}
			for _, id := range []string{"a", "b", "c", "d"} {
				r := c.member(id, 0, "$share/g/#")
				r.giveUp()
				r.observe = func(p packet.Packet) {
					if m, ok := p.(*packet.Publish); ok && !m.Dup {
						n, _ := strconv.Atoi(strings.TrimSpace(string(m.Payload)))
						if name := string(m.Topic); seen[n] || n < earlier[name] {
							t.Errorf("seed %d: %s got message %d of %s after %d", seed, id, n, name, earlier[name])
						} else {
							seen[n], latest[name] = true, max(latest[name], n)
						}
					}
				}
				members = append(members, r)
			}
			// The messages that arrive in one round have no known order across members.
			round := func() {
				c.settle()
				var arrived [][]byte
				for _, r := range members {
					arrived, r.f.in = append(arrived, r.f.in), nil
				}
				for i, r := range members {
					r.f.mu.Lock()
					later := r.f.in
					r.f.in = arrived[i]
					r.f.mu.Unlock()
					r.work()
					r.f.mu.Lock()
					r.f.in = append(later, r.f.in...)
					r.f.mu.Unlock()
					synctest.Wait()
				}
				maps.Copy(earlier, latest)
			}
			c.send(0, 400, 40, topics...)
			for range 25 {
				switch r := members[random.IntN(len(members))]; {
				case random.IntN(3) == 0:
					c.send(0, random.IntN(40), 40, topics...)
				case online[r]:
					online[r] = false
					r.giveUp()
				default:
					online[r] = true
					r.ask(0)
					c.send(0, 5, 40, topics...)
				}
				round()
			}
			for _, r := range members {
				if !online[r] {
					r.ask(0)
				}
			}
			for n := 0; len(seen) < c.sent; n++ {
				if n == 1000 {
					t.Fatalf("seed %d: got %d of %d messages", seed, len(seen), c.sent)
				}
				round()
			}
		})
	}
}

// A member has its connection a moment before its group learns of that. A message in between must not overtake the backlog.
func TestBacklogPrecedesMessageDuringConnect(t *testing.T) {
	for _, strategy := range []engine.SharedStrategy{engine.SharedSticky, engine.SharedHash, engine.SharedHashTopic} {
		t.Run(string(strategy), func(t *testing.T) {
			withGroups(t, 1, 0, strategy, func(c *groupScene) {
				const backlog, window = 20, 4
				first := c.member("first", 0, "$share/g/#")
				first.giveUp()
				c.send(0, backlog, 0, "t")
				c.member("second", 0, "$share/g/#").giveUp() // it takes the backlog, and keeps a window of it
				c.books.overtake.Store(new(func() {
					if _, err := c.nodes[0].e.Publish(&engine.Message{Topic: "t", From: "p", Payload: fmt.Append(nil, backlog), QoS: 1}); err != nil {
						c.t.Error(err)
					}
				}))
				first.enter(0)
				c.consume(backlog-window+1, first)
				c.wantAscending(first)
			})
		})
	}
}

// wantEach lets the last member work until the members have got all messages, and checks how many they have got twice.
func (c *groupScene) wantEach(mayRepeat int, members ...*movingClient) {
	c.t.Helper()
	last := members[len(members)-1]
	for idle := 0; idle < 10; idle++ {
		before := len(last.got)
		last.work()
		if c.settle(); len(last.got) > before {
			idle = 0
		} else {
			c.pass(100 * time.Millisecond)
		}
	}
	var all []string
	for _, r := range members {
		all = append(all, r.got...)
	}
	if n := len(slices.Compact(slices.Sorted(slices.Values(all)))); n != c.sent || len(all)-n > mayRepeat {
		c.t.Errorf("the members got %d of %d messages, and %d repetitions: %v", n, c.sent, len(all)-n, all)
	}
}

// withSlowTemporaryMember gives a group 200 messages, a persistent member on node 0, and a temporary one that has received a few and
// acknowledges no more.
func withSlowTemporaryMember(t *testing.T, test func(c *groupScene, persistent, temporary *movingClient)) {
	topics := strings.Fields("a b c d e f g h")
	for _, strategy := range allStrategies {
		for _, x := range []struct {
			name            string
			node, publisher int
			memory          int64
			connected       bool
		}{
			{"other node", 1, 0, 64 << 20, false},
			{"pages", 1, 0, 16 << 10, false},
			{"published on its node", 1, 1, 64 << 20, false},
			{"both connected", 1, 1, 64 << 20, true},
			{"both connected to one node", 0, 0, 64 << 20, true},
		} {
			t.Run(fmt.Sprint(strategy, ", ", x.name), func(t *testing.T) {
				withGroups(t, 2, x.memory, strategy, func(c *groupScene) {
					p := c.member("persistent", 0, "$share/g/#")
					if !x.connected {
						p.giveUp()
					}
					c.send(0, 100, 0, topics...)
					v := c.member("temporary", x.node, "$share/g/#", clean)
					for range 5 {
						v.work()
						c.pass(100 * time.Millisecond)
						c.settle()
					}
					c.send(x.publisher, 100, 0, topics...)
					v.f.mu.Lock()
					unread := v.f.in
					v.f.in = nil
					v.f.mu.Unlock()
					for len(unread) > 0 {
						h, n, err := packet.ParseHeader(packet.V5, unread)
						testkit.Must(c.t, err)
						var m packet.Publish
						testkit.Must(c.t, m.Decode(packet.V5, h.Flags, unread[n:n+h.Remaining]))
						v.got, unread = append(v.got, string(m.Payload)), unread[n+h.Remaining:]
					}
					test(c, p, v)
				})
			})
		}
	}
}

func (r *movingClient) node() int {
	return slices.IndexFunc(r.m.nodes, func(w *world) bool { return w.e == r.of })
}

func TestTemporaryMembersQueueSurvivesCrash(t *testing.T) {
	testkit.SkipRaceInMergeCheck(t)
	withSlowTemporaryMember(t, func(c *groupScene, p, v *movingClient) {
		node := v.node()
		p.giveUp()
		c.crash(node, 0)
		synctest.Wait() // a crash may repeat the page that is being handed on in the background
		testkit.Must(c.t, c.nodes[node].m.CommitAll())
		c.crash(node, 0)
		c.back(node)
		if _, exists := c.nodes[node].e.Session("temporary"); exists {
			c.t.Error("the temporary session has been restored")
		}
		p.enter(0)
		c.wantEach(4, v, p)
	})
}

func TestBackupHasTemporaryMembersQueue(t *testing.T) {
	testkit.SkipRaceInMergeCheck(t)
	withSlowTemporaryMember(t, func(c *groupScene, _, v *movingClient) {
		restored, counts := restoreOn(c.t, 0, snapshots(c.t, c.holdAll(c.t)...))
		if counts.Sessions != 1 {
			c.t.Errorf("%d sessions were restored, want only the persistent one", counts.Sessions)
		}
		c.testCluster = restored
		c.wantEach(4, v, restored.resume("persistent"))
	})
}

// The messages that a temporary member leaves behind must not be unacknowledged on a link when its node stops.
func TestShutdownDoesNotRepeatTemporaryMembersQueue(t *testing.T) {
	testkit.SkipRaceInMergeCheck(t)
	withSlowTemporaryMember(t, func(c *groupScene, p, v *movingClient) {
		node, done := v.node(), make(chan error, 1)
		e, other := c.nodes[node].e, c.nodes[1-node].e
		before := other.Metrics()[engine.MessagesForward]
		go func() {
			_, next, err := e.DisconnectForShutdown(c.t.Context(), "")
			for next != "" && err == nil {
				_, next, err = e.DisconnectForShutdown(c.t.Context(), next)
			}
			done <- err
		}()
		synctest.Wait()
		c.until("end of the handover", func() bool { return len(done) > 0 })
		testkit.Must(c.t, <-done)
		c.carry(node, 1-node, 1<<20)
		if n := other.Metrics()[engine.MessagesForward] - before; n > 0 {
			c.t.Errorf("%d messages were sent back to the node that is stopping", n)
		}
		c.cut(0, 1)
		c.settle()
		c.crash(node, 0)
		c.back(node)
		p.enter(0)
		c.wantEach(4, v, p)
	})
}

func TestGuestPassesTemporaryMembersQueue(t *testing.T) {
	for _, memory := range []int64{0, 16 << 10} {
		forcePaging(t, memory)
		testkit.Bubble(t, func(t *testing.T) {
			m := newScene(t, 2, replicated)
			useStrategy(engine.SharedHashTopic, m.nodes...)
			c := &groupScene{testCluster: m.testCluster, t: t}
			p := c.member("persistent", 0, "$share/g/#")
			p.giveUp()
			v := c.member("temporary", 1, "$share/g/#", clean)
			c.send(0, 200, 0, "t")
			v.work()
			m.lose(1, 0, 0)
			m.adopt(1)
			m.retire(1, 0)
			p.enter(0)
			c.wantEach(4, v, p)
		})
	}
}

func TestCrashDoesNotRepeatTemporaryMembersQoS2Messages(t *testing.T) {
	withGroups(t, 2, 0, engine.SharedSticky, func(c *groupScene) {
		p, v := c.member("persistent", 0, "$share/g/#"), c.member("temporary", 1, "$share/g/#", clean)
		for _, r := range []*movingClient{p, v} {
			r.f.say(sub("$share/g/#", 2))
			c.settle()
		}
		p.giveUp()
		publisher := c.movingClient("p")
		publisher.enter(0)
		publisher.publishAcknowledged(50)
		for range 6 {
			c.settle()
			v.work()
		}
		c.crash(1, 0)
		c.back(1)
		p.enter(0)
		for range 50 {
			c.settle()
			p.work()
		}
		all := slices.Sorted(slices.Values(slices.Concat(v.got, p.got)))
		if n := len(all); len(p.got) == 0 || n < 50-4 || len(slices.Compact(all)) != n {
			t.Errorf("the members got %v and %v, want no repetition and at most one window missing", v.got, p.got)
		}
	})
}

func TestSmallMemberGetsMessagesBetweenLargerOnes(t *testing.T) {
	testkit.SkipRaceInMergeCheck(t)
	for _, memory := range []int64{0, 64 << 10} {
		withGroups(t, 1, memory, engine.SharedRandom, func(c *groupScene) {
			send := func(pairs int) {
				for range pairs {
					for _, size := range []int{600, 0} {
						_, err := c.nodes[0].e.Publish(&engine.Message{Topic: "t", Payload: fmt.Appendf(nil, "%-*d", size, c.sent), QoS: 1})
						testkit.Must(t, err)
						c.sent++
					}
				}
				c.settle()
			}
			large := c.member("large", 0, "$share/g/#")
			large.giveUp()
			send(1200)
			a, b := c.member("a", 0, "$share/g/#", clean, maxPacket(200)), c.member("b", 0, "$share/g/#", maxPacket(300))
			c.consume(1200, a, b)
			send(10)
			c.consume(1210, a, b)
			large.enter(0)
			c.consume(1210, large)
			for _, r := range []*movingClient{a, b, large} {
				c.wantAscending(r)
			}
		})
	}
}

func TestUnsubscribedMemberPassesItsQueue(t *testing.T) {
	for _, strategy := range allStrategies {
		for _, memory := range []int64{0, 16 << 10} {
			t.Run(fmt.Sprint(strategy, ", memory ", memory), func(t *testing.T) {
				withGroups(t, 1, memory, strategy, func(c *groupScene) {
					a := c.member("a", 0, "$share/g/#")
					c.send(0, 100, 0, "t")
					b := c.member("b", 0, "$share/g/#")
					a.f.say(&packet.Unsubscribe{PacketID: 9, Filters: []string{"$share/g/#"}})
					c.send(0, 10, 0, "t")
					c.consume(110-4, b)
					if isWorkQueue := strategy == engine.SharedRandom || strategy == engine.SharedRoundRobin; memory == 0 || !isWorkQueue {
						c.wantAscending(b)
					}
				})
			})
		}
	}
}

func TestLocalStrategy(t *testing.T) {
	withGroups(t, 2, 64<<20, engine.SharedLocal, func(c *groupScene) {
		const n, window = 20, 4
		near, far := c.member("near", 0, "$share/g/#"), c.member("far", 1, "$share/g/#")
		for i := range n {
			c.send(0, 1, 0, "t")
			c.consume(i+1, near)
		}
		c.send(0, n, 0, "t") // the near member is slow
		c.consume(n-window, far)
		c.consume(n+window, near)
		near.giveUp()
		c.send(0, window, 0, "t")
		c.consume(n, far)
	})
}

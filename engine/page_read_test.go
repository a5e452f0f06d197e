package engine_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// offlineFleet returns clients that have subscribed to p on node 0 and disconnected.
func (m *testCluster) offlineFleet(size int) (fleet []*movingClient) {
	for i := range size {
		r := m.movingClient(fmt.Sprint("r", i))
		r.enter(0)
		r.subscribe("from/p", 2)
		r.giveUp()
		fleet = append(fleet, r)
	}
	return fleet
}

// fetchAll has r connect to a node, receive everything from p and disconnect.
func (r *movingClient) fetchAll(node int, p *movingClient) {
	r.m.t.Helper()
	for !r.enter(node) {
		r.m.pass(time.Second)
	}
	r.m.until("end of the queue", func() bool {
		r.work()
		r.m.pass(10 * time.Millisecond)
		return len(r.got) >= p.next && r.isDrained()
	})
	r.all(p)
	r.giveUp()
}

func TestBroadcastOfAnySizeStaysShared(t *testing.T) {
	testkit.SkipRaceInMergeCheck(t)
	const queues, messages = 24, 16
	moveAll := func(m *testCluster, fleet []*movingClient) {
		for _, r := range fleet {
			go m.nodes[1].e.AdoptAll(context.Background(), []string{r.id}, "n0")
		}
		m.until("the moves", func() bool { return m.nodes[0].e.Contents().Sessions == 2 })
		m.atRest()
	}
	// Each case returns the node that has the queues afterward.
	for name, fill := range map[string]func(m *testCluster, p *movingClient, fleet []*movingClient) int{
		"burst": func(_ *testCluster, p *movingClient, _ []*movingClient) int {
			p.publishMany(messages)
			return 0
		},
		"merged": func(m *testCluster, p *movingClient, _ []*movingClient) int {
			for range messages {
				p.publishMany(1)
				engine.PageOutAll(m.nodes[0].e)
				m.pass(time.Second)
			}
			return 0
		},
		"restarted": func(m *testCluster, p *movingClient, _ []*movingClient) int {
			p.publishMany(messages)
			m.crash(0, 0)
			m.back(0)
			return 0
		},
		"moved in memory": func(m *testCluster, p *movingClient, fleet []*movingClient) int {
			p.publishMany(messages)
			moveAll(m, fleet)
			return 1
		},
		"moved in pages": func(m *testCluster, p *movingClient, fleet []*movingClient) int {
			p.publishMany(messages)
			engine.PageOutAll(m.nodes[0].e)
			moveAll(m, fleet)
			return 1
		},
	} {
		for _, size := range []int{0, 150, 3000} {
			t.Run(fmt.Sprint(name, "/", size), func(t *testing.T) {
				paged(t, 2, 64<<20, "unused", func(t *testing.T, m *testCluster, _, p *movingClient) {
					fleet := m.offlineFleet(queues)
					p.padding = size
					node := fill(m, p, fleet)
					engine.PageOutAll(m.nodes[node].e)
					m.nodes[node].wantOnDisk("r7", messages)
					most := int64(messages * (size + 50 + 14*queues))
					if s := m.nodes[node].e.Backlog().Stats(); s.Borrowed > 0 || s.LiveBytes > most {
						t.Errorf("got %+v, want at most %d live bytes", s, most)
					}
					fleet[7].fetchAll(node, p)
				})
			})
		}
	}
}

// The record of each page stays in memory, so an update for a fleet must not need a page for every message or two.
func TestLargeBroadcastNeedsFewPages(t *testing.T) {
	const queues, messages = 24, 32
	for _, perRound := range []int{messages, 2} {
		t.Run(fmt.Sprint(perRound, " in each round"), func(t *testing.T) {
			paged(t, 2, 16<<20, "unused", func(t *testing.T, m *testCluster, _, p *movingClient) {
				fleet := m.offlineFleet(queues)
				p.padding = 15_000 // an ordinary page has at most four, so a queue would need 8 to 16 pages
				for range messages / perRound {
					p.publishMany(perRound)
					engine.PageOutAll(m.nodes[0].e)
				}
				m.nodes[0].wantOnDisk("r7", messages)
				if got, most := m.nodes[0].e.Backlog().Stats().Pages, 7*queues; got > most {
					t.Errorf("got %d pages, want at most %d", got, most)
				}
				fleet[7].fetchAll(0, p)
				fleet[8].fetchAll(1, p)
			})
		})
	}
}

// The clients return one at a time, so no session has the message when the next one loads it.
func TestReturningClientsStageBroadcastOnce(t *testing.T) {
	const messages = 20
	for node, name := range []string{"own pages", "borrowed pages"} {
		for _, size := range []int{400, 40_000} {
			t.Run(fmt.Sprint(name, "/", size), func(t *testing.T) {
				paged(t, 2, 64<<20, "unused", func(t *testing.T, m *testCluster, _, p *movingClient) {
					fleet := m.offlineFleet(5)
					p.padding = size
					p.publishMany(messages)
					engine.PageOutAll(m.nodes[0].e)
					w := m.nodes[node]
					for i, r := range fleet {
						before := w.m.Staged()
						r.fetchAll(node, p)
						if staged := w.m.Staged() - before; i >= 2 && staged > messages*200 {
							t.Errorf("client %d has staged %d bytes", i, staged)
						}
						for range 3 {
							m.pass(time.Second)
						}
					}
					m.wantNoPages()
					m.until("the release of the loaded messages", func() bool {
						m.pass(time.Second)
						return engine.LoadedBytes(w.e) == 0
					})
				})
			})
		}
	}
}

func TestLoadedMessagesAreBounded(t *testing.T) {
	const memory = 256 << 10
	paged(t, 1, memory, "unused", func(t *testing.T, m *testCluster, _, p *movingClient) {
		fleet := m.offlineFleet(3)
		p.padding = 4000
		p.publishMany(200)
		fleet[1].fetchAll(0, p)
		m.pass(3 * time.Second)
		if n := engine.LoadedBytes(m.nodes[0].e); n == 0 || n > memory/4 {
			t.Errorf("%d bytes of messages are remembered, want 1 to %d", n, memory/4)
		}
	})
}

// A session that has just arrived refers to a message that is older than all its own records.
func TestRewriteKeepsSharedLoadedMessage(t *testing.T) {
	paged(t, 2, 64<<20, "unused", func(t *testing.T, m *testCluster, _, p *movingClient) {
		fleet := m.offlineFleet(2)
		p.padding = 50_000
		p.publishMany(1)
		engine.PageOutAll(m.nodes[0].e)
		w := m.nodes[1]
		fleet[0].fetchAll(1, p)
		old := w.m.Staged()
		fleet[1].ask(1) // it acknowledges nothing
		m.until("the load", func() bool { return w.e.Backlog().Stats().PagedIn == 2 })
		loaded := w.m.Staged()
		engine.RewriteJournal(w.e, old)
		if rewritten := w.m.Staged() - loaded; int(loaded-old) > p.padding || int(rewritten) < p.padding {
			t.Errorf("the load has staged %d bytes and the rewrite %d; want the message only in the rewrite", loaded-old, rewritten)
		}
	})
}

func TestPagedBroadcastUnderFaults(t *testing.T) {
	seeds := uint64(6)
	if testing.Short() {
		seeds = 2
	}
	for seed := range seeds {
		nodes := 1 + int(seed%2)
		paged(t, nodes, []int64{16 << 10, 256 << 10, 64 << 20}[seed%3], "unused", func(t *testing.T, m *testCluster, _, p *movingClient) {
			random := rand.New(rand.NewPCG(seed, 1))
			fleet := m.offlineFleet(6)
			p.mixed = true
			p.padding = int(seed%6) * 200
			p.publishMany(120)
			engine.PageOutAll(m.nodes[0].e)
			for range 80 {
				r := fleet[random.IntN(len(fleet))]
				switch node := random.IntN(nodes); random.IntN(8) {
				case 0:
					m.crash(node, random.IntN(20))
					m.back(node)
				case 1:
					m.nodes[node].m.Clean()
				case 2:
					m.pass(time.Second)
				case 3:
					engine.PageOutAll(m.nodes[node].e)
				default:
					r.try(node)
					for i := random.IntN(3); i > 0 && r.f != nil; i-- {
						m.work()
						r.work()
					}
				}
			}
			for _, r := range fleet {
				r.fetchAll(nodes-1, p)
			}
			m.wantNoPages()
		})
	}
}

func TestCompactionKeepsBroadcastShared(t *testing.T) {
	const queues, messages, size = 24, 16, 150
	paged(t, 1, 64<<20, "from/other", func(t *testing.T, m *testCluster, s, p *movingClient) {
		e := m.nodes[0].e
		fleet := m.offlineFleet(queues)
		other := m.movingClient("other")
		other.enter(0)
		other.padding = 50_000
		other.publishMany(10)
		p.padding = size
		p.publishMany(messages)
		engine.PageOutAll(e)
		e.Backlog().SetMemory(64 << 10) // smaller files tolerate less garbage
		s.fetchAll(0, other)
		m.until("compaction", func() bool {
			m.pass(time.Second)
			return e.Backlog().Stats().FileBytes <= messages*(size+50+14*queues)
		})
		fleet[7].fetchAll(0, p)
	})
}

// The messages have the same time, topic and payload, and two of them are identical.
func TestSimilarMessagesStayDistinct(t *testing.T) {
	paged(t, 1, 64<<20, "unused", func(t *testing.T, m *testCluster, _, _ *movingClient) {
		fleet := m.offlineFleet(4)
		var want []string
		for _, value := range []string{"a", "b", "a"} {
			for _, expiry := range []uint32{100, 101} {
				x := &engine.Message{
					Topic: "from/p", Payload: make([]byte, 1000), QoS: 2, HasExpiry: true, Expiry: expiry, Properties: packet.Properties{}.AddUser("k", value),
				}
				_, err := m.nodes[0].e.Publish(x)
				testkit.Must(t, err)
				want = append(want, fmt.Sprintf("%d %q", expiry, x.Properties))
			}
		}
		m.quiesce()
		engine.PageOutAll(m.nodes[0].e)
		for _, r := range fleet {
			m.nodes[0].wantOnDisk(r.id, len(want))
			var got []string
			r.observe = func(p packet.Packet) {
				if x, ok := p.(*packet.Publish); ok {
					got = append(got, fmt.Sprintf("%d %q", x.Expiry, []byte(x.Properties)))
				}
			}
			r.enter(0)
			m.until("the messages", func() bool {
				r.work()
				return len(got) >= len(want)
			})
			if !slices.Equal(got, want) {
				t.Errorf("%s got %s, want %s", r.id, got, want)
			}
		}
	})
}

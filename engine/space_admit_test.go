package engine_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// The listeners of the two tenants, and their topics.
const ofAcme, ofBolt, acmeTopics, boltTopics = "acme:", "bolt:", "$tenant/acme/", "$tenant/bolt/"

// limitAcme gives acme the quotas of d on all nodes. bolt has none.
func (c *spaceScene) limitAcme(d engine.Tenant) {
	d.Name = "acme"
	c.tenants = []engine.Tenant{d, {Name: "bolt"}}
	for _, w := range c.nodes {
		testkit.Must(c.t, w.e.SetTenants(c.tenants))
	}
	c.settle()
}

// outlastReports lets so much time pass that all nodes have confirmed each other's usage.
func (c *spaceScene) outlastReports() {
	for range 6 {
		c.settle()
	}
}

// login connects r as a client of acme, and returns its reason code.
func (c *spaceScene) login(r *movingClient, node int, change ...func(*packet.Connect)) packet.ReasonCode {
	w := c.nodes[node]
	usual := w.l
	w.l, c.at[r] = c.listeners[node][ofAcme], node
	defer func() { w.l = usual }()
	r.enter(node, change...)
	return r.code
}

func (c *spaceScene) storedByAcme() (bytes int64) {
	for _, w := range c.nodes {
		bytes += w.e.TenantUsage("acme")[0].StorageBytes
	}
	return bytes
}

func TestMoveKeepsATenantsRoom(t *testing.T) {
	for name, d := range map[string]engine.Tenant{"node": {MaxStorage: 300_000}, "cluster": {MaxStorage: 900_000, ClusterScope: true}} {
		t.Run(name, func(t *testing.T) {
			inSpaceScene(t, 3, func(t *testing.T, c *spaceScene) {
				c.limitAcme(d)
				var devices []*movingClient
				for i := range 3 {
					devices = append(devices, c.offlineSubscriber(fmt.Sprint(i), ofAcme, i, fmt.Sprint(i)))
					c.flood(i, fmt.Sprint(acmeTopics, i), 200_000)
				}
				testkit.Must(t, c.takeOver(0, "acme:1", 1))
				if code := c.login(devices[2], 0); code != packet.Success {
					t.Fatal(code)
				}
				devices[2].giveUp()
				c.outlastReports()
				c.flood(1, acmeTopics+"0", 50_000)
				c.outlastReports()
				c.restart(0)
				c.outlastReports()
				c.flood(1, acmeTopics+"0", 50_000)
				c.outlastReports()
				if got := []int{c.queued(0, "acme:0"), c.queued(0, "acme:1"), c.queued(0, "acme:2") + len(devices[2].got)}; !slices.Equal(got, []int{150, 100, 100}) {
					t.Errorf("got queues of %v messages", got)
				}
			})
		})
	}
}

// For a while, the new home remembers the messages of a move, in case other sessions bring them too.
func TestMovedQueueKeepsItsSize(t *testing.T) {
	inSpaceScene(t, 2, func(t *testing.T, c *spaceScene) {
		c.limitAcme(engine.Tenant{MaxStorage: 300_000})
		for i, w := range c.nodes {
			w.e.Backlog().SetMemory(0)
			c.offlineSubscriber(fmt.Sprint(i), ofAcme, i, fmt.Sprint(i))
			c.flood(i, fmt.Sprint(acmeTopics, i), 250_000)
		}
		c.settle()
		before := c.storedByAcme()
		testkit.Must(t, c.takeOver(0, "acme:1", 1))
		for range 6 {
			if c.outlastReports(); c.storedByAcme() < before*19/20 || c.dropped() > 0 {
				t.Fatalf("got %d of %d bytes, and %d dropped messages", c.storedByAcme(), before, c.dropped())
			}
		}
	})
}

func TestRejectionForAnotherNodeIsCounted(t *testing.T) {
	inSpaceScene(t, 2, func(t *testing.T, c *spaceScene) {
		c.limitAcme(engine.Tenant{MaxStorage: 100_000, WhenFull: engine.WhenFullRefuse})
		c.offlineSubscriber("device", ofAcme, 1, "t")
		accepted := len(c.flood(0, acmeTopics+"t", 400_000))
		if rejected := c.nodes[0].e.TenantUsage("acme")[0].Rejected; rejected == 0 || rejected != int64(200-accepted) {
			t.Errorf("%d of 200 messages were accepted, and %d count as rejected", accepted, rejected)
		}
	})
}

func TestMovesDoNotEvadeTheStorageQuota(t *testing.T) {
	inSpaceScene(t, 2, func(t *testing.T, c *spaceScene) {
		c.limitAcme(engine.Tenant{MaxStorage: 200_000, WhenFull: engine.WhenFullRefuse})
		for i := range 6 {
			r := c.movingClient(fmt.Sprint(i))
			if c.login(r, 0) == packet.Success {
				r.f.say(sub(r.id, 1))
				c.step()
				r.giveUp()
				c.flood(0, acmeTopics+r.id, 200_000)
				testkit.Must(t, c.takeOver(1, "acme:"+r.id, 0))
			}
		}
		if c.settle(); c.storedByAcme() < 300_000 || c.storedByAcme() > 490_000 || c.dropped() > 0 {
			t.Errorf("two nodes hold %d bytes, and have dropped %d messages", c.storedByAcme(), c.dropped())
		}
	})
}

func TestMoveDuringAFloodDoesNotRaiseTheQuota(t *testing.T) {
	inSpaceScene(t, 3, func(t *testing.T, c *spaceScene) {
		c.limitAcme(engine.Tenant{MaxStorage: 300_000, ClusterScope: true})
		outlastMoves := func() {
			for range 4 {
				c.outlastReports()
			}
		}
		c.offlineSubscriber("resident", ofAcme, 0, "t/0")
		c.offlineSubscriber("roaming", ofAcme, 1, "t/1")
		outlastMoves()
		c.flood(0, acmeTopics+"t/0", 250_000)
		c.flood(1, acmeTopics+"t/1", 250_000)
		testkit.Must(t, c.takeOver(2, "acme:roaming", 1))
		if c.outlastReports(); c.storedByAcme() < 500_000 {
			t.Fatalf("only %d bytes are left just after the move", c.storedByAcme())
		}
		if outlastMoves(); c.storedByAcme() < 250_000 || c.storedByAcme() > 330_000 {
			t.Errorf("got %d bytes with a quota of 300000", c.storedByAcme())
		}
	})
}

func TestLargestQueueOfTheClusterPays(t *testing.T) {
	inSpaceScene(t, 3, func(t *testing.T, c *spaceScene) {
		c.limitAcme(engine.Tenant{MaxStorage: 600_000, ClusterScope: true})
		c.offlineSubscriber("large", ofAcme, 0, "large")
		c.offlineSubscriber("small", ofAcme, 1, "small")
		c.flood(2, acmeTopics+"large", 560_000)
		c.flood(2, acmeTopics+"small", 160_000)
		c.outlastReports()
		dropped := c.nodes[0].e.TenantUsage("acme")[0].Dropped
		if n := c.storedByAcme(); n < 560_000 || n > 620_000 || c.queued(1, "acme:small") != 80 || dropped != int64(280-c.queued(0, "acme:large")) {
			t.Errorf("got %d bytes, %d of 80 messages in the small queue, and %d dropped", n, c.queued(1, "acme:small"), dropped)
		}
	})
}

func TestClientQuotasFollowTheTenant(t *testing.T) {
	for name, d := range map[string]engine.Tenant{
		"node":    {MaxConnections: 2, MaxSessions: 2},
		"cluster": {MaxConnections: 6, MaxSessions: 6, ClusterScope: true},
	} {
		t.Run(name, func(t *testing.T) {
			inSpaceScene(t, 3, func(t *testing.T, c *spaceScene) {
				c.limitAcme(d)
				want := func(r *movingClient, node int, code packet.ReasonCode, change ...func(*packet.Connect)) {
					t.Helper()
					if got := c.login(r, node, change...); got != code {
						t.Fatalf("%s on node %d: got %v, want %v", r.id, node, got, code)
					}
				}
				var devices []*movingClient
				for i := range 6 {
					devices = append(devices, c.movingClient(fmt.Sprint(i)))
					want(devices[i], i%3, packet.Success)
				}
				c.outlastReports()
				want(c.movingClient("extra"), 1, packet.QuotaExceeded)
				want(devices[1], 0, packet.Success)
				want(devices[4], 0, packet.Success, clean)
				c.outlastReports()
				want(c.movingClient("extra"), 1, packet.QuotaExceeded) // although that node is empty

				// The devices of a draining node have no sessions left, and find room on the others.
				want(devices[1], 1, packet.Success, clean)
				want(devices[4], 1, packet.Success, clean)
				c.nodes[1].e.Drain(true)
				devices[1].giveUp()
				devices[4].giveUp()
				c.settle()
				want(devices[1], 0, packet.Success, clean)
				want(devices[4], 2, packet.Success, clean)
			})
		})
	}
}

// A node that is linked but has not reported yet is not down, so the others do not get its part of a quota.
func TestNewQuotaAppliesBeforeAllNodesReport(t *testing.T) {
	inSpaceScene(t, 2, func(t *testing.T, c *spaceScene) {
		c.limitAcme(engine.Tenant{MaxSessions: 5})
		c.limitAcme(engine.Tenant{})
		testkit.Must(t, c.nodes[0].e.SetTenants([]engine.Tenant{{Name: "acme", MaxConnections: 1}}))
		c.settle()
		for i, want := range []packet.ReasonCode{packet.Success, packet.QuotaExceeded} {
			if got := c.login(c.movingClient(fmt.Sprint(i)), 0); got != want {
				t.Errorf("client %d: got %v, want %v", i, got, want)
			}
		}
	})
}

func TestClusterSharesThePublishLimit(t *testing.T) {
	inSpaceScene(t, 2, func(t *testing.T, c *spaceScene) {
		c.limitAcme(engine.Tenant{PublishLimit: engine.RateLimit{Rate: 100, Burst: 20}, ClusterScope: true})
		for i := range 2 {
			r := c.subscriber(fmt.Sprint(i), ofAcme, i, "none")
			for range 2000 {
				r.f.say(&packet.Publish{Topic: []byte("t")})
			}
		}
		began := c.nodes[0].now()
		c.outlastReports()
		n := c.nodes[0].e.TenantUsage("acme")[0].MessagesIn + c.nodes[1].e.TenantUsage("acme")[0].MessagesIn
		if rate := float64(n) / c.nodes[0].now().Sub(began).Seconds(); rate < 70 || rate > 120 {
			t.Errorf("two nodes have read %.0f messages per second", rate)
		}
	})
}

func TestRetainedMessagesLeaveRoomForQueues(t *testing.T) {
	inSpaceScene(t, 1, func(t *testing.T, c *spaceScene) {
		c.limitAcme(engine.Tenant{MaxStorage: 500_000})
		c.offlineSubscriber("device", ofAcme, 0, "cmd")
		c.flood(0, acmeTopics+"cmd", 10_000)
		for i := range 400 { // faster than any pass
			c.send(0, engine.Message{Topic: fmt.Sprint(acmeTopics, i), From: fmt.Sprint(i / 50), Retain: true}, "", 10_000)
		}
		c.settle()
		c.flood(0, acmeTopics+"cmd", 10_000)
		c.settle()
		if n := c.storedByAcme(); n < 350_000 || n > 500_000 || c.queued(0, "acme:device") != 10 || c.login(c.movingClient("new"), 0) != packet.Success {
			t.Errorf("got %d bytes and %d of 10 commands, or no new session", n, c.queued(0, "acme:device"))
		}
	})
}

func TestCleanSessionsCountForTheQuota(t *testing.T) {
	inSpaceScene(t, 1, func(t *testing.T, c *spaceScene) {
		c.limitAcme(engine.Tenant{MaxStorage: 400_000})
		c.readers = append(c.readers, c.subscriber("reader", ofAcme, 0, "#", clean))
		for i := range 3 {
			c.subscriber(fmt.Sprint(i), ofAcme, 0, fmt.Sprint(i), clean)
			c.flood(0, fmt.Sprint(acmeTopics, i), 600_000)
		}
		c.outlastReports()
		if n := c.storedByAcme(); n < 300_000 || n > 450_000 || len(c.readers[0].got) != 900 {
			t.Errorf("stalled clients hold %d bytes, and the reader got %d of 900 messages", n, len(c.readers[0].got))
		}
		c.nodes[0].e.SetMemoryPressure(engine.MemoryCritical)
		c.offlineSubscriber("first", ofBolt, 0, "t")
	})
}

func TestQueueForANodeThatIsDownIsDividedAmongTenants(t *testing.T) {
	for quota, most := range map[int64]int{200_000: 100, 0: 400} {
		inSpaceScene(t, 2, func(t *testing.T, c *spaceScene) {
			c.limitAcme(engine.Tenant{MaxStorage: quota})
			c.nodes[0].e.SetLinkQueue(1_000_000)
			c.offlineSubscriber("device", ofAcme, 1, "t")
			c.offlineSubscriber("device", ofBolt, 1, "t")
			c.offlineSubscriber("resident", ofAcme, 0, "here")
			c.flood(0, acmeTopics+"here", 160_000)
			c.cut(0, 1)
			c.step()
			flood, modest := len(c.flood(0, acmeTopics+"t", 2_000_000)), len(c.flood(0, boltTopics+"t", 20_000))
			if c.outlastReports(); flood == 0 || flood > most || modest != 10 || c.storedByAcme() < int64(160_000+2000*flood) {
				t.Errorf("quota %d: %d and %d messages were accepted, and acme has %d bytes", quota, flood, modest, c.storedByAcme())
			}
			c.connect(0, 1)
			if c.outlastReports(); c.dropped() > 0 || c.queued(1, "acme:device") != flood {
				t.Errorf("quota %d: %d messages were dropped", quota, c.dropped())
			}
		})
	}
}

func TestTenantChoosesWhatAFullQueueDoes(t *testing.T) {
	inSpaceScene(t, 2, func(t *testing.T, c *spaceScene) {
		c.limitAcme(engine.Tenant{MaxStorage: 300_000})
		c.offlineSubscriber("device", ofAcme, 0, "t")
		c.limitAcme(engine.Tenant{MaxStorage: 300_000, WhenFull: engine.WhenFullRefuse})
		if n := len(c.flood(1, acmeTopics+"t", 600_000)); n < 100 || n > 160 || c.queued(0, "acme:device") != n {
			t.Fatalf("%d messages were accepted, and %d are queued", n, c.queued(0, "acme:device"))
		}
		c.limitAcme(engine.Tenant{MaxStorage: 300_000, WhenFull: engine.WhenFullDropOldest})
		if n := len(c.flood(1, acmeTopics+"t", 200_000)); n != 100 || c.dropped() == 0 {
			t.Errorf("%d of 100 messages were accepted, and %d dropped", n, c.dropped())
		}
	})
}

func TestZoneOfATenantAppliesToOfflineSessions(t *testing.T) {
	inSpaceScene(t, 2, func(t *testing.T, c *spaceScene) {
		c.limitAcme(engine.Tenant{MaxStorage: 300_000})
		c.offlineSubscriber("device", ofAcme, 0, "t")
		c.offlineSubscriber("device", ofBolt, 0, "t")
		c.limitAcme(engine.Tenant{MaxStorage: 300_000, Zone: refusingZone})
		if n := len(c.flood(1, acmeTopics+"t", 600_000)); n < 100 || n > 160 || c.queued(0, "acme:device") != n {
			t.Errorf("%d messages were accepted, and %d are queued", n, c.queued(0, "acme:device"))
		}
		if s, _ := c.nodes[0].e.Session("bolt:device"); s.Zone != engine.DefaultZoneName {
			t.Errorf("the session of another tenant has the zone %q", s.Zone)
		}
	})
}

func TestDrainCountsWhatANodeHasPromisedToCopy(t *testing.T) {
	inSpaceScene(t, 2, func(t *testing.T, c *spaceScene) {
		c.offlineSubscriber("resident", external, 1, "resident")
		c.flood(1, "resident", 800_000)
		for i := range 4 {
			c.offlineSubscriber(fmt.Sprint(i), external, 0, fmt.Sprint(i))
			c.flood(0, fmt.Sprint(i), 300_000)
		}
		var left []string
		for i := range 4 { // before any page is copied
			c.during(func() { left = append(left, c.nodes[1].e.AdoptAll(t.Context(), []string{fmt.Sprint(i)}, "n0")...) })
			c.step()
		}
		missing := c.nodes[1].e.MissingRoom(left...)
		if c.outlastReports(); len(left) != 2 || missing == 0 || c.nodes[0].e.Backlog().Stats().Lent > 0 || c.dropped() > 0 {
			t.Errorf("%v are left with %d missing bytes, and the old node has %+v", left, missing, c.nodes[0].e.Backlog().Stats())
		}
	})
}

func TestStrandedQueueMovesOn(t *testing.T) {
	inSpaceScene(t, 3, func(t *testing.T, c *spaceScene) {
		c.offlineSubscriber("resident", external, 1, "resident")
		c.flood(1, "resident", 1_000_000)
		r := c.offlineSubscriber("roaming", external, 0, "roaming")
		c.flood(0, "roaming", 1_000_000)
		c.resume(r, 1)
		r.giveUp()
		c.outlastReports()
		stranded, missing := c.nodes[1].e.StrandedSessions(10), c.nodes[0].e.Links()[0].MissingBytes
		if !slices.Equal(stranded, []string{"roaming"}) || missing < 400_000 || missing > 700_000 {
			t.Fatalf("got the sessions %v and %d missing bytes", stranded, missing)
		}
		testkit.Must(t, c.takeOver(2, "roaming", 1))
		c.outlastReports()
		if e := c.nodes[0].e; e.Backlog().Stats().Lent > 0 || e.Links()[0].MissingBytes > 0 || c.queued(2, "roaming")+len(r.got) != 500 {
			t.Errorf("got %+v, %+v and %d of 500 messages", e.Backlog().Stats(), e.Links(), c.queued(2, "roaming"))
		}
	})
}

func TestDrainingNodeDropsNothing(t *testing.T) {
	inSpaceScene(t, 1, func(t *testing.T, c *spaceScene) {
		c.offlineSubscriber("large", external, 0, "large")
		c.offlineSubscriber("small", external, 0, "small")
		c.flood(0, "large", 1_600_000)
		c.nodes[0].e.Drain(true)
		c.pass(time.Second)
		if n := len(c.flood(0, "small", 160_000)); n != 80 || c.dropped() > 0 {
			t.Errorf("%d of 80 messages were accepted, and %d dropped", n, c.dropped())
		}
	})
}

// A rankedHolder is a space holder whose topic is its name followed by "/t".
type rankedHolder struct {
	name   string
	sent   int
	viewer *wire // nil if it is durable
}

// addDurableHolder adds a holder of a random kind.
func (c *spillScene) addDurableHolder(r *rand.Rand, name string) *rankedHolder {
	switch filter := name + "/#"; r.IntN(4) {
	case 0:
		c.offlineSubscriber(name, engine.DefaultZoneName, 0, filter)
	case 1:
		c.subscriber(name, engine.DefaultZoneName, 0, filter)
	case 2:
		c.offlineSubscriber(name, refusingZone, 0, filter)
	case 3:
		c.addStream(0, name)
	}
	return &rankedHolder{name: name}
}

// addViewer adds a clean session that takes no messages yet.
func (c *spillScene) addViewer(name string) *rankedHolder {
	p := c.nodes[0].connect(packet.V5, name, clean, func(p *packet.Connect) { p.ReceiveMaximum = 4 })
	p.say(sub(name+"/#", 1))
	return &rankedHolder{name: name, viewer: p}
}

// The durable holders always fit into the store. The clean queues fit beside them for even seeds, and overflow for odd ones.
// TestCleanQueuesGetOnlyWhatIsLeft in package spaceplan also covers connectors, quotas and durable holders that do not fit.
func TestOnlyCleanQueuesThatDoNotFitLoseMessages(t *testing.T) {
	const size, allowance = 8000, storeCapacity / 4
	for seed := range uint64(8) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inSpillScene(t, 1, "unused", func(t *testing.T, c *spillScene) {
				r, e, fits := rand.New(rand.NewPCG(seed, 0)), c.nodes[0].e, seed%2 == 0
				c.stores[0].unlimited = false
				e.Backlog().SetMemory(64 << 10)
				var durable, viewers, targets []*rankedHolder
				for i := range 1 + r.IntN(4) {
					durable = append(durable, c.addDurableHolder(r, fmt.Sprint("durable", i)))
				}
				for i := range 1 + r.IntN(8) {
					viewers = append(viewers, c.addViewer(fmt.Sprint("viewer", i)))
				}
				c.settle()
				durableBytes, cleanBytes := storeCapacity/8+r.IntN(storeCapacity/4), storeCapacity*2
				if fits {
					cleanBytes = storeCapacity/8*5 - durableBytes
				}
				for range durableBytes / size {
					targets = append(targets, durable[r.IntN(len(durable))])
				}
				for range cleanBytes / size {
					targets = append(targets, viewers[r.IntN(len(viewers))])
				}
				r.Shuffle(len(targets), func(i, k int) { targets[i], targets[k] = targets[k], targets[i] })

				for i, h := range targets {
					if i%32 == 0 {
						c.leaveMemory(r.Int64N(allowance))
						e.SetMemoryPressure([]engine.MemoryPressure{engine.MemoryNormal, engine.MemoryHigh}[r.IntN(2)])
					}
					if h.sent++; !c.send(0, engine.Message{Topic: h.name + "/t"}, fmt.Sprint(h.sent), size) {
						t.Fatalf("message %d for %s was rejected", h.sent, h.name)
					}
					if synctest.Wait(); i%4 == 3 {
						c.step()
					}
				}
				c.settle()

				var droppedByViewers int64
				for _, h := range viewers {
					s, _ := e.Session(h.name)
					droppedByViewers += s.QueueDropped
					got := c.drain(h.viewer)
					if int64(h.sent-len(got)) != s.QueueDropped || !slices.IsSorted(got) || !slices.Contains(got, h.sent) {
						t.Errorf("%s got %v of %d messages, want the newest in order, and %d drops", h.name, got, h.sent, s.QueueDropped)
					}
				}
				if fits != (droppedByViewers == 0) {
					t.Errorf("%d bytes of clean queues beside %d durable ones have lost %d messages", cleanBytes, durableBytes, droppedByViewers)
				}
				for _, h := range durable {
					if kept := c.keptFor(h.name); kept != h.sent {
						t.Errorf("%s has %d of its %d messages", h.name, kept, h.sent)
					}
				}
			})
		})
	}
}

// keptFor returns the number of messages of the session or the stream with that name.
func (c *spillScene) keptFor(name string) int {
	for _, h := range c.nodes[0].e.Usage().Disk.Holders {
		if h.Kind == engine.HolderStream && h.Name == name {
			return int(h.Messages)
		}
	}
	return c.queued(0, name)
}

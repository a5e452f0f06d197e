package engine_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/inproc"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

const external = engine.DefaultZoneName

func (c *spaceScene) alarm(node int, id string) string {
	for _, a := range c.nodes[node].e.Alarms().List() {
		if a.ID == id {
			return a.Summary
		}
	}
	return ""
}

func (c *spaceScene) wantLinksUp() {
	c.t.Helper()
	for i, w := range c.nodes {
		for _, l := range w.e.Links() {
			if !l.Up || l.Queue > 0 {
				c.t.Errorf("node %d: %+v", i, l)
			}
		}
	}
}

func TestLargestQueueGivesWay(t *testing.T) {
	inSpaceScene(t, 1, func(t *testing.T, c *spaceScene) {
		for _, id := range []string{"largest", "second", "small"} {
			c.offlineSubscriber(id, external, 0, id)
		}
		c.flood(0, "largest", 1_000_000)
		if c.settle(); c.dropped() > 0 || c.alarm(0, "store_large_queues") != "" {
			t.Fatalf("a half empty store has dropped %d messages: %s", c.dropped(), c.alarm(0, "store_large_queues"))
		}
		c.flood(0, "second", 500_000)
		if text := c.alarm(0, "store_large_queues"); c.dropped() > 0 || !strings.Contains(text, `space holders are client "largest"`) {
			t.Fatalf("got %d dropped messages and the alarm %q, want the alarm first", c.dropped(), text)
		}
		c.flood(0, "small", 400_000)
		largest, second, small := c.queued(0, "largest"), c.queued(0, "second"), c.queued(0, "small")
		if second != 250 || small != 200 || largest < 350 || largest > 420 || c.dropped() != int64(500-largest) {
			t.Errorf("got queues of %d, %d and %d messages, and %d dropped", largest, second, small, c.dropped())
		}
	})
}

func TestLargestGroupGivesWay(t *testing.T) {
	inSpaceScene(t, 1, func(t *testing.T, c *spaceScene) {
		c.offlineSubscriber("customer", boltZone, 0, "t")
		c.flood(0, "bolt/t", 400_000)
		for i := range 30 {
			c.offlineSubscriber(fmt.Sprint("crowd", i), acmeZone, 0, fmt.Sprint(i))
			if n := len(c.flood(0, fmt.Sprint("acme/", i), 80_000)); n != 40 {
				t.Fatalf("%d of 40 messages were accepted", n)
			}
		}
		if n, text := c.queued(0, "customer"), c.alarm(0, "store_large_queues"); n != 200 || c.dropped() == 0 || !strings.Contains(text, `groups are "acme/"`) {
			t.Errorf("the small customer has %d of 200 messages, %d were dropped, and the alarm is %q", n, c.dropped(), text)
		}
	})
}

func TestStreamNeverGrowsAtTheExpenseOfAQueue(t *testing.T) {
	inSpaceScene(t, 1, func(t *testing.T, c *spaceScene) {
		c.offlineSubscriber("idle", external, 0, "idle")
		c.flood(0, "idle", 1_200_000)
		c.addStream(0, "history")
		if n := len(c.flood(0, "history/t", 3_000_000)); n != 1500 || c.queued(0, "idle") != 600 {
			t.Fatalf("%d of 1500 messages were recorded, and the queue has %d of 600", n, c.queued(0, "idle"))
		}
		all, err := c.nodes[0].e.Streams().List(t.Context())
		if testkit.Must(t, err); all[0].Messages < 100 || all[0].LastOffset != 1500 {
			t.Errorf("got %+v, want the newest messages", all[0])
		}
	})
}

func TestStreamGivesWayToAQueue(t *testing.T) {
	inSpaceScene(t, 1, func(t *testing.T, c *spaceScene) {
		c.addStream(0, "history")
		c.flood(0, "history/t", 3_000_000)
		c.offlineSubscriber("late", external, 0, "late")
		if c.flood(0, "late", 700_000); c.queued(0, "late") != 350 {
			t.Errorf("the queue has %d of 350 messages", c.queued(0, "late"))
		}
	})
}

// The publisher of a connected consumer is rejected, unless that would keep the message from someone else.
func TestStalledConsumer(t *testing.T) {
	for _, from := range []int{0, 1} {
		inSpaceScene(t, 2, func(t *testing.T, c *spaceScene) {
			r := c.subscriber("stalled", external, 0, "t/#")
			other := c.subscriber("other", external, 0, "t/both", clean)
			c.readers = append(c.readers, other)
			accepted := c.flood(from, "t/alone", 2_400_000)
			both := c.flood(from, "t/both", 20_000)
			if len(accepted) < 550 || len(accepted) > 800 || len(both) != 10 || !slices.Equal(other.got, both) {
				t.Fatalf("%d and %d messages were accepted, and the other client got %d", len(accepted), len(both), len(other.got))
			}
			if c.consume(r, len(accepted)+10); !slices.Equal(r.got, append(accepted, both...)) {
				t.Errorf("got %d of %d messages", len(r.got), len(accepted)+10)
			}
			if c.settle(); len(c.flood(from, "t/alone", 2000)) != 1 {
				t.Error("the empty queue rejects a message")
			}
		})
	}
}

func TestRefusalReachesThePublishersNode(t *testing.T) {
	for _, filter := range []string{"jobs/#", "$share/g/jobs/#"} {
		inSpaceScene(t, 3, func(t *testing.T, c *spaceScene) {
			r := c.offlineSubscriber("worker", refusingZone, 0, filter)
			chat := c.subscriber("chat", external, 0, "chat", clean)
			c.readers = append(c.readers, chat)
			accepted := c.flood(1, "jobs/1", 2_400_000)
			if len(accepted) < 550 || len(accepted) > 800 || len(c.flood(2, "jobs/2", 2000)) > 0 {
				t.Fatalf("%d of 1200 messages were accepted, or one from the third node", len(accepted))
			}
			if sent := c.flood(1, "chat", 20_000); len(sent) != 10 || !slices.Equal(chat.got, sent) {
				t.Errorf("of 10 other messages, %d were accepted and %d delivered", len(sent), len(chat.got))
			}
			c.wantLinksUp()
			c.restart(1) // the refusal is announced again
			if c.settle(); len(c.flood(1, "jobs/1", 2000)) > 0 {
				t.Error("a restarted node has accepted a message")
			}
			c.resume(r, 1)
			if c.consume(r, len(accepted)); !slices.Equal(r.got, accepted) {
				t.Errorf("got %d of %d messages", len(r.got), len(accepted))
			}
			if c.settle(); len(c.flood(2, "jobs/2", 2000)) != 1 {
				t.Error("the empty queue rejects a message")
			}
		})
	}
}

func TestRefusalAtTheZonesLimit(t *testing.T) {
	inSpaceScene(t, 2, func(t *testing.T, c *spaceScene) {
		z, _ := c.nodes[0].e.Zone(refusingZone)
		z.MaxQueueLen = 3
		testkit.Must(t, c.nodes[0].e.SetZone(refusingZone, z))
		c.offlineSubscriber("worker", refusingZone, 0, "jobs")
		for i := range 5 {
			if accepted := len(c.flood(1, "jobs", 2000)) == 1; accepted != (i < 3) {
				t.Errorf("message %d: accepted is %t", i, accepted)
			}
		}
	})
}

func TestFullNodeStaysInTheCluster(t *testing.T) {
	inSpaceScene(t, 2, func(t *testing.T, c *spaceScene) {
		r := c.offlineSubscriber("offline", external, 0, "queued")
		accepted := c.flood(0, "queued", 200_000)
		c.stores[0].forced = true
		c.step()
		if !c.send(1, engine.Message{Topic: "queued"}, "on its way", 0) {
			t.Fatal("the first message was rejected")
		}
		if c.step(); c.send(1, engine.Message{Topic: "queued"}, "", 0) {
			t.Error("a message for the full node was accepted")
		}
		chat := c.subscriber("chat", external, 0, "chat", clean)
		c.subscriber("new route", external, 1, "other")
		c.readers = append(c.readers, chat)
		if sent := c.flood(1, "chat", 200_000); len(sent) != 100 || !slices.Equal(chat.got, sent) {
			t.Errorf("of 100 other messages, %d were accepted and %d delivered", len(sent), len(chat.got))
		}
		c.wantLinksUp()
		c.resume(r, 1)
		if c.consume(r, 101); !slices.Equal(r.got, append(accepted, "on its way")) {
			t.Errorf("got %d of 101 messages through the other node", len(r.got))
		}
	})
}

func TestMemoryPressureKeepsTheLink(t *testing.T) {
	inSpaceScene(t, 2, func(t *testing.T, c *spaceScene) {
		c.offlineSubscriber("offline", acmeZone, 0, "t")
		c.nodes[0].e.SetMemoryPressure(engine.MemoryCritical)
		if n := len(c.flood(1, "acme/t", 200_000)); n != 100 || c.queued(0, "offline") != 100 {
			t.Errorf("of 100 messages, %d were accepted and %d queued", n, c.queued(0, "offline"))
		}
		c.wantLinksUp()
	})
}

func TestNodeUnderPressureLimitsWhatItsPeersCopyToIt(t *testing.T) {
	inSpaceScene(t, 2, func(t *testing.T, c *spaceScene) {
		retain := func(from string, i int) bool {
			defer c.step()
			return c.send(1, engine.Message{Topic: fmt.Sprint(from, "/", i), From: from, Retain: true}, "", 10_000)
		}
		for i := range 20 {
			retain("hog", i)
		}
		c.nodes[0].e.SetMemoryPressure(engine.MemoryHigh)
		if c.step(); retain("hog", 20) || !retain("modest", 0) || c.nodes[0].e.RetainedOf("modest/0") == nil {
			t.Error("want only the modest client's message on both nodes")
		}
		c.nodes[0].e.SetMemoryPressure(engine.MemoryNormal)
		if c.step(); !retain("hog", 20) {
			t.Error("the limit has outlasted the pressure")
		}
	}, replicated)
}

func TestDrainChecksTheRoom(t *testing.T) {
	inSpaceScene(t, 3, func(t *testing.T, c *spaceScene) {
		for i := range 2 {
			c.offlineSubscriber(fmt.Sprint("s", i), external, i, fmt.Sprint(i))
			c.flood(i, fmt.Sprint(i), 1_000_000)
		}
		err := c.takeOver(1, "s0", 0)
		if n := c.nodes[1].e.MissingRoom("s0"); err == nil || n < 400_000 || n > 700_000 || c.queued(0, "s0") != 500 {
			t.Fatalf("got %v, %d missing bytes, and %d messages on the old node", err, n, c.queued(0, "s0"))
		}
		if err := c.takeOver(2, "s0", 0); err != nil || c.queued(2, "s0") != 500 || c.dropped() > 0 {
			t.Errorf("got %v, %d messages on the new node, and %d dropped", err, c.queued(2, "s0"), c.dropped())
		}
	})
}

// A store that an earlier release has filled, or whose limit was lowered, is above the share of its holders at the start.
func TestStartRemovesNothing(t *testing.T) {
	inSpaceScene(t, 1, func(t *testing.T, c *spaceScene) {
		c.stores[0].unlimited = true
		c.offlineSubscriber("large", external, 0, "large")
		c.offlineSubscriber("small", external, 0, "small")
		c.flood(0, "large", 1_960_000)
		c.restart(0)
		if c.settle(); c.queued(0, "large") != 980 {
			t.Fatalf("%d of 980 messages are left after the start", c.queued(0, "large"))
		}
		if c.flood(0, "small", 100_000); c.queued(0, "small") != 50 || c.queued(0, "large") < 915 || c.queued(0, "large") > 950 {
			t.Errorf("got %d and %d messages, want the large queue to pay for the growth", c.queued(0, "small"), c.queued(0, "large"))
		}
	})
}

func TestFullStoreRecoversWhenItRejects(t *testing.T) {
	inSpaceScene(t, 1, func(t *testing.T, c *spaceScene) {
		c.stores[0].unlimited = true
		c.offlineSubscriber("small", external, 0, "small")
		c.addStream(0, "history")
		c.flood(0, "history/t", 2_200_000)
		c.restart(0)
		if c.settle(); !c.stores[0].full.Load() {
			t.Fatal("the start has shortened the stream")
		}
		if first, second := c.flood(0, "small", 2000), c.flood(0, "small", 2000); len(first) != 0 || len(second) != 1 {
			t.Errorf("got %v and %v, want the stream to make room after the first rejection", first, second)
		}
	})
}

func TestUsageHasRealSizes(t *testing.T) {
	inSpaceScene(t, 1, func(t *testing.T, c *spaceScene) {
		c.addStream(0, "history")
		for i := range 2000 {
			if c.send(0, engine.Message{Topic: "history/t", From: fmt.Sprintf("%100d", i)}, "1", 0); i%200 == 0 {
				c.step()
			}
		}
		for i := range 4 {
			c.offlineSubscriber(fmt.Sprint("s", i), acmeZone, 0, "all")
		}
		c.flood(0, "acme/all", 400_000)
		c.send(0, engine.Message{Topic: "acme/state", From: "s0", Retain: true}, "", 50_000)
		c.settle()
		u := c.nodes[0].e.Usage().Disk
		near := func(got, want int64) bool { return got > want*4/5 && got < want*5/4 }
		if !near(u.Used, c.used(0)) || len(u.Groups) != 2 || u.Groups[0].Name != "acme/" || !near(u.Groups[0].Bytes, 480_000) {
			t.Errorf("got %+v in a store with %d bytes", u, c.used(0))
		}
		var kinds []string
		for _, h := range u.Holders {
			kinds = append(kinds, h.Kind)
		}
		if got := strings.Join(kinds, " "); got != "stream client client client client retained" || !near(u.Holders[0].Bytes, 2000*130) {
			t.Errorf("got %+v", u.Holders)
		}
	})
}

func TestDelayedMessagesAreShared(t *testing.T) {
	w := newWorld(t)
	testkit.Must(t, w.e.EnableDelayed(engine.DelayedOptions{MaxBytes: 1 << 20}))
	delay := func(from string, size int, after time.Duration) bool {
		return w.e.Delay(&engine.Message{From: from, Payload: make([]byte, size)}, "to/"+from, w.now().Add(after)) == nil
	}
	n := 0
	for delay("hog", 10_000, 2*time.Hour) {
		n++
	}
	if alarms := w.e.Alarms().List(); n < 70 || n > 85 || len(alarms) != 1 || !strings.Contains(alarms[0].Summary, `"hog" has the most`) {
		t.Fatalf("one client has %d messages, with the alarms %+v", n, alarms)
	}
	w.commit()
	w.crash(0)
	testkit.Must(t, w.e.EnableDelayed(engine.DelayedOptions{MaxBytes: 1 << 20}))
	if delay("hog", 10_000, time.Hour) || !delay("modest", 10_000, time.Hour) {
		t.Fatal("after a restart, want only the other client's message accepted")
	}

	rows, total, err := w.e.DelayedMessages(engine.DelayedQuery{Filter: "to/+"}, 2)
	if err != nil || total != n+1 || len(rows) != 2 || rows[0].Message.From != "modest" || !rows[0].Due.Equal(w.now().Add(time.Hour)) {
		t.Errorf("got %+v of %d, %v", rows, total, err)
	}
	if _, err := w.e.DeleteDelayed(t.Context(), engine.DelayedQuery{Filter: "#/x"}); !errors.Is(err, engine.ErrBadTopic) {
		t.Errorf("a bad filter: got %v", err)
	}
	var done atomic.Bool
	go func() {
		defer done.Store(true)
		if got, err := w.e.DeleteDelayed(t.Context(), engine.DelayedQuery{ClientID: "hog"}); got != n || err != nil {
			t.Errorf("got %d deletions and %v, want %d", got, err, n)
		}
	}()
	for !done.Load() {
		w.commit()
	}
	w.crash(0)
	if waiting, _ := w.e.Delayed(); waiting != 1 {
		t.Errorf("%d messages are left after a restart, want 1", waiting)
	}
}

func TestReplaysAreShared(t *testing.T) {
	inSpaceScene(t, 1, func(t *testing.T, c *spaceScene) {
		c.addStream(0, "s")
		granted := map[string]int{}
		ask := func(id string, n int) {
			r := c.join(id, 0, clean)
			r.observe = func(p packet.Packet) {
				if x, ok := p.(*packet.Suback); ok {
					granted[id] += len(slices.DeleteFunc(x.Codes, packet.ReasonCode.Failed))
				}
			}
			x := &packet.Subscribe{PacketID: 1}
			for i := range n {
				x.Filters = append(x.Filters, packet.Subscription{Filter: fmt.Sprint("$replay/new/s/", i)})
			}
			r.f.say(x)
			c.until("SUBACK", func() bool { r.work(); _, ok := granted[id]; return ok })
		}
		engine.AddReplays(c.nodes[0].e, "hog", 38_275)
		ask("hog", 10)
		ask("modest", 10)
		if granted["hog"] == 0 || granted["hog"] == 10 || granted["modest"] != 10 || c.alarm(0, "pool_limit.replay_subscriptions") == "" {
			t.Errorf("got %v and the alarms %+v", granted, c.nodes[0].e.Alarms().List())
		}
	})
}

func TestTenantsStorageQuota(t *testing.T) {
	inSpaceScene(t, 1, func(t *testing.T, c *spaceScene) {
		e := c.nodes[0].e
		setQuota := func(bytes int64) {
			testkit.Must(t, e.SetTenants([]engine.Tenant{{Name: "acme", MaxStorage: bytes}, {Name: "bolt"}}))
			c.settle()
		}
		setQuota(300_000)
		for _, name := range []string{"acme", "bolt"} {
			c.offlineSubscriber(name+"-device", name+":", 0, "t")
			if n := len(c.flood(0, "$tenant/"+name+"/t", 500_000)); n != 250 {
				t.Fatalf("%s: %d of 250 messages were accepted", name, n)
			}
		}
		c.settle()
		acme, bolt := c.queued(0, "acme:acme-device"), c.queued(0, "bolt:bolt-device")
		if u := e.TenantUsage("acme")[0]; acme < 130 || acme > 160 || bolt != 250 || u.StorageBytes < 280_000 || u.StorageBytes > 320_000 {
			t.Fatalf("got queues of %d and %d messages, and %+v", acme, bolt, u)
		}
		if setQuota(200_000); c.queued(0, "acme:acme-device") != acme {
			t.Error("lowering the quota has dropped messages")
		}

		retain := func(tenant string, i int) bool {
			defer c.step()
			return c.send(0, engine.Message{Topic: fmt.Sprint("$tenant/", tenant, "/r/", i), From: "backend", Retain: true}, "", 10_000)
		}
		n := 0
		for n < 100 && retain("acme", n) {
			n++
		}
		c.settle()
		if u := e.TenantUsage("acme")[0]; n == 0 || n > 20 || u.Retained != int64(n) || u.Rejected != 1 || !retain("bolt", 0) {
			t.Errorf("%d retained messages were accepted: %+v", n, u)
		}
		if text := c.alarm(0, "tenant_quota.acme"); !strings.Contains(text, "max_storage") || c.alarm(0, "tenant_quota.bolt") != "" {
			t.Errorf("got the alarms %+v", e.Alarms().List())
		}
		if setQuota(0); c.alarm(0, "tenant_quota.acme") != "" || !retain("acme", n) {
			t.Error("the quota still applies")
		}
	})
}

func TestBacklogFitsIntoTheReturningNode(t *testing.T) {
	inSpaceScene(t, 3, func(t *testing.T, c *spaceScene) {
		r := c.offlineSubscriber("worker", refusingZone, 0, "jobs/#")
		accepted := c.flood(0, "jobs/0", 1_100_000)
		for node := 1; node < 3; node++ {
			c.cut(0, node)
			accepted = append(accepted, c.flood(node, fmt.Sprint("jobs/", node), 1_000_000)...)
		}
		c.connect(0, 1)
		c.connect(0, 2)
		if c.settle(); c.stores[0].full.Load() || len(accepted) < 700 {
			t.Fatalf("%d messages were accepted, and the store has %d bytes", len(accepted), c.used(0))
		}
		c.wantLinksUp()
		c.resume(r, 0)
		if c.consume(r, len(accepted)); len(r.got) != len(accepted) {
			t.Errorf("got %d of %d messages", len(r.got), len(accepted))
		}
	})
}

func TestNearlyFullNodeKeepsAcknowledgedRetainedMessages(t *testing.T) {
	inSpaceScene(t, 2, func(t *testing.T, c *spaceScene) {
		c.offlineSubscriber("forgotten", refusingZone, 0, "t")
		c.flood(0, "t", 1_500_000)
		accepted := 0
		for i := range 100 {
			if c.send(1, engine.Message{Topic: fmt.Sprint("r/", i), From: "hog", Retain: true}, "", 20_000) {
				accepted++
			}
			c.step()
		}
		if _, n := c.nodes[0].e.Retained(0, 0); accepted == 0 || accepted > 20 || n != accepted {
			t.Errorf("%d messages were accepted, and the nearly full node has %d", accepted, n)
		}
	}, replicated)
}

func TestConnectorMayUseItsFairShare(t *testing.T) {
	for _, keepsAll := range []bool{false, true} {
		inSpaceScene(t, 1, func(t *testing.T, c *spaceScene) {
			o := c.nodes[0].e.Outbox("uplink")
			o.AllowPaging()
			if o.KeepAll(keepsAll); !keepsAll {
				o.Limit(0, engine.DefaultQueueBytes)
			}
			put := func(bytes int) {
				for i := range bytes / 2000 {
					if !keepsAll || o.Info().Bytes < o.FairShare() {
						testkit.Must(t, o.Put(&engine.Message{Topic: "t", QoS: 1, Payload: make([]byte, 2000)}, nil))
					}
					if synctest.Wait(); i%16 == 15 {
						c.step()
					}
				}
			}
			if put(storeCapacity / 2); o.Info().Dropped != 0 {
				t.Errorf("got %+v in a half empty store", o.Info())
			}
			c.offlineSubscriber("other", engine.DefaultZoneName, 0, "other")
			c.flood(0, "other", storeCapacity/4)
			put(storeCapacity)
			if i := o.Info(); (i.Dropped == 0) != keepsAll || i.Bytes > storeCapacity*2/3 || c.queued(0, "other") != storeCapacity/4/2000 {
				t.Errorf("keeps all: %v: got %+v, and %d messages of the other queue", keepsAll, i, c.queued(0, "other"))
			}
		})
	}
}

// Other files have filled the disk, far below the store's limit.
func TestLargestQueueGivesWayToOtherFiles(t *testing.T) {
	for protected, givesWay := range map[int64]bool{0: false, storeCapacity: false, storeCapacity / 2: true} {
		inSpaceScene(t, 1, func(t *testing.T, c *spaceScene) {
			c.nodes[0].e.Backlog().SetProtectedBytes(protected)
			c.offlineSubscriber("forgotten", engine.DefaultZoneName, 0, "t")
			c.offlineSubscriber("small", engine.DefaultZoneName, 0, "small")
			c.flood(0, "small", 20_000)
			c.flood(0, "t", storeCapacity*3/4)
			c.stores[0].taken.Store(storeCapacity / 3)
			if c.settle(); c.dropped() != 0 {
				t.Errorf("other files alone have caused %d drops", c.dropped())
			}
			c.send(0, engine.Message{Topic: "small"}, "rejected", 100)
			c.settle()
			if accepted := c.send(0, engine.Message{Topic: "small"}, "again", 100); accepted != givesWay || (c.dropped() > 0) != givesWay || c.queued(0, "small") < 10 {
				t.Errorf("with %d protected bytes: accepted: %v, %d drops, %d small messages", protected, accepted, c.dropped(), c.queued(0, "small"))
			}
		})
	}
}

func TestMemoryPressureStopsOnlyTheLargestHolders(t *testing.T) {
	w := newWorld(t)
	z, _ := w.e.Zone(engine.DefaultZoneName)
	z.MaxQueueLen = engine.DefaultQueueLen
	testkit.Must(t, w.e.SetZone(engine.DefaultZoneName, z))
	long, short, online := w.connect(packet.V5, "long"), w.connect(packet.V5, "short"), w.connect(packet.V5, "online")
	long.say(sub("long/#", 1), sub("$share/g/shared", 1))
	short.say(sub("short", 1))
	online.say(sub("long/live", 1))
	w.commit()
	long.hangUp()
	short.hangUp()
	hog, modest := w.connect(packet.V5, "hog", clean), w.connect(packet.V5, "modest", clean)
	retained := func(topic string, size int) *packet.Publish {
		m := pub(topic, strings.Repeat("x", size), 1, 1)
		m.Retain = true
		return m
	}
	for i := range 2000 {
		hog.say(sub(fmt.Sprint("filter/", i), 0))
	}
	hog.say(pub("long/1", strings.Repeat("x", 900_000), 1, 1), retained("large", 900_000), retained("small", 1))
	testkit.Must(t, w.e.Delay(&engine.Message{From: "hog", Payload: make([]byte, 900_000)}, "t", w.now().Add(time.Hour)))
	w.commit()
	hog.all()
	modest.all()
	online.all()

	w.e.SetMemoryPressure(engine.MemoryHigh)
	for _, tc := range []struct {
		from *wire
		p    packet.Packet
		want string
	}{
		{modest, pub("long/1", "x", 1, 1), "PUBACK #1 0x97"},
		{modest, pub("long/1", "x", 2, 1), "PUBREC #1 0x97"},
		{modest, pub("shared", "x", 1, 1), "PUBACK #1 0x97"},
		{hog, retained("new", 1), "PUBACK #1 0x97"},
		{hog, retained("small", 1000), "PUBACK #1 0x97"},
		{hog, retained("small", 2), "PUBACK #1 0x10"},
		{hog, retained("large", 800_000), "PUBACK #1 0x10"},
		{modest, retained("new", 1000), "PUBACK #1 0x10"},
		{modest, pub("short", "x", 1, 1), "PUBACK #1"},
		{modest, pub("long/live", "x", 1, 1), "PUBACK #1"},
	} {
		tc.from.say(tc.p)
		w.commit()
		tc.from.want(tc.want)
	}
	online.want("PUBLISH long/live=x q1 #1")
	hog.say(sub("more", 0), sub("filter/1", 1))
	modest.say(sub("more", 0))
	if w.commit(); len(w.e.SubscriptionsOf("hog")) != 2000 || len(w.e.SubscriptionsOf("modest")) != 1 {
		t.Error("want a new subscription only for the modest client")
	}
	modest.all()
	modest.say(pub("long/1", "x", 0, 0))
	old := w.connect(packet.V311, "old", clean)
	old.say(pub("long/1", "x", 1, 1))
	if !old.closed {
		t.Error("an MQTT 3.1.1 publisher was not disconnected")
	}
	if err := w.e.Delay(&engine.Message{From: "hog"}, "t", w.now().Add(time.Hour)); !errors.Is(err, engine.ErrQuota) {
		t.Errorf("Delay: got %v, want ErrQuota", err)
	}
	testkit.Must(t, w.e.Delay(&engine.Message{From: "modest"}, "t", w.now().Add(time.Hour)))
	if s, _ := w.e.Session("long"); s.QueueLen+s.Inflight != 2 {
		t.Errorf("the long queue has %d messages, want its first and the one that another client wanted", s.QueueLen+s.Inflight)
	}
	if n := w.e.Metrics()[engine.MemoryRejected]; n != 8 {
		t.Errorf("%d rejections are counted, want 8", n)
	}
	if text := w.e.Usage().Memory.Summary(); !strings.Contains(text, `delayed messages of client "hog" (880 KB)`) {
		t.Errorf("got the summary %q", text)
	}

	w.e.SetMemoryPressure(engine.MemoryNormal)
	modest.say(pub("long/1", "after", 1, 1))
	w.commit()
	modest.want("PUBACK #1")
}

// A client cannot evade the rule by changing its ID.
func TestMemoryPressureStopsCrowds(t *testing.T) {
	w := newWorld(t)
	retain := func(i int) error {
		_, err := w.e.Publish(&engine.Message{Topic: fmt.Sprint(i), From: fmt.Sprint(i), Payload: []byte("x"), QoS: 1, Retain: true})
		return err
	}
	for i := range 1000 {
		testkit.Must(t, retain(i))
		w.connect(packet.V5, fmt.Sprint(i)).hangUp()
	}
	w.e.SetMemoryPressure(engine.MemoryCritical)
	if retain(1000) == nil || retain(0) != nil {
		t.Error("want only the known topic retained")
	}
	unknown, known := w.connect(packet.V5, "new", clean), w.connect(packet.V5, "0", func(c *packet.Connect) { c.CleanStart = true })
	w.commit()
	unknown.want("CONNACK 0x97 false")
	known.want("CONNACK 0x0 false")
}

// A queue in memory that shares its topic with another subscriber cannot reject, so it replaces its oldest messages.
func TestMemoryPressureBoundsQueueOfSharedTopic(t *testing.T) {
	w := newWorld(t)
	z, _ := w.e.Zone(engine.DefaultZoneName)
	z.MaxQueueLen = engine.DefaultQueueLen
	testkit.Must(t, w.e.SetZone(engine.DefaultZoneName, z))
	w.connect(packet.V5, "stalled", clean).say(sub("t", 1))
	live := w.connect(packet.V5, "live", clean)
	live.say(sub("t", 0))
	w.e.SetMemoryPressure(engine.MemoryHigh)
	for range 300 {
		_, err := w.e.Publish(&engine.Message{Topic: "t", QoS: 1, Payload: make([]byte, 10_000)})
		testkit.Must(t, err)
		live.all()
	}
	if s, _ := w.e.Session("stalled"); s.QueueLen > 120 || w.e.Metrics()[engine.MessagesDropped] != int64(300-s.QueueLen-s.Inflight) {
		t.Errorf("%d messages are queued, and %d dropped", s.QueueLen, w.e.Metrics()[engine.MessagesDropped])
	}
}

func TestMemoryPressureBoundsSlowConsumers(t *testing.T) {
	for pressure, most := range map[engine.MemoryPressure]int{engine.MemoryHigh: 44, engine.MemoryCritical: 1} {
		w := newWorld(t)
		w.connect(packet.V5, "slow", clean).say(sub("t", 1))
		w.e.SetMemoryPressure(pressure)
		p := w.connect(packet.V5, "p", clean)
		for range 200 {
			p.say(pub("t", strings.Repeat("x", 1023), 1, 1))
		}
		if s, _ := w.e.Session("slow"); s.QueueLen != most {
			t.Errorf("pressure %d: %d messages are queued, want %d", pressure, s.QueueLen, most)
		}
	}
}

func TestMemoryPressureCountsUnacknowledgedMessages(t *testing.T) {
	w := newWorld(t)
	w.connect(packet.V5, "late", clean).say(sub("t", 1))
	w.e.SetMemoryPressure(engine.MemoryHigh)
	p := w.connect(packet.V5, "p", clean)
	p.all()
	p.say(pub("t", strings.Repeat("x", 900<<10), 1, 1), pub("t", strings.Repeat("x", 900<<10), 1, 2))
	p.want("PUBACK #1", "PUBACK #2 0x97")
}

// Clients that resume a session free memory, so they are always accepted.
func TestCriticalMemoryRejectsNewPersistentSessions(t *testing.T) {
	w := newWorld(t)
	w.connect(packet.V5, "known").hangUp()
	w.e.SetMemoryPressure(engine.MemoryCritical)
	known, unknown, transient := w.connect(packet.V5, "known"), w.connect(packet.V5, "new"), w.connect(packet.V5, "clean", clean)
	w.commit()
	known.want("CONNACK 0x0 true")
	unknown.want("CONNACK 0x97 false")
	transient.want("CONNACK 0x0 false")
}

func TestDelayedLimitIsNamedAndCounted(t *testing.T) {
	w := newWorld(t)
	testkit.Must(t, w.e.EnableDelayed(engine.DelayedOptions{MaxMessages: 1}))
	var why string
	w.e.AddHooks("test", engine.Hooks{
		Publish: func(m *engine.Message) (bool, packet.ReasonCode) {
			if w.e.Delay(m, "later", m.At.Add(time.Hour)) != nil {
				return true, packet.QuotaExceeded
			}
			return true, packet.Success
		},
		Happened: func(ev engine.ClientEvent) { why = ev.Text },
	})
	w.connect(packet.V311, "p", clean).say(pub("t", "", 1, 1), pub("t", "", 1, 2))
	if n := w.e.Metrics()[engine.DelayedRejected]; n != 1 || !strings.Contains(why, "delayed messages") {
		t.Errorf("%d rejections with the explanation %q, want one that names the limit", n, why)
	}
}

// A QoS 0 message cannot be rejected, so it is dropped even if the zone would deliver it with a higher QoS.
func TestMemoryPressureBoundsUpgradedMessages(t *testing.T) {
	w := newWorld(t)
	z, _ := w.e.Zone(engine.DefaultZoneName)
	z.UpgradeQoS = true
	testkit.Must(t, w.e.SetZone(engine.DefaultZoneName, z))
	offline := w.connect(packet.V5, "offline")
	offline.say(sub("t", 1))
	w.commit()
	offline.hangUp()
	w.e.SetMemoryPressure(engine.MemoryHigh)
	w.connect(packet.V5, "p", clean).say(pub("t", strings.Repeat("x", 64<<10), 0, 0), pub("t", "x", 0, 0))
	if s, _ := w.e.Session("offline"); s.QueueLen != 1 || w.e.Metrics()[engine.MemoryRejected] != 1 {
		t.Errorf("%d messages are queued and %d counted, want 1 and 1", s.QueueLen, w.e.Metrics()[engine.MemoryRejected])
	}
}

func TestMemoryPressureIgnoresNoLocalSubscriptions(t *testing.T) {
	w := newWorld(t)
	o := w.e.Outbox("bridge") // its subscriptions are No Local, and it is offline
	testkit.Must(t, o.Collect([]string{"t"}, false))
	w.e.SetMemoryPressure(engine.MemoryHigh)
	if _, err := w.e.Publish(&engine.Message{Topic: "t", QoS: 1, From: o.ClientID()}); err != nil {
		t.Errorf("a message that nobody would queue was rejected: %v", err)
	}
}

func TestMemoryPressureFindsConnectedGroupMember(t *testing.T) {
	w := newWorld(t)
	for i := range 300 {
		c := w.connect(packet.V5, fmt.Sprint("member", i))
		c.say(sub("$share/g/t", 1))
		if i < 260 {
			c.hangUp()
		}
	}
	w.commit()
	w.e.SetMemoryPressure(engine.MemoryHigh)
	if _, err := w.e.Publish(&engine.Message{Topic: "t", QoS: 1}); err != nil {
		t.Errorf("a message for a group with connected members was rejected: %v", err)
	}
}

func TestMemoryPressureRejectsImports(t *testing.T) {
	w := newWorld(t)
	w.e.SetMemoryPressure(engine.MemoryHigh)
	for qos := range packet.QoS(2) {
		m := &engine.Message{Topic: "t", Payload: make([]byte, 64<<10), QoS: qos}
		_, err := w.e.ImportSession(t.Context(), engine.ImportedSession{ClientID: "c", Queue: []*engine.Message{m}})
		if _, exists := w.e.Session("c"); exists || !errors.Is(err, engine.ErrQuota) {
			t.Errorf("ImportSession with QoS %d: got %v, session %v; want ErrQuota and no session", qos, err, exists)
		}
		if err := w.e.Retain(m); !errors.Is(err, engine.ErrQuota) || w.e.RetainedOf("t") != nil {
			t.Errorf("Retain with QoS %d: got %v, want ErrQuota and no message", qos, err)
		}
	}
}

// The client of a handover is about to read its queue, so only critical pressure stops the handover.
func TestMemoryPressureAndHandover(t *testing.T) {
	for pressure, want := range map[engine.MemoryPressure]error{engine.MemoryHigh: nil, engine.MemoryCritical: engine.ErrQuota} {
		e, err := engine.New(engine.Options{})
		testkit.Must(t, err)
		defer e.Close(context.Background())
		l, err := e.AddListener(engine.ListenerOptions{Name: "external", Protocol: "mqtt:tcp"})
		testkit.Must(t, err)
		done := make(chan struct{})
		e.SetPredecessor(&engine.Predecessor{Take: func(ctx context.Context, h *engine.Handover) error {
			defer close(done)
			if _, err := h.Begin(ctx); err != nil {
				t.Error(err)
				return err
			}
			e.SetMemoryPressure(pressure)
			err := h.Add(ctx, []*packet.Publish{{Topic: []byte("t")}})
			if s, _ := e.Session("c"); !errors.Is(err, want) || (s.QueueLen == 1) != (want == nil) {
				t.Errorf("pressure %d: got %v and %d queued messages, want %v", pressure, err, s.QueueLen, want)
			}
			return err
		}})
		c, err := inproc.Dial(l, engine.ConnInfo{}, nil)
		testkit.Must(t, err)
		defer c.Close()
		testkit.Must(t, c.Send(&packet.Connect{ClientID: "c", SessionExpiry: 60}))
		<-done
	}
}

package engine_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// These tests are a model at a quarter of the real size, in which spillUnit stands for 1 MiB. Their messages exceed the 64 units
// that a clean session may have in memory.
const (
	spillUnit                = 256 << 10
	spillMessages, spillSize = 400, spillUnit / 4
)

// spillScene has the clean session "slow" on node 0, which takes no messages yet, and a publisher on the last node.
type spillScene struct {
	*spaceScene
	slow      *wire
	publisher *wire
	sent      int
}

func inSpillScene(t *testing.T, nodes int, filter string, test func(t *testing.T, c *spillScene)) {
	engine.SetFallbackQueueBytes(t, 64*spillUnit)
	inSpaceScene(t, nodes, func(t *testing.T, scene *spaceScene) {
		forcePaging(t, 0) // the engine has to start its rounds by itself
		c := &spillScene{spaceScene: scene}
		for _, s := range c.stores {
			s.unlimited = true
		}
		c.nodes[0].e.Backlog().SetMemory(16 * spillUnit)
		c.slow = c.connect(0, "slow")
		c.slow.say(sub(filter, 2))
		c.publisher = c.connect(nodes-1, "publisher")
		c.settle()
		c.slow.all()
		test(t, c)
	})
}

func (c *spillScene) connect(node int, id string) *wire {
	p := c.nodes[node].connect(packet.V5, id, clean, func(p *packet.Connect) { p.ReceiveMaximum = 8 })
	c.settle()
	p.want("CONNACK 0x0 false")
	return p
}

func spillPayload(n int) []byte { return fmt.Appendf(nil, "%-*d", spillSize, n) }

// publish sends n messages, and checks that each is acknowledged.
func (c *spillScene) publish(n int, qos packet.QoS) {
	c.t.Helper()
	for range n {
		c.sent++
		id := uint16(c.sent)
		c.publisher.say(pub("t", string(spillPayload(c.sent)), qos, id))
		c.step()
		if qos == 1 {
			c.publisher.want(fmt.Sprint("PUBACK #", id))
			continue
		}
		c.publisher.say(ack(packet.TypePubrel, id))
		c.publisher.want(fmt.Sprint("PUBREC #", id), fmt.Sprint("PUBCOMP #", id))
	}
}

// drain has a client take all its messages, and returns their numbers.
func (c *spillScene) drain(p *wire) (got []int) {
	for idle := 0; idle < 3; idle++ {
		for _, x := range p.all() {
			idle = 0
			switch x := x.(type) {
			case *packet.Publish:
				var n int
				_, _ = fmt.Sscan(strings.TrimSpace(string(x.Payload[:10])), &n)
				got = append(got, n)
				p.say(ack(map[packet.QoS]packet.Type{1: packet.TypePuback, 2: packet.TypePubrec}[x.QoS], x.PacketID))
			case *packet.Ack:
				p.say(ack(packet.TypePubcomp, x.PacketID))
			}
		}
		time.Sleep(10 * time.Millisecond) // in the bubble, for the pager's polls
		c.step()
	}
	return got
}

func (c *spillScene) wantEmptyStore() {
	c.t.Helper()
	c.settle()
	if s := c.nodes[0].e.Backlog().Stats(); s.Pages != 0 || s.FileBytes != 0 {
		c.t.Errorf("got %+v, want no pages and no files", s)
	}
}

func numbersUpTo(n int) (all []int) {
	for i := range n {
		all = append(all, i+1)
	}
	return all
}

func TestLongQueueOfACleanSessionContinuesOnDisk(t *testing.T) {
	for _, qos := range []packet.QoS{1, 2} {
		t.Run(fmt.Sprint("QoS ", qos), func(t *testing.T) {
			inSpillScene(t, 1, "t", func(t *testing.T, c *spillScene) {
				w := c.nodes[0]
				before := w.m.Staged()
				if c.publish(100, qos); w.m.Staged() != before {
					t.Errorf("a queue of 25 units has staged %d bytes", w.m.Staged()-before)
				}
				c.publish(spillMessages-100, qos)
				if s := w.e.Backlog().Stats(); s.LiveBytes < 24*spillUnit || w.m.Staged()-before > spillUnit {
					t.Errorf("got %+v and %d bytes in the journal, want the messages only in pages", s, w.m.Staged()-before)
				}
				if !w.m.Clean() {
					t.Error("the store cannot be cleaned")
				}
				if got := c.drain(c.slow); !slices.Equal(got, numbersUpTo(spillMessages)) || c.dropped() != 0 {
					t.Errorf("got %v and %d drops, want all in order", got, c.dropped())
				}
				c.wantEmptyStore()
			})
		})
	}
}

func TestSpilledQueuesShareTheirMessages(t *testing.T) {
	inSpillScene(t, 1, "t", func(t *testing.T, c *spillScene) {
		var last *wire
		for i := range 15 {
			last = c.connect(0, fmt.Sprint("other", i))
			last.say(sub("t", 1))
			c.settle()
			last.all()
		}
		c.publish(spillMessages, 1)
		if s := c.nodes[0].e.Backlog().Stats(); s.WrittenBytes < 24*spillUnit || s.WrittenBytes > 64*spillUnit {
			t.Errorf("got %+v for 16 queues, want each message about once", s)
		}
		if got := c.drain(last); !slices.Equal(got, numbersUpTo(spillMessages)) {
			t.Errorf("got %v, want all in order", got)
		}
	})
}

func TestSpilledQueueEndsWithItsConnection(t *testing.T) {
	for name, end := range map[string]func(*spillScene){
		"disconnect": func(c *spillScene) { c.slow.hangUp() },
		"crash":      func(c *spillScene) { c.restart(0) },
	} {
		t.Run(name, func(t *testing.T) {
			inSpillScene(t, 1, "t", func(t *testing.T, c *spillScene) {
				c.publish(spillMessages, 1)
				end(c)
				c.wantEmptyStore()
				if _, exists := c.nodes[0].e.Session("slow"); exists || c.dropped() == 0 {
					t.Errorf("the session exists: %v, and %d drops are counted", exists, c.dropped())
				}
			})
		})
	}
}

func TestSpilledJobsPassToAnotherMember(t *testing.T) {
	inSpillScene(t, 1, "$share/g/t", func(t *testing.T, c *spillScene) {
		c.publish(spillMessages, 1)
		other := c.connect(0, "other")
		other.say(sub("$share/g/t", 1))
		c.settle()
		c.slow.hangUp()
		if got := c.drain(other); !slices.Equal(slices.Sorted(slices.Values(got)), numbersUpTo(spillMessages)) {
			t.Errorf("got %v, want each job once", got)
		}
		c.wantEmptyStore()
	})
}

// Whatever the store's state, no node rejects a message for a clean session, and that session gets the newest ones in order.
func TestSpilledQueueRejectsNothing(t *testing.T) {
	for name, c := range map[string]struct {
		nodes   int
		trouble func(*spillScene)
	}{
		"at its share":                 {1, func(c *spillScene) { c.stores[0].unlimited = false }},
		"full store":                   {1, func(c *spillScene) { c.stores[0].forced = true }},
		"full store of another node":   {2, func(c *spillScene) { c.stores[0].forced = true }},
		"at its share on another node": {2, func(c *spillScene) { c.stores[0].unlimited = false }},
		"failing store":                {1, func(c *spillScene) { c.stores[0].failing.Store(true) }},
	} {
		t.Run(name, func(t *testing.T) {
			inSpillScene(t, c.nodes, "t", func(t *testing.T, scene *spillScene) {
				scene.publish(spillMessages, 1)
				synctest.Wait()
				c.trouble(scene)
				scene.step()
				scene.publish(spillMessages, 1)
				got := scene.drain(scene.slow)
				if !slices.IsSorted(got) || !slices.Contains(got, scene.sent) || len(got) == scene.sent || int64(scene.sent-len(got)) != scene.dropped() {
					t.Errorf("got %v and %d drops of %d messages", got, scene.dropped(), scene.sent)
				}
				if overflows := scene.nodes[0].e.Overflows(); len(overflows) != 1 || overflows[0].Dropped != scene.dropped() {
					t.Errorf("got %+v, want the drops of the client", overflows)
				}
			})
		})
	}
}

// The durable holder takes two thirds of what the store shares, half before the clean queue spills and half afterwards.
func TestSpilledQueueGivesWayToDurableHolders(t *testing.T) {
	for name, hold := range map[string]func(*spillScene){
		"offline session":   func(c *spillScene) { c.offlineSubscriber("archive", engine.DefaultZoneName, 0, "held/#") },
		"connected session": func(c *spillScene) { c.subscriber("archive", engine.DefaultZoneName, 0, "held/#") },
		"stream":            func(c *spillScene) { c.addStream(0, "held") },
	} {
		t.Run(name, func(t *testing.T) {
			inSpillScene(t, 1, "t", func(t *testing.T, c *spillScene) {
				const half = storeCapacity / 4
				e := c.nodes[0].e
				c.stores[0].unlimited = false
				e.Backlog().SetMemory(64 << 10)
				hold(c)
				accepted := len(c.flood(0, "held/a", half))
				c.publish(spillMessages, 1)
				accepted += len(c.flood(0, "held/b", half))
				c.settle()
				if want := 2 * (half / 2000); accepted != want {
					t.Errorf("got %d accepted messages, want %d", accepted, want)
				}
				holders := e.Usage().Disk.Holders
				if h := holders[0]; h.Name == "slow" || h.Messages != int64(accepted) || h.Limited {
					t.Errorf("got the holders %+v, want a durable one with %d messages first", holders, accepted)
				}
				if slow, _ := e.Session("slow"); slow.QueueDropped == 0 {
					t.Error("the clean queue has dropped nothing")
				}
			})
		})
	}
}

// leaveMemory tells the engine of node 0 that the rest of the process leaves that many bytes to the clean queues.
func (c *spillScene) leaveMemory(bytes int64) {
	c.nodes[0].e.SetMemoryUse(engine.MemoryUse{High: bytes / 7 * 8, Limit: 1 << 40})
}

func TestManySlowCleanSessionsLoseNothing(t *testing.T) {
	const viewers, each, size, allowance = 40, 30, 20 << 10, 4 << 20
	for name, shortage := range map[string]func(*spillScene){
		"before any pressure": func(c *spillScene) { c.leaveMemory(allowance) },
		"under pressure":      func(c *spillScene) { c.nodes[0].e.SetMemoryPressure(engine.MemoryHigh) },
	} {
		t.Run(name, func(t *testing.T) {
			inSpillScene(t, 1, "t", func(t *testing.T, c *spillScene) {
				e := c.nodes[0].e
				e.Backlog().SetMemory(1 << 20)
				var all []*wire
				for i := range viewers {
					p := c.nodes[0].connect(packet.V5, fmt.Sprint("viewer", i), clean, func(p *packet.Connect) { p.ReceiveMaximum = 1 })
					p.say(sub(fmt.Sprint("v/", i), 1))
					all = append(all, p)
				}
				c.settle()
				shortage(c)
				for n := 1; n <= each; n++ {
					for i := range viewers {
						if !c.send(0, engine.Message{Topic: fmt.Sprint("v/", i)}, fmt.Sprint(n), size) {
							t.Fatalf("message %d for viewer %d was rejected", n, i)
						}
					}
					c.step()
				}
				c.settle()
				const windows = viewers * 2 * size
				if used := e.Usage().Memory.Used; used > allowance+windows {
					t.Errorf("the queues take %d bytes of memory, want at most %d", used, allowance+windows)
				}
				for i, p := range all {
					if got := c.drain(p); !slices.Equal(got, numbersUpTo(each)) {
						t.Fatalf("viewer %d got %v, want all in order", i, got)
					}
				}
				c.wantEmptyStore()
			})
		})
	}
}

func TestCleanQueueKeepsItsShareOfMemoryWhenItsPagesGo(t *testing.T) {
	const allowance = 16 * spillUnit
	inSpillScene(t, 1, "t", func(t *testing.T, c *spillScene) {
		e := c.nodes[0].e
		e.Backlog().SetMemory(spillUnit)
		c.leaveMemory(allowance)
		if c.publish(20, 1); e.Backlog().Stats().WrittenBytes > 0 {
			t.Errorf("got %+v after a short burst, want nothing written", e.Backlog().Stats())
		}
		c.publish(80, 1)
		c.stores[0].unlimited = false
		c.stores[0].taken.Store(storeCapacity - 1)
		c.settle()
		const fit = allowance / 4 * 3 / spillSize
		got, newest := c.drain(c.slow), numbersUpTo(c.sent)[c.sent-fit:]
		if len(got) == c.sent || !slices.Equal(got[max(len(got)-fit, 0):], newest) {
			t.Errorf("got %v, want some drops, and then at least the newest %d messages", got, fit)
		}
	})
}

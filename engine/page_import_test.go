package engine_test

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// inImportScene has the imported session "device", with the message 1 from its old broker.
func inImportScene(t *testing.T, test func(t *testing.T, c *spillScene)) {
	inSpillScene(t, 1, "other", func(t *testing.T, c *spillScene) {
		c.sent, c.unlimited = 1, true
		_, err := c.nodes[0].e.ImportSession(t.Context(), engine.ImportedSession{
			ClientID: "device", Subscriptions: []engine.Subscription{{Filter: "t", QoS: 1}},
			Queue: []*engine.Message{{Topic: "t", QoS: 1, Payload: spillPayload(1)}},
		})
		testkit.Must(t, err)
		test(t, c)
	})
}

// oldBroker returns a predecessor that has the messages up to last for the device.
func oldBroker(last int) *engine.Predecessor {
	return &engine.Predecessor{Link: "old", Take: func(ctx context.Context, h *engine.Handover) error {
		if _, err := h.Begin(ctx); err != nil {
			return err
		}
		for some := range slices.Chunk(numbersUpTo(last), 32) {
			var list []*packet.Publish
			for _, n := range some {
				list = append(list, &packet.Publish{Topic: []byte("t"), QoS: 1, Payload: spillPayload(n)})
			}
			if err := h.Add(ctx, list); err != nil {
				return err
			}
		}
		return h.Finish(ctx)
	}}
}

// bridge publishes n messages as the bridge from the old broker does.
func (c *spillScene) bridge(n int) {
	for range n {
		c.sent++
		if !c.send(0, engine.Message{Topic: "t", From: engine.LinkPrefix + "outbox/old"}, fmt.Sprint(c.sent), spillSize) {
			c.t.Fatalf("message %d was rejected", c.sent)
		}
		c.step()
	}
}

// moveDevice connects the device, and waits for its handover.
func (c *spillScene) moveDevice() *wire {
	p := c.nodes[0].connect(packet.V5, "device", func(p *packet.Connect) { p.ReceiveMaximum = 8 })
	c.until("the device", func() bool { c.step(); return c.nodes[0].e.PendingImports() == nil })
	c.settle()
	return p
}

func TestImportedSessionQueuesOnDisk(t *testing.T) {
	inImportScene(t, func(t *testing.T, c *spillScene) {
		c.publish(spillMessages, 1)
		if s := c.nodes[0].e.Backlog().Stats(); s.LiveBytes < 64*spillUnit {
			t.Errorf("got %+v, want the queue in pages", s)
		}
		c.restart(0)
		if got := c.drain(c.moveDevice()); !slices.Equal(got, numbersUpTo(c.sent)) {
			t.Errorf("got %v, want all in order", got)
		}
	})
}

func TestLongHandoverKeepsTheOrderWithoutDuplicates(t *testing.T) {
	inImportScene(t, func(t *testing.T, c *spillScene) {
		w := c.nodes[0]
		w.e.SetPredecessor(oldBroker(0))
		c.bridge(spillMessages)
		c.restart(0) // the engine restores the copies before it learns of the predecessor
		w.e.Backlog().SetMemory(16 * spillUnit)
		c.settle()
		w.e.SetPredecessor(oldBroker(c.sent))
		device := c.moveDevice()
		c.publisher = c.connect(0, "publisher")
		c.publish(spillMessages, 1) // behind the messages of the handover, which stay in memory
		if got := c.drain(device); !slices.Equal(got, numbersUpTo(c.sent)) {
			t.Errorf("got %v, want each message once and in order", got)
		}
	})
}

// Copies that are already on disk cannot be discarded, so the device gets them again.
func TestLatePredecessorLosesNothing(t *testing.T) {
	inImportScene(t, func(t *testing.T, c *spillScene) {
		e := c.nodes[0].e
		c.bridge(50)
		e.SetPredecessor(oldBroker(0))
		c.bridge(spillMessages)
		e.SetPredecessor(oldBroker(c.sent))
		if c.dropped() > 0 {
			t.Errorf("got %d drops before the handover", c.dropped())
		}
		got := c.drain(c.moveDevice())
		if len(got) < c.sent || !slices.Equal(got[:c.sent], numbersUpTo(c.sent)) || !slices.IsSorted(got[c.sent:]) {
			t.Errorf("got %v, want all in order, and then only copies", got)
		}
	})
}

// The last step of a migration imports the old broker's queue, after the session has collected newer messages.
func TestImportPrecedesAQueueOnDisk(t *testing.T) {
	for name, interrupt := range map[string]func(*spillScene){
		"without a restart": func(*spillScene) {},
		"after a restart":   func(c *spillScene) { c.restart(0) },
		"after a restart with messages in flight": func(c *spillScene) {
			c.moveDevice()
			c.restart(0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inImportScene(t, func(t *testing.T, c *spillScene) {
				e := c.nodes[0].e
				x := engine.ImportedSession{ClientID: "device"}
				for n := range 20 {
					x.Queue = append(x.Queue, &engine.Message{Topic: "t", QoS: 1, Payload: spillPayload(n + 1)})
				}
				c.sent = len(x.Queue)
				if c.publish(100, 1); e.Backlog().Stats().Pages == 0 {
					t.Fatal("the queue has no pages")
				}
				_, err := e.ImportSession(t.Context(), x)
				testkit.Must(t, err)
				interrupt(c)
				if got := c.drain(c.moveDevice()); !slices.Equal(got, numbersUpTo(c.sent)) {
					t.Errorf("got %v, want each message once and in order", got)
				}
			})
		})
	}
}

// A takeover that is repeated after a crash finds the messages that have moved to disk.
func TestPacedImportPagesItsQueueAndRepeatsNothing(t *testing.T) {
	inSpillScene(t, 1, "other", func(t *testing.T, c *spillScene) {
		limited := engine.DefaultZone()
		limited.MaxQueueLen = 10 // it does not apply to an import
		x := engine.ImportedSession{ClientID: "device", IsPaced: true, Subscriptions: []engine.Subscription{{Filter: "t", QoS: 1}}}
		for _, last := range []int{spillMessages / 2, spillMessages} {
			for n := len(x.Queue) + 1; n <= last; n++ {
				x.Queue = append(x.Queue, &engine.Message{Topic: "t", QoS: 1, Payload: spillPayload(n)})
			}
			testkit.Must(t, c.nodes[0].e.SetZone(engine.DefaultZoneName, limited))
			e, done, most := c.nodes[0].e, make(chan error, 1), int64(0)
			go func() {
				_, err := e.ImportSession(t.Context(), x)
				done <- err
			}()
			c.until("the import", func() bool {
				c.step()
				_, queued, _ := e.Waiting("device", 0, 0) // the session may not exist yet
				most = max(most, (int64(queued)-e.Backlog().Stats().PagedOut)*spillSize)
				return len(done) > 0
			})
			testkit.Must(t, <-done)
			if most > 32*spillUnit {
				t.Errorf("the queue took %d bytes of memory", most)
			}
		}
		if got := c.drain(c.moveDevice()); !slices.Equal(got, numbersUpTo(spillMessages)) {
			t.Errorf("got %v, want each message once and in order", got)
		}
	})
}

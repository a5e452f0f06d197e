package engine

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// TestManyFilters has a packet with many filters handled apart from the driver: what follows it in the same read comes
// after it, and the subscriptions of a session that ends are gone in the end.
func TestManyFilters(t *testing.T) {
	w := newWorld(t)
	c := w.connect(packet.V5, "c")
	const n = manyFilters + 500
	sub, unsub := &packet.Subscribe{PacketID: 1}, &packet.Unsubscribe{PacketID: 2}
	for i := range n {
		sub.Filters = append(sub.Filters, packet.Subscription{Filter: fmt.Sprint("t/", i)})
		unsub.Filters = append(unsub.Filters, fmt.Sprint("t/", i))
	}
	last := fmt.Sprint("t/", n-1)
	if next := c.say(sub, pub(last, "x", 0, 0)); next != Hold {
		t.Fatalf("Feed: got %v, want %v", next, Hold)
	}
	w.e.workers.wg.Wait()
	if ack := want[*packet.Suback](c); len(ack.Codes) != n {
		t.Fatalf("%d codes, want %d", len(ack.Codes), n)
	}
	if m := want[*packet.Publish](c); string(m.Topic) != last {
		t.Fatalf("topic: got %q, want %q", m.Topic, last)
	}
	if c.resumed != 1 || c.c.hs != nil {
		t.Fatalf("resumed %d times, handshake %v", c.resumed, c.c.hs)
	}
	c.say(unsub, pub(last, "x", 0, 0), &packet.Pingreq{})
	w.e.workers.wg.Wait()
	if ack := want[*packet.Unsuback](c); len(ack.Codes) != n || ack.Codes[n-1] != packet.Success {
		t.Fatalf("%d codes, want %d", len(ack.Codes), n)
	}
	want[*packet.Pingresp](c)

	c.say(sub)
	w.e.workers.wg.Wait()
	if got := w.e.Stats().Subscriptions.Count; got != n {
		t.Fatalf("%d subscriptions, want %d", got, n)
	}
	c.hangUp()
	w.e.workers.wg.Wait()
	if got := w.e.Stats(); got.Subscriptions.Count != 0 || got.Topics.Count != 0 || got.Routes.Count != 0 {
		t.Fatalf("left: %+v", got)
	}
}

// slowDeriver offloads every message, and then waits for a value from the channel.
type slowDeriver chan struct{}

func (slowDeriver) Match(string) any { return true }

func (s slowDeriver) Derive(d *Derivation, _ *Message, _ any) error {
	if d.CanOffload() {
		return ErrOffload
	}
	if d.Offloaded() {
		<-s
	}
	return nil
}

// A client with a will has sent two messages and DISCONNECT, and a rule is still busy with the first message.
func TestOffloadedInputComesFirst(t *testing.T) {
	takeOver := func(w *world) *client {
		next := w.dial(packet.V5)
		next.say(&packet.Connect{Version: packet.V5, CleanStart: true, ClientID: "p"})
		return next
	}
	for name, tc := range map[string]struct {
		run  func(t *testing.T, w *world, old *client, finish func())
		want []string
	}{
		"takeover": {func(t *testing.T, w *world, _ *client, finish func()) {
			next := takeOver(w)
			finish()
			if code := want[*packet.Connack](next).Code; code != packet.Success {
				t.Errorf("got %v, want success", code)
			}
		}, []string{"1", "2"}},
		"takeover that gives up": {func(t *testing.T, w *world, _ *client, finish func()) {
			next := takeOver(w)
			time.Sleep(time.Minute)
			finish()
			if code := want[*packet.Connack](next).Code; code != packet.ServerUnavailable {
				t.Errorf("got %v, want %v", code, packet.ServerUnavailable)
			}
		}, []string{"will"}},
		"move that gives up": {func(t *testing.T, w *world, old *client, finish func()) {
			ctx, cancel := context.WithTimeout(t.Context(), batchWait)
			defer cancel()
			if _, err := w.e.BeginMove(ctx, MoveRequest{ClientID: "p", Fence: Fence{Epoch: 1}, End: true}); err != errInputPending {
				t.Errorf("got %v, want %v", err, errInputPending)
			}
			finish()
		}, []string{"1", "2"}},
		"connection reset": {func(_ *testing.T, _ *world, old *client, finish func()) {
			old.hangUp()
			finish()
		}, []string{"1", "2"}},
		"ended by the broker": {func(_ *testing.T, _ *world, old *client, finish func()) {
			old.c.End(ReasonBusy, "")
			finish()
		}, []string{"will"}},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.Bubble(t, func(t *testing.T) {
				w, slow := newWorld(t), make(slowDeriver)
				w.e.SetDeriver(slow)
				s := w.connect(packet.V311, "s")
				s.subscribe("t", 0)
				old := w.connect(packet.V311, "p", func(c *packet.Connect) { c.Will = &packet.Will{Topic: "t", Payload: []byte("will")} })
				old.say(pub("t", "1", 0, 0), pub("t", "2", 0, 0), &packet.Disconnect{})
				synctest.Wait()
				tc.run(t, w, old, func() {
					close(slow)
					w.e.workers.wg.Wait()
				})
				for _, payload := range tc.want {
					s.expect("t", payload, 0)
				}
				s.silent()
			})
		})
	}
}

// A connection that keeps sending slow messages is taken over all the same.
func TestTakeoverOfBusyConnection(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		w, slow := newWorld(t), make(slowDeriver)
		w.e.SetDeriver(slow)
		old, next := w.connect(packet.V5, "p"), w.dial(packet.V5)
		old.say(pub("t", "x", 0, 0))
		next.say(&packet.Connect{Version: packet.V5, CleanStart: true, ClientID: "p"})
		for i := 0; i < 100 && !old.isClosed(); i++ {
			slow <- struct{}{}
			synctest.Wait()
			old.say(pub("t", "x", 0, 0))
			time.Sleep(300*time.Millisecond + time.Microsecond)
		}
		close(slow)
		w.e.workers.wg.Wait()
		if code := want[*packet.Connack](next).Code; code != packet.Success {
			t.Errorf("got %v, want success", code)
		}
	})
}

// prioritized is a transport that records the requests for priority.
type prioritized struct {
	*client
	requests []time.Duration
}

func (p *prioritized) Prioritize(d time.Duration) { p.requests = append(p.requests, d) }

func TestPriorityOfConsumers(t *testing.T) {
	for _, c := range []struct {
		name           string
		published, due int
		want           []time.Duration
	}{
		{"keeps up", 0, 40, nil},
		{"is behind", 0, 200, []time.Duration{priorityLease, 0}},
		{"floods", 200, 200, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld(t)
			s := &prioritized{client: w.connect(packet.V5, "s")}
			s.c.t = s
			s.subscribe("t", 1)
			for range c.published {
				s.say(pub("other", "", 0, 0))
			}
			w.publishCount("t", c.due, 1)
			s.take(c.due)
			w.pass(2 * priorityLease)
			s.say(&packet.Pingreq{})
			if !slices.Equal(s.requests, c.want) {
				t.Errorf("got the requests %v, want %v", s.requests, c.want)
			}
		})
	}
}

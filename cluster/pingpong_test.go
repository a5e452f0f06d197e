//go:build !windows && integration

package cluster_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// wanderer is a client of MQTT 5.0 that takes messages of QoS 2, at any node, with the memory that the protocol asks of it.
type wanderer struct {
	*testclient.Conn
	id   string
	held map[uint16]bool // identifiers of QoS 2 that were not released
	got  []string
}

// enter connects the client at a node and leaves its connection before as it is.
func (w *wanderer) enter(b *box) error {
	g, err := b.knock(w.id, func(m *packet.Connect) { m.CleanStart, m.SessionExpiry = false, 3600 })
	if err == nil {
		w.Conn = g
	}
	return err
}

// subscribe takes all messages of a filter, up to QoS 2, on a connection on which nothing else is on its way.
func (w *wanderer) subscribe(filter string) error {
	if err := w.Send(&packet.Subscribe{PacketID: 1, Filters: []packet.Subscription{{Filter: filter, QoS: 2}}}); err != nil {
		return err
	}
	p, err := w.Next(testkit.Timeout)
	if _, ok := p.(*packet.Suback); err == nil && !ok {
		err = fmt.Errorf("SUBSCRIBE was answered by %T", p)
	}
	return err
}

// take takes what comes until that are so many new messages.
func (w *wanderer) take(n int) error {
	for n > 0 {
		p, err := w.Next(testkit.Timeout)
		if err != nil {
			return err
		}
		answer := packet.Ack{}
		switch p := p.(type) {
		case *packet.Publish:
			if p.QoS != 2 {
				return fmt.Errorf("%s came with QoS %d", p.Payload, p.QoS)
			}
			if !w.held[p.PacketID] {
				w.held[p.PacketID] = true
				w.got = append(w.got, string(p.Payload))
				n--
			}
			answer = packet.Ack{Kind: packet.TypePubrec, PacketID: p.PacketID}
		case *packet.Ack:
			delete(w.held, p.PacketID)
			answer = packet.Ack{Kind: packet.TypePubcomp, PacketID: p.PacketID}
		case *packet.Disconnect:
			return p.Code
		}
		if answer.Kind != 0 {
			if err := w.Send(&answer); err != nil {
				return err
			}
		}
	}
	return nil
}

// TestPingPong has a client with a backlog of 10 000 messages of QoS 2 go from node to node while others publish: each comes once, in order.
func TestPingPong(t *testing.T) {
	f := newFleet(t, 3, map[string]string{"zone.external.max_mqueue_len": "0"})
	f.start(f.boxes...)
	f.agree(3, f.boxes...)
	f.registered(f.boxes...)
	w := &wanderer{id: "wanderer", held: map[uint16]bool{}}
	testkit.Eventually(f.t, "the client is let in", func() bool { return w.enter(f.boxes[0]) == nil })
	if err := w.subscribe("way/#"); err != nil {
		t.Fatal(err)
	}
	w.Close()

	backlog, more := 10_000, 3_000
	if testing.Short() {
		backlog, more = 1000, 300
	}
	publish := func(b *box, name string, n int) {
		c := f.enter(b, name, nil)
		window := make(chan struct{}, 100)
		for i := range n {
			window <- struct{}{}
			acknowledged := c.Begin("way/x", 2, false, fmt.Sprint(name, ":", i))
			go func() {
				if err := acknowledged(); err != nil {
					t.Errorf("%s: message %d was not acknowledged: %v", name, i, err)
				}
				<-window
			}()
		}
		for range cap(window) {
			window <- struct{}{}
		}
	}
	publish(f.boxes[2], "before", backlog)
	var done atomic.Bool
	go func() {
		defer done.Store(true)
		publish(f.boxes[1], "meanwhile", more)
	}()
	moves := 0
	for at := 1; len(w.got) < backlog+more; at++ {
		old := w.Conn
		if err := w.enter(f.boxes[at%3]); err != nil {
			t.Fatalf("move %d, after %d messages: %v", moves+1, len(w.got), err)
		}
		if !w.Ack.SessionPresent {
			t.Fatalf("move %d, after %d messages: no session", moves+1, len(w.got))
		}
		if moves++; moves > 1 {
			if code, err := ended(old); code != packet.SessionTakenOver {
				t.Fatalf("move %d: the connection before ended with %v, %v; want 0x8E", moves, code, err)
			}
		}
		old.Close()
		if err := w.take(min(400, backlog+more-len(w.got))); err != nil {
			t.Fatalf("after %d moves and %d messages: %v", moves, len(w.got), err)
		}
	}
	testkit.Eventually(t, "all messages are acknowledged", done.Load)
	next := map[string]int{}
	for _, text := range w.got {
		from, _, _ := strings.Cut(text, ":")
		if want := fmt.Sprint(from, ":", next[from]); text != want {
			t.Fatalf("%s came, want %s", text, want)
		}
		next[from]++
	}
	if next["before"] != backlog || next["meanwhile"] != more {
		t.Errorf("%d of %d, and %d of %d came", next["before"], backlog, next["meanwhile"], more)
	}
	t.Logf("%d moves", moves)
	// And nothing comes again behind them.
	c := f.enter(f.boxes[0], "last", nil)
	if err := c.Publish("way/x", 2, false, "end"); err != nil {
		t.Fatal(err)
	}
	if err := w.take(1); err != nil || w.got[len(w.got)-1] != "end" {
		t.Errorf("got %q, %v; want the end", w.got[len(w.got)-1], err)
	}
	for _, b := range f.boxes {
		testkit.Eventually(f.t, "moves are over at "+b.Name, func() bool {
			return b.figure("lacewing_registry_sessions_arriving") == "0" && b.figure("lacewing_registry_sessions_leaving") == "0"
		})
	}
}

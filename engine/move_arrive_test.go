package engine

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// TestBehindInOrder publishes between the word of the old home that nothing more comes by way of it, and what follows
// from that: other goroutines may do so. What has waited goes out first.
func TestBehindInOrder(t *testing.T) {
	w := newWorld(t)
	c := w.connect(packet.V5, "c")
	c.subscribe("a", 1)
	s := w.e.sessionOf("c")
	in := &arrival{origins: origins{nodes: []string{"old", "self"}, self: 1}, from: "old", token: "t"}
	in.sure.Store(true)
	in.straight.Store(in.all())
	s.moving.Store(&moving{in: in})
	publish := func(text string) {
		t.Helper()
		if _, err := w.e.Publish(&Message{Topic: "a", Payload: []byte(text), QoS: 1}); err != nil {
			t.Fatal(err)
		}
	}
	publish("1")
	c.silent()
	s.mu.Lock()
	in.done.Store(in.all())
	s.mu.Unlock()
	publish("2")
	b := w.e.borrow()
	w.e.arrived(b, s)
	b.giveBack()
	c.expect("a", "1", 1)
	c.expect("a", "2", 1)
	if s.moving.Load() != nil {
		t.Error("the move is not over")
	}
}

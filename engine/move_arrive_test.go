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
	in := &arrival{nodes: []string{"old", "self"}, self: 1, from: "old", token: "t"}
	in.committed.Store(true)
	in.direct.Store(in.all())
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
	in.drained.Store(in.all())
	s.mu.Unlock()
	publish("2")
	b := w.e.borrowBatch()
	w.e.moves.advanceArrival(b, s)
	b.release()
	c.expect("a", "1", 1)
	c.expect("a", "2", 1)
	if s.moving.Load() != nil {
		t.Error("the move is not over")
	}
}

// The order is given up for an old home that is away or silent, and not for one that is busy with other sessions.
func TestOverdue(t *testing.T) {
	const s = int64(1e9)
	for name, c := range map[string]struct {
		now, lost, lastForwarded int64
		want                     bool
	}{
		"heard lately":     {now: 20 * s},
		"silent":           {now: 21 * s, want: true},
		"busy":             {now: 100 * s, lastForwarded: 99 * s},
		"busy, then quiet": {now: 100 * s, lastForwarded: 80 * s, want: true},
		"busy for ever":    {now: 400 * s, lastForwarded: 400 * s, want: true},
		"away":             {now: 12 * s, lost: 2 * s, lastForwarded: 2 * s, want: true},
	} {
		if got := (&arrival{lastForwarded: s, downSince: c.lost}).overdue(c.now, minOldHomeWait, c.lastForwarded); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

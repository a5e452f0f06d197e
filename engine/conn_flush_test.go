package engine

import (
	"fmt"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// hasty is a carrier that takes a few bytes at a time and has room again, and says so, before Write has returned.
type hasty struct {
	client
	other *Batch
}

func (h *hasty) Write(bufs [][]byte) (int, error) {
	n, err := h.client.Write([][]byte{bufs[0][:min(3, len(bufs[0]))]})
	h.c.Writable(h.other)
	h.other.Flush()
	return n, err
}

// A wake-up that comes while a write is still on its way back is not lost.
func TestWritableDuringWrite(t *testing.T) {
	w := newWorld(t)
	h := &hasty{t: t, w: w, v: packet.V311, b: w.e.NewBatch(), other: w.e.NewBatch()}
	c, err := w.l.Accept(ConnInfo{}, h)
	if err != nil {
		t.Fatal(err)
	}
	h.c = c
	h.hello("h")
	h.subscribe("t", 0)
	p := w.connect(packet.V311, "p")
	for i := range 20 {
		p.say(pub("t", fmt.Sprint(i), 0, 0))
	}
	for i := range 20 {
		h.expect("t", fmt.Sprint(i), 0)
	}
}

// A driver that has rounds sends retained messages itself, a chunk each, behind what came for others.
func TestFlushRound(t *testing.T) {
	w := newWorld(t)
	const n = 6*feedChunk + 1
	p := w.connect(packet.V311, "p")
	for i := range n {
		m := pub(fmt.Sprint("r/", i), "x", 0, 0)
		m.Retain = true
		p.say(m)
	}
	q := w.connect(packet.V311, "q")
	q.subscribe("live", 0)
	s := w.connect(packet.V311, "s")
	live := pub("live", "x", 0, 0).Append(nil, packet.V311)
	subscribe := (&packet.Subscribe{PacketID: 1, Filters: []packet.Subscription{{Filter: "r/#"}}}).Append(nil, packet.V311)
	s.ledger.NoteSent(subscribe)
	s.c.Feed(s.b, subscribe)
	got, rounds := 0, 0
	for more := true; more; rounds++ {
		p.c.Feed(s.b, live)
		more = s.b.FlushRound()
		q.expect("live", "x", 0)
		had := got
		for m := s.next(); m != nil; m = s.next() {
			if m.Type() == packet.TypePublish {
				got++
			}
		}
		if got-had > feedChunk && had > 0 { // the first round has that of SUBSCRIBE too
			t.Fatalf("%d retained messages in one round, want %d at most", got-had, feedChunk)
		}
	}
	if got != n || rounds > n/feedChunk+2 {
		t.Errorf("%d retained messages in %d rounds, want %d", got, rounds, n)
	}
}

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

func TestTopicAlias(t *testing.T) {
	w := newWorld(t, zone(func(z *Zone) { z.MaxTopicAlias, z.MaxTopicAliasOut = 3, 2 }))
	s := w.connect(packet.V5, "s", func(c *packet.Connect) { c.TopicAliasMaximum = 10 })
	s.subscribe("#", 0)
	p := w.connect(packet.V5, "p")
	first := pub("a", "1", 0, 0)
	first.TopicAlias = 3
	again := pub("", "2", 0, 0)
	again.TopicAlias = 3
	p.say(first, again, pub("b", "3", 0, 0), pub("c", "4", 0, 0))
	for i, want1 := range []struct {
		topic string
		alias uint16
	}{{"a", 1}, {"", 1}, {"b", 2}, {"c", 0}} {
		m := want[*packet.Publish](s)
		if string(m.Topic) != want1.topic || m.TopicAlias != want1.alias || string(m.Payload) != fmt.Sprint(i+1) {
			t.Errorf("number %d: got %q alias %d %q, want %q alias %d", i, m.Topic, m.TopicAlias, m.Payload, want1.topic, want1.alias)
		}
	}
	for name, m := range map[string]*packet.Publish{"above the maximum": pub("a", "", 0, 0), "unknown": pub("", "", 0, 0)} {
		c := w.connect(packet.V5, "bad")
		m.TopicAlias = 4
		code := packet.TopicAliasInvalid
		if name == "unknown" {
			m.TopicAlias, code = 2, packet.ProtocolError
		}
		c.say(m)
		if d := want[*packet.Disconnect](c); d.Code != code {
			t.Errorf("%s: got %v, want %v", name, d.Code, code)
		}
	}
}

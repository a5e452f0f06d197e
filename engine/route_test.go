package engine

import (
	"fmt"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// A message to more subscribers than may have output at once reaches all of them, and output memory goes back on the
// way.
func TestWideFanOut(t *testing.T) {
	testkit.SkipRaceInMergeCheck(t)
	w := newWorld(t)
	b := w.e.NewBatch()
	const n = manyTouched + 1000
	conns := make([]*Conn, n)
	for i := range conns {
		conns[i] = w.bare(b, fmt.Sprint("s", i), subscription("t", packet.QoS(i%2)))
	}
	before := w.e.Metrics()
	p := w.bare(b, "p")
	p.Feed(b, pub("t", "x", 1, 1).Append(nil, packet.V311))
	if len(b.touched) > 1001 {
		t.Errorf("%d connections have output before Flush, want those beyond %d and the publisher", len(b.touched), manyTouched)
	}
	b.Flush()
	m := w.e.Metrics()
	if d := m[MessagesSent] - before[MessagesSent]; d != n {
		t.Errorf("messages/sent: got %d, want %d", d, n)
	}
	for i, c := range conns {
		c.mu.Lock()
		if c.out != nil || c.sent.messages != 1 {
			t.Fatalf("subscriber %d: output %v, %d messages", i, c.out != nil, c.sent.messages)
		}
		c.mu.Unlock()
	}
}

// TestForesee has reads of many topics looked at beforehand, which must not matter: not where a read ends within a
// packet, and not when filters change.
func TestForesee(t *testing.T) {
	w := newWorld(t)
	sub := w.connect(packet.V311, "s")
	p := w.connect(packet.V311, "p")
	var in []byte
	for i := range 20 {
		name := fmt.Sprint("t/", i)
		sub.subscribe(name, 0)
		in = pub(name, name, 0, 0).Append(in, packet.V311)
	}
	b := w.e.NewBatch()
	for cut := range len(in) {
		b.prefetchRoutes(packet.V311, in[:cut])
		b.prefetchRoutes(packet.V311, in[cut:]) // what does not begin with a packet
	}
	for round := range 3 {
		p.raw(in)
		for i := range 20 {
			if name := fmt.Sprint("t/", i); round < 2 || i > 0 {
				sub.expect(name, name, 0)
			}
		}
		sub.silent()
		if round == 1 {
			sub.say(&packet.Unsubscribe{PacketID: 1, Filters: []string{"t/0"}})
			want[*packet.Unsuback](sub)
		}
	}
}

func TestWanted(t *testing.T) {
	w := newWorld(t)
	if w.e.HasReceivers("$SYS/a/b") {
		t.Error("nobody has subscribed: got true")
	}
	w.connect(packet.V311, "s").subscribe("$SYS/a/+", 0)
	if !w.e.HasReceivers("$SYS/a/b") || w.e.HasReceivers("$SYS/b") {
		t.Errorf("with $SYS/a/+: got %v for $SYS/a/b and %v for $SYS/b, want true and false", w.e.HasReceivers("$SYS/a/b"), w.e.HasReceivers("$SYS/b"))
	}
	defer w.e.AddHooks("x", Hooks{DroppedFor: func(ClientName, *Message, string) {}})()
	if !w.e.HasReceivers("$SYS/b") {
		t.Error("with a DroppedFor hook: got false")
	}
}

// TestOneAndManySubscribers: a topic that is a filter itself remembers whether others match it, and has its one
// subscriber elsewhere than many.
func TestOneAndManySubscribers(t *testing.T) {
	w := newWorld(t)
	p := w.connect(packet.V5, "p")
	n := 0
	check := func(want ...*client) {
		t.Helper()
		for range 2 { // the second time from what is remembered
			n++
			p.say(pub("a/b", fmt.Sprint(n), 0, 0))
			for _, c := range want {
				c.expect("a/b", fmt.Sprint(n), 0)
			}
		}
	}
	one, two, wild := w.connect(packet.V5, "one"), w.connect(packet.V5, "two"), w.connect(packet.V5, "wild")
	one.subscribe("a/b", 0)
	check(one)
	wild.subscribe("a/+", 0)
	check(one, wild)
	two.subscribe("a/b", 0)
	check(one, two, wild)
	wild.say(&packet.Unsubscribe{PacketID: 1, Filters: []string{"a/+"}})
	want[*packet.Unsuback](wild)
	check(one, two)
	one.say(&packet.Unsubscribe{PacketID: 1, Filters: []string{"a/b"}})
	want[*packet.Unsuback](one)
	check(two)
	one.subscribe("a/b", 0)
	check(one, two)
	one.hangUp()
	two.hangUp()
	wild.subscribe("#", 0)
	check(wild)
	three := w.connect(packet.V5, "three")
	three.subscribe("a/b", 0)
	check(three, wild)
	two.silent()
}

func TestOverlap(t *testing.T) {
	w := newWorld(t)
	s := w.connect(packet.V5, "s")
	id := func(n uint32) func(*packet.Subscribe) { return func(p *packet.Subscribe) { p.SubscriptionID = n } }
	s.subscribe("a/+", 0, id(1))
	s.subscribe("a/#", 2, id(2))
	s.subscribe("a/b", 1)
	w.connect(packet.V5, "p").say(pub("a/b", "x", 2, 1))
	m := s.expect("a/b", "x", 2)
	if len(m.SubscriptionIDs) != 2 || m.SubscriptionIDs[0]+m.SubscriptionIDs[1] != 3 {
		t.Errorf("identifiers: got %v, want 1 and 2", m.SubscriptionIDs)
	}
	s.silent()
}

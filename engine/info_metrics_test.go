package engine

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// Every step moves exactly the metrics that it names.
func TestMetrics(t *testing.T) {
	w := newWorld(t)
	before := w.e.Metrics()
	var a, b *client
	step := func(name string, do func(), moved map[Metric]int64) {
		t.Helper()
		do()
		now := w.e.Metrics()
		for m := range NumMetrics {
			if m == BytesReceived || m == BytesSent {
				continue
			}
			moved[PayloadReceived], moved[PayloadSent] = moved[MessagesReceived], moved[MessagesSent] // each payload has one byte
			if d := now[m] - before[m]; d != moved[m] {
				t.Errorf("%s: %s moved by %d, want %d", name, m.Name(), d, moved[m])
			}
		}
		before = now
	}
	packets := func(in, out int64, rest map[Metric]int64) map[Metric]int64 {
		rest[PacketsReceived], rest[PacketsSent] = in, out
		return rest
	}
	type m = map[Metric]int64
	step("connect", func() { a = w.connect(packet.V311, "a"); b = w.connect(packet.V5, "b") },
		packets(2, 2, m{PacketsConnect: 2, PacketsConnack: 2, AuthAnonymous: 2, SessionsCreated: 2}))
	step("subscribe", func() { a.subscribe("t", 2) }, packets(1, 1, m{PacketsSubscribe: 1, PacketsSuback: 1}))
	step("QoS 0", func() { b.say(pub("t", "x", 0, 0)); a.expect("t", "x", 0) }, packets(1, 1, m{
		PacketsPublishReceived: 1, MessagesReceived: 1, MessagesQoS0Received: 1, PacketsPublishSent: 1, MessagesSent: 1, MessagesQoS0Sent: 1}))
	step("QoS 1", func() { b.say(pub("t", "x", 1, 1)); a.expect("t", "x", 1) }, packets(2, 2, m{
		PacketsPublishReceived: 1, MessagesReceived: 1, MessagesQoS1Received: 1, PacketsPubackSent: 1,
		PacketsPublishSent: 1, MessagesSent: 1, MessagesQoS1Sent: 1, PacketsPubackReceived: 1}))
	step("QoS 2", func() {
		b.say(pub("t", "x", 2, 1))
		a.expect("t", "x", 2)
		b.say(ack(packet.TypePubrel, 1))
	}, packets(4, 4, m{
		PacketsPublishReceived: 1, MessagesReceived: 1, MessagesQoS2Received: 1, PacketsPubrecSent: 1, PacketsPubrelReceived: 1, PacketsPubcompSent: 1,
		PacketsPublishSent: 1, MessagesSent: 1, MessagesQoS2Sent: 1, PacketsPubrecReceived: 1, PacketsPubrelSent: 1, PacketsPubcompReceived: 1}))
	step("nobody wants it", func() { b.say(pub("none", "x", 0, 0)) }, packets(1, 0, m{
		PacketsPublishReceived: 1, MessagesReceived: 1, MessagesQoS0Received: 1, MessagesDropped: 1, MessagesUnmatched: 1}))
	step("missed", func() {
		a.say(ack(packet.TypePuback, 9), ack(packet.TypePubrec, 9), ack(packet.TypePubrel, 9), ack(packet.TypePubcomp, 9))
		a.fetch(packet.TypePubrel)
		a.fetch(packet.TypePubcomp)
	}, packets(4, 2, m{PacketsPubackReceived: 1, PacketsPubrecReceived: 1, PacketsPubrelReceived: 1, PacketsPubcompReceived: 1,
		PacketsPubackMissed: 1, PacketsPubrecMissed: 1, PacketsPubrelMissed: 1, PacketsPubcompMissed: 1, PacketsPubrelSent: 1, PacketsPubcompSent: 1}))
	step("from inside", func() { w.e.Publish(&Message{Topic: "t", Payload: []byte("x"), QoS: 1}); a.expect("t", "x", 1) }, packets(1, 1, m{
		PacketsPublishSent: 1, MessagesSent: 1, MessagesQoS1Sent: 1, PacketsPubackReceived: 1}))
	step("retained", func() {
		x := pub("r", "x", 0, 0)
		x.Retain = true
		b.say(x)
	}, packets(1, 0, m{PacketsPublishReceived: 1, MessagesReceived: 1, MessagesQoS0Received: 1, MessagesDropped: 1, MessagesUnmatched: 1, MessagesRetained: 1}))
	step("$SYS", func() { a.subscribe("$SYS/#", 0); w.e.publishSys("x", []byte("1"), false) }, packets(1, 1, m{PacketsSubscribe: 1, PacketsSuback: 1}))
	step("unsubscribe", func() { a.say(&packet.Unsubscribe{PacketID: 1, Filters: []string{"t"}}) }, packets(1, 1, m{PacketsUnsubscribe: 1, PacketsUnsuback: 1}))
	step("ping", func() { a.say(&packet.Pingreq{}) }, packets(1, 1, m{PacketsPingreq: 1, PacketsPingresp: 1}))
	step("DISCONNECT received", func() { a.say(&packet.Disconnect{}) }, packets(1, 0, m{PacketsDisconnectReceived: 1}))
	step("DISCONNECT sent", func() { w.e.Kick("b") }, packets(0, 1, m{PacketsDisconnectSent: 1}))
	if got := before[BytesReceived]; got == 0 || before[BytesSent] == 0 {
		t.Errorf("bytes: got %d and %d", got, before[BytesSent])
	}
	names := map[string]bool{}
	for m := range NumMetrics {
		if m.Name() == "" || names[m.Name()] {
			t.Errorf("metric %d: name %q is empty or double", m, m.Name())
		}
		names[m.Name()] = true
	}
	if NumMetricsV30 != 43 {
		t.Errorf("metrics of 3.0: got %d, want 43", NumMetricsV30)
	}
}

func TestStats(t *testing.T) {
	w := newWorld(t)
	a := w.connect(packet.V5, "a", persistent)
	b := w.connect(packet.V5, "b")
	a.subscribe("t", 1)
	a.subscribe("$share/g/t", 1)
	b.subscribe("t", 1)
	b.subscribe("$local/t", 1)
	check := func(want ...Stat) {
		t.Helper()
		for i, g := range w.e.Stats().Named() {
			if g.Stat != want[i] {
				t.Errorf("%s: got %+v, want %+v", g.Name, g.Stat, want[i])
			}
		}
	}
	check(Stat{2, 2}, Stat{2, 2}, Stat{1, 1}, Stat{1, 1}, Stat{4, 4}, Stat{4, 4}, Stat{1, 1}, Stat{2, 2}, Stat{0, 0})
	if rows, n := w.e.Routes(0, 10); n != 2 || rows[0].Filter != "$local/t" || rows[1].Filter != "t" {
		t.Errorf("routes: got %v of %d", rows, n)
	}
	if rows := w.e.RoutesOf("t"); len(rows) != 1 {
		t.Errorf("routes of t: got %v", rows)
	}
	b.hangUp()
	a.hangUp()
	check(Stat{0, 2}, Stat{1, 2}, Stat{1, 1}, Stat{1, 1}, Stat{2, 4}, Stat{2, 4}, Stat{1, 1}, Stat{1, 2}, Stat{0, 0})
	w.e.DropSession("a")
	check(Stat{0, 2}, Stat{0, 2}, Stat{0, 1}, Stat{0, 1}, Stat{0, 4}, Stat{0, 4}, Stat{0, 1}, Stat{0, 2}, Stat{0, 0})
}

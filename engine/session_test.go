package engine

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestPersistentSession(t *testing.T) {
	for _, v := range versions {
		t.Run(v.String(), func(t *testing.T) {
			w := newWorld(t, zone(func(z *Zone) { z.SessionExpiry = 2 * time.Hour }))
			s := w.connect(v, "s", persistent)
			s.subscribe("t/#", 2)
			s.hangUp()
			if got, ok := w.e.Session("s"); !ok || got.Connected || got.Subscriptions != 1 {
				t.Fatalf("session: got %+v, %v", got, ok)
			}
			p := w.connect(v, "p")
			for qos := packet.QoS(0); qos <= 2; qos++ {
				p.say(pub("t/1", fmt.Sprint(qos), qos, 5))
			}
			s = w.dial(v)
			a := s.hello("s", persistent)
			if a.SessionPresent != (v != packet.V31) {
				t.Errorf("session present: got %v", a.SessionPresent)
			}
			for qos := packet.QoS(0); qos <= 2; qos++ {
				s.expect("t/1", fmt.Sprint(qos), qos)
			}
			s.silent()
			s.say(&packet.Disconnect{})
			w.pass(2*time.Hour + time.Minute)
			if _, ok := w.e.Session("s"); ok {
				t.Error("session is there after its expiry")
			}
			if got := w.e.Stats().Subscriptions.Count; got != 0 {
				t.Errorf("subscriptions: got %d, want 0", got)
			}
		})
	}
}

// Unacknowledged deliveries go out again with their old identifiers, in order [MQTT-4.4.0-1] [MQTT-4.6.0-1].
func TestRedelivery(t *testing.T) {
	for _, v := range versions {
		t.Run(v.String(), func(t *testing.T) {
			w := newWorld(t)
			s := w.connect(v, "s", persistent)
			s.subscribe("t", 2)
			p := w.connect(v, "p")
			p.say(pub("t", "1", 1, 1), pub("t", "2", 2, 2), pub("t", "3", 2, 3))
			m1 := want[*packet.Publish](s)
			m2 := want[*packet.Publish](s)
			m3 := want[*packet.Publish](s)
			s.say(ack(packet.TypePubrec, m2.PacketID))
			want[*packet.Ack](s)
			s.hangUp()
			s = w.connect(v, "s", persistent)
			r1 := want[*packet.Publish](s)
			r2 := want[*packet.Ack](s)
			r3 := want[*packet.Publish](s)
			if !r1.Dup || r1.PacketID != m1.PacketID || r2.Kind != packet.TypePubrel || r2.PacketID != m2.PacketID || !r3.Dup || r3.PacketID != m3.PacketID {
				t.Errorf("got %s, %s, %s", show(r1), show(r2), show(r3))
			}
			s.say(ack(packet.TypePuback, r1.PacketID), ack(packet.TypePubcomp, r2.PacketID), ack(packet.TypePubrec, r3.PacketID))
			want[*packet.Ack](s)
			s.say(ack(packet.TypePubcomp, r3.PacketID))
			if info, _ := w.e.Session("s"); info.Inflight != 0 || info.AwaitingComp != 0 {
				t.Errorf("inflight: got %d (%d wait for PUBCOMP), want 0", info.Inflight, info.AwaitingComp)
			}
		})
	}
}

func TestTakeover(t *testing.T) {
	for _, v := range versions {
		t.Run(v.String(), func(t *testing.T) {
			w := newWorld(t)
			old := w.connect(v, "c", persistent)
			old.subscribe("t", 1)
			now := w.connect(v, "c", persistent)
			if v == packet.V5 {
				if d := want[*packet.Disconnect](old); d.Code != packet.SessionTakenOver {
					t.Errorf("got %v, want 0x8E", d.Code)
				}
			}
			old.silent()
			if !old.isClosed() {
				t.Error("older connection is open")
			}
			old.hangUp()
			rows, total := w.e.Clients(0, 10)
			if total != 1 || len(rows) != 1 {
				t.Errorf("clients: got %d rows of %d", len(rows), total)
			}
			w.connect(v, "p").say(pub("t", "x", 1, 1))
			now.expect("t", "x", 1)
			old.silent()
		})
	}
}

func TestDefaultSessionExpiry(t *testing.T) {
	const day = 24 * 60 * 60
	for _, c := range []struct {
		name        string
		v           packet.Version
		gateway     string
		asks, wants uint32
	}{
		{"MQTT 3", packet.V311, "", 0, 7 * day},
		{"MQTT 5", packet.V5, "", 30 * day, 30 * day},
		{"MQTT 5 forever", packet.V5, "", packet.SessionNeverExpires, 365 * day},
		{"gateway", packet.V5, "CoAP", packet.SessionNeverExpires, 7 * day},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld(t)
			var err error
			w.l, err = w.e.AddListener(ListenerOptions{Name: "other", Protocol: "other", ProtoName: c.gateway})
			testkit.Must(t, err)
			w.connect(c.v, "c", func(p *packet.Connect) { p.CleanStart, p.SessionExpiry = false, c.asks }).hangUp()
			if got := w.e.sessionOf("c").expiry; got != c.wants {
				t.Errorf("got %d seconds, want %d", got, c.wants)
			}
		})
	}
}

func TestExpiryThatDiscardsMessagesIsLogged(t *testing.T) {
	var log testkit.Log
	w := newWorld(t, logTo(&log))
	for _, id := range []string{"empty", "full"} {
		c := w.connect(packet.V5, id, func(p *packet.Connect) { p.SessionExpiry = 5 })
		c.subscribe(id, 1)
		c.hangUp()
	}
	w.connect(packet.V5, "p").say(pub("empty", "x", 0, 0), pub("full", "x", 1, 1), pub("full", "x", 1, 2))
	w.pass(6 * time.Second)
	if got := log.String(); !strings.Contains(got, "clientid=full messages=2 expiry=5s suppressed=0") || strings.Count(got, "\n") != 1 {
		t.Errorf("got %q, want one line about the session with acknowledged messages", got)
	}
}

// logTo writes the engine's warnings and errors to log.
func logTo(log *testkit.Log) func(*Options) {
	return func(o *Options) {
		o.Logger = slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	}
}

func TestExpiry(t *testing.T) {
	w := newWorld(t)
	s := w.connect(packet.V5, "s", persistent)
	s.subscribe("t", 1)
	s.hangUp()
	p := w.connect(packet.V5, "p")
	short, long := pub("t", "short", 1, 1), pub("t", "long", 1, 2)
	short.HasExpiry, short.Expiry = true, 5
	long.HasExpiry, long.Expiry = true, 60
	p.say(short, long)
	w.pass(10 * time.Second)
	s = w.connect(packet.V5, "s", persistent)
	if m := s.expect("t", "long", 1); m.Expiry != 50 {
		t.Errorf("expiry: got %d, want 50", m.Expiry)
	}
	s.silent()
	if got := w.e.Metrics()[MessagesExpired]; got != 1 {
		t.Errorf("messages/expired: got %d, want 1", got)
	}
	short.Retain = true
	p.say(short)
	if got := w.e.Stats().Retained; got.Count != 1 {
		t.Errorf("retained: got %d, want 1", got.Count)
	}
	w.pass(6 * time.Second)
	if got := w.e.Stats().Retained; got.Count != 0 || got.Max != 1 {
		t.Errorf("retained: got %+v, want 0, once 1", got)
	}
}

func TestQueueLimits(t *testing.T) {
	w := newWorld(t, zone(func(z *Zone) {
		z.MaxQueueLen = 10
		z.QueuePriorities = map[string]int{"high": 9, "mid": 5}
	}))
	s := w.connect(packet.V311, "s", persistent)
	s.subscribe("#", 1)
	s.hangUp()
	p := w.connect(packet.V311, "p")
	for i := range 8 {
		p.say(pub("low", fmt.Sprint(i), 1, 1))
	}
	p.say(pub("mid", "m", 1, 1), pub("high", "h", 0, 0))
	if al := w.e.Alarms().List(); len(al) != 1 || al[0].ID != "queue_high_watermark.s" {
		t.Errorf("alarms: got %v", al)
	}
	p.say(pub("mid", "m2", 1, 1))
	info, _ := w.e.Session("s")
	if info.QueueLen != 10 || info.QueueDropped != 1 || info.Enqueued != 11 {
		t.Errorf("session: got %+v", info)
	}
	if got := w.e.Metrics()[MessagesDropped]; got != 1 {
		t.Errorf("messages/dropped: got %d, want 1", got)
	}
	s = w.connect(packet.V311, "s", persistent)
	s.expect("high", "h", 0)
	s.expect("mid", "m", 1)
	s.expect("mid", "m2", 1)
	for i := 1; i < 8; i++ {
		s.expect("low", fmt.Sprint(i), 1)
	}
	s.silent()
	if al := w.e.Alarms().List(); len(al) != 0 {
		t.Errorf("alarms: got %v after the queue was worked off", al)
	}
	if h := w.e.Alarms().History(); len(h) != 1 || h[0].ClearedAt.IsZero() {
		t.Errorf("alarm history: got %v", h)
	}
}

// A client that does not take its output costs itself only.
func TestSlowConsumer(t *testing.T) {
	w := newWorld(t, settings(func(s *Settings) { s.MaxOutput = 1000 }), zone(func(z *Zone) { z.MaxQueueBytes = 1000 }))
	slow := w.connect(packet.V311, "slow")
	slow.subscribe("t", 1)
	fast := w.connect(packet.V311, "fast")
	fast.subscribe("t", 1)
	slow.end.Limit(10)
	p := w.connect(packet.V311, "p")
	payload := strings.Repeat("x", 100)
	for range 50 {
		p.say(pub("t", payload, 0, 0))
		fast.expect("t", payload, 0)
	}
	if got := w.e.Metrics()[OutputDropped]; got < 25 || got > 40 {
		t.Errorf("dropped: got %d of 50 with room for about 20", got)
	}
	for i := range 5 {
		p.say(pub("t", fmt.Sprint(i), 1, 1))
		fast.expect("t", fmt.Sprint(i), 1)
	}
	slow.writable(-1)
	n := 0
	for m := slow.next(); m != nil; m = slow.next() {
		x := m.(*packet.Publish)
		if x.QoS == 1 {
			if string(x.Payload) != fmt.Sprint(n) {
				t.Errorf("got %s, want number %d", show(x), n)
			}
			slow.say(ack(packet.TypePuback, x.PacketID))
			n++
		}
	}
	if n != 5 {
		t.Errorf("got %d QoS 1 messages, want all 5", n)
	}
	// What it asks for is not bounded by dropping: it is not read any more.
	slow.end.Limit(0)
	next := ReadOn
	for i := 0; i < 10000 && next == ReadOn; i++ {
		next = slow.say(&packet.Pingreq{})
	}
	if next != Hold {
		t.Fatalf("got %v for a client that does not read, want Hold", next)
	}
	slow.writable(-1)
	if slow.resumed != 1 {
		t.Errorf("resumed: got %d, want 1", slow.resumed)
	}
}

func TestReceiveMaximum(t *testing.T) {
	w := newWorld(t, zone(func(z *Zone) { z.ReceiveMaximum = 2; z.MaxAwaitingRel = 10 }))
	s := w.connect(packet.V5, "s", func(c *packet.Connect) { c.ReceiveMaximum = 2 })
	s.subscribe("t", 2)
	p := w.connect(packet.V5, "p")
	for i := range 4 {
		p.say(pub("t", fmt.Sprint(i), 1, uint16(i+1)))
	}
	m := want[*packet.Publish](s)
	want[*packet.Publish](s)
	s.silent()
	s.say(&packet.Pingreq{}) // not held back [MQTT-3.3.4-10]
	want[*packet.Pingresp](s)
	s.say(ack(packet.TypePuback, m.PacketID))
	if m := want[*packet.Publish](s); string(m.Payload) != "2" {
		t.Errorf("got %s, want the third", show(m))
	}
	s.silent()
	q := w.dial(packet.V5)
	if a := q.hello("q"); a.ReceiveMaximum != 2 {
		t.Errorf("announced: got %d, want 2", a.ReceiveMaximum)
	}
	q.say(pub("x", "", 2, 1), pub("x", "", 2, 2), pub("x", "", 2, 3))
	q.fetch(packet.TypePubrec)
	q.fetch(packet.TypePubrec)
	if d := want[*packet.Disconnect](q); d.Code != packet.ReceiveMaximumExceeded {
		t.Errorf("got %v, want 0x93", d.Code)
	}
}

func TestSlowAcknowledgmentCausesNoDuplicates(t *testing.T) {
	w := newWorld(t)
	s := w.connect(packet.V311, "s", persistent)
	s.subscribe("t", 1)
	w.publish("t", "m", 1)
	want[*packet.Publish](s)
	w.pass(5 * time.Minute)
	s.silent()
	if m := w.connect(packet.V311, "s", persistent).expect("t", "m", 1); !m.Dup {
		t.Errorf("got %s after a reconnect, want the DUP flag", show(m))
	}
}

func TestRetry(t *testing.T) {
	for _, v := range versions {
		t.Run(v.String(), func(t *testing.T) {
			w := newWorld(t, zone(func(z *Zone) { z.RetryInterval = 20 * time.Second }))
			s := w.connect(v, "s", func(c *packet.Connect) { c.KeepAlive = 0 })
			s.subscribe("t", 2)
			p := w.connect(v, "p")
			p.say(pub("t", "1", 1, 1), pub("t", "2", 2, 2))
			m1, m2 := want[*packet.Publish](s), want[*packet.Publish](s)
			s.say(ack(packet.TypePubrec, m2.PacketID))
			want[*packet.Ack](s)
			w.pass(21 * time.Second)
			if v == packet.V5 { // [MQTT-4.4.0-1]
				s.silent()
				return
			}
			if r := want[*packet.Publish](s); !r.Dup || r.PacketID != m1.PacketID {
				t.Errorf("got %s, want a repeat of %d", show(r), m1.PacketID)
			}
			if r := want[*packet.Ack](s); r.Kind != packet.TypePubrel || r.PacketID != m2.PacketID {
				t.Errorf("got %s, want PUBREL %d", show(r), m2.PacketID)
			}
			s.say(ack(packet.TypePuback, m1.PacketID), ack(packet.TypePubcomp, m2.PacketID))
			w.pass(60 * time.Second)
			s.silent()
		})
	}
}

func TestRetryIntervalAppliesToEveryResend(t *testing.T) {
	for _, before := range []string{"nothing", "a QoS 2 publish", "a reconnect"} {
		t.Run(before, func(t *testing.T) {
			w := newWorld(t, zone(func(z *Zone) { z.RetryInterval = 3 * time.Second }))
			s := w.connect(packet.V311, "s", persistent)
			s.subscribe("t", 1)
			if before == "a QoS 2 publish" { // its PUBREL has a much later deadline
				s.say(pub("other", "x", 2, 1))
				want[*packet.Ack](s)
				w.pass(4 * time.Second)
			}
			w.send("t", "x", 1)
			if before == "a reconnect" {
				s.hangUp()
				w.pass(4 * time.Second)
				s = w.connect(packet.V311, "s", persistent)
			}
			for range 4 {
				want[*packet.Publish](s)
				w.pass(2800 * time.Millisecond)
				s.silent()
				w.pass(400 * time.Millisecond)
			}
		})
	}
}

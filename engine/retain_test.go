package engine

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestRetained(t *testing.T) {
	for _, v := range versions {
		t.Run(v.String(), func(t *testing.T) {
			w := newWorld(t)
			p := w.connect(v, "p")
			set := func(topic, payload string) {
				m := pub(topic, payload, 1, 1)
				m.Retain = true
				p.say(m)
				want[*packet.Ack](p)
			}
			set("r/1", "one")
			set("r/2", "two")
			set("r/3", "three")
			set("r/2", "")
			s := w.connect(v, "s")
			s.subscribe("r/+", 1)
			for _, m := range []*packet.Publish{s.expect("r/1", "one", 1), s.expect("r/3", "three", 1)} {
				if !m.Retain {
					t.Errorf("got %s, want retain", show(m))
				}
			}
			s.silent()
			set("r/1", "uno")
			if m := s.expect("r/1", "uno", 1); m.Retain {
				t.Errorf("got %s, want no retain", show(m))
			}
			if got := w.e.Metrics()[MessagesRetained]; got != 2 {
				t.Errorf("messages/retained: got %d, want 2", got)
			}
		})
	}
}

// A subscriber that has to wait for retained messages does not get an older one after its successor, or after it was
// cleared.
func TestRetainedChangesMeanwhile(t *testing.T) {
	w := newWorld(t)
	p := w.connect(packet.V5, "p")
	keep := func(topic, payload string) {
		m := pub(topic, payload, 1, 1)
		m.Retain = true
		p.say(m)
	}
	for _, topic := range []string{"a", "b", "c"} {
		keep(topic, "old")
	}
	s := w.connect(packet.V5, "s", func(c *packet.Connect) { c.ReceiveMaximum = 1 })
	s.subscribe("#", 1)
	first := s.expect("a", "old", 1)
	keep("b", "new")
	keep("c", "")
	s.say(ack(packet.TypePuback, first.PacketID))
	for _, x := range [][2]string{{"b", "new"}, {"c", ""}, {"b", "new"}} {
		m := s.expect(x[0], x[1], 1)
		s.say(ack(packet.TypePuback, m.PacketID))
		w.pass(time.Millisecond)
	}
	s.silent()
}

// Many retained messages go out at the pace of the subscriber, and others are served meanwhile.
func TestManyRetained(t *testing.T) {
	w := newWorld(t)
	for i := range 5000 {
		if err := w.e.Retain(&Message{Topic: fmt.Sprintf("r/%04d", i), Payload: make([]byte, 100), QoS: packet.QoS(i % 2)}); err != nil {
			t.Fatal(err)
		}
	}
	s := w.connect(packet.V311, "s")
	s.end.Limit(100)
	s.say(&packet.Subscribe{PacketID: 1, Filters: []packet.Subscription{{Filter: "#", QoS: 1}}})
	s.c.mu.Lock()
	size := s.c.out.Size()
	s.c.mu.Unlock()
	if size > 2*earlyFlush {
		t.Errorf("%d bytes wait for a client that does not read", size)
	}
	w.connect(packet.V311, "p").say(pub("live", "x", 0, 0))
	s.writable(-1)
	seen := map[string]bool{}
	live := false
	for range 2000 {
		for m := s.next(); m != nil; m = s.next() {
			x, ok := m.(*packet.Publish)
			if !ok {
				continue
			}
			if string(x.Topic) == "live" {
				live = true
				continue
			}
			if seen[string(x.Topic)] || !x.Retain {
				t.Fatalf("got %s again or without retain", show(x))
			}
			seen[string(x.Topic)] = true
			if x.QoS == 1 {
				s.say(ack(packet.TypePuback, x.PacketID))
			}
		}
		if len(seen) == 5000 {
			break
		}
		w.e.Advance(w.Now())
	}
	if len(seen) != 5000 || !live {
		t.Errorf("got %d of 5000, live message %v", len(seen), live)
	}
	rows, total := w.e.Retained(4998, 10)
	if total != 5000 || len(rows) != 2 || rows[0].Topic != "r/4998" {
		t.Errorf("page: got %d rows of %d", len(rows), total)
	}
	if n := w.e.CleanRetained("r/1+"); n != 0 {
		t.Errorf("cleaned by an invalid filter: %d", n)
	}
	if n := w.e.CleanRetained("r/+"); n != 5000 || w.e.Stats().Retained.Count != 0 {
		t.Errorf("cleaned: got %d", n)
	}
}

func TestRetainerLimits(t *testing.T) {
	w := newWorld(t)
	if err := w.e.EnableRetainer(RetainerOptions{MaxMessages: 2, MaxPayload: 5, Expiry: 10 * time.Second}); err != nil {
		t.Fatal(err)
	}
	s := w.connect(packet.V5, "s")
	s.subscribe("+", 0)
	p := w.connect(packet.V5, "p")
	set := func(topic, payload string) {
		m := pub(topic, payload, 0, 0)
		m.Retain = true
		p.say(m)
		s.expect(topic, payload, 0) // routed whatever the retainer does
	}
	set("a", "1")
	set("b", "toolong")
	set("b", "2")
	set("c", "3")
	set("a", "4")
	if got := w.e.Stats().Retained.Count; got != 2 {
		t.Errorf("retained: got %d, want 2", got)
	}
	if got := w.e.Metrics()[RetainedDropped]; got != 2 {
		t.Errorf("not retained: got %d, want 2", got)
	}
	w.e.DisableRetainer()
	q := w.connect(packet.V5, "q")
	q.subscribe("#", 0)
	q.silent()
	w.pass(11 * time.Second)
	if got := w.e.Stats().Retained.Count; got != 0 {
		t.Errorf("retained: got %d after the expiry, want 0", got)
	}
}

func TestQoS0MessageAboveTheOutputLimit(t *testing.T) {
	w := newWorld(t, zone(func(z *Zone) { z.MaxPacketSize = 0 }))
	large := pub("t", strings.Repeat("x", 1500<<10), 1, 1)
	large.Retain = true
	w.connect(packet.V311, "p").say(large)
	s := w.connect(packet.V311, "s")
	s.subscribe("t", 0) // retained, behind the SUBACK
	if m := want[*packet.Publish](s); len(m.Payload) != len(large.Payload) {
		t.Errorf("got %d bytes, want %d", len(m.Payload), len(large.Payload))
	}
	s.say(&packet.Pingreq{}, large) // live, behind the PINGRESP
	want[*packet.Pingresp](s)
	want[*packet.Publish](s)
}

func TestOversizedRetainedMessageRemovesThePreviousOne(t *testing.T) {
	w := newWorld(t)
	if err := w.e.EnableRetainer(RetainerOptions{MaxPayload: 3}); err != nil {
		t.Fatal(err)
	}
	for _, payload := range []string{"old", "too large"} {
		if _, err := w.e.Publish(&Message{Topic: "t", Payload: []byte(payload), Retain: true}); err != nil {
			t.Fatal(err)
		}
	}
	if m := w.e.RetainedOf("t"); m != nil {
		t.Errorf("%q is still retained", m.Payload)
	}
}

func TestMessageThatCannotBeRetainedIsRejected(t *testing.T) {
	for _, c := range []struct {
		topic, payload string
		limit          limit
	}{{"a", "too large", limitRetainedSize}, {"b", "new", limitRetainedCount}} {
		w := newWorld(t)
		testkit.Must(t, w.e.EnableRetainer(RetainerOptions{MaxMessages: 1, MaxPayload: 3}))
		testkit.Must(t, w.e.EnableDelayed(DelayedOptions{}))
		testkit.Must(t, w.e.Retain(&Message{Topic: "a", Payload: []byte("old")}))
		s := w.connect(packet.V5, "s")
		s.subscribe("+", 0)
		s.expect("a", "old", 0)
		for _, qos := range []packet.QoS{1, 2} {
			p := pub(c.topic, c.payload, qos, 1)
			p.Retain = true
			v5, v3 := w.connect(packet.V5, "v5"), w.connect(packet.V311, "v3")
			v5.say(p)
			v3.say(p)
			if got := want[*packet.Ack](v5).Code; got != packet.QuotaExceeded || !v3.isClosed() {
				t.Errorf("%s: got %v, and closed is %t in MQTT 3; want a rejection", c.limit, got, v3.isClosed())
			}
			v3.silent()
		}
		m := &Message{Topic: c.topic, Payload: []byte(c.payload), QoS: 1, Retain: true}
		if got := w.e.Foresee(m, len(m.Payload), false, "", "").NotRetained; got != string(c.limit) {
			t.Errorf("got the prediction %q, want %q", got, c.limit)
		}
		if _, err := w.e.Publish(m); !errors.Is(err, packet.QuotaExceeded) || w.e.Retain(m) == nil || w.e.Delay(m, c.topic, w.Now()) == nil {
			t.Errorf("%s: Publish (%v), Retain or Delay has accepted the message", c.limit, err)
		}
		s.silent()
		if old := w.e.RetainedOf("a"); old == nil || string(old.Payload) != "old" || w.e.RetainedOf("b") != nil {
			t.Errorf("%s: a rejected message has changed the retained messages", c.limit)
		}
	}
}

func TestAcknowledgedMessagesAreRetainedAtTheCountLimit(t *testing.T) {
	w := newWorld(t)
	testkit.Must(t, w.e.EnableRetainer(RetainerOptions{MaxMessages: 50}))
	testkit.Must(t, w.e.EnableDelayed(DelayedOptions{}))
	message := func(name string) *Message { return &Message{Topic: name, Payload: []byte("x"), QoS: 1, Retain: true} }
	testkit.Must(t, w.e.Delay(message("ignored"), "delayed", w.Now().Add(time.Second)))
	var publishers sync.WaitGroup
	for i := range 4 {
		publishers.Go(func() {
			for j := range 50 {
				name := fmt.Sprint(i, "/", j)
				if _, err := w.e.Publish(message(name)); (err == nil) != (w.e.RetainedOf(name) != nil) {
					t.Errorf("%s: got the error %v, which disagrees with what is retained", name, err)
				}
			}
		})
	}
	publishers.Wait()
	w.pass(2 * time.Second)
	if w.e.RetainedOf("delayed") == nil {
		t.Fatal("a delayed message that was accepted below the limit is not retained")
	}
	if _, err := w.e.Publish(&Message{Topic: "delayed", Payload: []byte("y"), Retain: true}); err != nil || string(w.e.RetainedOf("delayed").Payload) != "y" {
		t.Errorf("a retained message cannot be replaced above the limit: %v", err)
	}
}

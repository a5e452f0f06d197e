package engine

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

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

// The queue must behave like a plain list, whatever is taken from its middle.
func TestQueueEqualsList(t *testing.T) {
	type entry struct {
		slot
		priority int
	}
	r := rand.New(rand.NewPCG(5, 6))
	m := &refMessage{Message: Message{Topic: "t", Payload: []byte("ab")}}
	groups := []*shareGroup{nil, {}, {}}
	for _, priorities := range []int{1, 4} {
		var q queue
		var list []entry
		for i := range 20_000 {
			priority, qos, g := r.IntN(priorities), packet.QoS(r.IntN(2)), groups[1+r.IntN(2)]
			var got slot
			at := -1
			switch op := r.IntN(7); {
			case op < 4 && len(list) < 80:
				x := entry{slot{m: m, id: uint16(i), qos: qos, group: groups[r.IntN(3)]}, priority}
				q.push(priority, x.slot)
				list = append(list, x)
				slices.SortStableFunc(list, func(a, b entry) int { return b.priority - a.priority })
			case len(list) == 0:
			case op == 4:
				got, at = q.pop(), 0
			case op == 5:
				at = slices.IndexFunc(list, func(x entry) bool { return x.group == g })
				if q.firstOf(g) != nil {
					got = q.popOf(g)
				}
			default:
				lowest := list[len(list)-1].priority
				at = slices.IndexFunc(list, func(x entry) bool { return x.priority == lowest && x.qos == 0 })
				if at < 0 && (qos > 0 || lowest < priority) {
					at = slices.IndexFunc(list, func(x entry) bool { return x.priority == lowest })
				}
				if lowest > priority {
					at = -1
				}
				got, _, _ = q.evict(priority, qos, false)
			}
			if (at >= 0) != (got.m != nil) || at >= 0 && got != list[at].slot {
				t.Fatalf("step %d: got %+v, want entry %d of %+v", i, got, at, list)
			}
			if at >= 0 {
				list = slices.Delete(list, at, at+1)
			}
			same := slices.EqualFunc(slices.Collect(q.all()), list, func(p *slot, x entry) bool { return *p == x.slot })
			if !same || q.n != len(list) || q.bytes != 3*len(list) {
				t.Fatalf("step %d: the queue of %d messages and %d bytes differs from %+v", i, q.n, q.bytes, list)
			}
		}
	}
}

// Only the files of the pager may know how a queue is laid out.
func TestQueueLanesArePrivate(t *testing.T) {
	files, _ := filepath.Glob("*.go")
	for _, name := range files {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		if found := regexp.MustCompile(`(queue|heldBack)\.(first|more|lanes|head)\b`).Find(text); found != nil && !strings.HasPrefix(name, "page_") {
			t.Errorf("%s uses %s: use the queue's cursor instead", name, found)
		}
	}
}

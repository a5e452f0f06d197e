package engine_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"pgregory.net/rapid"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// retain publishes a retained message of the i-th topic.
func (w *world) retain(i int, payload string, qos packet.QoS) {
	w.t.Helper()
	if _, err := w.e.Publish(&engine.Message{Topic: fmt.Sprintf("r/%03d", i), Payload: []byte(payload), QoS: qos, Retain: true}); err != nil {
		w.t.Fatal(err)
	}
}

// reader is a client that answers in the order in which it gets, when it is told to.
type reader struct {
	c    *wire
	acks []packet.Packet
	held map[uint16]bool // QoS 2 identifiers
	got  []string
}

func (r *reader) read(answers int) {
	for _, m := range r.c.all() {
		switch m := m.(type) {
		case *packet.Publish:
			kind := packet.TypePuback
			if m.QoS == 2 {
				kind = packet.TypePubrec
			}
			r.acks = append(r.acks, ack(kind, m.PacketID))
			if !r.held[m.PacketID] {
				r.got = append(r.got, fmt.Sprintf("%s=%s", m.Topic, m.Payload))
			}
			if m.QoS == 2 {
				r.held[m.PacketID] = true
			}
		case *packet.Ack:
			delete(r.held, m.PacketID)
			r.acks = append(r.acks, ack(packet.TypePubcomp, m.PacketID))
		}
	}
	n := min(answers, len(r.acks))
	r.c.say(r.acks[:n]...)
	r.acks = r.acks[n:]
}

// A client that reads slowly gets every retained message of its subscription, QoS 2 once, and never an older state
// after a newer one, whatever ends its connections and the broker.
func TestOwedRetained(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		const many = 270 // more than are looked up at a time
		w := newWorld(rt)
		qos := packet.QoS(rapid.IntRange(1, 2).Draw(rt, "qos"))
		state := make([]string, many)
		for i := range many {
			state[i] = "first"
			w.retain(i, state[i], qos)
		}
		r := &reader{held: map[uint16]bool{}}
		connect := func() {
			if r.c != nil {
				r.c.hangUp()
			}
			r.c, r.acks = w.connect(packet.V5, "s"), nil
			w.commit()
		}
		connect()
		r.c.say(sub("r/#", qos))
		w.commit() // and SUBACK is out
		rt.Repeat(map[string]func(*rapid.T){
			"read": func(rt *rapid.T) {
				for range rapid.IntRange(1, 100).Draw(rt, "times") {
					r.read(3)
					w.commit()
				}
			},
			"read uncommitted": func(rt *rapid.T) {
				r.read(rapid.IntRange(0, 5).Draw(rt, "answers"))
				w.e.Advance(w.now())
			},
			"connect": func(*rapid.T) { connect() },
			"replace": func(rt *rapid.T) {
				i := rapid.IntRange(0, many-1).Draw(rt, "topic")
				state[i] += "+"
				w.retain(i, state[i], qos)
				w.commit()
			},
			"clean": func(rt *rapid.T) {
				if !w.m.Clean() {
					rt.Fatal("the store could not be cleaned")
				}
				w.e.Advance(w.now())
			},
			"crash": func(rt *rapid.T) {
				w.crash(rapid.IntRange(0, 12).Draw(rt, "more"))
				r.c = nil
				connect()
			},
		})
		connect()
		for idle := 0; idle < 10; idle++ {
			n := len(r.got)
			r.read(1000)
			w.commit()
			if len(r.got) > n {
				idle = 0
			}
		}
		times, latest := map[string]int{}, map[string]string{}
		for _, x := range r.got {
			name, payload, _ := strings.Cut(x, "=")
			times[name]++
			latest[name] = payload
		}
		for i, want := range state {
			name := fmt.Sprintf("r/%03d", i)
			if latest[name] != want {
				rt.Fatalf("the last message of %s is %q, want %q", name, latest[name], want)
			}
			if qos == 2 && want == "first" && times[name] != 1 {
				rt.Fatalf("%s came %d times", name, times[name])
			}
		}
	})
}

// Retained messages of QoS 0 leave no records; a crash repeats or loses no more of them than are looked up at a time.
func TestOwedRetainedQoS0(t *testing.T) {
	w := newWorld(t)
	const many = 600
	for i := range many {
		w.retain(i, "x", 0)
	}
	s := w.connect(packet.V5, "s")
	w.commit()
	var found *store.Memory // by the next process
	delivered := 0
	remove := w.e.AddHooks("crash", engine.Hooks{DeliveredTo: func(engine.ClientName, *engine.Message) {
		if delivered++; delivered == 300 {
			if err := w.m.CommitAll(); err != nil {
				t.Error(err)
			}
			found = w.m.Crash(0)
		}
	}})
	defer remove()
	s.say(sub("r/#", 1))
	w.commit()
	if delivered != many {
		t.Fatalf("%d messages, want %d", delivered, many)
	}
	w.m = found
	w.boot()
	s = w.connect(packet.V5, "s")
	w.commit()
	got := s.all()[1:]
	if len(got) == 0 || len(got) > many-256 {
		t.Fatalf("%d messages after the crash, want the rest", len(got))
	}
	if m := got[len(got)-1].(*packet.Publish); string(m.Topic) != fmt.Sprintf("r/%03d", many-1) {
		t.Errorf("the last one is that of %s", m.Topic)
	}
}

// What a subscription is owed costs no record where there is nothing, or all of it goes out at once.
func TestOwedCostsNothing(t *testing.T) {
	w := newWorld(t)
	w.retain(0, "x", 0)
	w.retain(1, "x", 1)
	w.retain(2, "x", 2)
	s := w.connect(packet.V5, "s")
	w.commit()
	s.all()
	for _, c := range []struct {
		filter  string
		qos     packet.QoS
		want    []string
		records int64 // of the subscription and the deliveries
	}{
		{"none/#", 2, nil, 1},
		{"r/#", 0, []string{"PUBLISH r/000=x q0 #0 retain", "PUBLISH r/001=x q0 #0 retain", "PUBLISH r/002=x q0 #0 retain"}, 1},
		{"r/000", 1, []string{"PUBLISH r/000=x q0 #0 retain"}, 1},
		{"r/001", 1, []string{"PUBLISH r/001=x q1 #1 retain"}, 2},
		{"r/002", 2, []string{"PUBLISH r/002=x q2 #2 retain"}, 2},
		{"+/001", 2, []string{"PUBLISH r/001=x q1 #3 retain"}, 2},
	} {
		before := w.m.Stats().Records
		s.say(sub(c.filter, c.qos))
		w.commit()
		w.commit()
		s.want(append([]string{fmt.Sprintf("SUBACK %#x", byte(c.qos))}, c.want...)...)
		if got := w.m.Stats().Records - before; got != c.records {
			t.Errorf("%s with QoS %d: %d records, want %d", c.filter, c.qos, got, c.records)
		}
	}
}

// wantingStore notes whether the engine has asked for a commit.
type wantingStore struct {
	engine.Store
	wanted atomic.Bool
}

func (s *wantingStore) Want(engine.Position) { s.wanted.Store(true) }

func TestRetainedQoS0AsksForNoCommit(t *testing.T) {
	for qos := range packet.QoS(3) {
		s := &wantingStore{Store: store.NewMemory(false)}
		e, err := engine.New(engine.Options{Store: s})
		testkit.Must(t, err)
		testkit.Must(t, e.EnableRetainer(engine.RetainerOptions{}))
		before := s.Staged()
		_, err = e.Publish(&engine.Message{Topic: "t", Payload: []byte("x"), Retain: true, QoS: qos})
		testkit.Must(t, err)
		if s.Staged() == before || s.wanted.Load() != (qos > 0) {
			t.Errorf("QoS %d: staged %d bytes, asked for a commit: %v", qos, s.Staged()-before, s.wanted.Load())
		}
		for _, qos := range []packet.QoS{0, 1} { // the second deletion finds nothing, but is acknowledged
			s.wanted.Store(false)
			_, err = e.Publish(&engine.Message{Topic: "t", Retain: true, QoS: qos})
			if err != nil || s.wanted.Load() != (qos > 0) {
				t.Errorf("deletion with QoS %d: %v, asked for a commit: %v", qos, err, s.wanted.Load())
			}
		}
		testkit.Must(t, e.Close(t.Context()))
		testkit.Must(t, s.Close())
	}
}

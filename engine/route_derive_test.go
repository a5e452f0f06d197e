package engine_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// deriver calls its function for the topics that start with "t".
type deriver func(d *engine.Derivation, m *engine.Message) error

func (deriver) Match(topic string) any {
	if strings.HasPrefix(topic, "t") {
		return true
	}
	return nil
}

func (f deriver) Derive(d *engine.Derivation, m *engine.Message, _ any) error { return f(d, m) }

// putRows puts two rows for topic t, and one more for the message that it republishes.
func putRows(w *world) {
	o := w.e.Outbox("sink")
	w.e.SetDeriver(deriver(func(d *engine.Derivation, m *engine.Message) error {
		row := &engine.Message{Topic: "row", Payload: m.Payload, QoS: 2}
		if m.Topic == "t" {
			return errors.Join(d.Publish(&engine.Message{Topic: "t2", QoS: 1}, false), d.Put(o, row), d.Put(o, row))
		}
		return d.Put(o, row)
	}))
	w.commit()
}

// cuts records the positions at which a store can end a group: after each call.
type cuts struct {
	engine.Store
	at []engine.Position
}

func (c *cuts) note(p engine.Position) engine.Position { c.at = append(c.at, p); return p }

func (c *cuts) PutMessage(n uint64, m *engine.Message, open bool) engine.Position {
	return c.note(c.Store.PutMessage(n, m, open))
}

func (c *cuts) PutDelivery(s uint64, d *engine.StoredDelivery) engine.Position {
	return c.note(c.Store.PutDelivery(s, d))
}

func (c *cuts) EndPublication(n, s uint64, id uint16, at int64) engine.Position {
	return c.note(c.Store.EndPublication(n, s, id, at))
}

func (c *cuts) PutRelease(s uint64, id uint16, at int64) engine.Position {
	return c.note(c.Store.PutRelease(s, id, at))
}

type joiningCuts struct{ *cuts }

func (c joiningCuts) EndPublications(n []uint64, s uint64, id uint16, at int64) engine.Position {
	return c.note(c.Store.(engine.JoiningStore).EndPublications(n, s, id, at))
}

// The publisher of a QoS 2 message sends it again after a crash at any point.
func TestDerivedOnceThroughCrash(t *testing.T) {
	for _, c := range []struct{ subscriber, joining bool }{{true, true}, {false, true}, {true, false}} {
		var rows []int
		for cut, last := 0, false; !last; cut++ {
			w := newWorld(t)
			w.m = w.m.Crash(0)
			store := &cuts{Store: w.m}
			w.wrapped = store
			if c.joining {
				w.wrapped = joiningCuts{store}
			}
			w.boot()
			if c.subscriber {
				s := w.connect(packet.V5, "s")
				w.commit()
				s.say(sub("t", 2))
				s.hangUp()
			}
			p := w.connect(packet.V5, "p")
			putRows(w)
			store.at = nil
			p.say(pub("t", "x", 2, 1))
			p.want("CONNACK 0x0 false") // no PUBREC before the commit
			if err := w.m.Commit(store.at[cut]); err != nil {
				t.Fatal(err)
			}
			last, w.wrapped = cut == len(store.at)-1, nil
			w.crash(0)
			p = w.connect(packet.V5, "p")
			putRows(w)
			p.say(pub("t", "x", 2, 1))
			w.commit()
			w.crash(0)
			rows = append(rows, w.e.Outbox("sink").Info().Len)
			if s, _ := w.e.Session("s"); c.subscriber && c.joining && s.QueueLen != 1 {
				t.Errorf("%+v, cut %d: the subscriber has %d messages", c, cut, s.QueueLen)
			}
		}
		if slices.Min(rows) != 3 || (slices.Max(rows) == 3) != c.joining {
			t.Errorf("%+v: rows after each crash: %v, want 3, and repeats only without a JoiningStore", c, rows)
		}
	}
}

func TestDeriverRejects(t *testing.T) {
	w := newWorld(t)
	s, v5, v3 := w.connect(packet.V5, "s", clean), w.connect(packet.V5, "p5", clean), w.connect(packet.V311, "p3", clean)
	w.commit()
	s.say(sub("#", 0))
	v5.say(pub("t", "before", 0, 0)) // fills the topic cache
	v5.say(pub("t", "before", 0, 0))
	s.all()
	v5.all()
	v3.all()
	w.e.SetDeriver(deriver(func(*engine.Derivation, *engine.Message) error { return errors.New("full") }))
	v5.say(pub("t", "a", 1, 1), pub("t", "b", 2, 2), pub("t", "c", 0, 0), pub("other", "d", 1, 3))
	v5.want("PUBACK #1 0x97", "PUBREC #2 0x97", "PUBACK #3")
	v3.say(pub("t", "e", 1, 1))
	v3.want()
	if !v3.closed {
		t.Error("the MQTT 3.1.1 publisher is still connected")
	}
	if _, err := w.e.Publish(&engine.Message{Topic: "t", QoS: 1}); err != packet.QuotaExceeded {
		t.Errorf("Publish: %v", err)
	}
	w.e.SetDeriver(nil)
	v5.say(pub("t", "f", 2, 2))
	s.want("PUBLISH t=c q0 #0", "PUBLISH other=d q0 #0", "PUBLISH t=f q0 #0")
}

func TestDerivedPublishesAreLimited(t *testing.T) {
	for _, c := range []struct {
		fanOut int
		direct bool
		want   int
	}{{1, false, engine.MaxDerivationDepth}, {10, false, engine.MaxDerivedPublishes}, {3, true, 3}} {
		w := newWorld(t)
		published, calls := 0, 0
		w.e.SetDeriver(deriver(func(d *engine.Derivation, m *engine.Message) error {
			calls++
			if !d.Involves("origin") || d.Involves("other") {
				t.Fatal("wrong chain")
			}
			for range c.fanOut {
				if d.Publish(&engine.Message{Topic: "t", From: "rule"}, c.direct) == nil {
					published++
				}
			}
			return nil
		}))
		w.e.Publish(&engine.Message{Topic: "t", From: "origin"})
		if published > c.want || c.fanOut < 10 && published != c.want || (calls == 1) != c.direct {
			t.Errorf("%+v: %d messages, %d calls", c, published, calls)
		}
	}
}

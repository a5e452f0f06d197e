package engine_test

import (
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// bodyStore remembers where the last message was staged.
type bodyStore struct {
	*store.Memory
	client engine.StoreClient
	last   engine.Position
}

func (s *bodyStore) Start(c engine.StoreClient) {
	s.client = c
	s.Memory.Start(c)
}

func (s *bodyStore) PutMessage(number uint64, m *engine.Message, open bool) engine.Position {
	s.last = s.Memory.PutMessage(number, m, open)
	return s.last
}

// A segment can end between a message and the record that refers to it. The cleaner then deletes only the message.
func TestRewriteOfSegmentThatEndsWithAMessage(t *testing.T) {
	for name, add := range map[string]func(*world, *engine.Message) error{
		"retained": func(w *world, m *engine.Message) error { return w.e.Retain(m) },
		"delayed":  func(w *world, m *engine.Message) error { return w.e.Delay(m, "t", w.now().Add(time.Hour)) },
		"queued": func(w *world, m *engine.Message) error {
			w.connect(packet.V5, "s").say(sub("t", 1))
			_, err := w.e.Publish(m)
			return err
		},
	} {
		w, s := newWorld(t), &bodyStore{}
		w.wrap = func(m *store.Memory) engine.Store { s.Memory = m; return s }
		w.crash(0)
		testkit.Must(t, add(w, &engine.Message{Topic: "t", Payload: []byte("x"), QoS: 1}))
		for range 2 {
			if end := s.last; !s.client.Rewrite(end) || s.last <= end {
				t.Errorf("the %s message was not staged again", name)
			}
		}
	}
}

// overrunStore is full, and far behind with its commits, while overrun is set.
type overrunStore struct {
	*store.Memory
	overrun bool
}

func (s *overrunStore) Err() error {
	if s.overrun {
		return engine.ErrStoreFull
	}
	return nil
}

func (s *overrunStore) Staged() engine.Position {
	if s.overrun {
		return s.Memory.Staged() + 1<<30
	}
	return s.Memory.Staged()
}

func TestDueMessageWaitsForTheStore(t *testing.T) {
	w, s := newWorld(t), &overrunStore{}
	w.wrap = func(m *store.Memory) engine.Store { s.Memory = m; return s }
	w.crash(0)
	c := w.connect(packet.V5, "s")
	c.say(sub("t", 1))
	testkit.Must(t, w.e.Delay(&engine.Message{Payload: []byte("x"), QoS: 1}, "t", w.now().Add(time.Second)))
	w.commit()
	c.all()
	s.overrun = true
	w.pass(time.Minute)
	s.overrun = false
	w.commit()
	c.want("PUBLISH t=x q1 #1")
}

func TestWillIsPublishedWhileTheStoreIsOverrun(t *testing.T) {
	w, s := newWorld(t), &overrunStore{}
	w.wrap = func(m *store.Memory) engine.Store { s.Memory = m; return s }
	w.crash(0)
	will := func(p *packet.Connect) { p.Will = &packet.Will{Topic: "t", Payload: []byte("gone"), QoS: 1} }
	c, dying := w.connect(packet.V5, "s"), w.connect(packet.V5, "dying", clean, will)
	c.say(sub("t", 1))
	w.commit()
	c.all()
	s.overrun = true
	dying.hangUp()
	c.want("PUBLISH t=gone q1 #1")
	w.connect(packet.V5, "further will", clean, will).want("CONNACK 0x97 false")
	w.connect(packet.V5, "no will", clean).want("CONNACK 0x0 false")
}

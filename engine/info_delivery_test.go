package engine_test

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

func TestDeliveryTimes(t *testing.T) {
	// Each case makes deliveries on the topic t, and returns after their acknowledgments.
	send := func(w *world, qos packet.QoS, n int) {
		for range n {
			w.e.Publish(&engine.Message{Topic: "t", Payload: []byte("x"), QoS: qos, Retain: true})
		}
		w.commit()
	}
	answer := func(w *world, s *wire, after time.Duration) {
		w.commit()
		w.skip(after)
		var acks []packet.Packet
		for _, p := range s.all() {
			if m, ok := p.(*packet.Publish); ok && m.QoS > 0 {
				acks = append(acks, ack([]packet.Type{1: packet.TypePuback, 2: packet.TypePubrec}[m.QoS], m.PacketID))
			}
		}
		s.say(acks...)
	}
	subscribe := func(w *world) *wire {
		s := w.connect(packet.V5, "s")
		w.commit()
		s.say(sub("t", 2))
		w.commit()
		return s
	}
	rows := func(w *world, name string, remove func(*engine.Outbox, ...uint64) int) {
		o := w.e.Outbox(name)
		o.Put(&engine.Message{Topic: "t", QoS: 2}, nil)
		w.commit()
		w.skip(time.Minute)
		remove(o, 1)
	}
	for _, c := range []struct {
		name     string
		run      func(*world)
		receiver engine.Receiver
		count    uint64
		seconds  float64
		slow     []string
	}{
		{"quick", func(w *world) { s := subscribe(w); send(w, 1, 1); answer(w, s, time.Second) }, engine.ReceiverClient, 1, 1, nil},
		{"QoS 0", func(w *world) { s := subscribe(w); send(w, 0, 1); answer(w, s, time.Minute) }, engine.ReceiverClient, 0, 0, nil},
		{"QoS 2", func(w *world) { s := subscribe(w); send(w, 2, 1); answer(w, s, 7*time.Second) }, engine.ReceiverClient, 1, 7, []string{"client s t 7s"}},
		{"behind a window of four", func(w *world) {
			s := subscribe(w)
			send(w, 1, 5)
			answer(w, s, 3*time.Second)
			answer(w, s, 3*time.Second)
		}, engine.ReceiverClient, 5, 4*3 + 6, []string{"client s t 6s"}},
		{"offline", func(w *world) {
			subscribe(w).hangUp()
			send(w, 1, 1)
			w.pass(10 * time.Minute)
			answer(w, w.connect(packet.V5, "s"), time.Second)
		}, engine.ReceiverClient, 1, 1, nil},
		{"retained", func(w *world) {
			s := w.connect(packet.V5, "s")
			send(w, 1, 1)
			w.pass(10 * time.Minute)
			s.say(sub("t", 1))
			w.commit()
			answer(w, s, time.Second)
		}, engine.ReceiverClient, 1, 1, nil},
		{"delayed", func(w *world) {
			s := subscribe(w)
			w.e.Delay(&engine.Message{QoS: 1}, "t", w.now().Add(time.Minute))
			w.pass(time.Minute)
			answer(w, s, time.Second)
		}, engine.ReceiverClient, 1, 1, nil},
		{"sink", func(w *world) { rows(w, "sink/db", (*engine.Outbox).Complete) }, engine.ReceiverSink, 1, 60, []string{"sink sink/db t 1m0s"}},
		{"dead letter", func(w *world) { rows(w, "sink/db", (*engine.Outbox).Delete) }, engine.ReceiverSink, 0, 0, nil},
		{"no connector", func(w *world) { rows(w, "rule/r", (*engine.Outbox).Complete) }, engine.ReceiverClient, 0, 0, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld(t)
			settings := w.e.Settings()
			settings.SlowDelivery = 5 * time.Second
			w.e.Configure(settings)
			var slow []string
			w.e.AddHooks("test", engine.Hooks{Slow: func(d engine.SlowDelivery) {
				slow = append(slow, fmt.Sprint(d.Receiver, " ", d.Name, " ", d.Message.Topic, " ", d.Took.Round(time.Second)))
			}})
			c.run(w)
			h := w.e.DeliveryTimes()[c.receiver]
			if h.Count != c.count || math.Abs(h.Seconds-c.seconds) > 0.01 || h.Buckets[0.5] != 0 || h.Buckets[60] != c.count {
				t.Errorf("got %+v, want %d deliveries in %v s", h, c.count, c.seconds)
			}
			if !slices.Equal(slow, c.slow) {
				t.Errorf("got the slow deliveries %q, want %q", slow, c.slow)
			}
		})
	}
}

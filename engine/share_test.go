package engine

import (
	"fmt"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

func TestSharedSubscriptions(t *testing.T) {
	for _, strategy := range []SharedStrategy{SharedRandom, SharedRoundRobin, SharedSticky, SharedHash} {
		for _, prefix := range []string{"$share/g/", "$queue/"} {
			t.Run(string(strategy)+" "+prefix, func(t *testing.T) {
				w := newWorld(t, settings(func(s *Settings) { s.SharedStrategy = strategy }))
				var members []*client
				for i := range 3 {
					m := w.connect(packet.V5, fmt.Sprint("m", i))
					m.subscribe(prefix+"t", 1)
					members = append(members, m)
				}
				p := w.connect(packet.V5, "p")
				total := 0
				counts := map[int]int{}
				for i := range 30 {
					p.say(pub("t", fmt.Sprint(i), 1, 1))
					for j, m := range members {
						for x := m.next(); x != nil; x = m.next() {
							m.say(ack(packet.TypePuback, x.(*packet.Publish).PacketID))
							counts[j]++
							total++
						}
					}
				}
				if total != 30 {
					t.Errorf("got %d deliveries, want 30", total)
				}
				switch strategy {
				case SharedRoundRobin:
					if counts[0] != 10 || counts[1] != 10 || counts[2] != 10 {
						t.Errorf("got %v, want 10 each", counts)
					}
				case SharedSticky, SharedHash:
					if len(counts) != 1 {
						t.Errorf("got %v, want all at one", counts)
					}
				case SharedRandom:
					if len(counts) != 3 {
						t.Errorf("got %v, want some at each", counts)
					}
				}
			})
		}
	}
}

// What a member did not acknowledge goes to another when its session ends, but for QoS 2 deliveries that were begun
// [MQTT-4.8.2-5].
func TestSharedRedispatch(t *testing.T) {
	w := newWorld(t, settings(func(s *Settings) { s.SharedStrategy = SharedSticky }), zone(func(z *Zone) { z.MaxInflight = 2 }))
	a := w.connect(packet.V5, "a")
	a.subscribe("$share/g/t", 2)
	p := w.connect(packet.V5, "p")
	p.say(pub("t", "1", 1, 1), pub("t", "2", 2, 2), pub("t", "3", 2, 3))
	want[*packet.Publish](a)
	want[*packet.Publish](a)
	a.silent() // the third waits in the queue
	b := w.connect(packet.V5, "b")
	b.subscribe("$share/g/t", 2)
	a.hangUp()
	b.expect("t", "1", 1)
	b.expect("t", "3", 2)
	b.silent()
	if got := w.e.Metrics()[SharedRedelivered]; got != 2 {
		t.Errorf("redelivered: got %d, want 2", got)
	}
}

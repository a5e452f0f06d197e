package engine_test

import (
	"fmt"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// unbound is a world in which any number of messages waits for a client, and is on its way to it.
func unbound(b *testing.B) *world {
	w := newWorld(b)
	z, _ := w.e.Zone("external")
	z.MaxQueueLen, z.MaxInflight, z.MaxAwaitingRel = 0, 0, 0
	if err := w.e.SetZone("external", z); err != nil {
		b.Fatal(err)
	}
	return w
}

// BenchmarkBacklog is what a message costs that has waited with many others, when their client comes back and is given
// all that its window takes.
func BenchmarkBacklog(b *testing.B) {
	for _, qos := range []packet.QoS{1, 2} {
		for _, n := range []int{1000, 30_000} {
			b.Run(fmt.Sprintf("qos=%d/messages=%d", qos, n), func(b *testing.B) {
				for b.Loop() {
					b.StopTimer()
					w := unbound(b)
					s := w.connect(packet.V5, "s")
					s.say(sub("d", qos))
					s.hangUp()
					p := w.connect(packet.V5, "p", clean)
					for i := range n {
						p.say(pub("d", "16 bytes of text", qos, uint16(i+1)))
						p.in = nil
					}
					w.commit()
					b.StartTimer()
					s = w.connect(packet.V5, "s")
					w.commit() // CONNACK, and the deliveries behind it
					if len(s.in) < 16*n {
						b.Fatalf("%d bytes came for %d messages", len(s.in), n)
					}
				}
				b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*n), "ns/msg")
			})
		}
	}
}

// BenchmarkOpen is what a message costs, with its acknowledgement, whose client takes any number of them and answers to
// none before all have come: the packet identifiers go round meanwhile.
func BenchmarkOpen(b *testing.B) {
	for _, n := range []int{1000, 100_000} {
		b.Run(fmt.Sprint("messages=", n), func(b *testing.B) {
			for b.Loop() {
				b.StopTimer()
				w := unbound(b)
				s := w.connect(packet.V5, "s")
				s.say(sub("d", 1))
				w.commit()
				s.all()
				p := w.connect(packet.V5, "p", clean)
				b.StartTimer()
				for i := range n {
					p.say(pub("d", "16 bytes of text", 1, uint16(i%60_000+1)))
					p.in = nil
				}
				w.commit()
				for got := 0; got < n; {
					for _, m := range s.all() {
						s.say(ack(packet.TypePuback, m.(*packet.Publish).PacketID))
						got++
					}
				}
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*n), "ns/msg")
		})
	}
}

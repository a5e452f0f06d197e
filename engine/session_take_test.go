package engine

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// A queued QoS 2 delivery that the client may have received keeps its packet identifier when its session is no longer persisted. If it is
// dropped, its PUBREL follows, even if a QoS 1 delivery has that identifier at the moment.
func TestSentDeliveryKeepsItsIdentifier(t *testing.T) {
	for name, c := range map[string]struct {
		id        uint16
		isDropped bool
	}{"sent again": {7, false}, "dropped": {7, true}, "dropped while its identifier is in use": {1, true}} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, zone(func(z *Zone) { z.MaxInflight, z.AdaptInflight = 1, false }))
			client := w.connect(packet.V311, "s")
			client.subscribe("t", 2)
			w.publish("t", "first", 1)
			first := client.expect("t", "first", 1)

			s, b := w.e.sessionOf("s"), w.e.borrowBatch()
			sl := slot{Msg: message.Keep(&Message{Topic: "t", Payload: []byte("sent"), QoS: 2}).Ref(), Seq: uint64(c.id), QoS: 2, Flags: queue.Sent}
			sl.ForgetSeq()
			s.mu.Lock()
			s.enqueue(b, sl, s.policy())
			s.discard(b, func(*slot) bool { return c.isDropped })
			s.mu.Unlock()
			b.release()

			client.say(ack(packet.TypePuback, first.PacketID))
			if !c.isDropped {
				if got := client.expect("t", "sent", 2); got.PacketID != c.id || !got.Dup {
					t.Errorf("got %s, want a duplicate with the identifier %d", show(got), c.id)
				}
				return
			}
			if got := want[*packet.Ack](client); got.Kind != packet.TypePubrel || got.PacketID != c.id {
				t.Errorf("got %s, want PUBREL %d", show(got), c.id)
			}
			client.say(ack(packet.TypePubcomp, c.id))
			if st := s.status(); st.inflight != 0 || st.awaitingComp != 0 {
				t.Errorf("got %+v after the PUBCOMP, want an empty window", st)
			}
		})
	}
}

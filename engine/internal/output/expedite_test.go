package output

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// The model is a list of packets, of which the first may be partly written.
func TestExpediteEqualsModel(t *testing.T) {
	for seed := range uint64(20) {
		random, o := rand.New(rand.NewPCG(seed, 0)), New()
		var model [][]byte
		written := 0
		for id := range uint16(150) {
			switch random.IntN(5) {
			case 0:
				model = append(model, packet.AppendAck(nil, packet.V311, packet.TypePuback, id+1, 0))
				o.Write(model[len(model)-1])
			case 1, 2:
				m := message.Keep(&message.Message{Payload: bytes.Repeat([]byte{byte(id)}, random.IntN(1<<random.IntN(15)))})
				p := (&packet.Publish{Topic: []byte("t"), Payload: m.Payload}).Append(nil, packet.V311)
				if model = append(model, p); id%2 == 0 {
					o.Write(p)
				} else {
					o.Write(p[:len(p)-len(m.Payload)])
					o.Refer(m)
				}
			case 3:
				n := random.IntN(o.Size() + 1)
				o.ConsumePart(n, 1)
				for written += n; len(model) > 0 && written >= len(model[0]); model = model[1:] {
					written -= len(model[0])
				}
			case 4:
				o.backlog.credit = maxCredit
				o.Expedite(1)
				slices.SortStableFunc(model[min(written, 1):], func(a, b []byte) int { return int(b[0]) - int(a[0]) })
			}
			if want := slices.Concat(model...)[written:]; !bytes.Equal(slices.Concat(o.Pending()...), want) || o.Size() != len(want) {
				t.Fatalf("seed %d: the output differs from the model after step %d", seed, id)
			}
		}
		o.Free()
	}
}

func TestExpediteLimits(t *testing.T) {
	const publish, pingresp, disconnect = "\x30\x03\x00\x01t", "\xd0\x00", "\xe0\x00"
	const pubrel = "\x62\x02\x00\x01"
	for name, c := range map[string]struct{ queued, want string }{
		"PUBREL":     {publish + pubrel + pingresp, pingresp + publish + pubrel},
		"credit":     {publish + pingresp + pingresp, pingresp + publish + pingresp},
		"DISCONNECT": {publish + disconnect + pingresp, publish + disconnect + pingresp},
	} {
		o := New()
		o.Write([]byte(publish + c.queued))
		o.ConsumePart(len(publish), 0)
		if o.IsOverdue(expediteInterval-1) || !o.IsOverdue(expediteInterval) {
			t.Errorf("%s: the backlog is not due after exactly one interval", name)
		}
		o.Expedite(expediteInterval)
		if got := string(slices.Concat(o.Pending()...)); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

package engine

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// probed is a carrier that notes whether it is to look after its peer.
type probed struct {
	sink
	asked int
}

func (p *probed) KeepAlive() { p.asked++ }

// TestKeepAliver: the carrier is asked to find out about clients of which nobody else would hear.
func TestKeepAliver(t *testing.T) {
	w := newWorld(t)
	for keepAlive, want := range map[uint16]int{0: 1, 60: 0} {
		carrier := &probed{}
		c, err := w.l.Accept(ConnInfo{}, carrier)
		if err != nil {
			t.Fatal(err)
		}
		b := w.e.NewBatch()
		p := packet.Connect{Version: packet.V311, CleanStart: true, ClientID: "a", KeepAlive: keepAlive}
		c.Feed(b, p.Append(nil, packet.V311))
		b.Flush()
		if carrier.asked != want {
			t.Errorf("keep-alive %d: asked %d times, want %d", keepAlive, carrier.asked, want)
		}
		c.Closed(b, nil)
	}
}

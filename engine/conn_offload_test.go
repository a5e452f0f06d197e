package engine

import (
	"fmt"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// TestManyFilters has a packet with many filters handled apart from the driver: what follows it in the same read comes
// after it, and the subscriptions of a session that ends are gone in the end.
func TestManyFilters(t *testing.T) {
	w := newWorld(t)
	c := w.connect(packet.V5, "c")
	const n = manyFilters + 500
	sub, unsub := &packet.Subscribe{PacketID: 1}, &packet.Unsubscribe{PacketID: 2}
	for i := range n {
		sub.Filters = append(sub.Filters, packet.Subscription{Filter: fmt.Sprint("t/", i)})
		unsub.Filters = append(unsub.Filters, fmt.Sprint("t/", i))
	}
	last := fmt.Sprint("t/", n-1)
	if next := c.say(sub, pub(last, "x", 0, 0)); next != Hold {
		t.Fatalf("Feed: got %v, want %v", next, Hold)
	}
	w.e.workers.wg.Wait()
	if ack := want[*packet.Suback](c); len(ack.Codes) != n {
		t.Fatalf("%d codes, want %d", len(ack.Codes), n)
	}
	if m := want[*packet.Publish](c); string(m.Topic) != last {
		t.Fatalf("topic: got %q, want %q", m.Topic, last)
	}
	if c.resumed != 1 || c.c.hs != nil {
		t.Fatalf("resumed %d times, handshake %v", c.resumed, c.c.hs)
	}
	c.say(unsub, pub(last, "x", 0, 0), &packet.Pingreq{})
	w.e.workers.wg.Wait()
	if ack := want[*packet.Unsuback](c); len(ack.Codes) != n || ack.Codes[n-1] != packet.Success {
		t.Fatalf("%d codes, want %d", len(ack.Codes), n)
	}
	want[*packet.Pingresp](c)

	c.say(sub)
	w.e.workers.wg.Wait()
	if got := w.e.Stats().Subscriptions.Count; got != n {
		t.Fatalf("%d subscriptions, want %d", got, n)
	}
	c.hangUp()
	w.e.workers.wg.Wait()
	if got := w.e.Stats(); got.Subscriptions.Count != 0 || got.Topics.Count != 0 || got.Routes.Count != 0 {
		t.Fatalf("left: %+v", got)
	}
}

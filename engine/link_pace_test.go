package engine_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// All subscribers are on the other node, so the messages cost the publisher's node almost nothing.
func TestBroadcastWaitsForThePeer(t *testing.T) {
	for qos, allowed := range map[packet.QoS]int{0: 512, 1: 128} {
		testkit.RunBubble(t, fmt.Sprint("QoS ", qos), func(t *testing.T) {
			p := newPair(t)
			p.up(t)
			a := p.nodes[0]
			var device *wire
			for i := range 1024 {
				device = p.nodes[1].connect(packet.V5, fmt.Sprint("device", i), clean)
				device.say(sub("fleet", 0))
			}
			device.say(sub("own", 0))
			for _, w := range []*world{p.nodes[1], a} {
				w.pass(100 * time.Millisecond)
				p.quiesce()
			}
			device.all()

			var burst []packet.Packet
			for i := range allowed + 10 {
				burst = append(burst, pub("fleet", strconv.Itoa(i), qos, uint16(i+1)*uint16(qos)))
			}
			a.connect(packet.V311, "publisher", clean).say(burst...)
			synctest.Wait()
			a.connect(packet.V311, "bystander", clean).say(pub("own", "own", 1, 1))
			ctx, cancel := context.WithTimeout(t.Context(), time.Second+time.Microsecond)
			defer cancel()
			if _, err := a.e.PublishStored(ctx, &engine.Message{Topic: "fleet"}); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("a publisher of the API got %v, want it to wait", err)
			}
			for range 3 {
				p.quiesce()
				time.Sleep(10 * time.Millisecond)
				synctest.Wait()
			}

			got := device.all()
			if len(got) != len(burst)+1 {
				t.Fatalf("the device got %d messages, want %d", len(got), len(burst)+1)
			}
			if m := got[allowed].(*packet.Publish); string(m.Topic) != "own" {
				t.Errorf("message %d is %s, want that of the bystander", allowed, short(m))
			}
		})
	}
}

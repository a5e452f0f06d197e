package effects

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

// TestForgottenSubscriber publishes more than the store can hold to one offline client. The node must accept all of it, and
// another offline client must lose nothing.
func TestForgottenSubscriber(t *testing.T) {
	b := nodetest.Start(t, "store.max_bytes=40MB")
	resume := func(id string) nodetest.Client {
		return nodetest.Dial(t, b.Address(), packet.Connect{Version: packet.V311, ClientID: id})
	}
	for _, id := range []string{"forgotten", "device"} {
		c := resume(id)
		testkit.Must(t, c.Subscribe(id, 1))
		c.Leave()
		testkit.Retry(t, func() error {
			if v, _ := b.Engine().VitalsOf(id); v.Connected {
				return fmt.Errorf("%s is still connected", id)
			}
			return nil
		})
	}
	publisher := nodetest.Connect(t, b.Address(), "publisher")
	publisher.Say("forgotten", 1, slices.Repeat([]string{strings.Repeat("x", 100_000)}, 500)...)
	var numbers []string
	for i := range 1100 {
		numbers = append(numbers, fmt.Sprint(i))
	}
	publisher.Say("device", 1, numbers...)
	if v, _ := b.Engine().VitalsOf("forgotten"); v.Dropped == 0 || v.Queue+int(v.Dropped) != 500 {
		t.Errorf("the forgotten client has %d queued and %d dropped messages, want 500 in total and some drops", v.Queue, v.Dropped)
	}
	resume("device").Want("device", 1, numbers...)
}

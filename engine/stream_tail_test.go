package engine_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// A replay of many batches has each message once and in order, although the next batch is read into the memory of an earlier one.
func TestReplayOfManyBatches(t *testing.T) {
	testkit.SkipRaceInMergeCheck(t)
	forcePaging(t, 4<<20)
	testkit.Bubble(t, func(t *testing.T) {
		c := newStreamScene(t, 1)
		const messages, size = 1000, 8 << 10
		payload := func(n int) string { return fmt.Sprint(n, strings.Repeat(".", size)) }
		for n := range messages {
			c.send(0, "from/x="+payload(n))
		}
		for qos := range packet.QoS(2) {
			r := c.replay(fmt.Sprint("reader", qos), 0, "$replay/all/from/#", qos)
			for i := 0; i < 1000 && len(r.got) < messages; i++ { // no time passes, so the reader counts as fast
				r.work()
				c.run()
			}
			if len(r.got) != messages || len(r.gaps) > 0 {
				t.Fatalf("QoS %d: got %d messages and %d gaps, want %d and none", qos, len(r.got), len(r.gaps), messages)
			}
			for n, got := range r.got {
				if got != payload(n) {
					t.Fatalf("QoS %d: got message %.6s, want %d", qos, got, n)
				}
			}
		}
	})
}

package engine

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestTombstonesAreLimitedAndListed(t *testing.T) {
	const limit = 16 << 10
	w := newWorld(t, func(o *Options) { o.TombstoneMemory = limit })
	testkit.Must(t, w.e.EnableRetainer(RetainerOptions{}))
	w.e.retainer.table.KeepTree()
	for i := range 500 {
		for _, payload := range []string{"set", ""} {
			_, err := w.e.Publish(&Message{Topic: fmt.Sprint("jobs/", i), Payload: []byte(payload), Retain: true})
			testkit.Must(t, err)
		}
	}
	memory := w.e.Usage().Memory
	if memory.Used < limit/2 || memory.Used > limit || !strings.Contains(memory.Summary(), "tombstones of deleted retained messages") {
		t.Errorf("got %+v, want tombstones of about %d bytes", memory, limit)
	}
}

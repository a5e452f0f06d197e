package engine_test

import (
	"os"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// forcedQueueMemory is the QueueMemory of every world. With 1, all that can be paged out is, in pages of about three messages.
// LACEWING_TEST_PAGING=1 sets that for all tests, although those that expect a delivery without a commit then fail.
var forcedQueueMemory = int64(min(len(os.Getenv("LACEWING_TEST_PAGING")), 1))

// forcePaging sets forcedQueueMemory for a test that does not run in parallel with others.
func forcePaging(t *testing.T, memory int64) {
	before := forcedQueueMemory
	forcedQueueMemory = memory
	t.Cleanup(func() { forcedQueueMemory = before })
}

func (w *world) stopPager() {
	if forcedQueueMemory > 0 {
		engine.StopPager(w.e)
	}
}

package store

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
)

func TestJournalDropsLargeBuffersAfterABurst(t *testing.T) {
	j := &journal{now: func() int64 { return 0 }}
	commit := func(messages, size int) (pooled int) {
		for range messages {
			j.PutMessage(1, &engine.Message{Topic: "t", Payload: make([]byte, size)}, false)
		}
		j.recycle(j.take(nil))
		for _, g := range j.pool[:cap(j.pool)] {
			if g != nil {
				pooled += cap(g.buf)
			}
		}
		return pooled
	}
	commit(pooledGroups, groupTarget)
	if got := commit(1, 100); got < groupTarget {
		t.Errorf("the pool has %d bytes right after a burst, want at least %d for the next one", got, groupTarget)
	}
	for range smallRun {
		commit(1, 100)
	}
	if got := commit(1, 100); got > smallGroup {
		t.Errorf("the pool has %d bytes long after a burst, want at most %d", got, smallGroup)
	}
}

package store

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
)

func TestJournalKeepsNoLargeBufferAfterABurst(t *testing.T) {
	j := &journal{now: func() int64 { return 0 }}
	for _, size := range []int{groupTarget, groupTarget / 2, 100, 100} {
		for range pooledGroups {
			j.PutMessage(1, &engine.Message{Topic: "t", Payload: make([]byte, size)}, false)
		}
		j.recycle(j.take(nil))
		pooled := 0
		for _, g := range j.pool {
			pooled += cap(g.buf)
		}
		if pooled > groupTarget/4 {
			t.Errorf("the pool has %d bytes after messages of %d bytes, want at most %d", pooled, size, groupTarget/4)
		}
	}
	if len(j.pool) == 0 {
		t.Error("the pool has no buffer for the next small group")
	}
}

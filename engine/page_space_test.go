package engine_test

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestBackupHasPagedBroadcastOnce(t *testing.T) {
	paged(t, 1, 64<<20, "from/p", func(t *testing.T, m *testCluster, _, p *movingClient) {
		for i := range 10 {
			r := m.movingClient(fmt.Sprint("r", i))
			r.enter(0)
			r.subscribe("from/p", 2)
			r.giveUp()
		}
		p.padding = 2000
		p.publishMany(5)
		engine.PageOutAll(m.nodes[0].e)
		queued, _ := m.nodes[0].e.VitalsOf("r3")
		items, bodies := snapshots(t, m.holdAll(t)...), 0
		for _, x := range items {
			if x.Message != nil {
				bodies++
			}
		}
		if bodies > 2*5 {
			t.Errorf("the backup has %d copies of 5 messages", bodies)
		}
		restored, _ := restoreOn(t, time.Minute, items)
		if v, _ := restored.nodes[0].e.VitalsOf("r3"); v.Oldest.Sub(queued.Oldest).Abs() > time.Second {
			t.Errorf("the oldest message is from %v, want %v", v.Oldest, queued.Oldest)
		}
		restored.resume("r3").all(p)
	})
}

func TestBackupNamesTheDamagedQueue(t *testing.T) {
	paged(t, 1, 1, "from/p", func(t *testing.T, m *testCluster, _, p *movingClient) {
		p.publishMany(30)
		testkit.Must(t, m.nodes[0].m.RemovePageFiles(t.Context(), []uint64{1}))
		snapshot, err := m.holdAll(t)[0].Snapshot()
		testkit.Must(t, err)
		defer snapshot.Close()
		for range snapshot.Items("n0") {
		}
		if err := snapshot.Err(); err == nil || !strings.Contains(err.Error(), `client "s"`) {
			t.Errorf("got %v", err)
		}
	})
}

func TestPagedOutboxDoesNotFloodItsLink(t *testing.T) {
	paged(t, 2, 1<<20, "unused", func(t *testing.T, m *testCluster, _, _ *movingClient) {
		const messages, size = 100, 64 << 10
		w := m.nodes[0]
		o := w.e.Outbox("o")
		o.AllowPaging()
		for i := range messages {
			testkit.Must(t, o.Put(&engine.Message{Topic: "t", QoS: 2, Payload: fmt.Appendf(nil, "%*d", size, i)}, nil))
			w.commit()
		}
		for range messages { // the other node acknowledges nothing meanwhile
			o.PassOn("n1")
			w.commit()
		}
		if passed := messages - o.Info().Len; passed == 0 || passed*size > 2<<20 {
			t.Errorf("the link has %d of %d messages", passed, messages)
		}
		m.until("the other messages", func() bool { o.PassOn("n1"); return m.nodes[1].e.Outbox("o").Info().Len == messages })
	})
}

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

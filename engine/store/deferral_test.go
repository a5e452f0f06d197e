package store

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestUnawaitedRecordsWaitForTheNextCommit(t *testing.T) {
	for name, c := range map[string]struct {
		act    func(*Disk)
		within time.Duration
	}{
		"interval":     {func(*Disk) {}, 50 * time.Second},
		"wanted":       {func(d *Disk) { d.Want(d.Staged()) }, 0},
		"other record": {func(d *Disk) { d.PutSession(1, &engine.StoredSession{ClientID: "c"}) }, lazyWriteDelay},
		"wanted soon":  {func(d *Disk) { d.WantSoon(d.Staged()) }, soonDelay},
		"many removals": {func(d *Disk) {
			for n := range uint64(fewRecords) {
				d.EndDelivery(2, n+1)
			}
		}, lazyWriteDelay},
		"burst": {func(d *Disk) {
			d.WantSoon(d.PutMessage(99, &engine.Message{Topic: "t", Payload: make([]byte, fewBytes)}, false))
		}, 0},
		"close": {func(d *Disk) { _ = d.Close() }, 0},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.Bubble(t, func(t *testing.T) {
				d, err := Open(Options{Dir: t.TempDir() + "/store", SyncInterval: time.Minute})
				testkit.Must(t, err)
				defer func() { testkit.Must(t, d.Close()) }()
				_, err = d.Load()
				testkit.Must(t, err)
				d.Start(noop{})
				synctest.Wait()
				before := d.Stats()
				for n := range uint64(50) {
					d.PutMessage(n+1, &engine.Message{Topic: "t", Payload: []byte("x")}, false)
					d.PutRetained(n+1, "t", engine.Stamp{})
					d.EndDelivery(1, n+1)
					time.Sleep(200 * time.Millisecond)
				}
				if st := d.Stats(); st.Commits != before.Commits || st.Staged != st.Committed {
					t.Errorf("got %d commits and %d overdue bytes, want none", st.Commits-before.Commits, st.Staged-st.Committed)
				}
				c.act(d)
				time.Sleep(c.within)
				synctest.Wait()
				if took := d.Stats().CommitTimes.Sum; took != 0 {
					t.Errorf("%d µs of the deferral counts as latency", took)
				}
				if d.Committed() != d.Staged() {
					t.Errorf("%d bytes are not committed", d.Staged()-d.Committed())
				}
			})
		})
	}
}

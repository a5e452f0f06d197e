package store

import (
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/store/storetest"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// A long start writes nothing, and its engine reports no live data yet. That must not pass for an idle store that is full of garbage.
func TestLongStartDoesNotSettle(t *testing.T) {
	const records = 4
	data := make([]byte, minScaledSegment/2)
	settles := func(d *Disk) bool {
		time.Sleep(3 * settleAfter)
		d.mu.Lock()
		defer d.mu.Unlock()
		return d.settleTo != 0
	}
	testkit.Bubble(t, func(t *testing.T) {
		d, c := disk(t, Options{FS: newFaultFS()}), storetest.NewClient()
		parts, err := d.LoadParts()
		testkit.Must(t, err)
		d.Start(c)
		for n := range uint64(records) {
			d.PutMessage(n+1, &engine.Message{Topic: "t", Payload: data}, false)
		}
		c.Commit(t, d)
		if settles(d) {
			t.Error("the journal settles while it is loaded")
		}
		if parts.Whole(); !settles(d) {
			t.Error("the journal does not settle after it has been loaded")
		}
	})
	testkit.Bubble(t, func(t *testing.T) {
		l, _, err := OpenLog(Options{Dir: "/data/log", FS: newFaultFS()})
		testkit.Must(t, err)
		f := l.NewFeed(nil)
		for n := range uint64(records) {
			l.Append(Entry{Term: 1, Index: n + 1, Data: data}, 0)
		}
		if l.Flush(); settles(l.d) {
			t.Error("the log settles while it is replayed")
		}
		f.d.loading.Store(true)
		if f.client.Store(new(engine.StoreClient(storetest.NewClient()))); settles(l.d) {
			t.Error("the log settles while its engine fetches the state")
		}
		if f.d.loading.Store(false); !settles(l.d) {
			t.Error("the log does not settle after it has been loaded")
		}
		testkit.Must(t, l.Close())
	})
}

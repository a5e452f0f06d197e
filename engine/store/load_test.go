package store

import (
	"bytes"
	"maps"
	"math/bits"
	"testing"
	"testing/synctest"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/store/storetest"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// A loaded payload lies in a buffer that is no larger than the one a running engine has for it.
func TestLoadedPayloadBuffer(t *testing.T) {
	for _, size := range []int{1, 64, 128, 1000, 1024, 1025, 4096, 64 << 10} {
		want := engine.Message{Topic: "some/topic", From: "client", Payload: bytes.Repeat([]byte{7}, size)}
		var m message
		m.setBody(appendBody(nil, &want))
		buffer := m.body
		if m.data != nil {
			buffer = *m.data
		}
		var got engine.StoredMessage
		new(fetcher).fetch(&m, &got)
		if !bytes.Equal(got.Message.Payload, want.Payload) || got.Message.Topic != want.Topic {
			t.Fatalf("%d bytes: got %+v", size, got.Message)
		}
		copied := &got.Message.Payload[size-1] != &buffer[len(buffer)-1]
		if limit := max(128, 1<<bits.Len(uint(size-1))); cap(buffer) > limit || copied {
			t.Errorf("%d bytes: buffer of %d, want at most %d; copied: %v", size, cap(buffer), limit, copied)
		}
	}
}

// While the engine fetches the loaded state, its estimate of the live data is too low. Cleaning then would stage a copy
// of a whole segment at the moment when memory is shortest.
func TestNoCleaningWhileLoading(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		o := Options{FS: newFaultFS(), SegmentSize: minSegmentSize}
		d := disk(t, o)
		_, err := d.Load()
		testkit.Must(t, err)
		h := &holder{Client: storetest.NewClient(), d: d, live: map[uint64]bool{}}
		d.Start(h)
		d.PutSession(1, &engine.StoredSession{ClientID: "a"})
		for n := range uint64(40) {
			h.put(n + 1)
			h.Commit(t, d)
		}
		testkit.Must(t, d.Close())

		d = disk(t, o)
		parts, err := d.LoadParts()
		testkit.Must(t, err)
		c, rewrites := storetest.NewClient(), make(chan struct{}, 100)
		c.OnRewrite = func(engine.Position) bool { rewrites <- struct{}{}; return false }
		d.Start(c)
		synctest.Wait()
		if len(rewrites) > 0 {
			t.Error("the store cleans before the state has been fetched")
		}
		parts.Whole()
		<-rewrites
	})
}

// A retained message is split if a segment can end between its two records.
func TestSplitRetainedMessages(t *testing.T) {
	l, at := newReplay(engine.LoadOptions{UsesReader: true}), engine.Position(0)
	for _, group := range [][]byte{
		appendMessage(appendRetained(appendMessage(nil, 1, &engine.Message{Topic: "whole"}, false), 1, "whole", engine.Stamp{}, false), 2, &engine.Message{Topic: "split"}, false),
		appendRetained(nil, 2, "split", engine.Stamp{}, false),
	} {
		testkit.Must(t, l.all(group, at))
		at += engine.Position(len(group))
	}
	got := map[string]bool{}
	for m := range l.result().EachRetained {
		got[m.Message.Topic] = m.Split
	}
	if want := map[string]bool{"whole": false, "split": true}; !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// A session record that a later one replaces leaves no garbage.
func TestReplacedSessionsAllocateNothing(t *testing.T) {
	offline := engine.StoredSession{ClientID: "device", Zone: "external", Expiry: 60}
	online := offline
	online.Will = &engine.StoredWill{Message: engine.Message{Topic: "wills", Payload: []byte("gone")}, Author: &engine.ClientInfo{ClientID: "device"}}
	l, records := newReplay(engine.LoadOptions{}), appendSession(appendSession(nil, 1, &online), 1, &offline)
	if n := testing.AllocsPerRun(10, func() { testkit.Must(t, l.all(records, 0)) }); n > 0 {
		t.Errorf("%v allocations, want none", n)
	}
}

package pagefile

import (
	"bytes"
	"reflect"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
)

func samplePage() (f Builder, entries []Entry) {
	body := AppendBody(nil, &message.Message{Topic: "t", From: "f", QoS: 2, At: time.Unix(5, 0), Payload: bytes.Repeat([]byte("x"), 256)})
	entries = []Entry{
		{Flags: 1 | EntryRetain, Seq: 7, At: 100, Body: body},
		{Flags: entryIDs | entryShare | EntryRef, At: 90, IDs: []byte{5}, Share: []byte("$share/g/t"), Body: body},
		{Flags: 2 | EntrySent, Seq: 1 << 40, At: 110, Body: AppendBody(nil, &message.Message{Topic: "u", At: time.Unix(6, 0)})},
	}
	f.BeginPage()
	for i := range entries {
		f.Add(&entries[i], 0)
	}
	entries[1].Ref = Extent{uint32(bytes.Index(f.Data, body)), uint32(len(body))}
	return f, entries
}

func TestPageRoundTrip(t *testing.T) {
	f, want := samplePage()
	got, err := ReadPage(nil, f.Data, Extent{0, uint32(len(f.Data))})
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v\nwant %+v", got, err, want)
	}
	if len(f.Data) > 2*len(want[0].Body) {
		t.Errorf("the file has %d bytes, so it holds a body twice", len(f.Data))
	}
}

// The owner of a large queue must not pass its size on to the queues of a broadcast in the same file.
func TestWeightsSeparateOwnAndSharedBodies(t *testing.T) {
	const sharers, size = 300, 1000
	var f Builder
	for i := range sharers + 1 {
		f.BeginPage()
		f.Add(&Entry{Body: bytes.Repeat([]byte{byte(i / sharers)}, size)}, 0)
	}
	total := 0
	for i, weight := range f.Weights() {
		total += int(weight)
		if isOwn := i == sharers; (isOwn && weight < size) || (!isOwn && weight > 10) {
			t.Errorf("page %d has the weight %d", i, weight)
		}
	}
	if total != len(f.Data) {
		t.Errorf("the weights add up to %d, want %d", total, len(f.Data))
	}
}

func TestShiftedEntriesKeepSharing(t *testing.T) {
	_, sample := samplePage()
	entries := []Entry{sample[1], sample[1], sample[1]}
	s := Shifter{}
	s.ShiftTimes(entries[:2], int64(time.Second))
	s.ShiftTimes(entries[2:], int64(time.Minute))
	for i, want := range []int64{6, 6, 65} {
		var m message.Message
		if err := ReadBody(entries[i].Body, &m); err != nil || m.At.Unix() != want {
			t.Errorf("entry %d: got the time %d and %v, want %d", i, m.At.Unix(), err, want)
		}
	}
	if entries[0].BodyKey() != entries[1].BodyKey() {
		t.Error("a shared body was copied for each entry")
	}
}

func FuzzPage(f *testing.F) {
	file, _ := samplePage()
	f.Add(file.Data)
	f.Fuzz(func(t *testing.T, data []byte) {
		entries, err := ReadPage(nil, data, Extent{0, uint32(len(data))})
		if err != nil {
			return
		}
		var checker Checker
		var again Builder
		again.BeginPage()
		for i := range entries {
			if err := ReadBody(entries[i].Body, &message.Message{}); (err == nil) != (checker.Check(&entries[i]) == nil) {
				t.Errorf("entry %d: the checker disagrees with the result %v of decoding it", i, err)
			}
			entries[i].SubscriptionIDs()
			again.Add(&entries[i], 0)
		}
		if got, err := ReadPage(nil, again.Data, Extent{0, uint32(len(again.Data))}); err != nil || len(got) != len(entries) {
			t.Errorf("got %d of %d entries back: %v", len(got), len(entries), err)
		}
	})
}

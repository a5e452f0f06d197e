package engine

import (
	"bytes"
	"reflect"
	"testing"
	"time"
)

func samplePage() (f pageFile, entries []entry) {
	body := appendBody(nil, &Message{Topic: "t", From: "f", QoS: 2, At: time.Unix(5, 0), Payload: bytes.Repeat([]byte("x"), minSharedBody)})
	entries = []entry{
		{flags: 1 | entryRetain, seq: 7, at: 100, body: body},
		{flags: entryIDs | entryShare | entryRef, at: 90, ids: []byte{5}, share: []byte("$share/g/t"), body: body},
		{flags: 2 | entrySent, seq: 1 << 40, at: 110, body: appendBody(nil, &Message{Topic: "u", At: time.Unix(6, 0)})},
	}
	f.beginPage()
	for i := range entries {
		if at := f.add(&entries[i], extent{}); entries[i].flags&entryRef != 0 {
			entries[i].ref = at
		}
	}
	return f, entries
}

func TestPageRoundTrip(t *testing.T) {
	f, want := samplePage()
	got, err := readPageIn(f.data, extent{0, uint32(len(f.data))})
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v\nwant %+v", got, err, want)
	}
	if len(f.data) > 2*minSharedBody {
		t.Errorf("the file has %d bytes, so it holds a body twice", len(f.data))
	}
}

func FuzzPage(f *testing.F) {
	file, _ := samplePage()
	f.Add(file.data)
	e, err := New(Options{})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(e.describePage(nil, &page{count: 1}, loanRef{"a", "b", 1, 2}))
	f.Fuzz(func(t *testing.T, data []byte) {
		c := fields{b: data}
		if p, _ := e.NewBatch().readPage(&c, 1); !c.bad && p.count <= 0 {
			t.Errorf("accepted a page of %d messages", p.count)
		}
		entries, err := readPageIn(data, extent{0, uint32(len(data))})
		if err != nil {
			return
		}
		var again pageFile
		for i := range entries {
			_ = readBody(entries[i].body, &Message{}) // it only must not panic
			entries[i].subscriptionIDs()
			again.add(&entries[i], extent{})
		}
		if got, err := readPageIn(again.data, extent{0, uint32(len(again.data))}); err != nil || len(got) != len(entries) {
			t.Errorf("got %d of %d entries back: %v", len(got), len(entries), err)
		}
	})
}

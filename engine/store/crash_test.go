package store

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/store/storetest"
)

// crashes has a store begin n times, commit something each time and end as kill -9 ends it, with a file that is as long
// as it was made.
func crashes(t *testing.T, f *faultFS, n, from int, payload []byte) *faultFS {
	t.Helper()
	for i := range n {
		d := disk(t, Options{FS: f, Dir: testDir, SegmentSize: 64 << 10})
		s, err := d.Load()
		if err != nil || len(s.Retained) != min(from+i, 5) || s.Orderly {
			t.Fatalf("crash %d: %+v, %v", from+i, s, err)
		}
		c := storetest.NewClient()
		d.Start(c)
		number, topic := s.LastMessage+1, string(rune('a'+(from+i)%5))
		d.PutMessage(number, &engine.Message{Topic: topic, Payload: payload}, false)
		d.PutRetained(number, topic, engine.Stamp{})
		c.Commit(t, d)
		next := f.image()
		_ = d.Close()
		f = next
	}
	return f
}

// Neither the number of files nor their size grows with the number of crashes.
func TestManyCrashes(t *testing.T) {
	const size = 64 << 10
	f := crashes(t, newFaultFS(), 100, 0, []byte("x"))
	if m := f.contents(); len(m) != 1 || len(m[m.names()[0]]) != size {
		t.Fatalf("%d files after 100 crashes", len(m))
	}
	// With more in each life than is written anew at a start there is one more file each time, which is as long as what
	// it holds.
	f = crashes(t, f, 20, 100, make([]byte, 40<<10))
	m := f.contents()
	names := m.names()
	for _, name := range names[:len(names)-1] {
		if len(m[name]) > 48<<10 {
			t.Errorf("%s has %d bytes", name, len(m[name]))
		}
	}
	// Files that an earlier release has left as long as they were made are cut.
	for _, name := range names[:len(names)-1] {
		m[name] = append(m[name], make([]byte, size-len(m[name]))...)
	}
	m = crashes(t, m.fs(), 1, 120, nil).contents()
	for _, name := range names[:len(names)-1] {
		if len(m[name]) > 48<<10 {
			t.Errorf("%s has %d bytes after the next start", name, len(m[name]))
		}
	}
}

// What is found in a file does not depend on how much of it is read at a time.
func TestWindow(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	const seed = 77
	file := make([]byte, segmentHeaderSize)
	at := engine.Position(0)
	for i := range 60 {
		payload := make([]byte, random.IntN(300))
		for j := range payload {
			payload[j] = groupMagicText[random.IntN(4)]
		}
		file = append(file, make([]byte, groupHeaderSize)...)
		(&groupHeader{start: at, durable: at, length: len(payload)}).put(file[len(file)-groupHeaderSize:], seed, payload)
		file = append(file, payload...)
		at += engine.Position(len(payload))
		if i%7 == 3 {
			file[len(file)-random.IntN(groupHeaderSize+len(payload))-1] ^= 1
		}
	}
	file = append(file, make([]byte, 5000)...)
	all := whole(file)
	for _, step := range []int{groupHeaderSize, 100, 1000, len(file), windowSize} {
		w := &window{file: bytes.NewReader(file), size: len(file), step: step}
		var a, b headerPositions
		a.gather(all, segmentHeaderSize, seed)
		b.gather(w, segmentHeaderSize, seed)
		if a != b || a.durable == 0 {
			t.Fatalf("step %d: claims %+v, want %+v", step, b, a)
		}
		for off := range len(file) {
			x, _ := all.find(off, seed)
			y, _ := w.find(off, seed)
			_, p, ok := all.group(off, seed)
			p = bytes.Clone(p)
			_, q, found := w.group(off, seed)
			if x != y || ok != found || !bytes.Equal(p, q) || off%50 == 0 && all.rest(off) != w.rest(off) {
				t.Fatalf("step %d, offset %d: header at %d, group %t, want %d, %t", step, off, y, found, x, ok)
			}
		}
	}
	short := &window{file: bytes.NewReader(file[:3000]), size: len(file), step: 1000}
	if next, _ := short.find(2900, seed+1); next >= 0 || short.err == nil {
		t.Fatalf("a file that is shorter than it was: %d, %v", next, short.err)
	}
}

func TestSubscriptions(t *testing.T) {
	random := rand.New(rand.NewPCG(3, 4))
	var s subscriptions
	want := map[string]uint32{}
	for i := range uint32(3000) {
		x := engine.StoredSubscription{Filter: string(rune('a' + random.IntN(20))), ID: i}
		if random.IntN(2+int(i/1000)) == 0 {
			s.put(x)
			want[x.Name()] = i
		} else {
			s.remove(x.Name())
			delete(want, x.Name())
		}
		if got := s.find(x.Name()); (got != nil) != (want[x.Name()] != 0) || got != nil && got.ID != want[x.Name()] || len(s.list) != len(want) {
			t.Fatalf("step %d: got %+v, want %+v", i, s.list, want)
		}
	}
}

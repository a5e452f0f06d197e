package store

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// crashedLog returns the file of a log whose process was killed right after it had written its second entry, and the
// offsets of the marker before that entry's group and of the group's end.
func crashedLog(t *testing.T, data []byte) (m image, name string, from, to int) {
	f := newFaultFS()
	l, _, err := OpenLog(Options{FS: f, Dir: testDir, SegmentSize: 16 << 10})
	testkit.Must(t, err)
	write := func(e Entry) {
		mark := l.Append(e, 0)
		for l.Flush(); l.Written() < mark; {
			time.Sleep(time.Millisecond)
		}
	}
	l.SetState(LogState{Term: 1, Meta: []byte("meta")})
	write(Entry{Term: 1, Index: 1})
	write(Entry{Term: 1, Index: 1}) // the first group of a file needs no marker
	time.Sleep(time.Second)
	write(Entry{Term: 1, Index: 2, Data: data})
	m, name = f.contents(), l.d.join(segmentName(0))
	testkit.Must(t, l.Close())
	seed := headerOf(t, m[name]).seed()
	for to = segmentHeaderSize; ; {
		h, _, ok := parseGroup(m[name][to:], seed)
		if !ok {
			return m, name, from, to
		}
		if h.length == 0 {
			from = to
		}
		to += groupHeaderSize + h.length
	}
}

// reopenLog opens and closes a log, and returns its flaw and the data of its second entry.
func reopenLog(t *testing.T, f *faultFS) (data []byte, flaw error) {
	t.Helper()
	l, _, err := OpenLog(Options{FS: f, Dir: testDir, SegmentSize: 16 << 10})
	testkit.Must(t, err)
	if entries, err := l.Entries(2, 3, 0); err == nil {
		data = entries[0].Data
	}
	testkit.Must(t, l.Verify(func(int) error { return nil }))
	testkit.Must(t, l.Close())
	return data, l.Flaw()
}

func TestFlippedBitInLastGroupIsCorrected(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		want := []byte("acknowledged")
		m, name, from, to := crashedLog(t, want)
		for bit := 8 * from; bit < 8*to; bit++ {
			bad := m.clone()
			flip(bad[name], bit)
			f := bad.fs()
			for _, wantFlaw := range []error{ErrBitFlipped, nil} { // the first start repairs the file
				if got, flaw := reopenLog(t, f); !bytes.Equal(got, want) || !errors.Is(flaw, wantFlaw) {
					t.Fatalf("bit %d: got %q and %v, want %q and %v", bit, got, flaw, want, wantFlaw)
				}
			}
		}
	})
}

func TestDamagedEndIsToldFromTornWrite(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		m, name, from, to := crashedLog(t, bytes.Repeat([]byte("x"), 3*sectorSize))
		group := from + groupHeaderSize
		for what, tc := range map[string]struct {
			change func(b []byte)
			want   error
		}{
			"payload":               {func(b []byte) { copy(b[to-100:], "garbage") }, ErrEndDamaged},
			"header":                {func(b []byte) { copy(b[group+10:], "garbage") }, ErrEndDamaged},
			"missing first sector":  {func(b []byte) { clear(b[group:sectorSize]) }, nil},
			"missing middle sector": {func(b []byte) { clear(b[sectorSize : 2*sectorSize]) }, nil},
			"missing last sector":   {func(b []byte) { clear(b[to-to%sectorSize:]) }, nil},
		} {
			bad := m.clone()
			tc.change(bad[name])
			if got, flaw := reopenLog(t, bad.fs()); got != nil || !errors.Is(flaw, tc.want) {
				t.Errorf("%s: got %d bytes and %v, want none and %v", what, len(got), flaw, tc.want)
			}
		}
	})
}

// Zeros that erase the markers together with the groups do not pass as a torn write.
func TestZerosBeforeTheLastWriteAreDamage(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		m, name, marker, _ := crashedLog(t, nil)
		clear(m[name][marker-entryHeaderSize:])
		_, _, err := OpenLog(Options{FS: m.fs(), Dir: testDir})
		if _, ok := errors.AsType[*DamageError](err); !ok {
			t.Errorf("OpenLog: got %v, want damage", err)
		}
	})
}

// Without a header, only the records tell a log from a plain journal.
func TestLogWithoutIntactHeaderIsDamaged(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		m, name, _, _ := crashedLog(t, nil)
		flip(m[name], 8*20)
		d, err := Open(Options{FS: m.fs(), Dir: testDir})
		testkit.Must(t, err)
		if isLog, err := d.HoldsLog(); !isLog || err != nil {
			t.Errorf("HoldsLog: got %v, %v", isLog, err)
		}
		testkit.Must(t, d.Close())
		_, _, err = OpenLog(Options{FS: m.fs(), Dir: testDir})
		if damage, ok := errors.AsType[*DamageError](err); !ok || !damage.Replicated {
			t.Errorf("OpenLog: got %v", err)
		}
	})
}

package store

import (
	"log/slog"
	"slices"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestGuessSeed(t *testing.T) {
	const own, imitated = 7, 8
	group := func(seed uint32, payload ...byte) []byte {
		b := append(make([]byte, groupHeaderSize), payload...)
		(&groupHeader{}).put(b, seed, payload)
		return b
	}
	damaged := func(b []byte) []byte {
		b[len(b)-1]++
		return b
	}
	for name, tt := range map[string]struct {
		groups     [][]byte
		replicated bool
	}{
		"an intact first group decides":   {groups: [][]byte{group(own, 1), group(imitated, 1)}},
		"otherwise the last one decides":  {groups: [][]byte{damaged(group(own, append(group(imitated, 1), 0)...)), group(own, 1)}},
		"a damaged group proves nothing":  {groups: [][]byte{{0}, group(own, 1), damaged(group(imitated, 1))}},
		"the file ends within a header":   {groups: [][]byte{{0}, group(own, 1), group(imitated)[:6]}},
		"the first kind of a log":         {[][]byte{group(own, logEntry)}, true},
		"the last kind of a log":          {[][]byte{group(own, logReset)}, true},
		"a kind above those of every log": {groups: [][]byte{group(own, logReset+1)}},
	} {
		r := &scan{window: *whole(append(make([]byte, segmentHeaderSize), slices.Concat(tt.groups...)...))}
		if r.guessSeed(); !r.known || r.seed != own || r.replicated != tt.replicated {
			t.Errorf("%s: got known %t, seed %d and replicated %t", name, r.known, r.seed, r.replicated)
		}
	}
}

// A guess must not replace the seed of an intact header, or a segment of another store would make all the others look damaged.
func TestSegmentOfAnotherStoreDoesNotChangeTheSeed(t *testing.T) {
	m, _ := small(t)
	other, _ := small(t)
	m[m.names()[len(m)-1]] = other[other.names()[len(other)-1]]
	r, err := readDir(m.fs(), testDir, slog.New(slog.DiscardHandler))
	testkit.Must(t, err)
	if want := headerOf(t, m[m.names()[0]]).seed(); r.seed != want || r.files[0].groups == 0 {
		t.Errorf("got the seed %d and %d groups of the first segment, want the seed %d and its groups", r.seed, r.files[0].groups, want)
	}
}

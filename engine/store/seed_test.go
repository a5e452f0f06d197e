package store

import (
	"slices"
	"testing"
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

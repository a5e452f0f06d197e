package streams

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// FuzzPosition checks that a position survives formatting, and that none makes a follower skip messages.
func FuzzPosition(f *testing.F) {
	for _, seed := range []string{"O:1", "O.A-100:500", "O.B-x.:0", ":1", "O:-1", "O:1:2"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, position string) {
		id, offset, err := parsePosition(position)
		if err != nil {
			return
		}
		if gotID, gotOffset, err := parsePosition(formatPosition(id, offset)); gotID != id || gotOffset != offset || err != nil {
			t.Errorf("got %q, %d, %v, want %q and %d", gotID, gotOffset, err, id, offset)
		}
		b := engine.StreamBatch{ID: "O.A-100.B-200"}
		if at, applies := b.Resume(id, offset); at > offset || applies && id != b.ID {
			t.Errorf("%q resumes at %d; applies: %t", position, at, applies)
		}
	})
}

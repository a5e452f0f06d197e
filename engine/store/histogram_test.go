package store

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// TestHistogram holds the bounds of the buckets, which belong to them.
func TestHistogram(t *testing.T) {
	for v, want := range map[int64]int{0: 0, 1: 0, 2: 1, 3: 2, 4: 2, 5: 3, 8: 3, 1024: 10, 1025: 11, 1 << 22: 22, 1<<22 + 1: 23, 1 << 40: 23} {
		var h engine.Histogram
		observe(&h, v)
		if h.Counts[want] != 1 || h.Sum != v {
			t.Errorf("%d is counted in %v, want bucket %d", v, h.Counts, want)
		}
	}
}

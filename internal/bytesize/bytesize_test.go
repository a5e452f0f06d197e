package bytesize

import (
	"math"
	"testing"
)

func TestFormat(t *testing.T) {
	for n, want := range map[int64]string{
		0: "0 B", 10<<10 - 1: "10239 B", 10 << 10: "10 KB", 10<<10 + 1: "11 KB", 50<<20 + 1: "51 MB", 8 << 30: "8192 MB", math.MaxInt64: "8589934592 GB",
	} {
		if got := Format(n); got != want {
			t.Errorf("%d: got %q, want %q", n, got, want)
		}
	}
}

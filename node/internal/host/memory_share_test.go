package host

import "testing"

func TestLimitLeavesOutOtherPrograms(t *testing.T) {
	var l MemoryLimit
	for _, step := range []struct{ available, want uint64 }{{0, 256}, {10, 64}, {146, 146}, {30, 146}, {150, 146}, {200, 200}} {
		if got := l.shareOf(256<<20, step.available<<20) >> 20; got != step.want {
			t.Errorf("with %d of 256 MB available, the limit is %d MB, want %d", step.available, got, step.want)
		}
	}
}

package testkit

import (
	"runtime"
	"testing"
)

func TestBubbleRestoresTheNumberOfCPUs(t *testing.T) {
	before := runtime.GOMAXPROCS(0)
	Bubble(t, func(*testing.T) {})
	if got := runtime.GOMAXPROCS(0); got != before {
		t.Errorf("%d processors afterwards, want %d", got, before)
	}
}

func TestSkipInBubbleIsReported(t *testing.T) {
	var subtest *testing.T
	t.Run("skips on purpose", func(t *testing.T) {
		subtest = t
		Bubble(t, (*testing.T).SkipNow)
	})
	if !subtest.Skipped() {
		t.Error("a test that was skipped in a bubble has passed")
	}
}

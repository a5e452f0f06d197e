package testkit

import "testing"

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

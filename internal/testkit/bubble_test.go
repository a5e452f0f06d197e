package testkit

import (
	"runtime"
	"sync"
	"testing"
	"time"
)

// With synctest.Test in place of Bubble, the race detector of Go 1.26 does not survive this.
func TestTimersThatAreDueAtOnce(t *testing.T) {
	processors := runtime.GOMAXPROCS(0)
	Bubble(t, func(t *testing.T) {
		start := time.Now()
		var wg sync.WaitGroup
		for range 8 {
			wg.Go(func() {
				for range 100_000 {
					<-time.After(0)
				}
				time.Sleep(time.Hour)
			})
		}
		wg.Wait()
		if got := time.Since(start); got != time.Hour {
			t.Errorf("the clock went on by %v, want an hour", got)
		}
	})
	if got := runtime.GOMAXPROCS(0); got != processors {
		t.Errorf("%d processors afterwards, want %d", got, processors)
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

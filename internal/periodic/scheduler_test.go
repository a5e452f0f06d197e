package periodic

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func rest(s *Scheduler) {
	for s.Settle(); !s.IsResting(); s.Settle() {
		time.Sleep(time.Second)
	}
}

func TestPaces(t *testing.T) {
	for name, c := range map[string]struct {
		pace                                     Pace
		awake, resting, afterWake, afterNotified int64 // runs in ten minutes, and in the ten seconds after an event
		afterPoll                                int64 // runs in 30 seconds
	}{
		"relaxed": {Relaxed, 60, 10, 1, 1, 1},
		"steady":  {Steady, 60, 60, 1, 1, 3},
		"unused":  {Unused, 0, 0, 0, 1, 0},
	} {
		testkit.RunBubble(t, name, func(t *testing.T) {
			var s Scheduler
			var runs atomic.Int64
			go s.Run(t.Context(), 10*time.Second, func() Pace { runs.Add(1); return c.pace })
			check := func(when string, event func(), d time.Duration, want int64) {
				synctest.Sleep(Until(RestPeriod) + RestPeriod)
				runs.Store(0)
				event()
				if synctest.Sleep(d); runs.Load() != want {
					t.Errorf("%s: got %d runs, want %d", when, runs.Load(), want)
				}
			}
			check("awake", func() {}, 10*time.Minute, c.awake)
			rest(&s)
			check("resting", func() {}, 10*time.Minute, c.resting)
			// The next rest begins before the job is due.
			check("after Wake", func() { s.Wake(); rest(&s) }, 10*time.Second-Linger, c.afterWake)
			if check("after Poll", s.Poll, 30*time.Second, c.afterPoll); !s.IsResting() {
				t.Error("Poll has ended the rest")
			}
			check("after Notify", s.Notify, 10*time.Second, c.afterNotified)
		})
	}
}

func TestChangeDuringAnUnusedJobRepeatsIt(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		var s Scheduler
		var runs atomic.Int64
		go s.Run(t.Context(), time.Second, func() Pace {
			if runs.Add(1) == 1 {
				s.Notify()
			}
			return Unused
		})
		if synctest.Sleep(time.Hour); runs.Load() != 2 {
			t.Errorf("got %d runs, want 2", runs.Load())
		}
	})
}

func TestWakePostponesARest(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		woken := 0
		s := Scheduler{OnWake: func() { woken++ }}
		for range 10 {
			s.Wake()
			s.Settle()
			time.Sleep(Linger - time.Millisecond)
			if s.Settle(); s.IsResting() {
				t.Fatal("the scheduler rests too early")
			}
		}
		rest(&s)
		s.Wake()
		if s.Wake(); woken != 1 || s.IsResting() {
			t.Errorf("got %d calls of OnWake, resting %t", woken, s.IsResting())
		}
	})
}

package timerwheel

import (
	"math/rand/v2"
	"testing"
	"time"
)

type alarmClock struct {
	timer Timer[*alarmClock]
	due   int64
	fired []int64
	now   *int64
}

func (a *alarmClock) fire() { a.fired = append(a.fired, *a.now) }

// Timers fire once, not before their time and at most one tick after it, also when time jumps.
func TestWheel(t *testing.T) {
	for _, step := range []time.Duration{100 * time.Millisecond, 350 * time.Millisecond, 7 * time.Second, 20 * time.Minute} {
		r := rand.New(rand.NewPCG(1, uint64(step)))
		start := int64(1_700_000_000_000_000_000)
		var w Wheel[*alarmClock]
		w.Begin(start)
		now := start
		var all []*alarmClock
		for i := range 2000 {
			a := &alarmClock{now: &now}
			a.timer.Owner = a
			a.due = start + r.Int64N([]int64{int64(time.Second), int64(time.Minute), int64(24 * time.Hour), int64(30 * 24 * time.Hour)}[i%4])
			w.Set(&a.timer, a.due)
			all = append(all, a)
		}
		for _, a := range all[:100] {
			w.Stop(&a.timer)
			a.due = 0
		}
		for _, a := range all[100:200] {
			w.Set(&a.timer, a.due+int64(time.Hour)) // later: stays
			w.Set(&a.timer, start+int64(time.Second))
			a.due = min(a.due, start+int64(time.Second))
		}
		end := start + int64(31*24*time.Hour)
		if step < time.Minute {
			end = start + int64(3*time.Hour)
		}
		for now < end {
			now += int64(step)
			for _, o := range w.Advance(now, nil) {
				o.fire()
			}
		}
		for i, a := range all {
			switch {
			case a.due == 0 && len(a.fired) != 0:
				t.Fatalf("step %v: stopped timer %d fired", step, i)
			case a.due == 0 || a.due > end:
			case len(a.fired) != 1:
				t.Fatalf("step %v: timer %d fired %d times", step, i, len(a.fired))
			case a.fired[0] < a.due || a.fired[0] > a.due+int64(step)+int64(Tick):
				t.Fatalf("step %v: timer %d fired %v late", step, i, time.Duration(a.fired[0]-a.due))
			}
		}
	}
}

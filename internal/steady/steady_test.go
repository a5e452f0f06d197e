package steady

import (
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestStepMovesWallTimeOnly(t *testing.T) {
	for _, step := range []time.Duration{time.Hour, -56 * 365 * 24 * time.Hour} {
		start := time.Now()
		var c Clock
		c.Start(start, 0)
		now := testkit.StepWall(start.Add(time.Minute), step)
		if got := c.Observe(now, 0); got != step {
			t.Errorf("observed a step of %v, want %v", got, step)
		}
		if got := c.Observe(now, 0); got != 0 {
			t.Errorf("observed a second step of %v", got)
		}
		at := c.Instant(now)
		if got := time.Duration(at - c.Instant(start)); got != time.Minute {
			t.Errorf("step %v: %v elapsed, want a minute", step, got)
		}
		if c.Wall(at) != now.UnixNano() || c.Instant(now.Round(0)) != at {
			t.Errorf("step %v: instant %d and wall time %v do not convert to each other", step, at, now)
		}
	}
}

func TestPastRejectsImplausibleTimes(t *testing.T) {
	start := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	var c Clock
	c.Start(start, 0)
	for _, tc := range []struct{ recorded, want time.Time }{
		{start.AddDate(-1, 0, 0), start.AddDate(-1, 0, 0)},
		{start.Add(time.Second), start},
		{time.Unix(60, 0), start},
	} {
		if got := c.Time(c.Past(tc.recorded.UnixNano(), start.UnixNano())); !got.Equal(tc.want) {
			t.Errorf("recorded %v: got %v, want %v", tc.recorded, got, tc.want)
		}
	}
}

package periodic

import (
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestJobsWakeTogether(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		first := <-Next(time.Second)
		time.Sleep(300 * time.Millisecond)
		early := Next(time.Second)
		time.Sleep(400 * time.Millisecond)
		late := Next(time.Second)
		if a, b := (<-early).Sub(first), (<-late).Sub(first); a != time.Second || b != time.Second {
			t.Errorf("the jobs woke %v and %v after the previous round, want 1s for both", a, b)
		}
		if got := Until(time.Second); got != time.Second {
			t.Errorf("the next round is %v after this one, want 1s", got)
		}
	})
}

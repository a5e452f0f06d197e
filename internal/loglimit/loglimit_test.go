package loglimit

import (
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestOneLinePerInterval(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		var l Limiter
		for i, step := range []struct {
			after      time.Duration
			suppressed int64
			ok         bool
		}{{0, 0, true}, {0, 0, false}, {59 * time.Second, 0, false}, {time.Second, 2, true}, {time.Minute, 0, true}} {
			time.Sleep(step.after)
			if suppressed, ok := l.Allow(time.Minute); suppressed != step.suppressed || ok != step.ok {
				t.Errorf("line %d: got %d, %v, want %d, %v", i, suppressed, ok, step.suppressed, step.ok)
			}
		}
	})
}

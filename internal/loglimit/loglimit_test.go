package loglimit

import (
	"log/slog"
	"strings"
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

func TestLoggerLimitsEachMessage(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		var out strings.Builder
		onlyMessage := func(_ []string, a slog.Attr) slog.Attr {
			if a.Key == slog.TimeKey || a.Key == slog.LevelKey {
				return slog.Attr{}
			}
			return a
		}
		log := Logger(slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{ReplaceAttr: onlyMessage})), 2, time.Minute)
		for i := range 5 {
			log.With("i", i).Warn("a")
		}
		log.Warn("b")
		log.Debug("a") // below the level, so it is not counted
		time.Sleep(time.Minute)
		log.Warn("a")
		if got, want := out.String(), "msg=a i=0\nmsg=a i=1\nmsg=b\nmsg=a suppressed=3\n"; got != want {
			t.Errorf("got\n%swant\n%s", got, want)
		}
	})
}

package engine

import (
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// logInterval is the minimum time between two log lines of a kind that clients can trigger.
const logInterval = 10 * time.Second

// mayLog applies logInterval on the engine's clock.
func mayLog(l *loglimit.Limiter, now int64) (suppressed int64, ok bool) {
	return l.AllowAt(time.Unix(0, now), logInterval)
}

package luahook

import (
	"context"
	"log/slog"
	"sync"
	"time"
)

// ration lets so many lines into the log in each period. The next one that gets in counts those that did not.
type ration struct {
	log   *slog.Logger
	level slog.Level
	lines int
	each  time.Duration

	mu      sync.Mutex
	since   time.Time
	written int
	dropped int64
}

func (r *ration) say(message string, attrs ...any) {
	ctx := context.Background()
	if !r.log.Enabled(ctx, r.level) {
		return
	}
	if dropped, ok := r.take(time.Now()); ok {
		if dropped > 0 {
			attrs = append(attrs, "dropped", dropped)
		}
		r.log.Log(ctx, r.level, message, attrs...)
	}
}

func (r *ration) take(now time.Time) (dropped int64, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if now.Sub(r.since) >= r.each {
		r.since, r.written = now, 0
	}
	if r.written == r.lines {
		r.dropped++
		return 0, false
	}
	r.written++
	dropped, r.dropped = r.dropped, 0
	return dropped, true
}

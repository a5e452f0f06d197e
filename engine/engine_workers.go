package engine

import (
	"context"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// workers tracks the goroutines that run blocking or long tasks.
type workers struct {
	mu     sync.Mutex
	wg     sync.WaitGroup
	closed bool
}

// start runs f on a new goroutine. It returns false, without running f, once wait has been called.
func (w *workers) start(f func()) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed {
		return false
	}
	w.wg.Go(func() {
		f()
	})
	return true
}

// wait prevents new tasks and waits for the running ones.
func (w *workers) wait(ctx context.Context) error {
	w.mu.Lock()
	w.closed = true
	w.mu.Unlock()
	done := make(chan struct{})
	go func() {
		w.wg.Wait()
		close(done)
	}()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// pause sleeps for one polling interval, or until ctx is done.
func pause(ctx context.Context) error {
	periodic.Sleep(ctx, time.Millisecond)
	return ctx.Err()
}

// pollUntil waits until done returns true, and returns false if ctx ends first.
func pollUntil(ctx context.Context, done func() bool) bool {
	for !done() {
		if pause(ctx) != nil {
			return false
		}
	}
	return true
}

package engine

import (
	"context"
	"sync"
)

// workers are the goroutines of what may block or take long.
type workers struct {
	mu     sync.Mutex
	wg     sync.WaitGroup
	closed bool
}

// start runs f on a goroutine of its own, or reports false if no more are started.
func (w *workers) start(f func()) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed {
		return false
	}
	w.wg.Add(1)
	go func() {
		defer w.wg.Done()
		f()
	}()
	return true
}

// wait lets no more start and waits until all have ended.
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

package admin

import (
	"context"
	"sync"

	"github.com/lacewing-mqtt/lacewing/internal/caller"
)

type waitKey struct{}

// WithWaiting returns a context in which [BeginWait] calls begin.
func WithWaiting(ctx context.Context, begin func() error) context.Context {
	return context.WithValue(ctx, waitKey{}, begin)
}

// BeginWait announces that the request will spend its remaining time waiting, so that the server can serve another one in its place.
// It fails if too many requests wait already. Call it on the request's goroutine, before the request has any effect.
func BeginWait(ctx context.Context) error {
	if memory, ok := ctx.Value(pageMemoryKey{}).(pageMemory); ok {
		memory.release()
	}
	if begin, ok := ctx.Value(waitKey{}).(func() error); ok {
		return begin()
	}
	return nil
}

// Places divides the places for waiting requests among their callers. A caller gets another place only while it holds fewer than three times
// as many as are free. One caller can therefore take three quarters of them, a second one three quarters of the rest, and so on.
// The zero value is ready for use, and safe for concurrent use.
type Places struct {
	mu    sync.Mutex
	taken int
	held  map[account]int
}

// account identifies a caller.
type account struct {
	kind caller.Kind
	name string
}

// Take takes one of limit places for a caller. It returns nil if the caller has its share already.
func (p *Places) Take(who caller.Actor, limit int) (release func()) {
	key := account{who.Kind, who.Name}
	p.mu.Lock()
	defer p.mu.Unlock()
	if free := limit - p.taken; p.held[key] >= 3*free {
		return nil
	}
	if p.held == nil {
		p.held = map[account]int{}
	}
	p.held[key]++
	p.taken++
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.taken--
		if p.held[key]--; p.held[key] == 0 {
			delete(p.held, key)
		}
	}
}

// Taken returns the number of places that are in use.
func (p *Places) Taken() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.taken
}

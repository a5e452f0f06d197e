package diagnosis

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/longlock"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// A postponable is periodic work whose results requests read. A resting node postpones it until its next poll, or until a request comes.
type postponable struct {
	mu        longlock.Mutex // held while the work runs
	postponed atomic.Pointer[postponement]
}

// A postponement is work that would have run at the time due.
type postponement struct {
	due  time.Time
	work func(context.Context)
}

// await waits until the work is due, and then runs it. late is set if a rest has delayed it. It returns false if ctx has ended.
// It also returns, without running the work again, soon after catchUp has run it.
func (p *postponable) await(ctx context.Context, scheduler *periodic.Scheduler, wait time.Duration, work func(ctx context.Context, late bool)) bool {
	if !scheduler.IsResting() {
		if periodic.Sleep(ctx, wait) {
			work(ctx, false)
		}
		return ctx.Err() == nil
	}
	due := time.Now().Add(wait)
	p.postponed.Store(&postponement{due, func(ctx context.Context) { work(ctx, true) }})
	for isDue := false; !isDue && ctx.Err() == nil; isDue = !time.Now().Before(due) {
		select {
		case <-ctx.Done():
		case <-scheduler.Next(time.Second):
		}
	}
	p.catchUp(ctx) // also at a stop, which must not look longer than it was
	p.mu.Lock()
	defer p.mu.Unlock()
	p.postponed.Store(nil)
	return ctx.Err() == nil
}

// catchUp runs the work if it is postponed and due. It waits for another caller that does so.
func (p *postponable) catchUp(ctx context.Context) {
	x := p.postponed.Load()
	if x == nil || time.Now().Before(x.due) {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.postponed.Load() == x {
		x.work(ctx)
		p.postponed.Store(nil)
	}
}

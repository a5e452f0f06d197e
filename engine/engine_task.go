package engine

import (
	"sync"
	"time"
)

// retryInterval is the pause before unfinished background work is repeated.
const retryInterval = 200 * time.Millisecond

// A task is background work that one goroutine does at a time. The goroutine exists only while there is work.
type task struct {
	e     *Engine
	run   func() (unfinished bool) // an unfinished task is repeated after retryInterval
	timer timer                    // ends the pause

	mu             sync.Mutex // only the locks of the workers and the timers are taken while it is held
	running, again bool
	pausing        bool
}

func (t *task) init(e *Engine, run func() (unfinished bool)) {
	t.e, t.run = e, run
	t.timer.Owner = t
}

// start makes t run once more.
func (t *task) start() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.again = true
	if !t.running && !t.pausing {
		t.running = t.e.workers.start(t.work)
	}
}

func (t *task) isRunning() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.running
}

// work is the goroutine of t.
func (t *task) work() {
	e := t.e
	if restored := e.durable.restored; restored != nil {
		select {
		case <-restored:
		case <-e.ctx.Done():
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for t.again && !t.pausing && e.ctx.Err() == nil {
		t.again = false
		t.mu.Unlock()
		unfinished := t.run()
		t.mu.Lock()
		t.pausing = unfinished
		if unfinished {
			e.setTimer(&t.timer, e.time()+int64(retryInterval))
		}
	}
	t.running = false
}

// fire ends the pause.
func (t *task) fire(*Batch) {
	t.mu.Lock()
	t.pausing = false
	t.mu.Unlock()
	t.start()
}

package sandbox

import (
	"context"
	"fmt"
	"runtime"
	"time"

	lua "github.com/yuin/gopher-lua"
)

// What things count as in the budget of memory, in bytes: about what the library takes for them.
const (
	tableSize    = 512
	fieldSize    = 192 // a key that is no place in a list
	slotSize     = 32  // a place in a list
	functionSize = 64  // and as much for each variable that it holds
	changeSize   = 48  // an entry of the journal
)

const (
	lookEvery    = 64 // instructions between two looks at the clock
	bytesPerStep = 64 // so many bytes that are searched or read count as an instruction
)

// budget counts what a call uses. The library has no hook for instructions, but asks its context before each whether
// it is done: so this is that context. It is for one goroutine, and no other context may be derived from it.
type budget struct {
	context.Context
	limits Limits
	steps  int64
	look   int64 // the step at which the limits are looked at next
	bytes  int64
	watch  stopwatch
	spent  error // once it is set, no instruction runs any more
}

var closed = func() chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}()

func (b *budget) begin(limits Limits) {
	b.limits, b.steps, b.look, b.bytes, b.spent = limits, 0, lookEvery, 0, nil
}

// Done counts an instruction.
func (b *budget) Done() <-chan struct{} {
	if b.steps++; b.steps >= b.look && b.exhausted() {
		return closed
	}
	return nil
}

// Err says which limit was reached.
func (b *budget) Err() error { return b.spent }

func (b *budget) exhausted() bool {
	switch {
	case b.spent != nil:
	case b.steps > b.limits.Instructions:
		b.spent = fmt.Errorf("stopped after %d instructions", b.limits.Instructions)
	case b.watch.over(b.limits.Time):
		b.spent = fmt.Errorf("stopped after %v of processor time", b.limits.Time)
	default:
		b.look = b.steps + lookEvery
	}
	return b.spent != nil
}

// work counts what a function of Go does as so many instructions.
func work(l *lua.LState, steps int) {
	b := machineOf(l)
	if b.steps += int64(steps); b.steps >= b.look && b.exhausted() {
		l.RaiseError("%v", b.spent)
	}
}

// take counts memory that is about to be taken.
func take[N int | int64](l *lua.LState, bytes N) {
	b := machineOf(l)
	if b.bytes += int64(bytes); b.bytes > b.limits.Memory {
		b.spent, b.look = fmt.Errorf("stopped at %d bytes of memory", b.limits.Memory), 0
		l.RaiseError("%v", b.spent)
	}
}

// stopwatch measures how long a call has computed, and not how long it has waited for a processor. That takes a thread
// and calls of the system, so it begins when the call is a millisecond old.
type stopwatch struct {
	read   time.Duration // since epoch, when it was looked at last; 0: never
	locked bool          // the goroutine is tied to its thread
	thread time.Duration // what the clock of the thread showed then
	used   time.Duration
}

var epoch = time.Now()

func (w *stopwatch) over(limit time.Duration) bool {
	now := time.Since(epoch)
	if w.read == 0 {
		w.read = now
	}
	if now-w.read < time.Millisecond {
		return false
	}
	w.read = now
	if !w.locked {
		runtime.LockOSThread()
		w.locked, w.thread = true, threadTime()
		return false
	}
	return w.advance(threadTime(), limit)
}

// advance takes a reading of the thread's clock. No single leap ends a call: the host of a virtual machine may have
// stopped it, or the thread has collected the garbage of others.
func (w *stopwatch) advance(to, limit time.Duration) (over bool) {
	w.used += min(to-w.thread, limit/4)
	w.thread = to
	return w.used >= limit
}

func (w *stopwatch) stop() {
	if w.locked {
		runtime.UnlockOSThread()
	}
	*w = stopwatch{}
}

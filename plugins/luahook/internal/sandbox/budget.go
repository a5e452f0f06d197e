package sandbox

import (
	"context"
	"fmt"
	"runtime"
	"time"

	lua "github.com/yuin/gopher-lua"
)

// The memory charges in bytes, which approximate what gopher-lua allocates.
const (
	tableSize    = 512
	fieldSize    = 192 // a table entry in the hash part
	slotSize     = 32  // a table entry in the array part
	functionSize = 64  // a closure, and each of its upvalues
	changeSize   = 48  // an entry in the undo journal
)

const (
	lookEvery    = 64 // instructions between two checks of the limits
	bytesPerStep = 64 // bytes scanned that count as one instruction
)

// budget tracks the resources that a call uses. gopher-lua has no instruction hook, but it calls Done on its context
// before each instruction, so budget acts as that context. It is not safe for concurrent use, and no other context may
// be derived from it.
type budget struct {
	context.Context
	limits Limits
	steps  int64
	look   int64 // the step at which the limits are next checked
	bytes  int64
	watch  stopwatch
	spent  error // once set, no further instruction runs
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

// Err reports which limit was reached.
func (b *budget) Err() error { return b.spent }

func (b *budget) exhausted() bool {
	switch {
	case b.spent != nil:
	case b.steps > b.limits.Instructions:
		b.spent = fmt.Errorf("stopped after %d instructions (lua_hook.max_instructions)", b.limits.Instructions)
	case b.watch.over(b.limits.Time):
		b.spent = fmt.Errorf("stopped after %v of CPU time (lua_hook.max_time)", b.limits.Time)
	default:
		b.look = b.steps + lookEvery
	}
	return b.spent != nil
}

// work charges the work of a Go function as a number of instructions.
func work(l *lua.LState, steps int) {
	b := machineOf(l)
	if b.steps += int64(steps); b.steps >= b.look && b.exhausted() {
		l.RaiseError("%v", b.spent)
	}
}

// take charges memory that is about to be allocated.
func take[N int | int64](l *lua.LState, bytes N) {
	b := machineOf(l)
	if b.bytes += int64(bytes); b.bytes > b.limits.Memory {
		b.spent, b.look = fmt.Errorf("stopped at %d bytes of memory (lua_hook.max_memory)", b.limits.Memory), 0
		l.RaiseError("%v", b.spent)
	}
}

// stopwatch measures the CPU time of a call. That requires locking the OS thread and making system calls, so it starts
// only after the call has run for a millisecond.
type stopwatch struct {
	read   time.Duration // time of the last check, since epoch; 0 before the first
	locked bool          // the goroutine is locked to its thread
	thread time.Duration // the thread's CPU time at the last check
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

// advance adds a reading of the thread's CPU clock. One reading counts for at most a quarter of the limit, because a
// paused virtual machine or a garbage collection can cause a jump that is not the script's fault.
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

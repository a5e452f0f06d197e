package testkit

import (
	"flag"
	"fmt"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// The watchdog ends a test binary in which a test hangs. It prints the name of that test and all stacks, long before the timeout of the
// package would. It counts only the time that the machine has given to the process, so a starved test does not look like a hung one.

const (
	// hangLimit is how long a test may run within its process. It exceeds Timeout, so that a wait fails with its own message first.
	hangLimit = 4 * time.Minute
	// silenceLimit is how long a test with child processes may go without progress. It is longer, because a child may be starved.
	silenceLimit = 10 * time.Minute
	// Both limits grow with a -timeout above usualTimeout, as in the long runs. Without a timeout, as in a debugger, they do not apply.
	usualTimeout = 30 * time.Minute

	watchInterval = 5 * time.Second
)

// Watchable is the part of [testing.TB] that [Watch] needs. The tests of package rapid have it too.
type Watchable interface {
	Name() string
	Cleanup(func())
}

// Watch ends the test binary if t hangs. It is for a test that does all its work in this process, and works in a [Bubble] too.
func Watch(t Watchable) { watch(t, false) }

// watchChildren is Watch for a test that has child processes. Such a test may run for long, provided that [Poll], [Launch] or [Run] returns
// now and then in any test.
func watchChildren(t Watchable) { watch(t, true) }

func watch(t Watchable, hasChildren bool) {
	if _, isBenchmark := t.(*testing.B); !isBenchmark {
		t.Cleanup(dog.start(t.Name(), hasChildren, testTimeout()))
	}
}

type watchdog struct {
	hasProgressed atomic.Bool // since the last check

	mu    sync.Mutex
	tests map[*watchedTest]struct{}
}

type watchedTest struct {
	name        string
	hasChildren bool
	limit       time.Duration
	used        time.Duration // since its start, or with children since the last progress
}

var dog = watchdog{tests: map[*watchedTest]struct{}{}}

// The timer starts here, because one that a test started might run on the simulated clock.
func init() {
	if testing.Testing() {
		dog.schedule(cpuTime(), []metrics.Sample{{Name: "/sched/goroutines/running:goroutines"}, {Name: "/sched/goroutines/runnable:goroutines"}})
	}
}

// start watches a test until stop is called.
func (d *watchdog) start(name string, hasChildren bool, timeout time.Duration) (stop func()) {
	if timeout <= 0 {
		return func() {}
	}
	w := &watchedTest{name: name, hasChildren: hasChildren, limit: hangLimit}
	if hasChildren {
		w.limit = silenceLimit
	}
	w.limit *= max(1, timeout/usualTimeout)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.tests[w] = struct{}{}
	return func() {
		d.hasProgressed.Store(true)
		d.mu.Lock()
		defer d.mu.Unlock()
		delete(d.tests, w)
	}
}

// schedule checks the tests after each watchInterval. It has no goroutine in between, which would count as a leak.
func (d *watchdog) schedule(cpuBefore time.Duration, goroutines []metrics.Sample) {
	time.AfterFunc(watchInterval, func() {
		cpu := cpuTime()
		metrics.Read(goroutines)
		isBusy := goroutines[0].Value.Uint64()+goroutines[1].Value.Uint64() > 1 // one is this goroutine
		if err := d.charge(givenTime(isBusy, cpu-cpuBefore)); err != nil {
			debug.SetTraceback("all")
			panic(err)
		}
		d.schedule(cpu, goroutines)
	})
}

// givenTime returns how much of a watchInterval the process has had. A process that wants to run has had only its CPU time.
func givenTime(isBusy bool, cpu time.Duration) time.Duration {
	if isBusy {
		return min(cpu, watchInterval)
	}
	return watchInterval
}

// testTimeout returns the value of -timeout, or 0 if there is none.
func testTimeout() time.Duration {
	if f := flag.Lookup("test.timeout"); f != nil {
		timeout, _ := time.ParseDuration(f.Value.String()) // it is a duration flag
		return timeout
	}
	return 0
}

// charge adds elapsed to the time of each test, and returns an error if one has exceeded its limit.
func (d *watchdog) charge(elapsed time.Duration) error {
	hasProgressed := d.hasProgressed.Swap(false)
	d.mu.Lock()
	defer d.mu.Unlock()
	var hung *watchedTest
	for w := range d.tests {
		w.used += elapsed
		if w.hasChildren && hasProgressed {
			w.used = 0
		}
		if w.used > w.limit && (hung == nil || len(w.name) > len(hung.name)) { // a subtest, and not its parent
			hung = w
		}
	}
	if hung != nil {
		return fmt.Errorf("%s hangs: it has not ended after %v; the stacks follow", hung.name, hung.used.Round(time.Second))
	}
	return nil
}

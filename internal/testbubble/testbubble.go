// Package testbubble runs tests on the clock of [testing/synctest] in a way that the race detector survives.
package testbubble

import (
	"runtime"
	"testing"
	"testing/synctest"
)

// Run is [synctest.Test], on one processor if the race detector is on. Tests that call it are not parallel ones.
//
// The runtime has one context of the detector for all timers of a bubble, and fires a timer that is due already in the
// goroutine that asks. Two processors that do so at once spoil the context, and the process ends with
// "ThreadSanitizer: CHECK failed" (go.dev/issue/78156). Races are found on one processor too: the detector goes by
// what orders two accesses, not by whether they overlap.
func Run(t *testing.T, test func(*testing.T)) {
	t.Helper()
	if raceEnabled {
		defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	}
	synctest.Test(t, test)
}

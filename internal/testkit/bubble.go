package testkit

import (
	"runtime"
	"testing"
	"testing/synctest"
)

// Bubble is [synctest.Test], limited to one CPU when the race detector is on. A test that calls it must not be parallel. [Watch] applies to it.
//
// With the detector, more CPUs make these tests slower. Races are still found on one CPU, because the detector looks at what orders two
// accesses, not at whether they overlap. Without the detector, the tests use all CPUs.
func Bubble(t *testing.T, test func(*testing.T)) {
	t.Helper()
	defer dog.start(t.Name(), false, testTimeout())()
	if Race {
		defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	}
	skipped := false
	synctest.Test(t, func(t *testing.T) {
		defer func() { skipped = t.Skipped() }()
		test(t)
	})
	if skipped { // synctest would report a pass
		t.SkipNow()
	}
}

// RunBubble runs a subtest in a [Bubble] of its own. A bubble cannot contain subtests.
func RunBubble(t *testing.T, name string, test func(*testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) { Bubble(t, test) })
}

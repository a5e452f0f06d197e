package testkit

import (
	"testing"
	"testing/synctest"
)

// Bubble is [synctest.Test], but it reports a skipped test as such, and [Watch] applies to it.
func Bubble(t *testing.T, test func(*testing.T)) {
	t.Helper()
	defer dog.start(t.Name(), false, testTimeout())()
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

// Package testkit holds what the tests of all packages share: polling, child processes, nodes, built programs, certificates,
// reserved ports, a simulated clock and a watchdog. It imports only the standard library, so any package may use it.
//
// Functions that take a [testing.TB] end the test on failure and clean up when the test ends. [Poll], [Launch] and
// [GoBuild] return errors instead, for fault injectors and benchmarks that run outside a test's goroutine.
package testkit

import (
	"flag"
	"os"
	"testing"
	"time"
)

// Timeout bounds every wait. It is long enough for a starved machine, and a passing test never waits for it.
const Timeout = 2 * time.Minute

// Must ends the test if err is not nil.
func Must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// IsVerbose reports whether the user has passed -v. [testing.Verbose] is also true with -json, which "make test" uses.
func IsVerbose() bool { return testing.Verbose() && flag.Lookup("test.v").Value.String() == "true" }

// WriteFile writes a file that other users can read, because servers under test may drop their privileges. It returns
// the path.
func WriteFile(t testing.TB, path string, data []byte) string {
	t.Helper()
	Must(t, os.WriteFile(path, data, 0o644))
	return path
}

//go:build linux && integration

package cluster

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// Only the long set compiles the test build, so the short set checks that its replacements still match the sources.
func TestChangesFit(t *testing.T) {
	goroot, err := exec.Command("go", "env", "GOROOT").Output()
	testkit.Must(t, err)
	for _, c := range changes(strings.TrimSpace(string(goroot)), testkit.Root()) {
		text, err := os.ReadFile(c.file)
		testkit.Must(t, err)
		if n := strings.Count(string(text), c.old); n != 1 {
			t.Errorf("%s contains %q %d times, want once", c.file, c.old, n)
		}
	}
}

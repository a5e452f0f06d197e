// Package testprogram finds the programs of others that tests run, which tools/setup.sh installs.
package testprogram

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// Find returns the path of a program that is on the PATH, or where Debian keeps servers. See [Missing] for one that
// is not.
func Find(t testing.TB, name string) string {
	t.Helper()
	releases, _ := filepath.Glob("/usr/lib/postgresql/*/bin") // the pattern is good
	for _, dir := range append([]string{"", "/usr/sbin", "/usr/local/sbin"}, releases...) {
		if path, err := exec.LookPath(filepath.Join(dir, name)); err == nil {
			return path
		}
	}
	Missing(t, name)
	return ""
}

// Missing ends a test that needs what is not installed: it is skipped, and in CI it fails.
func Missing(t testing.TB, what string) {
	t.Helper()
	end := t.Skipf
	if os.Getenv("CI") != "" {
		end = t.Fatalf
	}
	end("%s is not installed (see tools/setup.sh)", what)
}

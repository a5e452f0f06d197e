package testkit

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
)

// Program returns the path of another project's program. It looks on the PATH, in bin/.conda, and where Debian keeps
// servers. Only integration tests may call it, because "make test" needs nothing but Go.
func Program(t testing.TB, name string) string {
	t.Helper()
	if !isIntegration() {
		t.Fatalf("this test needs %s, so its file must begin with //go:build integration", name)
	}
	postgres, _ := filepath.Glob("/usr/lib/postgresql/*/bin") // the pattern is valid
	for _, dir := range append([]string{"", filepath.Join(Root(), "bin", ".conda"), "/usr/sbin", "/usr/local/sbin"}, postgres...) {
		if path, err := exec.LookPath(filepath.Join(dir, name)); err == nil {
			return path
		}
	}
	Missing(t, name)
	return ""
}

// Missing fails a test because something that "make setup" installs is not there.
func Missing(t testing.TB, what string) {
	t.Helper()
	t.Fatalf("%s is not installed: run make setup", what)
}

// Unavailable ends an integration test that needs what no installation can provide, such as root privileges or FUSE.
// It skips the test, except in CI, where every test must run.
func Unavailable(t testing.TB, why string) {
	t.Helper()
	if !isIntegration() || os.Getenv("CI") != "" {
		t.Fatal(why)
	}
	t.Skip(why)
}

// SkipInMergeCheck skips a slow test in "make check". The test runs in every other way, and daily in "make check-release".
func SkipInMergeCheck(t testing.TB) {
	t.Helper()
	if os.Getenv("MERGE_CHECK") != "" {
		t.Skip(`too slow for each merge; "make check-release" runs it`)
	}
}

// SkipRaceInMergeCheck is [SkipInMergeCheck] only for the race detector, so each merge still runs the test without it. It is for a test that
// repeats the paths of smaller ones, with many messages or at every crash point.
func SkipRaceInMergeCheck(t testing.TB) {
	t.Helper()
	if Race {
		SkipInMergeCheck(t)
	}
}

// isIntegration reports whether the tests were built with the integration tag. A constant in a tagged file would make
// the linters and the integration tier compile every test that imports this package a second time.
func isIntegration() bool {
	info, ok := debug.ReadBuildInfo()
	return ok && slices.ContainsFunc(info.Settings, func(s debug.BuildSetting) bool {
		return s.Key == "-tags" && slices.Contains(strings.Split(s.Value, ","), "integration")
	})
}

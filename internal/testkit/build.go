package testkit

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// Root returns the directory of the module. It is found from the directory in which the process started, so a test
// may change its working directory.
func Root() string { return root }

var root = func() string {
	start, _ := os.Getwd() // on failure, paths below the root are not found and say so
	for dir := start; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir
		}
	}
	return start
}()

// Target describes a program to build.
type Target struct {
	Name    string   // file name of the program; different targets need different names
	Package string   // relative to Dir
	Dir     string   // the module to build in; empty for this one
	Flags   []string // further flags of go build

	// Static builds as a release does. Without it the build uses the same settings, and so the same cache entries,
	// as the tests and "go run .".
	Static bool
}

// GoBuild builds a target and writes the program to path.
func GoBuild(target Target, path string) error {
	args, env := []string{"build", "-ldflags=-s -w", "-o", path}, os.Environ()
	if target.Static {
		args, env = append(args, "-trimpath"), append(env, "CGO_ENABLED=0")
	}
	cmd := exec.Command("go", slices.Concat(args, target.Flags, []string{target.Package})...)
	cmd.Dir, cmd.Env = cmp.Or(target.Dir, Root()), env
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("go build %s: %w\n%s", target.Package, err, out)
	}
	return nil
}

// builds maps the name of a target to a func() (string, error) that builds it once in this process.
var builds sync.Map

// Build returns the path of an up-to-date program in bin/test. The tests of all packages share it: the first to ask
// links it, and for the others the go command only finds that nothing has changed.
//
// A cached result of the calling test is discarded when a source file of the program changes.
func Build(t testing.TB, target Target) string {
	t.Helper()
	once, _ := builds.LoadOrStore(target.Name, sync.OnceValues(func() (string, error) { return buildShared(target) }))
	path, err := once.(func() (string, error))()
	Must(t, err)
	return path
}

func buildShared(target Target) (path string, err error) {
	if err := dependOnSources(target); err != nil {
		return "", err
	}
	path = filepath.Join(Root(), "bin", "test", target.Name)
	// MkdirAll would make the directory's modification time an input of the test. If these fail, so does OpenFile.
	_ = os.Mkdir(filepath.Join(Root(), "bin"), 0o755)
	_ = os.Mkdir(filepath.Dir(path), 0o755)
	f, err := os.OpenFile(path+".lock", os.O_CREATE|os.O_RDONLY, 0o644)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if err := lock(f); err != nil {
		return "", fmt.Errorf("lock %s: %w", f.Name(), err)
	}
	if err := GoBuild(target, path); err != nil {
		return "", err
	}
	return path, os.Chtimes(path, builtAt, builtAt)
}

// builtAt is the modification time of every shared program. A program that a test starts is one of its inputs, and go build touches
// it even if it is up to date. The Makefile sets the same time.
var builtAt = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)

// listSources is a template for go list that prints go.mod and the files of each package in the target's module.
const listSources = `{{if and .Module .Module.Main}}{{$dir := .Dir}}{{.Module.GoMod}}
{{range .GoFiles}}{{$dir}}/{{.}}
{{end}}{{range .SFiles}}{{$dir}}/{{.}}
{{end}}{{range .EmbedFiles}}{{$dir}}/{{.}}
{{end}}{{end}}`

// dependOnSources makes the sources of a program inputs of the running test. Go's test cache records the files and environment
// variables that the test process looks at, but not those of a child process such as the compiler. The program itself is of no
// use for this: it may be out of date when go test consults the cache.
func dependOnSources(target Target) error {
	// The cache takes the modification times when the test ends, so it would miss an edit during the run.
	os.Getenv(brokerIDVar)

	cmd := exec.Command("go", "list", "-deps", "-f", listSources, target.Package)
	var stderr strings.Builder
	cmd.Dir, cmd.Stderr = cmp.Or(target.Dir, Root()), &stderr
	out, err := cmd.Output()
	if err != nil {
		return fmt.Errorf("go list %s: %w\n%s", target.Package, err, &stderr)
	}
	paths := map[string]bool{}
	for line := range strings.Lines(string(out)) {
		file := strings.TrimSuffix(line, "\n")
		paths[file], paths[filepath.Dir(file)] = true, true // a new file changes its directory
	}
	for path := range paths {
		if _, err := os.Stat(path); err != nil {
			return err
		}
	}
	return nil
}

// brokerIDVar has the build ID of the broker, if make has built it just before the run. Reading it makes it an input of the test.
const brokerIDVar = "TEST_BROKER_ID"

// Lacewing returns the path of the broker, built from this tree.
func Lacewing(t testing.TB) string {
	t.Helper()
	if os.Getenv(brokerIDVar) != "" { // the go command needs over a second to find that nothing has changed
		return filepath.Join(Root(), "bin", "test", "lacewing")
	}
	return Build(t, Target{Name: "lacewing", Package: "."})
}

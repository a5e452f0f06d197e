// Package mutants proves that a test suite can fail. It builds the broker with one injected bug at a time, using a
// compiler overlay, and runs the test that must detect that bug.
package mutants

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// Sign is the text that a test prints when it detects a violated guarantee. A test that fails without printing it has
// failed for another reason.
const Sign = "BROKEN PROMISES"

// Mutation is a bug to inject into the broker, and the test that must detect it.
type Mutation struct {
	Name     string
	File     string // relative to the module root
	Old, New string // Old must occur exactly once in File
	Test     string
	// Package is set if Test is a unit test of that package instead of a test of the suite. Any failure then detects the bug.
	Package string
}

// Suite is a test package and the mutations that it must detect.
type Suite struct {
	Package   string            // path relative to the module root, starting with ./
	Programs  map[string]string // packages to build, by the environment variable that passes each to the tests
	Mutations []Mutation
	// InProcess means that the tests run the broker in their own process. They are then built once, with all mutations, and each New
	// must make its bug depend on the word "mutated", which stands for a condition.
	InProcess bool

	binary string // the tests, if InProcess
}

// Main is the main function of a suite's mutants command. It fails if a test passes despite its mutation, or if a
// mutation no longer matches the source.
func (s Suite) Main() {
	times := flag.Int("times", 3, "number of runs per mutation")
	only := flag.String("only", "", "try only the mutations whose names contain this `text`")
	flag.Parse()
	s.Mutations = slices.DeleteFunc(s.Mutations, func(m Mutation) bool { return !strings.Contains(m.Name, *only) })
	if err := s.run(*times); err != nil {
		fmt.Fprintln(os.Stderr, "mutants:", err)
		os.Exit(1)
	}
}

func (s Suite) run(times int) error {
	if len(s.Mutations) == 0 {
		return errors.New("no mutation matches -only")
	}
	root := testkit.Root()
	dir, err := os.MkdirTemp("", "lacewing-mutants-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if s.InProcess {
		if s.binary, err = s.buildTests(root, dir); err != nil {
			return err
		}
	}
	passed := map[string]bool{}
	for _, m := range s.Mutations { // a test that fails without a mutation proves nothing
		if passed[m.Test] {
			continue
		}
		if out, err := s.attempt(root, m, nil); err != nil {
			return fmt.Errorf("%s fails without a mutation:\n%s", m.Test, out)
		}
		passed[m.Test] = true
		fmt.Printf("%-42s %-16s passes\n", "no mutation", m.Test)
	}
	survived := 0
	for i, m := range s.Mutations {
		env, err := s.build(m, root, filepath.Join(dir, fmt.Sprint(i)))
		if err != nil {
			return fmt.Errorf("%s: %w", m.Name, err)
		}
		for n := range times {
			begun := time.Now()
			out, err := s.attempt(root, m, env)
			verdict := "found"
			switch {
			case err == nil:
				verdict = "NOT FOUND"
				survived++
			case !bytes.Contains(out, []byte(Sign)) && (m.Package == "" || !bytes.Contains(out, []byte("--- FAIL"))):
				return fmt.Errorf("%s: %s fails without reporting a violated guarantee:\n%s", m.Name, m.Test, out)
			}
			fmt.Printf("%-42s %-16s run %d: %s (%v)\n", m.Name, m.Test, n+1, verdict, time.Since(begun).Round(time.Millisecond))
		}
	}
	if survived > 0 {
		return fmt.Errorf("%d runs did not detect their mutation", survived)
	}
	fmt.Printf("%d mutations detected in %d runs each\n", len(s.Mutations), times)
	return nil
}

// attempt runs the test for m.
func (s Suite) attempt(root string, m Mutation, env []string) ([]byte, error) {
	test := exec.Command("go", "test", "-tags=integration", "-count=1", "-timeout=10m", "-run", "^"+m.Test+"$", cmp.Or(m.Package, s.Package))
	if s.InProcess {
		test = exec.Command(s.binary, "-test.timeout=10m", "-test.run", "^"+m.Test+"$")
	}
	test.Dir, test.Env = root, append(os.Environ(), env...)
	return test.CombinedOutput()
}

// Apply returns the source file at path with the mutation applied.
func (m Mutation) Apply(path string) (string, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	if n := strings.Count(string(text), m.Old); n != 1 {
		return "", fmt.Errorf("%s has the text to replace %d times, want once: %s", m.File, n, m.Old)
	}
	return strings.Replace(string(text), m.Old, m.New, 1), nil
}

// build compiles the programs with the mutation, and returns the environment variables that make the suite use them.
func (s Suite) build(m Mutation, root, dir string) ([]string, error) {
	if s.InProcess {
		return []string{selector + "=" + m.Name}, nil
	}
	path := filepath.Join(root, filepath.FromSlash(m.File))
	text, err := m.Apply(path)
	if err != nil {
		return nil, err
	}
	overlay, err := writeOverlay(dir, map[string]string{path: text})
	if err != nil {
		return nil, err
	}
	if m.Package != "" {
		return []string{"GOFLAGS=" + os.Getenv("GOFLAGS") + " -overlay=" + overlay}, nil
	}
	var env []string
	for name, pkg := range s.Programs {
		program := filepath.Join(dir, strings.ToLower(name))
		if err := testkit.GoBuild(testkit.Target{Package: pkg, Flags: []string{"-overlay", overlay}}, program); err != nil {
			return nil, err
		}
		env = append(env, name+"="+program)
	}
	return env, nil
}

// selector is the environment variable that turns on a mutation in the result of buildTests.
const selector = "MUTATION"

// buildTests compiles the suite with all its mutations, and returns the path of the program.
func (s Suite) buildTests(root, dir string) (string, error) {
	files := map[string]string{}
	for _, m := range s.Mutations {
		path := filepath.Join(root, filepath.FromSlash(m.File))
		if files[path] != "" {
			return "", fmt.Errorf("%s has two mutations", m.File)
		}
		m.New = strings.ReplaceAll(m.New, "mutated", fmt.Sprintf("(mutation == %q)", m.Name))
		text, err := m.Apply(path)
		if err != nil {
			return "", fmt.Errorf("%s: %w", m.Name, err)
		}
		pkg := filepath.Dir(path)
		files[path] = text
		files[filepath.Join(pkg, "mutation.go")] = fmt.Sprintf("package %s\nimport \"os\"\nvar mutation = os.Getenv(%q)\n", filepath.Base(pkg), selector)
	}
	overlay, err := writeOverlay(dir, files)
	if err != nil {
		return "", err
	}
	binary := filepath.Join(dir, "tests")
	build := exec.Command("go", "test", "-c", "-vet=off", "-overlay", overlay, "-o", binary, s.Package)
	build.Dir = root
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build %s: %w\n%s", s.Package, err, out)
	}
	return binary, nil
}

// writeOverlay stores the texts of source files in dir, and returns the argument of the compiler's -overlay flag.
func writeOverlay(dir string, files map[string]string) (string, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", err
	}
	replace := map[string]string{}
	for path, text := range files {
		changed := filepath.Join(dir, fmt.Sprintf("changed%d.go", len(replace)))
		replace[path] = changed
		if err := os.WriteFile(changed, []byte(text), 0o600); err != nil {
			return "", err
		}
	}
	content, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	overlay := filepath.Join(dir, "overlay.json")
	return overlay, os.WriteFile(overlay, content, 0o600)
}

// Fits returns an error for each mutation whose old text does not occur exactly once in its file below root.
func (s Suite) Fits(root string) error {
	var errs []error
	for _, m := range s.Mutations {
		if _, err := m.Apply(filepath.Join(root, m.File)); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", m.Name, err))
		}
	}
	return errors.Join(errs...)
}

// Command progress reads the output of "go test -json", reports each package when it ends, and finally counts what has passed. It prints
// the output of a test only if that fails. The exit status of go test remains the verdict.
package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"time"
)

const (
	module = "github.com/lacewing-mqtt/lacewing/"
	// Each documented example is a subtest of a document's subtest of this test.
	examplesPackage, examplesTest = "conformance/api", "TestReplay"
	// statusInterval is how often a line says what is running.
	statusInterval = 15 * time.Second
)

// event is a line of "go test -json"; see "go doc test2json".
type event struct {
	Action, Package, Test, Output string
	Elapsed                       float64
}

// suite is a package whose tests are running.
type suite struct {
	passed   int
	isCached bool
	output   []event         // of the package and of all its tests
	isFine   map[string]bool // the tests that have passed or were skipped
}

type reporter struct {
	w       io.Writer
	running map[string]*suite

	tests, subtests, examples, skipped int
	failed                             []string
}

func main() {
	lines := make(chan string)
	go func() {
		defer close(lines)
		for in := bufio.NewReader(os.Stdin); ; {
			line, err := in.ReadString('\n')
			lines <- line
			if err != nil {
				return
			}
		}
	}()
	r := &reporter{w: os.Stdout, running: map[string]*suite{}}
	start, tick := time.Now(), time.Tick(statusInterval)
	for {
		select {
		case <-tick:
			r.printRunning(time.Since(start))
		case line, ok := <-lines:
			if !ok {
				r.printSummary()
				return
			}
			r.read(line)
		}
	}
}

func (r *reporter) read(line string) {
	var e event
	if json.Unmarshal([]byte(line), &e) != nil {
		fmt.Fprint(r.w, line)
		return
	}
	if e.Package == "" { // the compiler's output
		fmt.Fprint(r.w, e.Output)
		return
	}
	e.Package = strings.TrimPrefix(e.Package, module)
	s := r.running[e.Package]
	if s == nil {
		s = &suite{isFine: map[string]bool{}}
		r.running[e.Package] = s
	}
	switch e.Action {
	case "output":
		s.output = append(s.output, e)
		s.isCached = s.isCached || e.Test == "" && strings.Contains(e.Output, "\t(cached)")
	case "pass", "skip", "fail":
		if e.Test == "" {
			r.endPackage(s, e)
		} else {
			r.endTest(s, e)
		}
	}
}

func (r *reporter) endTest(s *suite, e event) {
	s.isFine[e.Test] = e.Action != "fail"
	path := strings.Split(e.Test, "/")
	switch isSubtest := len(path) > 1; {
	case e.Action == "pass" && isSubtest:
		r.subtests++
		if e.Package == examplesPackage && path[0] == examplesTest && len(path) == 3 {
			r.examples++
		}
	case isSubtest:
	case e.Action == "pass":
		r.tests++
		s.passed++
	case e.Action == "skip":
		r.skipped++
	default:
		r.failed = append(r.failed, e.Package+" "+e.Test)
	}
}

func (r *reporter) endPackage(s *suite, e event) {
	delete(r.running, e.Package)
	if e.Action == "fail" {
		for _, o := range s.output { // a test that has hung or crashed has no result
			if !s.isFine[o.Test] && !strings.HasPrefix(o.Output, "=== ") {
				fmt.Fprint(r.w, o.Output)
			}
		}
		if !slices.ContainsFunc(r.failed, func(test string) bool { return strings.HasPrefix(test, e.Package+" ") }) {
			r.failed = append(r.failed, e.Package)
		}
		return
	}
	took := fmt.Sprintf("%.1fs", e.Elapsed)
	if s.isCached {
		took = "(cached)"
	}
	fmt.Fprintf(r.w, "ok   %-36s %4d tests  %s\n", e.Package, s.passed, took)
}

func (r *reporter) printRunning(elapsed time.Duration) {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(r.running)) {
		if s := r.running[name]; len(s.output) > 0 {
			parts = append(parts, fmt.Sprintf("%s (%d passed)", name, s.passed))
		}
	}
	what := "compiling"
	if len(parts) > 0 {
		what = "running " + strings.Join(parts, ", ")
	}
	fmt.Fprintf(r.w, "...  %v: %s\n", elapsed.Round(time.Second), what)
}

func (r *reporter) printSummary() {
	fmt.Fprintf(r.w, "\nPassed: %d tests with %d subtests, including %d documented API examples. Skipped: %d tests.\n", r.tests, r.subtests, r.examples, r.skipped)
	for _, name := range r.failed {
		fmt.Fprintln(r.w, "FAILED:", name)
	}
}

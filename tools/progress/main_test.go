package main

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestReport(t *testing.T) {
	var out strings.Builder
	r := &reporter{w: &out, running: map[string]*suite{}}
	api, store := module+examplesPackage, module+"store"
	for _, e := range []event{
		{Action: "build-output", Output: "a.go:1: syntax error\n"},
		{Action: "output", Package: store, Test: "TestGood", Output: "the log of a good test\n"},
		{Action: "pass", Package: store, Test: "TestGood"},
		{Action: "output", Package: store, Test: "TestBad", Output: "=== RUN   TestBad\n"},
		{Action: "output", Package: store, Test: "TestBad", Output: "got 1, want 2\n"},
		{Action: "fail", Package: store, Test: "TestBad"},
		{Action: "pass", Package: api, Test: "TestReplay/v2/first"},
		{Action: "skip", Package: api, Test: "TestReplay/v2/second"},
		{Action: "pass", Package: api, Test: "TestReplay/v2"},
		{Action: "pass", Package: api, Test: "TestReplay"},
		{Action: "skip", Package: api, Test: "TestLong"},
		{Action: "pass", Package: api, Elapsed: 2},
		{Action: "output", Package: store, Test: "TestHung", Output: "panic: TestHung hangs\n"},
		{Action: "fail", Package: store},
		{Action: "fail", Package: module + "broken"},
	} {
		line, _ := json.Marshal(e) // it has only strings and a number
		r.read(string(line))
	}
	r.read("not JSON\n")
	r.printSummary()
	const want = `a.go:1: syntax error
ok   conformance/api                         1 tests  2.0s
got 1, want 2
panic: TestHung hangs
not JSON

Passed: 2 tests with 2 subtests, including 1 documented API examples. Skipped: 1 tests.
FAILED: store TestBad
FAILED: broken
`
	if out.String() != want {
		t.Errorf("got\n%s\nwant\n%s", &out, want)
	}
}

//go:build linux && integration

package cluster

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/realcluster"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// A history is decided however many writes are open, and one that is not that of one copy is found among them.
func TestDecidable(t *testing.T) {
	at := func(client int, call, back int64, write bool, value int) porcupine.Operation {
		o := porcupine.Operation{ClientId: client, Input: register{write: write, value: value}, Call: call, Return: back}
		if !write {
			o.Input, o.Output = register{}, value
		}
		return o
	}
	history := []porcupine.Operation{at(0, 1, 2, true, 1)}
	for i := range 40 {
		history = append(history, at(i%4, int64(10+i), open, true, 100+i))
	}
	for _, tc := range []struct {
		name string
		more []porcupine.Operation
		want porcupine.CheckResult
	}{
		{"none of the open writes was done", []porcupine.Operation{at(0, 60, 61, false, 1), at(1, 62, 63, true, 2), at(2, 64, 65, false, 2)}, porcupine.Ok},
		{"one was, late", []porcupine.Operation{at(0, 60, 61, false, 1), at(1, 62, 63, true, 2), at(2, 64, 65, false, 117)}, porcupine.Ok},
		{"a read of what has been replaced", []porcupine.Operation{at(0, 60, 61, false, 117), at(1, 62, 63, true, 2), at(2, 64, 65, false, 117)}, porcupine.Illegal},
	} {
		if got := porcupine.CheckOperationsTimeout(registerModel, decidable(append(history, tc.more...)), time.Minute); got != tc.want {
			t.Errorf("%s: got %v, want %v", tc.name, got, tc.want)
		}
	}
}

// roundTripper answers HTTP requests without a network.
type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// The clients keep running while their history is checked, so a read can be recorded before the write that it has seen returns.
func TestCheckDuringWrite(t *testing.T) {
	n := &node{Machine: &realcluster.Machine{Node: &testkit.Node{Name: "n1", HTTP: "192.0.2.1:18083", Process: &testkit.Process{}}}}
	m := newMetadata([]*node{n}, load.NewLedger(), 1)
	n.Client = &http.Client{Transport: roundTripper(func(r *http.Request) (*http.Response, error) {
		if r.Method == http.MethodPost {
			m.read(1, 0, n)
			m.check()
		}
		page := `{"items": [{"who": "register-0", "desc": "1"}]}`
		return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader(page))}, nil
	})}
	m.write(0, 0, n)
	if verdict := m.ledger.Verdict(); verdict != "" || m.known != 2 {
		t.Errorf("%d operations were answered, want 2; violations: %q", m.known, verdict)
	}
}

package features

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/cli/ctl"
	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

func dirOf(b *nodetest.Broker) string { return b.Settings["node.data_dir"] }

// execute runs lacewing ctl against the node with the given data directory. input is the line that the user types, if asked.
// An error is also printed to stderr.
func execute(ctx context.Context, dir, input string, stdout, stderr io.Writer, args ...string) error {
	return executeOn(ctx, apiclient.Target{DataDir: dir}, input, stdout, stderr, args...)
}

func executeOn(ctx context.Context, target apiclient.Target, input string, stdout, stderr io.Writer, args ...string) error {
	c := ctl.CommandFor(target)
	c.SetArgs(append([]string{"--data-dir", target.DataDir}, args...))
	c.SetIn(strings.NewReader(input + "\n"))
	c.SetOut(stdout)
	c.SetErr(stderr)
	c.SilenceUsage = true
	return c.ExecuteContext(ctx)
}

// ctlOutput returns the output and the error of lacewing ctl. Every password is "secret".
func ctlOutput(t testing.TB, b anyNode, args ...string) string {
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout)
	defer cancel()
	var out testkit.Log
	_ = executeOn(ctx, b.Target(), "secret", &out, &out, args...) // the error is in the output
	return out.String()
}

// check returns an error unless the output or the error of lacewing ctl contains want.
func check(t *testing.T, b anyNode, want string, args ...string) error {
	if got := strings.Join(strings.Fields(ctlOutput(t, b, args...)), " "); !strings.Contains(got, want) {
		return fmt.Errorf("ctl %q: got %q, want %q", args, got, want)
	}
	return nil
}

// run ends the test unless the output or the error of lacewing ctl contains want.
func run(t *testing.T, b anyNode, want string, args ...string) {
	t.Helper()
	testkit.Must(t, check(t, b, want, args...))
}

// await repeats a command until its output contains want.
func await(t *testing.T, b anyNode, want string, args ...string) {
	t.Helper()
	testkit.Retry(t, func() error { return check(t, b, want, args...) })
}

// succeedOn is succeed for any node.
func succeedOn(t *testing.T, n anyNode, want string, args ...string) {
	t.Helper()
	var out testkit.Log
	if err := executeOn(t.Context(), n.Target(), "", &out, &out, args...); err != nil || !strings.Contains(out.String(), want) {
		t.Fatalf("ctl %q: got %q (%v), want %q", args, &out, err, want)
	}
}

// failOn is fail for any node.
func failOn(t *testing.T, n anyNode, want string, args ...string) {
	t.Helper()
	var out testkit.Log
	if err := executeOn(t.Context(), n.Target(), "", &out, &out, args...); err == nil || !strings.Contains(err.Error(), want) {
		t.Fatalf("ctl %q: got %q (%v), want the error %q", args, &out, err, want)
	}
}

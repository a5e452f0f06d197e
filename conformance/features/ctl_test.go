package features

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/ctl"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

func dirOf(b *nodetest.Broker) string { return b.Settings["node.data_dir"] }

// execute runs lacewing ctl against the node with the given data directory. input is the line that the user types, if asked.
// An error is also printed to stderr.
func execute(ctx context.Context, dir, input string, stdout, stderr io.Writer, args ...string) error {
	c := ctl.Command()
	c.SetArgs(append([]string{"--data-dir", dir}, args...))
	c.SetIn(strings.NewReader(input + "\n"))
	c.SetOut(stdout)
	c.SetErr(stderr)
	c.SilenceUsage = true
	return c.ExecuteContext(ctx)
}

// ctlOutput returns the output and the error of lacewing ctl. Every password is "secret".
func ctlOutput(t *testing.T, b *nodetest.Broker, args ...string) string {
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout)
	defer cancel()
	var out testkit.Log
	_ = execute(ctx, dirOf(b), "secret", &out, &out, args...) // the error is in the output
	return out.String()
}

// check returns an error unless the output or the error of lacewing ctl contains want.
func check(t *testing.T, b *nodetest.Broker, want string, args ...string) error {
	if got := strings.Join(strings.Fields(ctlOutput(t, b, args...)), " "); !strings.Contains(got, want) {
		return fmt.Errorf("ctl %q: got %q, want %q", args, got, want)
	}
	return nil
}

// run ends the test unless the output or the error of lacewing ctl contains want.
func run(t *testing.T, b *nodetest.Broker, want string, args ...string) {
	t.Helper()
	testkit.Must(t, check(t, b, want, args...))
}

// await repeats a command until its output contains want.
func await(t *testing.T, b *nodetest.Broker, want string, args ...string) {
	t.Helper()
	testkit.Retry(t, func() error { return check(t, b, want, args...) })
}

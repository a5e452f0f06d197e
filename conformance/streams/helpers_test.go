package streams

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/testnode"
	"github.com/lacewing-mqtt/lacewing/ctl"
	"github.com/lacewing-mqtt/lacewing/ctl/apiclient"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// output collects what a command prints. It is safe for concurrent use.
type output struct {
	mu   sync.Mutex
	text strings.Builder
}

func (o *output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.Write(p)
}

func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.String()
}

// execute runs ctl on a node.
func execute(ctx context.Context, b *testnode.Broker, stdout, stderr *output, args ...string) {
	c := ctl.Command()
	c.SetArgs(append([]string{"--data-dir", b.Settings["node.data_dir"]}, args...))
	c.SetOut(stdout)
	c.SetErr(stderr)
	c.SilenceUsage = true
	c.ExecuteContext(ctx)
}

// check returns an error unless the output or the error of ctl contains want.
func check(t *testing.T, b *testnode.Broker, want string, args ...string) error {
	var out output
	ctx, cancel := context.WithTimeout(t.Context(), testnode.Patience)
	defer cancel()
	execute(ctx, b, &out, &out, args...)
	if got := strings.Join(strings.Fields(out.String()), " "); !strings.Contains(got, want) {
		return fmt.Errorf("ctl %q: got %q, want %q", args, got, want)
	}
	return nil
}

func run(t *testing.T, b *testnode.Broker, want string, args ...string) {
	t.Helper()
	testkit.Must(t, check(t, b, want, args...))
}

// await repeats a command until its output contains want.
func await(t *testing.T, b *testnode.Broker, want string, args ...string) {
	t.Helper()
	testkit.Retry(t, func() error { return check(t, b, want, args...) })
}

// payloads returns the last field of each line of "streams read", separated by spaces.
func payloads(out *output) string {
	var all []string
	for line := range strings.Lines(out.String()) {
		fields := strings.Fields(line)
		all = append(all, fields[len(fields)-1])
	}
	return strings.Join(all, " ")
}

// read fails the test unless "streams read" prints exactly the given payloads.
func read(t *testing.T, b *testnode.Broker, want string, args ...string) {
	t.Helper()
	var out, notes output
	execute(t.Context(), b, &out, &notes, append([]string{"streams", "read"}, args...)...)
	if got := payloads(&out); got != want || strings.Contains(notes.String(), "Error") {
		t.Fatalf("streams read %q: got %q and %q, want %q", args, got, &notes, want)
	}
}

// follow runs "streams read --follow" until the test ends.
func follow(t *testing.T, b *testnode.Broker, args ...string) (out, notes *output) {
	out, notes = &output{}, &output{}
	var running sync.WaitGroup
	running.Go(func() {
		execute(t.Context(), b, out, notes, append([]string{"streams", "read", "--follow"}, args...)...)
	})
	t.Cleanup(running.Wait)
	return out, notes
}

func awaitPayloads(t *testing.T, out *output, want string) {
	t.Helper()
	testkit.Retry(t, func() error {
		if got := payloads(out); got != want {
			return fmt.Errorf("got %q, want %q", got, want)
		}
		return nil
	})
}

func messages(t *testing.T, b *testnode.Broker, name string, p api.ListStreamMessagesParams) api.StreamMessages {
	t.Helper()
	a, err := apiclient.Fetch[api.StreamMessages](b.API.Lacewing.ListStreamMessages(t.Context(), name, &p))
	testkit.Must(t, err)
	return a.Value
}

// status returns the status code of a response.
func status(resp *http.Response, err error) int {
	if err != nil {
		return 0
	}
	resp.Body.Close()
	return resp.StatusCode
}

// publish sends the numbers from 1 to n with QoS 1, several at a time.
func publish(t *testing.T, c testnode.Client, topic string, n int, format string) {
	t.Helper()
	var pending []func() error
	for i := 1; i <= n; i++ {
		if pending = append(pending, c.Begin(topic, 1, false, fmt.Sprintf(format, i))); len(pending) < 100 && i < n {
			continue
		}
		for _, wait := range pending {
			testkit.Must(t, wait())
		}
		pending = nil
	}
}

package features

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

// payloads returns the last field of each line of "streams read", separated by spaces.
func payloads(out *testkit.Log) string {
	var all []string
	for line := range strings.Lines(out.String()) {
		fields := strings.Fields(line)
		all = append(all, fields[len(fields)-1])
	}
	return strings.Join(all, " ")
}

// read fails the test unless "streams read" prints exactly the given payloads.
func read(t *testing.T, b *nodetest.Broker, want string, args ...string) {
	t.Helper()
	var out, notes testkit.Log
	_ = execute(t.Context(), dirOf(b), "", &out, &notes, append([]string{"streams", "read"}, args...)...)
	if got := payloads(&out); got != want || strings.Contains(notes.String(), "Error") {
		t.Fatalf("streams read %q: got %q and %q, want %q", args, got, &notes, want)
	}
}

// follow runs "streams read --follow" until the test ends.
func follow(t *testing.T, b anyNode, args ...string) (out, notes *testkit.Log) {
	out, notes = &testkit.Log{}, &testkit.Log{}
	var running sync.WaitGroup
	running.Go(func() {
		_ = executeOn(t.Context(), b.Target(), "", out, notes, append([]string{"streams", "read", "--follow"}, args...)...)
	})
	t.Cleanup(running.Wait)
	return out, notes
}

func awaitPayloads(t *testing.T, out *testkit.Log, want string) {
	t.Helper()
	testkit.Retry(t, func() error {
		if got := payloads(out); got != want {
			return fmt.Errorf("got %q, want %q", got, want)
		}
		return nil
	})
}

func messages(t *testing.T, b *nodetest.Broker, name string, p api.ListStreamMessagesParams) api.StreamMessages {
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

// publish sends the numbers from 1 to n like publishAll.
func publish(t *testing.T, c nodetest.Client, topic string, n int, format string) {
	t.Helper()
	var payloads []string
	for i := range n {
		payloads = append(payloads, fmt.Sprintf(format, i+1))
	}
	publishAll(t, c, topic, payloads)
}

// publishAll sends payloads with QoS 1, several at a time, so that they share disk syncs.
func publishAll(t *testing.T, c nodetest.Client, topic string, payloads []string) {
	t.Helper()
	for some := range slices.Chunk(payloads, 100) {
		var pending []func() error
		for _, payload := range some {
			pending = append(pending, c.Begin(topic, 1, false, payload))
		}
		for _, wait := range pending {
			testkit.Must(t, wait())
		}
	}
}

package features

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

func TestTrialOnHistory(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t, "stream.s.filters=s/#")
	p := nodetest.Connect(t, b.Address(), "p")
	p.Say("s/b", 1, `{"t":0}`)
	p.Say("s/a", 1, `{"t":1}`, "text", `{"t":3}`)
	const sql = `SELECT clientid, payload.t AS t, is_null(peerhost) AS offline FROM "s/a"`
	run(t, b, `row {"clientid":"p","t":1,"offline":true}`, "rules", "try", sql, "--since", "1h")
	run(t, b, "error the payload is not valid JSON", "rules", "try", sql, "--since", "1h")
	run(t, b, "FROM clause: 2;", "rules", "try", sql, "--since", "1h", "--limit", "2")
	run(t, b, "stopped after the first 2 inputs", "rules", "try", sql, "--since", "1h", "--limit", "2")
	run(t, b, "FROM clause: 0;", "rules", "try", sql, "--since", "2h", "--until", "1h")
	run(t, b, "until needs since", "rules", "try", sql, "--until", "1h")
	run(t, b, "no single stream records all of s/a, t", "rules", "try", `SELECT 1 FROM "s/a", "t"`, "--since", "1h")
	run(t, b, "only events", "rules", "try", `SELECT 1 FROM "$events/client_connected"`, "--since", "1h")
}

// bodyCounter is the server of an HTTP sink. It counts the requests for each body.
type bodyCounter struct {
	url    string
	mu     sync.Mutex
	bodies map[string]int
}

func newBodyCounter(t *testing.T) *bodyCounter {
	r := &bodyCounter{bodies: map[string]int{}}
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, request *http.Request) {
		body, _ := io.ReadAll(request.Body)
		r.mu.Lock()
		defer r.mu.Unlock()
		if len(body) > 0 {
			r.bodies[string(body)]++
		}
	}))
	t.Cleanup(server.Close)
	r.url = server.URL
	return r
}

// await waits until there are n bodies, each of which has arrived once.
func (r *bodyCounter) await(t *testing.T, n int) {
	t.Helper()
	testkit.Retry(t, func() error {
		r.mu.Lock()
		defer r.mu.Unlock()
		requests := 0
		for _, count := range r.bodies {
			requests += count
		}
		if len(r.bodies) != n || requests != n {
			return fmt.Errorf("got %d requests with %d different bodies, want %d", requests, len(r.bodies), n)
		}
		return nil
	})
}

func TestBackfillEndsWhereTheRuleBegan(t *testing.T) {
	t.Parallel()
	const sql = `SELECT payload.n AS n FROM "s/a"`
	server := newBodyCounter(t)
	b := nodetest.Start(t, "stream.s.filters=s/#", "sink.web.type=http", "sink.web.url="+server.url, "rule.file.sql="+strings.Replace(sql, "s/a", "s/b", 1), "rule.file.sink=web")
	p := nodetest.Connect(t, b.Address(), "p")
	publish(t, p, "s/a", 10, `{"n":%d}`)
	run(t, b, "created rule", "rules", "add", "r", sql, "--sink", "web")
	publish(t, p, "s/a", 7, `{"n":%d}`)
	run(t, b, "updated rule", "rules", "update", "r", "--sink", "web", "--log")
	b.Restart()
	run(t, b, "matched 10 failed 0 rows 10", "rules", "backfill", "r", "--since", "1h", "--wait")
	run(t, b, "matched 17 failed 0 rows 17", "rules", "backfill", "r", "--since", "1h", "--until", "now", "--wait")
	run(t, b, "has already run on this period", "rules", "backfill", "r", "--since", "now")
	run(t, b, "the backfill needs until", "rules", "backfill", "file", "--since", "1h")
}

func TestBackfill(t *testing.T) {
	t.Parallel()
	b, server := nodetest.Start(t, "stream.s.filters=s/#"), newBodyCounter(t)
	p := nodetest.Connect(t, b.Address(), "p")
	p.Say("s/a", 1, "text")
	publish(t, p, "s/a", 40, `{"n":%d,"parts":[1,2,3]}`)
	p.Say("s/b", 1, `{"n":0,"parts":[1]}`)
	run(t, b, "created sink", "sinks", "add", "web", "http", "url="+server.url, "queue.max_len=104")
	run(t, b, "web", "sinks", "stop", "web")
	const sql = `FOREACH payload.parts DO payload.n AS n, item FROM "s/a"`
	start := []string{"rules", "backfill", "r", "--since", "1h", "--until", "now"}
	run(t, b, "rule r does not exist", start...)
	run(t, b, "created rule", "rules", "add", "r", sql, "--log")
	run(t, b, "has no sink action", start...)
	run(t, b, "updated rule", "rules", "update", "r", "--sink", "web", "--republish", "s/republished")
	run(t, b, "needs --since", "rules", "backfill", "r", "--until", "now")
	run(t, b, "a backfill of rule r does not exist", start[:3]...)

	// The backfill pauses in the middle of a message's rows, and continues there after a restart.
	run(t, b, "started the backfill", start...)
	await(t, b, "matched 18 failed 1 rows 53 paused the queue of sink web is more than half full", start[:3]...)
	run(t, b, "already has a running backfill", start...)
	b.Restart()
	run(t, b, "most recently at offset 1: the payload is not valid JSON", start[:3]...)

	// It also continues there after it was canceled.
	run(t, b, "only a failed or canceled one", "rules", "backfill", "r", "--resume")
	run(t, b, "canceled", "rules", "backfill", "r", "--cancel")
	run(t, b, "error it was canceled", start[:3]...)
	run(t, b, "started the backfill", "rules", "backfill", "r", "--resume")
	run(t, b, "web", "sinks", "start", "web")
	run(t, b, "matched 41 failed 1 rows 120", "rules", "backfill", "r", "--wait")
	server.await(t, 120)
	read(t, b, "", "s/republished")
	run(t, b, "matched 2 failed 0 rows 6", append(start, "--offset", "40", "--wait")...)

	run(t, b, "web", "sinks", "stop", "web")
	restart := func() {
		t.Helper()
		run(t, b, "started the backfill", start...)
		await(t, b, "half full", start[:3]...)
	}
	restart()
	run(t, b, "canceled", "rules", "backfill", "r", "--cancel")
	run(t, b, "removed the backfill", "rules", "backfill", "r", "--cancel")
	run(t, b, "does not exist", start[:3]...)
	restart()
	run(t, b, "updated rule", "rules", "update", "r", strings.Replace(sql, "item", "item AS part", 1))
	run(t, b, "the backfill failed: the rule was changed", "rules", "backfill", "r", "--wait")
	restart()
	run(t, b, "removed", "streams", "purge", "s")
	run(t, b, "web", "sinks", "start", "web")
	run(t, b, "the backfill failed: the stream has removed messages", "rules", "backfill", "r", "--wait")
	if a, err := apiclient.Fetch[api.Backfill](b.API.Lacewing.GetBackfill(t.Context(), "r")); err != nil || a.Value.State != api.BackfillFailed {
		t.Errorf("got %+v, %v", a.Value, err)
	}
	run(t, b, "the stream has removed messages", "rules", "backfill", "r", "--resume", "--wait")
	run(t, b, "created", "streams", "add", "other", "o")
	run(t, b, "updated rule", "rules", "update", "r", `SELECT payload FROM "o"`)
	run(t, b, "now reads stream other", "rules", "backfill", "r", "--resume")
}

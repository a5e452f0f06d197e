package rules

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/deadletter"
)

// repairBench has the sinks web and other. Their receiver rejects the word "bad".
type repairBench struct {
	*bench
	store *deadletter.Store

	mu       sync.Mutex
	accepted []string // the path and the body of each request
}

func startRepairs(t *testing.T, settings ...string) *repairBench {
	b := new(repairBench)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body) // the test compares it
		b.mu.Lock()
		defer b.mu.Unlock()
		if strings.Contains(string(body), "bad") {
			w.WriteHeader(http.StatusUnprocessableEntity)
		} else {
			b.accepted = append(b.accepted, r.URL.Path+" "+string(body))
		}
	}))
	t.Cleanup(server.Close)
	b.bench = startWithStore(t, store.NewMemory(true), append(settings,
		"sink.web.type=http", "sink.web.url="+server.URL+"/web", "sink.other.type=http", "sink.other.url="+server.URL+"/other")...)
	b.store = b.letters()
	return b
}

var toWeb = Action{Type: ActionSink, Sink: "web"}

func (b *repairBench) setRule(sql string, actions ...Action) {
	b.bench.store(Rule{Name: "r", Dialect: 5, SQL: sql, Actions: actions})
}

// await waits until the queues are empty, and the sink web has n dead letters.
func (b *repairBench) await(n int) {
	b.t.Helper()
	testkit.Retry(b.t, func() error {
		for _, c := range b.Plugins.Connectors() {
			if c.Queue > 0 || c.Name == "web" && c.DeadLetters != n {
				return fmt.Errorf("got %+v, want %d dead letters", c, n)
			}
		}
		return nil
	})
}

func (b *repairBench) repair(r deadletter.Repair) (deadletter.RepairReport, error) {
	r.Sink = "web"
	return b.store.Repair(b.t.Context(), r, b.engine().PlanRepairs("web"))
}

func (b *repairBench) takeAccepted() (all []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	all, b.accepted = b.accepted, nil
	return all
}

func TestRepair(t *testing.T) {
	const wrong, from, payload = `SELECT 'bad' AS t FROM "in/#"`, ` FROM "in/#"`, `{"t":21,"l":[1,2]}`
	b := startRepairs(t)
	for name, c := range map[string]struct {
		first          string // the wrong statement, if it is not the usual one
		firstActions   []Action
		topic, payload string
		sql            string
		want           []string // the requests
		reason         string
	}{
		"a corrected field": {sql: `SELECT payload.t AS t` + from, want: []string{`{"t":21}`}},
		"the fields of the message": {
			sql:  `SELECT topic, clientid, username, qos, flags.retain AS r, event, metadata.rule_id AS m, timestamp = publish_received_at AS s` + from,
			want: []string{`{"topic":"in/1","clientid":"pub","username":"ann","qos":1,"r":false,"event":"message.publish","m":"r","s":true}`},
		},
		"a column without a value": {sql: `SELECT payload.none AS n, coalesce(n, 1) AS t` + from, want: []string{`{"n":null,"t":1}`}},
		"new rows":                 {sql: `FOREACH payload.l DO item AS t` + from, want: []string{`{"t":1}`, `{"t":2}`}},
		"the longest payload":      {payload: strings.Repeat("x", 1024), sql: `SELECT strlen(payload) AS t` + from, want: []string{`{"t":1024}`}},
		"a longer payload":         {payload: strings.Repeat("x", 1025), sql: `SELECT 1 AS t` + from, reason: "only the first 1024 bytes"},
		"a long topic":             {topic: "in/" + strings.Repeat("x", 254), sql: `SELECT 1 AS t` + from, reason: "bytes of its message's topic"},
		"several rows":             {first: `FOREACH payload.l DO 'bad' AS t` + from, sql: `SELECT 1 AS t` + from, reason: "several rows"},
		"two actions":              {firstActions: []Action{toWeb, toWeb}, sql: `SELECT 1 AS t` + from, reason: "several rows"},
		"an event":                 {first: `SELECT 'bad' AS t FROM "$events/message_dropped" WHERE topic = 'in/1'`, sql: `SELECT 1 AS t` + from, reason: "an event"},
		"a field that it lacks":    {sql: `SELECT peerhost AS peerhost` + from, reason: "does not have: peerhost"},
		"an origin that was read": {
			first: `SELECT 'bad' AS t, origin.clientid AS c` + from, sql: `SELECT origin.clientid AS c, origin.timestamp = timestamp AS s, strlen(origin.id) AS n` + from,
			want: []string{`{"c":"pub","s":true,"n":32}`},
		},
		"an origin that was not read": {sql: `SELECT origin.clientid AS origin` + from, reason: "does not have: origin"},
		"a function's field":          {sql: `SELECT msgid() AS t` + from, reason: "does not have: id"},
		"an unknown field":            {sql: `SELECT 1 AS t` + from + ` WHERE is_null(future.name)`, reason: "does not have: future"},
		"all fields":                  {sql: `SELECT *` + from, reason: "pub_props"},
		"a failing rule":              {payload: "text", sql: `SELECT payload.t AS t` + from, reason: "the rule fails"},
		"no row":                      {sql: `SELECT 1 AS t` + from + ` WHERE payload.t > 30`, reason: "selects nothing"},
		"another topic":               {sql: `SELECT 1 AS t FROM "elsewhere"`, reason: "no longer matches"},
		"the same rule":               {sql: wrong, reason: "the same row"},
	} {
		t.Log(name)
		if c.firstActions == nil {
			c.firstActions = []Action{toWeb}
		}
		b.setRule(cmp.Or(c.first, wrong), c.firstActions...)
		b.pub.Publish(cmp.Or(c.topic, "in/1"), cmp.Or(c.payload, payload), false)
		letters := 1
		if c.reason == "several rows" {
			letters = 2
		}
		b.await(letters)
		b.setRule(c.sql, Action{Type: ActionSink, Sink: "other"}, toWeb, Action{Type: ActionRepublish, Topic: "out/r"})
		before := b.stats("r").Matched
		for _, isDryRun := range []bool{true, false} {
			b.await(letters)
			r, err := b.repair(deadletter.Repair{DryRun: isDryRun})
			testkit.Must(t, err)
			if o := r.Outcomes[0]; r.Rows != len(c.want) || r.Repaired+r.Kept != letters || !strings.Contains(o.Reason, c.reason) || !slices.Equal(o.Rows, c.want) {
				t.Fatalf("%s: got %+v", name, r)
			}
		}
		if c.reason == "" {
			letters = 0
		}
		b.await(letters)
		if got := b.takeAccepted(); !slices.EqualFunc(got, c.want, func(got, want string) bool { return got == "/web "+want }) || b.stats("r").Matched != before {
			t.Errorf("%s: got the requests %q and %+v", name, got, b.stats("r"))
		}
		_, err := b.store.Delete(t.Context(), plugins.KindSink, "web", nil)
		testkit.Must(t, err)
	}
	b.sub.WantNothing("a repair runs no other action")
}

func TestRepairedRowCanBeRepairedAgain(t *testing.T) {
	b := startRepairs(t)
	b.setRule(`SELECT 'bad' AS t, timestamp FROM "in"`, toWeb)
	b.pub.Publish("in", "21", false)
	b.await(1)
	first, err := b.store.List(t.Context(), plugins.KindSink, "web", "", 1)
	testkit.Must(t, err)
	for i, sql := range []string{`SELECT 'still bad' AS t FROM "in"`, `SELECT payload AS t, timestamp FROM "in"`} {
		b.setRule(sql, toWeb)
		_, err := b.repair(deadletter.Repair{})
		testkit.Must(t, err)
		b.await(1 - i)
	}
	if got, want := b.takeAccepted(), "/web "+strings.Replace(string(first.Items[0].Payload), "bad", "21", 1); !slices.Equal(got, []string{want}) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestConcurrentRepairsQueueEachRowOnce(t *testing.T) {
	const n = 40
	b := startRepairs(t)
	b.setRule(`SELECT 'bad' AS t FROM "in"`, toWeb)
	for i := range n {
		b.pub.Publish("in", fmt.Sprint(i), false)
	}
	b.await(n)
	b.setRule(`SELECT payload AS t FROM "in"`, toWeb)
	var repairs sync.WaitGroup
	for range 3 {
		repairs.Go(func() {
			for r := (deadletter.Repair{}); ; {
				report, err := b.repair(r)
				if err != nil {
					t.Error(err)
				}
				if report.Next == nil {
					return
				}
				r.From = *report.Next
			}
		})
	}
	repairs.Wait()
	b.await(0)
	if got := b.takeAccepted(); len(got) != n || len(slices.Compact(slices.Sorted(slices.Values(got)))) != n {
		t.Errorf("got %q", got)
	}
}

func TestInterruptedRepairLosesNothing(t *testing.T) {
	b := startRepairs(t, "sink.web.queue.max_len=6")
	b.setRule(`SELECT 'bad' AS t FROM "in"`, toWeb)
	for i := range 6 {
		b.pub.Publish("in", fmt.Sprint(i), false)
	}
	b.await(6)
	b.setRule(`SELECT payload AS t FROM "in"`, toWeb)
	steer := func(verb string) {
		testkit.Must(t, b.Plugins.Steer(t.Context(), plugins.KindSink, "web", plugins.Action{Verb: verb}))
	}
	steer(plugins.Stop)

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	plan := b.engine().PlanRepairs("web")
	r, err := b.store.Repair(ctx, deadletter.Repair{Sink: "web"}, func(row *engine.Message, retryID string) deadletter.Plan {
		cancel()
		return plan(row, retryID)
	})
	if err != nil || r.Repaired != 1 || r.Next == nil {
		t.Fatalf("a request that ends: got %+v, %v", r, err)
	}
	errStore := errors.New("the disk is full")
	failing := func(*engine.Message, string) deadletter.Plan {
		return deadletter.Plan{Queue: func() error { return errStore }}
	}
	if r, err := b.store.Repair(t.Context(), deadletter.Repair{Sink: "web"}, failing); err != errStore || r.Repaired != 0 {
		t.Fatalf("a store that fails: got %+v, %v", r, err)
	}
	if r, err := b.repair(deadletter.Repair{From: *r.Next}); err == nil || !strings.Contains(err.Error(), "half full") || r.Repaired != 3 {
		t.Fatalf("a queue that fills: got %+v, %v", r, err)
	}
	steer(plugins.Start)
	b.await(2)
	_, err = b.repair(deadletter.Repair{})
	testkit.Must(t, err)
	b.await(0)
	if got := b.takeAccepted(); len(got) != 6 {
		t.Errorf("got %q", got)
	}
}

func TestRetryKeepsRowsThatFillTheSink(t *testing.T) {
	b := startRepairs(t, "sink.web.queue.max_len=2")
	b.bench.store(Rule{Name: "r", Dialect: 5, SQL: `SELECT payload.t AS t FROM "in"`, DeadLetters: true})
	b.pub.Publish("in", "a b c d", false)
	testkit.Must(t, b.Plugins.Steer(t.Context(), plugins.KindSink, "web", plugins.Action{Verb: plugins.Stop}))
	b.setRule(`FOREACH split(payload, ' ') DO item AS t FROM "in"`, toWeb)
	_, err := b.store.Retry(t.Context(), plugins.KindRule, "r", nil, false)
	testkit.Must(t, err)
	testkit.Eventually(t, "the retry", func() bool { return b.Engine.Outbox("rule/r").Info().Len == 0 })
	if got := b.Engine.Outbox("sink/web").Info().Len; got != 4 {
		t.Errorf("got %d queued rows, want 4", got)
	}
}

func TestMissingFields(t *testing.T) {
	b := start(t)
	b.store(Rule{Name: "r", Dialect: 5, SQL: `SELECT clientid, payload.tmp AS temp, payload.rare AS rare, wrong FROM "in" WHERE temp > 20`})
	want := func(fields ...string) {
		t.Helper()
		if got := MissingFields([]Stats{{}, b.stats("r"), {}}); !slices.Equal(got, fields) {
			t.Errorf("got %q, want %q", got, fields)
		}
	}
	publish := func(n int, payload string) {
		for range n {
			b.pub.Publish("in", payload, false)
		}
	}
	publish(1, `{"temp":21}`)
	want()
	publish(1, `{"temp":21}`)
	want("payload.tmp", "payload.rare")
	publish(1, `{"rare":null}`)
	now := time.Now()
	for range 2 {
		want("payload.tmp")
		b.engine().maintain(now)
		publish(fieldPeriodInputs, `{"temp":21}`)
		now = now.Add(2 * fieldPeriod)
	}
	b.engine().maintain(now)
	want("payload.tmp", "payload.rare")
	if got := MissingFields([]Stats{b.stats("r"), {Recent: 1, Missing: []string{"payload.rare"}}}); !slices.Equal(got, []string{"payload.rare"}) {
		t.Errorf("with another node: got %q", got)
	}
	if alarms := b.Engine.Alarms().List(); len(alarms) > 0 {
		t.Errorf("got %+v", alarms)
	}
}

package features

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

const secret = "hunter2"

// runWithSecret runs ctl on a node, and fails unless its output or its error contains want.
func runWithSecret(t *testing.T, b anyNode, want string, args ...string) {
	t.Helper()
	var out testkit.Log
	_ = executeOn(t.Context(), b.Target(), secret, &out, &out, args...) // the error is in the output
	if got := strings.Join(strings.Fields(out.String()), " "); !strings.Contains(got, want) || strings.Contains(got, secret) {
		t.Fatalf("ctl %q: got %q, want %q and no secret", args, got, want)
	}
}

func TestTestCall(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	const input = `"input":{"topic":"s/1","qos":1,"clientid":"c","username":"u","payload":"{\"t\":21.0,\"n\":9007199254740993}"}`
	for _, c := range []struct {
		sql    string
		status int
		want   string
	}{
		{`SELECT clientid, username, qos, payload.t AS t, payload.n AS n FROM 's/#'`, 200, `{"rows":[{"clientid":"c","username":"u","qos":1,"t":21.0,"n":9007199254740993}]}`},
		{`SELECT qos FROM 's/#' WHERE qos = 2`, 200, `{"rows":[]}`},
		{`SELECT qos FROM 'other'`, 200, `{"rows":[]`},
		{`SELECT 1 / 0 FROM 's/#'`, 200, `{"error":"/: division by zero","rows":[]}`},
		{`SELECT qos\nFROM`, 400, `{"code":"invalid_statement","column":5,"line":2,`},
	} {
		resp, err := b.API.Lacewing.TestRuleWithBody(t.Context(), "application/json", strings.NewReader(`{"sql":"`+c.sql+`","dialect":5,`+input+`}`))
		testkit.Must(t, err)
		got, _ := io.ReadAll(resp.Body)
		resp.Body.Close()
		if resp.StatusCode != c.status || !strings.HasPrefix(string(got), c.want) {
			t.Errorf("%s: got %d %s, want %d %s", c.sql, resp.StatusCode, got, c.status, c.want)
		}
	}
	runWithSecret(t, b, `{"t":1}`, "rules", "test", `SELECT payload.t AS t FROM "#"`, "--topic", "a", "--payload", `{"t":1}`)
	runWithSecret(t, b, "created rule test", "rules", "add", "test", `SELECT 1 FROM "a"`) // the name is also a path of the API
	runWithSecret(t, b, "disabled rule test", "rules", "disable", "test")
	runWithSecret(t, b, "deleted rule test", "rules", "delete", "test")
}

func TestStringsInJSONAndSkippedRows(t *testing.T) {
	t.Parallel()
	bodies := make(chan string, 10)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); strings.Contains(string(body), "crash") {
			w.WriteHeader(http.StatusBadGateway)
		} else {
			bodies <- string(body)
		}
	}))
	t.Cleanup(server.Close)
	b := nodetest.Start(t)
	p := nodetest.Connect(t, b.Address(), "p")
	want := func(body string) {
		t.Helper()
		p.Say("s", 1, `{"name":"12345"}`)
		select {
		case got := <-bodies:
			if got != body {
				t.Fatalf("got %s, want %s", got, body)
			}
		case <-time.After(testkit.Timeout):
			t.Fatalf("no request for %s", body)
		}
	}
	const sql = `SELECT payload AS p, payload.name AS name, json_encode([1]) AS j FROM "s"`
	runWithSecret(t, b, "created sink", "sinks", "add", "web", "http", "url="+server.URL, "body=[${name},${p},${j}]")
	runWithSecret(t, b, "warning: sink web uses ${j}, ${name}, ${p}, which rule r does not select", "rules", "add", "r", `SELECT 1 FROM "s"`, "--sink", "web")
	runWithSecret(t, b, "updated rule", "rules", "update", "r", sql)
	want(`["12345",{"name":"12345"},[1]]`)

	// A client that does not know the option leaves it unchanged.
	runWithSecret(t, b, "updated rule", "rules", "update", "r", "--strings-as-json", "--dead-letters")
	testkit.Must(t, apiclient.Do(b.API.Lacewing.PutRule(t.Context(), "r", api.RuleSpec{Sql: sql, Actions: &[]api.RuleAction{{Type: api.RuleActionSink, Sink: new("web")}}})))
	want(`[12345,{"name":"12345"},[1]]`)

	p.Say("s", 1, "nan", `{"name":"crash"}`)
	runWithSecret(t, b, `s "nan" the payload is not valid JSON`, "rules", "dead-letters", "list", "r")
	testkit.Eventually(t, "the sink fails", func() bool {
		a, err := apiclient.Fetch[api.Sink](b.API.Lacewing.GetSink(t.Context(), "web"))
		return err == nil && a.Value.Nodes[0].State == "away"
	})
	runWithSecret(t, b, "new dead letters: 1", "sinks", "skip", "web")
	runWithSecret(t, b, "skipped by an operator: the receiver answered 502", "sinks", "dead-letters", "list", "web")
	want(`[12345,{"name":"12345"},[1]]`)
	runWithSecret(t, b, "no new dead letters", "sinks", "skip", "web")
}

func TestFailedInputsBecomeDeadLetters(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	runWithSecret(t, b, "created rule", "rules", "add", "r", `SELECT payload.t AS t FROM "in/#"`, "--dead-letters", "--republish", "out")
	runWithSecret(t, b, "created rule", "rules", "add", "other", `SELECT 1 FROM "in/#"`)
	const payload = "{\"t\":nan}\xff"
	nodetest.Connect(t, b.Address(), "pub").Say("in/1", 1, payload)
	b.Restart()
	sub := nodetest.Connect(t, b.Address(), "sub", "out")
	retry := func(reason, sql string) {
		t.Helper()
		testkit.Retry(t, func() error {
			a, err := apiclient.Fetch[api.DeadLetters](b.API.Lacewing.ListDeadLetters(t.Context(), api.KindRule, "r", &api.ListDeadLettersParams{}))
			if d := a.Value.Items; len(d) != 1 || string(d[0].Payload) != payload || d[0].Topic != "in/1" || !strings.Contains(d[0].Reason, reason) {
				return fmt.Errorf("got %+v, %v", d, err)
			}
			return nil
		})
		runWithSecret(t, b, "updated rule", "rules", "update", "r", sql)
		runWithSecret(t, b, "queued: 1", "rules", "dead-letters", "retry", "r", "--all")
	}
	retry("not valid JSON", `SELECT 1 FROM "elsewhere"`)
	retry("no longer matches", `SELECT clientid, qos, bytesize(payload) AS n FROM "in/#"`)
	if m, err := sub.Message(); err != nil || m.Payload != `{"clientid":"pub","qos":1,"n":10}` {
		t.Errorf("got %+v, %v", m, err)
	}
	runWithSecret(t, b, "matched 0", "rules", "show", "other")
}

func TestSlowStatementsDelayOnlyTheirPublisher(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	add := func(name, sql string) {
		runWithSecret(t, b, "created rule", "rules", "add", name, sql, "--republish", "out", "--republish-payload", "${v}")
	}
	add("endless", `SELECT jq('def f: f; f', payload, 10000) AS v FROM "endless"`)
	add("jq", `SELECT first(jq('.', payload)) AS v FROM "jq"`)
	add("long", `SELECT trim(pad(payload, 1000000)) AS v FROM "long"`)
	add("plain", `SELECT payload AS v FROM "plain"`)
	add("event", `SELECT first(jq('.', '"event"')) AS v FROM "$events/session_subscribed" WHERE topic = 'last'`)
	sub, pub := nodetest.Connect(t, b.Address(), "sub", "out"), nodetest.Connect(t, b.Address(), "pub")
	want := func(payload string) {
		t.Helper()
		if m, err := sub.Message(); err != nil || m.Payload != payload {
			t.Fatalf("got %+v, %v; want %s", m, err, payload)
		}
	}

	// With the program still running, clients on every event loop are served.
	nodetest.Connect(t, b.Address(), "slow").Say("endless", 0, "1")
	for i := range 2 * runtime.GOMAXPROCS(0) {
		nodetest.Connect(t, b.Address(), fmt.Sprint("other", i)).Say("plain", 1, "other")
		want("other")
	}
	runWithSecret(t, b, "matched 0", "rules", "show", "endless")

	const messages = 27
	for i := range messages {
		pub.Say([]string{"jq", "plain", "long"}[i%3], packet.QoS(i/9), fmt.Sprint(i))
	}
	for i := range messages {
		want(fmt.Sprint(i))
	}
	runWithSecret(t, b, "matched 9 passed 9", "rules", "show", "long")
	testkit.Must(t, pub.Subscribe("last", 0))
	want("event")
}

func TestRulesInACluster(t *testing.T) {
	t.Parallel()
	requests := make(chan string, 10)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, password, _ := r.BasicAuth()
		if body, _ := io.ReadAll(r.Body); len(body) > 0 {
			requests <- password + " " + string(body)
		}
	}))
	t.Cleanup(server.Close)
	wantRequest := func(want string) {
		t.Helper()
		select {
		case got := <-requests:
			if got != secret+" "+want {
				t.Fatalf("got %q, want %q with the password", got, want)
			}
		case <-time.After(testkit.Timeout):
			t.Fatalf("no request for %q", want)
		}
	}
	cl, nodes := startProcesses(t, []string{`rule.local.sql=SELECT 1 FROM "file"`}, nil, nil)
	a, b, c := nodes[0], nodes[1], nodes[2]

	const sql = `SELECT node, payload.t AS t FROM "s/#"`
	runWithSecret(t, a, "sink web does not exist", "rules", "add", "r", sql, "--sink", "web")
	runWithSecret(t, b, "created sink web", "sinks", "add", "web", "http", "url="+server.URL, "username=u", "password=-")
	runWithSecret(t, c, "created rule r", "rules", "add", "r", sql, "--sink", "web")
	runWithSecret(t, a, "rule r already exists", "rules", "add", "r", sql)
	runWithSecret(t, b, "file of node n1@127.0.0.1, so it is read-only", "rules", "add", "local", sql)
	runWithSecret(t, a, "read-only", "rules", "delete", "local")
	runWithSecret(t, a, "used by rule r", "sinks", "delete", "web")

	// The rule is in effect on every node when the call returns, and runs only where the message was published.
	nodetest.Connect(t, c.MQTT, "listener", "s/#")
	for i, n := range nodes {
		nodetest.Connect(t, n.MQTT, fmt.Sprint("p", i)).Say("s/1", 1, `{"t":1}`, "text")
		wantRequest(fmt.Sprintf(`{"node":%q,"t":1}`, n.Name))
	}
	runWithSecret(t, b, "matched 6 passed 3 failed 3", "rules", "show", "r")
	runWithSecret(t, b, "on n3@127.0.0.3: the payload is not valid JSON", "rules", "show", "r")
	runWithSecret(t, b, "r enabled api s/# sink web 6 3 3 0", "rules", "list")
	runWithSecret(t, a, "rule r runs on the message; actions for its rows: sink web", "explain", "s/1", "--from", "p1")

	// A change keeps the masked password, but not for another server.
	runWithSecret(t, c, "updated sink web", "sinks", "update", "web", "body=${t}")
	runWithSecret(t, c, "Error", "sinks", "update", "web", "url=http://"+testkit.Address(t))
	runWithSecret(t, c, "password ******", "sinks", "show", "web")
	runWithSecret(t, c, "can connect", "sinks", "test", "web")
	cl.Restart(b.Node)
	b.AwaitProbe("/readyz", "ok")
	p := nodetest.Connect(t, b.MQTT, "p")
	p.Say("s/1", 2, `{"t":2}`)
	wantRequest("2")

	testkit.Eventually(t, "the trial sees the traffic of another node", func() bool {
		done := make(chan api.RuleTrialResult)
		go func() {
			r, _ := apiclient.Fetch[api.RuleTrialResult](a.api.Lacewing.TryRule(t.Context(), api.RuleTrial{
				Sql: `SELECT payload AS t FROM "trial"`, Limit: new(1), Actions: &[]api.RuleAction{{Type: api.RuleActionSink, Sink: new("web")}},
			}))
			done <- r.Value
		}()
		for {
			select {
			case r := <-done:
				return len(r.Items) == 1 && r.Items[0].Node == b.Name && strings.Contains(r.Items[0].Requests[0].Text, "sample")
			default:
				p.Say("trial", 1, "sample")
			}
		}
	})
	a.AwaitAlert("rule_files_differ.*rule local")
	runWithSecret(t, a, "deleted rule r", "rules", "delete", "r")
	runWithSecret(t, b, "deleted sink web", "sinks", "delete", "web")
	p.Say("s/1", 1, `{"t":3}`)
	if len(requests) > 0 {
		t.Errorf("unexpected request %q", <-requests)
	}
}

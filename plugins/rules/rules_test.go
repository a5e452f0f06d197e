package rules

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/outbox"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// bench is a broker with the rule engine, a publisher, and a subscriber of out/#.
type bench struct {
	*plugintest.Broker
	t        *testing.T
	pub, sub *plugintest.Client
}

func start(t *testing.T, settings ...string) *bench {
	return startWithStore(t, nil, settings...)
}

func startWithStore(t *testing.T, messages engine.Store, settings ...string) *bench {
	b := &bench{Broker: plugintest.StartWithStore(t, messages, Descriptor(), append(settings, "mqtt.allow_anonymous=true")...), t: t}
	if messages != nil {
		t.Cleanup(outbox.Go(func(ctx context.Context) { _ = b.Engine.Run(ctx) })) // it ends with the context
	}
	b.pub, b.sub = b.Connect(plugintest.User("pub", "ann", "")), b.Connect(plugintest.Anonymous("sub"))
	b.sub.Subscribe("out/#")
	return b
}

func (b *bench) engine() *Engine { return Of(b.Plugins) }

func (b *bench) store(r Rule) {
	b.t.Helper()
	text, _ := json.Marshal(r)
	testkit.Must(b.t, b.Store.PutRule(b.t.Context(), raftstore.Rule{Name: r.Name, Definition: string(text)}, false))
	b.engine().Refresh()
}

// republish stores a rule that republishes its rows.
func (b *bench) republish(name string, dialect int, sql, topic string) {
	b.t.Helper()
	r := Rule{Name: name, Dialect: dialect, SQL: sql, Actions: []Action{{Type: ActionRepublish, Topic: topic}}}
	testkit.Must(b.t, CheckRule(r))
	b.store(r)
}

func (b *bench) stats(name string) Stats { return b.engine().Stats(name)[name] }

func (b *bench) alarmed(id string) bool {
	return slices.ContainsFunc(b.Engine.Alarms().List(), func(a engine.Alarm) bool { return a.ID == id })
}

func TestRuleRunsOncePerMessage(t *testing.T) {
	b := start(t, `rule.hot.sql=SELECT clientid, username, payload.t AS t, metadata.rule_id AS r FROM "in/#", "in/+", "in/a" WHERE t > 20`,
		"rule.hot.republish.topic=out/${clientid}")
	b.pub.Publish("in/a", `{"t":21.5}`, false)
	b.pub.Publish("in/a", `{"t":20}`, false)
	b.pub.Publish("other", `{"t":30}`, false)
	b.sub.Want("out/pub", `{"clientid":"pub","username":"ann","t":21.5,"r":"hot"}`)
	b.sub.WantNothing("one message passes the condition")
	if s := b.stats("hot"); s.Matched != 2 || s.Passed != 1 || s.Rows != 1 || s.Actions[0].Succeeded != 1 {
		t.Errorf("got %+v", s)
	}
}

func TestErrorsAreKeptAndOtherRulesContinue(t *testing.T) {
	b := start(t)
	b.republish("a", 5, `SELECT payload.t AS t FROM "in"`, "out/${t}")
	b.republish("b", 5, `SELECT payload FROM "in"`, "out/b")
	for range keptErrors + 2 {
		b.pub.Publish("in", "text", false)
		b.sub.Want("out/b", `{"payload":"text"}`)
	}
	b.pub.Publish("in", `{"t":"#"}`, false)
	s := b.stats("a")
	if s.Failed != keptErrors+2 || s.Actions[0].Failed != 1 || len(s.Errors) != keptErrors ||
		!strings.Contains(string(s.Errors[0].Input), `"payload":"text"`) || !strings.Contains(s.Errors[keptErrors-1].Error, "not a valid topic") {
		t.Errorf("got %+v", s)
	}
	now := time.Now()
	b.engine().maintain(now)
	if !b.alarmed("rule_errors.a") || b.alarmed("rule_errors.b") {
		t.Errorf("alarms: %+v", b.Engine.Alarms().List())
	}
	if len(b.engine().current.Load().alarms(now.Add(2*alarm.RuleErrors.Lifetime))) > 0 {
		t.Error("the alarm does not end")
	}
}

func TestDeadLetterAlarmNamesTheRule(t *testing.T) {
	b := start(t)
	b.store(Rule{Name: "r", Dialect: 5, SQL: `SELECT payload.t AS t FROM "in"`, DeadLetters: true})
	b.pub.Publish("in", "Online", false)
	testkit.Eventually(t, "the alarm", func() bool { return b.alarmed("dead_letters.rule/r") })
	for _, a := range b.Engine.Alarms().List() {
		if a.ID == "dead_letters.rule/r" && !strings.HasPrefix(a.Summary, "the rule has failed") {
			t.Errorf("got the summary %q", a.Summary)
		}
	}
}

func TestRepublishDoesNotLoop(t *testing.T) {
	b := start(t)
	b.republish("a", 5, `SELECT clientid FROM "in", "out/b"`, "out/a")
	b.republish("b", 5, `SELECT clientid FROM "out/a"`, "out/b")
	b.republish("c", 5, `SELECT topic FROM "$events/message_dropped", "$events/message_delivered"`, "out/c")
	b.pub.Publish("in", "", false)
	b.sub.Want("out/b", `{"clientid":"a"}`)
	b.sub.Want("out/a", `{"clientid":"pub"}`)
	b.sub.Want("out/c", `{"topic":"in"}`)
	b.sub.WantNothing("each rule republishes once")

	// A client cannot escape a rule by taking its name.
	b.Connect(plugintest.Anonymous("a")).Publish("in", "", false)
	b.sub.Want("out/b", `{"clientid":"a"}`)
}

func TestRepublishOptions(t *testing.T) {
	b := start(t)
	var got *engine.Message
	b.Engine.AddHooks("test", engine.Hooks{Accepted: func(m *engine.Message) {
		if m.From == "r" {
			got = m.Clone()
		}
	}})
	b.republish("next", 5, `SELECT 1 FROM "out/#"`, "never")
	b.store(Rule{Name: "r", Dialect: 5, SQL: `SELECT payload, payload.u AS u, pub_props.'User-Property'.k AS k FROM "in"`, Actions: []Action{{
		Type: ActionRepublish, Topic: "${payload.to}", Payload: "${k}", QoS: "${payload.qos}", Retain: AsReceived, UserProperties: "${u}", DirectDispatch: true,
		Properties: map[string]string{"Content-Type": "text/plain", "Message-Expiry-Interval": "${payload.ttl}", "Response-Topic": "${nope}"},
	}}})
	publish := func(payload string) {
		got = nil
		_, err := b.Engine.Publish(&engine.Message{Topic: "in", Payload: []byte(payload), Retain: true, Properties: packet.Properties{}.AddUser("k", "v")})
		testkit.Must(t, err)
	}
	publish(`{"to":"out/x","qos":2,"ttl":9,"u":{"n":1}}`)
	want := packet.Properties{}.AddContentType("text/plain").AddUser("n", "1")
	if got == nil || got.QoS != 2 || !got.Retain || got.Expiry != 9 || string(got.Payload) != "v" || string(got.Properties) != string(want) {
		t.Errorf("got %+v", got)
	}
	if b.stats("next").Matched != 0 {
		t.Error("a rule ran on a directly dispatched message")
	}
	for _, payload := range []string{`{"to":"$SYS/x"}`, `{"to":""}`, `{"to":"a\u0000"}`, `{"to":"a","qos":3}`, `{"to":"a","ttl":-1}`, `{"to":"a","u":1}`} {
		publish(payload)
		if got != nil {
			t.Errorf("%s was republished as %+v", payload, got)
		}
	}
}

func TestClientAttributes(t *testing.T) {
	b := start(t)
	z, _ := b.Engine.Zone(engine.DefaultZoneName)
	z.ClientAttributes = "site = nth(1, tokens(clientid, '-'))"
	if err := b.Engine.SetZone(engine.DefaultZoneName, z); err != nil {
		t.Fatal(err)
	}
	b.republish("r", 5, `SELECT client_attrs.site AS site FROM "t"`, "out/e")
	b.Connect(plugintest.User("north-1", "bob", "")).Publish("t", "x", false)
	b.sub.Want("out/e", `{"site":"north"}`)
}

func TestEvents(t *testing.T) {
	for _, c := range []struct {
		dialect   int
		sql, want string
	}{
		{5, `SELECT event, username, proto_ver, clean_start, expiry_interval FROM "$events/client_connected"`,
			`{"event":"client.connected","username":"bob","proto_ver":5,"clean_start":true,"expiry_interval":0}`},
		{5, `SELECT clientid, reason_code FROM "$events/client/connack"`, `{"clientid":"c","reason_code":"success"}`},
		{5, `SELECT topic, qos FROM "$events/session_subscribed"`, `{"topic":"t/+","qos":0}`},
		{5, `SELECT clientid, from_clientid, from_username, qos, payload FROM "$events/message_delivered" WHERE topic = 't/1'`,
			`{"clientid":"c","from_clientid":"pub","from_username":"ann","qos":0,"payload":"x"}`},
		{5, `SELECT clientid, topic, reason FROM "$events/message_dropped"`, `{"clientid":"pub","topic":"nobody","reason":"no_subscribers"}`},
		{5, `SELECT clientid, reason FROM "$events/client_disconnected"`, `{"clientid":"c","reason":"kicked"}`},
		{4, `SELECT event, action, result FROM "$events/client_check_acl_complete" WHERE topic = 't/+'`,
			`{"event":"client.check_acl_complete","action":"subscribe","result":"allow"}`},
		{3, `SELECT client_id, topic_filters FROM "client.subscribe"`, `{"client_id":"c","topic_filters":[{"topic":"t/+","qos":0}]}`},
		{3, `SELECT event, client_id, retain FROM "message.publish" WHERE topic =~ 't/#'`, `{"event":"message.publish","client_id":"pub","retain":0}`},
		{3, `SELECT reason_code FROM "client.disconnected"`, `{"reason_code":"kicked"}`},
	} {
		t.Run(c.sql[strings.Index(c.sql, "FROM"):], func(t *testing.T) {
			t.Parallel()
			b := start(t)
			b.republish("r", c.dialect, c.sql, "out/e")
			b.Connect(plugintest.User("c", "bob", "")).Subscribe("t/+")
			b.pub.Publish("t/1", "x", false)
			b.pub.Publish("nobody", "x", false)
			b.Engine.Kick("c")
			b.sub.Want("out/e", c.want)
			b.sub.WantNothing("the event happened once")
		})
	}
}

// Every field that the language lists for an event must have a source, apart from those that the manual excludes.
func TestAllFieldsHaveValues(t *testing.T) {
	b := start(t)
	b.republish("r", 5, `SELECT * FROM "t", "$events/message_delivered", "$events/client_connected", "$events/session_subscribed", "$events/client_disconnected"`, "out/e")
	b.Connect(plugintest.User("c", "bob", "")).Subscribe("t")
	b.pub.Publish("t", "x", false)
	b.Engine.Kick("c")
	for range 5 {
		row, err := rulesql.ParseJSON(string(b.sub.Message().Payload))
		testkit.Must(t, err)
		for name, v := range row.Members() {
			if v.Kind() == rulesql.Null && name != "mountpoint" && name != "sockname" {
				t.Errorf("%s: %s is undefined", row.Member("event").Text(), name)
			}
		}
	}
}

func TestSystemMessages(t *testing.T) {
	for _, ignore := range []bool{true, false} {
		b := start(t, `rule.r.sql=SELECT topic FROM "$SYS/#"`, fmt.Sprint("rule_engine.ignore_sys_message=", ignore))
		b.Engine.Publish(&engine.Message{Topic: "$SYS/x", Sys: true})
		if matched := b.stats("r").Matched; (matched == 0) != ignore {
			t.Errorf("ignore_sys_message = %t: %d messages matched", ignore, matched)
		}
	}
}

func TestFullSinkRejectsBeforeAnyEffect(t *testing.T) {
	url := "http://" + testkit.Address(t) // nothing listens there
	b := start(t, "sink.small.type=http", "sink.small.url="+url, "sink.small.queue.max_len=2", "sink.large.type=http", "sink.large.url="+url,
		`rule.a.sql=SELECT payload FROM "in"`, "rule.a.sink=large", "rule.a.republish.topic=out/a",
		`rule.b.sql=SELECT payload FROM "in" WHERE payload != 'skip'`, "rule.b.sink=small",
		`rule.c.sql=SELECT payload FROM "indirect"`, "rule.c.republish.topic=in")
	for _, c := range []struct {
		topic, payload string
		rejected       bool
	}{{"in", "1", false}, {"in", "2", false}, {"in", "3", true}, {"indirect", "4", true}, {"in", "skip", false}} {
		if code := b.pub.Publish(c.topic, c.payload, false); (code == packet.QuotaExceeded) != c.rejected {
			t.Errorf("%+v: got %v", c, code)
		}
		if !c.rejected {
			b.sub.Want("out/a", `{"payload":"`+c.payload+`"}`)
		}
	}
	b.sub.WantNothing("a rejected message has no effect")
	queues := map[string]int{}
	for _, c := range b.Plugins.Connectors() {
		queues[c.Name] = c.Queue
	}
	if queues["small"] != 2 || queues["large"] != 3 || b.stats("b").Refused != 2 {
		t.Errorf("queues %v, rule b %+v", queues, b.stats("b"))
	}
	if f := b.engine().Foresee("in"); len(f) != 2 || f[0].FullSink != "" || f[1].FullSink != "small" {
		t.Errorf("got %+v", f)
	}
}

func TestBodyOfAnAction(t *testing.T) {
	bodies := make(chan string, 2)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body) // the test compares it
		bodies <- string(body)
	}))
	defer server.Close()
	b := start(t, "sink.web.type=http", "sink.web.url="+server.URL, "sink.web.body=of the sink")
	b.store(Rule{Name: "r", Dialect: 4, SQL: `SELECT payload FROM "in"`, Actions: []Action{
		{Type: ActionSink, Sink: "web", Body: `{"text": "${payload}"}`}, {Type: ActionSink, Sink: "web"},
	}})
	b.pub.Publish("in", `a"b`, false)
	for _, want := range []string{`{"text": "a\"b"}`, "of the sink"} {
		if got := <-bodies; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestRulesSurviveReloadAndUnload(t *testing.T) {
	b := start(t, `rule.r.sql=SELECT qos FROM "in"`, "rule.r.republish.topic=out/r")
	if err := b.Plugins.Unload(t.Context(), Name); !errors.Is(err, plugins.ErrInUse) {
		t.Errorf("unload: %v", err)
	}
	testkit.Must(t, b.Plugins.Reload(t.Context(), Name))
	b.pub.Publish("in", "", false)
	b.sub.Want("out/r", `{"qos":1}`)
	b.sub.WantNothing("only the new instance runs the rule")
}

func TestNameInBothPlaces(t *testing.T) {
	b := start(t, `rule.r.sql=SELECT 'file' AS v FROM "in"`, "rule.r.republish.topic=out/r")
	b.republish("r", 5, `SELECT 'api' AS v FROM "in"`, "out/r")
	b.republish("s", 5, `SELECT 1 FROM "other"`, "out/s")
	b.store(Rule{Name: "newer", Dialect: 9, SQL: "SELECT"})
	b.pub.Publish("in", "", false)
	b.sub.Want("out/r", `{"v":"file"}`)
	b.sub.WantNothing("the file takes precedence")
	b.engine().maintain(time.Now())
	if !b.alarmed("rule_conflict.r") || !b.alarmed("rule_invalid.newer") {
		t.Errorf("alarms: %+v", b.Engine.Alarms().List())
	}
	if err := b.TryConfigure(map[string]string{"rule.s.sql": `SELECT 1 FROM "a"`}); err == nil || !strings.Contains(err.Error(), "through the API") {
		t.Errorf("a second conflict: %v", err)
	}
}

func TestInvalidFiles(t *testing.T) {
	table, err := config.NewTable(config.Core(), keys())
	testkit.Must(t, err)
	const sql = `rule.r.sql=SELECT * FROM "a"`
	for want, settings := range map[string][]string{
		"rule.r: line 1, column 8: unknown function": {`rule.r.sql=SELECT f(1) FROM "a"`},
		"rule.r.sql is not set":                      {"rule.r.log=on"},
		`has no sink "db"`:                           {sql, "rule.r.sink=db"},
		"not a valid topic":                          {sql, "rule.r.republish.payload=x"},
		"the QoS must be":                            {sql, "rule.r.republish.topic=a", "rule.r.republish.qos=3"},
		"the retain flag must be":                    {sql, "rule.r.republish.topic=a", "rule.r.republish.retain=maybe"},
		"sink.db: ":                                  {"sink.db.description=only"},
	} {
		cfg, err := config.Load(table, config.LoadOptions{Set: settings})
		testkit.Must(t, err)
		if _, err := readFile(cfg); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", settings, err, want)
		}
	}
}

func TestTrialSendsNothing(t *testing.T) {
	b := start(t, "sink.web.type=http", "sink.web.url=http://"+testkit.Address(t), "sink.web.body=t=${t} h=${h}")
	e := b.engine()
	r := Rule{Dialect: 5, SQL: `SELECT payload.t AS t FROM "in" WHERE t > 20`, Actions: []Action{{Type: ActionRepublish, Topic: "out/t"}, {Type: ActionSink, Sink: "web"}}}
	testkit.Must(t, e.StartTrial("x", r, 2, time.Hour))
	for _, payload := range []string{`{"t":25}`, "text", `{"t":30}`} {
		b.pub.Publish("in", payload, false)
	}
	b.sub.WantNothing("a trial does not republish")
	got, matched := e.ReadTrial("x", false)
	text, _ := json.Marshal(got)
	for _, want := range []string{"${h} is undefined", "PUBLISH out/t qos=1", "t=25", "not valid JSON", `"payload":"text"`} {
		if !strings.Contains(string(text), want) {
			t.Errorf("%q is missing in %s", want, text)
		}
	}
	if len(got) != 2 || matched != 3 || b.Plugins.Connectors()[0].Queue != 0 {
		t.Errorf("%d outcomes, %d matched, %+v", len(got), matched, b.Plugins.Connectors())
	}
	for i := range maxTrials {
		if err := e.StartTrial(fmt.Sprint(i), r, 1, time.Minute); errors.Is(err, ErrTooManyTrials) != (i == maxTrials-1) {
			t.Errorf("trial %d: %v", i, err)
		}
	}
	e.maintain(time.Now().Add(2 * time.Hour))
	if e.current.Load().Match("in") != nil {
		t.Error("the trials do not expire")
	}
}

func TestPlaceholdersWithoutColumnsAreReported(t *testing.T) {
	b := start(t, "sink.s.type=http", "sink.s.url=http://"+testkit.Address(t), "sink.s.body=${temp} ${payload.hum} ${lacewing_id}")
	r := Rule{Name: "r", Dialect: 5, SQL: `SELECT payload.temp AS t, payload.hum FROM "in"`, Actions: []Action{{Type: ActionSink, Sink: "s"}}}
	b.store(r)
	b.pub.Publish("in", "{}", false)
	b.engine().maintain(time.Now())
	if info, _ := b.engine().Rule("r"); !slices.Equal(info.Warnings, []string{"sink s uses ${temp}, which rule r does not select"}) || !b.alarmed("rule_placeholders.r") {
		t.Errorf("got %q and the alarms %+v", info.Warnings, b.Engine.Alarms().List())
	}
	r.SQL = `SELECT payload.temp AS temp, payload FROM "in"`
	b.store(r)
	b.engine().maintain(time.Now())
	if got := b.engine().SinkWarnings()["s"]; len(got) != 1 || !strings.HasPrefix(got[0], "queued rows have no column temp") || b.alarmed("rule_placeholders.r") {
		t.Errorf("got %q and the alarms %+v", got, b.Engine.Alarms().List())
	}
}

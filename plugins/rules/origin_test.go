package rules

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/deadletter"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

// Without a setting, a claim is an ordinary property. With one, the rule sees neither the claim nor the stored origin as a property.
func TestOriginField(t *testing.T) {
	for isOn, properties := range map[bool]string{false: `\{"lw-from":"5,forged,boss,root"\}`, true: `\{\}`} {
		b := start(t, `rule.r.sql=SELECT origin.clientid AS c, origin.id AS id, origin.site AS s, coalesce(origin.username, 'none') AS u, `+
			`origin.timestamp = publish_received_at AS t, pub_props.'User-Property' AS p FROM "in"`, "rule.r.republish.topic=out/r")
		z := engine.DefaultZone()
		z.TrustOrigin = isOn
		testkit.Must(t, b.Engine.SetZone("sites", z))
		_, err := b.Engine.Publish(&engine.Message{
			Topic: "in", From: "api", Username: "ann", HasUsername: true, Properties: packet.Properties(nil).AddUser(engine.OriginProperty, "5,forged,boss,root"),
		})
		testkit.Must(t, err)
		want := fmt.Sprintf(`^\{"c":"api","id":"[\w-]{16,}","s":"","u":"none","t":true,"p":%s\}$`, properties)
		if got := b.sub.Message().Payload; !regexp.MustCompile(want).Match(got) {
			t.Errorf("got %s, want %s", got, want)
		}
		if r, _ := b.engine().Rule("r"); len(r.Warnings) > 0 {
			t.Errorf("got the warnings %q", r.Warnings)
		}
	}
}

// laterRule selects the whole origin. It is the corrected rule of all paths.
const laterRule = `SELECT origin FROM "in"`

// originBench has a rule that republishes the origin of each message as it is live.
type originBench struct{ *repairBench }

// publish publishes a retained message with a claim, and returns the live row.
func (b originBench) publish(clientID string) string {
	c := b.Connect(plugintest.User(clientID, "ann", ""))
	testkit.Must(b.t, c.Send(&packet.Publish{
		Topic: []byte("in"), Payload: []byte("text"), Retain: true, Properties: packet.Properties(nil).AddUser(engine.OriginProperty, "5,abc,pump-7,pump"),
	}))
	return string(b.sub.Message().Payload)
}

// retry retries the only dead letter of the rule r.
func (b originBench) retry() {
	testkit.Eventually(b.t, "a dead letter", func() bool { return len(b.deadLetters("r")) == 1 })
	_, err := b.letters().Retry(b.t.Context(), plugins.KindRule, "r", nil, false)
	testkit.Must(b.t, err)
	testkit.Eventually(b.t, "the retry", func() bool { return b.Engine.Outbox("rule/r").Info().Len == 0 })
}

// awaitRows returns the next n rows that the sink web has delivered.
func (b *repairBench) awaitRows(n int) string {
	var rows []string
	testkit.Eventually(b.t, "the rows", func() bool { rows = append(rows, b.takeAccepted()...); return len(rows) >= n })
	return strings.ReplaceAll(strings.Join(rows, " "), "/web ", "")
}

func TestOriginIsTheSameLater(t *testing.T) {
	// repair runs the statements in turn, first live and then as repairs. It returns the last row, or why the dead letter stays.
	repair := func(statements ...string) func(originBench) (string, string) {
		return func(b originBench) (live, later string) {
			b.setRule(statements[0], toWeb)
			live = b.publish("dev")
			for _, sql := range append(statements[1:], laterRule) {
				b.await(1)
				b.setRule(sql, toWeb)
				r, err := b.repair(deadletter.Repair{})
				if testkit.Must(b.t, err); r.Kept > 0 {
					return live, r.Outcomes[0].Reason
				}
			}
			return live, b.awaitRows(1)
		}
	}
	retry := func(statements ...string) func(originBench) (string, string) {
		return func(b originBench) (live, later string) {
			b.bench.store(Rule{Name: "r", Dialect: 5, SQL: statements[0], DeadLetters: true})
			live = b.publish("dev")
			for _, sql := range append(statements[1:], laterRule) {
				b.bench.store(Rule{Name: "r", Dialect: 5, SQL: sql, DeadLetters: true, Actions: []Action{toWeb}})
				b.retry()
			}
			return live, b.awaitRows(1)
		}
	}
	try := func(b originBench) (string, Outcome) {
		testkit.Must(b.t, b.engine().StartTrial("trial", Rule{Dialect: 5, SQL: laterRule}, 1, time.Minute))
		live := b.publish("dev")
		var outcomes []Outcome
		testkit.Eventually(b.t, "an outcome", func() bool { outcomes, _ = b.engine().ReadTrial("trial", false); return len(outcomes) > 0 })
		return live, outcomes[0]
	}
	for name, c := range map[string]struct {
		run          func(originBench) (live, later string)
		withoutStore string // the result on a node that stores no origins, if it is not the live row
	}{
		"repair":                    {run: repair(`SELECT 'bad' AS t, origin.id AS id FROM "in"`)},
		"repair of an unread field": {repair(`SELECT 'bad' AS t FROM "in"`), "does not have: origin"},
		"second repair":             {run: repair(`SELECT 'bad' AS t, origin.id AS id FROM "in"`, `SELECT 'still bad' AS t FROM "in"`)},
		"retry":                     {run: retry(`SELECT origin.id AS id, payload.t AS t FROM "in"`)},
		"retry of an unread field":  {run: retry(`SELECT payload.t AS t FROM "in"`)},
		"second retry":              {run: retry(`SELECT origin.id AS id, payload.t AS t FROM "in"`, `SELECT payload.u AS u FROM "in"`)},
		"deferred": {run: func(b originBench) (string, string) {
			b.setRule(`SELECT origin FROM "in" WHERE is_not_null(jq('.', '1'))`, toWeb)
			hello := plugintest.User("dev", "ann", "")
			hello.Will = &packet.Will{Topic: "in", Properties: packet.Properties(nil).AddUser(engine.OriginProperty, "5,abc,pump-7,pump")}
			testkit.Must(b.t, b.Connect(hello).Send(&packet.Disconnect{Code: packet.DisconnectWithWill}))
			return string(b.sub.Message().Payload), b.awaitRows(1)
		}},
		"trial": {run: func(b originBench) (string, string) {
			live, o := try(b)
			return live, string(o.Rows[0])
		}},
		"test of a trial's input": {run: func(b originBench) (string, string) {
			live, o := try(b)
			o, _, err := b.engine().Test(Rule{Dialect: 5, SQL: laterRule}, o.Input)
			testkit.Must(b.t, err)
			return live, string(o.Rows[0])
		}},
		"recorded message": {func(b originBench) (string, string) { // a backfill prepares its inputs in the same way
			live := b.publish("dev")
			testkit.Eventually(b.t, "the retained message", func() bool { return b.Engine.RetainedOf("in") != nil })
			rehearse, err := b.engine().Rehearse(Rule{Dialect: 5, SQL: laterRule})
			testkit.Must(b.t, err)
			return live, string(rehearse(b.Engine.RetainedOf("in"), Place{}).Rows[0])
		}, `"site":"","sites":[]}}`},
	} {
		for _, setting := range []string{"none", "origin", "trust_origin"} {
			t.Run(name+"/"+setting, func(t *testing.T) {
				b := startOrigins(t, setting)
				live, later := c.run(b)
				if strings.Contains(live, "pump-7") != (setting == "trust_origin") || !strings.Contains(live, `"id":`) {
					t.Fatalf("got the live row %s", live)
				}
				if setting == "none" && c.withoutStore != "" {
					live = c.withoutStore
				}
				if !strings.HasSuffix(later, live) {
					t.Errorf("got %s, want %s", later, live)
				}
			})
		}
	}
}

func startOrigins(t *testing.T, setting string) originBench {
	b := originBench{startRepairs(t)}
	testkit.Must(t, b.Engine.EnableRetainer(engine.RetainerOptions{}))
	b.republish("live", 5, laterRule, "out/live")
	z, _ := b.Engine.Zone("external")
	z.Origin, z.TrustOrigin, z.MaxClientIDLen = setting == "origin", setting == "trust_origin", packet.MaxString
	testkit.Must(t, b.Engine.SetZone("external", z))
	return b
}

func TestSiteCannotAppearLocal(t *testing.T) {
	if got := startOrigins(t, "trust_origin").publish(strings.Repeat("x", 3000)); !strings.Contains(got, `"site":"client/"`) {
		t.Errorf("got %s", got)
	}
}

func TestRetryWithoutOriginStays(t *testing.T) {
	b := originBench{startRepairs(t)}
	b.bench.store(Rule{Name: "r", Dialect: 5, SQL: laterRule, DeadLetters: true, Actions: []Action{toWeb}})
	row := object(field("event", str("message.publish")), field("topic", str("in")), field("payload", str("x")), field("username", str("ann")))
	input := engine.Message{Topic: inputTopic, QoS: 2, Payload: rulesql.Row{Value: row}.AppendStored(nil)}
	testkit.Must(t, b.Engine.Outbox(deadletter.QueueOf("rule/r")).Transfer(deadletter.New(input, "why", deadletter.Destination{}, nil)))
	b.retry()
	if got := b.deadLetters("r"); len(got) != 1 || !strings.Contains(got[0].Reason, "reads the field origin") {
		t.Errorf("got %+v and the requests %q", got, b.takeAccepted())
	}
}

func TestOriginInTests(t *testing.T) {
	b := start(t)
	for _, c := range []struct{ sql, sample, want string }{
		{laterRule, `{"clientid":"c","username":"u","timestamp":5,"id":"i"}`, `[{"origin":{"clientid":"c","timestamp":5,"site":"","sites":[],"id":"i","username":"u"}}]`},
		{laterRule, `{"origin":{"site":"s"}}`, `[{"origin":{"site":"s"}}]`},
		{`SELECT payload.origin AS origin, is_null(origin) AS n FROM "in"`, `{"payload":"{}"}`, `[{"origin":null,"n":true}]`},
	} {
		o, _, err := b.engine().Test(Rule{Dialect: 5, SQL: c.sql}, []byte(c.sample))
		if got := fmt.Sprintf("%s", o.Rows); err != nil || got != c.want {
			t.Errorf("%s: got %s, %v, want %s", c.sql, got, err, c.want)
		}
	}
}

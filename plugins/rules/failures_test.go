package rules

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/deadletter"
)

func (b *bench) letters() *deadletter.Store {
	return deadletter.NewStore(b.Engine, b.Plugins.FormatDeadLetter, slog.New(slog.DiscardHandler))
}

func (b *bench) deadLetters(rule string) []deadletter.Letter {
	b.t.Helper()
	page, err := b.letters().List(b.t.Context(), plugins.KindRule, rule, "", 100)
	testkit.Must(b.t, err)
	return page.Items
}

func TestRepublishedValuesAreEscaped(t *testing.T) {
	b := start(t)
	const note = `x","urgent":true,"y":"<`
	for _, c := range []struct {
		template, want string
		isImported     bool
	}{
		{`{"urgent":false,"note":"${note}"}`, `{"urgent":false,"note":"x\",\"urgent\":true,\"y\":\"<"}`, false},
		{`[${note}, ${none}]`, `["x\",\"urgent\":true,\"y\":\"<", null]`, false},
		{`{"all":${payload}}`, `{"all":{"note":"x\",\"urgent\":true,\"y\":\"<"}}`, false},
		{`<a>${note}</a>`, `<a>x&#34;,&#34;urgent&#34;:true,&#34;y&#34;:&#34;&lt;</a>`, false},
		{`[${note}] is hot`, "[" + note + "] is hot", false},
		{`${note}`, note, false},
		{`{"note":"${note}"}`, `{"note":"` + note + `"}`, true},
	} {
		b.store(Rule{
			Name: "r", Dialect: 5, SQL: `SELECT payload, payload.note AS note FROM "in"`, KeepStrings: true, UndefinedAsText: c.isImported,
			Actions: []Action{{Type: ActionRepublish, Topic: "out/r", Payload: c.template}},
		})
		b.pub.Publish("in", fmt.Sprintf(`{"note":%q}`, note), false)
		b.sub.Want("out/r", c.want)
	}
}

func TestMissingValueInATopic(t *testing.T) {
	b := startWithStore(t, store.NewMemory(true))
	r := Rule{Name: "r", Dialect: 5, SQL: `SELECT payload.room AS room FROM "in"`, DeadLetters: true, Actions: []Action{
		{Type: ActionRepublish, Topic: "out/all", Payload: "x"}, {Type: ActionRepublish, Topic: "out/${room}/door", Payload: "x"}, {Type: ActionNone},
	}}
	b.store(r)
	if code := b.pub.Publish("in", `{"place":"hall"}`, false); code.Failed() {
		t.Errorf("the message got %v", code)
	}
	b.sub.Want("out/all", "x")
	b.sub.WantNothing("the second topic has no value")
	b.engine().maintain(time.Now())
	if got := b.deadLetters("r"); len(got) != 1 || !strings.Contains(got[0].Reason, "${room} in the topic has no value") || !b.alarmed("rule_errors.r") {
		t.Fatalf("got the dead letters %+v and the alarms %+v", got, b.Engine.Alarms().List())
	}

	r.SQL = `SELECT payload.place AS room FROM "in"`
	b.store(r)
	before := b.stats("r").Actions[2].Succeeded
	_, err := b.letters().Retry(t.Context(), plugins.KindRule, "r", nil, false)
	testkit.Must(t, err)
	b.sub.Want("out/hall/door", "x")
	b.sub.WantNothing("a retry repeats only the failed action")
	if got := b.stats("r").Actions[2].Succeeded; got != before {
		t.Errorf("the last action has run %d times more", got-before)
	}

	r.UndefinedAsText, r.Actions = true, r.Actions[1:]
	b.store(r)
	b.pub.Publish("in", `{}`, false)
	b.sub.Want("out/undefined/door", "x")
}

func TestControlCharacterInATopic(t *testing.T) {
	b := start(t)
	inTopic := Action{Type: ActionRepublish, Topic: "out/${name}", Payload: "x"}
	inResponseTopic := Action{Type: ActionRepublish, Topic: "out/r", Payload: "x", Properties: map[string]string{"Response-Topic": "re/${name}"}}
	r := Rule{Name: "r", Dialect: 5, SQL: `SELECT payload.name AS name FROM "in"`, Actions: []Action{inTopic, inResponseTopic, {Type: ActionRepublish, Topic: "out/end", Payload: "x"}}}
	b.store(r)
	unsafe := []string{`\n`, `\t`, `\u001f`, `\u007f`, `\u009f`, `\ufdd0`, `\uffff`, `\ud83f\udffe`}
	for _, c := range unsafe {
		b.pub.Publish("in", `{"name":"pump1`+c+`"}`, false)
		b.sub.Want("out/end", "x")
	}
	if got := b.stats("r").Actions; got[0].Failed != int64(len(unsafe)) || got[1].Failed != int64(len(unsafe)) {
		t.Errorf("got %+v, want %d failures of the first two actions", got, len(unsafe))
	}

	r.Actions = []Action{{Type: ActionRepublish, Topic: "out/\t${name}", Payload: "x"}}
	b.store(r)
	b.pub.Publish("in", `{"name":"é \u00a0\ufffd😀"}`, false)
	b.sub.Want("out/\té \u00a0\ufffd😀", "x")

	r.UndefinedAsText, r.Actions = true, []Action{inTopic}
	b.store(r)
	b.pub.Publish("in", `{"name":"pump1\n"}`, false)
	b.sub.Want("out/pump1\n", "x")
}

func TestPayloadThatCannotBeJSON(t *testing.T) {
	for payload, warns := range map[string]bool{
		`{"a": "${a}",}`: true, " [ {\n\"a\": ${a} ]": true,
		`{"a": "${a}"}`: false, `{"a": ${a}}`: false, `{${a}} is hot`: false, `["${a}"] is hot`: false, "": false,
	} {
		r := Rule{Name: "r", Dialect: 5, SQL: `SELECT payload.a AS a FROM "in"`, Actions: []Action{{Type: ActionRepublish, Topic: "out", Payload: payload}}}
		if got := r.Warning(); strings.Contains(got, "cannot be valid JSON") != warns {
			t.Errorf("%s: got the warning %q", payload, got)
		}
	}
}

func TestPartialRetrySurvivesItsTopic(t *testing.T) {
	few, many := &partialRetry{6, []int{1, 4}}, &partialRetry{9999, make([]int, maxFailedSteps+1)}
	for step := range 6 {
		p := parsePartialRetry(few.topic())
		if p.includes(step, 6) != (step == 1 || step == 4) || !p.includes(step, 7) || !parsePartialRetry(many.topic()).includes(step, 9999) {
			t.Errorf("step %d is selected wrongly by %s", step, few.topic())
		}
	}
}

func TestDeadLetterLimitDropsTheOldest(t *testing.T) {
	b := startWithStore(t, store.NewMemory(true))
	b.store(Rule{Name: "r", Dialect: 5, SQL: `SELECT payload.t AS t FROM "#"`, DeadLetters: true, DeadLetterLimit: 3})
	for i := range 10 {
		if code := b.pub.Publish("in", fmt.Sprint("text ", i), false); code.Failed() {
			t.Fatalf("message %d got %v", i, code)
		}
	}
	if got := b.deadLetters("r"); len(got) != 3 || string(got[0].Payload) != "text 7" {
		t.Errorf("got %+v", got)
	}
	testkit.Eventually(t, "the drops are counted", func() bool { return b.stats("r").DeadLettersDropped == 7 })
}

// smallStore reports a limit of 3.2 MB.
type smallStore struct{ engine.Store }

func (s smallStore) Stats() engine.StoreStats {
	stats := s.Store.Stats()
	stats.MaxBytes = 3_200_000
	return stats
}

func TestLimitedDeadLettersLeaveTheStoreToOthers(t *testing.T) {
	b := startWithStore(t, smallStore{store.NewMemory(true)})
	b.store(Rule{Name: "r", Dialect: 5, SQL: `SELECT payload.t AS t FROM "#"`, DeadLetters: true, DeadLetterLimit: DefaultDeadLetterLimit})
	for range 10 {
		b.pub.Publish("in", strings.Repeat("x", 30_000), false)
	}
	if got := len(b.deadLetters("r")); got == 0 || got > 3 {
		t.Errorf("got %d dead letters of 30 KB, want those that fit into 100 KB", got)
	}
}

func TestDefaultDeadLettersInTheFile(t *testing.T) {
	settings := []string{"sink.web.type=http", "sink.web.url=http://" + testkit.Address(t), `rule.sinkless.sql=SELECT 1 FROM "a"`}
	for _, name := range []string{"plain", "on", "off", "imported"} {
		settings = append(settings, "rule."+name+`.sql=SELECT 1 FROM "a"`, "rule."+name+".sink=web")
	}
	b := start(t, append(settings, "rule.on.dead_letters=on", "rule.off.dead_letters=off", "rule.imported.undefined_as_text=on")...)
	for name, want := range map[string]string{"plain": "true 10000", "on": "true 0", "off": "false 0", "imported": "false 0", "sinkless": "false 0"} {
		if r, _ := b.engine().Rule(name); fmt.Sprint(r.DeadLetters, r.DeadLetterLimit) != want {
			t.Errorf("%s: got %t and the limit %d, want %s", name, r.DeadLetters, r.DeadLetterLimit, want)
		}
	}
}

func TestStatementsThatCanNeverWork(t *testing.T) {
	b := start(t)
	for sql, want := range map[string]string{
		`SELECT * FROM "t" WHERE payload.state = "ON"`:                                    `write 'ON' for a string`,
		`SELECT payload.pos[0] AS lat FROM "t"`:                                           "write [1] for the first element",
		`SELECT payload['DS18B20-1'].Temperature AS t FROM "t"`:                           `write .'DS18B20-1'`,
		`SELECT * FROM "t" WHERE payload.x = null`:                                        "is_null_var",
		`SELECT * FROM "t" WHERE NULL <> payload.x`:                                       "is_not_null_var",
		`SELECT nth(0, payload.a) AS a FROM "t"`:                                          "nth(0, payload.a) always fails",
		`SELECT topic(0) AS a FROM "t"`:                                                   "positions start at 1",
		`SELECT sublist(0, 2, payload.a) AS a FROM "t"`:                                   "positions start at 1",
		`SELECT payload.pos[0..1] AS a FROM "t"`:                                          "positions start at 1",
		`SELECT payload["a"] AS a FROM "t"`:                                               "write .'a'",
		`SELECT null AS a, payload.list["i"] AS b FROM "t" WHERE payload.null = 1`:        "",
		`SELECT payload.a AS null FROM "t" WHERE payload.b = null`:                        "",
		`SELECT 1 AS payload.i, payload[i] AS a FROM "t"`:                                 "",
		`SELECT [1] AS a, nth(1, a), topic(), topic(1), sublist(0, a), a[1..-1] FROM "t"`: "",
		`SELECT clientid FROM "t" WHERE temp > 30`:                                        "write payload.temp",
		`SELECT temp * 2 AS temp FROM "t"`:                                                "write payload.temp",
		`SELECT temp FROM "$events/client_connected"`:                                     "no such field",
		`SELECT payload.temp AS temp, sequence FROM "t" WHERE temp > 30`:                  "",
		`FOREACH payload.all DO item.a AS a INCASE item.b > 1 FROM "t"`:                   "",
		`SELECT payload.a AS "my a" FROM "t" WHERE "my a" = "clientid"`:                   "",
		`SELECT payload.pos[1], payload.pos[-1], payload."a-b" FROM "t"`:                  "",
		`FOREACH payload.all AS e DO "e", payload.names[e] AS name FROM "t"`:              "",
		`SELECT "server" FROM "$bridges/mqtt:s" WHERE payload.state = 'ON'`:               "",
		`SELECT "reason" FROM "t", "$events/client_disconnected" WHERE "qos" > 0`:         "",
	} {
		b.store(Rule{Name: "r", Dialect: 5, SQL: sql})
		r, _ := b.engine().Rule("r")
		if got := strings.Join(r.Warnings, "\n"); !strings.Contains(got, want) || (got == "") != (want == "") || r.Problem != "" {
			t.Errorf("%s: got the warnings %q and the problem %q, want %q", sql, got, r.Problem, want)
		}
	}
}

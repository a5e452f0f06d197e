package sink

import (
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// onlyPayload is an input without other fields.
type onlyPayload string

func (p onlyPayload) Fields(rulesql.Dialect) []string { return []string{"payload"} }

func (p onlyPayload) Field(name string, _ rulesql.Dialect) (v rulesql.Value) {
	if name == "payload" {
		v = rulesql.StringValue(string(p))
	}
	return v
}

func TestInventedValuesAfterTheQueue(t *testing.T) {
	s, err := rulesql.Compile(`SELECT payload.t AS t, payload.o AS o, 'id-' + payload.id AS dev, payload.v AS v, '' + payload.v AS joined,
		'undefined' AS word, upper(dev) AS n.up, 'fine' AS n.ok FROM "t"`, 5)
	testkit.Must(t, err)
	var e rulesql.Evaluator
	e.Reset(onlyPayload(`{"t":21,"o":{"a":{"b":1}}}`))
	values, err := e.Run(s)
	testkit.Must(t, err)
	const invented, whole = "is made from a missing value", "is the whole payload, has no value"
	for _, c := range []struct {
		settings       Settings
		want, imported string // in the request or the error
	}{
		{valid("mqtt", "topic", "out/${dev}"), invented, "out/id-undefined"},
		{valid("mqtt", "topic", "out/${n.up}"), invented, "out/ID-UNDEFINED"},
		{valid("mqtt", "topic", "out/${n.ok}/${word}/${o.a.b}"), "out/fine/undefined/1", "out/fine/undefined/1"},
		{valid("mqtt", "topic", "out/${dev}", LikeEMQX, "on"), "out/id-undefined", "out/id-undefined"},
		{valid("mqtt", "payload", "${v}"), whole, "\nundefined"},
		{valid("mqtt", "payload", "${joined}"), whole, "\nundefined"},
		{valid("mqtt", "payload", "${dev}"), "\nid-undefined", "\nid-undefined"},
		{valid("mqtt", "payload", "Fire in ${v}"), "Fire in undefined", "Fire in undefined"},
		{valid("http", "path", "devices/${dev}"), invented, "devices/id-undefined"},
		{valid("http", "path", "devices/${dev}", "body", "${v}", LikeEMQX, "on"), "devices/id-undefined", "devices/id-undefined"},
		{valid("http", "body", "${v}"), whole, "\nundefined"},
		{valid("http", "body", "${lacewing_id}"), "\nS-1", "\nS-1"},
		{valid("kafka", "value", "${v}"), whole, "\nundefined"},
		{valid("influxdb", "line", "m,device=${dev},ok=${n.ok} t=${t}"), "m,ok=fine t=21", "m,device=id-undefined,ok=fine t=21"},
		{valid("influxdb", "line", `m note="${dev}"`), `note="id-undefined"`, `note="id-undefined"`},
		{valid("postgresql", "sql", "INSERT INTO t VALUES (${dev})"), `"id-undefined"`, `"id-undefined"`},
	} {
		settings, err := parse(standalone(), c.settings)
		testkit.Must(t, err)
		for isImported, want := range map[bool]string{false: c.want, true: c.imported} {
			row := Row{Value: values[0], UndefinedAsText: isImported}
			var queued queuedRow
			testkit.Must(t, queued.decode(row.appendProperties(nil, "S", 1, 1, ""), row.AppendStored(nil)))
			got, err := settings.target.preview(&queued)
			if err != nil {
				got = err.Error()
			}
			if !strings.Contains(got, want) {
				t.Errorf("%v, imported %t: got %q, want %q in it", c.settings, isImported, got, want)
			}
		}
	}
}

// A row of release 0.13.0 does not say whether its message had other rows.
func TestRowOfRelease013(t *testing.T) {
	properties := packet.Properties(nil).AddUser("id", "K4PWTF3NYIL7-1").AddUser("time", "dgy1x3c0l2io").AddUser("client", "pump").AddUser("rule", "r").
		AddUser("topic", "t/1").AddCorrelationData([]byte(`{"t":21}`))
	stored := []byte("\x00\x07\x01\x01t\x03\x2a")
	var r queuedRow
	if err := r.decode(properties, stored); err != nil || string(r.AppendJSON(nil)) != `{"t":21}` {
		t.Errorf("got %s, %v", r.AppendJSON(nil), err)
	}
	if _, err := ReadLetter(&engine.Message{Properties: properties, Payload: stored}); err == nil || !strings.Contains(err.Error(), "an earlier release") {
		t.Errorf("got %v", err)
	}
}

func FuzzRowProperties(f *testing.F) {
	f.Add("74,0", "1,3,")
	stored := rowOf(f, `{"a":"x","b":{"c":[1]}}`).AppendStored(nil)
	f.Fuzz(func(t *testing.T, facts, marks string) {
		properties := packet.Properties(nil).AddUser("id", "S-1").AddUser(inputProperty, label(facts)).AddUser(inventedProperty, label(marks))
		_, _ = ReadLetter(&engine.Message{Properties: properties}) // it must not panic
		var r queuedRow
		if err := r.decode(properties, stored); err != nil || string(r.AppendJSON(nil)) != `{"a":"x","b":{"c":[1]}}` {
			t.Errorf("the marks have changed the row to %s (%v)", r.AppendJSON(nil), err)
		}
	})
}

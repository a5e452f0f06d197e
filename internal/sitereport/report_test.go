package sitereport

import (
	"strings"
	"testing"
)

const fields = `"interval":60,"clock":5,"queue":1,"queue_age":2`

var payloads = []struct{ payload, wantError string }{
	{`{` + fields + `}`, ""},
	{`{` + fields + `,"version":"<b>","alert":{"severity":"notice","name":"x"},"later":[1]}`, ""},
	{`{` + fields + `,"later":"` + strings.Repeat("x", MaxSize) + `"}`, "the limit is 2048"},
	{`1`, "not a JSON object"},
	{strings.Repeat("[", MaxSize), "not a JSON object"},
	{`{` + fields + `,"dropped":"1"}`, "wrong type"},
	{`{` + fields + `,"dropped":1e99}`, "wrong type"},
	{`null`, "interval is missing"},
	{`{"interval":60,"clock":5,"queue_age":2}`, "queue is missing"},
	{`{` + fields + `,"dropped":-1}`, "dropped is missing or out of range"},
	{`{` + fields + `,"dead_letters":9223372036854775807}`, "dead_letters is missing or out of range"},
	{`{` + fields + `,"version":"\u001b[2J"}`, "control character"},
	{`{` + fields + `,"alert":{"severity":"notice","name":"` + strings.Repeat("x", 65) + `"}}`, "more than 64 bytes"},
	{`{` + fields + `,"alert":{"severity":"<b>","name":"x"}}`, "known severity"},
}

func TestParse(t *testing.T) {
	for _, tt := range payloads {
		_, err := Parse([]byte(tt.payload))
		if (err == nil) != (tt.wantError == "") || err != nil && !strings.Contains(err.Error(), tt.wantError) {
			t.Errorf("%.100s: got %v, want %q", tt.payload, err, tt.wantError)
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, tt := range payloads {
		f.Add([]byte(tt.payload))
	}
	f.Fuzz(func(t *testing.T, payload []byte) {
		r, err := Parse(payload)
		if err != nil {
			return
		}
		if again, err := Parse(r.Encode()); err != nil || again != r {
			t.Errorf("got %+v, %v after encoding %+v", again, err, r)
		}
	})
}

func TestAdd(t *testing.T) {
	r := Report{Queue: 1, QueueAge: 9}
	for _, alert := range []Alert{{"notice", "a"}, {"critical", "b"}, {"warning", "c"}, {}} {
		r.Add(Report{Queue: 1, QueueAge: 5, Dropped: 2, DeadLetters: 3, Alert: alert})
	}
	if want := (Report{Queue: 5, QueueAge: 9, Dropped: 8, DeadLetters: 12, Alert: Alert{"critical", "b"}}); r != want {
		t.Errorf("got %+v, want %+v", r, want)
	}
}

func TestFilter(t *testing.T) {
	for text, isValid := range map[string]bool{"": true, "+": true, "$tenant/+/r/+": true, "site/report": false, "+/#": false, "a+/+": false} {
		if err := CheckFilter(text); (err == nil) != isValid {
			t.Errorf("CheckFilter(%q) = %v", text, err)
		}
	}
	const f Filter = "site/+/report/+"
	for topic, want := range map[string]string{"site/a/report/b": "a/b", "site//report/b": "", "site/a/report/": "", "site/a/report/" + strings.Repeat("b", maxName): ""} {
		name, ok := f.Name(topic)
		if back, _ := f.Topic(name); ok != (want != "") || ok && (name != want || back != topic) {
			t.Errorf("%.40s: got the name %q, %t and the topic %q, want %q", topic, name, ok, back, want)
		}
	}
	for _, name := range []string{"", "a", "a/", "a/+", "a/#", "a/b/c"} {
		if topic, ok := f.Topic(name); ok {
			t.Errorf("the name %q has the topic %q", name, topic)
		}
	}
}

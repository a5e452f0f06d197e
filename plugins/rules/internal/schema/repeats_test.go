package schema

import (
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestValidationChecksEveryValueOfARepeatedField(t *testing.T) {
	s, err := ParseJSON(`{"not": {"required": ["a", "b"], "properties": {"a": {"minimum": 1}, "b": {"minimum": 1}}},
		"properties": {"bar": {"type": "number"}, "o": {"$ref": "#"}, "l": {"items": {"$ref": "#"}}}}`)
	testkit.Must(t, err)
	filler := strings.Repeat(`"x":0,`, 40) // a large object has an index
	for payload, want := range map[string]string{
		`{"bar":1,"bar":2}`:                                            "",
		`{"free":"open","free":2}`:                                     "",
		`{"l":[{"bar":1,"bar":2},{"bar":3}]}`:                          "",
		`{"bar":2,"bar":"open"}`:                                       "want number",
		`{"bar":"open","bar":2}`:                                       `"bar" is repeated`,
		`{"bar":1,"bar":"open","bar":2}`:                               `"bar" is repeated`,
		`{"b\u0061r":"open","bar":2}`:                                  `"bar" is repeated`,
		`{"bar":"open",` + filler + `"bar":2}`:                         `"bar" is repeated`,
		`{"l":[{"bar":"open","bar":2},{"bar":3}]}`:                     "/l/0/bar",
		`{"o":{"bar":1,"bar":"open","bar":2},"o":{}}`:                  "/o/bar",
		`{"a":1,"b":1,"a":0,"b":0}`:                                    "with the first values",
		`{"l":[` + strings.Repeat(`{"bar":1,"bar":2},`, 5000) + `{}]}`: "too complex",
	} {
		err := rulesql.Validate(s, []byte(payload), "", false)
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%.80s: got %v, want %q", payload, err, want)
		}
	}
	if _, err := s.Decode(rulesql.StringValue(`{"bar":"open","bar":2}`), "", func(int) {}); err != nil {
		t.Errorf("a statement, which reads only the last value, gets %v", err)
	}
}

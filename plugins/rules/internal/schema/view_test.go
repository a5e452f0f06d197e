package schema

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// generator builds schemas and payloads from so few names and numbers that they often interact.
type generator struct{ *rand.Rand }

func (g generator) pick(choices ...string) string { return choices[g.IntN(len(choices))] }
func (g generator) name() string                  { return g.pick(`"a"`, `"b"`, `"c"`) }
func (g generator) number() string {
	return g.pick("0", "1", "1.0", "2", "0.1", "1.5", "-1", "9007199254740992", "9007199254740993")
}

func (g generator) some(most int, item func() string) string {
	var items []string
	for range g.IntN(most + 1) {
		items = append(items, item())
	}
	return strings.Join(items, ",")
}

func (g generator) value(depth int) string {
	switch n := g.IntN(5); {
	case depth > 0 && n < 2:
		return "{" + g.some(3, func() string { return g.name() + ":" + g.value(depth-1) }) + "}"
	case depth > 0 && n == 2:
		return "[" + g.some(3, func() string { return g.value(depth - 1) }) + "]"
	}
	return g.pick(g.number(), g.number(), g.name(), "null", "true")
}

// keywordForms has the keywords of all drafts. S stands for a subschema, K for a name, N for a number and V for any value.
var keywordForms = strings.Fields(`"type":"integer" "type":["integer","object"] "type":"array" "type":"object" "const":V "enum":[V,"x"]
	"minimum":N "maximum":N "exclusiveMinimum":N "exclusiveMaximum":N "maxLength":0 "$ref":"#" "$ref":"#/definitions/d" "$dynamicRef":"#"
	"not":S "allOf":[S,S] "anyOf":[S,S] "oneOf":[S,S] "if":S,"then":S,"else":S "properties":{K:S} "properties":{K:S,K:S} "required":[K]
	"patternProperties":{K:S} "additionalProperties":S "unevaluatedProperties":S "propertyNames":S "minProperties":2 "maxProperties":1
	"dependencies":{K:S} "dependencies":{K:[K]} "dependentRequired":{K:[K]} "dependentSchemas":{K:S} "items":S "items":[S],"additionalItems":S
	"items":[true],"additionalItems":false "prefixItems":[S] "unevaluatedItems":S "contains":S "minItems":2 "maxItems":1 "uniqueItems":true`)

func (g generator) keywords(depth int) string {
	var text strings.Builder
	form := g.pick(keywordForms...) + g.pick("", ","+g.pick(keywordForms...))
	for i, c := range form {
		switch isPlaceholder := strings.Count(form[:i], `"`)%2 == 0; {
		case isPlaceholder && c == 'S' && (depth == 0 || g.IntN(6) == 0):
			text.WriteString(g.pick("true", "false", `{"type":"integer"}`, `{"minimum":1}`))
		case isPlaceholder && c == 'S':
			text.WriteString("{" + g.keywords(depth-1) + "}")
		case isPlaceholder && c == 'K':
			text.WriteString(g.name())
		case isPlaceholder && c == 'N':
			text.WriteString(g.number())
		case isPlaceholder && c == 'V':
			text.WriteString(g.value(1))
		default:
			text.WriteRune(c)
		}
	}
	return text.String()
}

func TestVerdictsEqualThoseForTheWholePayload(t *testing.T) {
	g, verdicts := generator{rand.New(rand.NewPCG(1, 2))}, map[bool]int{}
	decode := func(text string) any {
		v, err := jsonschema.UnmarshalJSON(strings.NewReader(text))
		testkit.Must(t, err)
		return v
	}
	for range 2000 {
		draft := g.pick("", `"$schema":"http://json-schema.org/draft-07/schema#",`, `"$schema":"https://json-schema.org/draft/2019-09/schema",`)
		source := fmt.Sprintf(`{%s"definitions":{"d":{%s}},%s}`, draft, g.keywords(1), g.keywords(2))
		s, err := ParseJSON(source)
		if err != nil { // a keyword does not fit the draft
			continue
		}
		compiler := jsonschema.NewCompiler()
		testkit.Must(t, compiler.AddResource(base+"schema", decode(source)))
		plain, err := compiler.Compile(base + "schema")
		if err != nil { // it also checks unused definitions
			continue
		}
		unviewed := &JSON{document: s.document, view: whole}
		for range 30 {
			payload := g.value(3)
			_, got := s.Decode(rulesql.StringValue(payload), "", func(int) {})
			want := plain.Validate(decode(payload))
			if verdicts[want == nil]++; (got == nil) != (want == nil) {
				t.Fatalf("schema %s\npayload %s\ngot %v, want %v", source, payload, got, want)
			}
			// The library sees only the last value of a repeated field.
			got, want = rulesql.Validate(s, []byte(payload), "", false), rulesql.Validate(unviewed, []byte(payload), "", false)
			if (got == nil) != (want == nil) {
				t.Fatalf("schema %s\npayload %s\nthe validation got %v, want %v", source, payload, got, want)
			}
		}
	}
	if min(verdicts[true], verdicts[false]) < 10_000 {
		t.Errorf("the verdicts are too one-sided: %v", verdicts)
	}
}

func TestUnobservedValuesAreNotDecoded(t *testing.T) {
	s, err := ParseJSON(`{"required":["rows"],"properties":{"n":{"type":"integer","maximum":9}}}`)
	testkit.Must(t, err)
	rows := json.RawMessage(`[` + strings.Repeat(`{"v":1.5},`, 1000) + `{}]`)
	payload := fmt.Appendf(nil, `{"n":1,"rows":%s,"more":%[1]s}`, rows)
	if n := testing.AllocsPerRun(10, func() { testkit.Must(t, rulesql.Validate(s, payload, "", false)) }); n > 50 {
		t.Errorf("got %v allocations, want at most 50", n)
	}
	wantError(t, "a fraction", rulesql.Validate(s, []byte(`{"n":1.5,"rows":0}`), "", false), "at '/n': got number, want integer")
}

package hocon

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
)

func include(name string, _ bool) (string, error) {
	if text, found := map[string]string{"more": "b = 2", "self": `include "self"`}[name]; found {
		return text, nil
	}
	return "", errors.New("no such file")
}

var samples = map[string]string{
	`a.b = 1, a { c: "x" } a.b = 2`:                      `{"a":{"b":"2","c":"x"}}`,
	"{ \"a.b\" = [1, 2\n3, {c = d}\n{e = null},] }":      `{"a.b":["1","2","3",{"c":"d"},{"e":null}]}`,
	"a = b # c\n// d\ne = \"f # g\" h = 1MB\r\n":         `{"a":"b","e":"f # g","h":"1MB"}`,
	`a = "\"\\\n\u00e9\ud83d\ude00\d"`:                   `{"a":"\"\\\né😀\\d"}`,
	"a = \"\"\"x \"y\" \\n\nz\"\"\"":                     `{"a":"x \"y\" \\n\nz"}`,
	"a = \"\"\"~\n    x\n\n      y\n  ~\"\"\"":           `{"a":"x\n\n  y\n"}`,
	"a = \"\"\"~\n  x\n  y~\"\"\"":                       `{"a":"x\ny"}`,
	`a = [{b = 1}, {b = 2}], a.2.b = 3`:                  `{"a":[{"b":"1"},{"b":"3"}]}`,
	`a = [1], a = [2], b = {c = 1}, b = 2`:               `{"a":["2"],"b":"2"}`,
	`a {b = 1}, c = ${a} {d = 2}, e = ${a.b}"/x"`:        `{"a":{"b":"1"},"c":{"b":"1","d":"2"},"e":"1/x"}`,
	"a = 1\na = ${?NONE}\np = \"${EMQX_ETC_DIR}/x\"":     `{"a":"1","p":"${EMQX_ETC_DIR}/x"}`,
	"a { include \"more\" }\ninclude required(\"more\")": `{"a":{"b":"2"},"b":"2"}`,
	"\ufeff": `{}`,
}

func TestParse(t *testing.T) {
	for text, want := range samples {
		root := Object{}
		err := Parse(root, text, include)
		if got, _ := json.Marshal(root); err != nil || string(got) != want {
			t.Errorf("%s: got %s, %v, want %s", text, got, err, want)
		}
	}
}

func TestErrors(t *testing.T) {
	for text, want := range map[string]string{
		"a = 1\nb = \"hush":                     "line 2: a string is not closed",
		"a = \"\"\"hush":                        `""" is not closed`,
		"a {\nb = hush\n":                       "closing brace",
		"a = [hush":                             "expected a value",
		"bind = 0.0.0.0:1883":                   "in quotes",
		"a = 1\nhush\n":                         "line 2: expected a key",
		"a = ${b}":                              "not defined",
		"a = [1], a.2 = hush":                   "does not have",
		`include "gone"`:                        "no such file",
		`include "self"`:                        "nested",
		"a = " + strings.Repeat("[", 1_000_000): "nested",
		"a = hush\n" + strings.Repeat("a = ${a}${a}\n", 64): "too large",
	} {
		if err := Parse(Object{}, text, include); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hush") {
			t.Errorf("%.40s: got %.200v, want %s", text, err, want)
		}
	}
}

// FuzzParse checks that what parses can be written as JSON, and that this JSON parses to the same value.
func FuzzParse(f *testing.F) {
	for text := range samples {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		first, second := Object{}, Object{}
		if err := Set(Object{}, []string{"a", "1"}, text); err != nil {
			t.Errorf("a variable with this value fails: %v", err)
		}
		if Parse(first, strings.ToValidUTF8(text, ""), include) != nil {
			return
		}
		want, _ := json.Marshal(first)
		err := Parse(second, string(want), nil)
		if got, _ := json.Marshal(second); !errors.Is(err, errTooDeep) && (err != nil || string(got) != string(want)) {
			t.Errorf("got %s, %v, want %s", got, err, want)
		}
	})
}

func TestSet(t *testing.T) {
	for variable, want := range map[string]string{
		"a.b=p@ss#1 x": "map[a:map[b:p@ss#1 x c:1] l:[map[x:1]]]", "a.b=word#comment": "map[a:map[b:word c:1] l:[map[x:1]]]",
		`a={b="2"}`: "map[a:map[b:2 c:1] l:[map[x:1]]]", "a=[x, y]": "map[a:[x y] l:[map[x:1]]]", `a="open`: `map[a:"open l:[map[x:1]]]`,
		"l.1.y=2": "map[a:map[c:1] l:[map[x:1 y:2]]]", "l.2.y=2": "map[a:map[c:1] l:[map[x:1] map[y:2]]]", "l.3.y=2": errNoElement.Error(),
	} {
		root := Object{"a": Object{"c": "1"}, "l": []any{Object{"x": "1"}}}
		path, text, _ := strings.Cut(variable, "=")
		err := Set(root, strings.Split(path, "."), text)
		if got := fmt.Sprint(root); err == nil && got != want || err != nil && err.Error() != want {
			t.Errorf("%s: got %s, %v, want %s", variable, got, err, want)
		}
	}
}

package rulesql

import (
	"fmt"
	"math"
	"testing"
)

func TestNumberField(t *testing.T) {
	for _, c := range []struct{ path, payload, want string }{
		{"", "21.5\r\n", "21.5"},
		{"", "\ufeff7", "7"},
		{"", "+05", "5"},
		{"", "NaN", "none"},
		{"", "", "none"},
		{"", `{"t":1}`, "none"},
		{"t", "1", "none"},
		{"t", `{"t":-1e3}`, "-1000"},
		{"t", `{"t":" 2.5 "}`, "2.5"},
		{"t", `{"t":"1e999"}`, "none"},
		{"t", `{"t":true}`, "1"},
		{"t", `{"t":false}`, "0"},
		{"t", `{"t":null}`, "none"},
		{"t", `{"t":1`, "none"},
		{"a-b.温度", `{"a-b":{"温度":3}}`, "3"},
		{`"a.b"."c\""`, `{"a.b":{"c\"":4}}`, "4"},
		{"v[2].x", `{"v":[0,{"x":5}]}`, "5"},
		{"[1][1]", `[[6]]`, "6"},
		{"v[3]", `{"v":[1]}`, "none"},
		{"v[0]", "", "invalid"},
		{"v[", "", "invalid"},
		{"v[1]x", "", "invalid"},
		{".a", "", "invalid"},
		{"a.", "", "invalid"},
		{"a..b", "", "invalid"},
		{`"a`, "", "invalid"},
	} {
		got := "invalid"
		if f, err := ParseNumberField(c.path); err == nil {
			f.Read([]byte(`{"t":99,"v":[9,9,9]}`)) // must leave nothing behind
			got = "none"
			if v, ok := f.Read([]byte(c.payload)); ok {
				got = fmt.Sprint(v)
			}
		}
		if got != c.want {
			t.Errorf("%q in %q: got %s, want %s", c.path, c.payload, got, c.want)
		}
	}
}

func FuzzNumberField(f *testing.F) {
	f.Add(`a."b"[1]`, []byte(`{"a":{"b":[1e999]}}`))
	f.Fuzz(func(t *testing.T, path string, payload []byte) {
		if field, err := ParseNumberField(path); err == nil {
			if v, ok := field.Read(payload); ok && (math.IsNaN(v) || math.IsInf(v, 0)) {
				t.Errorf("got %v, which JSON cannot express", v)
			}
		}
	})
}

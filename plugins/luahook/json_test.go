package luahook

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"unicode/utf8"

	lua "github.com/yuin/gopher-lua"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

// jsonCaller returns a function that evaluates a Lua expression with the default limits. The expression can use the
// module json and the argument text.
func jsonCaller(t testing.TB, expression string) func(text string) (string, error) {
	r := start(t, files{"a.lua": "local json = require 'json' function f(text) return " + expression + " end " + appending("")})
	return func(text string) (string, error) {
		results, err := r.loaded["a.lua"].program.Call("f", []lua.LValue{lua.LString(text)}, nil)
		if err != nil {
			return "", err
		}
		return results[0].String(), nil
	}
}

func TestJSONReshapesMessages(t *testing.T) {
	r := start(t, files{"a.lua": publishing(`
		local json = require "json"
		local ok, reading = pcall(json.decode, payload)
		if not ok then return false end
		return topic, json.encode({celsius = reading.t / 10, tags = reading.tags}), qos, retain`)})
	c := r.Connect(plugintest.Anonymous("c"))
	c.Subscribe("t")
	equal(t, c.Publish("t", strings.Repeat("[", 1000), false), packet.NoMatchingSubscribers)
	c.Publish("t", `{"t": 215, "tags": []}`, false)
	c.Want("t", `{"celsius":21.5,"tags":[]}`)
}

func TestOwnJSONModuleTakesPrecedence(t *testing.T) {
	for _, name := range []string{"json.lua", "lib/json.lua"} {
		start(t, files{name: "return 'mine'", "a.lua": publishing("return topic, require 'json', qos, retain")}).wantPayload("mine")
	}
	r := start(t, files{"lib/json.lua": "x = = 1"})
	r.save("a.lua", "require 'json' "+appending(""))
	r.refused(r.Load("a"), "json.lua:1: syntax error")
}

func TestJSONEncode(t *testing.T) {
	eval := jsonCaller(t, "json.encode(load('local json = ... return ' .. text)(json))")
	for _, c := range [][2]string{
		{"nil", "null"},
		{"{b = {}, a = json.array(), c = {1, json.null, false}}", `{"a":[],"b":{},"c":[1,null,false]}`},
		{"{1798160979123, 0.1 + 0.2, 1e300}", "[1798160979123,0.30000000000000004,1e+300]"},
		{`'\0"é'`, `"\u0000\"é"`},
		{"0/0", "cannot encode NaN or infinity"},
		{"{print}", "cannot encode a function"},
		{"{1, nil, 3}", "neither all strings nor 1 to n"},
		{"{1, a = 2}", "neither all strings nor 1 to n"},
		{`'\255'`, "invalid UTF-8"},
		{`'\237\160\128'`, "invalid UTF-8"},
		{"(function() local t = {} t.t = t return t end)()", "contains itself"},
	} {
		if got, err := eval(c[0]); got != c[1] && (err == nil || !strings.Contains(err.Error(), c[1])) {
			t.Errorf("%s: got %q, %v, want %q", c[0], got, err, c[1])
		}
	}
}

func TestUnchangedNumbersKeepTheirText(t *testing.T) {
	const text = `{"id":1799170000123456789,"list":[9007199254740993,9007199254740992,1E2],"t":20.0}`
	for change, want := range map[string]string{
		"":                        text,
		"v.t = v.t + 1":           strings.Replace(text, "20.0", "21", 1),
		"v.list, v.t = nil":       `{"id":1799170000123456789}`,
		"table.remove(v.list, 1)": strings.Replace(text, "9007199254740993,9007199254740992,1E2", "9007199254740992,100", 1),
	} {
		got, err := jsonCaller(t, "(function() local v = json.decode(text); "+change+" return json.encode(v) end)()")(text)
		if got != want || err != nil {
			t.Errorf("%s: got %s, %v, want %s", change, got, err, want)
		}
	}
}

func TestJSONLimits(t *testing.T) {
	roundTrip := jsonCaller(t, "select(2, pcall(function() return json.encode(json.decode(text)) end))")
	nested := func(depth int) string { return strings.Repeat(`[`, depth) + strings.Repeat(`]`, depth) }
	readings := func(size int) string {
		const one = `{"id":"pump-0042","ok":true,"t":21.5}`
		return "[" + strings.Repeat(one+",", size/(len(one)+1)) + one + "]"
	}
	for _, c := range [][2]string{
		{nested(64), nested(64)},
		{nested(65), "invalid JSON at byte 65: nested more than 64 levels deep"},
		{readings(16 << 10), readings(16 << 10)},
		{readings(1 << 20), "lua_hook.max_instructions"},
		{"\ufeff1", "1"},
	} {
		if got, err := roundTrip(c[0]); !strings.Contains(fmt.Sprint(got, err), c[1]) {
			t.Errorf("%.40s (%d bytes): got %.80q, %v, want %.80q", c[0], len(c[0]), got, err, c[1])
		}
	}
}

// FuzzJSON compares the module with encoding/json.
func FuzzJSON(f *testing.F) {
	for _, seed := range []string{
		` { "a" : [ 1 , -0.5e-3, 2E+2, 9007199254740991, 5e-324, true, false, null, {}, [] ], "": "x", "a": 0 } `,
		`"\"\\\/\b\f\n\r\t\u0000\u00e9\u20ac\ud83d\ude00\ud83d \ude00é€😀"`,
		"", " ", "01", "1.", "-", "+1", ".5", "1e", "1e999", "0x10", "nul", "truex", "1 2", "\v1", "[1,]", "[1 2]", "[", `{"a":1,}`,
		`{a:1}`, `{"a"}`, `{"a":1`, `"a`, "\"\n\"", `"\x"`, `"\u12"`, `"\`,
	} {
		f.Add(seed)
	}
	roundTrip := jsonCaller(f, "json.encode(json.decode(text))")
	f.Fuzz(func(t *testing.T, text string) {
		if len(text) > 4096 || !utf8.ValidString(text) || strings.HasPrefix(text, "\ufeff") || strings.Count(text, "[")+strings.Count(text, "{") > 64 {
			return // the module differs on purpose
		}
		var got, want any
		wantErr := json.Unmarshal([]byte(text), &want)
		out, err := roundTrip(text)
		if wantErr != nil {
			if err == nil || !strings.Contains(err.Error(), "invalid JSON at byte") {
				t.Fatalf("%q: got %q, %v, want an error like %v", text, out, err, wantErr)
			}
			return
		}
		if err != nil || json.Unmarshal([]byte(out), &got) != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("%q: got %q, %v", text, out, err)
		}
	})
}

package impl

import (
	"bytes"
	"encoding/json"
	"io"
	"maps"
	"net/url"
	"reflect"
	"slices"
	"testing"

	"github.com/tidwall/gjson"

	"github.com/lacewing-mqtt/lacewing/openapi"
)

// FuzzFindOperation sends any path through the search and the rewrite: what
// comes out must mean the same operation with the same values, for the
// generated router too, which sees decoded values in single segments.
func FuzzFindOperation(f *testing.F) {
	doc2, err := openapi.V2.Load()
	if err != nil {
		f.Fatal(err)
	}
	doc3, err := openapi.V3Items.Load()
	if err != nil {
		f.Fatal(err)
	}
	versions := []*operations{newOperations(doc2, "/api/v2", widePaths), newOperations(doc3, "/api/v3", collapsedPaths)}
	for _, seed := range []string{
		"clients/a", "routes//a/+/%23", "connections/a/acl/b/acl/c", "nodes/n/clients/%2F", "node//sessions/", "%", "%2525", "{topic}",
		"nodes/plugins/plugins/x", "banned/%7Bnode%7D", "connections/%00/acl/%ff", "////", "users/.././x", "nodes/n%2Fm/metrics",
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, tail string) {
		u, err := url.ParseRequestURI("/" + tail)
		if err != nil {
			return
		}
		for _, ops := range versions {
			for method := range ops.byMethod {
				m, ok := ops.find(method, ops.prefix+u.EscapedPath())
				if !ok {
					continue
				}
				path, raw := ops.rewritten(m)
				if again := (&url.URL{Path: path, RawPath: raw}).EscapedPath(); again != raw {
					t.Fatalf("%s %q: %q is not the escaped form of %q", method, tail, raw, path)
				}
				again, ok := ops.find(method, raw)
				if !ok || again.op != m.op || !maps.Equal(again.params, m.params) {
					t.Fatalf("%s %q: rewritten to %q, which is %v %q, not %s %q", method, tail, raw, ok, again.params, m.op.id, m.params)
				}
			}
		}
	})
}

// FuzzConform checks that any valid body of v4 or v5 is still valid JSON after its conversion.
func FuzzConform(f *testing.F) {
	for _, seed := range []string{`{"qos":"1","retain":"true","properties":{"x":null}}`, `[{"topic":"","qos":"\""}]`, `"[1]"`, `{"qos":"{}"}`, `[null]`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		if !json.Valid(body) {
			return
		}
		for _, op := range slices.Concat(operationsV4().byMethod["POST"], operationsV5().byMethod["POST"]) {
			if op.body == nil {
				continue
			}
			out, _ := io.ReadAll(&jsonBody{value: new(conformer).conform(gjson.ParseBytes(body), op.body)})
			if !json.Valid(out) {
				t.Fatalf("%s: %s became %s", op.id, body, out)
			}
		}
	})
}

// FuzzDecodeJSON compares decodeJSON with encoding/json.
func FuzzDecodeJSON(f *testing.F) {
	for _, seed := range []string{
		` {"a" : [1.0, -2e3 , true,false,null,{ },[ ]], "a\n": "\ud83d\u0041\ud83d\ude00", "": "\"\\", "b": 1, "b": "\/"} `,
		`[[[[[[[[[[{"a":[1]}]]]]]]]]]]`, ` 12 `, `"x" `, "\"\xff\xfe\"", `null`,
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		var want any
		decoder := json.NewDecoder(bytes.NewReader(text))
		if decoder.UseNumber(); !json.Valid(text) || decoder.Decode(&want) != nil {
			return
		}
		if got := decodeJSON(text); !reflect.DeepEqual(got, want) {
			t.Fatalf("%q: got %#v, want %#v", text, got, want)
		}
	})
}

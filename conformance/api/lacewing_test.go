package api

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/openapi"
)

func TestExcerpt(t *testing.T) {
	const example = `{"items": [{"name": "a", "at": "2026-12-26T08:00:00Z", "bytes": 1}], "missing": []}`
	for _, c := range []struct {
		name, old, new string
		differs        bool
	}{
		{"further field", `"name"`, `"zone": "", "name"`, false},
		{"further row", `[{`, `[{"name": "b"}, {`, false},
		{"other time", "2026", "2027", false},
		{"value that varies", `1}`, `2}`, false},
		{"other type of a value that varies", `1}`, `"1"}`, true},
		{"no time", "T08", " 08", true},
		{"other value", `"a"`, `"b"`, true},
		{"missing field", `"name": "a",`, "", true},
		{"missing row", `"items"`, `"items": [], "other"`, true},
		{"row in an empty list", `[]`, `["n2"]`, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			var want, got any
			testkit.Must(t, json.Unmarshal([]byte(example), &want))
			testkit.Must(t, json.Unmarshal([]byte(strings.Replace(example, c.old, c.new, 1)), &got))
			if diffs := (&comparison{varies: []string{"bytes"}}).excerpt(nil, want, got); (len(diffs) > 0) != c.differs {
				t.Errorf("got %v, want differences: %t", diffs, c.differs)
			}
		})
	}
}

func TestReplayRefusesAServerWithData(t *testing.T) {
	target := startNode(t, Needs{Document: openapi.Lacewing})
	second := *target
	testkit.Must(t, target.Prepare(t.Context()))
	_, err := target.data(t.Context(), call{method: http.MethodPost, path: lacewingPrefix + "tenants", body: object("name", "acme")})
	testkit.Must(t, err)
	second.App, second.Secret = target.App, target.Secret
	if err := second.Prepare(t.Context()); err == nil || !strings.Contains(err.Error(), "GET /tenants") {
		t.Errorf("got %v, want a refusal that names the tenants", err)
	}
	testkit.Must(t, second.Close(t.Context()))
}

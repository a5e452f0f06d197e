package impl

import (
	"encoding/json"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
)

func TestMeantName(t *testing.T) {
	known := []string{"client_ids", "description", "enabled", "ids", "name", "q", "qos", "sql"}
	for name, want := range map[string]string{
		"ClientIDs": "client_ids", "client-id": "client_ids", "client_ids[]": "client_ids", "descripton": "description", "dsecripton": "description",
		"desc": "description", "disabled": "enabled", "rawsql": "sql", "nmae": "name", "qso": "qos", "QoS": "qos", "Q": "q",
		"x": "", "ssl": "", "time": "", "comment": "", "labels": "", "": "",
	} {
		if got := meantName(name, known); got != want {
			t.Errorf("%q: got %q, want %q", name, got, want)
		}
	}
}

// Each name of each change is rejected in capitals and with a typing error.
func TestEveryNameOfAChangeIsChecked(t *testing.T) {
	checked := 0
	check := func(op *operation, name string, send func(wrong string) (query, body string)) {
		for _, wrong := range []string{strings.ToUpper(name), name[:1] + name} {
			query, body := send(wrong)
			if err := checkNames(op, httptest.NewRecorder(), query, parseBody(body)); len(name) > 2 && (err == nil || !strings.Contains(err.Error(), "mean '"+name+"'?")) {
				t.Errorf("%s: got %v for %s, want %s to be suggested", op.id, err, wrong, name)
			}
			checked++
		}
	}
	var checkFields func(op *operation, s *openapi3.Schema, before, after string)
	checkFields = func(op *operation, s *openapi3.Schema, before, after string) {
		if s.Items != nil {
			checkFields(op, s.Items.Value, before+"[", "]"+after)
		}
		for name, field := range s.Properties {
			check(op, name, func(wrong string) (string, string) { return "", before + `{"` + wrong + `": 1}` + after })
			checkFields(op, field.Value, before+`{"`+name+`":`, "}"+after)
		}
	}
	for _, ops := range operationsLacewing().byMethod {
		for _, op := range ops {
			if op.safe {
				continue
			}
			for name := range op.query {
				check(op, name, func(wrong string) (string, string) { return wrong + "=1", "" })
			}
			if op.body != nil {
				checkFields(op, op.body, "", "")
			}
		}
	}
	if checked < 200 {
		t.Errorf("only %d names were checked", checked)
	}
}

// parseBody returns nil for text that is not JSON.
func parseBody(text string) (value any) {
	_ = json.Unmarshal([]byte(text), &value)
	return value
}

func FuzzNamesAndETags(f *testing.F) {
	f.Add("a=1&enable", `{"actions": [{"typ": 1}, null], "sql": {}}`, `W/"a", *,,"`)
	m, _ := operationsLacewing().find("PUT", "/api/lacewing/v1/rules/r")
	f.Fuzz(func(t *testing.T, query, body, etags string) {
		w := httptest.NewRecorder()
		_ = checkNames(m.op, w, query, parseBody(body)) // it may reject anything
		warnings := w.Header()["Warning"]
		if len(warnings) > maxWarnings+1 || strings.ContainsFunc(strings.Join(warnings, ""), func(r rune) bool { return r < ' ' || r > '~' }) {
			t.Errorf("got the warnings %q", warnings)
		}
		if strings.TrimSpace(strings.ReplaceAll(etags, ",", "")) != "" && len(parseETags(etags)) == 0 {
			t.Errorf("%q has no ETag", etags)
		}
	})
}

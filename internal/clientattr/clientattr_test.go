package clientattr

import (
	"maps"
	"strings"
	"testing"
)

func device() *Client {
	return &Client{ClientID: "north--Pump-7", Username: "ann@acme.example", UserProperty: func(name string) (string, bool) { return "m1", name == "model" }}
}

// The results follow emqx_variform.erl and emqx_variform_bif.erl of EMQX 5.8.9. An empty one means no attribute.
var results = map[string]string{
	`clientid`:                                           "north--Pump-7",
	`nth(1, tokens(clientid, '-'))`:                      "north",
	`nth(2,tokens(clientid,"-"))`:                        "Pump",
	`nth(3, tokens(username, '@.'))`:                     "example",
	`nth(2, split(clientid, '--'))`:                      "Pump-7",
	`nth(9, tokens(clientid, '-'))`:                      "",
	`nth(0, tokens(clientid, '-'))`:                      "",
	`nth(1, clientid)`:                                   "",
	`tokens(clientid, '-')`:                              "",
	`concat([user_property.model, '; ', 1])`:             "m1; 1",
	`concat('x', user_property.none)`:                    "",
	`concat('x', cn)`:                                    "",
	`concat('x', nth(9, tokens(clientid, '-')))`:         "x",
	`coalesce(cn, user_property.none, 'none')`:           "none",
	`coalesce([dn, username])`:                           "ann@acme.example",
	`coalesce(regex_extract(username, '(x?)@(\w+)'))`:    "acme",
	`iif(str_eq(username, 'root'), 'admin', 'user')`:     "user",
	`iif(regex_match(clientid, '^north'), 'n', cn)`:      "n",
	`iif(cn, 'a', 'b')`:                                  "b",
	`str_neq(clientid, username)`:                        "true",
	`upper(substr(clientid, 7, 4))`:                      "PUMP",
	`lower(substr(clientid, 7))`:                         "pump-7",
	`substr(clientid, 70, 4)`:                            "",
	`substr(clientid, -1)`:                               "",
	`replace(rm_prefix(clientid, 'north-'), '-', '')`:    "Pump7",
	`regex_replace(username, '@(\w+).*', '$\1[&]\&')`:    "ann$acme[@acme.example]&",
	`join_to_string('.', tokens(trim(' a b c '), ' b'))`: "a.c",
}

func TestExpressions(t *testing.T) {
	for expression, want := range results {
		all, err := Parse("a = " + expression + ";")
		if err != nil {
			t.Fatalf("%s: %v", expression, err)
		}
		if got, isSet := all.Evaluate(device())["a"]; got != want || isSet != (want != "") {
			t.Errorf("%s: got %q, want %q", expression, got, want)
		}
	}
}

func TestOnlyNames(t *testing.T) {
	all, err := Parse("a = coalesce(cn, 'guest'); b = username; b = substr(username, 99)")
	if got := all.Evaluate(&Client{Username: "ann", OnlyNames: true}); err != nil || len(got) != 1 || got["b"] != "ann" {
		t.Errorf("got %v and %v, want only b", got, err)
	}
}

func TestInvalidDefinitions(t *testing.T) {
	for text, want := range map[string]string{
		`a = getenv('HOME')`:                    "unknown function getenv",
		`a = password`:                          "unknown variable password",
		`a = tokens(clientid)`:                  "with 1 arguments",
		`a = iif(clientid)`:                     "with 1 arguments",
		`a = replace(clientid, 'a', username)`:  "must be a quoted string",
		`a = regex_match(clientid, '(?<=a)b(')`: "error parsing regexp",
		`a = lower(clientid`:                    "incomplete",
		`a = concat('a)`:                        "closing quote",
		`a = clientid username`:                 "unexpected text",
		`clientid`:                              "NAME = EXPRESSION",
	} {
		if _, err := Parse(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", text, err, want)
		}
	}
}

func FuzzParse(f *testing.F) {
	for expression := range results {
		f.Add("a = " + expression)
	}
	f.Fuzz(func(t *testing.T, text string) {
		all, _ := Parse(text)
		for name, value := range all.Evaluate(device()) {
			if name == "" || value == "" {
				t.Errorf("got the attribute %q with the value %q", name, value)
			}
		}
	})
}

func TestAlternativeNames(t *testing.T) {
	all, err := Parse(`device = nth(1, regex_extract(san_uri, '^spiffe://example\.org/device/([^/]+)$')); host = concat('host-', san_dns)`)
	if err != nil {
		t.Fatal(err)
	}
	for uri, want := range map[string]map[string]string{
		"spiffe://example.org/device/pump1": {"device": "pump1"}, "spiffe://example.com/device/pump1": {}, "spiffe://example.org/device/a/b": {}, "": {},
	} {
		c := device()
		c.HasCertificate, c.CommonName, c.AltNames.URI = true, "pump1", uri
		if got := all.Evaluate(c); !maps.Equal(got, want) {
			t.Errorf("%q: got %v, want %v", uri, got, want)
		}
	}
}

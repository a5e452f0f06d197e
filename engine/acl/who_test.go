package acl

import (
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
)

func TestAttributeSelector(t *testing.T) {
	c := &engine.ClientInfo{Attributes: engine.NewAttributes(map[string]string{"role": "admin"})}
	for selector, want := range map[string]engine.Verdict{
		`{client_attr, "role", "admin"}`:                    engine.Allow,
		`{client_attr, "role", "adm"}`:                      engine.Ignore,
		`{'and', [all, {client_attr, "role", {re, "^a"}}]}`: engine.Allow,
		`{'or', [{client_attr, "site", ""}]}`:               engine.Ignore,
		`{client_attr, "site", {re, ""}}`:                   engine.Ignore,
	} {
		rules, err := Parse("", strings.NewReader("{allow, "+selector+`, publish, ["t"]}.`))
		if err != nil {
			t.Fatal(err)
		}
		if got := rules.Authorize(c, engine.ActionPublish, "t"); got != want {
			t.Errorf("%s: got %v, want %v", selector, got, want)
		}
	}
}

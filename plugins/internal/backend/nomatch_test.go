package backend

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestNomatch(t *testing.T) {
	for n, want := range map[string][2]engine.Verdict{ // of a client with rules, and of one without
		"ignore": {engine.Ignore, engine.Ignore}, "deny": {engine.Deny, engine.Ignore},
		"deny_all": {engine.Deny, engine.Deny}, "allow": {engine.Allow, engine.Allow},
	} {
		for i, known := range []bool{true, false} {
			var rules acl.Rules
			if known {
				if err := rules.Add(acl.Rule{Deny: n == "allow", Publish: true, Topic: "own"}); err != nil {
					t.Fatal(err)
				}
			}
			got := engine.Ignore
			a := Nomatch{Policy: n}.Close(&rules, known)
			if a != nil {
				got = a.Authorize(&engine.ClientInfo{}, engine.ActionPublish, "other")
			}
			if got != want[i] {
				t.Errorf("%s, rules %t: got %v, want %v", n, known, got, want[i])
			}
			if known && (a.Authorize(&engine.ClientInfo{}, engine.ActionPublish, "own") == engine.Deny) != (n == "allow") {
				t.Errorf("%s: the client's own rule does not hold", n)
			}
		}
	}
}

func TestWhichPoliciesLetAllowRowsConfine(t *testing.T) {
	for _, c := range []struct {
		policy         string
		isDenial, want bool
	}{{autoNomatch, false, true}, {autoNomatch, true, false}, {perClientNomatch, false, true}, {perClientNomatch, true, false}, {"ignore", false, false}} {
		var rules acl.Rules
		if err := rules.Add(acl.Rule{Deny: c.isDenial, Publish: true, Topic: "own"}); err != nil {
			t.Fatal(err)
		}
		if got := (Nomatch{Policy: c.policy}).Close(&rules, true).(engine.AllowList).Confines(&engine.ClientInfo{}); got != c.want {
			t.Errorf("%s, with a denial %t: got %t, want %t", c.policy, c.isDenial, got, c.want)
		}
	}
}

func TestQueryConfinesClientsWithoutRows(t *testing.T) {
	keys := []config.Key{{Name: "auth.x.acl_query", Type: config.String, Default: "sample", Plugin: "auth_x", Doc: "A key."}, NomatchKey("auth_x", "auth.x.acl_nomatch", "ignore")}
	table, err := config.NewTable(config.Core(), keys)
	testkit.Must(t, err)
	for settings, want := range map[string]bool{
		"":                   true,
		"auth.x.acl_query=":  false,
		"auth.x.acl_query=q": true,
		"auth.x.acl_query=q auth.x.acl_nomatch=auto":       true,
		"auth.x.acl_query=q auth.x.acl_nomatch=ignore":     false,
		"auth.x.acl_query=q auth.x.acl_nomatch=deny":       false,
		"auth.x.acl_query=q auth.x.acl_nomatch=per_client": false,
	} {
		cfg, err := config.Load(table, config.LoadOptions{Set: strings.Fields(settings)})
		testkit.Must(t, err)
		list, _ := ReadNomatch(cfg, "auth.x").Close(new(acl.Rules), false).(engine.AllowList)
		if got := list != nil && list.Confines(&engine.ClientInfo{}); got != want {
			t.Errorf("%q: got %t, want %t", settings, got, want)
		}
	}
	file := testkit.WriteFile(t, filepath.Join(t.TempDir(), "emqx.conf"), []byte("node.name = emqx@127.0.0.1\n"))
	cfg, err := config.Load(table, config.LoadOptions{File: file, Set: []string{"auth.x.acl_query=q"}})
	if testkit.Must(t, err); ReadNomatch(cfg, "auth.x").Close(new(acl.Rules), false) != nil {
		t.Error("a node with EMQ's file confines a client without rows")
	}
}

package backend

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
)

func TestNomatch(t *testing.T) {
	for n, want := range map[Nomatch][2]engine.Verdict{ // of a client with rules, and of one without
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
			a := n.Close(&rules, known)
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

func TestOnlyAutoLetsAllowRowsConfine(t *testing.T) {
	for _, c := range []struct {
		policy         Nomatch
		isDenial, want bool
	}{{autoNomatch, false, true}, {autoNomatch, true, false}, {"ignore", false, false}} {
		var rules acl.Rules
		if err := rules.Add(acl.Rule{Deny: c.isDenial, Publish: true, Topic: "own"}); err != nil {
			t.Fatal(err)
		}
		if got := c.policy.Close(&rules, true).(engine.AllowList).Confines(&engine.ClientInfo{}); got != c.want {
			t.Errorf("%s, with a denial %t: got %t, want %t", c.policy, c.isDenial, got, c.want)
		}
	}
}

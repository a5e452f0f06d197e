package acl

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestRulesThatNeverMatch(t *testing.T) {
	for text, want := range map[string]int{
		DefaultTextOfEMQ: 0,
		DefaultTextOfEMQ + `{allow, all, pubsub, ["devices/%u/#"]}. {deny, all}.`:       2,
		`{allow, all}. {deny, all, subscribe, ["$replay/#"]}.`:                          0,
		`{allow, all, pubsub, ["#"]}. {deny, all}.`:                                     0, // it denies $SYS
		`{allow, all, pubsub, ["#"]}. {deny, all, publish, ["a/%u"]}.`:                  1,
		`{allow, {user, "u"}, pubsub, ["a/#"]}. {deny, {user, "u"}, publish, ["a/b"]}.`: 1,
		`{allow, {user, "u"}, pubsub, ["a/#"]}. {deny, all, publish, ["a/b"]}.`:         0,
		`{allow, all, publish, ["a/#"]}. {deny, all, pubsub, ["a/b"]}.`:                 0,
		`{allow, all, pubsub, ["a/#"]}. {deny, all, pubsub, ["a/b", "c"]}.`:             0,
		`{deny, all, subscribe, ["$share/g/a"]}.`:                                       1,
		strings.Repeat("{deny, all}.\n", 100):                                           maxShadowWarnings,
	} {
		r, err := Parse("", strings.NewReader(text))
		testkit.Must(t, err)
		if got := r.Warnings(); len(got) != want {
			t.Errorf("%s: got %q, want %d warnings", text, got, want)
		}
	}
}

// TestShadowWarningsAreTrue tries all pairs of some rules, and checks that a rule with a warning decides no request.
func TestShadowWarningsAreTrue(t *testing.T) {
	names := []string{"#", "+", "+/#", "+/b", "a", "a/#", "a/+", "a/b", "a/b/#", "a/%u", "a/u", "%u/#", "/#", "/a", "$SYS/#", "$SYS/b", "$replay/+/a"}
	rules := []string{"{allow, all}.", "{deny, all}."}
	for _, name := range names {
		for _, form := range []string{"{allow, all, pubsub, [%q]}.", "{deny, all, pubsub, [%q]}.", "{allow, all, pubsub, [{eq, %q}]}.", "{deny, all, pubsub, [{overlap, %q}]}."} {
			rules = append(rules, fmt.Sprintf(form, name))
		}
	}
	client := &engine.ClientInfo{Username: "u", HasUsername: true}
	for _, first := range rules {
		for _, second := range rules {
			r, err := Parse("", strings.NewReader(first+" "+second))
			testkit.Must(t, err)
			if len(r.shadowWarnings()) == 0 {
				continue
			}
			for _, name := range names {
				if r.First(client, engine.ActionSubscribe, name) == 1 || r.First(client, engine.ActionReplay, name) == 1 {
					t.Errorf("%s has a warning after %s, but decides about %s", second, first, name)
				}
			}
		}
	}
}

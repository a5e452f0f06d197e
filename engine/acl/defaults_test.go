package acl

import (
	"strings"
	"testing"
)

func TestAllowRulesAndFinalRules(t *testing.T) {
	for text, want := range map[string][2]bool{
		DefaultText: {false, false},
		DefaultText + `{deny, all, publish, ["a"]}.`:  {false, false},
		DefaultText + `{allow, all, publish, ["a"]}.`: {true, false},
		DefaultTextOfEMQ:                    {true, true},
		`{deny, all}.`:                      {false, true},
		`{deny, all, publish, all}.`:        {false, false},
		`{deny, {user, "a"}, pubsub, all}.`: {false, false},
	} {
		r, err := Parse("", strings.NewReader(text))
		if err != nil {
			t.Fatal(err)
		}
		if got := [2]bool{r.HasAllowRule(), r.DecidesEverything()}; got != want {
			t.Errorf("%s: got %v, want %v", text, got, want)
		}
	}
}

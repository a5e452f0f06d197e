package ctl

import "testing"

func FuzzParseLists(f *testing.F) {
	for _, seed := range []string{"allow all a b", "deny  publish eq #", "allow", `[{"username":"u","rules":[]}]`, `[{"username":"u"}] x`} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if rules, err := parseListRules([]string{text}); err == nil && rules[0].Topic == "" {
			t.Errorf("%q is a rule without a topic", text)
		}
		lists, _, _ := parseListsFile([]byte(text))
		for _, l := range lists {
			if l.Username == "" {
				t.Errorf("%q has a list without a username", text)
			}
		}
	})
}

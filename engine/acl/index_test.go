package acl

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
)

func TestIndexKeepsFirstMatchOrder(t *testing.T) {
	rnd := rand.New(rand.NewPCG(31, 9))
	pick := func(of ...string) string { return of[rnd.IntN(len(of))] }
	name := func() string { return pick("ann", "ANN", "ánn", "bob", "Bob ", "eve", "x", "y", "") }
	var who func(depth int) string
	who = func(depth int) string {
		switch n := rnd.IntN(12); {
		case n < 4:
			return fmt.Sprintf(`{user, "%s"}`, name())
		case n < 7:
			return fmt.Sprintf(`{client, "%s"}`, name())
		case n < 11 && depth < 2:
			return fmt.Sprintf("{'%s', [%s, %s]}", pick("and", "or"), who(depth+1), who(depth+1))
		}
		return pick("all", `{ipaddr, "10.0.0.0/8"}`, `{ipaddr, "::1"}`)
	}
	matched := 0
	for range 100 {
		var text strings.Builder
		for range fewRules + 1 + rnd.IntN(60) {
			fmt.Fprintf(&text, "{%s, %s, %s, [%q]}.\n", pick("allow", "deny"), who(0), pick("publish", "subscribe", "pubsub"),
				pick("a", "b", "c", "d", "a/+", "b/#", "c/%u", "d/%c"))
		}
		indexed := mustParse(t, text.String())
		for range 5 {
			if err := indexed.Add(Rule{Deny: rnd.IntN(2) == 0, Fold: true, Username: name(), ClientID: name(), Publish: true}); err != nil {
				t.Fatal(err)
			}
		}
		walked := &Rules{rules: indexed.rules}
		for range 200 {
			c := who1(name(), name(), pick("10.0.0.1", "11.0.0.1", "::1"))
			c.FoldUsername, c.FoldClientID, c.HasUsername = rnd.IntN(2) == 0, rnd.IntN(2) == 0, rnd.IntN(8) != 0
			action, topic := engine.Action(1+rnd.IntN(2)), pick("a", "b", "c", "d")+pick("", "/ann", "/x")
			got, want := indexed.First(c, action, topic), walked.First(c, action, topic)
			if got != want {
				t.Fatalf("%+v, %v %s: got rule %d, want %d of\n%s", c, action, topic, got, want, &text)
			}
			if want >= 0 {
				matched++
			}
		}
	}
	if matched < 5000 {
		t.Errorf("%d decisions matched a rule: the test proves little", matched)
	}
}

// perClientForms are the ways to write one rule for each device.
var perClientForms = []struct{ name, rule string }{
	{"user", `{allow, {user, "dev%06[1]d"}, pubsub, ["dev/%06[1]d/#"]}.`},
	{"client", `{allow, {client, "dev%06[1]d"}, pubsub, ["dev/%06[1]d/#"]}.`},
	{"deny", `{deny, {user, "dev%06[1]d"}, pubsub, ["dev/%06[1]d/#"]}.`},
}

func rulePerClient(t testing.TB, form string, n int) *Rules {
	var text strings.Builder
	for i := range n {
		fmt.Fprintf(&text, form+"\n", i)
	}
	return mustParse(t, text.String()+"{deny, all}.")
}

func TestIndexSkipsRulesOfOtherClients(t *testing.T) {
	forms := []string{
		`{allow, {'and', [{user, "fleet"}, {client, "dev%06d"}]}, pubsub, ["#"]}.`,
		`{allow, {'or', [{user, "dev%06[1]d"}, {client, "dev%06[1]d"}]}, pubsub, ["#"]}.`,
	}
	for _, f := range perClientForms {
		forms = append(forms, f.rule)
	}
	for _, form := range forms {
		x := rulePerClient(t, form, 1000).index
		longest := len(x.general.numbers)
		for _, m := range []map[string]ruleList{x.byUsername.exact, x.byUsername.folded, x.byClientID.exact, x.byClientID.folded} {
			for _, list := range m {
				longest = max(longest, len(list.numbers))
			}
		}
		if longest > 1 {
			t.Errorf("%s: a decision looks at a list of %d rules, want 1", form, longest)
		}
	}
}

// BenchmarkRulePerClient is an uncached decision for the last client of a file with one rule for each. At 100,000
// rules it may cost at most twice what it costs at 1,000, without allocations.
func BenchmarkRulePerClient(b *testing.B) {
	for _, form := range perClientForms {
		for _, n := range []int{1000, 100_000} {
			b.Run(fmt.Sprint(form.name, "/", n), func(b *testing.B) {
				r := rulePerClient(b, form.rule, n)
				name, topic := fmt.Sprintf("dev%06d", n-1), fmt.Sprintf("dev/%06d/temperature", n-1)
				c := who1(name, name, "10.0.0.1")
				b.ReportAllocs()
				for b.Loop() {
					if r.First(c, engine.ActionPublish, topic) != n-1 {
						b.Fatal("another rule decided")
					}
				}
			})
		}
	}
}

func TestTopicIndexKeepsFirstMatchOrder(t *testing.T) {
	rnd := rand.New(rand.NewPCG(7, 161))
	pick := func(of ...string) string { return of[rnd.IntN(len(of))] }
	draw := func(levels ...string) string {
		name := pick("", "", "", "", "", "$SYS/", "$replay/all/") + pick(levels...)
		for range rnd.IntN(4) {
			name += "/" + pick(levels...)
		}
		return name + pick("", "", "/#")
	}
	pattern := func() string {
		return draw("a", "b", "c", "ann", "+", "%u", "${clientid}", "a${username}", "${client_attrs.none}")
	}
	matched := 0
	for range 150 {
		var text strings.Builder
		for range 3*fewRules + rnd.IntN(100) {
			verdict, form := pick("allow", "deny"), pick("%q", "%q", "%q", "{eq, %q}")
			if verdict == "deny" && rnd.IntN(40) == 0 {
				form = "{overlap, %q}"
			}
			fmt.Fprintf(&text, "{%s, %s, %s, [%s, %q]}.\n", verdict, pick("all", `{user, "ann"}`), pick("publish", "subscribe", "pubsub"),
				fmt.Sprintf(form, pattern()), pattern())
		}
		indexed := mustParse(t, text.String())
		for range 10 {
			u := Rule{Deny: rnd.IntN(2) == 0, Anywhere: rnd.IntN(2) == 0, Equal: rnd.IntN(4) == 0, Topic: pick(pattern(), pattern(), pattern(), ""), Subscribe: true}
			if err := indexed.Add(u); err != nil {
				t.Fatal(err)
			}
		}
		walked := &Rules{rules: indexed.rules}
		for range 400 {
			c := who1(pick("ann", "a", "a/b", "+"), pick("ann", "ann", "ANN", "b/c", "#", ""), "10.0.0.1")
			c.FoldUsername = rnd.IntN(2) == 0
			action, topic := engine.Action(1+rnd.IntN(3)), pick("#", draw("a", "b", "c", "ann", "aann", "x", "+", ""), draw("a", "b", "c", "ann"), draw("a", "b", "c", "ann"))
			got, want := indexed.First(c, action, topic), walked.First(c, action, topic)
			if got != want {
				t.Fatalf("%+v, %v %s: got rule %d, want %d of\n%s", c, action, topic, got, want, &text)
			}
			if want >= 0 {
				matched++
			}
		}
	}
	if matched < 20_000 {
		t.Errorf("%d decisions matched a rule: the test proves little", matched)
	}
}

// perTopicForms are the ways to give one client many rules.
var perTopicForms = []struct{ name, rule string }{
	{"user", `{allow, {user, "gateway"}, pubsub, ["site/x/%06d/#"]}.`},
	{"expression", `{allow, {user, {re, "^gate"}}, pubsub, ["site/+/%06d/#"]}.`},
	{"placeholder", `{allow, all, pubsub, ["site/${clientid}/%06d/#"]}.`},
}

func TestIndexSkipsRulesOfOtherTopics(t *testing.T) {
	for _, form := range perTopicForms {
		for _, list := range rulePerClient(t, form.rule, 1000).index.listsFor(who1("x", "gateway", "10.0.0.1")) {
			lists := [][]int32{list.numbers}
			if list.byTopic != nil {
				lists = list.byTopic.nodes
			}
			if i := slices.IndexFunc(lists, func(l []int32) bool { return len(l) > 1 }); i >= 0 {
				t.Errorf("%s: a decision looks at a list of %d rules, want 1", form.name, len(lists[i]))
			}
		}
	}
}

// BenchmarkRulePerTopic is an uncached decision for a client that has one rule for each topic. At 10,000 rules it may cost at most twice
// what it costs at 100, without allocations.
func BenchmarkRulePerTopic(b *testing.B) {
	for _, form := range perTopicForms {
		for _, n := range []int{100, 10_000} {
			b.Run(fmt.Sprint(form.name, "/", n), func(b *testing.B) {
				r, c := rulePerClient(b, form.rule, n), who1("x", "gateway", "10.0.0.1")
				topic := fmt.Sprintf("site/x/%06d/temperature", n-1)
				b.ReportAllocs()
				for b.Loop() {
					if r.First(c, engine.ActionPublish, topic) != n-1 {
						b.Fatal("another rule decided")
					}
				}
			})
		}
	}
}

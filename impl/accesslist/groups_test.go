package accesslist

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// newGroup returns the change that creates a group with rules as for list.
func newGroup(name, members string, rules ...string) raftstore.GroupChange {
	c := raftstore.GroupChange{Name: name, Rules: list("", rules...).Rules}
	for username := range strings.FieldsSeq(members) {
		c.AddMembers = append(c.AddMembers, raftstore.Membership{Username: username})
	}
	return c
}

func parse(t *testing.T, text string) *acl.Rules {
	rules, err := acl.Parse("", strings.NewReader(text))
	testkit.Must(t, err)
	return rules
}

// fixedStore is a store that never changes.
type fixedStore struct{ view raftstore.View }

func (s fixedStore) View() raftstore.View                { return s.view }
func (fixedStore) Watch(raftstore.Table) <-chan struct{} { return nil }

func TestSlowRevisionDelaysNoExpiry(t *testing.T) {
	s, g := openStore(t), newGroup("g", "ann bob eve", "allow all a")
	g.AddMembers[0].Until, g.AddMembers[1].Until = modelStart.Unix()+7, modelStart.Unix()+9
	testkit.Must(t, s.ChangeGroups(t.Context(), g))
	testkit.Bubble(t, func(t *testing.T) {
		start, revised := time.Now(), make(chan string, 10)
		f := NewGroupFollower(new(cleanings), fixedStore{s.View()}, func() time.Time { return modelStart.Add(time.Since(start)) })
		ctx, cancel := context.WithCancel(t.Context())
		go f.Run(ctx, func(among []string, _ func(string) bool) {
			revised <- fmt.Sprint(among, time.Since(start))
			time.Sleep(time.Minute) // simulated, like a backend that does not answer
		})
		got := <-revised + ", " + <-revised
		testkit.Must(t, f.Await(ctx))
		if got, want := fmt.Sprint(got, ", ", time.Since(start)), "[ann] 7s, [bob] 9s, 1m9s"; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
		cancel()
		synctest.Wait()
	})
}

func TestCommonRuleNamesItsOnlyUser(t *testing.T) {
	s := openStore(t)
	testkit.Must(t, s.CreateTenant(t.Context(), "acme", 0, raftstore.TenantQuotas{}))
	next := parse(t, `{allow, {user, "root"}, publish, ["ops/#"]}. {allow, all, publish, ["two/%u/+", "two/+/%u"]}.`)
	chain := Chain{Next: next, View: put(t, s, list("bob", "deny all dev/#"),
		list(raftstore.AllClients, "allow publish dev/${username}/#", "allow publish in/${clientid}/u-${username}", "allow publish news"))}
	for filter, want := range map[string]string{
		"dev/ann/x": "[ann]", "dev/ann/#": "[ann]", "dev/+/x": "[?]", "dev/#": "[?]", "dev/bob/x": "[]", "$tenant/acme/dev/joe/x": "[acme:joe]",
		"in/7/u-ann": "[ann]", "news": "[?]", "ops/x": "[root]", "two/ann/bob": "[?]", "two/ann/ann": "[ann]",
	} {
		var got []string
		chain.EachGrant(engine.ActionPublish, filter, Grant{}, func(g Grant) bool {
			got = append(got, cmp.Or(g.SoleUsername, "?"))
			return true
		})
		if fmt.Sprint(got) != want {
			t.Errorf("%s: got %v, want %s", filter, got, want)
		}
	}
}

func TestReports(t *testing.T) {
	s := openStore(t)
	testkit.Must(t, s.CreateTenant(t.Context(), "acme", 0, raftstore.TenantQuotas{}))
	owners := newGroup("owners", "ann bob acme:joe", "allow publish hp/1/cmd", "allow publish dev/${username}/#")
	owners.Rules[0].NoRetain = true
	testkit.Must(t, s.ChangeGroups(t.Context(), owners))
	chain := Chain{Next: parse(t, `{allow, {user, "root"}, pubsub, ["#"]}. {deny, all}.`), View: put(t, s,
		list("bob", "deny all hp/#"), list("cat", "deny all hp/2/#", "allow all hp/#"), list(raftstore.AllClients, "allow publish own/${clientid}", "deny all own/#"))}

	for filter, want := range map[string]string{
		"hp/1/cmd":              "list:cat group:owners group:ownersann rules:",
		"hp/1/#":                "list:cat group:owners group:ownersann rules:",
		"hp/2/cmd":              "rules:",
		"dev/bob/x":             "group:owners group:ownersbob rules:",
		"own/x":                 "all_clients:",
		"$SYS/x":                "",
		"$tenant/acme/hp/1/cmd": "group:owners group:ownersacme:joe rules:",
		"$tenant/acme/dev/joe":  "group:owners group:ownersacme:joe rules:",
	} {
		var got []string
		isClosed := chain.EachGrant(engine.ActionPublish, filter, Grant{}, func(g Grant) bool {
			got = append(got, string(g.Source)+":"+g.Group+g.Username)
			return true
		})
		if strings.Join(got, " ") != want || !isClosed {
			t.Errorf("%s: got %q and closed=%t, want %q", filter, got, isClosed, want)
		}
	}

	for rule, want := range map[string]string{
		`{deny, all}.`:                                              "",
		`{deny, all, pubsub, ["#"]}.`:                               "",
		`{deny, all, subscribe, ["dev/#"]}.`:                        "",
		`{deny, {user, "eve"}, publish, ["hp/#"]}.`:                 "",
		`{deny, {user, "ann"}, publish, ["hp/#"]}.`:                 `group "owners"`,
		`{deny, all, publish, ["hp/+/cmd"]}.`:                       `group "owners"`,
		`{deny, all, {publish, [{retain, true}]}, ["hp/+/cmd"]}.`:   `the list of user "cat"`,
		`{deny, all, {publish, [{retain, true}]}, ["+/+/status"]}.`: `group "owners"`,
	} {
		got := strings.Join(chain.Overrides(parse(t, rule), func(int) string { return "it" }), "")
		if !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s: got %q, want %q", rule, got, want)
		}
	}

	g := chain.View.Group("owners")
	if got := chain.Shadow("bob", g); !strings.Contains(got, "rule 1 (deny all hp/#)") || chain.Shadow("ann", g)+chain.Shadow("cat", g) != "" {
		t.Errorf("got the shadows %q, %q and %q", got, chain.Shadow("ann", g), chain.Shadow("cat", g))
	}
	request := engine.NewAccessRequest(engine.ActionPublish, "hp/1/cmd", 1, false)
	if got, want := chain.RuleFor(chain.userClient("ann"), request), `group "owners": allow publish no-retain hp/1/cmd`; got != want {
		t.Errorf("got the rule %q, want %q", got, want)
	}
}

// BenchmarkGroups measures an uncached check that the last of a user's groups allows.
func TestIndexChangesNoDecision(t *testing.T) {
	s, index := openStore(t), new(GroupIndex)
	topics := []string{"a/b", "a/b/#", "a/+/c", "a/bc", "/a/#", "//#", "eq b/#", "c/%u", "c/x${username}/d", "$replay/+/a/b", "d/${clientid}", "+/e", "f/"}
	var changes []raftstore.GroupChange
	for i := range 2 * manyGroups {
		changes = append(changes, newGroup(fmt.Sprint(i), "ann", "allow all "+topics[i%len(topics)]))
	}
	client := &engine.ClientInfo{ClientID: "app", Username: "ann", HasUsername: true}
	for _, next := range [][]raftstore.GroupChange{changes, {newGroup("0", "", "allow all g")}, {{Name: "1", RemoveMembers: []string{"ann"}}}} {
		testkit.Must(t, s.ChangeGroups(t.Context(), next...))
		plain, indexed := Chain{View: s.View()}, Chain{View: s.View(), Index: index}
		for range 2 {
			for name := range strings.FieldsSeq("a a/b a/b/c a/x/c a/bc a/b/+ /a /a/b / //x b/# b/c c/ann c/xann/d $replay/+/a/b d/app x/e f f/ g # +") {
				q := engine.AccessRequest{Name: name, Action: engine.ActionSubscribe}
				if got, want := indexed.GroupFor(client, q), plain.GroupFor(client, q); got != want {
					t.Errorf("%s: got group %q, want %q", name, got, want)
				}
			}
		}
		if some := index.narrow(s.View(), "ann", "a/bc"); len(some) > manyGroups {
			t.Errorf("the index has left %d groups", len(some))
		}
	}
}

func BenchmarkGroups(b *testing.B) {
	for _, groups := range []int{1, 4, manyGroups, manyGroups + 1, 500} {
		s := openStore(b)
		var changes []raftstore.GroupChange
		for i := range groups {
			changes = append(changes, newGroup(fmt.Sprintf("customer-%03d", i), "installer", fmt.Sprint("allow subscribe hp/", i, "/state"), fmt.Sprint("allow publish hp/", i, "/cmd")))
		}
		testkit.Must(b, s.ChangeGroups(b.Context(), changes...))
		b.Run(fmt.Sprint(groups), func(b *testing.B) {
			b.ReportAllocs()
			chain, client, name := Chain{View: s.View(), Index: new(GroupIndex)}, &engine.ClientInfo{Username: "installer", HasUsername: true}, fmt.Sprint("hp/", groups-1, "/cmd")
			for b.Loop() {
				chain.Authorize(client, engine.ActionPublish, name)
			}
		})
	}
}

package permission

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// These tests judge imaginary clients. TestDeliveriesFollowTheAccessModel in package engine judges real ones.

// A rule is a filter, after "!" if it denies.
type rule string

func (r rule) Decide(_ *ClientInfo, name string, _ packet.QoS) Verdict {
	switch filter, denies := strings.CutPrefix(string(r), "!"); {
	case !topic.Covers(filter, name):
		return Ignore
	case denies:
		return Deny
	}
	return Allow
}

func (r rule) MayDeny(_ *ClientInfo, name string, _ packet.QoS) bool {
	filter, denies := strings.CutPrefix(string(r), "!")
	return denies && topic.Overlap(filter, name)
}

type rules []rule

func (l rules) Authorize(c *ClientInfo, _ Action, name string) Verdict {
	for _, r := range l {
		if v := r.Decide(c, name, AnyQoS); v != Ignore {
			return v
		}
	}
	return Ignore
}

func (l rules) AppendRules(all []TopicRule, _ *ClientInfo) []TopicRule {
	for _, r := range l {
		all = append(all, r)
	}
	return all
}

func (l rules) Confines(*ClientInfo) bool {
	return slices.ContainsFunc(l, func(r rule) bool { return r[0] != '!' })
}

// table is a Source that lists rules, and also its Answers. It has not answered while it is nil.
type table rules

func (table) Concerns(*ClientInfo, Action) bool { return true }
func (table) ListsRules() bool                  { return true }
func (table) DependsOnOptions() bool            { return false }

func (t table) Answer(*Entry, *ClientInfo, Request) (Answer, bool) {
	return Answer{IsList: true, Rules: rules(t)}, t != nil
}

type wholeBroker struct{}

func (wholeBroker) Originals(string) []string { return nil }

func (wholeBroker) ForRules(c *ClientInfo, name string) (*ClientInfo, string, bool) {
	return c, name, !strings.HasPrefix(name, "$tenant/")
}

func policyOf(file rules) *Policy {
	entries := []Entry{{Name: "table", Source: table{}}, {Name: "file", Rules: file}}
	return &Policy{Entries: entries, NoMatch: Allow, AllowLists: true, Scope: wholeBroker{}}
}

func TestOrderOfChecks(t *testing.T) {
	for name, c := range map[string]struct {
		exempt      bool
		login, file rules
		rows        table
		topic       string
		want        Decision
	}{
		"a superuser":                  {exempt: true, login: rules{"!#"}, topic: "a", want: Decision{Allow, Exempt}},
		"another tenant":               {login: rules{"$tenant/#"}, topic: "$tenant/x", want: Decision{Deny, OutOfScope}},
		"the login before the backend": {login: rules{"a"}, rows: table{"!a"}, topic: "a", want: Decision{Allow, ByLogin}},
		"the backend before the file":  {rows: table{"!a"}, file: rules{"a"}, topic: "a", want: Decision{Deny, ByEntry}},
		"a missing answer":             {file: rules{"a"}, topic: "a", want: Decision{Ignore, Unanswered}},
		"only deny rules":              {rows: table{"!b"}, file: rules{"!c"}, topic: "a", want: Decision{Allow, ByDefault}},
		"an allow rule of the login":   {login: rules{"b"}, rows: table{}, topic: "a", want: Decision{Deny, Unlisted}},
		"an allow rule of the backend": {rows: table{"b"}, topic: "a", want: Decision{Deny, Unlisted}},
		"an allow rule of the file":    {rows: table{}, file: rules{"b"}, topic: "a", want: Decision{Deny, Unlisted}},
	} {
		who := Principal{Client: &ClientInfo{}, Rules: c.login, Exempt: c.exempt}
		if got := policyOf(c.file).Decide(who, Request{Name: c.topic, Action: ActionSubscribe}, c.rows, nil); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestChangesLeaveEarlierPermissionsAlone(t *testing.T) {
	l := policyOf(rules{"a/x/+", "!a/+/secret", "a/#"}).List(Principal{Client: &ClientInfo{}}, table{})
	grant := func(filter string) Grant {
		g, missing := l.Grant(Subscription{Name: filter, Filter: filter}, table{})
		if len(missing) > 0 || g.Denied {
			t.Fatalf("%s: got %+v, without %v", filter, g, missing)
		}
		return g
	}
	wide := New(l).With(grant("a/#"))
	both := wide.With(grant("a/x/+"))
	for name, p := range map[string]*Permissions{"wide": wide, "both": both, "ended": both.Without("a/x/+")} {
		if p.Hides("a/x/secret") || !p.Hides("a/y/secret") || p.Hides("a/y") {
			t.Errorf("%s: want only a/y/secret hidden", name)
		}
	}
	if wide.HasEndedGrants() || both.HasEndedGrants() {
		t.Error("ending a grant has changed an earlier value")
	}
}

func TestGrantNamesTheAnswerThatItLacks(t *testing.T) {
	l := policyOf(rules{"#"}).List(Principal{Client: &ClientInfo{}}, table(nil))
	if _, missing := l.Grant(Subscription{Name: "a/#", Filter: "a/#"}, table(nil)); l.IsComplete() || len(missing) != 1 || missing[0].Entry.Name != "table" {
		t.Errorf("got %+v, want a question to the table", missing)
	}
}

// countedRule is an allow rule that counts how often its filters are listed.
type countedRule struct {
	rule
	listed *int
}

func (r countedRule) Filters(*ClientInfo) []string {
	*r.listed++
	return []string{string(r.rule)}
}

type countedRules struct {
	rules
	listed *int
}

func (l countedRules) AppendRules(all []TopicRule, _ *ClientInfo) []TopicRule {
	for _, r := range l.rules {
		all = append(all, countedRule{r, l.listed})
	}
	return all
}

// Each refused wildcard filter causes this call on an event loop, and a client may retry without end.
func TestHasPartsStopsAtTheFirstPart(t *testing.T) {
	var file rules
	for i := range 1000 {
		file = append(file, rule("site/"+strconv.Itoa(i)+"/#"))
	}
	listed := 0
	p := &Policy{Entries: []Entry{{Name: "file", Rules: countedRules{file, &listed}}}, NoMatch: Deny, Scope: wholeBroker{}}
	who := Principal{Client: &ClientInfo{}, WideFilters: true}
	if got := p.HasParts(who, Request{Name: "#", Action: ActionSubscribe}, table{}); !got || listed != 1 {
		t.Errorf("got %v after %d rules, want true after 1", got, listed)
	}
	if p.HasParts(who, Request{Name: "other/#", Action: ActionSubscribe}, table{}) {
		t.Error("got a part of a filter that no rule overlaps")
	}
}

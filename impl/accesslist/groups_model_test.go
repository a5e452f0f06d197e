package accesslist

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

var (
	modelUsers  = []string{"ann", "bob", "eve"}
	modelGroups = []string{"g", "g1", "h", "i", "j", "k"}
	modelTopics = []string{"a", "b", "c"}
)

// groupModel says in the simplest way what groups mean.
type groupModel struct {
	now     time.Time
	rules   map[string][]raftstore.AccessRule // by group
	until   map[[2]string]int64               // by group and user
	denied  map[string]string                 // by user: the one topic that its list denies
	hasBeen map[string]bool                   // by user: it has been a member since its confinement last ended
}

func (m *groupModel) verdict(user string, action engine.Action, topic string, retain bool) engine.Verdict {
	if m.denied[user] == topic {
		return engine.Deny
	}
	return m.verdictOfGroups(user, action, topic, retain)
}

func (m *groupModel) verdictOfGroups(user string, action engine.Action, topic string, retain bool) engine.Verdict {
	for key, until := range m.until {
		isValid := until == 0 || m.now.Year() > 1970 && m.now.Unix() < until
		for _, r := range m.rules[key[0]] {
			hasAction := r.Action == "all" || r.Action == action.String()
			if key[1] == user && isValid && hasAction && r.Topic == topic && !(r.NoRetain && retain) {
				return engine.Allow
			}
		}
	}
	return engine.Ignore
}

// rights returns all verdicts for a user.
func (m *groupModel) rights(user string) (all string) {
	for _, topic := range modelTopics {
		all += fmt.Sprint(m.verdict(user, engine.ActionPublish, topic, false), m.verdict(user, engine.ActionPublish, topic, true), m.verdict(user, engine.ActionSubscribe, topic, false))
	}
	return all
}

func (m *groupModel) isMember(user string) bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(m.until)), func(key [2]string) bool { return key[1] == user })
}

// endMemberships ends the memberships for which ends returns true.
func (m *groupModel) endMemberships(ends func(group, user string, until int64) bool) {
	maps.DeleteFunc(m.until, func(key [2]string, until int64) bool {
		hasEnded := ends(key[0], key[1], until)
		m.hasBeen[key[1]] = m.hasBeen[key[1]] || hasEnded
		return hasEnded
	})
}

// step makes one random change in both the model and the store. It reports whether that was a change of a list.
func (m *groupModel) step(t *testing.T, random *rand.Rand, s *raftstore.Store) (isList bool) {
	pick := func(all []string) string { return all[random.IntN(len(all))] }
	ctx, user, group, other := t.Context(), pick(modelUsers), pick(modelGroups), pick(modelGroups)
	rule := raftstore.AccessRule{Permission: "allow", Action: pick([]string{"publish", "subscribe", "all"}), Topic: pick(modelTopics)}
	rule.NoRetain = rule.Action != "subscribe" && random.IntN(2) == 0
	one, exists := []raftstore.AccessRule{rule}, m.rules[group] != nil
	if random.IntN(4) == 0 {
		one = append(one, raftstore.AccessRule{Permission: "allow", Action: "subscribe", Topic: "$replay/+/" + pick(modelTopics)})
	}
	// change reports whether the store has accepted the changes.
	change := func(isValid bool, changes ...raftstore.GroupChange) bool {
		if err := s.ChangeGroups(ctx, changes...); isValid != (err == nil) {
			t.Fatalf("%+v: got %v", changes, err)
		}
		return isValid
	}
	switch random.IntN(14) {
	case 0, 1:
		change(true, raftstore.GroupChange{Name: group, Rules: one})
		m.rules[group] = one
	case 2: // a sale
		one = one[:1]
		if len(m.rules[group]) > 0 && random.IntN(4) > 0 {
			one[0] = m.rules[group][0]
		}
		isValid := slices.Contains(m.rules[group], one[0]) && m.rules[other] != nil
		if change(isValid, raftstore.GroupChange{Name: group, RemoveRules: one}, raftstore.GroupChange{Name: other, AddRules: one}) {
			m.rules[group] = slices.DeleteFunc(slices.Clone(m.rules[group]), func(r raftstore.AccessRule) bool { return r == one[0] })
			m.rules[other] = slices.Concat(m.rules[other], one)
		}
	case 3, 4, 5:
		until := []int64{0, 1, 1}[random.IntN(3)] * (max(m.now.Unix(), modelStart.Unix()) + 1 + random.Int64N(5))
		if change(exists, raftstore.GroupChange{Name: group, AddMembers: []raftstore.Membership{{Username: user, Until: until}}}) {
			m.until[[2]string{group, user}], m.hasBeen[user] = until, true
		}
	case 6:
		if change(exists, raftstore.GroupChange{Name: group, RemoveMembers: []string{user}}) {
			m.endMemberships(func(g, u string, _ int64) bool { return g == group && u == user })
		}
	case 7:
		if change(exists, raftstore.GroupChange{Name: group, Delete: true}) {
			delete(m.rules, group)
			m.endMemberships(func(g, _ string, _ int64) bool { return g == group })
		}
	case 8, 9:
		m.now = []time.Time{m.now.Add(time.Second), m.now.Add(2 * time.Second), m.now.Add(-time.Second), time.Unix(100, 0), modelStart}[random.IntN(5)]
	case 10:
		testkit.Must(t, s.SweepMemberships(ctx, m.now))
		m.endMemberships(func(_, _ string, until int64) bool { return until != 0 && until <= m.now.Unix() })
	case 11: // the user is deleted, and its list stays
		c := raftstore.Credential{Kind: "auth_username", ID: user, Hash: "x"}
		testkit.Must(t, s.PutCredential(ctx, c, raftstore.Always))
		testkit.Must(t, s.DeleteCredential(ctx, c.Kind, user))
		m.endMemberships(func(_, u string, _ int64) bool { return u == user })
	case 12:
		m.denied[user] = rule.Topic
		testkit.Must(t, s.EditAccessLists(raftstore.WithConfinement(ctx), raftstore.ReplaceLists, list(user, "deny all "+rule.Topic)))
		return true
	case 13: // as with --unconfine
		if s.View().AccessList(user) != nil {
			testkit.Must(t, s.EditAccessLists(ctx, raftstore.DeleteLists, list(user)))
		}
		m.denied[user], m.hasBeen[user] = "", false
		return true
	}
	return false
}

// compare checks every way of asking a chain against the model.
func (m *groupModel) compare(t *testing.T, chain Chain) {
	for _, user := range modelUsers {
		client := &engine.ClientInfo{Username: user, HasUsername: true}
		if got, want := chain.Confines(client), m.hasBeen[user] || m.isMember(user); got != want {
			t.Fatalf("%s: got confined=%t, want %t", user, got, want)
		}
		for _, topic := range modelTopics {
			check := func(how string, got, want any) {
				if got != want {
					t.Fatalf("%s of %s by %s: got %v, want %v in %+v", how, topic, user, got, want, m)
				}
			}
			for _, retain := range []bool{false, true} {
				want := m.verdict(user, engine.ActionPublish, topic, retain)
				check(fmt.Sprint("publishing with retain=", retain), chain.AuthorizeWith(client, engine.ActionPublish, topic, 1, retain), want)
				if !chain.OptionDependent() || retain { // the engine then asks without the options
					check("publishing with unknown options", chain.Authorize(client, engine.ActionPublish, topic), want)
				}
			}
			listed, want := engine.Ignore, m.verdict(user, engine.ActionSubscribe, topic, false)
			for _, rule := range chain.AppendRules(nil, client) {
				listed = cmp.Or(listed, rule.Decide(client, topic, engine.AnyQoS))
			}
			isReported := false
			chain.EachGrant(engine.ActionSubscribe, topic, Grant{}, func(g Grant) bool {
				isReported = g.Username == user
				return !isReported
			})
			check("a subscription", chain.Authorize(client, engine.ActionSubscribe, topic), want)
			check("a delivery", listed, want)
			check("the report", isReported, want == engine.Allow)
			for _, impostor := range []*engine.ClientInfo{{Username: user, UnverifiedUsername: true}, {Username: user + " ", FoldUsername: true}} {
				check("a subscription with a borrowed name", chain.Authorize(impostor, engine.ActionSubscribe, topic) == engine.Allow, false)
			}
		}
	}
}

var modelStart = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

func newGroupModel() *groupModel {
	return &groupModel{now: modelStart, rules: map[string][]raftstore.AccessRule{}, until: map[[2]string]int64{}, denied: map[string]string{}, hasBeen: map[string]bool{}}
}

func TestGroupsAgainstAModel(t *testing.T) {
	random, s, m := rand.New(rand.NewPCG(uint64(testkit.RandomSeed(t)), 0)), openStore(t), newGroupModel()
	now := func() time.Time { return m.now }
	follower := NewGroupFollower(new(cleanings), s, now)
	for i := range 600 {
		before := map[string]string{}
		for _, user := range modelUsers {
			before[user] = m.rights(user)
		}
		isList := m.step(t, random, s)
		if i%100 == 99 { // a snapshot must mean the same
			var backup bytes.Buffer
			testkit.Must(t, s.Backup(&backup))
			testkit.Must(t, s.Restore(&backup))
		}
		m.compare(t, Chain{View: s.View(), Now: now})
		revised := follower.takeChanged()
		for _, user := range modelUsers {
			if !isList && m.rights(user) != before[user] && !slices.Contains(revised, user) {
				t.Fatalf("step %d has changed the rights of %s, but the follower revises only %q", i, user, revised)
			}
		}
	}
}

// An offline session goes on queuing while the clock is unset, so it needs a check if its membership turns out to have expired.
func TestSettingTheClockRevisesExpiredMembers(t *testing.T) {
	s, now := openStore(t), time.Unix(100, 0)
	members := []raftstore.Membership{{Username: "expired", Until: modelStart.Unix() - 1}, {Username: "lasting"}, {Username: "valid", Until: modelStart.Unix() + 1}}
	testkit.Must(t, s.ChangeGroups(t.Context(), raftstore.GroupChange{Name: "g", Rules: []raftstore.AccessRule{{Permission: "allow", Action: "all", Topic: "t"}}, AddMembers: members}))
	follower := NewGroupFollower(new(cleanings), s, func() time.Time { return now })
	for _, step := range []struct {
		now  time.Time
		want string
	}{{now.Add(time.Second), "[]"}, {modelStart, "[expired valid]"}, {modelStart, "[]"}} {
		now = step.now
		if got := fmt.Sprint(slices.Sorted(slices.Values(follower.takeChanged()))); got != step.want {
			t.Errorf("at %v: got %s, want %s", now, got, step.want)
		}
	}
}

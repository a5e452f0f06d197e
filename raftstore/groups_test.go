package raftstore

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func allowing(topics ...string) []AccessRule {
	return append([]AccessRule{}, listOf("", topics...).Rules...)
}

func joining(usernames ...string) (all []Membership) {
	for _, name := range usernames {
		all = append(all, Membership{Username: name})
	}
	return all
}

// describeGroups returns a text such as "g:ab(ann bob)".
func describeGroups(v View) string {
	var all []string
	v.EachGroup(func(g *Group) bool {
		var topics string
		var members []string
		for _, r := range g.Rules {
			topics += r.Topic
		}
		v.EachMembership(g.Name, Membership{}, func(m Membership) bool {
			members = append(members, m.Username)
			return true
		})
		all = append(all, fmt.Sprintf("%s:%s(%s)", g.Name, topics, strings.Join(members, " ")))
		return true
	})
	return strings.Join(all, " ")
}

func TestChangeGroups(t *testing.T) {
	s := open(t, Options{Limits: Limits{Credentials: 3}})
	var many []string
	for i := range MaxListRules {
		many = append(many, fmt.Sprint(i))
	}
	const sold = "g:a(ann) g2:bc(bob)"
	for _, c := range []struct {
		changes []GroupChange
		err     error
		want    string
	}{
		{[]GroupChange{{Name: "g", AddMembers: joining("ann")}}, ErrNotFound, ""},
		{[]GroupChange{{Name: "g", Rules: allowing("a", "b", "a"), AddMembers: joining("ann")}, {Name: "g2", Rules: allowing(), AddMembers: joining("bob")}}, nil, "g:ab(ann) g2:(bob)"},
		{[]GroupChange{{Name: "g", RemoveRules: allowing("b")}, {Name: "typo", AddRules: allowing("b")}}, ErrNotFound, "g:ab(ann) g2:(bob)"},
		{[]GroupChange{{Name: "g", RemoveRules: allowing("b")}, {Name: "g2", AddRules: allowing("b", "c")}}, nil, sold},
		{[]GroupChange{{Name: "g2", AddRules: allowing("x")}, {Name: "g", RemoveRules: allowing("b")}}, ErrNotFound, sold},
		{[]GroupChange{{Name: "g", AddRules: allowing(many...)}}, ErrLimit, sold},
		{[]GroupChange{{Name: "g", AddMembers: joining("bob", "eve")}}, ErrLimit, sold},
		{[]GroupChange{{Name: "g3", Rules: allowing()}, {Name: "g4", Rules: allowing()}}, ErrLimit, sold},
		{[]GroupChange{{Name: "g", AddRules: []AccessRule{{Permission: "deny", Action: "all", Topic: "a"}}}}, ErrInvalid, sold},
		{[]GroupChange{{Name: "g", AddMembers: joining("")}}, ErrInvalid, sold},
		{[]GroupChange{{Name: "g", AddMembers: joining("eve"), RemoveMembers: []string{"eve"}}}, ErrInvalid, sold},
		{[]GroupChange{{Name: "g\x00ann", Rules: allowing()}}, ErrInvalid, sold},
		{[]GroupChange{{Name: "g", Delete: true, Rules: allowing()}}, ErrInvalid, sold},
		{[]GroupChange{{Name: "g", Rules: allowing()}}, nil, "g:(ann) g2:bc(bob)"},
		{[]GroupChange{{Name: "g", Delete: true}}, nil, "g2:bc(bob)"},
		{[]GroupChange{{Name: "g", Rules: allowing("a")}}, nil, "g:a() g2:bc(bob)"},
	} {
		if err := s.ChangeGroups(t.Context(), c.changes...); !errors.Is(err, c.err) || describeGroups(s.View()) != c.want {
			t.Fatalf("%+v: got %q and %v, want %q and %v", c.changes, describeGroups(s.View()), err, c.want, c.err)
		}
	}
}

func TestLimitOfAUsersGroups(t *testing.T) {
	s := open(t, Options{})
	var changes []GroupChange
	for i := range MaxGroupsOfUser + 1 {
		changes = append(changes, GroupChange{Name: fmt.Sprint(i), Rules: allowing("a"), AddMembers: joining("ann")})
	}
	testkit.Must(t, s.ChangeGroups(t.Context(), changes[1:]...))
	if err := s.ChangeGroups(t.Context(), changes[0]); !errors.Is(err, ErrLimit) || !s.View().HasUserInManyGroups() {
		t.Errorf("got %v, want ErrLimit", err)
	}
	testkit.Must(t, s.ChangeGroups(t.Context(), changes[0], GroupChange{Name: "1", RemoveMembers: []string{"ann"}}))
}

func TestTenantTakesItsGroupsAndMembersWithIt(t *testing.T) {
	s, ctx := open(t, Options{}), t.Context()
	testkit.Must(t, s.CreateTenant(ctx, "acme", 0, TenantQuotas{}))
	c, err := NewCredential(UsernameKind, "acme:ann", "sha256", "secret")
	testkit.Must(t, err)
	testkit.Must(t, s.PutCredential(ctx, c, IfAbsent))
	members := joining("acme:ann", "acme:ldap", "other:bob")
	testkit.Must(t, s.ChangeGroups(ctx, GroupChange{Name: "all", Rules: allowing("a"), AddMembers: members}, GroupChange{Name: "acme:g", Rules: allowing("b"), AddMembers: members}))
	testkit.Must(t, s.EditAccessLists(ctx, DeleteAllLists))
	testkit.Must(t, s.CloseTenant(ctx, "acme"))
	testkit.Must(t, s.RemoveTenant(ctx, "acme"))
	if v := s.View(); describeGroups(v) != "all:a(other:bob)" || v.TenantData("acme") != "" || !v.AccessList("other:bob").Confines() {
		t.Errorf("got the groups %q, the lists %q, and the leftover %q", describeGroups(v), describeLists(v), v.TenantData("acme"))
	}
	testkit.Must(t, s.EditAccessLists(ctx, DeleteAllLists))
	if err := s.CreateTenant(ctx, "other", 0, TenantQuotas{}); !errors.Is(err, ErrPrefixInUse) {
		t.Errorf("a tenant with the prefix of a member: got %v", err)
	}
}

func TestGroupsAreStored(t *testing.T) {
	s := open(t, Options{})
	rules := []AccessRule{{Permission: "allow", Action: "publish", Topic: "a", NoRetain: true}}
	testkit.Must(t, s.ChangeGroups(t.Context(), GroupChange{Name: "g", Rules: rules, AddMembers: []Membership{{Username: "ann"}, {Username: "bob", Until: 1000}}}))
	var backup bytes.Buffer
	testkit.Must(t, s.Backup(&backup))
	restored := open(t, Options{})
	testkit.Must(t, restored.Restore(&backup))
	for _, s := range []*Store{reopen(t, s), reopen(t, restored)} {
		for _, c := range []struct {
			now  int64
			want string
		}{{999, "g:a(ann bob)"}, {1000, "g:a(ann)"}} {
			testkit.Must(t, s.SweepMemberships(t.Context(), time.Unix(c.now, 0)))
			v := s.View()
			if describeGroups(v) != c.want || !slices.Equal(v.Group("g").Rules, rules) || !v.HasRuleConditions() || !v.AccessList("bob").Confines() {
				t.Errorf("at %d: got %q with the rules %v, want %q", c.now, describeGroups(v), v.Group("g").Rules, c.want)
			}
		}
	}
}

func TestChangeBeyondALimitIsNotProposed(t *testing.T) {
	s, err := Open(Options{Dir: t.TempDir()})
	testkit.Must(t, err)
	defer func() { testkit.Must(t, s.Close()) }()
	join := func(first, end int) (changes []GroupChange) {
		for i := first; i < end; i++ {
			changes = append(changes, GroupChange{Name: fmt.Sprint(i), Rules: []AccessRule{}, AddMembers: []Membership{{Username: "support"}}})
		}
		return changes
	}
	testkit.Must(t, s.ChangeGroups(t.Context(), join(0, MaxGroupsOfUser)...))
	before := s.run.Load().raft.LastIndex()
	for _, changes := range [][]GroupChange{join(0, 10*MaxGroupsOfUser), join(MaxGroupsOfUser, MaxGroupsOfUser+1)} {
		if err := s.ChangeGroups(t.Context(), changes...); !errors.Is(err, ErrLimit) || s.run.Load().raft.LastIndex() != before {
			t.Errorf("%d changes: got %v, and the log has grown from %d to %d", len(changes), err, before, s.run.Load().raft.LastIndex())
		}
	}
	testkit.Must(t, s.ChangeGroups(t.Context(), append(join(MaxGroupsOfUser, MaxGroupsOfUser+1), GroupChange{Name: "0", Delete: true})...))
}

package access

import (
	"cmp"
	"context"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/acl"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/accesslist"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/admintest"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// fileRules is a node that enforces the stored rules, or else its own text.
type fileRules struct {
	Enforcer
	c         *admin.Cluster
	own       string
	rechecked int
}

func (e *fileRules) ApplyLists()                                {}
func (e *fileRules) ApplyRules()                                {}
func (e *fileRules) IsInheriting() bool                         { return false }
func (e *fileRules) ClientCAs() map[string]string               { return nil }
func (e *fileRules) CRLDigests() []string                       { return nil }
func (e *fileRules) PasswordFile() (none PasswordFile)          { return none }
func (e *fileRules) RecheckSubscriptions(context.Context) error { e.rechecked++; return nil }

func (e *fileRules) Chain() accesslist.Chain {
	return accesslist.Chain{View: e.c.Store.View(), Next: e.RulesInEffect().Rules}
}

func (e *fileRules) RulesInEffect() RuleSet {
	latest, _ := e.c.Store.View().AccessRules()
	text := cmp.Or(string(latest.Text), e.own)
	rules, err := acl.Parse("", strings.NewReader(text))
	return RuleSet{Rules: rules, Text: []byte(text), Digest: rules.Digest(), Version: latest.Number, Invalid: err}
}

func TestRulesReachEveryNode(t *testing.T) {
	c := admintest.New(t, "a@x", "b@x")
	a, b := &fileRules{c: c.Cluster, own: "{allow, all}."}, &fileRules{c: c.Cluster, own: "{deny, all}."}
	New(c.Views["a@x"], a)
	s := New(c.Cluster, b)
	wantConsistent := func(want bool) {
		t.Helper()
		if got, err := s.AccessRules(t.Context()); err != nil || got.Consistent != want || len(got.Nodes) != 2 {
			t.Errorf("got %+v, %v, want two nodes with consistent = %v", got, err, want)
		}
	}
	wantConsistent(false)

	change := api.AccessRulesChange{Text: `{allow, all, subscribe, ["a/#"]}.`, BaseVersion: new(0)}
	got, err := s.PutAccessRules(t.Context(), change, "ann")
	if err != nil || got.Version != 1 || len(got.PendingNodes) > 0 || a.rechecked != 1 || b.rechecked != 1 {
		t.Fatalf("got %+v, %v after %d and %d rechecks, want version 1 enforced on both nodes", got, err, a.rechecked, b.rechecked)
	}
	wantConsistent(true)
	if _, err := s.PutAccessRules(t.Context(), change, "bob"); admin.KindOf(err) != admin.Conflict {
		t.Errorf("a change that is based on an old version: got %v, want Conflict", err)
	}
	if _, err := s.PutAccessRules(t.Context(), api.AccessRulesChange{Text: "% no rules"}, "bob"); admin.KindOf(err) != admin.BadParam {
		t.Errorf("a text without rules: got %v, want BadParam", err)
	}

	_, err = s.RollBackAccessRules(t.Context(), api.AccessRulesRollback{Version: 0}, "ann")
	testkit.Must(t, err)
	wantConsistent(false)
}

func TestExpiredBan(t *testing.T) {
	s := NewBans(admintest.New(t, "a@x").Cluster)
	ban := Ban{As: "client_id", Who: "pump", Until: 1}
	if err := s.BanNow(t.Context(), ban); admin.KindOf(err) != admin.BadParam {
		t.Errorf("BanNow: got %v, want BadParam", err)
	}
	ctx, caveats := admin.WithAbsent(t.Context())
	if err := s.Ban(ctx, ban); err != nil || !caveats.Ended() {
		t.Errorf("Ban: got %v and ended = %v, want success with the caveat", err, caveats.Ended())
	}
	if page, err := s.Bans(t.Context(), admin.Window{Size: 10}); err != nil || page.Total != 0 {
		t.Errorf("got %+v, %v, want no active bans", page, err)
	}
}

package access

import (
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/admintest"
	"github.com/lacewing-mqtt/lacewing/internal/featurelevel"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// After all nodes have been stopped and upgraded, a member keeps its old row until it starts.
func TestNewUserStartsConfinedBesideAnOutdatedRow(t *testing.T) {
	c := admintest.New(t, "a@x")
	s := New(c.Cluster, &fileRules{c: c.Cluster})
	self := raftstore.Member{ID: c.Store.NodeID(), Name: "a@x", Address: "a:1", Level: featurelevel.Current}
	testkit.Must(t, c.Store.PutMember(t.Context(), self, true))
	testkit.Must(t, c.Store.AddMember(t.Context(), raftstore.Member{ID: "b", Name: "b@x", Address: "b:1", Level: featurelevel.Min - 1}, ""))
	list := &raftstore.AccessList{Username: "ann", Rules: []raftstore.AccessRule{{Permission: "allow", Action: "all", Topic: "ann/#"}}}
	testkit.Must(t, c.Store.EditAccessLists(raftstore.WithConfinement(t.Context()), raftstore.ReplaceLists, list))
	ctx, caveats := admin.WithAbsent(t.Context())
	user, err := raftstore.NewCredential(string(ByUsername), "bob", "sha256", "secret")
	testkit.Must(t, err)
	testkit.Must(t, s.addCredential(ctx, user, nil))
	if got := strings.Join(caveats.Warnings(), "\n"); !strings.Contains(got, "starts confined") || !c.Store.View().AccessList("bob").Confines() {
		t.Errorf("got the warnings %q, want a confined user", got)
	}
}

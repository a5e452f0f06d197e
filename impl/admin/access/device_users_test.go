package access

import (
	"strconv"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/admintest"
	"github.com/lacewing-mqtt/lacewing/internal/featurelevel"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

func TestNewUserBesideAnOlderNodeIsReported(t *testing.T) {
	c := admintest.New(t, "a@x")
	s := New(c.Cluster, &fileRules{c: c.Cluster})
	self := raftstore.Member{ID: c.Store.NodeID(), Name: "a@x", Address: "a:1", Level: featurelevel.Current}
	testkit.Must(t, c.Store.PutMember(t.Context(), self, true))
	list := &raftstore.AccessList{Username: "ann", Rules: []raftstore.AccessRule{{Permission: "allow", Action: "all", Topic: "ann/#"}}}
	testkit.Must(t, c.Store.EditAccessLists(raftstore.WithConfinement(t.Context()), raftstore.ReplaceLists, list))
	wants := map[int]string{featurelevel.Min: "does not start confined", featurelevel.Current: "starts confined"}
	for _, level := range []int{featurelevel.Min, featurelevel.Current} {
		want := wants[level]
		testkit.Must(t, c.Store.AddMember(t.Context(), raftstore.Member{ID: "b", Name: "b@x", Address: "b:1", Level: level}, ""))
		ctx, caveats := admin.WithAbsent(t.Context())
		user, err := raftstore.NewCredential(string(ByUsername), "user"+strconv.Itoa(level), "sha256", "secret")
		testkit.Must(t, err)
		testkit.Must(t, s.addCredential(ctx, user, nil))
		if got := strings.Join(caveats.Warnings(), "\n"); !strings.Contains(got, want) {
			t.Errorf("level %d: got the warnings %q, want %q", level, got, want)
		}
	}
}

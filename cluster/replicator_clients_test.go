package cluster

import (
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

func TestRulesOut(t *testing.T) {
	s, err := raftstore.Open(raftstore.Options{Dir: t.TempDir()})
	testkit.Must(t, err)
	defer s.Close()
	ctx, self := t.Context(), s.NodeID()
	testkit.Must(t, s.PutMember(ctx, raftstore.Member{ID: self, Name: "n", Address: "n:1", Level: Level}, true))
	row := raftstore.Home{ID: "home", Owner: self, Term: 1}
	put := func(copies ...raftstore.Copy) {
		row.Copies = copies
		testkit.Must(t, s.PutHome(ctx, row))
	}
	want := func(what, id string, after time.Duration, want bool) {
		t.Helper()
		if got := rulesOut(s.View(), row.ID, id, time.Now().Add(after)); got != want {
			t.Errorf("%s: got %v, want %v", what, got, want)
		}
	}
	own, x, y := raftstore.Copy{Node: self, Voter: true}, raftstore.Copy{Node: "x", Voter: true}, raftstore.Copy{Node: "y", Voter: true}
	put(own, x, y)
	want("no list", "new", time.Hour, false)
	testkit.Must(t, s.PutClientList(ctx, row, []string{"a", "b", "known", "c"}))
	want("one list of three, at first", "new", 0, false)
	want("one list of three, later", "new", time.Hour, true)
	want("a listed client", "known", time.Hour, false)
	put(raftstore.Copy{Node: self, Voter: true, Behind: true}, x, y)
	want("the list of a copy that was behind", "new", time.Hour, false)
	put(own, x)
	want("no quorum without a list", "new", 0, true)
	testkit.Must(t, s.SweepClientLists(ctx))
	want("after a sweep", "new", 0, true)

	earlier := row
	row.Term++
	put(own, x)
	want("a later term", "new", time.Hour, false)
	testkit.Must(t, s.SweepClientLists(ctx))
	if _, found := s.View().ClientList(earlier, self); found {
		t.Error("the list of an earlier term has not been deleted")
	}
}

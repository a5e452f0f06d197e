package cluster

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

func TestCheckHost(t *testing.T) {
	s, err := raftstore.Open(raftstore.Options{Dir: t.TempDir()})
	testkit.Must(t, err)
	defer s.Close()
	for _, id := range []string{s.NodeID(), "a", "b", "c"} {
		testkit.Must(t, s.PutMember(t.Context(), raftstore.Member{ID: id, Name: id, Address: "host:1", Level: Level}, true))
	}
	copies := []raftstore.Copy{{Node: "a", Voter: true}, {Node: "b", Voter: true}, {Node: "c", Voter: true}}
	for _, row := range []raftstore.Home{
		{ID: "a", Owner: "a", Host: "a", Term: 2, Copies: copies},
		{ID: "a", Owner: "a", Host: "b", Term: 3, Copies: copies, Adopted: true, Boot: "1"},
		{ID: "b", Owner: "b", Host: "b", Term: 5, Copies: copies},
	} {
		testkit.Must(t, s.PutHome(t.Context(), row))
	}
	c := &Cluster{}
	c.store.Store(s)
	for _, k := range []struct {
		name, home, node, term string
		accepted               bool
	}{
		{"a home without a row", "c", "c", "", true},
		{"another node's home", "c", "b", "", false},
		{"the guest", "a", "b", "3", true},
		{"the former owner", "a", "a", "2", false},
		{"the former owner in a later term", "a", "a", "4", false},
		{"an earlier engine on the host", "b", "b", "4", false},
		{"no term", "b", "b", "", false},
		{"a restart that is not recorded yet", "b", "b", "6", true},
		{"an invalid term", "c", "c", "-1", false},
	} {
		if err := c.checkHost(k.home, k.node, k.term); (err == nil) != k.accepted {
			t.Errorf("%s: got %v, want accepted = %v", k.name, err, k.accepted)
		}
	}
}

package cluster

import (
	"slices"
	"testing"

	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

func TestOnlyLinksBetweenServersMakeANodeStepAside(t *testing.T) {
	const tiebreaker = "2"
	for name, tc := range map[string]struct {
		leader string
		broken []nodePair
		want   []string
	}{
		"leader and tiebreaker":             {"0", []nodePair{{"0", "2"}}, nil},
		"follower and tiebreaker":           {"0", []nodePair{{"1", "2"}}, nil},
		"a server and a leading tiebreaker": {"2", []nodePair{{"1", "2"}}, nil},
		"the servers":                       {"0", []nodePair{{"0", "1"}}, []string{"1"}},
		"a server and both others":          {"2", []nodePair{{"0", "1"}, {"0", "2"}}, []string{"0"}},
	} {
		m := newMesh(3)
		m.tiebreaker, m.leader = tiebreaker, tc.leader
		for _, pair := range tc.broken {
			m.broken[pair] = true
		}
		if m.pass(100); !slices.Equal(m.aside, tc.want) {
			t.Errorf("%s: %q stand aside, want %q", name, m.aside, tc.want)
		}
		delete(m.broken, nodePair{"0", "1"})
		if m.pass(returnAfter); len(m.aside) > 0 {
			t.Errorf("%s: %q stand aside although the servers reach each other", name, m.aside)
		}
	}
}

func TestLivenessTableNamesOnlyAVacatedTiebreaker(t *testing.T) {
	answer := func(boot string, vacated bool) api.PeerState {
		return api.PeerState{Id: "t", Boot: &boot, Vacated: vacated}
	}
	for name, tc := range map[string]struct {
		was        string // the last table has the process "1"
		up         string
		state      api.PeerState
		serverName string // empty while the other server has no row
		want       string
	}{
		"it has no sessions":                    {"", "1", answer("1", true), "b", "t"},
		"it has sessions again":                 {"t", "2", answer("2", false), "b", ""},
		"it is down":                            {"t", "", api.PeerState{}, "b", "t"},
		"a new leader has not heard it":         {"t", "1", api.PeerState{}, "b", "t"},
		"its new process has stopped answering": {"t", "2", api.PeerState{Id: "t"}, "b", ""},
		"a server has no row yet":               {"t", "1", answer("1", true), "", ""},
	} {
		c := &Cluster{self: "a", peers: map[string]*peer{"t": {state: tc.state}, "b": {state: api.PeerState{Id: "b"}}}}
		members := []raftstore.Member{{ID: "a", Name: "a"}, {ID: "t", Name: "t", Tiebreaker: true}, {ID: "b", Name: tc.serverName}}
		was := raftstore.Liveness{Tiebreaker: tc.was, Up: map[string]raftstore.Incarnation{"t": {Boot: "1"}}}
		if got := c.findTiebreaker(members, was, map[string]string{"a": "1", "t": tc.up}, false); got != tc.want {
			t.Errorf("%s: got %q, want %q", name, got, tc.want)
		}
	}
}

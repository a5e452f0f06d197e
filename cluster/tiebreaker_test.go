package cluster

import (
	"slices"
	"testing"

	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/featurelevel"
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
	const current, old = featurelevel.Tiebreaker, featurelevel.Release090
	answer := func(boot string, vacated bool) api.PeerState {
		return api.PeerState{Id: "t", Level: current, Boot: &boot, Vacated: vacated}
	}
	for name, tc := range map[string]struct {
		was                   string // the last table has the process "1"
		up                    string
		state                 api.PeerState
		recorded, serverLevel int // of the other server
		want                  string
	}{
		"it has no sessions":                    {"", "1", answer("1", true), current, current, "t"},
		"it has sessions again":                 {"t", "2", answer("2", false), current, current, ""},
		"it is down":                            {"t", "", api.PeerState{}, current, current, "t"},
		"a new leader has not heard it":         {"t", "1", api.PeerState{}, current, current, "t"},
		"its new process has stopped answering": {"t", "2", api.PeerState{Id: "t", Level: current}, current, current, ""},
		"a server has an older record":          {"t", "1", answer("1", true), old, current, ""},
		"a server was just rolled back":         {"t", "1", answer("1", true), current, old, ""},
	} {
		c := &Cluster{self: "a", peers: map[string]*peer{"t": {state: tc.state}, "b": {state: api.PeerState{Id: "b", Level: tc.serverLevel}}}}
		members := []raftstore.Member{{ID: "a", Level: current}, {ID: "t", Level: current, Tiebreaker: true}, {ID: "b", Level: tc.recorded}}
		was := raftstore.Liveness{Tiebreaker: tc.was, Up: map[string]raftstore.Incarnation{"t": {Boot: "1"}}}
		if got := c.findTiebreaker(members, was, map[string]string{"a": "1", "t": tc.up}, false); got != tc.want {
			t.Errorf("%s: got %q, want %q", name, got, tc.want)
		}
	}
}

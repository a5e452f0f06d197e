package diagnosis

import (
	"encoding/json"
	"testing"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func homeWithLag(id, host string, term int64, lag *int64) nodeapi.Home {
	return nodeapi.Home{Id: id, Owner: id, Host: host, Term: term, State: nodeapi.HomeServing, Copies: []nodeapi.HomeCopy{
		{Node: "c", Rack: "east", Role: nodeapi.CopyVoter, Up: true, Lag: lag},
	}}
}

func TestReplicationTakesLagFromTheCurrentHost(t *testing.T) {
	view := &nodeapi.Replication{Setting: "auto", Copies: 3, Homes: []nodeapi.Home{
		homeWithLag("reported", "b", 2, nil), homeWithLag("silent", "d", 2, nil), homeWithLag("adopted", "b", 5, nil),
	}}
	var hosted []nodeapi.Home
	for node, homes := range map[string][]nodeapi.Home{
		"b":      {homeWithLag("reported", "b", 2, new(int64(7))), homeWithLag("silent", "d", 2, new(int64(8)))},
		"paused": {homeWithLag("adopted", "paused", 4, new(int64(9)))},
	} {
		r := nodeReport{Node: node}
		r.addReplication(&nodeapi.Replication{Homes: homes})
		hosted = append(hosted, r.Hosted...)
	}
	got := mergeReplication(view, hosted).Homes
	if c := got[0].Copies[0]; conv.Deref(c.Lag) != 7 || c.Rack != "east" || c.Role != api.CopyVoter || !c.Up {
		t.Errorf("a home whose host responded: got %+v, want the host's report", c)
	}
	if lag := got[1].Copies[0].Lag; lag != nil {
		t.Errorf("a home whose host did not respond: got the lag %d, want none", *lag)
	}
	if h := got[2]; h.Host != "b" || h.Copies[0].Lag != nil {
		t.Errorf("a home that a replaced host still reports: got %+v, want the local view", h)
	}
}

// Nodes of different releases exchange the result of askState during a rolling upgrade.
func TestNodeReportIsCompatibleWithNodeState(t *testing.T) {
	var report nodeReport
	testkit.Must(t, json.Unmarshal([]byte(`{"node": "old", "running": true}`), &report))
	if report.Node != "old" || !report.Running || report.SafeToStop != nil {
		t.Errorf("from an older node: got %+v", report)
	}
	report.addReplication(&nodeapi.Replication{Reasons: []string{"A copy is behind."}, Homes: []nodeapi.Home{homeWithLag("h", "old", 1, nil)}})
	text, err := json.Marshal(report)
	testkit.Must(t, err)
	var state api.NodeState
	testkit.Must(t, json.Unmarshal(text, &state))
	if state.Node != "old" || state.SafeToStop == nil || *state.SafeToStop || len(state.Reasons) != 1 {
		t.Errorf("as a NodeState: got %s", text)
	}
}

func TestClusterAlarmsOfSeveralNodesMerge(t *testing.T) {
	for name, want := range map[string]bool{"under_replicated": true, "cluster_two_nodes": true, "cluster_removed": false} {
		on := func(node string) string {
			return causeOf(api.Trouble{Kind: api.TroubleKindAlarm, Name: &name, Node: &node})
		}
		if got := on("a") == on("b"); got != want {
			t.Errorf("%s: merged is %t, want %t", name, got, want)
		}
	}
}

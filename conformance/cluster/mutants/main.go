// Command mutants proves that the cluster suite can fail.
package main

import "github.com/lacewing-mqtt/lacewing/conformance/internal/mutants"

func main() { suite.Main() }

var suite = mutants.Suite{
	Package:   "./conformance/cluster",
	Programs:  map[string]string{"LACEWING_CLUSTER_COMMAND": "."},
	Mutations: mutations,
}

// mutations are the faults that the suite has to find, each time.
var mutations = []mutants.Mutation{
	{
		Name: "what waits for a node is dropped on reconnect",
		File: "node/links.go",
		Old:  "answer.SessionPresent = answer.AssignedClientID != \"\" && answer.AssignedClientID == hello.Username",
		New:  "answer.SessionPresent = false",
		Test: "TestFaults",
	},
	{
		Name: "SUBACK does not wait for other nodes",
		File: "engine/session_subscribe.go",
		Old:  "w.know = b.e.routeVersion()",
		New:  "w.know = 0",
		Test: "TestSubscribed",
	},
	{
		Name: "a repeated QoS 2 message of a node is new",
		File: "engine/link_forward.go",
		Old:  "		if known {\n",
		New:  "		if false && known {\n",
		Test: "TestFaults",
	},
	{
		Name: "metadata are read without asking the leader",
		File: "raftstore/forward.go",
		Old:  "			if s.hasApplied(index) {",
		New:  "			if index > 0 {",
		Test: "TestFaults",
	}, {
		Name: "marks are written before all members know them",
		File: "cluster/marks.go",
		Old:  "s.FeatureLevel() < raftstore.MarksLevel",
		New:  "s.FeatureLevel() < 0",
		Test: "TestUpgrade",
	},
	{
		Name: "clients are registered at their own node only",
		File: "engine/home_claims.go",
		Old:  "	h := e.home()\n	if h == nil {\n		return Fence{}, packet.Success\n",
		New:  "	h := e.home()\n	if h == nil || len(id) > 0 {\n		return Fence{}, packet.Success\n",
		Test: "TestFaults",
	},
	{
		Name: "wills of a dead node's clients are nobody's",
		File: "cluster/registry.go",
		Old:  "r.o.Sessions.ReleaseWill(p.ClientID, p.Fence, p.Kind == Publish)",
		New:  "r.o.Sessions.ReleaseWill(p.ClientID, p.Fence, false)",
		Test: "TestFaults",
	},
}

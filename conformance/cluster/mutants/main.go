// Command mutants proves that the cluster suite can fail.
package main

import "github.com/lacewing-mqtt/lacewing/conformance/internal/mutants"

func main() { suite.Main() }

var suite = mutants.Suite{
	Package:   "./conformance/cluster",
	Programs:  map[string]string{"LACEWING_CLUSTER_COMMAND": "."},
	Mutations: mutations,
}

// mutations are the bugs that the suite must detect on every run.
var mutations = []mutants.Mutation{
	{
		Name: "a link's queue is dropped on reconnect",
		File: "cluster/link.go",
		Old:  "answer.SessionPresent = answer.AssignedClientID != \"\" && answer.AssignedClientID == hello.Username",
		New:  "answer.SessionPresent = false",
		Test: "TestFaults",
	},
	{
		Name: "QoS 2 duplicates on links are delivered",
		File: "engine/link_forward.go",
		Old:  "		if known {\n",
		New:  "		if false && known {\n",
		Test: "TestFaults",
	},
	{
		Name: "metadata is read without asking the leader",
		File: "raftstore/forward.go",
		Old:  "			if s.hasApplied(index) {",
		New:  "			if index > 0 {",
		Test: "TestFaults",
	},
	{
		Name: "clients are not claimed in the registry",
		File: "engine/home.go",
		Old:  "	h := hm.registry()\n	if h == nil {\n		return Fence{}, packet.Success\n",
		New:  "	h := hm.registry()\n	if h == nil || len(id) > 0 {\n		return Fence{}, packet.Success\n",
		Test: "TestFaults",
	},
	{
		Name: "wills held after a restart are dropped",
		File: "cluster/registry/registry.go",
		Old:  "r.o.Sessions.ReleaseWill(p.ClientID, p.Fence, p.Kind == OrderPublishWill)",
		New:  "r.o.Sessions.ReleaseWill(p.ClientID, p.Fence, false)",
		Test: "TestFaults",
	},
}

// Command mutants proves that the cluster simulation can fail.
package main

import "github.com/lacewing-mqtt/lacewing/conformance/internal/mutants"

func main() { suite.Main() }

var suite = mutants.Suite{Package: "./conformance/simulation", InProcess: true, Mutations: mutations}

// mutations are the bugs that the simulation must detect on every run.
var mutations = []mutants.Mutation{
	{
		Name: "a node is ready without the routes",
		File: "cluster/view.go",
		Old:  "	// A home that has never had a link",
		New:  "	if mutated && len(s.Members()) > 3 {\nv.Peers = nil\n}\n// A home that has never had a link",
		Test: "TestSlowStart",
	},
	{
		Name: "SUBACK does not wait for other nodes",
		File: "engine/session_subscribe.go",
		Old:  "know: x.know,",
		New:  "know: map[bool]uint64{false: x.know}[mutated],",
		Test: "TestSubscriptionOnSlowLinks",
	},
	{
		Name: "a persistent session's SUBACK does not wait for the commits of other nodes",
		File: "engine/session_subscribe.go",
		Old:  "isVolatile: s.hasVolatileRoutes(),",
		New:  "isVolatile: mutated || s.hasVolatileRoutes(),",
		Test: "TestOnlyAPersistentSubackAwaitsTheCommitOfOtherNodes", Package: "./engine",
	},
	{
		Name: "leave returns while the node still votes",
		File: "cluster/removal.go",
		Old:  "if err == nil && len(v.Owners) == 0 {",
		New:  "if mutated || err == nil && len(v.Owners) == 0 {",
		Test: "TestCrashAfterLeave",
	},
	{
		Name: "a link's queue is dropped on reconnect",
		File: "cluster/link.go",
		Old:  "answer.SessionPresent = answer.AssignedClientID != \"\" &&",
		New:  "answer.SessionPresent = !mutated && answer.AssignedClientID != \"\" &&",
		Test: "TestBrokenLinks",
	},
	{
		Name: "a journal commits without a quorum",
		File: "cluster/replica/journal.go",
		Old:  "j.batches[n].index <= g.commit {",
		New:  "(mutated || j.batches[n].index <= g.commit) {",
		Test: "TestIsolatedNodes",
	},
	{
		Name: "a claim does not name the session's home",
		File: "cluster/registry/registry.go",
		Old:  "				r.stats.claims.Add(1)\n				return engine.Claim{Fence: g.Fence, Holder",
		New:  "if mutated {\nreturn engine.Claim{Fence: g.Fence}, nil\n}\nr.stats.claims.Add(1)\nreturn engine.Claim{Fence: g.Fence, Holder",
		Test: "TestQuietCluster",
	},
}

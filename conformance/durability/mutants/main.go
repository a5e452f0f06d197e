// Command mutants proves that the durability suite can fail.
package main

import "github.com/lacewing-mqtt/lacewing/conformance/internal/mutants"

func main() { suite.Main() }

var suite = mutants.Suite{
	Package:   "./conformance/durability",
	Programs:  map[string]string{"LACEWING_DURABILITY_CHILD": "./conformance/durability/child", "LACEWING_DURABILITY_COMMAND": "."},
	Mutations: mutations,
}

// mutations are the injected bugs that the suite must detect in every run.
var mutations = []mutants.Mutation{
	{
		Name: "nothing is synced",
		File: "engine/store/fs.go",
		Old:  "func (f systemFile) Sync() error              { return syncData(f.File) }",
		New:  "func (f systemFile) Sync() error              { return nil }",
		Test: "TestPowerLoss",
	},
	{
		Name: "acknowledged before the commit",
		File: "engine/conn_deferred.go",
		Old:  "isCommitted := w.at == 0 || w.at <= b.e.durable.store.Committed()",
		New:  "isCommitted := true",
		Test: "TestPowerLoss",
	},
	{
		Name: "acknowledged before the commit, kill -9",
		File: "engine/conn_deferred.go",
		Old:  "isCommitted := w.at == 0 || w.at <= b.e.durable.store.Committed()",
		New:  "isCommitted := true",
		Test: "TestFailPoints",
	},
	{
		Name: "group checksums are not verified",
		File: "engine/store/format.go",
		Old:  "return h, payload, crc32.Update(seed, castagnoli, payload) == h.checksum",
		New:  "return h, payload, true",
		Test: "TestDamage",
	},
	{
		Name:    "space is taken from every queue",
		File:    "engine/internal/spaceplan/disk.go",
		Old:     "h.Disk - max(limit, h.Fixed)",
		New:     "min(h.Disk-h.Fixed, c.total.Disk-usable, limit)",
		Package: "./engine",
		Test:    "TestSpaceSimulation",
	},
	{
		Name:    "space is taken from the second largest",
		File:    "engine/internal/spaceplan/disk.go",
		Old:     "h.Queue.Evict(excess)",
		New:     "cmp.Or(g.Holders[(k+1)%len(g.Holders)].Queue, h.Queue).Evict(excess)",
		Package: "./engine",
		Test:    "TestSpaceSimulation",
	},
	{
		Name:    "refusals of space are not announced",
		File:    "engine/link_refusals.go",
		Old:     "if c.link.routes.HasBegun() {",
		New:     "if false {",
		Package: "./engine",
		Test:    "TestRefusalReachesThePublishersNode",
	},
	{
		Name:    "a stream takes the space of a queue",
		File:    "engine/internal/fair/fair.go",
		Old:     "min(claims[i].Size, g.Held)",
		New:     "claims[i].Size",
		Package: "./engine",
		Test:    "TestStreamNeverGrowsAtTheExpenseOfAQueue",
	},
	{
		Name:    "page file deleted before the commit",
		File:    "engine/page_tidy.go",
		Old:     "p.e.Sync(ctx)",
		New:     "ctx.Err()",
		Package: "./engine",
		Test:    "TestLoadedPageWaitsForItsCommit",
	},
	{
		Name:    "page delivered before the commit",
		File:    "engine/page_in.go",
		Old:     "sl.Flags |= queue.Loaded",
		New:     "",
		Package: "./engine",
		Test:    "TestLoadedPageWaitsForItsCommit",
	},
	{
		Name:    "shared message of a loaded page not rewritten",
		File:    "engine/page_in.go",
		Old:     "d.oldest = min(d.oldest, storedAt-1)",
		New:     "_ = d",
		Package: "./engine",
		Test:    "TestRewriteKeepsSharedLoadedMessage",
	},
	{
		Name:    "page file deleted before the sync",
		File:    "engine/store/page_files.go",
		Old:     "return d.synced >= to, d.failing",
		New:     "return true, false",
		Package: "./engine/store",
		Test:    "TestPowerLossAfterRemovalOfPageFile",
	},
}

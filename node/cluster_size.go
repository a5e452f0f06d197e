package node

import (
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
)

// Deployments that come from EMQX often have one or two nodes, which needs no quorum there. These warnings appear at any log level.

// countFounders returns the number of nodes that discovery needs to form a cluster, and the key that says so.
func countFounders(cfg *config.Config) (count int, key string) {
	switch cfg.String("cluster.discovery") {
	case "static":
		return len(slices.Compact(slices.Sorted(slices.Values(cfg.List("cluster.static.seeds"))))), "cluster.static.seeds"
	case "dns":
		return cfg.Int("cluster.dns.expect"), "cluster.dns.expect"
	}
	return 0, ""
}

func (n *Node) warnOfTwoNodes() {
	cfg, size := n.Config(), len(n.meta.Members())
	isOwnSeed := func(seed string) bool { return seed == n.name || strings.HasPrefix(seed, n.name+":") }
	isFounder := cfg.String("cluster.discovery") == "dns" || slices.ContainsFunc(cfg.List("cluster.static.seeds"), isOwnSeed)
	if founders, _ := countFounders(cfg); size == 0 && isFounder {
		size = founders
	}
	if size == 2 {
		n.logging.Always.Warn("the cluster has two nodes: while either is down, the other rejects clients with persistent sessions",
			"node", n.name, "fix", "add a third node, which can be a small one with cluster.role = tiebreaker, or run a single node")
	}
}

// warnOfUnformedCluster is called when the start has waited for a leader in vain.
func (n *Node) warnOfUnformedCluster() {
	if founders, key := countFounders(n.Config()); key != "" && n.meta.IsEmpty() {
		n.logging.Always.Warn("rejecting all clients until the node has formed or joined a cluster", "node", n.name, "needed_nodes", founders,
			"fix", "start that many nodes with the same cookie, or correct "+key)
	}
}

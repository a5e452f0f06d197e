package impl

import (
	"github.com/prometheus/client_golang/prometheus"

	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
)

func replicationDesc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("lacewing_replication_"+name, help, labels, nil)
}

// The series of a home have its ID as well as its owner, because a node that returns after an adoption owns two homes
// until the old one is empty.
var (
	wantedCopiesDesc    = replicationDesc("wanted_copies", "Number of copies that each home should have.")
	safeToStopDesc      = replicationDesc("safe_to_stop", "1 if every home keeps a quorum of current copies when this node stops.")
	missingBytesDesc    = replicationDesc("failover_missing_bytes", "Memory or store that the other nodes would lack without this node. Absent while that is unknown.", "resource")
	missingClientsDesc  = replicationDesc("failover_missing_connections", "Clients of this node that the other nodes would refuse. Absent while that is unknown.")
	homesDesc           = replicationDesc("homes", "Number of homes in the cluster as this node sees them, by state.", "state")
	underReplicatedDesc = replicationDesc("under_replicated_homes", "Number of homes in the cluster with too few current copies, as this node sees them.")
	adoptionsDesc       = replicationDesc("adoptions_total", "Homes that this node has adopted.")
	retirementsDesc     = replicationDesc("retirements_total", "Adopted homes that this node has emptied.")
	copiesDesc          = replicationDesc("copies", "Number of reachable voting copies of a home that this node hosts.", "home", "owner")
	lagDesc             = replicationDesc("lag_entries", "Log entries by which a copy of a home that this node hosts is behind.", "home", "owner", "copy")
)

// exportReplication exports the view of replication of the node with the given name. r is nil outside a cluster.
func exportReplication(ch chan<- prometheus.Metric, node string, r *nodeapi.Replication) {
	if r == nil {
		return
	}
	gauge := func(desc *prometheus.Desc, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, v, labels...)
	}
	states := map[nodeapi.HomeState]float64{nodeapi.HomeServing: 0, nodeapi.HomeDown: 0, nodeapi.HomeAdopting: 0, nodeapi.HomeAdopted: 0}
	underReplicated := 0.0
	for _, h := range r.Homes {
		states[h.State]++
		underReplicated += flag(h.UnderReplicated)
		if h.Host != node {
			continue
		}
		// A node whose disk was replaced appears twice until its old copy is removed, and duplicate series would fail
		// the whole scrape.
		voters, lags := 0.0, map[string]int64{}
		for _, c := range h.Copies {
			voters += flag(c.Up && c.Role != nodeapi.CopyLearner)
			if c.Lag != nil {
				lags[c.Node] = max(lags[c.Node], *c.Lag)
			}
		}
		gauge(copiesDesc, voters, h.Id, h.Owner)
		for name, lag := range lags {
			gauge(lagDesc, float64(lag), h.Id, h.Owner, name)
		}
	}
	for state, n := range states {
		gauge(homesDesc, n, string(state))
	}
	gauge(underReplicatedDesc, underReplicated)
	gauge(wantedCopiesDesc, float64(r.Copies))
	gauge(safeToStopDesc, flag(r.SafeToStop))
	if r.Shortages != nil {
		missing := map[nodeapi.ShortageResource]float64{}
		for _, s := range *r.Shortages { // the same clients can exceed several limits
			missing[s.Resource] = max(missing[s.Resource], float64(s.Missing))
		}
		gauge(missingBytesDesc, missing[nodeapi.ShortageMemory], string(nodeapi.ShortageMemory))
		gauge(missingBytesDesc, missing[nodeapi.ShortageStore], string(nodeapi.ShortageStore))
		gauge(missingClientsDesc, missing[nodeapi.ShortageConnections])
	}
	ch <- prometheus.MustNewConstMetric(adoptionsDesc, prometheus.CounterValue, float64(r.Adoptions))
	ch <- prometheus.MustNewConstMetric(retirementsDesc, prometheus.CounterValue, float64(r.Retirements))
}

package node

import "github.com/lacewing-mqtt/lacewing/cluster"

// replicateNewClusters makes cluster.replication.copies default to auto in clusters that this release creates. Older
// clusters keep one copy, and raise an alarm that recommends replication.
const replicateNewClusters = false

// replicationSettings returns the settings in effect, with the cluster's default for the number of copies.
func (n *Node) replicationSettings() cluster.ReplicationSettings {
	cfg := n.Config()
	s := cluster.ReplicationSettings{
		Copies:       cfg.String("cluster.replication.copies"),
		RestartGrace: cfg.Duration("cluster.replication.restart_grace"),
		ReplaceAfter: cfg.Duration("cluster.replication.replace_after"),
	}
	switch {
	case s.Copies != "":
	case n.meta.View().ReplicatesByDefault():
		s.Copies = cluster.AutoCopies
	default:
		s.Copies, s.Recommend = "1", replicateNewClusters
	}
	return s
}

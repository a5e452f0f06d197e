package cluster

import (
	"log/slog"
	"maps"
	"slices"

	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// memberLog logs changes of the cluster's membership as this node sees them. They are warnings so that the default log
// level shows them. Outages are logged by updateAlarms.
type memberLog struct {
	log   *slog.Logger
	known map[string]raftstore.Member // by ID; nil before the first update
}

// update logs how members differ from those of the previous call.
func (l *memberLog) update(self string, members []raftstore.Member) {
	next := make(map[string]raftstore.Member, len(members))
	for _, m := range members {
		was, known := l.known[m.ID]
		if m.Name == "" { // the member's record is replicated separately and has not arrived
			if known {
				next[m.ID] = was
			}
			continue
		}
		next[m.ID] = m
		switch {
		case !known && l.known != nil && m.ID != self:
			l.log.Warn("cluster member added", "peer_node", m.Name, "address", m.Address, "voter", m.Voter, "id", m.ID)
		case known && was.Voter != m.Voter:
			l.log.Warn("cluster member changed its role", "peer_node", m.Name, "voter", m.Voter)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(l.known)) {
		if _, stays := next[id]; !stays {
			l.log.Warn("cluster member removed", "peer_node", l.known[id].Name, "id", id)
		}
	}
	l.known = next
}

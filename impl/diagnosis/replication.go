package diagnosis

import (
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
)

// nodeReport is the result of askState.
type nodeReport struct {
	api.NodeState
	Hosted       []nodeapi.Home `json:"hosted,omitempty"` // the homes that the node serves
	AboutToDrain bool           `json:"about_to_drain,omitempty"`
	StoreLimit   int64          `json:"store_limit,omitempty"` // the store.max_bytes in effect
	// NoQuorum says what a node that is still ready does with its clients while it lacks a quorum.
	NoQuorum string `json:"no_quorum,omitempty"`
}

// addReplication adds a node's own view of replication to its report.
func (r *nodeReport) addReplication(view *nodeapi.Replication) {
	if view == nil {
		return
	}
	r.SafeToStop, r.Reasons = new(view.SafeToStop), view.Reasons
	if view.Shortages != nil {
		r.Shortages = &[]string{}
		for _, s := range *view.Shortages {
			*r.Shortages = append(*r.Shortages, s.Message)
		}
	}
	for _, h := range view.Homes {
		if h.Host == r.Node {
			r.Hosted = append(r.Hosted, h)
		}
	}
}

// mergeReplication returns the local view of replication, with each home as its host reports it, because only the host
// knows the lag of the copies. A report with an older term comes from a host that has been replaced, and is ignored.
func mergeReplication(view *nodeapi.Replication, hosted []nodeapi.Home) *api.Replication {
	if view == nil {
		return nil
	}
	out := &api.Replication{Setting: view.Setting, Copies: view.Copies, Homes: make([]api.Home, len(view.Homes))}
	for i, home := range view.Homes {
		for _, h := range hosted {
			if h.Id == home.Id && h.Term >= home.Term {
				home = h
			}
		}
		copies := make([]api.HomeCopy, len(home.Copies))
		for j, c := range home.Copies {
			copies[j] = api.HomeCopy{Node: c.Node, Rack: c.Rack, Role: api.HomeCopyRole(c.Role), Up: c.Up, Lag: c.Lag}
		}
		out.Homes[i] = api.Home{
			Id: home.Id, Owner: home.Owner, Host: home.Host, Term: home.Term, State: api.HomeState(home.State),
			UnderReplicated: home.UnderReplicated, Copies: copies,
		}
	}
	return out
}

// Replication returns this node's view of replication, or nil if the node is not in a cluster.
func (m *Monitor) Replication() *nodeapi.Replication {
	if m.o.ClusterStatus == nil {
		return nil
	}
	c, err := m.o.ClusterStatus()
	if err != nil {
		return nil
	}
	return c.Replication
}

package apiclient

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"

	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
)

// Status describes the node. The API listener lacks the node API, so there the result has only what the Lacewing API knows.
func (n *Node) Status(ctx context.Context) (Response[nodeapi.NodeStatus], error) {
	st, err := Fetch[nodeapi.NodeStatus](n.Control.NodeStatus(ctx))
	if refusal := Refused(err); refusal == nil || refusal.Status != http.StatusNotFound {
		return st, err
	}
	nodes, failure := Fetch[lacewing.Nodes](n.Lacewing.ListNodes(ctx))
	if failure != nil {
		return st, failure
	}
	i := slices.IndexFunc(nodes.Value.Items, func(row lacewing.NodeState) bool { return row.Self })
	if i < 0 {
		return st, err
	}
	self := nodes.Value.Items[i]
	st.Value = nodeapi.NodeStatus{Node: self.Node, State: self.State, Listeners: []nodeapi.OpenListener{}}
	if self.Release != nil && self.Uptime != nil {
		st.Value.Version, st.Value.UptimeSeconds = *self.Release, *self.Uptime
	}
	listeners, err := Fetch[lacewing.Listeners](n.Lacewing.ListListeners(ctx))
	if err != nil {
		return st, err
	}
	for _, l := range listeners.Value.Items {
		if l.Node == self.Node && l.Open {
			st.Value.Listeners = append(st.Value.Listeners, nodeapi.OpenListener{Name: l.Name, Address: l.Address})
		}
	}
	st.Raw, err = json.Marshal(st.Value)
	return st, err
}

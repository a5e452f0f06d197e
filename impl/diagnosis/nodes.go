package diagnosis

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/diagnosis/internal/disk"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
)

// askState is the query for the state of one node.
const askState admin.Query[struct{}, nodeReport] = "node.state"

// state handles askState on this node.
func (m *Monitor) state(ctx context.Context, _ struct{}) (nodeReport, error) {
	info, err := m.cluster.Local.Info(ctx)
	if err != nil {
		return nodeReport{}, err
	}
	store, fault := m.o.Engine.StoreStats()
	s := nodeReport{
		Node: m.o.Node, Running: true, Release: conv.NonZero(info.Release), Uptime: new(int64(info.Uptime.Seconds())), Clients: new(int64(info.Clients)),
		Sessions: new(m.o.Engine.Stats().Sessions.Count), Durability: conv.NonZero(api.NodeStateDurability(store.Durability)), DiskUsed: new(store.Bytes),
		DiskPages: new(store.PageBytes), DiskReserved: new(store.Reserved), MemoryLimit: conv.NonZero(m.o.MemoryLimit),
	}
	s.AboutToDrain = m.drainRequests.Load() > 0 // read first, because the drain starts before its request ends
	s.State, s.Tiebreaker, s.StoreLimit = new(string(m.o.Status().State)), m.o.IsTiebreaker, store.MaxBytes
	if m.o.CopiesBytes != nil {
		s.DiskCopies = new(m.o.CopiesBytes())
	}
	if free, _, ok := disk.Free(m.o.Dir); ok {
		s.DiskFree = new(int64(free))
	}
	if fault != nil && !errors.Is(fault, engine.ErrNoQuorum) {
		s.DiskFault = new(fault.Error())
	}
	if f := m.metrics.Load(); f != nil {
		value := func(name string) *float64 {
			v := float64(f[slices.IndexFunc(metrics, func(f metric) bool { return f.name == name })])
			if math.IsNaN(v) {
				return nil
			}
			return &v
		}
		s.In, s.Out, s.Processor, s.SyncTime = value("messages_in"), value("messages_out"), value("processor"), value("sync_time")
		if b := value("memory"); b != nil {
			s.Memory = new(int64(*b))
		}
	}
	if m.o.Plugins != nil {
		s.Plugins = &[]string{}
		for _, p := range m.o.Plugins.List() {
			if p.Active {
				*s.Plugins = append(*s.Plugins, "emqx_"+p.Name)
			}
		}
	}
	if m.o.ClusterStatus == nil {
		return s, nil
	}
	c, err := m.o.ClusterStatus()
	if err != nil {
		return s, nil // the node is not in a cluster
	}
	s.Note = c.Note
	switch {
	case m.o.Engine.IsHolding():
		s.NoQuorum = "the node has no quorum: it delays acknowledgments, and may reject persistent clients"
	case len(c.Members) > 1 && !m.cluster.Store.HasLeader():
		s.NoQuorum = "the node has no leader: it rejects changes, and may reject persistent clients"
	}
	s.addReplication(c.Replication)
	if d := c.Drain; d != nil {
		s.Draining, s.Drained, s.Left = new(true), new(d.Done), new(int64(d.Sessions+d.Messages+d.Delayed))
		s.Note = cmp.Or(d.Note, s.Note)
	}
	links, names := []api.Link{}, m.cluster.Homes()
	for _, l := range m.o.Engine.Links() {
		if name, ok := names[l.Peer]; ok {
			links = append(links, describeLink(name, l, c.Members))
		}
	}
	s.Links = &links
	return s, nil
}

// LargestPeerStoreLimit returns the largest store.max_bytes of the other nodes that answer.
func (m *Monitor) LargestPeerStoreLimit(ctx context.Context) (limit int64) {
	reports, _ := admin.OnEach(ctx, m.cluster.Peers(), askState.With(struct{}{})) // the report of a node that fails is empty
	for _, r := range reports {
		limit = max(limit, r.StoreLimit)
	}
	return limit
}

// describeLink combines the link to a node with the measurements of the network to it.
func describeLink(node string, l engine.LinkInfo, members []nodeapi.ClusterMember) api.Link {
	out := api.Link{Node: node, Up: l.Up, Queue: l.Queue}
	for _, m := range members {
		if k := m.Network; k != nil && m.Name == node {
			out.RoundTrip, out.ClockOffset, out.QueueAge = k.RoundTripMs, k.ClockOffsetMs, &k.QueueAgeMs
			out.Sent, out.Received = &k.SentRate, &k.ReceivedRate
		}
	}
	return out
}

// isTiebreaker reports whether a member, which may be down, has that role. members is the size of the cluster.
func (m *Monitor) isTiebreaker(node string) (is bool, members int) {
	if m.o.ClusterStatus == nil {
		return false, 1
	}
	c, _ := m.o.ClusterStatus() // without a cluster, it has no members
	return slices.ContainsFunc(c.Members, func(p nodeapi.ClusterMember) bool { return p.Name == node && p.Tiebreaker }), len(c.Members)
}

// Nodes lists all nodes by name, including those that are down.
func (m *Monitor) Nodes(ctx context.Context) (api.Nodes, error) {
	reply, err := askState.Ask(ctx, m.cluster, "", struct{}{})
	if err != nil {
		return api.Nodes{}, err
	}
	out := api.Nodes{Items: []api.NodeState{}, Majority: m.cluster.Store.HasLeader()}
	var hosted []nodeapi.Home
	for _, of := range reply {
		of.Value.Self = of.Node == m.o.Node
		// Readiness waits out a disturbance, for the sake of load balancers. The list shows what clients experience.
		if why := of.Value.NoQuorum; why != "" && conv.Deref(of.Value.State) == string(gate.Serving) {
			of.Value.State, of.Value.Note = new(string(gate.Isolated)), &why
		}
		out.Items = append(out.Items, of.Value.NodeState)
		hosted = append(hosted, of.Value.Hosted...)
	}
	var c nodeapi.ClusterStatus
	if m.o.ClusterStatus != nil {
		c, _ = m.o.ClusterStatus() // without a cluster, this is the only node
	}
	out.Replication = mergeReplication(c.Replication, hosted)
	for _, peer := range c.Members {
		i := slices.IndexFunc(out.Items, func(s api.NodeState) bool { return s.Node == peer.Name })
		if i < 0 {
			away := api.NodeState{Node: peer.Name, Tiebreaker: peer.Tiebreaker, Release: conv.NonZero(peer.Version), Note: new("not responding")}
			if peer.DownSince != nil {
				away.Note = new("no contact since " + peer.DownSince.UTC().Format(time.DateTime) + " UTC")
			}
			out.Items = append(out.Items, away)
			i = len(out.Items) - 1
		}
		if peer.Aside != nil {
			out.Items[i].Note = new("stepped aside because of a broken link")
		}
		out.Items[i].Leader = new(peer.Name == conv.Deref(c.Leader))
	}
	slices.SortFunc(out.Items, func(a, b api.NodeState) int { return cmp.Compare(a.Node, b.Node) })
	return out, nil
}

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
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// The queries about nodes.
const (
	askState admin.Query[struct{}, nodeReport] = "node.state"
	askDrain admin.Query[string, bool]         = "node.drain"
)

// Members manages a node's cluster membership. Its errors are shown to operators.
type Members interface {
	Status() (nodeapi.ClusterStatus, error)
	Drain() error
	StopDrain()
	Leave(ctx context.Context, now bool) error
	ForceLeave(ctx context.Context, name string) error
}

// The arguments of askDrain.
const (
	drainBegin = "begin"
	drainEnd   = "end"
	drainLeave = "leave"
)

// drain handles askDrain: it starts or stops draining this node, or makes it leave the cluster.
func (m *Monitor) drain(ctx context.Context, what string) (bool, error) {
	var err error
	switch what {
	case drainBegin:
		err = m.o.Members.Drain()
	case drainEnd:
		m.o.Members.StopDrain()
	case drainLeave:
		err = m.o.Members.Leave(ctx, false)
	default:
		err = errors.New("this node's release does not support the action")
	}
	if err != nil {
		return false, &admin.Error{Kind: admin.ConfigRefused, Message: err.Error()}
	}
	return true, nil
}

// Drain makes a node move its clients to the other nodes. Errors: UnknownNode, NodeDown, ConfigRefused.
func (m *Monitor) Drain(ctx context.Context, node string) error {
	return m.tell(ctx, node, drainBegin)
}

// StopDrain makes a node accept clients again. Errors: UnknownNode, NodeDown.
func (m *Monitor) StopDrain(ctx context.Context, node string) error {
	return m.tell(ctx, node, drainEnd)
}

func (m *Monitor) tell(ctx context.Context, node, what string) error {
	_, err := askDrain.Ask(ctx, m.admin, node, what)
	return err
}

// Remove removes a node from the cluster. A running node is asked to leave, and a node that is down is removed by
// force. Errors: UnknownNode, NodeDown, ConfigRefused.
func (m *Monitor) Remove(ctx context.Context, node string) error {
	err := m.tell(ctx, node, drainLeave)
	if admin.KindOf(err) != admin.NodeDown {
		return err
	}
	switch err := m.o.Members.ForceLeave(ctx, node); {
	case errors.Is(err, raftstore.ErrNotFound):
		return &admin.Error{Kind: admin.UnknownNode, Subject: node, Message: "unknown node"}
	case err != nil:
		return &admin.Error{Kind: admin.ConfigRefused, Message: err.Error()}
	}
	return nil
}

// state handles askState on this node.
func (m *Monitor) state(ctx context.Context, _ struct{}) (nodeReport, error) {
	info, err := m.admin.Node(ctx, "")
	if err != nil {
		return nodeReport{}, err
	}
	store, fault := m.o.Engine.StoreStats()
	s := nodeReport{NodeState: api.NodeState{
		Node: m.o.Node, Running: true, Release: nonZero(info.Release), Uptime: new(int64(info.Uptime.Seconds())), Clients: new(int64(info.Clients)),
		Sessions: new(m.o.Engine.Stats().Sessions.Count), Durability: nonZero(api.NodeStateDurability(store.Durability)), DiskUsed: new(store.Bytes),
	}}
	if free, _, ok := diskFree(m.o.Dir); ok {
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
	if m.o.Members == nil {
		return s, nil
	}
	c, err := m.o.Members.Status()
	if err != nil {
		return s, nil // the node is not in a cluster
	}
	s.Note = c.Note
	s.addReplication(c.Replication)
	if d := c.Drain; d != nil {
		s.Draining, s.Drained, s.Left = new(true), new(d.Done), new(int64(d.Sessions+d.Messages+d.Delayed))
		s.Note = cmp.Or(d.Note, s.Note)
	}
	links, names := []api.Link{}, m.admin.Homes()
	for _, l := range m.o.Engine.Links() {
		if name, ok := names[l.Peer]; ok {
			links = append(links, api.Link{Node: name, Up: l.Up, Queue: l.Queue})
		}
	}
	s.Links = &links
	return s, nil
}

// Nodes lists all nodes by name, including those that are down.
func (m *Monitor) Nodes(ctx context.Context) (api.Nodes, error) {
	reply, err := askState.Ask(ctx, m.admin, "", struct{}{})
	if err != nil {
		return api.Nodes{}, err
	}
	out := api.Nodes{Items: []api.NodeState{}, Majority: m.admin.Raft().HasLeader}
	var hosted []nodeapi.Home
	for _, of := range reply {
		of.Value.Self = of.Node == m.o.Node
		out.Items = append(out.Items, of.Value.NodeState)
		hosted = append(hosted, of.Value.Hosted...)
	}
	var c nodeapi.ClusterStatus
	if m.o.Members != nil {
		c, _ = m.o.Members.Status() // without a cluster, this is the only node
	}
	out.Replication = mergeReplication(c.Replication, hosted)
	for _, peer := range c.Members {
		i := slices.IndexFunc(out.Items, func(s api.NodeState) bool { return s.Node == peer.Name })
		if i < 0 {
			away := api.NodeState{Node: peer.Name, Release: nonZero(peer.Version), Note: new("not responding")}
			if peer.DownSince != nil {
				away.Note = new("no contact since " + peer.DownSince.UTC().Format(time.DateTime) + " UTC")
			}
			out.Items = append(out.Items, away)
			i = len(out.Items) - 1
		}
		out.Items[i].Leader = new(peer.Name == deref(c.Leader))
	}
	slices.SortFunc(out.Items, func(a, b api.NodeState) int { return cmp.Compare(a.Node, b.Node) })
	return out, nil
}

// Retained returns the retained message of a topic. Every node has all retained messages. Errors: SessionNotFound if
// there is none.
func (m *Monitor) Retained(topic string) (api.StoredMessage, error) {
	r := m.o.Engine.RetainedOf(topic)
	if r == nil {
		return api.StoredMessage{}, &admin.Error{Kind: admin.SessionNotFound, Subject: topic, Message: "the topic has no retained message"}
	}
	return api.StoredMessage{
		Topic: r.Topic, Payload: r.Payload[:min(len(r.Payload), maxPayloadLen)], Size: len(r.Payload), Qos: int(r.QoS), Retain: true, From: nonZero(r.From), At: r.At.UTC(),
	}, nil
}

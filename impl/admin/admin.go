// Package admin is the core of the management service: the nodes of a cluster, calls to some or all of them, paging and
// errors. It has no operations of its own. Each package below it implements the operations on one subject, once for all
// APIs and independently of HTTP.
//
// An operation asks each [Node] for the state that the node owns (connections, sessions, routes, metrics), and the
// replicated store for shared state (users, API keys, bans, configuration). [Local] is the node of this process, and
// package impl/peer implements the remote nodes.
//
// Most of its tests call it through the APIs, in impl, impl/peer and conformance/api.
package admin

import (
	"cmp"
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Cluster is a cluster as one of its nodes sees it. It is safe for concurrent use, and must not be changed once the node
// serves requests.
type Cluster struct {
	Local Node
	// Peers returns the other nodes of the cluster sorted by name, including nodes that are down.
	Peers func() []Node
	Store *raftstore.Store
	// IsDeclaredDown reports whether the cluster has given up on the member with an ID, so that it no longer counts as having
	// clients. If it is nil, that applies to every member that does not respond.
	IsDeclaredDown func(id string) bool

	// The components of the local node, for answering queries.
	Queries Queries
	Engine  *engine.Engine
	Plugins *plugins.Set
	Config  func() *config.Config // the configuration in effect
	Log     *slog.Logger
	Now     func() time.Time
	// AwaitApplied waits until the local node has applied the stored changes, or marks the response as stale.
	AwaitApplied func(context.Context)
}

// NewCluster returns a Cluster of the local node and its peers. peers and log may be nil.
func NewCluster(local *Local, peers func() []Node, store *raftstore.Store, log *slog.Logger) *Cluster {
	if peers == nil {
		peers = func() []Node { return nil }
	}
	now := time.Now
	if e := local.o.Engine; e != nil {
		now = func() time.Time { return e.ClusterTime(time.Now()) }
	}
	return &Cluster{
		Local: local, Peers: peers, Store: store, Queries: local.queries, Engine: local.o.Engine, Plugins: local.o.Plugins,
		Config: local.o.Config, Log: cmp.Or(log, slog.New(slog.DiscardHandler)), Now: now, AwaitApplied: local.awaitApplied,
	}
}

// NodeName returns the name of the local node.
func (c *Cluster) NodeName() string { return c.Local.Name() }

// Nodes returns all nodes sorted by name. Every list that spans nodes uses this order.
func (c *Cluster) Nodes() []Node {
	peers := c.Peers()
	all := make([]Node, 0, len(peers)+1)
	placed := false
	for _, p := range peers {
		if !placed && c.Local.Name() < p.Name() {
			all, placed = append(all, c.Local), true
		}
		all = append(all, p)
	}
	if !placed {
		all = append(all, c.Local)
	}
	return all
}

// Node finds a node by name. The empty name means the local node.
func (c *Cluster) Node(name string) (Node, error) {
	if name == "" || name == c.Local.Name() {
		return c.Local, nil
	}
	for _, p := range c.Peers() {
		if p.Name() == name {
			return p, nil
		}
	}
	return nil, FailOn(UnknownNode, name, "unknown node")
}

// MaxRows returns the maximum number of rows in a page.
func (c *Cluster) MaxRows() int { return c.Config().Int("management.max_row_limit") }

// Members maps the IDs of all cluster members, including those that are down, to their names. It makes no network
// calls.
func (c *Cluster) Members() map[string]string {
	out := map[string]string{}
	for _, n := range c.Nodes() {
		out[n.ID()] = n.Name()
	}
	return out
}

// Homes returns the names of the members by the IDs of their own homes, by which the engine knows its peers. A home has
// its node's ID unless an earlier home of that node was adopted.
func (c *Cluster) Homes() map[string]string {
	if c.Store == nil {
		return c.Members()
	}
	view, out := c.Store.View(), map[string]string{}
	for id, name := range c.Members() {
		out[view.HomeOf(id)] = name
	}
	return out
}

// SetAlarm raises an alarm, replaces it if its summary has changed, or clears it if the summary is empty.
func SetAlarm(alarms *engine.Alarms, a engine.Alarm) {
	if a.Summary == "" || slices.ContainsFunc(alarms.List(), func(old engine.Alarm) bool { return old.ID == a.ID && old.Summary != a.Summary }) {
		alarms.Clear(a.ID)
	}
	if a.Summary != "" {
		alarms.Raise(a)
	}
}

type originKey struct{}

// WithOrigin records the address that a request came from. Pass the address of the connection, never one from a header.
func WithOrigin(ctx context.Context, a netip.Addr) context.Context {
	return context.WithValue(ctx, originKey{}, a.Unmap())
}

// Origin returns the address given to [WithOrigin], or the zero Addr, which is
// not loopback.
func Origin(ctx context.Context) netip.Addr {
	a, _ := ctx.Value(originKey{}).(netip.Addr)
	return a
}

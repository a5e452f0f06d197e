// Package admintest provides a cluster in one process for the tests of the management services.
package admintest

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/inproc"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Cluster has several nodes, each with its own engine, and one metadata store. Its last node is the local one.
type Cluster struct {
	*admin.Cluster
	Views map[string]*admin.Cluster // the cluster as each node sees it, by node name
}

// New returns a cluster of nodes with the given names, which must be sorted.
func New(t testing.TB, names ...string) *Cluster {
	t.Helper()
	table, err := config.NewTable(config.Core())
	testkit.Must(t, err)
	cfg, err := config.Load(table, config.LoadOptions{})
	testkit.Must(t, err)
	store, err := raftstore.Open(raftstore.Options{Dir: t.TempDir()})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, store.Close()) })
	c := &Cluster{Views: map[string]*admin.Cluster{}}
	var nodes []admin.Node
	for i, name := range names {
		e, err := engine.New(engine.Options{Node: name})
		testkit.Must(t, err)
		t.Cleanup(func() { testkit.Must(t, e.Close(context.Background())) })
		local := admin.NewLocal(admin.LocalOptions{
			Name: name, ID: store.NodeID(), Engine: e, Config: func() *config.Config { return cfg }, Started: time.Now(),
			Plugins:     plugins.NewSet(plugins.Options{Node: name, Engine: e, Store: store}),
			Reconfigure: func(context.Context) error { return nil },
		})
		nodes = append(nodes, local)
		c.Cluster = admin.NewCluster(local, func() []admin.Node { return slices.Concat(nodes[:i], nodes[i+1:]) }, store, nil)
		c.Views[name] = c.Cluster
	}
	return c
}

// Connect puts clients on a node.
func (c *Cluster) Connect(t *testing.T, node string, ids ...string) {
	t.Helper()
	e := c.Views[node].Engine
	l, err := e.AddListener(engine.ListenerOptions{Name: ids[0], Protocol: "mqtt:tcp"})
	if err != nil {
		t.Fatal(err)
	}
	for _, id := range ids {
		client, err := inproc.Dial(l, engine.ConnInfo{Peer: netip.MustParseAddrPort("10.0.0.1:1")}, nil)
		if err == nil {
			err = client.Send(&packet.Connect{Version: packet.V311, CleanStart: true, ClientID: id})
		}
		if err != nil {
			t.Fatal(err)
		}
		if _, found := e.Client(id); !found {
			t.Fatalf("%s is not connected", id)
		}
	}
}

// Faulty is another node whose calls fail, or hang until their context ends.
type Faulty struct {
	admin.Node
	id    string
	Err   error
	Hangs bool
	Rows  bool // only calls for rows fail, those for a length are answered
	Calls atomic.Int32
}

// ID implements [admin.Node].
func (f *Faulty) ID() string { return f.id }

func (f *Faulty) fault(ctx context.Context) error {
	f.Calls.Add(1)
	if f.Hangs {
		<-ctx.Done()
		return admin.NodeDownError(f.Name(), ctx.Err())
	}
	return f.Err
}

// Clients implements [admin.Node].
func (f *Faulty) Clients(ctx context.Context, offset, limit int) ([]admin.Client, int, error) {
	if !f.Rows || limit > 0 {
		if err := f.fault(ctx); err != nil {
			return nil, 0, err
		}
	}
	return f.Node.Clients(ctx, offset, limit)
}

// Client implements [admin.Node].
func (f *Faulty) Client(ctx context.Context, id string) ([]admin.Client, error) {
	if err := f.fault(ctx); err != nil {
		return nil, err
	}
	return f.Node.Client(ctx, id)
}

// Metrics implements [admin.Node].
func (f *Faulty) Metrics(ctx context.Context) (admin.Metrics, error) {
	if err := f.fault(ctx); err != nil {
		return nil, err
	}
	return f.Node.Metrics(ctx)
}

// Info implements [admin.Node].
func (f *Faulty) Info(ctx context.Context) (admin.NodeInfo, error) {
	if err := f.fault(ctx); err != nil {
		return admin.NodeInfo{}, err
	}
	return f.Node.Info(ctx)
}

// Kick implements [admin.Node].
func (f *Faulty) Kick(ctx context.Context, id string) error {
	if err := f.fault(ctx); err != nil {
		return err
	}
	return f.Node.Kick(ctx, id)
}

// Plugins implements [admin.Node].
func (f *Faulty) Plugins(ctx context.Context) ([]admin.Plugin, error) {
	if err := f.fault(ctx); err != nil {
		return nil, err
	}
	return f.Node.Plugins(ctx)
}

// Reconfigure implements [admin.Node].
func (f *Faulty) Reconfigure(ctx context.Context) error {
	if err := f.fault(ctx); err != nil {
		return err
	}
	return f.Node.Reconfigure(ctx)
}

// Fail puts a fault around one of the peers.
func (c *Cluster) Fail(name string, f *Faulty) *Faulty {
	peers := c.Peers()
	at := slices.IndexFunc(peers, func(n admin.Node) bool { return n.Name() == name })
	f.Node, f.id = peers[at], "the id of "+name
	peers[at] = f
	c.Peers = func() []admin.Node { return peers }
	return f
}

// ErrGone is the error of node b@x when it is down.
var ErrGone = admin.NodeDownError("b@x", errors.New("connection refused"))

// Package testnode gives the tests of the diagnosis a node with real clients and without a network.
package testnode

import (
	"context"
	"encoding/json"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/engine/inproc"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// Node is an engine with a listener, and the cluster through which its services query other nodes.
type Node struct {
	Name     string
	Engine   *engine.Engine
	Listener *engine.Listener // the one that Connect uses
	Config   func() *config.Config
	Cluster  *admin.Cluster
	Local    *admin.Local
	Peers    []admin.Node // the other nodes of Cluster

	t    testing.TB
	disk *store.Memory // nil for a node that persists nothing
}

// Commit completes the pending writes, and lets the engine continue.
func (n *Node) Commit() {
	n.t.Helper()
	if n.disk == nil {
		return
	}
	if err := n.disk.CommitAll(); err != nil {
		n.t.Fatal(err)
	}
	n.Engine.Advance(time.Now())
}

// New returns the node id@h, with the given access rules if there are any. change may adjust its zone. The node with the ID "n" has no store.
func New(t testing.TB, id, rules string, change func(*engine.Zone)) *Node {
	t.Helper()
	z := engine.DefaultZone()
	if change != nil {
		change(&z)
	}
	n := &Node{t: t}
	o := engine.Options{ID: id, Zones: map[string]engine.Zone{engine.DefaultZoneName: z}}
	if id != "n" {
		n.disk = store.NewMemory(false)
		o.Store = n.disk
	}
	e, err := engine.New(o)
	if err != nil {
		t.Fatal(err)
	}
	if rules != "" {
		r, err := acl.Parse("acl.conf", strings.NewReader(rules))
		if err != nil {
			t.Fatal(err)
		}
		e.AddAuthorizer("internal", -1, r)
	}
	table, err := config.NewTable(config.Core())
	if err != nil {
		t.Fatal(err)
	}
	cfg, err := config.Load(table, config.LoadOptions{})
	if err != nil {
		t.Fatal(err)
	}
	log := slog.New(slog.DiscardHandler)
	n.Name, n.Engine, n.Config = id+"@h", e, func() *config.Config { return cfg }
	n.Local = admin.NewLocal(admin.LocalOptions{Name: n.Name, ID: id, Engine: e, Config: n.Config, Plugins: plugins.NewSet(plugins.Options{Engine: e, Logger: log})})
	n.Cluster = admin.NewCluster(n.Local, func() []admin.Node { return n.Peers }, nil, log)
	if n.Listener, err = e.AddListener(engine.ListenerOptions{Name: "test", Protocol: "mqtt:tcp"}); err != nil {
		t.Fatal(err)
	}
	return n
}

// Client is a connected client.
type Client struct {
	*inproc.Client
	n  *Node
	id uint16
}

// Connect connects a client with a clean start, unless change adjusts its CONNECT.
func (n *Node) Connect(id string, change ...func(*packet.Connect)) *Client {
	n.t.Helper()
	c, err := inproc.Dial(n.Listener, engine.ConnInfo{}, nil)
	if err != nil {
		n.t.Fatal(err)
	}
	n.t.Cleanup(c.Close)
	hello := &packet.Connect{ClientID: id, CleanStart: true}
	for _, f := range change {
		f(hello)
	}
	p := &Client{c, n, 0}
	p.MustSend(hello)
	n.Commit()
	if a, ok := c.Next().(*packet.Connack); !ok || a.Code != packet.Success {
		n.t.Fatalf("%s was rejected", id)
	}
	return p
}

// Persist makes a CONNECT ask for a persistent session.
func Persist(c *packet.Connect) { c.SessionExpiry, c.CleanStart = 1000, false }

// MustSend sends packets, or fails the test.
func (c *Client) MustSend(p ...packet.Packet) {
	c.n.t.Helper()
	if err := c.Send(p...); err != nil {
		c.n.t.Fatal(err)
	}
}

// Subscribe subscribes to a filter, and discards what the client has received.
func (c *Client) Subscribe(filter string, qos packet.QoS) *Client {
	c.id++
	c.MustSend(&packet.Subscribe{PacketID: c.id, Filters: []packet.Subscription{{Filter: filter, QoS: qos}}})
	c.Got("")
	return c
}

// Publish publishes a message without waiting for its acknowledgment.
func (c *Client) Publish(name, payload string, qos packet.QoS) {
	p := &packet.Publish{Topic: []byte(name), Payload: []byte(payload), QoS: qos}
	if qos > 0 {
		c.id++
		p.PacketID = c.id
	}
	c.MustSend(p)
	if qos == 2 {
		_ = c.Send(&packet.Ack{Kind: packet.TypePubrel, PacketID: c.id}) // a denied publisher may have been disconnected
	}
}

// Got reads all received packets, and reports whether a message had the payload.
func (c *Client) Got(payload string) (is bool) {
	for p := c.Next(); p != nil; p = c.Next() {
		if m, ok := p.(*packet.Publish); ok && string(m.Payload) == payload {
			is = true
		}
	}
	return is
}

// QueueFor queues n messages of the given size for a new offline client.
func (n *Node) QueueFor(id string, count, size int) {
	n.Connect(id, Persist).Subscribe(id, 1).Close()
	from := n.Connect("from")
	for range count {
		from.Publish(id, strings.Repeat("x", size), 1)
		from.Got("")
	}
}

// Remote is another node, whose queries are encoded as they are on the network.
type Remote struct{ admin.Node }

// Ask implements [admin.Node].
func (f Remote) Ask(ctx context.Context, question string, args any) (any, error) {
	raw, err := json.Marshal(args)
	if err != nil {
		return nil, err
	}
	reply, err := f.Node.Ask(ctx, question, json.RawMessage(raw))
	if err != nil {
		return nil, err
	}
	raw, err = json.Marshal(reply)
	return json.RawMessage(raw), err
}

package api

import (
	"fmt"
	"maps"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
	"github.com/lacewing-mqtt/lacewing/openapi"
)

const (
	nodeName  = "emqx@127.0.0.1"
	adminName = "admin"
	adminPass = "public"
	appID     = "conformance"
	appSecret = "conformance-secret"
)

// world is a running node with clients of its APIs.
type world struct {
	t    testing.TB
	node *node.Node
	// v2 and v3 speak to the API listener, v2d and v3d to the dashboard's.
	v2, v3, v2d, v3d client
}

// start runs a node with these settings on top of those of a quiet one.
func start(t testing.TB, settings map[string]string) *world {
	t.Helper()
	b := nodetest.New(t, map[string]string{
		"node.name":                       nodeName,
		"management.bootstrap_app.id":     appID,
		"management.bootstrap_app.secret": appSecret,
		"log.level":                       "error",
	})
	maps.Copy(b.Settings, settings)
	testkit.Must(t, b.Start())
	n := b.Node
	w := &world{t: t, node: n}
	v3 := openapi.V3Items
	if settings["management.v3_dialect"] == "code" {
		v3 = openapi.V3Code
	}
	api, dashboard := "http://"+n.Addr("http management"), "http://"+n.Addr("http dashboard")
	w.v2 = client{t: t, base: api, doc: openapi.V2, user: adminName, secret: adminPass}
	w.v3 = client{t: t, base: api, doc: v3, user: appID, secret: appSecret}
	w.v2d = client{t: t, base: dashboard, doc: openapi.V2, user: adminName, secret: adminPass}
	w.v3d = client{t: t, base: dashboard, doc: v3, user: adminName, secret: adminPass}
	return w
}

// in returns the world for a subtest.
func (w *world) in(t testing.TB) *world {
	return &world{t: t, node: w.node, v2: w.v2.in(t), v3: w.v3.in(t), v2d: w.v2d.in(t), v3d: w.v3d.in(t)}
}

var serial atomic.Int64

// unique returns a name that no other test uses.
func unique(prefix string) string { return fmt.Sprintf("%s-%d", prefix, serial.Add(1)) }

// device is a connected MQTT client.
type device struct {
	*testclient.Client
	t  testing.TB
	id string
}

// connect connects a client; options may change anything before.
func (w *world) connect(id string, options ...func(*packet.Connect)) *device {
	w.t.Helper()
	d, err := w.dial(id, options...)
	if err != nil {
		w.t.Fatalf("connect %s: %v", id, err)
	}
	return d
}

// dial is connect for connections that may be refused.
func (w *world) dial(id string, options ...func(*packet.Connect)) (*device, error) {
	w.t.Helper()
	p := packet.Connect{Version: packet.V311, ClientID: id, CleanStart: true, KeepAlive: 30}
	for _, f := range options {
		f(&p)
	}
	c, err := testclient.Dial(w.node.Addr("mqtt:tcp external"), p)
	if err != nil {
		return nil, err
	}
	w.t.Cleanup(c.Leave)
	return &device{c, w.t, id}, nil
}

func persistent(p *packet.Connect) { p.CleanStart = false }

func login(name, password string) func(*packet.Connect) {
	return func(p *packet.Connect) {
		p.HasUsername, p.Username, p.HasPassword, p.Password = true, name, true, []byte(password)
	}
}

// subscribe subscribes and waits for the SUBACK.
func (d *device) subscribe(filter string, qos packet.QoS) {
	d.t.Helper()
	if err := d.Subscribe(filter, qos); err != nil {
		d.t.Fatal(err)
	}
}

// publish publishes and waits for the acknowledgement.
func (d *device) publish(topic string, qos packet.QoS, retain bool, payload string) {
	d.t.Helper()
	if err := d.Publish(topic, qos, retain, payload); err != nil {
		d.t.Fatal(err)
	}
}

// message waits for a message.
func (d *device) message() testclient.Message {
	d.t.Helper()
	m, err := d.Message()
	if err != nil {
		d.t.Fatalf("%s: %v", d.id, err)
	}
	return m
}

// closed waits until the connection is closed by the broker.
func (d *device) closed() {
	d.t.Helper()
	select {
	case <-d.Over():
	case <-time.After(testkit.Timeout):
		d.t.Fatalf("%s: still connected", d.id)
	}
}

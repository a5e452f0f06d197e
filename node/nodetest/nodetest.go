// Package nodetest runs single nodes in the test process, and provides MQTT clients that fail the test on any error. Clusters are
// in conformance/internal/clustertest.
package nodetest

import (
	"context"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
	"github.com/lacewing-mqtt/lacewing/openapi/openapitest"
)

// Run starts a node that is closed when the test ends. o.Settings apply on top of [testkit.NodeSettings] and a temporary data
// directory. The node logs to the test's output, unless o says otherwise.
func Run(t testing.TB, o node.Options) *node.Node {
	t.Helper()
	n, err := TryRun(t, o)
	testkit.Must(t, err)
	return n
}

// TryRun is like [Run], but returns the error of a node that does not start.
func TryRun(t testing.TB, o node.Options) (*node.Node, error) {
	o.Settings = testkit.NodeSettings(map[string]string{"node.data_dir": filepath.Join(t.TempDir(), "data")}, o.Settings)
	if o.Output == nil {
		o.Output = t.Output()
	}
	n, err := node.Start(t.Context(), o)
	if err == nil {
		t.Cleanup(func() { Close(t, n) })
	}
	return n, err
}

// Close stops a node gracefully, and fails the test if that fails.
func Close(t testing.TB, n *node.Node) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testkit.Timeout)
	defer cancel()
	if err := n.Close(ctx); err != nil {
		t.Errorf("close %s: %v", n.Name(), err)
	}
}

// Broker is a node that can be stopped and started.
type Broker struct {
	*node.Node
	t        testing.TB
	Settings map[string]string
	API      *apiclient.Node
	Logger   *slog.Logger // if nil, the node logs to the test's output
	checkAPI func(http.Handler) http.Handler
}

// New creates a broker with the default configuration, free ports and the given settings. It does not start the broker.
func New(t testing.TB, settings map[string]string) *Broker {
	b := &Broker{t: t, Settings: testkit.NodeSettings(map[string]string{"node.data_dir": t.TempDir()})}
	maps.Copy(b.Settings, settings)
	t.Cleanup(b.Stop)
	return b
}

// Prepare is like New, for a standalone broker with unlimited queues whose API responses are validated. Its settings have
// the form key=value.
func Prepare(t testing.TB, settings ...string) *Broker {
	b := New(t, map[string]string{
		"cluster.listen": "off", "history.enabled": "false", "zone.external.max_mqueue_len": "0", "zone.external.max_inflight": "1000",
	})
	b.checkAPI = openapitest.Middleware(t)
	b.Set(settings...)
	return b
}

// Set changes settings for the next start.
func (b *Broker) Set(settings ...string) {
	for _, s := range settings {
		key, value, _ := strings.Cut(s, "=")
		b.Settings[key] = value
	}
}

// Start starts a broker that is stopped when the test ends.
func Start(t testing.TB, settings ...string) *Broker {
	t.Helper()
	b := Prepare(t, settings...)
	testkit.Must(t, b.Start())
	return b
}

// Start starts the node with its existing data directory.
func (b *Broker) Start() (err error) {
	if b.Node, err = node.Start(b.t.Context(), node.Options{Settings: b.Settings, Logger: b.Logger, Output: b.t.Output(), WrapHTTP: b.checkAPI}); err == nil {
		b.API, err = b.Target().Connect()
	}
	return err
}

// Stop stops the node if it is running.
func (b *Broker) Stop() {
	if b.Node != nil {
		Close(b.t, b.Node)
	}
}

// Restart stops the node, and starts it with additional settings.
func (b *Broker) Restart(settings ...string) {
	b.t.Helper()
	b.Stop()
	b.Set(settings...)
	testkit.Must(b.t, b.Start())
}

// Target tells lacewing ctl and the API clients where the node is.
func (b *Broker) Target() apiclient.Target {
	return apiclient.Target{DataDir: b.Settings["node.data_dir"]}
}

// DialListener opens a TCP connection to a listener, such as "mqtt:tcp external".
func (b *Broker) DialListener(name string) (net.Conn, error) {
	return net.DialTimeout("tcp", b.Addr(name), testkit.Timeout)
}

// Address returns the address of the MQTT listener.
func (b *Broker) Address() string { return b.Addr("mqtt:tcp external") }

// Client is an MQTT client that fails the test on any error.
type Client struct {
	*testclient.Client
	t testing.TB
}

// Connect connects an MQTT 3.1.1 client with a clean session, and subscribes with QoS 2.
func Connect(t testing.TB, address, id string, filters ...string) Client {
	t.Helper()
	c := Dial(t, address, packet.Connect{Version: packet.V311, ClientID: id, CleanStart: true})
	for _, f := range filters {
		testkit.Must(t, c.Subscribe(f, 2))
	}
	return c
}

// Dial connects a client that disconnects when the test ends.
func Dial(t testing.TB, address string, hello packet.Connect) Client {
	t.Helper()
	c, err := testclient.Dial(address, hello)
	testkit.Must(t, err)
	return NewClient(t, c)
}

// NewClient wraps a connected client, which disconnects when the test ends.
func NewClient(t testing.TB, c *testclient.Client) Client {
	t.Cleanup(c.Leave)
	return Client{c, t}
}

// Say publishes the payloads in order, and waits for each acknowledgement.
func (c Client) Say(topic string, qos packet.QoS, payloads ...string) {
	c.t.Helper()
	for _, p := range payloads {
		testkit.Must(c.t, c.Publish(topic, qos, false, p))
	}
}

// Retain publishes a retained message.
func (c Client) Retain(topic, payload string) {
	c.t.Helper()
	testkit.Must(c.t, c.Publish(topic, 1, true, payload))
}

// Want fails the test unless the next messages have this topic, this QoS and these payloads.
func (c Client) Want(topic string, qos packet.QoS, payloads ...string) {
	c.t.Helper()
	for _, p := range payloads {
		if m, err := c.Message(); err != nil || m.Topic != topic || m.Payload != p || m.QoS != qos {
			c.t.Fatalf("got %.200v, %v; want %.200q on %s with QoS %d", m, err, p, topic, qos)
		}
	}
}

package node_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
	"github.com/lacewing-mqtt/lacewing/openapi/openapitest"
)

func TestMain(m *testing.M) {
	goleak.VerifyTestMain(m)
}

// start runs a node on free ports with the given keys over the defaults.
func start(t *testing.T, settings map[string]string) *node.Node {
	t.Helper()
	n, err := tryStart(t, settings)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func tryStart(t *testing.T, settings map[string]string) (*node.Node, error) {
	t.Helper()
	all := testkit.NodeSettings(map[string]string{
		"node.data_dir": filepath.Join(t.TempDir(), "data"),
	})
	maps.Copy(all, settings)
	return run(t, node.Options{Settings: all})
}

// run starts a node and closes it at the end of the test.
func run(t *testing.T, o node.Options) (*node.Node, error) {
	t.Helper()
	if o.Logger == nil {
		o.Logger = slog.New(slog.NewTextHandler(testLog{t}, &slog.HandlerOptions{Level: slog.LevelInfo}))
	}
	o.WrapHTTP = openapitest.Middleware(t)
	n, err := node.Start(t.Context(), o)
	if err == nil {
		t.Cleanup(func() { stop(t, n) })
	}
	return n, err
}

func stop(t *testing.T, n *node.Node) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testkit.Timeout)
	defer cancel()
	if err := n.Close(ctx); err != nil {
		t.Errorf("close: %v", err)
	}
}

// testLog writes log lines to the test.
type testLog struct{ t *testing.T }

func (l testLog) Write(p []byte) (int, error) {
	l.t.Log(strings.TrimSpace(string(p)))
	return len(p), nil
}

// client is a connected MQTT 3.1.1 client.
type client struct{ *testclient.Client }

type clientOption func(*packet.Connect)

func credentials(user, password string) clientOption {
	return func(p *packet.Connect) {
		p.HasUsername, p.Username, p.HasPassword, p.Password = true, user, true, []byte(password)
	}
}

// dial connects a client or returns why the broker refused it.
func dial(t *testing.T, n *node.Node, id string, opts ...clientOption) (*client, error) {
	t.Helper()
	p := packet.Connect{Version: packet.V311, ClientID: id, CleanStart: true, KeepAlive: 30}
	for _, opt := range opts {
		opt(&p)
	}
	c, err := testclient.Dial(n.Addr("mqtt:tcp external"), p)
	if err != nil {
		return nil, err
	}
	t.Cleanup(c.Leave)
	return &client{c}, nil
}

func connect(t *testing.T, n *node.Node, id string, opts ...clientOption) *client {
	t.Helper()
	c, err := dial(t, n, id, opts...)
	if err != nil {
		t.Fatalf("connect %s: %v", id, err)
	}
	return c
}

func (c *client) subscribe(t *testing.T, filter string, qos packet.QoS) {
	t.Helper()
	if err := c.Subscribe(filter, qos); err != nil {
		t.Fatal(err)
	}
}

func (c *client) publish(t *testing.T, topic string, qos packet.QoS, retain bool, payload string) {
	t.Helper()
	if err := c.Publish(topic, qos, retain, payload); err != nil {
		t.Fatal(err)
	}
}

// message waits for a message.
func (c *client) message(t *testing.T) testclient.Message {
	t.Helper()
	m, err := c.Message()
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// want waits for a message and compares it.
func (c *client) want(t *testing.T, topic, payload string) {
	t.Helper()
	if m := c.message(t); m.Topic != topic || m.Payload != payload {
		t.Fatalf("received %q on %q, want %q on %q", m.Payload, m.Topic, payload, topic)
	}
}

// wantNothing checks that nothing came before a message that the client sends to
// itself.
func (c *client) wantNothing(t *testing.T, what string) {
	t.Helper()
	fence := fmt.Sprintf("fence/%s/%p", t.Name(), c)
	c.subscribe(t, fence, 1)
	c.publish(t, fence, 1, false, "fence")
	if m := c.message(t); m.Topic != fence {
		t.Fatalf("%s: received %q on %q, want nothing", what, m.Payload, m.Topic)
	}
}

// call asks the dashboard listener as admin and returns status and decoded body.
func call(t *testing.T, n *node.Node, method, path string, body any) (int, any) {
	t.Helper()
	return callOn(t, "http://"+n.Addr("http dashboard"), method, path, body)
}

func callOn(t *testing.T, base, method, path string, body any) (int, any) {
	t.Helper()
	var in io.Reader
	if body != nil {
		text, err := json.Marshal(body)
		if err != nil {
			t.Fatal(err)
		}
		in = bytes.NewReader(text)
	}
	req, err := http.NewRequestWithContext(t.Context(), method, base+path, in)
	if err != nil {
		t.Fatal(err)
	}
	if body != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	req.SetBasicAuth("admin", "public")
	req.Close = true // no idle connection outlives the test
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatalf("%s %s: %v", method, path, err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatalf("%s %s: %v", method, path, err)
	}
	var out any
	if json.Unmarshal(text, &out) != nil {
		out = string(text)
	}
	return resp.StatusCode, out
}

// expect calls and compares the status.
func expect(t *testing.T, n *node.Node, status int, method, path string, body any) any {
	t.Helper()
	got, out := call(t, n, method, path, body)
	if got != status {
		t.Fatalf("%s %s: got %d %v, want %d", method, path, got, out, status)
	}
	return out
}

// plugin switches a plugin by API v3.
func plugin(t *testing.T, n *node.Node, name, verb string) {
	t.Helper()
	expect(t, n, 200, "PUT", "/api/v3/nodes/"+n.Name()+"/plugins/"+name+"/"+verb, nil)
}

func writeFile(t *testing.T, name, text string) {
	t.Helper()
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// replaceFile changes a file that the node may read at any moment: all at once.
func replaceFile(t *testing.T, name, text string) {
	t.Helper()
	writeFile(t, name+".new", text)
	if err := os.Rename(name+".new", name); err != nil {
		t.Fatal(err)
	}
}

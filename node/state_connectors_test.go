package node

import (
	"context"
	"errors"
	"maps"
	"net"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// connectorSettings make a connector of each plugin pass the topic t on to ADDRESS.
var connectorSettings = map[string]map[string]string{
	plugins.BridgePlugin: {"bridge.b.address": "ADDRESS", "bridge.b.forwards": "t", "bridge.b.start_type": "manual"},
	"rule_engine":        {"rule.r.sql": `SELECT topic FROM "t"`, "rule.r.sink": "s", "sink.s.type": "http", "sink.s.url": "http://ADDRESS"},
	"web_hook":           {"web.hook.api.url": "http://ADDRESS", "web.hook.rule.message.publish.1": `{"action": "on_message_publish", "topic": "t"}`},
}

// A new plugin with connectors fails this test until it has a row in connectorSettings.
func TestEveryConnectorAsksTheState(t *testing.T) {
	t.Parallel()
	for _, d := range builtin() {
		if _, connects := d.New().(plugins.Connecting); !connects {
			continue
		}
		t.Run(d.Name, func(t *testing.T) {
			if connectorSettings[d.Name] == nil {
				t.Fatal("the plugin has no row in connectorSettings")
			}
			retired, retiredHasDialed := startConnector(t, d.Name, errors.New("the node has left"))
			_, controlHasDialed := startConnector(t, d.Name, nil)
			testkit.Eventually(t, "a serving node that started later delivers", controlHasDialed)
			if retiredHasDialed() {
				t.Fatal("a retired node runs its connector")
			}
			retired.gate.Set(gate.Outside, nil)
			testkit.Eventually(t, "the node delivers when it serves again", retiredHasDialed)
		})
	}
}

// startConnector starts a node, retires it unless the reason is nil, and gives the plugin's connector a message.
func startConnector(t *testing.T, plugin string, retirement error) (n *Node, hasDialed func() bool) {
	t.Helper()
	remote, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	t.Cleanup(func() { remote.Close() })
	dialed := make(chan struct{})
	go func() {
		if c, err := remote.Accept(); err == nil {
			close(dialed)
			c.Close()
			remote.Close()
		}
	}()
	values := maps.Clone(connectorSettings[plugin])
	for key, value := range values {
		values[key] = strings.ReplaceAll(value, "ADDRESS", remote.Addr().String())
	}
	maps.Copy(values, map[string]string{"node.data_dir": t.TempDir(), "cluster.listen": "off", "plugins.loaded": plugin})
	n, err = Start(t.Context(), Options{Settings: testkit.NodeSettings(values), Output: t.Output()})
	testkit.Must(t, err)
	t.Cleanup(func() { n.Close(context.Background()) })
	n.gate.Set(gate.Outside, retirement)
	for _, c := range n.plugins.Connectors() {
		testkit.Must(t, n.plugins.Steer(t.Context(), c.Kind, c.Name, plugins.Action{Verb: plugins.Start}))
	}
	_, err = n.engine.PublishStored(t.Context(), &engine.Message{Topic: "t", QoS: 1})
	testkit.Must(t, err)
	return n, func() bool { return isClosed(dialed) }
}

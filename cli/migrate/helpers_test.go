package migrate

import (
	"io"
	"maps"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

type keys = map[string]string

const external = "mqtt:tcp external"

func tryStart(t testing.TB, settings keys) (*node.Node, error) {
	all := keys{"cluster.listen": "off"}
	maps.Copy(all, settings)
	return nodetest.TryRun(t, node.Options{Settings: all, Output: io.Discard})
}

func start(t testing.TB, settings keys) *node.Node {
	t.Helper()
	n, err := tryStart(t, settings)
	testkit.Must(t, err)
	return n
}

func restart(t *testing.T, n *node.Node) *node.Node {
	t.Helper()
	testkit.Must(t, n.Close(t.Context()))
	return start(t, keys{"node.data_dir": dirOf(n)})
}

func dirOf(n *node.Node) string { return n.Config().String("node.data_dir") }

func at(n *node.Node) *options { return &options{where: apiclient.Target{DataDir: dirOf(n)}} }

func tryImport(t testing.TB, o *options, inv *inventory.Inventory) (*report, error) {
	client, state, err := o.connect(t.Context())
	if err != nil {
		return nil, err
	}
	return o.importInventory(t.Context(), client, state, inv, io.Discard)
}

func mustImport(t testing.TB, o *options, inv *inventory.Inventory) *report {
	t.Helper()
	r, err := tryImport(t, o, inv)
	if err != nil {
		t.Fatalf("%v\n%s", err, textOf(r))
	}
	return r
}

func textOf(r *report) string {
	var b strings.Builder
	if r != nil {
		r.print(&b)
	}
	return b.String()
}

func command(args ...string) (string, error) {
	var out strings.Builder
	c := Command()
	c.SilenceUsage = true
	c.SetArgs(args)
	c.SetOut(&out)
	c.SetErr(io.Discard)
	err := c.Execute()
	return out.String(), err
}

func says(t *testing.T, text string, all ...string) {
	t.Helper()
	for _, want := range all {
		if !strings.Contains(strings.Join(strings.Fields(text), " "), want) {
			t.Errorf("%q is not in\n%s", want, text)
		}
	}
}

func device(t *testing.T, n *node.Node, id, user, password string) (*testclient.Client, error) {
	c, err := testclient.Dial(n.Addr(external), packet.Connect{
		Version: packet.V311, ClientID: id, Username: user, HasUsername: user != "", Password: []byte(password), HasPassword: user != "",
	})
	if err == nil {
		t.Cleanup(c.Leave)
	}
	return c, err
}

func plain(password string) inventory.Password {
	return inventory.Password{Algo: "plain", Hash: []byte(password)}
}

func user(name string, p inventory.Password) inventory.User {
	return inventory.User{Plugin: "auth_username", Name: name, Password: p}
}

func message(topic, payload string) *engine.Message {
	return &engine.Message{Topic: topic, Payload: []byte(payload), QoS: 1}
}

func session(id string) inventory.Session {
	return inventory.Session{
		ClientID: id, Subscriptions: []engine.Subscription{{Filter: "to/" + id, QoS: 1}},
		Queue: []*engine.Message{message("to/"+id, "1"), message("to/"+id, "2")},
	}
}

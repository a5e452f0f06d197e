//go:build integration

package console

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

func login(id, username, password string) packet.Connect {
	return packet.Connect{Version: packet.V5, ClientID: id, CleanStart: true, Username: username, HasUsername: true, Password: []byte(password), HasPassword: true}
}

func TestExplain(t *testing.T) {
	t.Parallel()
	programs(t)
	n := nodetest.Run(t, node.Options{Settings: map[string]string{
		"node.name": "emqx@127.0.0.1", "cluster.listen": "off", "listener.tcp.second": "127.0.0.1:0", "listener.tcp.second.zone": "external",
		"bridge.hub.address": testkit.Address(t), "bridge.hub.start_type": "auto", "bridge.hub.forwards": "up/#",
	}})
	testkit.Must(t, n.Plugins().Load(t.Context(), "auth_username"))
	testkit.Must(t, n.Store().CreateUser(t.Context(), "ada", "a password", ""))
	testkit.Must(t, n.Store().CreateUserWithRole(t.Context(), "vic", "a password", "", "viewer"))
	for name, listener := range map[string]string{"ann": "external", "bob": "second", "eve": "external", "reader": "external"} {
		user, err := raftstore.NewCredential("auth_username", name, "sha256", "right")
		testkit.Must(t, err)
		testkit.Must(t, n.Store().PutCredential(t.Context(), user, raftstore.IfAbsent))
		c := nodetest.Dial(t, n.Addr("mqtt:tcp "+listener), login(name, name, "right"))
		if testkit.Must(t, c.Subscribe("news", 0)); name != "reader" {
			c.Leave()
			testkit.Eventually(t, name+" has left", func() bool { _, isConnected := n.Engine().Client(name); return !isConnected })
		}
	}
	for _, id := range []string{"eve", "unlisted"} {
		if _, err := testclient.Dial(n.Addr("mqtt:tcp external"), login(id, "eve", "wrong")); err == nil {
			t.Fatalf("%s has logged in with a wrong password", id)
		}
	}
	runSteps(t, []string{"run.mjs", loadBalancer(t, []*node.Node{n}), "explain", endpoint(t)}, func(string) {})
}

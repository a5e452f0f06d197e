//go:build integration

package features

import (
	"context"
	"os"
	"os/exec"
	"slices"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

// stompNode starts a node that lets in the default user alone, with a retained message of MQTT.
func stompNode(t *testing.T, settings ...string) *nodetest.Broker {
	b := nodetest.Prepare(t, settings...)
	b.Set("zone.web.allow_anonymous=false", "stomp.default_user.passcode=se:cret", "stomp.listener.ws.proxy_address_header=X-Forwarded-For")
	b.Set("zone.web.strict_topics=off") // the clients test the escaping of a line feed in a header
	for _, key := range []string{"stomp.listener", "stomp.listener.ws", "stomp.listener.wss"} {
		b.Set(key+"=127.0.0.1:0", key+".zone=web")
	}
	testkit.Must(t, b.Start())
	testkit.Must(t, b.Node.Plugins().Load(t.Context(), "stomp"))
	nodetest.Connect(t, b.Address(), "greeter").Retain("greeting", "from MQTT")
	return b
}

// stompScript runs a client, whose last message has to reach MQTT.
func stompScript(t *testing.T, b *nodetest.Broker, times int, program string, args ...string) {
	t.Helper()
	watcher := nodetest.Connect(t, b.Address(), "watcher", "done")
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout)
	defer cancel()
	if out, err := exec.CommandContext(ctx, testkit.Program(t, program), args...).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	watcher.Want("done", 1, slices.Repeat([]string{"from STOMP"}, times)...)
}

func stompCertificate(b *nodetest.Broker) string {
	return b.Settings["node.data_dir"] + "/certs/cert.pem"
}

func TestStompJS(t *testing.T) {
	if _, err := os.Stat("../clients/node_modules/@stomp"); err != nil {
		testkit.Missing(t, "stompjs")
	}
	b := stompNode(t)
	b.Engine().AddHooks("test", engine.Hooks{ClientConnected: func(c engine.ClientInfo) {
		if forwarded := c.Peer.Addr().String() == "203.0.113.7"; forwarded != (c.Protocol == "stomp:ws") {
			t.Errorf("%s: got the address %v, want the forwarded one where its header is configured", c.Protocol, c.Peer)
		}
	}})
	stompScript(t, b, 9, "node", "testdata/gateways/stomp.mjs", stompCertificate(b),
		"tcp://"+b.Addr("stomp"), "ws://"+b.Addr("stomp:ws")+"/stomp", "wss://"+b.Addr("stomp:wss")+"/stomp")
}

func TestStompPython(t *testing.T) {
	testkit.Program(t, "stomp") // comes with the library
	t.Run("tcp", func(t *testing.T) {
		b := stompNode(t)
		stompScript(t, b, 3, "/usr/bin/python3", "testdata/gateways/stomp_client.py", b.Addr("stomp"))
	})
	t.Run("tls", func(t *testing.T) {
		b := stompNode(t, "stomp.listener.ssl=on")
		stompScript(t, b, 3, "/usr/bin/python3", "testdata/gateways/stomp_client.py", b.Addr("stomp"), stompCertificate(b))
	})
}

package features

import (
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins/bridge/bridgetest"
)

// ways are those in which a bridge keeps its messages from coming back.
var ways = map[string][]string{
	"no-local": {"proto_ver=mqttv5"}, "bit": nil, "echo": {"bridge_mode=off"}, "echo31": {"bridge_mode=off", "proto_ver=mqttv3"},
}

// TestCarriers: prefixes both ways, and large messages at once in both, over each kind of connection.
func TestCarriers(t *testing.T) {
	far := start(t, "listener.ssl.external=127.0.0.1:0", "listener.ws.external=127.0.0.1:0", "listener.wss.external=127.0.0.1:0")
	large := slices.Repeat([]string{strings.Repeat("x", 500_000)}, 10)
	for scheme, kind := range map[string]string{"mqtt": "tcp", "mqtts": "ssl", "ws": "ws", "wss": "wss"} {
		t.Run(scheme, func(t *testing.T) {
			b := start(t, bridge(scheme+"://"+far.Addr("mqtt:"+kind+" external"), "forwards=up", "mountpoint=${node}/",
				"subscription.1.topic="+scheme, "receive_mountpoint=in/")...)
			if scheme == "mqtts" {
				b.awaitError("certificate")
			}
			b.Restart("bridge.far.verify=verify_none")
			b.await(api.ConnectorRunning)
			b.act(api.ActionStop, "")
			here, there := connect(t, b.Address(), "here", "in/#"), connect(t, far.Address(), "there", "+/up")
			here.Say("up", 1, large...)
			there.Say(scheme, 1, large...)
			b.act(api.ActionStart, "")
			there.Want(b.Name()+"/up", 1, large...)
			here.Want("in/"+scheme, 1, large...)
		})
	}
}

// TestRing: of three brokers each forwards all to the next.
func TestRing(t *testing.T) {
	at := []string{testkit.Address(t), testkit.Address(t), testkit.Address(t)}
	var origin *broker
	for _, i := range []int{2, 1, 0} {
		origin = start(t, append(bridge(at[(i+1)%3], "proto_ver=mqttv5", "forwards=t"), "listener.tcp.external="+at[i])...)
	}
	first, second := connect(t, at[0], "first", "t"), connect(t, at[1], "second", "t")
	for _, payload := range numbers(0, 3) {
		first.Say("t", 1, payload)
		first.Want("t", 1, payload, payload) // it comes round once, by a client like any other
		second.Want("t", 1, payload)
	}
	origin.awaitAlarm("bridge_loop.far")
}

// A node outside its cluster has the same bridge in its configuration, and no lease that says who runs it.
func TestBridgeStopsOutsideCluster(t *testing.T) {
	t.Run("left", func(t *testing.T) {
		settings := bridge(start(t).Address(), "forwards=up")
		_, nodes := startProcesses(t, settings, settings)
		testkit.Must(t, apiclient.Do(nodes[1].api.Control.ClusterLeave(t.Context(), nodeapi.ClusterLeave{Now: new(true)})))
		nodes[0].await(api.ConnectorRunning)
		nodes[1].await(api.ConnectorStopped)
	})
	t.Run("not joined", func(t *testing.T) {
		address := testkit.Address(t)
		b := start(t, append(bridge(start(t).Address(), "forwards=up"), "node.name=n2@127.0.0.1", "cluster.listen="+address)...)
		b.await(api.ConnectorRunning)
		connect(t, b.Address(), "here").Retain("own", "data")
		b.Restart("cluster.discovery=static", "cluster.static.seeds=n1@"+testkit.Address(t)+",n2@"+address)
		b.awaitAlarm("cluster_not_joined")
		b.await(api.ConnectorStopped)
	})
}

// leaveOpen does what a node does that dies in a handshake: the remote broker waits for the PUBREL of the identifier 1.
func leaveOpen(t *testing.T, address, id string) {
	c, err := testclient.Open(address, packet.Connect{Version: packet.V311, ClientID: id})
	testkit.Must(t, err)
	defer c.Close()
	p := bridgetest.Over(t, c)
	p.MustSend(&packet.Publish{Topic: []byte("up/open"), Payload: []byte("half sent"), QoS: 2, PacketID: 1})
	p.WantAck(packet.TypePubrec, 1)
}

// TestHandshakesGoOn: QoS 2 in both directions, with a restart of the node after each step.
func TestHandshakesGoOn(t *testing.T) {
	far := bridgetest.NewRemote(t)
	b := start(t, bridge(far.Address, "forwards=up", "subscription.1.topic=down", "subscription.1.qos=2")...)
	var here client
	resume := func(present bool) {
		t.Helper()
		here = connect(t, b.Address(), "here", "down")
		far.Accept(packet.V311, packet.Connack{SessionPresent: present})
		if present { // a broker continues its handshakes at once
			repeated := bridgetest.Message("down", "in", 2, 7)
			repeated.Dup = true
			far.MustSend(repeated)
		}
		far.Grant(2)
	}
	restart := func() {
		b.Stop()
		b.Restart()
	}
	resume(false)
	here.Say("up", 2, "out")
	id := far.Want("out").PacketID
	far.MustSend(bridgetest.Message("down", "in", 2, 7))
	far.WantAck(packet.TypePubrec, 7)
	here.Want("down", 2, "in")

	restart()
	resume(true)
	for range 2 { // in any order
		p, err := far.Next(testkit.Timeout)
		testkit.Must(t, err)
		if m, ok := p.(*packet.Publish); ok && (m.PacketID != id || !m.Dup) || !ok && p.Type() != packet.TypePubrec {
			t.Fatalf("got %+v, want a repetition of %d and a PUBREC", p, id)
		}
	}
	far.Ack(packet.TypePubrec, id)
	far.WantAck(packet.TypePubrel, id)
	far.MustSend(bridgetest.Message("down", "in", 2, 7), bridgetest.Message("down", "next", 2, 8))
	here.Want("down", 2, "next")

	restart()
	resume(false) // the remote broker has forgotten, and uses its identifiers anew
	far.WantAck(packet.TypePubrel, id)
	far.Ack(packet.TypePubcomp, id)
	far.Ack(packet.TypePubrec, 999) // which nobody knows
	far.WantAck(packet.TypePubrel, 999)
	far.MustSend(bridgetest.Message("down", "another", 2, 7))
	here.Want("down", 2, "another")
	b.awaitEmpty()
}

//go:build integration

package features

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins/bridge/bridgetest"
)

func TestMosquittoRejectsOneMessage(t *testing.T) {
	acl := testkit.WriteFile(t, filepath.Join(t.TempDir(), "acl"), []byte("topic readwrite t/good\n"))
	for name, c := range map[string]struct{ line, topic, payload string }{
		"tab":                {"", "t/a\tb", "bad"},
		"noncharacter":       {"", "t/\uffff", "bad"},
		"levels":             {"", "t" + strings.Repeat("/x", 201), "bad"},
		"message_size_limit": {"message_size_limit 100", "t/good", strings.Repeat("bad", 100)},
		"max_packet_size":    {"max_packet_size 200", "t/good", strings.Repeat("bad", 100)},
		"access rules":       {"acl_file " + acl, "t/denied", "bad"},
	} {
		for _, v := range []packet.Version{packet.V311, packet.V5} {
			if v == packet.V311 && (name == "message_size_limit" || name == "access rules") {
				continue // mosquitto acknowledges the message and drops it
			}
			t.Run(fmt.Sprint(name, " ", int(v)), func(t *testing.T) {
				t.Parallel()
				far := startMosquitto(t, c.line)
				keys := bridge(far.address, fmt.Sprint("proto_ver=mqttv", int(v)), "forwards=t/#", "ack_timeout=1m")
				b := start(t, append(keys, "zone.external.strict_topics=off")...) // otherwise the node rejects some of the topics itself
				b.act(api.ActionStop, "")
				here, there := connect(t, b.Address(), "here"), connect(t, far.address, "there", "t/good")
				here.Say("t/good", 2, numbers(0, 5)...)
				here.Say(c.topic, 2, c.payload)
				here.Say("t/good", 2, numbers(5, 50)...)
				b.act(api.ActionStart, "")
				there.Want("t/good", 2, numbers(0, 50)...)
				t.Log(b.wantDeadLetters(c.payload)[0].Reason)
			})
		}
	}
}

func TestMosquittoWithoutQoS2(t *testing.T) {
	t.Parallel()
	far := startMosquitto(t, "max_qos 1")
	b := startStoppedBridge(t, far.address, packet.V311, "ack_timeout=200ms")
	connect(t, b.Address(), "here").Say("t/x", 2, numbers(0, 30)...)
	there := connect(t, far.address, "there", "t/x")
	b.act(api.ActionStart, "")
	b.awaitAlarm("bridge.far.max_qos")
	b.Restart("bridge.far.max_qos=1")
	there.Want("t/x", 1, numbers(0, 30)...)
	b.wantDeadLetters()
}

func TestOverlappingSubscriptions(t *testing.T) {
	for name, way := range ways {
		t.Run(name, func(t *testing.T) {
			far := startMosquitto(t, "allow_duplicate_messages true")
			b := start(t, bridge(far.address, append([]string{"forwards=t/#", "subscription.1.topic=t/#", "subscription.2.topic=t/+", "subscription.2.qos=2"}, way...)...)...)
			b.await(api.ConnectorRunning)
			here, there := connect(t, b.Address(), "here", "t/#"), connect(t, far.address, "there")
			for i, from := range []client{there, here, there, there} {
				from.Say("t/x", 2, fmt.Sprint(i))
				here.Want("t/x", 2, fmt.Sprint(i))
				b.awaitEmpty()
			}
		})
	}
}

func TestLoopAlarm(t *testing.T) {
	t.Parallel()
	address := testkit.Address(t)
	net := newLine(t, address)
	b := start(t, append(bridge(net.address, "forwards=t"), "listener.tcp.external="+address)...)
	connect(t, address, "here").Say("t", 1, "round and round")
	b.awaitAlarm("bridge_loop.far")
}

func TestRepeatingPublisherIsNoLoop(t *testing.T) {
	t.Parallel()
	far := startMosquitto(t)
	b := start(t, bridge(far.address, "forwards=t")...)
	b.await(api.ConnectorRunning)
	here, there := connect(t, b.Address(), "here"), connect(t, far.address, "there", "t")
	const messages = 600
	pace := time.NewTicker(5 * time.Millisecond)
	defer pace.Stop()
	for range messages {
		<-pace.C
		here.Say("t", 1, "on")
	}
	there.Want("t", 1, slices.Repeat([]string{"on"}, messages)...)
	if alarms := fmt.Sprint(b.Engine().Alarms().List()); strings.Contains(alarms, "bridge_loop") {
		t.Error(alarms)
	}
}

// TestAdoptedHandshakes loses the node that runs a bridge while QoS 2 handshakes are open in both directions.
func TestAdoptedHandshakes(t *testing.T) {
	t.Parallel()
	far := bridgetest.NewRemote(t)
	settings := []string{"cluster.replication.copies=3", "cluster.replication.restart_grace=0"}
	cl, nodes := startProcesses(t, settings, settings, settings)
	cl.AwaitCopies(3, cl.Nodes...)
	testkit.Must(t, apiclient.Do(nodes[0].api.Lacewing.CreateBridge(t.Context(), api.NewBridge{Name: "far", Settings: api.BridgeSettings{
		"address": far.Address, "forwards": "up", "subscription.1.topic": "down", "subscription.1.qos": "2", "proto_ver": "mqttv5",
		"keepalive": "0", "max_packet_size": "200", "reconnect_interval": "50ms", "ack_timeout": "1h",
	}})))
	far.Accept(packet.V5, packet.Connack{})
	far.Grant(2)
	testkit.Eventually(t, "one node runs the bridge", func() bool {
		nodes = append(nodes[1:], nodes[0])
		return nodes[0].row().State == api.ConnectorRunning
	})
	nodes[1].await(api.ConnectorStandby)
	here := connect(t, nodes[1].MQTT, "here", "down")
	here.Say("up", 2, strings.Repeat("large", 100), "received", "unanswered")
	released, unanswered := far.Want("received").PacketID, far.Want("unanswered").PacketID
	far.Ack(packet.TypePubrec, released)
	far.WantAck(packet.TypePubrel, released)
	far.MustSend(bridgetest.Message("down", "before", 2, 7))
	far.WantAck(packet.TypePubrec, 7)
	here.Want("down", 2, "before")

	// A draining node must keep the bridge while handshakes are open. It has reconciled when it has stored a new forward.
	testkit.Must(t, apiclient.Do(nodes[0].api.Lacewing.DrainNode(t.Context(), nodes[0].Name)))
	testkit.Eventually(t, "the node drains", func() bool { return !nodes[0].Admits("probe") })
	nodes[0].act(api.ActionAddForward, "more")
	if lease := nodes[0].metadata().Config("connectors")["bridge/lease/far"]; !strings.Contains(lease, "more") || strings.Contains(lease, "leaving") {
		t.Fatalf("got the lease %s", lease)
	}
	testkit.Must(t, cl.Stop(nodes[0].Node))
	far.Accept(packet.V5, packet.Connack{SessionPresent: true})
	far.WantAck(packet.TypePubrel, released)
	if m := far.Want("unanswered"); m.PacketID != unanswered || !m.Dup {
		t.Fatalf("got %+v, want a retransmission with the identifier %d", m, unanswered)
	}
	far.Ack(packet.TypePubcomp, released)
	far.Ack(packet.TypePubrec, unanswered)
	far.WantAck(packet.TypePubrel, unanswered)
	far.Ack(packet.TypePubcomp, unanswered)
	far.MustSend(bridgetest.Message("down", "before", 2, 7), bridgetest.Message("down", "after", 2, 8))
	far.WantAck(packet.TypePubrec, 7)
	far.Ack(packet.TypePubrel, 7)

	far.Accept(packet.V5, packet.Connack{SessionPresent: true})
	far.Grant(2)
	far.MustSend(bridgetest.Message("down", "after", 2, 8))
	far.WantAck(packet.TypePubrec, 8)
	here.Want("down", 2, "after")
	here.Say("up", 2, "next")
	far.Want("next")
	nodes[1].AwaitHomeCount(2)
	got := nodes[1].deadLetters()
	if len(got) != 1 || got[0].Size != 500 {
		t.Fatalf("got the dead letters %+v", got)
	}
	testkit.Must(t, apiclient.Do(nodes[1].api.Lacewing.DrainNode(t.Context(), got[0].Node)))
	testkit.Eventually(t, "a drain moves the dead letter", func() bool {
		now := nodes[1].deadLetters()
		return len(now) == 1 && now[0].Id == got[0].Id && now[0].Node != got[0].Node
	})
}

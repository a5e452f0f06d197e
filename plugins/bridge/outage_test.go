package bridge_test

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/bridge/bridgetest"
)

func TestDropOffline(t *testing.T) {
	for mode, want := range map[string][]string{"off": {"unacknowledged", "0", "1", "capped"}, "qos0": {"unacknowledged", "1"}, "all": nil} {
		for _, cause := range []string{"lost", "stopped"} {
			t.Run(mode+"/"+cause, func(t *testing.T) {
				t.Parallel()
				far := bridgetest.NewRemote(t)
				b := start(t, bridgetest.Settings(far.Address, "forwards=t/#", "forward_qos.1=t/capped,0", "drop_offline="+mode)...)
				far.Accept(packet.V311, packet.Connack{})
				here := b.connect()
				here.say("t/a", 1, "unacknowledged")
				far.Want("unacknowledged")
				if cause == "stopped" {
					b.act(plugins.Stop, "")
				} else {
					far.Close()
					b.await(plugins.StateAway)
					far.Greet(packet.V311)
				}
				_, err := b.Engine.Publish(&engine.Message{Topic: "t/a", Payload: []byte("0")})
				testkit.Must(t, err)
				here.say("t/a", 1, "1")
				here.say("t/capped", 1, "capped")
				if cause == "stopped" {
					b.act(plugins.Start, "")
					far.Greet(packet.V311)
				}
				far.MustSend(&packet.Connack{})
				b.await(plugins.StateRunning)
				here.say("t/capped", 1, "later")
				for _, payload := range want {
					far.Want(payload)
				}
				if m := far.Want("later"); m.QoS != 0 {
					t.Errorf("got QoS %d, want 0", m.QoS)
				}
				if got := b.row().Dropped; got != int64(4-len(want)) {
					t.Errorf("got %d drops, want %d", got, 4-len(want))
				}
			})
		}
	}
}

func TestBacklogOfAnEarlierReleaseIsSent(t *testing.T) {
	far := bridgetest.NewRemote(t)
	b := start(t)
	testkit.Must(t, b.Engine.Outbox("bridge/far").Put(&engine.Message{Topic: "t", QoS: 1, Payload: []byte("old")}, nil))
	b.Configure(map[string]string{"bridge.far.address": far.Address, "bridge.far.forwards": "t", "bridge.far.drop_offline": "all", "bridge.far.reconnect_interval": "50ms"})
	far.Accept(packet.V311, packet.Connack{Code: packet.ServerUnavailable})
	b.await(plugins.StateAway)
	here := b.connect()
	here.say("t", 1, "dropped")
	far.Accept(packet.V311, packet.Connack{})
	far.Want("old")
	here.say("t", 1, "new")
	far.Want("new")
}

func TestLocalNotification(t *testing.T) {
	far := bridgetest.NewRemote(t)
	b := start(t, bridgetest.Settings(far.Address, "forwards=#", "notification_topic=state", "notification_local_only=on")...)
	if will := far.Accept(packet.V311, packet.Connack{}).Will; will != nil {
		t.Errorf("got the will %+v", will)
	}
	testkit.Eventually(t, "the local state", func() bool {
		m := b.Engine.RetainedOf("state")
		return m != nil && string(m.Payload) == "1"
	})
	b.connect().say("t", 1, "first")
	far.Want("first")
}

func TestMessageThatReturnsUnderAnotherNameIsNoEcho(t *testing.T) {
	far := bridgetest.NewRemote(t)
	b := start(t, bridgetest.Settings(far.Address, "bridge_mode=off", "forwards=ask", "mapping.1=ask,ask,ping", "subscription.1.topic=ping", "receive_mapping.1=ping,ping,answer")...)
	far.Accept(packet.V311, packet.Connack{})
	far.Grant(1)
	b.await(plugins.StateRunning)
	here := b.connect("answer")
	here.say("ask", 1, "x")
	far.Want("x")
	far.MustSend(bridgetest.Message("ping", "x", 1, 1))
	here.want("answer", 1, "x")
}

func TestNewBridgeLacksTheErrorOfADeletedOne(t *testing.T) {
	far, b := bridgetest.NewRemote(t), start(t)
	bridges, err := b.Plugins.Bridging()
	testkit.Must(t, err)
	testkit.Must(t, bridges.PutBridge(t.Context(), "far", map[string]string{"address": far.Address, "proto_ver": "mqttv4"}))
	far.Accept(packet.V311, packet.Connack{Code: packet.ServerUnavailable})
	b.await(plugins.StateAway)
	if b.row().Error == "" {
		t.Fatal("the refused bridge has no error")
	}
	testkit.Must(t, bridges.DeleteBridge(t.Context(), "far"))
	bridges.SyncBridges(t.Context())

	other := bridgetest.NewRemote(t)
	testkit.Must(t, bridges.PutBridge(t.Context(), "far", map[string]string{"address": other.Address, "proto_ver": "mqttv4"}))
	other.Accept(packet.V311, packet.Connack{})
	b.await(plugins.StateRunning)
	if got := b.row(); got.Error != "" || !got.ErrorAt.IsZero() {
		t.Errorf("got the error %q from %v, want none", got.Error, got.ErrorAt)
	}
}

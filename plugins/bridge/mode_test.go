package bridge_test

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/bridge/bridgetest"
)

func TestBridgeFlagFallback(t *testing.T) {
	far := bridgetest.NewRemote(t)
	b := start(t, bridgetest.Settings(far.Address, "subscription.1.topic=down")...)
	attempt := func(flagged bool) {
		t.Helper()
		if hello := far.Greet(packet.V311); far.Flagged != flagged || hello.CleanStart {
			t.Fatalf("got %+v, want the flag to be %t", hello, flagged)
		}
	}
	resume := func(renews, isInDoubt bool) {
		t.Helper()
		far.MustSend(&packet.Connack{SessionPresent: true})
		if renews {
			far.MustSend(&packet.Unsuback{PacketID: bridgetest.Next[*packet.Unsubscribe](far).PacketID})
		}
		if renews || isInDoubt {
			far.Grant(1)
		}
		far.Ack(packet.TypePubrel, 9)
		far.WantAck(packet.TypePubcomp, 9) // and no request before it
		b.await(plugins.StateRunning)
		far.Close()
	}
	attempt(true)
	far.MustSend(&packet.Connack{Code: packet.UnsupportedProtocolVersion})
	attempt(false)
	far.MustSend(new(packet.Connack))
	far.Grant(1)
	b.await(plugins.StateRunning)
	far.Close()

	attempt(true)
	far.Close()
	attempt(false)
	resume(false, true) // the unanswered CONNECT may have begun a new session

	attempt(true)
	far.MustSend(&packet.Connack{Code: packet.ServerUnavailable})
	attempt(true)
	resume(true, false)
	attempt(true)
	resume(false, false)

	// The subscription is renewed without the flag only after a second failure.
	attempt(true)
	far.Close()
	attempt(false)
	far.MustSend(&packet.Connack{SessionPresent: true})
	bridgetest.Next[*packet.Disconnect](far)
	attempt(true)
	far.Close()
	attempt(false)
	resume(true, false)
}

func TestEchoesDespiteTheFlagAreReported(t *testing.T) {
	far := bridgetest.NewRemote(t)
	b := start(t, bridgetest.Settings(far.Address, "forwards=t", "subscription.1.topic=t")...)
	far.Accept(packet.V311, packet.Connack{})
	far.Grant(1)
	b.await(plugins.StateRunning)
	here := b.connect()
	for range 16 {
		here.say("t", 1, "on")
		far.Ack(packet.TypePuback, far.Want("on").PacketID)
		far.MustSend(bridgetest.Message("t", "on", 0, 0))
	}
	b.awaitAlarm("bridge.far.bridge_mode = off")
}

func TestKeyWithoutAddressLeavesStoredBridge(t *testing.T) {
	far := bridgetest.NewRemote(t)
	b := start(t, "bridge.far.bridge_mode=off")
	bridges, err := b.Plugins.Bridging()
	testkit.Must(t, err)
	testkit.Must(t, bridges.PutBridge(t.Context(), "far", map[string]string{"address": far.Address, "proto_ver": "mqttv4", "forwards": "t", "subscription.1.topic": "t"}))
	bridges.SyncBridges(t.Context())
	if source := bridges.Bridges()[0].Source; source != plugins.SourceAPI {
		t.Fatalf("the bridge has the source %q", source)
	}
	far.Accept(packet.V311, packet.Connack{})
	far.Grant(1)
	b.await(plugins.StateRunning)

	b.Configure(map[string]string{"bridge.far.bridge_mode": "off", "bridge.other.start_type": "manual"}) // keeps the connection
	here := b.connect()
	for range 16 {
		here.say("t", 1, "on")
		far.Ack(packet.TypePuback, far.Want("on").PacketID)
		far.MustSend(bridgetest.Message("t", "on", 0, 0))
	}
	b.awaitAlarm("lacewing ctl bridges set far bridge_mode=off")
}

func TestNotifications(t *testing.T) {
	far := bridgetest.NewRemote(t)
	b := start(t, bridgetest.Settings(far.Address, "notification_topic=state", "forwards=#", "subscription.1.topic=#", "resend_retained=on")...)
	awaitLocal := func(state string) {
		t.Helper()
		testkit.Eventually(t, "the local state "+state, func() bool {
			m := b.Engine.RetainedOf("state")
			return m != nil && string(m.Payload) == state
		})
	}
	wantRemote := func(state string) {
		t.Helper()
		m := far.Want(state)
		if string(m.Topic) != "state" || !m.Retain || m.QoS != 1 {
			t.Fatalf("got %+v", m)
		}
		far.Ack(packet.TypePuback, m.PacketID)
	}
	for range 2 {
		far.Greet(packet.V311)
		awaitLocal("0")
		far.Close()
		if will := far.Accept(packet.V311, packet.Connack{}).Will; will == nil || will.Topic != "state" || string(will.Payload) != "0" || !will.Retain {
			t.Fatalf("got the will %+v", will)
		}
		wantRemote("1")
		far.Grant(1)
		awaitLocal("1")
		far.Close()
	}
	far.Accept(packet.V311, packet.Connack{})
	wantRemote("1")
	far.Grant(1)
	b.await(plugins.StateRunning)
	_, err := b.Engine.Publish(&engine.Message{Topic: "state", Payload: []byte("0"), Retain: true}) // as from a previous holder
	testkit.Must(t, err)
	awaitLocal("1")
	b.act(plugins.Stop, "")
	far.Want("0")
	bridgetest.Next[*packet.Disconnect](far)
	awaitLocal("0")
}

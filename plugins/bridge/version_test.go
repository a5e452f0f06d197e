package bridge_test

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/bridge/bridgetest"
)

func TestProtocolVersion(t *testing.T) {
	const v4, v5 = packet.V311, packet.V5
	const accepts, closes, lacks, denies = packet.Success, packet.UnspecifiedError, packet.UnsupportedProtocolVersion, packet.NotAuthorized
	const isLeft = packet.ImplementationSpecificError // accepted, but the bridge disconnects
	type step struct {
		want   packet.Version
		answer packet.ReasonCode
	}
	for name, c := range map[string]struct {
		setting string
		steps   []step
		shown   string
	}{
		"keeps MQTT 5":            {"auto", []step{{v5, accepts}, {v5, closes}, {v5, lacks}, {v5, accepts}}, "mqttv5"},
		"refusal":                 {"auto", []step{{v5, lacks}, {v4, accepts}, {v4, accepts}}, "mqttv4"},
		"closed connection":       {"auto", []step{{v5, closes}, {v4, closes}, {v4, isLeft}, {v5, closes}, {v5, closes}, {v4, accepts}, {v4, accepts}}, "mqttv4"},
		"passing fault":           {"auto", []step{{v5, denies}, {v4, isLeft}, {v5, accepts}, {v5, accepts}}, "mqttv5"},
		"alternating servers":     {"auto", []step{{v5, closes}, {v4, isLeft}, {v5, closes}, {v5, accepts}}, "mqttv5"},
		"late refusal":            {"auto", []step{{v5, closes}, {v4, isLeft}, {v5, lacks}, {v4, accepts}}, "mqttv4"},
		"refusals decide nothing": {"auto", []step{{v5, denies}, {v4, denies}, {v4, denies}, {v5, accepts}}, "mqttv5"},
		"unavailable":             {"auto", []step{{v5, packet.ServerUnavailable}, {v5, packet.UseAnotherServer}, {v5, packet.QuotaExceeded}, {v5, accepts}}, "mqttv5"},
		"stated":                  {"mqttv5", []step{{v5, lacks}, {v5, closes}, {v5, accepts}}, "mqttv5"},
		"preferred":               {"prefer_mqttv5", []step{{v5, closes}, {v5, lacks}, {v4, accepts}, {v5, accepts}}, "mqttv5"},
		"outbox of 0.12.0":        {"old", []step{{v4, accepts}}, "mqttv4"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			far := bridgetest.NewRemote(t)
			var b broker
			if c.setting == "old" {
				b = start(t)
				b.Engine.Outbox("bridge/far")
				b.Configure(map[string]string{"bridge.far.address": far.Address})
			} else {
				b = start(t, bridgetest.Settings(far.Address, "proto_ver="+c.setting)...)
			}
			for i, s := range c.steps {
				if hello := far.Greet(s.want); hello.Version != s.want {
					t.Fatalf("attempt %d has version %v, want %v", i+1, hello.Version, s.want)
				}
				if s.answer == isLeft {
					far.MustSend(new(packet.Connack))
					bridgetest.Next[*packet.Disconnect](far)
				} else if s.answer != closes {
					far.MustSend(&packet.Connack{Code: s.answer})
				}
				if s.answer == accepts {
					b.await(plugins.StateRunning)
				}
				if i < len(c.steps)-1 {
					far.Close()
				}
			}
			testkit.Eventually(t, "the version "+c.shown, func() bool { return b.row().Protocol == c.shown })
		})
	}
}

func TestRefusedWillIsAdapted(t *testing.T) {
	far := bridgetest.NewRemote(t)
	start(t, bridgetest.Settings(far.Address, "proto_ver=mqttv5", "notification_topic=state", "max_qos=1")...)
	far.Accept(packet.V5, packet.Connack{Code: packet.RetainNotSupported})
	if will := far.Accept(packet.V5, packet.Connack{Code: packet.QoSNotSupported}).Will; will.Retain || will.QoS != 1 {
		t.Errorf("got the will %+v, want QoS 1 without retain", will)
	}
	if will := far.Accept(packet.V5, packet.Connack{}).Will; will.Retain || will.QoS != 0 {
		t.Errorf("got the will %+v, want QoS 0 without retain", will)
	}
	if m := far.Want("1"); m.Retain || m.QoS != 0 {
		t.Errorf("got the state %+v", m)
	}
}

func TestDetectVersion(t *testing.T) {
	far := bridgetest.NewRemote(t)
	b := start(t, bridgetest.Settings(far.Address, "proto_ver=auto", "bridge_mode=off", "subscription.1.topic=down")...)
	far.Accept(packet.V5, packet.Connack{Code: packet.UnsupportedProtocolVersion})
	far.Accept(packet.V311, packet.Connack{})
	far.Grant(1)
	b.await(plugins.StateRunning)
	b.act(plugins.DetectVersion, "")
	if hello := far.Accept(packet.V5, packet.Connack{SessionPresent: true}); hello.Version != packet.V5 {
		t.Fatalf("got %+v", hello)
	}
	bridgetest.Next[*packet.Unsubscribe](far) // the old subscription lacks No Local
	wantFilters(t, far, "down")
	if got := b.row().Protocol; got != "mqttv5" {
		t.Errorf("got the version %q", got)
	}
}

func TestMostTellingRefusalIsReported(t *testing.T) {
	far := bridgetest.NewRemote(t)
	b := start(t, bridgetest.Settings(far.Address, "proto_ver=auto")...)
	far.Accept(packet.V5, packet.Connack{Code: packet.NotAuthorized})
	far.Accept(packet.V311, packet.Connack{Code: packet.UnsupportedProtocolVersion})
	far.Accept(packet.V311, packet.Connack{Code: packet.UnsupportedProtocolVersion})
	b.awaitError("not authorized")
}

package bridge_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/plugins/bridge/bridgetest"
)

func originIn(p *packet.Publish) string {
	for name, value := range p.Properties.User() {
		if string(name) == engine.OriginProperty {
			return string(value)
		}
	}
	return ""
}

func TestOutgoingOrigin(t *testing.T) {
	far := bridgetest.NewRemote(t)
	b := start(t, bridgetest.Settings(far.Address, "proto_ver=mqttv5", "forwards=t", "origin=on")...)
	large := strings.Repeat("x", 150)
	b.connect().say("t", 1, "small", large)
	far.Accept(packet.V5, packet.Connack{})
	first := originIn(far.Want("small"))
	if second := originIn(far.Want(large)); !strings.HasSuffix(first, ",here,") || second == first || second == "" {
		t.Errorf("got the origins %q and %q", first, second)
	}
	far.Close()
	far.Accept(packet.V5, packet.Connack{SessionPresent: true, MaximumPacketSize: 200})
	if got := originIn(far.Want("small")); got != first {
		t.Errorf("got %q in the repetition, want %q", got, first)
	}
	if got := originIn(far.Want(large)); got != "" {
		t.Errorf("got %q in a packet that is too large with it", got)
	}
}

func TestIncomingOrigin(t *testing.T) {
	for key, want := range map[string]string{"trust_origin=on": "pump [bridge/far]", "origin=on": "$node/outbox/bridge/far []", "origin=off": " []"} {
		far := bridgetest.NewRemote(t)
		b := start(t, bridgetest.Settings(far.Address, "proto_ver=mqttv5", "subscription.1.topic=t", key)...)
		here := b.connect("t")
		far.Accept(packet.V5, packet.Connack{})
		far.Grant(1)
		m := bridgetest.Message("t", "x", 0, 0)
		m.Retain, m.Properties = true, m.Properties.AddUser(engine.OriginProperty, "5,id,pump,")
		far.MustSend(m)
		here.want("t", 0, "x")
		if o, _ := engine.OriginOf(b.Engine.RetainedOf("t")); fmt.Sprint(o.ClientID, " ", o.Sites) != want {
			t.Errorf("%s: got %+v, want %s", key, o, want)
		}
	}
}

func TestOriginNeedsMQTT5(t *testing.T) {
	far := bridgetest.NewRemote(t)
	b := start(t, bridgetest.Settings(far.Address, "proto_ver=mqttv4", "forwards=t", "origin=on")...)
	far.Accept(packet.V311, packet.Connack{})
	b.connect().say("t", 1, "x")
	far.Want("x")
	b.awaitAlarm("bridge far cannot carry the origins of messages")
}

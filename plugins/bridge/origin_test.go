package bridge_test

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/bridge"
	"github.com/lacewing-mqtt/lacewing/plugins/bridge/bridgetest"
	"github.com/lacewing-mqtt/lacewing/plugins/deadletter"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/outbox"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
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

func TestDeadLetterKeepsItsOrigin(t *testing.T) {
	for qos := range packet.QoS(2) {
		far := bridgetest.NewRemote(t)
		settings := bridgetest.Settings(far.Address, "proto_ver=mqttv5", "forwards=t", "origin=on")
		b := broker{plugintest.StartWithStore(t, store.NewMemory(true), bridge.Descriptor(), settings...), t}
		t.Cleanup(outbox.Go(func(ctx context.Context) { _ = b.Engine.Run(ctx) })) // it ends with the context
		testkit.Must(t, b.Engine.EnableRetainer(engine.RetainerOptions{}))
		far.Accept(packet.V5, packet.Connack{MaximumPacketSize: 200})
		large := strings.Repeat("x", 200)
		m := bridgetest.Message("t", large, qos, uint16(qos))
		m.Retain = true
		testkit.Must(t, b.connect().Send(m))
		testkit.Eventually(t, "the dead letter", func() bool { return b.row().DeadLetters == 1 && b.row().Queue == 0 })
		far.Close()
		far.Accept(packet.V5, packet.Connack{SessionPresent: true})
		letters := deadletter.NewStore(b.Engine, b.Plugins.FormatDeadLetter, slog.New(slog.DiscardHandler))
		_, err := letters.Retry(t.Context(), plugins.KindBridge, "far", nil, false)
		testkit.Must(t, err)
		o, _ := engine.OriginOf(b.Engine.RetainedOf("t"))
		if got, want := originIn(far.Want(large)), fmt.Sprintf("%d,%s,here,", o.Time.UnixMilli(), o.ID); got != want {
			t.Errorf("QoS %d: got the origin %q, want %q", qos, got, want)
		}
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

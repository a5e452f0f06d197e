package bridge_test

import (
	"math"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/bridge/bridgetest"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/outbox"
)

var present = packet.Connack{SessionPresent: true}

// nextButPing returns the next packet. It ignores the pings by which a bridge looks for the end of the retained messages.
func nextButPing[T packet.Packet](t *testing.T, far *bridgetest.Remote) T {
	t.Helper()
	for {
		p, err := far.Next(testkit.Timeout)
		if wanted, ok := p.(T); ok {
			return wanted
		} else if err != nil || p.Type() != packet.TypePingreq {
			t.Fatalf("got %+v, %v; want %T", p, err, wanted)
		}
	}
}

// answerReleases expects a PUBREL for each identifier in a range, and answers them.
func answerReleases(t *testing.T, far *bridgetest.Remote, first, last int) {
	t.Helper()
	var answers []packet.Packet
	for id := first; id <= last; id++ {
		if a := nextButPing[*packet.Ack](t, far); a.Kind != packet.TypePubrel || int(a.PacketID) != id {
			t.Fatalf("got %+v, want the PUBREL of %d", a, id)
		}
		if answers = append(answers, &packet.Ack{Kind: packet.TypePubcomp, PacketID: uint16(id)}); id%512 == 0 || id == last {
			far.MustSend(answers...)
			answers = nil
		}
	}
}

// wantRetainHandling answers a SUBSCRIBE, which must have the given option.
func wantRetainHandling(t *testing.T, far *bridgetest.Remote, wantsAll bool) {
	t.Helper()
	s := bridgetest.Next[*packet.Subscribe](far)
	if (s.Filters[0].RetainHandling != packet.RetainSendIfNew) != wantsAll {
		t.Fatalf("got %+v, want all retained messages: %t", s.Filters, wantsAll)
	}
	far.MustSend(&packet.Suback{PacketID: s.PacketID, Codes: []packet.ReasonCode{1}})
}

func TestInterruptedReleaseContinues(t *testing.T) {
	far := bridgetest.NewRemote(t)
	b := start(t, bridgetest.Settings(far.Address, "proto_ver=mqttv5", "forwards=up", "subscription.1.topic=down")...)
	here := b.connect("down")
	here.say("up", 2, "new")
	far.Accept(packet.V5, present)
	wantRetainHandling(t, far, true)
	far.MustSend(bridgetest.Message("down", "queued", 0, 0))
	here.want("down", 0, "queued")
	answerReleases(t, far, 1, 4096)
	nextButPing[*packet.Ack](t, far)
	far.Close()

	far.Accept(packet.V5, present)
	wantRetainHandling(t, far, true)
	answerReleases(t, far, 4097, math.MaxUint16)
	nextButPing[*packet.Publish](t, far)
	far.Close()

	far.Accept(packet.V5, present)
	wantRetainHandling(t, far, true)
	nextButPing[*packet.Publish](t, far) // and no further release
}

func TestBrokerWithoutTheRelease(t *testing.T) {
	for _, closes := range []bool{true, false} {
		far := bridgetest.NewRemote(t)
		b := start(t, bridgetest.Settings(far.Address, "forwards=up", "ack_timeout=100ms")...)
		b.connect().say("up", 1, "new")
		for i := 0; closes && i < 3; i++ {
			far.Accept(packet.V311, present)
			far.WantAck(packet.TypePubrel, 1)
			far.Close()
		}
		far.Accept(packet.V311, present)
		for id := uint16(1); !closes && id <= 2048; id++ {
			far.WantAck(packet.TypePubrel, id)
		}
		if !closes {
			bridgetest.Next[*packet.Pingreq](far)
			far.MustSend(new(packet.Pingresp))
		}
		far.Want("new")
	}
}

// The note is that of release 0.13.0, and the bridge gains a standby.
func TestSessionOfEarlierReleaseIsKnown(t *testing.T) {
	far, standby := bridgetest.NewRemote(t), bridgetest.NewRemote(t)
	b := start(t)
	b.Engine.Outbox("bridge/far").SetNote("down\x00#version=mqttv5 " + outbox.Digest(far.Address, "") + "\x00#emptied")
	b.Configure(map[string]string{"bridge.far.address": far.Address + "," + standby.Address, "bridge.far.forwards": "up", "bridge.far.subscription.1.topic": "down"})
	if got := b.row().Protocol; got != "mqttv5" {
		t.Errorf("got the version %q", got)
	}
	b.connect().say("up", 2, "new")
	far.Accept(packet.V5, present)
	wantRetainHandling(t, far, false)
	far.Want("new")
}

// The remote broker has a new name, and has queued a retained message while the site was down.
func TestEditedAddressTakesRetainedMessages(t *testing.T) {
	far := bridgetest.NewRemote(t)
	b := start(t)
	here := b.connect("down")
	here.publish("down", 1, true, "old")
	here.want("down", 1, "old")
	b.Engine.Outbox("bridge/far").SetNote("down\x00#version=mqttv5 " + outbox.Digest("former.example:1883", "") + "\x00#emptied")
	b.Configure(map[string]string{"bridge.far.address": far.Address, "bridge.far.proto_ver": "mqttv5", "bridge.far.subscription.1.topic": "down"})
	far.Accept(packet.V5, present)
	queued := bridgetest.Message("down", "new", 1, 1)
	queued.Retain = true
	far.MustSend(queued)
	here.want("down", 1, "new")
	testkit.Eventually(t, "the new value is retained", func() bool {
		m := b.Engine.RetainedOf("down")
		return m != nil && string(m.Payload) == "new"
	})
}

func TestSeveralAddresses(t *testing.T) {
	for _, isShared := range []bool{false, true} {
		first, second := bridgetest.NewRemote(t), bridgetest.NewRemote(t)
		settings := bridgetest.Settings(first.Address+","+second.Address, "proto_ver=auto", "forwards=up", "subscription.1.topic=down")
		if isShared {
			settings = append(settings, "bridge.far.shared_session=on")
		}
		b := start(t, settings...)
		here := b.connect("down")
		first.Accept(packet.V5, packet.Connack{})
		first.Grant(2)
		first.MustSend(bridgetest.Message("down", "a", 2, 7))
		first.WantAck(packet.TypePubrec, 7)
		here.want("down", 2, "a")
		here.say("up", 2, "x")
		id := first.Want("x").PacketID
		first.Close()

		first.Accept(packet.V5, packet.Connack{Code: packet.ServerUnavailable})
		version := packet.V5
		if !isShared {
			second.Accept(packet.V5, packet.Connack{Code: packet.UnsupportedProtocolVersion})
			version = packet.V311
		}
		second.Accept(version, packet.Connack{SessionPresent: isShared})
		if !isShared {
			second.Grant(2)
		}
		if m := second.Want("x"); m.PacketID != id || m.Dup != isShared {
			t.Errorf("shared %t: got %+v", isShared, m)
		}
		second.Ack(packet.TypePubrec, id)
		second.WantAck(packet.TypePubrel, id)
		repeated := bridgetest.Message("down", "a", 2, 7)
		repeated.Dup = true
		second.MustSend(repeated, bridgetest.Message("down", "c", 2, 8))
		if !isShared { // otherwise the identifier makes it a duplicate
			here.want("down", 2, "a")
		}
		here.want("down", 2, "c")
		if got := b.row().Address; got != second.Address {
			t.Errorf("got the address %s", got)
		}
		second.Close()

		if hello := first.Accept(packet.V5, present); hello.Version != packet.V5 {
			t.Fatalf("got %+v", hello)
		}
		if isShared {
			first.WantAck(packet.TypePubrel, id)
			continue
		}
		wantRetainHandling(t, first, false)
		for bridgetest.Next[*packet.Ack](first).PacketID < 512 { // a handshake may have ended at the other address
		}
	}
}

func TestReusedIncomingIdentifier(t *testing.T) {
	for name, c := range map[string]struct {
		payload                  string
		dup, losesConnack, isNew bool
	}{
		"repetition":                {payload: "old", dup: true},
		"repetition without DUP":    {payload: "old"},
		"new message":               {payload: "new", isNew: true},
		"repetition of a new one":   {payload: "new", dup: true, isNew: true},
		"same content, new session": {payload: "old", losesConnack: true, isNew: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			far := bridgetest.NewRemote(t)
			b := start(t, bridgetest.Settings(far.Address, "proto_ver=mqttv5", "subscription.1.topic=down")...)
			here := b.connect("down")
			far.Accept(packet.V5, packet.Connack{})
			far.Grant(2)
			far.MustSend(bridgetest.Message("down", "old", 2, 7))
			far.WantAck(packet.TypePubrec, 7)
			here.want("down", 2, "old")
			far.Close()
			if c.losesConnack {
				far.Greet(packet.V5)
				far.Close()
			}
			far.Accept(packet.V5, present)
			if c.losesConnack {
				far.Grant(2) // and no ping before it
			}
			m := bridgetest.Message("down", c.payload, 2, 7)
			m.Dup = c.dup
			far.MustSend(m, bridgetest.Message("down", "last", 2, 8))
			far.WantAck(packet.TypePubrec, 7)
			far.WantAck(packet.TypePubrec, 8)
			far.Ack(packet.TypePubrel, 7)
			far.WantAck(packet.TypePubcomp, 7)
			if c.isNew {
				here.want("down", 2, c.payload)
			}
			here.want("down", 2, "last")
		})
	}
}

func TestSessionExpiry(t *testing.T) {
	for setting, want := range map[string]uint32{"auto": packet.SessionNeverExpires, "0s": 0, "1500ms": 2} {
		far := bridgetest.NewRemote(t)
		start(t, bridgetest.Settings(far.Address, "proto_ver=mqttv5", "session_expiry="+setting)...)
		if hello := far.Greet(packet.V5); hello.SessionExpiry != want || hello.CleanStart {
			t.Errorf("%s: got %+v", setting, hello)
		}
	}
}

func TestIncomingExpiryAndResponseTopic(t *testing.T) {
	far := bridgetest.NewRemote(t)
	b := start(t, bridgetest.Settings(far.Address, "proto_ver=mqttv5", "subscription.1.topic=down", "forwards=up/#", "mountpoint=site/1/")...)
	here := b.connect("down")
	far.Accept(packet.V5, packet.Connack{})
	far.Grant(2)
	late, repeated := bridgetest.Message("down", "late", 2, 1), bridgetest.Message("down", "repeated", 1, 2)
	late.Dup, late.HasExpiry = true, true
	repeated.Dup, repeated.HasExpiry, repeated.Expiry = true, true, 3600
	repeated.Properties = repeated.Properties.AddResponseTopic("site/1/up/reply")
	far.MustSend(late, repeated)
	far.WantAck(packet.TypePubrec, 1)
	if m := here.Message(); string(m.Payload) != "repeated" || string(m.Properties.ResponseTopic()) != "up/reply" || b.row().Dropped != 1 {
		t.Errorf("got %+v and %+v", m, b.row())
	}
}

func TestTopicAliases(t *testing.T) {
	const reading, other = "site/7/sensors/temp", "site/7/sensors/wind"
	far := bridgetest.NewRemote(t)
	b := start(t, bridgetest.Settings(far.Address, "proto_ver=mqttv5", "forwards=site/#")...)
	here, payload := b.connect(), strings.Repeat("x", 28)
	want := func(topic string, alias uint16) *packet.Publish {
		t.Helper()
		m := far.Want(payload)
		if string(m.Topic) != topic || m.TopicAlias != alias {
			t.Fatalf("got %+v, want the topic %q with the alias %d", m, topic, alias)
		}
		return m
	}
	far.Accept(packet.V5, packet.Connack{TopicAliasMaximum: 1})
	b.await(plugins.StateRunning)
	_, err := b.Engine.Publish(&engine.Message{Topic: other, Payload: []byte(payload)})
	testkit.Must(t, err)
	want(other, 0)
	here.say(reading, 1, payload)
	far.MustSend(&packet.Ack{Kind: packet.TypePuback, PacketID: want(reading, 1).PacketID, Code: packet.QuotaExceeded})
	far.Ack(packet.TypePuback, want(reading, 1).PacketID)
	b.awaitEmpty()
	here.say(reading, 1, payload)
	if size := want("", 1).Size(packet.V5); size > 75 {
		t.Errorf("a reading has %d bytes", size)
	}
	here.say(other, 1, payload)
	want(other, 0)
	far.Close()
	far.Accept(packet.V5, packet.Connack{SessionPresent: true, TopicAliasMaximum: 1})
	want(reading, 1)
}

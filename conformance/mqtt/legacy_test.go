package mqtt

import (
	"fmt"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/wire"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// MQTT 3.1 (MQIsdp) numbers no statements; these tests show that its clients
// are served.

func TestLegacyMessages(t *testing.T) {
	t.Parallel()
	c, modern := shared(t).connect(t, wire.Session{V: wire.V31}), shared(t).connect(t, wire.Session{V: wire.V5})
	if c.Connack.Raw[2] != 0 {
		t.Errorf("CONNACK % x: the first byte is reserved in 3.1", c.Connack.Raw)
	}
	topic := unique()
	for granted := range byte(3) {
		if ack := c.subscribe(topic, granted); ack.Codes[0] != granted {
			t.Errorf("granted %d, want %d", ack.Codes[0], granted)
		}
		modern.subscribe(topic, granted)
		for qos := range byte(3) {
			for _, pub := range []*conn{c, modern} {
				payload := fmt.Sprint(granted, qos, pub.V)
				pub.send(topic, payload, qos)
				for _, sub := range []*conn{c, modern} {
					if p := sub.Receive(topic, payload); p.QoS != min(granted, qos) {
						t.Errorf("QoS %d, granted %d: delivered to %v at %d", qos, granted, sub.V, p.QoS)
					}
				}
			}
		}
	}
	c.Unsubscribe(topic)
	modern.send(topic, "gone", 1)
	c.silent(modern)
	c.disconnect()
}

func TestLegacySession(t *testing.T) {
	t.Parallel()
	s := wire.Session{V: wire.V31, ID: unique(), Persist: true}
	topic := unique()
	c, pub := shared(t).connect(t, s), shared(t).connect(t, wire.Session{V: wire.V31})
	c.subscribe(topic, 2)
	pub.send(topic, "in flight", 2)
	first := c.Message(topic, "in flight")
	c.Drop()
	pub.send(topic, "queued", 1)
	c = shared(t).connect(t, s)
	if again := c.Message(topic, "in flight"); again.ID != first.ID || !again.Dup {
		t.Errorf("got %s, want packet %d with DUP 1", again, first.ID)
	} else {
		c.Ack(again)
	}
	c.Receive(topic, "queued")
	c.disconnect()
	c = shared(t).connect(t, wire.Session{V: wire.V31, ID: s.ID})
	pub.send(topic, "lost", 1)
	c.silent(pub)
}

func TestLegacyRetainAndWill(t *testing.T) {
	t.Parallel()
	topic := unique()
	c := shared(t).connect(t, wire.Session{V: wire.V31, Will: &wire.Will{Topic: topic, Payload: "gone", QoS: 1, Retain: true}})
	c.Drop()
	testkit.Eventually(t, "the will is retained", func() bool {
		late := shared(t).connect(t, wire.Session{V: wire.V31})
		late.subscribe(topic, 1)
		return late.Receive(topic, "gone").Retain
	})
}

// TestLegacyConnect: what 3.1 refuses.
func TestLegacyConnect(t *testing.T) {
	t.Parallel()
	for name, b := range map[string][]byte{
		"empty client identifier":      wire.Session{V: wire.V31}.Bytes(),
		"level 4 with the old name":    wire.Frame(wire.TypeConnect, 0, wire.Str("MQIsdp"), []byte{4, wire.FlagClean}, wire.U16(0), wire.Str(unique())),
		"level 3 with the new name":    wire.Frame(wire.TypeConnect, 0, wire.Str("MQTT"), []byte{3, wire.FlagClean}, wire.U16(0), wire.Str(unique())),
		"level 5 with the old name":    wire.Frame(wire.TypeConnect, 0, wire.Str("MQIsdp"), []byte{5, wire.FlagClean}, wire.U16(0), []byte{0}, wire.Str(unique())),
		"will flag and no will":        wire.Frame(wire.TypeConnect, 0, wire.ConnectHead(wire.V31, wire.FlagClean|wire.FlagWill, 0, nil), wire.Str(unique())),
		"ill-formed client identifier": wire.Session{V: wire.V31, ID: illFormed}.Bytes(),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := shared(t).dial(t, wire.V31)
			c.Write(b)
			c.closed(1, 2)
		})
	}
	// 3.1.1 introduced the bits that 3.1 leaves unused; a user name without a
	// password and the like is served as ever.
	c := shared(t).connect(t, wire.Session{V: wire.V31, HasUser: true, User: "u"})
	c.Ping()
}

// TestLegacyFlags: 3.1 has flags in the fixed header of PUBLISH only. Elsewhere DUP stands for a packet that is sent again, and the rest is not used.
func TestLegacyFlags(t *testing.T) {
	t.Parallel()
	const dup, all = 8, 15
	topic := unique()
	for _, flags := range []byte{2 | dup, dup, 0, all} {
		c := shared(t).dial(t, wire.V31)
		c.Write(wire.Frame(wire.TypeConnect, flags, wire.ConnectHead(wire.V31, wire.FlagClean|0x18, 60, nil), wire.Str(unique()))) // with a will QoS, but no will
		c.Expect(wire.TypeConnack)
		for range 2 {
			c.Write(wire.Frame(wire.TypeSubscribe, flags, wire.U16(1), wire.Str(topic), []byte{1}))
			c.Expect(wire.TypeSuback)
		}
		c.Write(wire.Publish{Topic: topic, Payload: "x", QoS: 2, ID: 7}.Bytes(wire.V31))
		c.Expect(wire.TypePubrec)
		for range 2 {
			c.Write(wire.Frame(wire.TypePubrel, flags, wire.U16(7)))
			c.Expect(wire.TypePubcomp)
		}
		p := c.Expect(wire.TypePublish)
		c.Write(wire.Frame(wire.TypePuback, flags, wire.U16(p.ID)))
		c.Write(wire.Frame(wire.TypeUnsubscribe, flags, wire.U16(2), wire.Str(topic)))
		c.Expect(wire.TypeUnsuback)
		c.Write(wire.Frame(wire.TypePingreq, flags))
		c.Expect(wire.TypePingresp)
		c.Write(wire.Frame(wire.TypeDisconnect, flags))
		c.closed()
	}
}

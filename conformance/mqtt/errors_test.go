package mqtt

import (
	"slices"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/wire"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// flagged is a packet with fixed-header flags other than its type's own.
func flagged(flags byte, packet func(v wire.Version) []byte) func(wire.Version) []byte {
	return func(v wire.Version) []byte {
		b := slices.Clone(packet(v)) // cases run in parallel
		b[0] = b[0]&0xf0 | flags
		return b
	}
}

func fixed(b []byte) func(wire.Version) []byte { return func(wire.Version) []byte { return b } }

// violations are packets of a connected client that the broker must answer by
// closing.
func violations() []malformed {
	pub := func(p wire.Publish) func(wire.Version) []byte {
		return func(v wire.Version) []byte { return p.Bytes(v) }
	}
	sub := func(v wire.Version) []byte { return wire.SubscribeBytes(v, 1, nil, wire.Filter{Name: "a", Opts: 0}) }
	unsub := func(v wire.Version) []byte { return wire.UnsubscribeBytes(v, 1, nil, "a") }
	ack := func(typ byte) func(wire.Version) []byte {
		return func(v wire.Version) []byte { return wire.AckBytes(v, typ, 1, 0, nil) }
	}
	options := func(opts byte) func(wire.Version) []byte {
		return func(v wire.Version) []byte {
			return wire.SubscribeBytes(v, 1, nil, wire.Filter{Name: "a/" + unique(), Opts: opts})
		}
	}
	violation := []string{"MQTT-4.8.0-1"}
	malformedFlags := []string{"MQTT-2.2.2-1", "MQTT-2.2.2-2"}
	flags5 := []string{"MQTT-2.1.3-1"}
	anyFault := []byte{0x81, 0x82}
	return []malformed{
		{"PUBACK flags 0001", flagged(1, ack(wire.TypePuback)), malformedFlags, flags5, nil},
		{"PUBREC flags 1000", flagged(8, ack(wire.TypePubrec)), malformedFlags, flags5, nil},
		{"PUBREL flags 0000", flagged(0, ack(wire.TypePubrel)), append(malformedFlags, "MQTT-3.6.1-1"), append(flags5, "MQTT-3.6.1-1"), nil},
		{"PUBREL flags 0011", flagged(3, ack(wire.TypePubrel)), append(malformedFlags, "MQTT-3.6.1-1"), append(flags5, "MQTT-3.6.1-1"), nil},
		{"PUBCOMP flags 0010", flagged(2, ack(wire.TypePubcomp)), malformedFlags, flags5, nil},
		{"SUBSCRIBE flags 0000", flagged(0, sub), append(malformedFlags, "MQTT-3.8.1-1"), append(flags5, "MQTT-3.8.1-1"), nil},
		{"SUBSCRIBE flags 1010", flagged(10, sub), append(malformedFlags, "MQTT-3.8.1-1"), append(flags5, "MQTT-3.8.1-1"), nil},
		{"UNSUBSCRIBE flags 0000", flagged(0, unsub), append(malformedFlags, "MQTT-3.10.1-1"), append(flags5, "MQTT-3.10.1-1"), nil},
		{"UNSUBSCRIBE flags 0110", flagged(6, unsub), append(malformedFlags, "MQTT-3.10.1-1"), append(flags5, "MQTT-3.10.1-1"), nil},
		{"PINGREQ flags 0001", flagged(1, fixed(wire.PingBytes())), malformedFlags, flags5, nil},
		{"DISCONNECT flags 0001", flagged(1, fixed(wire.Frame(wire.TypeDisconnect, 0))), append(malformedFlags, "MQTT-3.14.1-1"), append(flags5, "MQTT-3.14.1-1"), nil},
		{"AUTH flags 0001", flagged(1, fixed(wire.AuthBytes(0x18, nil))), nil, []string{"MQTT-2.1.3-1", "MQTT-3.15.1-1"}, nil},
		{"packet type 0", fixed([]byte{0, 0}), violation, nil, anyFault},
		{"packet type 15", fixed([]byte{0xf0, 0}), violation, []string{"MQTT-4.12.0-7"}, anyFault},
		{"CONNACK from a client", fixed(wire.Frame(wire.TypeConnack, 0, []byte{0, 0, 0})), violation, nil, anyFault},
		{"SUBACK from a client", fixed(wire.Frame(wire.TypeSuback, 0, []byte{0, 1, 0, 0})), violation, nil, anyFault},
		{"UNSUBACK from a client", fixed(wire.Frame(wire.TypeUnsuback, 0, []byte{0, 1, 0, 0})), violation, nil, anyFault},
		{"PINGRESP from a client", fixed(wire.Frame(wire.TypePingresp, 0)), violation, nil, anyFault},
		{"PINGREQ with a body", fixed(wire.Frame(wire.TypePingreq, 0, []byte{0})), violation, nil, anyFault},
		{"remaining length of five bytes", fixed([]byte{0x30, 0x80, 0x80, 0x80, 0x80, 0x01}), violation, []string{"MQTT-1.5.5-1"}, anyFault},

		{"PUBLISH QoS 3", flagged(6, pub(wire.Publish{Topic: "a", QoS: 1, ID: 1})), []string{"MQTT-3.3.1-4"}, []string{"MQTT-3.3.1-4"}, nil},
		{"PUBLISH QoS 0 with DUP", flagged(8, pub(wire.Publish{Topic: "a"})), []string{"MQTT-3.3.1-2"}, []string{"MQTT-3.3.1-2"}, anyFault},
		{"PUBLISH QoS 1 with packet id 0", pub(wire.Publish{Topic: "a", QoS: 1}), []string{"MQTT-2.3.1-1"}, []string{"MQTT-2.2.1-3"}, anyFault},
		{"PUBLISH QoS 2 with packet id 0", pub(wire.Publish{Topic: "a", QoS: 2}), []string{"MQTT-2.3.1-1"}, []string{"MQTT-2.2.1-3"}, anyFault},
		{"SUBSCRIBE with packet id 0", func(v wire.Version) []byte { return wire.SubscribeBytes(v, 0, nil, wire.Filter{Name: "a", Opts: 0}) },
			[]string{"MQTT-2.3.1-1"}, []string{"MQTT-2.2.1-3"}, anyFault},
		{"UNSUBSCRIBE with packet id 0", func(v wire.Version) []byte { return wire.UnsubscribeBytes(v, 0, nil, "a") },
			[]string{"MQTT-2.3.1-1"}, []string{"MQTT-2.2.1-3"}, anyFault},
		{"PUBLISH to a topic with +", pub(wire.Publish{Topic: "a/+"}), []string{"MQTT-3.3.2-2", "MQTT-4.7.1-1"},
			[]string{"MQTT-3.3.2-2", "MQTT-4.7.0-1"}, []byte{0x81, 0x82, 0x90}},
		{"PUBLISH to a topic with #", pub(wire.Publish{Topic: "a/#"}), []string{"MQTT-3.3.2-2", "MQTT-4.7.1-1"},
			[]string{"MQTT-3.3.2-2", "MQTT-4.7.0-1"}, []byte{0x81, 0x82, 0x90}},
		{"PUBLISH to a topic with + inside a level", pub(wire.Publish{Topic: "a+b"}), []string{"MQTT-3.3.2-2", "MQTT-4.7.1-1"},
			[]string{"MQTT-3.3.2-2", "MQTT-4.7.0-1"}, []byte{0x81, 0x82, 0x90}},
		{"PUBLISH to an empty topic", pub(wire.Publish{Topic: ""}), []string{"MQTT-4.7.3-1"}, []string{"MQTT-4.7.3-1"}, []byte{0x81, 0x82, 0x90}},
		{"PUBLISH with no topic field", fixed(wire.Frame(wire.TypePublish, 0)), []string{"MQTT-3.3.2-1"}, []string{"MQTT-3.3.2-1"}, nil},
		{"PUBLISH whose topic runs past the end", fixed(wire.Frame(wire.TypePublish, 0, []byte{0, 9, 'a'})), []string{"MQTT-3.3.2-1"}, []string{"MQTT-3.3.2-1"}, nil},
		{"PUBLISH QoS 1 with no packet id", fixed(wire.Frame(wire.TypePublish, 2, wire.Str("a"))), []string{"MQTT-2.3.1-1"}, []string{"MQTT-4.13.1-1"}, nil},
		{"PUBACK with one byte", fixed(wire.Frame(wire.TypePuback, 0, []byte{1})), violation, []string{"MQTT-4.13.1-1"}, nil},

		{"SUBSCRIBE with no filter", func(v wire.Version) []byte { return wire.SubscribeBytes(v, 1, nil) },
			[]string{"MQTT-3.8.3-3"}, []string{"MQTT-3.8.3-2"}, []byte{0x82}},
		{"SUBSCRIBE with a filter and no options", func(v wire.Version) []byte {
			return wire.Frame(wire.TypeSubscribe, 2, wire.U16(1), wire.PropsIf(v, nil), wire.Str("a"))
		}, []string{"MQTT-3.8.3-3"}, []string{"MQTT-3.8.3-2"}, anyFault},
		{"SUBSCRIBE QoS 3", options(3), []string{"MQTT-3.8.3-4"}, []string{"MQTT-3.8.3-5"}, anyFault},
		{"SUBSCRIBE reserved bit 6", options(0x40), []string{"MQTT-3.8.3-4"}, []string{"MQTT-3.8.3-5"}, anyFault},
		{"SUBSCRIBE reserved bit 7", options(0x80), []string{"MQTT-3.8.3-4"}, []string{"MQTT-3.8.3-5"}, anyFault},
		{"SUBSCRIBE bit 2", options(0x04), []string{"MQTT-3.8.3-4"}, nil, nil},
		{"SUBSCRIBE bit 5", options(0x20), []string{"MQTT-3.8.3-4"}, nil, nil},
		{"SUBSCRIBE Retain Handling 3", options(0x30), nil, []string{"MQTT-3.8.3-5"}, anyFault},
		{"UNSUBSCRIBE with no filter", func(v wire.Version) []byte { return wire.UnsubscribeBytes(v, 1, nil) },
			[]string{"MQTT-3.10.3-2"}, []string{"MQTT-3.10.3-2"}, []byte{0x82}},
		{"SUBSCRIBE to an empty filter", func(v wire.Version) []byte { return wire.SubscribeBytes(v, 1, nil, wire.Filter{Name: "", Opts: 0}) },
			[]string{"MQTT-4.7.3-1"}, nil, nil},
		{"UNSUBSCRIBE from an empty filter", func(v wire.Version) []byte { return wire.UnsubscribeBytes(v, 1, nil, "") },
			[]string{"MQTT-4.7.3-1"}, nil, nil},
	}
}

func TestViolations(t *testing.T) {
	t.Parallel()
	for _, tc := range violations() {
		for _, v := range []wire.Version{wire.V311, wire.V5} {
			ids := tc.old
			if v == wire.V5 {
				ids = append(slices.Clone(tc.new), "MQTT-4.13.1-1")
				if tc.new == nil && tc.codes == nil {
					continue // not a violation in 5.0
				}
			} else if tc.old == nil {
				continue
			}
			t.Run(v.String()+" "+tc.name, func(t *testing.T) {
				t.Parallel()
				covers(t, v, ids...)
				c := shared(t).connect(t, wire.Session{V: v})
				bystander := shared(t).connect(t, wire.Session{V: v})
				c.Write(tc.bytes(v))
				switch {
				case v == wire.V311:
					c.closed()
				case tc.codes == nil:
					c.closed(0x81)
				default:
					c.closed(tc.codes...)
				}
				bystander.Ping()
			})
		}
	}
}

// TestViolationPublishesWill shows that a connection closed for a violation did
// not end by the client's DISCONNECT.
func TestViolationPublishesWill(t *testing.T) {
	both(t, in311("MQTT-3.1.2-8", "MQTT-4.8.0-1"), in5("MQTT-3.1.2-8", "MQTT-4.13.1-1"), func(t *testing.T, v wire.Version) {
		topic := unique()
		watcher := shared(t).connect(t, wire.Session{V: v})
		watcher.subscribe(topic, 1)
		c := shared(t).connect(t, wire.Session{V: v, Will: &wire.Will{Topic: topic, Payload: "gone", QoS: 1}})
		c.Write([]byte{0, 0})
		c.closed(0x81, 0x82)
		watcher.Receive(topic, "gone")
	})
}

func TestWillTopicInvalid(t *testing.T) {
	both(t, in311("MQTT-4.7.1-1", "MQTT-4.7.3-1"), in5("MQTT-4.7.0-1", "MQTT-4.7.3-1"), func(t *testing.T, v wire.Version) {
		for _, topic := range []string{"a/#", "+/a", ""} {
			c := shared(t).open(t, wire.Session{V: v, Will: &wire.Will{Topic: topic, Payload: "x"}})
			c.closed(0x81, 0x82, 0x90)
		}
	})
}

// TestInvalidFilters subscribes to filters with misplaced wildcards. The broker
// may close or refuse the filter; it must not grant it.
func TestInvalidFilters(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		filter   string
		old, new string
	}{
		{"a/#/b", "MQTT-4.7.1-2", "MQTT-4.7.1-1"},
		{"#/a", "MQTT-4.7.1-2", "MQTT-4.7.1-1"},
		{"a#", "MQTT-4.7.1-2", "MQTT-4.7.1-1"},
		{"a/b#", "MQTT-4.7.1-2", "MQTT-4.7.1-1"},
		{"##", "MQTT-4.7.1-2", "MQTT-4.7.1-1"},
		{"a/#/", "MQTT-4.7.1-2", "MQTT-4.7.1-1"},
		{"a+", "MQTT-4.7.1-3", "MQTT-4.7.1-2"},
		{"+a/b", "MQTT-4.7.1-3", "MQTT-4.7.1-2"},
		{"a/b+/c", "MQTT-4.7.1-3", "MQTT-4.7.1-2"},
		{"++", "MQTT-4.7.1-3", "MQTT-4.7.1-2"},
		{"+#", "MQTT-4.7.1-3", "MQTT-4.7.1-2"},
		{"", "MQTT-4.7.3-1", "MQTT-4.7.3-1"},
	} {
		t.Run(tc.filter, func(t *testing.T) {
			both(t, in311(tc.old, "MQTT-4.8.0-1"), in5(tc.new), func(t *testing.T, v wire.Version) {
				notGranted(t, shared(t), v, tc.filter, 0)
			})
		})
	}
}

// notGranted subscribes to a filter that the broker must refuse, by SUBACK or
// by closing.
func notGranted(t *testing.T, b *broker, v wire.Version, name string, opts byte) {
	t.Helper()
	c := b.connect(t, wire.Session{V: v})
	c.Write(wire.SubscribeBytes(v, 1, nil, wire.Filter{Name: name, Opts: opts}))
	p, err := c.TryRead(testkit.Timeout)
	switch {
	case err != nil:
		return // closed
	case p.Type == wire.TypeDisconnect && p.Code >= 0x80:
		c.closed()
	case p.Type == wire.TypeSuback && len(p.Codes) == 1 && p.Codes[0] >= 0x80:
		c.Ping()
	default:
		t.Errorf("filter %q: got %s, want it refused", name, p)
	}
}

// TestInvalidUnsubscribeFilter has no subscription to delete; the broker may
// close or say so.
func TestInvalidUnsubscribeFilter(t *testing.T) {
	both(t, in311("MQTT-4.7.1-2", "MQTT-4.7.1-3"), in5("MQTT-4.7.1-1", "MQTT-4.7.1-2"), func(t *testing.T, v wire.Version) {
		for _, name := range []string{"a#", "a/#/b", "a+/b"} {
			c := shared(t).connect(t, wire.Session{V: v})
			c.Write(wire.UnsubscribeBytes(v, 1, nil, name))
			p, err := c.TryRead(testkit.Timeout)
			switch {
			case err != nil:
			case p.Type == wire.TypeDisconnect && p.Code >= 0x80:
				c.closed()
			case p.Type == wire.TypeUnsuback && (v == wire.V311 || len(p.Codes) == 1 && p.Codes[0] != 0):
				c.Ping()
			default:
				t.Errorf("filter %q: got %s, want it refused", name, p)
			}
		}
	})
}

// TestTornPackets sends packets in single bytes, and many in one write.
func TestTornPackets(t *testing.T) {
	both(t, in311("MQTT-7.1.1-1", "MQTT-3.12.4-1"), in5("MQTT-4.2.0-1", "MQTT-3.12.4-1"), func(t *testing.T, v wire.Version) {
		topic := unique()
		s := wire.Session{V: v, ID: unique()}
		c := shared(t).dial(t, v)
		for _, b := range s.Bytes() {
			c.Write([]byte{b})
		}
		c.accepted()
		for _, b := range wire.Cat(wire.SubscribeBytes(v, 1, nil, wire.Filter{Name: topic, Opts: 1}), wire.Publish{Topic: topic, Payload: "torn", QoS: 1, ID: 2}.Bytes(v)) {
			c.Write([]byte{b})
		}
		c.Expect(wire.TypeSuback)
		c.Expect(wire.TypePuback)
		c.Receive(topic, "torn")
		var many []byte
		for i := range 200 {
			many = wire.Cat(many, wire.Publish{Topic: topic, Payload: string(rune('a' + i%26))}.Bytes(v), wire.PingBytes())
		}
		c.Write(many)
		for i := range 200 {
			c.Receive(topic, string(rune('a'+i%26)))
			c.Expect(wire.TypePingresp)
		}
	})
}

// TestDisconnectFromBroker provokes DISCONNECTs: each is the last packet, has
// no Session Expiry Interval (the decoder refuses one) and a code of its list,
// and the connection ends.
func TestDisconnectFromBroker(t *testing.T) {
	only5(t, "MQTT-3.14.2-1", "MQTT-3.14.2-2", "MQTT-3.14.4-1", "MQTT-3.14.4-2", "MQTT-4.13.2-1")
	for name, b := range map[string][]byte{
		"SUBSCRIBE with no filter":            wire.SubscribeBytes(wire.V5, 1, nil),
		"PUBLISH QoS 3":                       wire.Frame(wire.TypePublish, 6, wire.Str("a"), wire.U16(1), []byte{0}),
		"AUTH with no method":                 wire.Frame(wire.TypeAuth, 0),
		"PUBLISH with a subscription id":      wire.Publish{Topic: "a", Props: wire.Props{wire.Num(wire.PropSubscriptionID, 1)}}.Bytes(wire.V5),
		"CONNECT again":                       wire.Session{V: wire.V5, ID: unique()}.Bytes(),
		"PUBLISH with an unknown topic alias": wire.Publish{Props: wire.Props{wire.Num(wire.PropTopicAlias, 9)}}.Bytes(wire.V5),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := shared(t).connect(t, wire.Session{V: wire.V5, ID: unique(), Persist: true})
			// What follows the fault is not answered any more.
			c.Write(wire.Cat(b, wire.PingBytes(), wire.Publish{Topic: "t/" + c.ID, QoS: 1, ID: 1}.Bytes(wire.V5)))
			if p := c.Read(); p.Type != wire.TypeDisconnect || p.Code < 0x80 {
				t.Fatalf("got %s, want DISCONNECT with a code of 0x80 or above", p)
			}
			c.closed()
		})
	}
}

// TestNothingAfterDisconnect: packets behind a client's DISCONNECT are not
// processed, and the broker closes.
func TestNothingAfterDisconnect(t *testing.T) {
	only5(t, "MQTT-3.14.4-1", "MQTT-3.14.4-2")
	topic := unique()
	watcher := shared(t).connect(t, wire.Session{V: wire.V5})
	watcher.subscribe(topic, 1)
	c := shared(t).connect(t, wire.Session{V: wire.V5})
	c.Write(wire.Cat(wire.DisconnectBytes(wire.V5, 0, nil), wire.Publish{Topic: topic, Payload: "late"}.Bytes(wire.V5), wire.PingBytes()))
	c.closed()
	watcher.silent(shared(t).connect(t, wire.Session{V: wire.V5}))
}

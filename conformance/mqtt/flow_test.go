package mqtt

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/wire"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// TestReceiveMaximumOfClient: the broker keeps within it, and goes on with
// everything else meanwhile.
func TestReceiveMaximumOfClient(t *testing.T) {
	only5(t, "MQTT-3.3.4-9", "MQTT-3.3.4-10", "MQTT-4.9.0-1", "MQTT-4.9.0-2", "MQTT-4.9.0-3")
	topic := unique()
	c := shared(t).connect(t, wire.Session{V: wire.V5, ID: unique(), Persist: true, Props: wire.Props{wire.Num(wire.PropReceiveMaximum, 3)}})
	pub := shared(t).connect(t, wire.Session{V: wire.V5})
	c.subscribe(topic, 2)
	for i := range 8 {
		pub.send(topic, fmt.Sprint(i), 1+byte(i%2))
	}
	var first []*wire.Packet
	for i := range 3 {
		first = append(first, c.Message(topic, fmt.Sprint(i)))
	}
	// The quota is used up: no further PUBLISH of QoS above 0 (wire.Client counts
	// them), while PINGRESP, SUBACK, UNSUBACK, PUBACK, PUBREC and PUBCOMP come as ever.
	c.Ping()
	other := unique()
	c.subscribe(other, 0)
	c.Unsubscribe("x")
	c.send("nobody/"+other, "x", 1)
	c.send("nobody/"+other, "x", 2)
	// A PUBREC frees nothing; the PUBREL for it comes at quota 0.
	c.Reply(wire.TypePubrec, first[1].ID, 0)
	if rel := c.Read(); rel.Type != wire.TypePubrel {
		t.Fatalf("got %s, want PUBREL", rel)
	}
	c.Ping()
	// PUBACK and PUBCOMP free one place each.
	c.Reply(wire.TypePuback, first[0].ID, 0)
	c.Message(topic, "3")
	c.Ping()
	c.Reply(wire.TypePubcomp, first[1].ID, 0)
	p := c.Message(topic, "4")
	c.Reply(wire.TypePuback, first[2].ID, 0)
	five := c.Message(topic, "5")
	c.Ping()
	// A PUBREC of 0x80 and above frees one, too.
	c.Reply(wire.TypePubrec, five.ID, 0x80)
	c.Message(topic, "6")
	c.Reply(wire.TypePuback, p.ID, 0)
	c.Message(topic, "7")
	c.Ping()
}

// TestReceiveMaximumAfterReconnect: what is re-sent counts as well.
func TestReceiveMaximumAfterReconnect(t *testing.T) {
	only5(t, "MQTT-3.3.4-9", "MQTT-4.9.0-1")
	topic := unique()
	s := wire.Session{V: wire.V5, ID: unique(), Persist: true, Props: wire.Props{wire.Num(wire.PropReceiveMaximum, 6)}}
	c, pub := shared(t).connect(t, s), shared(t).connect(t, wire.Session{V: wire.V5})
	c.subscribe(topic, 1)
	for i := range 8 {
		pub.send(topic, fmt.Sprint(i), 1)
	}
	for i := range 6 {
		c.Message(topic, fmt.Sprint(i))
	}
	c.Drop()
	s.Props = wire.Props{wire.Num(wire.PropReceiveMaximum, 2), wire.Num(wire.PropSessionExpiry, 300)}
	c = shared(t).connect(t, s)
	for i := range 8 {
		p := c.Message(topic, fmt.Sprint(i)) // wire.Client counts those in flight
		if i > 0 {
			c.Ping() // and with two in flight nothing else comes
		}
		if i < 7 {
			continueAfter(c, p, i)
		}
	}
}

// continueAfter acknowledges message i once a second one is in flight.
func continueAfter(c *conn, p *wire.Packet, i int) {
	if i > 0 {
		for id := range c.Unacked {
			if id != p.ID {
				c.Reply(wire.TypePuback, id, 0)
				return
			}
		}
	}
}

// TestReceiveMaximumOfBroker exceeds it.
func TestReceiveMaximumOfBroker(t *testing.T) {
	only5(t, "MQTT-3.3.4-7", "MQTT-4.13.1-1")
	b := startBroker(t, map[string]string{"zone.external.max_awaiting_rel": "16"})
	c := b.connect(t, wire.Session{V: wire.V5})
	limit := c.Connack.Props.Num(wire.PropReceiveMaximum, 65535)
	if limit == 65535 {
		t.Fatal("CONNACK announces no Receive Maximum below 65535")
	}
	for id := range limit {
		c.Write(wire.Publish{Topic: "t/" + c.ID, QoS: 2, ID: uint16(id + 1)}.Bytes(wire.V5))
	}
	for range limit {
		if rec := c.Expect(wire.TypePubrec); rec.Code >= 0x80 {
			t.Fatalf("within the limit of %d: got %s", limit, rec)
		}
	}
	c.Ping()
	c.Write(wire.Publish{Topic: "t/" + c.ID, QoS: 2, ID: uint16(limit + 1)}.Bytes(wire.V5))
	c.closed(0x93)
}

// TestMaximumPacketSizeOfClient: what is too large is dropped for this client,
// and counts as delivered.
func TestMaximumPacketSizeOfClient(t *testing.T) {
	only5(t, "MQTT-3.1.2-24", "MQTT-3.1.2-25")
	topic := unique()
	s := wire.Session{V: wire.V5, ID: unique(), Persist: true, Props: wire.Props{wire.Num(wire.PropMaximumPacketSize, 128), wire.Num(wire.PropReceiveMaximum, 2)}}
	c, all, pub := shared(t).connect(t, s), shared(t).connect(t, wire.Session{V: wire.V5}), shared(t).connect(t, wire.Session{V: wire.V5})
	c.subscribe(topic, 2)
	all.subscribe(topic, 2)
	large, fits := strings.Repeat("x", 128), "fits"
	for qos := range byte(3) {
		for range 3 { // more than the receive maximum: dropped messages hold no place
			pub.send(topic, large, qos)
			all.Receive(topic, large)
		}
		pub.publish(wire.Publish{Topic: topic, Payload: fits, QoS: qos, Props: wire.Props{wire.UserProp("k", strings.Repeat("v", 128))}})
		all.Receive(topic, fits)
		pub.send(topic, fits, qos)
		all.Receive(topic, fits)
		c.Receive(topic, fits)
	}
	// A packet of exactly the maximum fits: 2 header, 2+n topic, 2 id, 1 properties.
	exact := strings.Repeat("y", 128-2-2-len(topic)-2-1)
	pub.send(topic, exact, 1)
	if p := c.Receive(topic, exact); p.Size != 128 {
		t.Errorf("packet of %d bytes, want 128", p.Size)
	}
	pub.send(topic, exact+"y", 1)
	c.silent(pub)
	// Dropped is dropped: with a larger maximum on the next connection it does not come.
	c.disconnect()
	pub.send(topic, large, 1)
	s.Props = wire.Props{wire.Num(wire.PropSessionExpiry, 300)}
	c = shared(t).connect(t, s)
	c.Receive(topic, large) // this one waited for a connection that can take it
	c.silent(pub)
	// Retained messages that are too large are left out, too.
	pub.retain(topic, large)
	c.Receive(topic, large)
	small := shared(t).connect(t, wire.Session{V: wire.V5, Props: wire.Props{wire.Num(wire.PropMaximumPacketSize, 64)}})
	small.subscribe(topic, 1)
	small.silent(pub)
}

// TestReasonStringsFit provokes acknowledgements of every kind under every small
// Maximum Packet Size; wire.Client fails on a packet that is too large.
func TestReasonStringsFit(t *testing.T) {
	only5(t, "MQTT-3.2.2-19", "MQTT-3.2.2-20", "MQTT-3.4.2-2", "MQTT-3.4.2-3", "MQTT-3.5.2-2", "MQTT-3.5.2-3", "MQTT-3.6.2-2", "MQTT-3.6.2-3",
		"MQTT-3.7.2-2", "MQTT-3.7.2-3", "MQTT-3.9.2-1", "MQTT-3.9.2-2", "MQTT-3.11.2-1", "MQTT-3.11.2-2", "MQTT-3.14.2-3", "MQTT-3.14.2-4")
	b := aclBroker(t)
	exchanges := 0
	for size := uint32(5); size < 80; size++ {
		limit := wire.Props{wire.Num(wire.PropMaximumPacketSize, size), wire.Num(wire.PropRequestProblem, 1)}
		// A refused CONNECT.
		c := b.open(t, wire.Session{V: wire.V5, Props: limit.With(wire.Text(wire.PropAuthMethod, "no such method"))})
		c.closed(0x8c, 0x87)
		// An accepted one, unless its CONNACK cannot be made small enough.
		c = b.open(t, wire.Session{V: wire.V5, Props: limit})
		p, err := c.TryRead(testkit.Timeout)
		if err != nil || p.Code != 0 {
			if err != nil && !errors.Is(err, wire.ErrClosed) {
				t.Fatal(err)
			}
			continue
		}
		exchanges++
		c.TrySubscribe(nil, wire.Filter{Name: "denied/x", Opts: 1})
		c.Unsubscribe("not/subscribed")
		c.publish(wire.Publish{Topic: "denied/x", QoS: 1})
		c.publish(wire.Publish{Topic: "denied/x", QoS: 2})
		c.Release(4711)
		c.Reply(wire.TypePubrec, 4712, 0)
		c.Expect(wire.TypePubrel)
		c.Reply(wire.TypePubcomp, 4712, 0)
		c.Write(wire.SubscribeBytes(wire.V5, 9, nil)) // a protocol error: DISCONNECT
		c.closed(0x82)
	}
	if exchanges == 0 {
		t.Error("no connection was accepted under a maximum of 79 bytes")
	}
}

// TestLongAnswersFit: SUBACK and UNSUBACK have a code for each filter and
// nothing that can be left out; the broker sends none that is too large.
func TestLongAnswersFit(t *testing.T) {
	only5(t, "MQTT-3.1.2-24")
	var subscribe []wire.Filter
	var unsubscribe []string
	for i := range 100 {
		name := fmt.Sprint("t/", unique(), i)
		subscribe, unsubscribe = append(subscribe, wire.Filter{Name: name, Opts: 0}), append(unsubscribe, name)
	}
	for _, b := range [][]byte{wire.SubscribeBytes(wire.V5, 1, nil, subscribe...), wire.UnsubscribeBytes(wire.V5, 1, nil, unsubscribe...)} {
		c := shared(t).connect(t, wire.Session{V: wire.V5, Props: wire.Props{wire.Num(wire.PropMaximumPacketSize, 64)}})
		c.Write(b)
		c.closed(0x95, 0x97, 0x80, 0x83)
	}
}

// TestMaximumPacketSizeOfBroker exceeds it, with PUBLISH and with CONNECT.
func TestMaximumPacketSizeOfBroker(t *testing.T) {
	only5(t, "MQTT-3.2.2-15", "MQTT-4.13.1-1")
	const limit = 1024
	b := startBroker(t, map[string]string{"zone.external.max_packet_size": fmt.Sprint(limit)})
	c := b.connect(t, wire.Session{V: wire.V5})
	if got := c.Connack.Props.Num(wire.PropMaximumPacketSize, 0); got != limit {
		t.Fatalf("CONNACK announces a Maximum Packet Size of %d, want %d", got, limit)
	}
	topic := unique()
	c.subscribe(topic, 1)
	exact := strings.Repeat("x", limit-3-2-len(topic)-2-1)
	c.send(topic, exact, 1)
	c.Receive(topic, exact)
	c.Write(wire.Publish{Topic: topic, Payload: exact + "x", QoS: 1, ID: 9}.Bytes(wire.V5))
	c.closed(0x95)
	// The header alone is enough to refuse it: nothing like the announced length is sent.
	c = b.connect(t, wire.Session{V: wire.V5})
	c.Write([]byte{wire.TypePublish << 4, 0xff, 0xff, 0xff, 0x7f})
	c.closed(0x95)
	c = b.open(t, wire.Session{V: wire.V5, Props: wire.Props{wire.UserProp("k", strings.Repeat("v", limit))}})
	c.closed(0x95)
}

// TestPacketThatTheBrokerCannotHold: before 5.0 there is no announced maximum;
// a packet that the broker has no room for ends the connection.
func TestPacketThatTheBrokerCannotHold(t *testing.T) {
	only311(t, "MQTT-4.8.0-2")
	b := startBroker(t, map[string]string{"zone.external.max_packet_size": "1024"})
	c := b.connect(t, wire.Session{V: wire.V311})
	other := b.connect(t, wire.Session{V: wire.V311})
	topic := unique()
	other.subscribe(topic, 1)
	c.Write(wire.Publish{Topic: topic, Payload: strings.Repeat("x", 1024), QoS: 1, ID: 1}.Bytes(wire.V311))
	c.closed()
	other.silent(b.connect(t, wire.Session{V: wire.V311}))
}

// TestTopicAliasOfBroker: no alias above the client's maximum, none at all
// without one; wire.Client resolves and counts them.
func TestTopicAliasOfBroker(t *testing.T) {
	only5(t, "MQTT-3.1.2-26", "MQTT-3.1.2-27", "MQTT-3.3.2-7", "MQTT-3.3.2-8", "MQTT-3.3.2-11")
	base := unique()
	pub := shared(t).connect(t, wire.Session{V: wire.V5})
	for _, p := range []wire.Props{nil, {wire.Num(wire.PropTopicAliasMaximum, 0)}, {wire.Num(wire.PropTopicAliasMaximum, 1)}, {wire.Num(wire.PropTopicAliasMaximum, 3)}, {wire.Num(wire.PropTopicAliasMaximum, 65535)}} {
		s := wire.Session{V: wire.V5, ID: unique(), Persist: true, Props: p}
		for range 2 { // the second connection begins with no aliases
			c := shared(t).connect(t, s)
			c.subscribe(base+"/#", 2)
			for i := range 30 {
				topic := fmt.Sprint(base, "/", i%5)
				pub.send(topic, fmt.Sprint(i), byte(i%3))
				c.Receive(topic, fmt.Sprint(i))
			}
			c.Drop()
		}
	}
}

// aliasBroker is a broker that takes a few aliases.
func aliasBroker(t *testing.T) (*broker, uint32) {
	t.Helper()
	b := startBroker(t, map[string]string{"zone.external.max_topic_alias": "5"})
	limit := b.connect(t, wire.Session{V: wire.V5}).Connack.Props.Num(wire.PropTopicAliasMaximum, 0)
	if limit == 0 || limit > 1000 {
		t.Fatalf("Topic Alias Maximum %d in CONNACK, want 5", limit)
	}
	return b, limit
}

func TestTopicAliasOfClient(t *testing.T) {
	only5(t, "MQTT-3.3.2-12", "MQTT-3.3.2-7", "MQTT-3.3.2-1")
	b, limit := aliasBroker(t)
	base := unique()
	sub := b.connect(t, wire.Session{V: wire.V5})
	sub.subscribe(base+"/#", 2)
	old := b.connect(t, wire.Session{V: wire.V311})
	old.subscribe(base+"/#", 2)
	s := wire.Session{V: wire.V5, ID: unique(), Persist: true}
	c := b.connect(t, s)
	send := func(topic string, alias uint32, qos byte, want string) {
		t.Helper()
		c.publish(wire.Publish{Topic: topic, Payload: want, QoS: qos, Props: wire.Props{wire.Num(wire.PropTopicAlias, alias)}})
		sub.Receive(want, want)
		old.Receive(want, want)
	}
	for alias := uint32(1); alias <= limit; alias++ {
		send(fmt.Sprint(base, "/", alias), alias, byte(alias%3), fmt.Sprint(base, "/", alias))
	}
	for alias := limit; alias > 0; alias-- {
		send("", alias, byte(alias%3), fmt.Sprint(base, "/", alias))
	}
	send(base+"/other", 1, 1, base+"/other") // a new topic for the alias
	send("", 1, 1, base+"/other")
	send("", 2, 1, base+"/2")
	send(base+"/2", limit, 1, base+"/2") // two aliases for one topic
	send("", 2, 1, base+"/2")
	// They end with the connection, and belong to it alone.
	c.Drop()
	c = b.connect(t, s)
	c.Write(wire.Publish{Topic: "", Payload: "x", Props: wire.Props{wire.Num(wire.PropTopicAlias, 1)}}.Bytes(wire.V5))
	c.closed(0x82)
	sub.silent(b.connect(t, wire.Session{V: wire.V5}))
}

func TestTopicAliasTooLarge(t *testing.T) {
	only5(t, "MQTT-3.2.2-17", "MQTT-3.3.2-9", "MQTT-3.3.2-8", "MQTT-4.13.1-1")
	b, limit := aliasBroker(t)
	for _, alias := range []uint32{0, limit + 1, 65535} {
		c := b.connect(t, wire.Session{V: wire.V5})
		c.Write(wire.Publish{Topic: "a/" + unique(), Payload: "x", Props: wire.Props{wire.Num(wire.PropTopicAlias, alias)}}.Bytes(wire.V5))
		c.closed(0x94)
	}
	// An alias that was never given a topic.
	c := b.connect(t, wire.Session{V: wire.V5})
	c.Write(wire.Publish{Topic: "", Payload: "x", Props: wire.Props{wire.Num(wire.PropTopicAlias, 1)}}.Bytes(wire.V5))
	c.closed(0x82)
}

// TestNoTopicAliases: a broker that announces none takes none.
func TestNoTopicAliases(t *testing.T) {
	only5(t, "MQTT-3.2.2-18")
	b := startBroker(t, map[string]string{"zone.external.max_topic_alias": "0"})
	c := b.connect(t, wire.Session{V: wire.V5})
	if got := c.Connack.Props.Num(wire.PropTopicAliasMaximum, 0); got != 0 {
		t.Fatalf("CONNACK announces a Topic Alias Maximum of %d, want none", got)
	}
	c.Write(wire.Publish{Topic: "a/" + unique(), Payload: "x", Props: wire.Props{wire.Num(wire.PropTopicAlias, 1)}}.Bytes(wire.V5))
	c.closed(0x94)
}

// TestMaximumQoS: a broker that serves QoS 0 or 1 only says so, grants less and
// refuses more.
func TestMaximumQoS(t *testing.T) {
	only5(t, "MQTT-3.2.2-9", "MQTT-3.2.2-10", "MQTT-3.2.2-11", "MQTT-3.2.2-12")
	for limit := range byte(2) {
		b := startBroker(t, map[string]string{"zone.external.max_qos_allowed": fmt.Sprint(limit)})
		c, topic := b.connect(t, wire.Session{V: wire.V5}), unique()
		if got := c.Connack.Props.Num(wire.PropMaximumQoS, 2); got != uint32(limit) {
			t.Fatalf("CONNACK announces a Maximum QoS of %d, want %d", got, limit)
		}
		for qos := range byte(3) {
			if ack := c.subscribe(topic, qos); ack.Codes[0] > min(qos, limit) {
				t.Errorf("maximum %d: SUBSCRIBE QoS %d granted %d", limit, qos, ack.Codes[0])
			}
		}
		c.send(topic, "x", limit)
		c.Receive(topic, "x")
		for qos := limit + 1; qos < 3; qos++ {
			c := b.connect(t, wire.Session{V: wire.V5})
			c.Write(wire.Publish{Topic: topic, QoS: qos, ID: 1}.Bytes(wire.V5))
			c.closed(0x9b)
			c = b.open(t, wire.Session{V: wire.V5, Will: &wire.Will{Topic: topic, QoS: qos}})
			c.closed(0x9b)
		}
		b.connect(t, wire.Session{V: wire.V5, Will: &wire.Will{Topic: topic, QoS: limit}}).disconnect()
	}
}

// TestRetainNotAvailable refuses retained messages and wills.
func TestRetainNotAvailable(t *testing.T) {
	only5(t, "MQTT-3.2.2-13", "MQTT-3.2.2-14")
	b := startBroker(t, map[string]string{"zone.external.retain_available": "false"})
	c := b.connect(t, wire.Session{V: wire.V5})
	if got := c.Connack.Props.Num(wire.PropRetainAvailable, 1); got != 0 {
		t.Fatalf("CONNACK announces Retain Available %d, want 0", got)
	}
	c.Write(wire.Publish{Topic: unique(), Payload: "x", Retain: true}.Bytes(wire.V5))
	c.closed(0x9a)
	b.open(t, wire.Session{V: wire.V5, Will: &wire.Will{Topic: unique(), Retain: true}}).closed(0x9a)
	b.connect(t, wire.Session{V: wire.V5, Will: &wire.Will{Topic: unique()}}).disconnect()
}

// TestWildcardsNotAvailable refuses wildcards and serves other filters.
func TestWildcardsNotAvailable(t *testing.T) {
	both(t, in311("MQTT-3.8.3-2"), in5("MQTT-3.9.3-2"), func(t *testing.T, v wire.Version) {
		b := startBroker(t, map[string]string{"zone.external.wildcard_subscription": "false"})
		c, base := b.connect(t, wire.Session{V: v}), unique()
		refused := byte(0x80)
		if v == wire.V5 {
			refused = 0xa2
			if got := c.Connack.Props.Num(wire.PropWildcardAvailable, 1); got != 0 {
				t.Errorf("CONNACK announces wildcards %d, want 0", got)
			}
		}
		ack := c.TrySubscribe(nil, wire.Filter{Name: base + "/#", Opts: 1}, wire.Filter{Name: base + "/x", Opts: 1}, wire.Filter{Name: "+/" + base, Opts: 1})
		if ack.Codes[0] != refused || ack.Codes[1] != 1 || ack.Codes[2] != refused {
			t.Errorf("codes % x, want %02x 01 %02x", ack.Codes, refused, refused)
		}
		c.send(base+"/y", "x", 1)
		c.silent(c)
		c.send(base+"/x", "x", 1)
		c.Receive(base+"/x", "x")
	})
}

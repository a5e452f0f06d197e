package mqtt

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/wire"
)

// TestPropertiesArePassedOn: what belongs to the message goes with it, to a
// subscriber, into the retained store and through the queue.
func TestPropertiesArePassedOn(t *testing.T) {
	only5(t, "MQTT-3.3.2-4", "MQTT-3.3.2-15", "MQTT-3.3.2-16", "MQTT-3.3.2-17", "MQTT-3.3.2-18", "MQTT-3.3.2-20")
	for name, given := range map[string]wire.Props{
		"all": {wire.Num(wire.PropPayloadFormat, 1), wire.Text(wire.PropContentType, "text/plain; charset=utf-8"), wire.Text(wire.PropResponseTopic, "answers/\u00e9/1"),
			wire.Text(wire.PropCorrelationData, "\x00\x01\xff not text"), wire.UserProp("z", "1"), wire.UserProp("a", "2"), wire.UserProp("z", "1"), wire.UserProp("z", "0"),
			wire.UserProp("", "empty name"), wire.UserProp("empty value", "")},
		"none":                   nil,
		"payload not text":       {wire.Num(wire.PropPayloadFormat, 0)},
		"empty values":           {wire.Text(wire.PropContentType, ""), wire.Text(wire.PropCorrelationData, "")},
		"large":                  {wire.UserProp("k", strings.Repeat("v", 5000)), wire.Text(wire.PropCorrelationData, strings.Repeat("\x00", 3000))},
		"a byte order mark":      {wire.UserProp("\ufeffk", "\ufeffv"), wire.Text(wire.PropContentType, "\ufeff")},
		"many":                   slices.Repeat(wire.Props{wire.UserProp("same", "same"), wire.UserProp("other", "x")}, 60),
		"the correlation's peer": {wire.Text(wire.PropResponseTopic, "r"), wire.Text(wire.PropCorrelationData, strings.Repeat("\xfe", 200))},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			base := unique()
			sub := wire.Session{V: wire.V5, ID: unique(), Persist: true}
			c, pub, offline := shared(t).connect(t, wire.Session{V: wire.V5}), shared(t).connect(t, wire.Session{V: wire.V5}), shared(t).connect(t, sub)
			old := shared(t).connect(t, wire.Session{V: wire.V311})
			for _, s := range []*conn{c, offline, old} {
				s.subscribe(base+"/+", 2)
			}
			offline.disconnect()
			check := func(way string, p *wire.Packet) {
				t.Helper()
				compareProps(t, p.Props, given)
				for _, id := range []byte{wire.PropPayloadFormat, wire.PropContentType, wire.PropResponseTopic, wire.PropCorrelationData, wire.PropMessageExpiry} {
					if p.Props.Has(id) && !given.Has(id) {
						t.Errorf("%s: property 0x%02x was added", way, id)
					}
				}
			}
			for qos := range byte(3) {
				pub.publish(wire.Publish{Topic: base + "/x", Payload: "text", QoS: qos, Props: given})
				check("delivered", c.Receive(base+"/x", "text"))
				old.Receive(base+"/x", "text")
			}
			pub.publish(wire.Publish{Topic: base + "/kept", Payload: "text", QoS: 1, Retain: true, Props: given})
			check("delivered", c.Receive(base+"/kept", "text"))
			offline = shared(t).connect(t, sub)
			for got := 0; got < 3; { // QoS 1, QoS 2 and the retained one; QoS 0 may be dropped
				p := offline.Expect(wire.TypePublish)
				offline.Ack(p)
				check("queued", p)
				if p.QoS > 0 {
					got++
				}
			}
			late := shared(t).connect(t, wire.Session{V: wire.V5})
			late.subscribe(base+"/kept", 1)
			check("retained", late.Receive(base+"/kept", "text"))
		})
	}
}

// TestMessageExpiry: an expired message is not delivered, one that waited says
// for how long it is still good.
func TestMessageExpiry(t *testing.T) {
	only5(t, "MQTT-3.3.2-5", "MQTT-3.3.2-6")
	simulateTime(t, func(t *testing.T) {
		base := unique()
		s := wire.Session{V: wire.V5, ID: unique(), Persist: true}
		c, pub := shared(t).connect(t, s), shared(t).connect(t, wire.Session{V: wire.V5})
		c.subscribe(base+"/#", 2)
		send := func(topic, payload string, qos byte, retain bool, seconds uint32) {
			t.Helper()
			pub.publish(wire.Publish{Topic: base + topic, Payload: payload, QoS: qos, Retain: retain, Props: wire.Props{wire.Num(wire.PropMessageExpiry, seconds)}})
		}
		// left fails unless 100 s are shortened by so many at least, and by no more than have passed.
		begun := time.Now()
		left := func(p *wire.Packet, waited uint32) {
			t.Helper()
			passed := time.Since(begun)
			if got := p.Props.Num(wire.PropMessageExpiry, 0); got > 100-waited || float64(got) < 99-passed.Seconds() {
				t.Errorf("%s: expiry %d of 100 after %d s at least and %v at most", p.Topic, got, waited, passed)
			}
		}
		send("/now", "now", 1, false, 100)
		left(c.Receive(base+"/now", "now"), 0)
		c.disconnect()
		send("/short", "short 1", 1, false, 1)
		send("/short", "short 2", 2, false, 1)
		send("/kept/short", "short", 1, true, 1)
		send("/kept/long", "long", 1, true, 100)
		send("/long", "long", 1, false, 100)
		time.Sleep(2200 * time.Millisecond) // past the expiry, which is the subject
		c = shared(t).connect(t, s)
		left(c.Receive(base+"/kept/long", "long"), 2)
		left(c.Receive(base+"/long", "long"), 2)
		c.silent(pub)
		late := shared(t).connect(t, wire.Session{V: wire.V5})
		late.subscribe(base+"/kept/#", 1)
		left(late.Receive(base+"/kept/long", "long"), 2)
		late.silent(pub)
	})
}

// TestExpiryDoesNotStopQoS2: once begun, the exchange goes on to its end, on
// both sides.
func TestExpiryDoesNotStopQoS2(t *testing.T) {
	only5(t, "MQTT-4.3.3-7", "MQTT-4.3.3-13")
	simulateTime(t, func(t *testing.T) {
		topic := unique()
		s := wire.Session{V: wire.V5, ID: unique(), Persist: true}
		c, pub := shared(t).connect(t, s), shared(t).connect(t, wire.Session{V: wire.V5})
		c.subscribe(topic, 2)
		soon := wire.Props{wire.Num(wire.PropMessageExpiry, 1)}
		// The broker as receiver: the PUBREL comes after the message has expired.
		pub.Write(wire.Publish{Topic: unique(), Payload: "x", QoS: 2, ID: 9, Props: soon}.Bytes(wire.V5))
		if rec := pub.Expect(wire.TypePubrec); rec.Code >= 0x80 {
			t.Fatalf("got %s", rec)
		}
		// The broker as sender: two messages, one left before PUBREC, one before PUBCOMP.
		pub.publish(wire.Publish{Topic: topic, Payload: "one", QoS: 2, Props: soon})
		pub.publish(wire.Publish{Topic: topic, Payload: "two", QoS: 2, Props: soon})
		one, two := c.Message(topic, "one"), c.Message(topic, "two")
		c.Reply(wire.TypePubrec, two.ID, 0)
		c.Expect(wire.TypePubrel)
		time.Sleep(2200 * time.Millisecond) // past the expiry, which is the subject
		if comp := pub.Release(9); comp.Code != 0 {
			t.Errorf("PUBREL after the expiry: got %s, want code 0", comp)
		}
		c.Drop()
		c = shared(t).connect(t, s)
		again := c.Message(topic, "one")
		if again.ID != one.ID || !again.Dup {
			t.Errorf("got %s, want packet id %d with DUP 1", again, one.ID)
		}
		if rel := c.Expect(wire.TypePubrel); rel.ID != two.ID {
			t.Errorf("got %s, want PUBREL of packet %d", rel, two.ID)
		}
		c.Reply(wire.TypePubcomp, two.ID, 0)
		c.Ack(again)
		c.silent(pub)
	})
}

// propertyViolations are packets of 5.0 whose properties break a rule.
func propertyViolations() []malformed {
	pub := func(p ...wire.Prop) func(wire.Version) []byte {
		return func(wire.Version) []byte {
			return wire.Publish{Topic: "t/" + unique(), Payload: "x", Props: p}.Bytes(wire.V5)
		}
	}
	raw := func(list ...byte) func(wire.Version) []byte {
		return func(wire.Version) []byte {
			return wire.Frame(wire.TypePublish, 0, wire.Str("t/"+unique()), wire.Varint(uint32(len(list))), list, []byte("x"))
		}
	}
	sub := func(p ...wire.Prop) func(wire.Version) []byte {
		return func(wire.Version) []byte {
			return wire.SubscribeBytes(wire.V5, 1, p, wire.Filter{Name: "t/" + unique(), Opts: 0})
		}
	}
	fault := []byte{0x81, 0x82}
	return []malformed{
		{name: "PUBLISH with a subscription identifier", bytes: pub(wire.Num(wire.PropSubscriptionID, 1)), new: []string{"MQTT-3.3.4-6"}, codes: []byte{0x82}},
		{name: "PUBLISH with response topic a/#", bytes: pub(wire.Text(wire.PropResponseTopic, "a/#")), new: []string{"MQTT-3.3.2-14"}, codes: []byte{0x81, 0x82, 0x90}},
		{name: "PUBLISH with response topic a/+/b", bytes: pub(wire.Text(wire.PropResponseTopic, "a/+/b")), new: []string{"MQTT-3.3.2-14"}, codes: []byte{0x81, 0x82, 0x90}},
		{name: "PUBLISH with topic alias 0", bytes: pub(wire.Num(wire.PropTopicAlias, 0)), new: []string{"MQTT-3.3.2-8"}, codes: []byte{0x94}},
		{name: "PUBLISH with two content types", bytes: pub(wire.Text(wire.PropContentType, "a"), wire.Text(wire.PropContentType, "a")), codes: fault},
		{name: "PUBLISH with two expiries", bytes: pub(wire.Num(wire.PropMessageExpiry, 1), wire.Num(wire.PropMessageExpiry, 1)), codes: fault},
		{name: "PUBLISH with payload format 2", bytes: pub(wire.Num(wire.PropPayloadFormat, 2)), codes: fault},
		{name: "PUBLISH with a CONNECT property", bytes: pub(wire.Num(wire.PropSessionExpiry, 2)), codes: fault},
		{name: "PUBLISH with an unknown property", bytes: raw(0x7f, 0), codes: fault},
		{name: "PUBLISH with property 0", bytes: raw(0x00), codes: fault},
		{name: "PUBLISH with a property cut off", bytes: raw(wire.PropMessageExpiry, 0, 0), codes: fault},
		{name: "PUBLISH with properties past the end", bytes: fixed(wire.Frame(wire.TypePublish, 0, wire.Str("t"), []byte{9, wire.PropPayloadFormat, 0})), codes: fault},
		{name: "PUBLISH with no property length", bytes: fixed(wire.Frame(wire.TypePublish, 0, wire.Str("t"))), new: []string{"MQTT-2.2.2-1"}, codes: fault},
		{name: "PUBLISH with a property length of five bytes", bytes: fixed(wire.Frame(wire.TypePublish, 0, wire.Str("t"), []byte{0x80, 0x80, 0x80, 0x80, 1})),
			new: []string{"MQTT-1.5.5-1"}},
		{name: "PUBLISH with a property length not in its shortest form", bytes: fixed(wire.Frame(wire.TypePublish, 0, wire.Str("t"), []byte{0x80, 0})),
			new: []string{"MQTT-1.5.5-1"}},
		{name: "SUBSCRIBE with subscription identifier 0", bytes: sub(wire.Num(wire.PropSubscriptionID, 0)), codes: fault},
		{name: "SUBSCRIBE with two subscription identifiers", bytes: sub(wire.Num(wire.PropSubscriptionID, 1), wire.Num(wire.PropSubscriptionID, 2)), codes: fault},
		{name: "SUBSCRIBE with a content type", bytes: sub(wire.Text(wire.PropContentType, "x")), codes: fault},
		{name: "SUBSCRIBE with no property length", bytes: fixed(wire.Frame(wire.TypeSubscribe, 2, wire.U16(1))), new: []string{"MQTT-2.2.2-1"}, codes: fault},
		{name: "PUBACK with a code of another packet", bytes: fixed(wire.AckBytes(wire.V5, wire.TypePuback, 1, 0x92, nil)), new: []string{"MQTT-3.4.2-1"}, codes: fault},
		{name: "PUBREC with a code of another packet", bytes: fixed(wire.AckBytes(wire.V5, wire.TypePubrec, 1, 0x18, nil)), new: []string{"MQTT-3.5.2-1"}, codes: fault},
		{name: "PUBREL with a code of another packet", bytes: fixed(wire.AckBytes(wire.V5, wire.TypePubrel, 1, 0x10, nil)), new: []string{"MQTT-3.6.2-1"}, codes: fault},
		{name: "PUBCOMP with a code of another packet", bytes: fixed(wire.AckBytes(wire.V5, wire.TypePubcomp, 1, 0x80, nil)), new: []string{"MQTT-3.7.2-1"}, codes: fault},
		{name: "DISCONNECT with a code of another packet", bytes: fixed(wire.DisconnectBytes(wire.V5, 0x18, nil)), new: []string{"MQTT-3.14.2-1"}, codes: fault},
		{name: "PUBACK with two reason strings", bytes: fixed(wire.AckBytes(wire.V5, wire.TypePuback, 1, 0, wire.Props{wire.Text(wire.PropReasonString, "a"), wire.Text(wire.PropReasonString, "b")})), codes: fault},
	}
}

func TestPropertyViolations(t *testing.T) {
	t.Parallel()
	for _, tc := range propertyViolations() {
		t.Run(tc.name, func(t *testing.T) {
			only5(t, append(tc.new, "MQTT-4.13.1-1", "MQTT-4.13.2-1")...)
			c := shared(t).connect(t, wire.Session{V: wire.V5})
			c.Write(tc.bytes(wire.V5))
			if tc.codes == nil {
				c.closed(0x81)
			} else {
				c.closed(tc.codes...)
			}
		})
	}
}

func TestConnectPropertyViolations(t *testing.T) {
	t.Parallel()
	raw := func(list ...byte) []byte {
		return wire.Frame(wire.TypeConnect, 0, wire.Str("MQTT"), []byte{5, wire.FlagClean}, wire.U16(0), wire.Varint(uint32(len(list))), list, wire.Str(unique()))
	}
	given := func(p ...wire.Prop) []byte { return wire.Session{V: wire.V5, ID: unique(), Props: p}.Bytes() }
	willWith := func(p ...wire.Prop) []byte {
		return wire.Session{V: wire.V5, ID: unique(), Will: &wire.Will{Topic: "t", Props: p}}.Bytes()
	}
	for name, b := range map[string][]byte{
		"receive maximum 0":                 given(wire.Num(wire.PropReceiveMaximum, 0)),
		"maximum packet size 0":             given(wire.Num(wire.PropMaximumPacketSize, 0)),
		"request problem information 2":     given(wire.Num(wire.PropRequestProblem, 2)),
		"request response information 2":    given(wire.Num(wire.PropRequestResponse, 2)),
		"two session expiries":              given(wire.Num(wire.PropSessionExpiry, 1), wire.Num(wire.PropSessionExpiry, 1)),
		"two receive maxima":                given(wire.Num(wire.PropReceiveMaximum, 1), wire.Num(wire.PropReceiveMaximum, 1)),
		"authentication data and no method": given(wire.Text(wire.PropAuthData, "x")),
		"a will property":                   given(wire.Num(wire.PropWillDelay, 1)),
		"a server's property":               given(wire.Num(wire.PropServerKeepAlive, 1)),
		"an unknown property":               raw(0x7e, 1),
		"a property cut off":                raw(wire.PropSessionExpiry, 0),
		"no property length":                wire.Frame(wire.TypeConnect, 0, wire.Str("MQTT"), []byte{5, wire.FlagClean}, wire.U16(0)),
		"will with a topic alias":           willWith(wire.Num(wire.PropTopicAlias, 1)),
		"will with two delays":              willWith(wire.Num(wire.PropWillDelay, 1), wire.Num(wire.PropWillDelay, 1)),
		"will with payload format 2":        willWith(wire.Num(wire.PropPayloadFormat, 2)),
		"will with response topic a/#":      willWith(wire.Text(wire.PropResponseTopic, "a/#")),
	} {
		t.Run(name, func(t *testing.T) {
			only5(t, "MQTT-3.1.4-1", "MQTT-4.13.1-1", "MQTT-3.2.2-7")
			c := shared(t).dial(t, wire.V5)
			c.Write(b)
			c.closed(0x81, 0x82, 0x90)
		})
	}
}

// TestRequestResponseInformation: not asked for, it is not given.
func TestRequestResponseInformation(t *testing.T) {
	only5(t, "MQTT-3.1.2-28")
	for _, p := range []wire.Props{nil, {wire.Num(wire.PropRequestResponse, 0)}} {
		c := shared(t).connect(t, wire.Session{V: wire.V5, Props: p})
		if c.Connack.Props.Has(wire.PropResponseInfo) {
			t.Errorf("%v: CONNACK has Response Information", p)
		}
	}
	// Asked for, it may be given or not.
	shared(t).connect(t, wire.Session{V: wire.V5, Props: wire.Props{wire.Num(wire.PropRequestResponse, 1)}}).Ping()
}

// TestRequestProblemInformation: with 0, acknowledgements have no reason string
// and no user properties; PUBLISH keeps its own.
func TestRequestProblemInformation(t *testing.T) {
	only5(t, "MQTT-3.1.2-29")
	b := aclBroker(t)
	c := b.connect(t, wire.Session{V: wire.V5, Props: wire.Props{wire.Num(wire.PropRequestProblem, 0)}})
	topic := unique()
	bare := func(p *wire.Packet) {
		t.Helper()
		if p.Props.Has(wire.PropReasonString) || p.Props.Has(wire.PropUserProperty) {
			t.Errorf("%s has problem information", p)
		}
	}
	bare(c.TrySubscribe(nil, wire.Filter{Name: "denied/x", Opts: 1}, wire.Filter{Name: topic, Opts: 2}))
	bare(c.Unsubscribe("not/subscribed"))
	bare(c.publish(wire.Publish{Topic: "denied/x", QoS: 1}))
	bare(c.publish(wire.Publish{Topic: "denied/x", QoS: 2}))
	bare(c.Release(4711))
	c.Reply(wire.TypePubrec, 4712, 0)
	bare(c.Expect(wire.TypePubrel))
	c.Reply(wire.TypePubcomp, 4712, 0)
	c.publish(wire.Publish{Topic: topic, Payload: "x", QoS: 1, Props: wire.Props{wire.UserProp("a", "b")}})
	if p := c.Receive(topic, "x"); len(p.Props.All(wire.PropUserProperty)) != 1 {
		t.Errorf("PUBLISH lost its user property")
	}
}

// TestClientProblemInformation: reason strings and user properties from the
// client are read and do no harm.
func TestClientProblemInformation(t *testing.T) {
	only5(t, "MQTT-4.3.3-4", "MQTT-2.2.2-1")
	c, topic := shared(t).connect(t, wire.Session{V: wire.V5, Props: wire.Props{wire.UserProp("app", "suite")}}), unique()
	info := wire.Props{wire.Text(wire.PropReasonString, "because"), wire.UserProp("k", "v"), wire.UserProp("k", "v")}
	c.TrySubscribe(wire.Props{wire.UserProp("k", "v")}, wire.Filter{Name: topic, Opts: 2})
	c.send(topic, "x", 1)
	p := c.Message(topic, "x")
	c.Write(wire.AckBytes(wire.V5, wire.TypePuback, p.ID, 0, info))
	delete(c.Unacked, p.ID)
	c.send(topic, "y", 2)
	p = c.Message(topic, "y")
	c.Write(wire.AckBytes(wire.V5, wire.TypePubrec, p.ID, 0, info))
	c.Expect(wire.TypePubrel)
	c.Write(wire.AckBytes(wire.V5, wire.TypePubcomp, p.ID, 0, info))
	delete(c.Unacked, p.ID)
	// Code and no properties, with and without the property length.
	c.send(topic, "z", 1)
	p = c.Message(topic, "z")
	c.Write(wire.Frame(wire.TypePuback, 0, wire.U16(p.ID), []byte{0}))
	delete(c.Unacked, p.ID)
	c.send(topic, "z", 1)
	p = c.Message(topic, "z")
	c.Write(wire.Frame(wire.TypePuback, 0, wire.U16(p.ID), []byte{0x10, 0}))
	delete(c.Unacked, p.ID)
	c.silent(c)
	c.bye(0, info)
}

package mqtt

import (
	"bytes"
	"fmt"
	"strconv"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/wire"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// TestSubackCodes asks for several filters at once.
func TestSubackCodes(t *testing.T) {
	both(t, in311("MQTT-3.8.4-1", "MQTT-3.8.4-2", "MQTT-3.8.4-4", "MQTT-3.8.4-5", "MQTT-3.9.3-1", "MQTT-3.9.3-2", "MQTT-2.3.1-7"),
		in5("MQTT-3.8.4-1", "MQTT-3.8.4-2", "MQTT-3.8.4-5", "MQTT-3.8.4-6", "MQTT-3.8.4-7", "MQTT-3.9.3-1", "MQTT-3.9.3-2", "MQTT-2.2.1-6", "MQTT-2.2.2-1"),
		func(t *testing.T, v wire.Version) {
			base := unique()
			c := shared(t).connect(t, wire.Session{V: v})
			for _, id := range []uint16{1, 0x00ff, 0x1234, 65535} {
				c.Write(wire.SubscribeBytes(v, id, nil, wire.Filter{Name: base + "/2", Opts: 2}, wire.Filter{Name: base + "/0", Opts: 0}, wire.Filter{Name: base + "/1", Opts: 1}, wire.Filter{Name: base + "/2b", Opts: 2}))
				ack := c.Expect(wire.TypeSuback)
				if ack.ID != id || !bytes.Equal(ack.Codes, []byte{2, 0, 1, 2}) {
					t.Errorf("got %s, want packet id %d and codes 02 00 01 02", ack, id)
				}
			}
			for topic, qos := range map[string]byte{"/0": 0, "/1": 1, "/2": 2, "/2b": 2} {
				c.send(base+topic, topic, 2)
				if p := c.Receive(base+topic, topic); p.QoS != qos {
					t.Errorf("%s: delivered at QoS %d, want %d", topic, p.QoS, qos)
				}
			}
			c.Ping()
		})
}

// TestSameFilterTwiceInOneSubscribe acts like two requests in sequence.
func TestSameFilterTwiceInOneSubscribe(t *testing.T) {
	both(t, in311("MQTT-3.8.4-4", "MQTT-3.8.4-3"), in5("MQTT-3.8.4-5", "MQTT-3.8.4-3"), func(t *testing.T, v wire.Version) {
		topic := unique()
		c := shared(t).connect(t, wire.Session{V: v})
		if ack := c.TrySubscribe(nil, wire.Filter{Name: topic, Opts: 2}, wire.Filter{Name: topic, Opts: 1}); !bytes.Equal(ack.Codes, []byte{2, 1}) {
			t.Errorf("codes % x, want 02 01", ack.Codes)
		}
		c.send(topic, "x", 2)
		if p := c.Receive(topic, "x"); p.QoS != 1 {
			t.Errorf("delivered at QoS %d, want 1", p.QoS)
		}
		c.silent(c)
	})
}

// TestRefusedFilterAmongOthers has one filter that the ACL refuses.
func TestRefusedFilterAmongOthers(t *testing.T) {
	both(t, in311("MQTT-3.8.4-5", "MQTT-3.9.3-1", "MQTT-3.9.3-2"), in5("MQTT-3.8.4-7", "MQTT-3.9.3-1", "MQTT-3.9.3-2"), func(t *testing.T, v wire.Version) {
		c, base := aclBroker(t).connect(t, wire.Session{V: v}), unique()
		refused := byte(0x80)
		if v == wire.V5 {
			refused = 0x87
		}
		ack := c.TrySubscribe(nil, wire.Filter{Name: base + "/a", Opts: 1}, wire.Filter{Name: "denied/" + base, Opts: 1}, wire.Filter{Name: base + "/b", Opts: 2})
		if !bytes.Equal(ack.Codes, []byte{1, refused, 2}) {
			t.Errorf("codes % x, want 01 %02x 02", ack.Codes, refused)
		}
		c.send(base+"/b", "x", 1)
		c.Receive(base+"/b", "x")
	})
}

// TestResubscribe replaces a subscription while messages flow: the QoS
// changes, retained messages come again, nothing is lost or doubled.
func TestResubscribe(t *testing.T) {
	both(t, in311("MQTT-3.8.4-3"), in5("MQTT-3.8.4-3", "MQTT-3.8.4-4"), func(t *testing.T, v wire.Version) {
		topic := unique()
		c, pub := shared(t).connect(t, wire.Session{V: v}), shared(t).connect(t, wire.Session{V: v})
		pub.publish(wire.Publish{Topic: topic, Payload: "kept", QoS: 2, Retain: true})
		for qos := range byte(3) {
			c.subscribe(topic, qos)
			c.Receive(topic, "kept")
			pub.send(topic, "live", 2)
			if p := c.Receive(topic, "live"); p.QoS != qos {
				t.Errorf("subscribed again with QoS %d: delivered at %d", qos, p.QoS)
			}
			c.silent(pub)
		}
		// And without waiting. Where one replacement follows another before its
		// retained messages went out, sending them once for both is enough.
		const n, replacements = 60, 6
		for i := range n {
			if i%10 == 5 {
				c.Write(wire.SubscribeBytes(v, c.PacketID(), nil, wire.Filter{Name: topic, Opts: byte(i/10) % 3}))
			}
			pub.Write(wire.Publish{Topic: topic, Payload: fmt.Sprint(i), QoS: 1, ID: pub.PacketID()}.Bytes(v))
		}
		for range n {
			pub.Expect(wire.TypePuback)
		}
		// Messages of QoS 0 do not wait for a full window: they alone may overtake, and not each other.
		came, latest0 := map[int]bool{}, -1
		next, subacks, retained, last := 0, 0, 0, false
		for next < n || !last || subacks < replacements {
			p, err := c.TryRead(testkit.Timeout)
			switch {
			case err != nil:
				t.Fatalf("after %d of %d messages, %d of %d SUBACKs and %d times the retained message: %v", len(came), n, subacks, replacements, retained, err)
			case p.Type == wire.TypeSuback:
				subacks++
			case p.Type == wire.TypePubrel:
				c.Reply(wire.TypePubcomp, p.ID, 0)
			case p.Type != wire.TypePublish:
				t.Fatalf("got %s", p)
			case p.Retain && p.Payload == "kept":
				retained++
				// The last replacement has QoS 2, and its retained message may precede its SUBACK.
				last = last || p.QoS == 2 && subacks >= replacements-1
			default:
				i, err := strconv.Atoi(p.Payload)
				if err != nil || p.Retain || i >= n || came[i] || p.QoS == 0 && i <= latest0 || p.QoS > 0 && i != next {
					t.Fatalf("got %q (RETAIN %v) with QoS %d, want message %d, or one after %d with QoS 0", p.Payload, p.Retain, p.QoS, next, latest0)
				}
				if p.QoS == 0 {
					latest0 = i
				}
				came[i] = true
				for came[next] {
					next++
				}
			}
			switch {
			case p.Type != wire.TypePublish:
			case p.QoS == 1:
				c.Reply(wire.TypePuback, p.ID, 0)
			case p.QoS == 2:
				c.Reply(wire.TypePubrec, p.ID, 0)
			}
		}
		if retained > replacements {
			t.Errorf("the retained message came %d times for %d replacements", retained, replacements)
		}
	})
}

// TestUnsubscribe deletes one of several subscriptions, by its exact text.
func TestUnsubscribe(t *testing.T) {
	both(t, in311("MQTT-3.10.4-1", "MQTT-3.10.4-2", "MQTT-3.10.4-4", "MQTT-3.10.4-5", "MQTT-2.3.1-7"),
		in5("MQTT-3.10.4-1", "MQTT-3.10.4-2", "MQTT-3.10.4-4", "MQTT-3.10.4-5", "MQTT-3.11.3-2", "MQTT-2.2.1-6"), func(t *testing.T, v wire.Version) {
			base := unique()
			c := shared(t).connect(t, wire.Session{V: v})
			c.subscribe(base+"/+", 1)
			// Each of these matches the topic or looks like the filter, and none is it.
			for _, other := range []string{base + "/a", base + "/#", base + "/+/", "+/+", base + "/b", "#"} {
				if ack := c.Unsubscribe(other); v == wire.V5 && ack.Codes[0] != 0x11 {
					t.Errorf("UNSUBSCRIBE %q: code 0x%02x, want 0x11", other, ack.Codes[0])
				}
			}
			c.send(base+"/a", "still", 1)
			c.Receive(base+"/a", "still")
			if ack := c.Unsubscribe(base + "/+"); v == wire.V5 && ack.Codes[0] != 0 {
				t.Errorf("code 0x%02x, want 0", ack.Codes[0])
			}
			c.send(base+"/a", "gone", 1)
			c.silent(c)
			if ack := c.Unsubscribe(base + "/+"); v == wire.V5 && ack.Codes[0] != 0x11 {
				t.Errorf("code 0x%02x for what is gone, want 0x11", ack.Codes[0])
			}
		})
}

func TestUnsubscribeSeveral(t *testing.T) {
	both(t, in311("MQTT-3.10.4-6", "MQTT-3.10.4-4"), in5("MQTT-3.10.4-6", "MQTT-3.11.3-1", "MQTT-3.11.3-2"), func(t *testing.T, v wire.Version) {
		base := unique()
		c := shared(t).connect(t, wire.Session{V: v})
		c.TrySubscribe(nil, wire.Filter{Name: base + "/a", Opts: 1}, wire.Filter{Name: base + "/b", Opts: 1}, wire.Filter{Name: base + "/c", Opts: 1})
		ack := c.Unsubscribe(base+"/a", base+"/x", base+"/b", base+"/a")
		if v == wire.V5 && !bytes.Equal(ack.Codes, []byte{0, 0x11, 0, 0x11}) {
			t.Errorf("codes % x, want 00 11 00 11", ack.Codes)
		}
		for _, topic := range []string{"/a", "/b", "/c"} {
			c.send(base+topic, topic, 1)
		}
		c.Receive(base+"/c", "/c")
		c.silent(c)
	})
}

// TestUnsubscribeFinishesDeliveries: what is in flight goes on to its end.
func TestUnsubscribeFinishesDeliveries(t *testing.T) {
	both(t, in311("MQTT-3.10.4-3"), in5("MQTT-3.10.4-3"), func(t *testing.T, v wire.Version) {
		topic := unique()
		s := wire.Session{V: v, ID: unique(), Persist: true}
		c, pub := shared(t).connect(t, s), shared(t).connect(t, wire.Session{V: v})
		c.subscribe(topic, 2)
		pub.send(topic, "one", 1)
		pub.send(topic, "two", 2)
		first, second := c.Message(topic, "one"), c.Message(topic, "two")
		c.Unsubscribe(topic)
		// On this connection ...
		c.Reply(wire.TypePubrec, second.ID, 0)
		if rel := c.Expect(wire.TypePubrel); rel.ID != second.ID {
			t.Errorf("PUBREL for packet %d, want %d", rel.ID, second.ID)
		}
		c.Drop()
		// ... and on the next, for what was not acknowledged.
		back := shared(t).connect(t, s)
		again := back.Message(topic, "one")
		if again.ID != first.ID || !again.Dup {
			t.Errorf("re-sent with packet id %d, DUP %v, want %d, DUP 1", again.ID, again.Dup, first.ID)
		}
		back.Ack(again)
		if rel := back.Expect(wire.TypePubrel); rel.ID != second.ID {
			t.Errorf("PUBREL for packet %d, want %d", rel.ID, second.ID)
		}
		back.Reply(wire.TypePubcomp, second.ID, 0)
		back.silent(pub)
	})
}

func TestPing(t *testing.T) {
	both(t, in311("MQTT-3.12.4-1"), in5("MQTT-3.12.4-1"), func(t *testing.T, v wire.Version) {
		c := shared(t).connect(t, wire.Session{V: v})
		for range 3 {
			c.Ping()
		}
		c.Write(bytes.Repeat(wire.PingBytes(), 100))
		for range 100 {
			if p := c.Read(); p.Type != wire.TypePingresp {
				t.Fatalf("got %s, want PINGRESP", p)
			}
		}
	})
}

func TestNoLocal(t *testing.T) {
	only5(t, "MQTT-3.8.3-3")
	base := unique()
	s := wire.Session{V: wire.V5, ID: unique(), Persist: true}
	c, other := shared(t).connect(t, s), shared(t).connect(t, wire.Session{V: wire.V5})
	c.subscribe(base+"/quiet", 1|wire.OptNoLocal)
	c.subscribe(base+"/loud", 1)
	c.send(base+"/quiet", "own", 1)
	c.send(base+"/loud", "own", 1)
	c.Receive(base+"/loud", "own")
	other.send(base+"/quiet", "of another", 1)
	c.Receive(base+"/quiet", "of another")
	// The client identifier counts, not the connection: a message published by
	// one connection is not for a later one of the same client.
	c.Drop()
	c = shared(t).connect(t, s)
	c.send(base+"/quiet", "own", 1)
	c.silent(c)
	// A retained message of another client comes at SUBSCRIBE as ever.
	other.retain(base+"/quiet", "kept")
	c.Receive(base+"/quiet", "kept")
	c.subscribe(base+"/quiet", 1|wire.OptNoLocal)
	c.Receive(base+"/quiet", "kept")
}

// TestSubscriptionIdentifiers: a message carries the identifiers of the
// subscriptions that matched, on one copy or one on each.
func TestSubscriptionIdentifiers(t *testing.T) {
	only5(t, "MQTT-3.3.4-3", "MQTT-3.3.4-4", "MQTT-3.3.4-5")
	base := unique()
	c := shared(t).connect(t, wire.Session{V: wire.V5, ID: unique(), Persist: true})
	if c.Connack.Props.Num(wire.PropSubIDAvailable, 1) == 0 {
		t.Fatal("the broker offers no subscription identifiers")
	}
	c.subscribe(base+"/a", 1, wire.Num(wire.PropSubscriptionID, 1))
	c.subscribe(base+"/+", 1, wire.Num(wire.PropSubscriptionID, 268435455))
	c.subscribe(base+"/#", 1)
	c.subscribe(base+"/b", 1, wire.Num(wire.PropSubscriptionID, 128))
	collect := func(c *conn, topic string) (copies int, ids map[uint32]int) {
		t.Helper()
		end := unique()
		c.subscribe(end, 1)
		c.send(topic, "x", 1)
		c.send(end, "end", 1)
		ids = map[uint32]int{}
		for {
			p := c.Expect(wire.TypePublish)
			c.Ack(p)
			if p.Topic == end {
				return copies, ids
			}
			copies++
			for _, id := range p.Props.All(wire.PropSubscriptionID) {
				ids[id.N]++
			}
		}
	}
	check := func(topic string, matching int, want ...uint32) {
		t.Helper()
		copies, ids := collect(c, topic)
		if copies != 1 && copies != matching {
			t.Errorf("%s: %d copies, want 1 or %d", topic, copies, matching)
		}
		ok := len(ids) == len(want)
		for _, id := range want {
			ok = ok && ids[id] == 1
		}
		if !ok {
			t.Errorf("%s: identifiers %v, want %v once each", topic, ids, want)
		}
	}
	check(base+"/a", 3, 1, 268435455)
	check(base+"/b", 3, 128, 268435455)
	check(base+"/c", 2, 268435455)
	check(base+"/c/d", 1)
	// The identifier is part of the session and of the latest SUBSCRIBE.
	c.Drop()
	c = shared(t).connect(t, wire.Session{V: wire.V5, ID: c.ID, Persist: true})
	check(base+"/a", 3, 1, 268435455)
	c.subscribe(base+"/a", 1, wire.Num(wire.PropSubscriptionID, 7))
	check(base+"/a", 3, 7, 268435455)
	c.subscribe(base+"/+", 1)
	check(base+"/a", 3, 7)
	// A retained message sent for a subscription carries its identifier.
	c.retain(base+"/kept", "kept")
	c.Receive(base+"/kept", "kept")
	other := shared(t).connect(t, wire.Session{V: wire.V5})
	other.subscribe(base+"/kept", 1, wire.Num(wire.PropSubscriptionID, 9))
	if p := other.Receive(base+"/kept", "kept"); len(p.Props.All(wire.PropSubscriptionID)) != 1 || p.Props.Num(wire.PropSubscriptionID, 0) != 9 {
		t.Errorf("retained message with identifiers %v, want 9", p.Props.All(wire.PropSubscriptionID))
	}
}

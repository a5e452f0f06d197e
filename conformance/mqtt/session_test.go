package mqtt

import (
	"fmt"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/wire"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// TestSessionPresent goes through clean and resumed connections.
func TestSessionPresent(t *testing.T) {
	both(t, in311("MQTT-3.1.2-4", "MQTT-3.1.2-6", "MQTT-3.1.4-3", "MQTT-3.2.2-1", "MQTT-3.2.2-2", "MQTT-3.2.2-3", "MQTT-3.1.3-2"),
		in5("MQTT-3.1.2-4", "MQTT-3.1.2-5", "MQTT-3.1.2-6", "MQTT-3.1.4-4", "MQTT-3.2.2-2", "MQTT-3.2.2-3", "MQTT-3.1.3-2", "MQTT-3.1.2-23"),
		func(t *testing.T, v wire.Version) {
			id, topic := unique(), unique()
			pub := shared(t).connect(t, wire.Session{V: v})
			kept, clean := wire.Session{V: v, ID: id, Persist: true}, wire.Session{V: v, ID: id}
			step := func(name string, s wire.Session, present, subscribed bool) *conn {
				t.Helper()
				c := shared(t).connect(t, s)
				if c.Connack.Present != present {
					t.Fatalf("%s: session present %v, want %v", name, c.Connack.Present, present)
				}
				pub.send(topic, name, 1)
				if subscribed {
					c.Receive(topic, name)
				}
				c.silent(pub)
				return c
			}
			c := step("first connection", kept, false, false)
			c.subscribe(topic, 1)
			c.Drop()
			c = step("resumed after a broken connection", kept, true, true)
			c.disconnect()
			c = step("resumed after DISCONNECT", kept, true, true)
			step("resumed by takeover", kept, true, true)
			c.closed(0x8e)
			c = step("clean start", clean, false, false)
			c.subscribe(topic, 1)
			c.disconnect()
			c = step("not clean after a clean session", kept, false, false)
			c.disconnect()
			c = step("another client", wire.Session{V: v, ID: id + "-other", Persist: true}, false, false)
			c.disconnect()
			step("clean start drops a stored session", clean, false, false).disconnect()
			step("and it stays dropped", kept, false, false)
		})
}

// TestCleanSessionDropsInflight: the messages of a dropped session are gone.
func TestCleanSessionDropsInflight(t *testing.T) {
	both(t, in311("MQTT-3.1.2-6"), in5("MQTT-3.1.2-4"), func(t *testing.T, v wire.Version) {
		s := wire.Session{V: v, ID: unique(), Persist: true}
		topic := unique()
		c, pub := shared(t).connect(t, s), shared(t).connect(t, wire.Session{V: v})
		c.subscribe(topic, 2)
		pub.send(topic, "in flight", 1)
		c.Message(topic, "in flight")
		c.Drop()
		pub.send(topic, "queued", 2)
		c = shared(t).connect(t, wire.Session{V: v, ID: s.ID})
		c.Ping()
		c.silent(pub)
		c.disconnect()
		c = shared(t).connect(t, s)
		c.silent(pub)
	})
}

// TestOfflineQueue: what is published while the client is away waits for it.
func TestOfflineQueue(t *testing.T) {
	both(t, in311("MQTT-3.1.2-5", "MQTT-4.1.0-1", "MQTT-4.5.0-1"), in5("MQTT-3.1.2-23", "MQTT-4.1.0-1", "MQTT-4.5.0-1"), func(t *testing.T, v wire.Version) {
		s := wire.Session{V: v, ID: unique(), Persist: true}
		topic := unique()
		c, pub := shared(t).connect(t, s), shared(t).connect(t, wire.Session{V: v})
		c.subscribe(topic, 2)
		c.disconnect()
		const n = 40
		for i := range n {
			pub.send(topic, fmt.Sprint(i), 1+byte(i%2))
		}
		c = shared(t).connect(t, s)
		next := map[byte]int{1: 0, 2: 1} // order holds for each QoS
		for range n {
			p := c.Expect(wire.TypePublish)
			if p.Payload != fmt.Sprint(next[p.QoS]) || p.Dup || p.Topic != topic {
				t.Fatalf("got %q (QoS %d, DUP %v), want %d, DUP 0", p.Payload, p.QoS, p.Dup, next[p.QoS])
			}
			next[p.QoS] += 2
			c.Ack(p)
		}
		c.silent(pub)
	})
}

// TestSessionLastsAsLongAsConnection: a session with no life of its own is
// whole while the connection is open.
func TestSessionLastsAsLongAsConnection(t *testing.T) {
	both(t, in311("MQTT-4.1.0-2"), in5("MQTT-4.1.0-1"), func(t *testing.T, v wire.Version) {
		simulateTime(t, func(t *testing.T) {
			topic := unique()
			s := wire.Session{V: v}
			if v == wire.V5 {
				s.Props = wire.Props{wire.Num(wire.PropSessionExpiry, 1)}
			}
			c, pub := shared(t).connect(t, s), shared(t).connect(t, wire.Session{V: v})
			c.subscribe(topic, 2)
			pub.send(topic, "held", 2)
			held := c.Message(topic, "held")
			for start := time.Now(); time.Since(start) < 2500*time.Millisecond; {
				c.Ping()
				time.Sleep(100 * time.Millisecond) // longer than the expiry: time is the subject
			}
			c.Ack(held)
			pub.send(topic, "later", 1)
			c.Receive(topic, "later")
		})
	})
}

// TestSessionExpiry waits for sessions to end. The broker may take its time:
// the test polls until the session is gone.
func TestSessionExpiry(t *testing.T) {
	only5(t, "MQTT-4.1.0-2", "MQTT-3.1.2-23")
	gone := func(t *testing.T, s wire.Session, after time.Duration) {
		t.Helper()
		// A resumed session must not live on through the test's own looking: ask
		// for the same expiry and give it the same time again.
		s.Resume = true
		time.Sleep(after) // expiry is the subject of this test
		for deadline := time.Now().Add(testkit.Timeout); ; {
			c := shared(t).connect(t, s)
			present := c.Connack.Present
			c.disconnect()
			if !present {
				return
			}
			if time.Now().After(deadline) {
				t.Fatal("the session does not end")
			}
			time.Sleep(after)
		}
	}
	connect := func(t *testing.T, p ...wire.Prop) (*conn, wire.Session) {
		s := wire.Session{V: wire.V5, ID: unique(), Props: p}
		c := shared(t).connect(t, s)
		c.subscribe("t/"+s.ID, 1)
		return c, s
	}
	runTimed(t, "absent", func(t *testing.T) {
		c, s := connect(t)
		c.Drop()
		gone(t, s, 0)
	})
	runTimed(t, "0", func(t *testing.T) {
		c, s := connect(t, wire.Num(wire.PropSessionExpiry, 0))
		c.disconnect()
		gone(t, s, 0)
	})
	runTimed(t, "one second", func(t *testing.T) {
		c, s := connect(t, wire.Num(wire.PropSessionExpiry, 1))
		c.disconnect()
		gone(t, s, 1500*time.Millisecond)
	})
	runTimed(t, "set by DISCONNECT to 0", func(t *testing.T) {
		c, s := connect(t, wire.Num(wire.PropSessionExpiry, 300))
		c.bye(0, wire.Props{wire.Num(wire.PropSessionExpiry, 0)})
		gone(t, s, 0)
	})
	runTimed(t, "set by DISCONNECT to more", func(t *testing.T) {
		c, s := connect(t, wire.Num(wire.PropSessionExpiry, 1))
		c.bye(0, wire.Props{wire.Num(wire.PropSessionExpiry, 300)})
		time.Sleep(2500 * time.Millisecond) // past the first expiry, which is the subject
		s.Resume = true
		if !shared(t).connect(t, s).Connack.Present {
			t.Error("session gone, though DISCONNECT gave it 300 s")
		}
	})
	runTimed(t, "never", func(t *testing.T) {
		c, s := connect(t, wire.Num(wire.PropSessionExpiry, 0xffffffff))
		c.disconnect()
		s.Resume = true
		if !shared(t).connect(t, s).Connack.Present {
			t.Error("session gone")
		}
	})
}

// TestSessionExpiryInDisconnectAfterZero: a session that was to end with its
// connection cannot be given a life by DISCONNECT (section 3.14.2.2.2).
func TestSessionExpiryInDisconnectAfterZero(t *testing.T) {
	only5(t, "MQTT-4.13.1-1")
	c := shared(t).connect(t, wire.Session{V: wire.V5})
	c.Write(wire.DisconnectBytes(wire.V5, 0, wire.Props{wire.Num(wire.PropSessionExpiry, 10)}))
	c.closed(0x82)
}

// TestResumedBetweenVersions: a session of 3.1.1 is one for 5.0, and back.
func TestResumedBetweenVersions(t *testing.T) {
	both(t, in311("MQTT-3.1.3-2", "MQTT-3.2.2-2"), in5("MQTT-3.1.3-2", "MQTT-3.2.2-3"), func(t *testing.T, v wire.Version) {
		topic, id := unique(), unique()
		c := shared(t).connect(t, wire.Session{V: v, ID: id, Persist: true})
		c.subscribe(topic, 1)
		c.disconnect()
		pub := shared(t).connect(t, wire.Session{V: v})
		pub.publish(wire.Publish{Topic: topic, Payload: "x", QoS: 1})
		c = shared(t).connect(t, wire.Session{V: wire.V311 + wire.V5 - v, ID: id, Persist: true})
		if !c.Connack.Present {
			t.Fatal("no session present")
		}
		c.Receive(topic, "x")
	})
}

package mqtt

import (
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/wire"
)

// watched returns a topic and a client that is subscribed to it.
func watched(t *testing.T, v wire.Version) (string, *conn) {
	t.Helper()
	topic := "will/" + unique()
	c := shared(t).connect(t, wire.Session{V: v})
	c.subscribe(topic, 2)
	return topic, c
}

func TestWillPublished(t *testing.T) {
	both(t, in311("MQTT-3.1.2-8", "MQTT-3.1.2-9", "MQTT-3.1.2-10", "MQTT-3.1.2-16"),
		in5("MQTT-3.1.2-7", "MQTT-3.1.2-8", "MQTT-3.1.2-9", "MQTT-3.1.2-10", "MQTT-3.1.2-14"), func(t *testing.T, v wire.Version) {
			for qos := range byte(3) {
				topic, watcher := watched(t, v)
				s := wire.Session{V: v, ID: unique(), Persist: true, Will: &wire.Will{Topic: topic, Payload: "gone", QoS: qos}}
				c := shared(t).connect(t, s)
				c.Ping()
				watcher.silent(c)
				c.Drop()
				if p := watcher.Receive(topic, "gone"); p.QoS != qos || p.Retain {
					t.Errorf("will of QoS %d came with QoS %d, RETAIN %v", qos, p.QoS, p.Retain)
				}
				// Once published it is gone: the session goes on without it.
				s.Will = nil
				c = shared(t).connect(t, s)
				c.Drop()
				watcher.silent(shared(t).connect(t, wire.Session{V: v}))
				// Nothing was retained.
				late := shared(t).connect(t, wire.Session{V: v})
				late.subscribe(topic, 2)
				late.silent(watcher)
			}
		})
}

func TestWillRetained(t *testing.T) {
	both(t, in311("MQTT-3.1.2-17"), in5("MQTT-3.1.2-15"), func(t *testing.T, v wire.Version) {
		topic, watcher := watched(t, v)
		shared(t).connect(t, wire.Session{V: v, Will: &wire.Will{Topic: topic, Payload: "gone", QoS: 1, Retain: true}}).Drop()
		if p := watcher.Receive(topic, "gone"); p.Retain {
			t.Error("established subscription got RETAIN 1")
		}
		late := shared(t).connect(t, wire.Session{V: v})
		late.subscribe(topic, 1)
		if p := late.Receive(topic, "gone"); !p.Retain {
			t.Error("new subscription got RETAIN 0")
		}
	})
}

func TestNoWillAfterDisconnect(t *testing.T) {
	both(t, in311("MQTT-3.14.4-3", "MQTT-3.1.2-8", "MQTT-3.1.2-10"), in5("MQTT-3.14.4-3", "MQTT-3.1.2-8", "MQTT-3.1.2-10"), func(t *testing.T, v wire.Version) {
		topic, watcher := watched(t, v)
		s := wire.Session{V: v, ID: unique(), Persist: true, Will: &wire.Will{Topic: topic, Payload: "gone", QoS: 1, Retain: true}}
		c := shared(t).connect(t, s)
		c.disconnect()
		other := shared(t).connect(t, wire.Session{V: v})
		watcher.silent(other)
		// The will is not kept in the session either.
		s.Will = nil
		c = shared(t).connect(t, s)
		c.Drop()
		watcher.silent(other)
		late := shared(t).connect(t, wire.Session{V: v})
		late.subscribe(topic, 1)
		late.silent(other)
	})
}

func TestNoWillNothingPublished(t *testing.T) {
	only311(t, "MQTT-3.1.2-12")
	watcher := shared(t).connect(t, wire.Session{V: wire.V311})
	id := unique()
	watcher.subscribe("+/"+id+"/#", 1)
	watcher.subscribe(id+"/#", 1)
	shared(t).connect(t, wire.Session{V: wire.V311, ID: id}).Drop()
	watcher.silent(shared(t).connect(t, wire.Session{V: wire.V311}))
}

// TestWillOnTakeover: the older connection did not say goodbye.
func TestWillOnTakeover(t *testing.T) {
	both(t, in311("MQTT-3.1.2-8", "MQTT-3.1.4-2"), in5("MQTT-3.1.2-8", "MQTT-3.1.4-3"), func(t *testing.T, v wire.Version) {
		topic, watcher := watched(t, v)
		s := wire.Session{V: v, ID: unique(), Will: &wire.Will{Topic: topic, Payload: "taken over", QoS: 1}}
		first := shared(t).connect(t, s)
		s.Will = nil
		second := shared(t).connect(t, s)
		first.closed(0x8e)
		watcher.Receive(topic, "taken over")
		second.Ping()
	})
}

func TestDisconnectWithWill(t *testing.T) {
	only5(t, "MQTT-3.14.4-3", "MQTT-3.1.2-8")
	topic, watcher := watched(t, wire.V5)
	c := shared(t).connect(t, wire.Session{V: wire.V5, Will: &wire.Will{Topic: topic, Payload: "on purpose", QoS: 1}})
	c.bye(0x04, nil)
	watcher.Receive(topic, "on purpose")
	// Any code but 0x00 keeps the will.
	c = shared(t).connect(t, wire.Session{V: wire.V5, Will: &wire.Will{Topic: topic, Payload: "on error", QoS: 1}})
	c.bye(0x80, nil)
	watcher.Receive(topic, "on error")
}

// TestWillDelay: the will waits for its delay or for the end of the session,
// and is dropped when the client is back before.
func TestWillDelay(t *testing.T) {
	only5(t, "MQTT-3.1.2-8", "MQTT-3.1.3-9", "MQTT-3.1.2-10")
	delayed := func(topic string, delay, expiry uint32) wire.Session {
		return wire.Session{V: wire.V5, ID: unique(), Resume: true, Props: wire.Props{wire.Num(wire.PropSessionExpiry, expiry)},
			Will: &wire.Will{Topic: topic, Payload: "delayed", QoS: 1, Props: wire.Props{wire.Num(wire.PropWillDelay, delay)}}}
	}
	runTimed(t, "after the delay", func(t *testing.T) {
		topic, watcher := watched(t, wire.V5)
		c := shared(t).connect(t, delayed(topic, 1, 300))
		start := time.Now() // before the broker can know: a busy machine only makes the wait longer
		c.Drop()
		watcher.Receive(topic, "delayed")
		if waited := time.Since(start); waited < 900*time.Millisecond {
			t.Errorf("will came after %v, want about 1 s", waited)
		}
	})
	runTimed(t, "at the end of the session", func(t *testing.T) {
		topic, watcher := watched(t, wire.V5)
		shared(t).connect(t, delayed(topic, 300, 1)).Drop()
		watcher.Receive(topic, "delayed")
	})
	runTimed(t, "session ends with the connection", func(t *testing.T) {
		topic, watcher := watched(t, wire.V5)
		shared(t).connect(t, delayed(topic, 300, 0)).Drop()
		watcher.Receive(topic, "delayed")
	})
	runTimed(t, "session ended by a clean start", func(t *testing.T) {
		topic, watcher := watched(t, wire.V5)
		s := delayed(topic, 300, 300)
		shared(t).connect(t, s).Drop()
		shared(t).connect(t, wire.Session{V: wire.V5, ID: s.ID}).Ping()
		watcher.Receive(topic, "delayed")
	})
	runTimed(t, "session ended by a clean start that takes over", func(t *testing.T) {
		topic, watcher := watched(t, wire.V5)
		s := delayed(topic, 300, 300)
		first := shared(t).connect(t, s)
		shared(t).connect(t, wire.Session{V: wire.V5, ID: s.ID}).Ping()
		first.closed(0x8e)
		watcher.Receive(topic, "delayed")
	})
	for name, leave := range map[string]func(c *conn){
		"client back in time":    (*conn).Drop,
		"client taken over from": func(*conn) {},
	} {
		runTimed(t, name, func(t *testing.T) {
			topic, watcher := watched(t, wire.V5)
			s := delayed(topic, 4, 300)
			leave(shared(t).connect(t, s))
			s.Will = nil
			c := shared(t).connect(t, s)
			if !c.Connack.Present {
				t.Fatal("no session present")
			}
			for start := time.Now(); time.Since(start) < 5500*time.Millisecond; {
				c.Ping()
				time.Sleep(100 * time.Millisecond) // past the delay, which is the subject
			}
			watcher.silent(c)
		})
	}
	runTimed(t, "not after DISCONNECT", func(t *testing.T) {
		topic, watcher := watched(t, wire.V5)
		shared(t).connect(t, delayed(topic, 1, 300)).disconnect()
		c := shared(t).connect(t, wire.Session{V: wire.V5})
		for start := time.Now(); time.Since(start) < 2500*time.Millisecond; {
			c.Ping()
			time.Sleep(100 * time.Millisecond) // past the delay, which is the subject
		}
		watcher.silent(c)
	})
}

// TestWillProperties: they are those of the message published, in their order.
func TestWillProperties(t *testing.T) {
	only5(t, "MQTT-3.1.3-10", "MQTT-3.1.2-9")
	topic, watcher := watched(t, wire.V5)
	given := wire.Props{wire.Num(wire.PropPayloadFormat, 1), wire.Text(wire.PropContentType, "text/plain"), wire.Text(wire.PropResponseTopic, "answer/here"),
		wire.Text(wire.PropCorrelationData, "\x00\xff"), wire.UserProp("b", "1"), wire.UserProp("a", "2"), wire.UserProp("b", "1"), wire.UserProp("", "")}
	shared(t).connect(t, wire.Session{V: wire.V5, Will: &wire.Will{Topic: topic, Payload: "gone", QoS: 1, Props: given.With(wire.Num(wire.PropMessageExpiry, 300))}}).Drop()
	p := watcher.Receive(topic, "gone")
	compareProps(t, p.Props, given)
	if left := p.Props.Num(wire.PropMessageExpiry, 0); left == 0 || left > 300 {
		t.Errorf("message expiry %d, want 1 to 300", left)
	}
}

// compareProps fails unless got has the properties of want: user properties in
// the same order, each other one equal.
func compareProps(t *testing.T, got, want wire.Props) {
	t.Helper()
	for _, w := range want {
		if w.ID == wire.PropUserProperty {
			continue
		}
		if g, ok := got.Find(w.ID); !ok || g != w {
			t.Errorf("property 0x%02x: got %+v, want %+v", w.ID, g, w)
		}
	}
	g, w := got.All(wire.PropUserProperty), want.All(wire.PropUserProperty)
	for i := range max(len(g), len(w)) {
		if i >= len(g) || i >= len(w) || g[i] != w[i] {
			t.Errorf("user properties: got %+v, want %+v", g, w)
			return
		}
	}
}

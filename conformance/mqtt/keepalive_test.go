package mqtt

import (
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/wire"
)

// timedOut waits for the broker to close a silent connection and checks when it
// does: not before 1.5 times the keep alive. since is a moment just before the
// last packet was sent, so that a busy machine can only make the wait longer.
// That it is not later is tested with the engine's own clock.
func timedOut(t *testing.T, c *conn, since time.Time, keepAlive time.Duration) {
	t.Helper()
	c.closed(0x8d)
	waited, limit := time.Since(since), keepAlive*3/2
	if waited < limit-100*time.Millisecond { // with room for a coarse clock
		t.Errorf("closed after %v, want about %v", waited, limit)
	}
}

// TestKeepAlive: silence ends the connection as a broken network would, with
// the will; any packet counts as a sign of life.
func TestKeepAlive(t *testing.T) {
	both(t, in311("MQTT-3.1.2-24"), in5("MQTT-3.1.2-22", "MQTT-3.2.2-22"), func(t *testing.T, v wire.Version) {
		runTimed(t, "silent", func(t *testing.T) {
			topic, watcher := watched(t, v)
			start := time.Now()
			c := shared(t).connect(t, wire.Session{V: v, KeepAlive: 2, Will: &wire.Will{Topic: topic, Payload: "silent", QoS: 1}})
			if c.Connack.Props.Has(wire.PropServerKeepAlive) {
				t.Fatalf("CONNACK has a Server Keep Alive")
			}
			timedOut(t, c, start, 2*time.Second)
			watcher.Receive(topic, "silent")
		})
		runTimed(t, "silent after a packet", func(t *testing.T) {
			c := shared(t).connect(t, wire.Session{V: v, KeepAlive: 3})
			time.Sleep(700 * time.Millisecond) // part of the keep alive, which is the subject
			start := time.Now()
			c.Ping()
			timedOut(t, c, start, 3*time.Second)
		})
		runTimed(t, "parts of a packet are none", func(t *testing.T) {
			b := shared(t)
			start := time.Now()
			c := b.connect(t, wire.Session{V: v, KeepAlive: 1})
			go func() { // one byte at a time, never to the end; ends with the connection
				m := wire.Publish{Topic: "t/" + c.ID, Payload: strings.Repeat("x", 1000)} // for longer than the test's timeout
				for _, part := range m.Bytes(v) {
					if _, err := c.Net.Write([]byte{part}); err != nil {
						return
					}
					time.Sleep(200 * time.Millisecond)
				}
			}()
			timedOut(t, c, start, time.Second)
			c.Net.Close()
		})
		for name, b := range map[string][]byte{
			"kept by PINGREQ": wire.PingBytes(),
			"kept by PUBLISH": wire.Publish{Topic: "t/" + unique(), Payload: "x"}.Bytes(v),
		} {
			runTimed(t, name, func(t *testing.T) {
				c := shared(t).connect(t, wire.Session{V: v, KeepAlive: 3})
				for start := time.Now(); time.Since(start) < 6*time.Second; {
					c.Write(b)
					if b[0]>>4 == wire.TypePingreq {
						c.Expect(wire.TypePingresp)
					}
					time.Sleep(300 * time.Millisecond) // within the keep alive, which is the subject
				}
				c.Ping()
			})
		}
		runTimed(t, "none", func(t *testing.T) {
			c := shared(t).connect(t, wire.Session{V: v})
			time.Sleep(6 * time.Second) // longer than the keep alive of the others; 0 means no limit
			c.Ping()
		})
	})
}

// TestServerKeepAlive: the broker's value counts, whatever the client asked for.
func TestServerKeepAlive(t *testing.T) {
	only5(t, "MQTT-3.1.2-22")
	simulateTime(t, func(t *testing.T) {
		b := startBroker(t, map[string]string{"zone.external.server_keepalive": "1"})
		for _, asked := range []uint16{0, 60} {
			start := time.Now()
			c := b.connect(t, wire.Session{V: wire.V5, KeepAlive: asked})
			if got := c.Connack.Props.Num(wire.PropServerKeepAlive, 0); got != 1 {
				t.Fatalf("CONNACK announces a Server Keep Alive of %d, want 1", got)
			}
			timedOut(t, c, start, time.Second)
		}
	})
}

package mqtt

import (
	"cmp"
	"errors"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/wire"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

var (
	runID   = cmp.Or(os.Getenv("LACEWING_CONFORMANCE_RUN_ID"), strconv.FormatUint(uint64(rand.Uint32())|1<<31, 36))
	counter atomic.Uint64
)

// unique returns a name that nothing else in any run uses: letters and digits,
// short enough for a client identifier of 3.1.
func unique() string { return "t" + runID + strconv.FormatUint(counter.Add(1), 36) }

// conn is a test client. It accepts packets of different types in any order.
type conn struct{ *wire.Client }

func newConn(c *wire.Client) *conn {
	c.Reorder = true
	return &conn{c}
}

// overWebSocket sends everything over WebSocket, frame by write, in place of
// plain TCP.
var overWebSocket = os.Getenv("LACEWING_CONFORMANCE_TRANSPORT") == "ws"

// dial opens a connection and sends nothing.
func (b *broker) dial(t *testing.T, v wire.Version) *conn {
	t.Helper()
	if overWebSocket {
		c, _, _ := b.dialWS(t, v, "mqtt")
		return c
	}
	if b.site != nil {
		socket, err := b.site.Clients.DialContext(t.Context(), "tcp", b.addr)
		testkit.Must(t, err)
		return newConn(wire.NewClient(t, socket, v))
	}
	return newConn(wire.Dial(t, b.addr, v))
}

// open sends a CONNECT and returns without waiting for the answer.
func (b *broker) open(t *testing.T, s wire.Session) *conn {
	t.Helper()
	c := b.dial(t, s.V)
	c.start(s)
	return c
}

// start sends the CONNECT of s on an open connection.
func (c *conn) start(s wire.Session) {
	c.T.Helper()
	if s.ID == "" && !s.Anonymous {
		s.ID = unique()
	}
	if s.Persist {
		s.Resume = true
		if s.V == wire.V5 && !s.Props.Has(wire.PropSessionExpiry) {
			s.Props = s.Props.With(wire.Num(wire.PropSessionExpiry, 300))
		}
	}
	c.Start(s)
}

// connect opens a connection that the broker must accept.
func (b *broker) connect(t *testing.T, s wire.Session) *conn {
	t.Helper()
	c := b.open(t, s)
	c.accepted()
	return c
}

// accepted reads a CONNACK with code 0.
func (c *conn) accepted() *wire.Packet {
	c.T.Helper()
	p := c.Read()
	if p.Type != wire.TypeConnack || p.Code != 0 {
		c.T.Fatalf("got %s, want CONNACK with code 0", p)
	}
	return p
}

// closed waits for the end of the connection. In 5.0 one DISCONNECT (or CONNACK
// where none has come) may stand before it, with one of the codes given; with
// no codes, nothing but the close may come. The standard leaves it to a broker
// whether it says why; Lacewing does on every connection that it has accepted.
func (c *conn) closed(codes ...byte) {
	c.T.Helper()
	for announced := false; ; announced = true {
		p, err := c.TryRead(testkit.Timeout)
		switch {
		case errors.Is(err, wire.ErrClosed):
			if !announced && len(codes) > 0 && c.V == wire.V5 && c.Connack != nil && c.Connack.Code == 0 && !foreign() {
				c.T.Fatalf("client %s: closed with no DISCONNECT, want one with a code of % x", c.ID, codes)
			}
			return
		case err != nil:
			c.T.Fatalf("client %s: want the connection closed: %v", c.ID, err)
		case announced:
			c.T.Fatalf("client %s: got %s, want the connection closed", c.ID, p)
		case p.Type != wire.TypeDisconnect && p.Type != wire.TypeConnack:
			c.T.Fatalf("client %s: got %s, want the connection closed", c.ID, p)
		case !slices.Contains(codes, p.Code):
			c.T.Fatalf("client %s: got %s, want the connection closed with a code of % x", c.ID, p, codes)
		}
	}
}

// refused waits for a CONNACK with one of the codes and the close after it.
func (c *conn) refused(codes ...byte) *wire.Packet {
	c.T.Helper()
	p := c.Read()
	if p.Type != wire.TypeConnack || !slices.Contains(codes, p.Code) {
		c.T.Fatalf("got %s, want CONNACK with a code of % x", p, codes)
	}
	c.closed()
	return p
}

// disconnect sends DISCONNECT and waits until the broker has closed.
func (c *conn) disconnect() {
	c.T.Helper()
	c.bye(0, nil)
}

// bye is disconnect with a reason code and properties (5.0).
func (c *conn) bye(code byte, p wire.Props) {
	c.T.Helper()
	c.Write(wire.DisconnectBytes(c.V, code, p))
	c.AwaitClose()
}

// subscribe subscribes to one filter and fails unless it is granted.
func (c *conn) subscribe(name string, opts byte, p ...wire.Prop) *wire.Packet {
	c.T.Helper()
	ack := c.TrySubscribe(p, wire.Filter{Name: name, Opts: opts})
	if ack.Codes[0] > 2 {
		c.T.Fatalf("client %s: SUBSCRIBE %q refused with 0x%02x", c.ID, name, ack.Codes[0])
	}
	return ack
}

// publish is Publish, but follows a message of QoS 0 with a ping, so that the broker has read it.
func (c *conn) publish(m wire.Publish) *wire.Packet {
	c.T.Helper()
	ack := c.Publish(m)
	if ack == nil {
		c.Write(wire.PingBytes())
		c.Expect(wire.TypePingresp)
	}
	return ack
}

// send publishes a payload at a QoS.
func (c *conn) send(topic, payload string, qos byte) {
	c.T.Helper()
	c.publish(wire.Publish{Topic: topic, Payload: payload, QoS: qos})
}

// retain publishes a retained payload at QoS 1.
func (c *conn) retain(topic, payload string) {
	c.T.Helper()
	c.publish(wire.Publish{Topic: topic, Payload: payload, QoS: 1, Retain: true})
}

// silent shows that no message is on its way to c: it subscribes to a topic of
// its own and has pub publish there (pub should be the client that caused what
// must not arrive, so that order is on the test's side); that message must be
// the next one.
func (c *conn) silent(pub *conn) {
	c.T.Helper()
	marker := "marker/" + unique()
	c.subscribe(marker, 1)
	pub.send(marker, "marker", 1)
	if p := c.Expect(wire.TypePublish); p.Topic != marker {
		c.T.Fatalf("client %s: got %q on %q, want no message", c.ID, p.Payload, p.Topic)
	} else {
		c.Ack(p)
	}
	c.Write(wire.PingBytes()) // the acknowledgement has arrived when the answer is there
	c.Expect(wire.TypePingresp)
}

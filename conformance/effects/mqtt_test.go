package effects

import (
	"errors"
	"net"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/wire"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// device is a test client that requires packets in the order in which a test asks for them.
type device struct{ *wire.Client }

// hello is a CONNECT.
type hello struct {
	v          byte // 3, 4, 5; 0 is 4
	id         string
	persist    bool // clean session or clean start off; in 5.0 with an expiry of ten minutes
	keepAlive  uint16
	user, pass string
	will       *message
	props      wire.Props
}

// message is a PUBLISH.
type message struct {
	topic, payload string
	qos            byte
	retain, dup    bool
	id             uint16
	props          wire.Props
}

func (h hello) session(v wire.Version) wire.Session {
	c := wire.Session{
		V: v, ID: h.id, Resume: h.persist, KeepAlive: h.keepAlive,
		User: h.user, HasUser: h.user != "", Pass: h.pass, HasPass: h.pass != "", Props: h.props,
	}
	if h.persist {
		c.Props = c.Props.With(wire.Num(wire.PropSessionExpiry, 600))
	}
	if m := h.will; m != nil {
		c.Will = &wire.Will{Topic: m.topic, Payload: m.payload, QoS: m.qos, Retain: m.retain, Props: m.props}
	}
	return c
}

func (m message) publish() wire.Publish {
	return wire.Publish{Topic: m.topic, Payload: m.payload, QoS: m.qos, Retain: m.retain, Dup: m.dup, ID: m.id, Props: m.props}
}

func (d *device) publishBytes(m message) []byte { return m.publish().Bytes(d.V) }

// dial opens a connection to address.
func dial(t testing.TB, address string, v byte) *device {
	t.Helper()
	return &device{wire.Dial(t, address, wire.Version(v))}
}

func newDevice(t testing.TB, nc net.Conn, v byte) *device {
	return &device{wire.NewClient(t, nc, wire.Version(v))}
}

// closed waits for the end of the connection; nothing may come before it.
func (d *device) closed() {
	d.T.Helper()
	if p, err := d.TryRead(testkit.Timeout); !errors.Is(err, wire.ErrClosed) {
		d.T.Fatalf("%s: got %v, %v; want the connection closed", d.ID, p, err)
	}
}

// hello sends CONNECT and returns the code of CONNACK.
func (d *device) hello(h hello) byte {
	d.T.Helper()
	d.Start(h.session(d.V))
	return d.Expect(wire.TypeConnack).Code
}

// scram logs in with SCRAM-SHA-256, and returns the response to the client's proof.
func (d *device) scram(user, password string) *wire.Packet {
	d.T.Helper()
	s := wire.SCRAM{User: user, Pass: password}
	d.Start(hello{id: d.ID, props: wire.SCRAMProps(s.First())}.session(wire.V5))
	auth := d.Expect(wire.TypeAuth)
	challenge, _ := auth.Props.Find(wire.PropAuthData)
	final, err := s.Final(challenge.S)
	if auth.Code != 0x18 || err != nil {
		d.T.Fatalf("got %s (%v), want AUTH 0x18 with a challenge", auth, err)
	}
	d.Write(wire.AuthBytes(0x18, wire.SCRAMProps(final)))
	return d.Read()
}

// number returns a number of the CONNACK; found is false where it is not there.
func (d *device) number(id byte) (n uint16, found bool) {
	p, found := d.Connack.Props.Find(id)
	return uint16(p.N), found
}

// try subscribes and returns the code.
func (d *device) try(filter string, qos byte) byte {
	d.T.Helper()
	return d.TrySubscribe(nil, wire.Filter{Name: filter, Opts: qos}).Codes[0]
}

func (d *device) subscribe(filter string, qos byte) {
	d.T.Helper()
	if code := d.try(filter, qos); code != qos {
		d.T.Fatalf("%s: subscribe %s: got 0x%02x, want %d", d.ID, filter, code, qos)
	}
}

// publish returns the code of the first acknowledgment.
func (d *device) publish(m message) byte {
	d.T.Helper()
	if ack := d.Publish(m.publish()); ack != nil {
		return ack.Code
	}
	return 0
}

func (d *device) send(topic, payload string, qos byte) {
	d.T.Helper()
	d.publish(message{topic: topic, payload: payload, qos: qos})
}

// bye disconnects and waits until the broker has closed.
func (d *device) bye() {
	d.T.Helper()
	d.Write(wire.Frame(wire.TypeDisconnect, 0))
	d.closed()
	d.Net.Close()
}

// leave disconnects whatever may be on its way to the client.
func (d *device) leave() {
	d.T.Helper()
	d.Write(wire.Frame(wire.TypeDisconnect, 0))
	d.Drop()
}

package effects

import (
	"bufio"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/wire"
)

// patience is how long anything that must come may take.
const patience = 30 * time.Second

// device is an MQTT client that sends exactly what it is told and counts the octets both ways.
type device struct {
	t       testing.TB
	nc      net.Conn
	r       *bufio.Reader
	v       byte // protocol level
	id      string
	next    uint16
	out, in int64 // octets
	session bool  // CONNACK said that there was one
	connack wire.Props
}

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

func (d *device) connectBytes(h hello) []byte {
	c := wire.Session{
		V: wire.Version(d.v), ID: h.id, Resume: h.persist, KeepAlive: h.keepAlive,
		User: h.user, HasUser: h.user != "", Pass: h.pass, HasPass: h.pass != "", Props: h.props,
	}
	if h.persist {
		c.Props = c.Props.With(wire.Num(wire.PropSessionExpiry, 600))
	}
	if m := h.will; m != nil {
		c.Will = &wire.Will{Topic: m.topic, Payload: m.payload, QoS: m.qos, Retain: m.retain, Props: m.props}
	}
	return c.Bytes()
}

func (d *device) publishBytes(m message) []byte {
	p := wire.Publish{Topic: m.topic, Payload: m.payload, QoS: m.qos, Retain: m.retain, Dup: m.dup, ID: m.id, Props: m.props}
	return p.Bytes(wire.Version(d.v))
}

// dial opens a connection to address.
func dial(t testing.TB, address string, v byte) *device {
	t.Helper()
	nc, err := net.DialTimeout("tcp", address, patience)
	if err != nil {
		t.Fatalf("dial %s: %v", address, err)
	}
	return newDevice(t, nc, v)
}

func newDevice(t testing.TB, nc net.Conn, v byte) *device {
	t.Cleanup(func() { nc.Close() })
	return &device{t: t, nc: nc, r: bufio.NewReader(nc), v: v}
}

// write sends octets as they are. The broker may have closed already: the reads tell.
func (d *device) write(p []byte) {
	d.t.Helper()
	d.nc.SetWriteDeadline(time.Now().Add(patience))
	n, err := d.nc.Write(p)
	d.out += int64(n)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		d.t.Fatalf("%s: the broker takes nothing", d.id)
	}
}

// read returns the next packet.
func (d *device) read() *wire.Packet {
	d.t.Helper()
	p, err := d.tryRead(patience)
	if err != nil {
		d.t.Fatalf("%s: read: %v", d.id, err)
	}
	return p
}

func (d *device) tryRead(limit time.Duration) (*wire.Packet, error) {
	d.nc.SetReadDeadline(time.Now().Add(limit))
	raw, head, err := wire.ReadRaw(d.r)
	if err != nil {
		return nil, err
	}
	d.in += int64(len(raw))
	p, err := wire.Decode(wire.Version(d.v), raw, head)
	if err == nil && p.Type == wire.TypeConnack {
		d.session, d.connack = p.Present, p.Props
	}
	return p, err
}

// want reads the next packet, which must be of this type.
func (d *device) want(typ byte) *wire.Packet {
	d.t.Helper()
	p := d.read()
	if p.Type != typ {
		d.t.Fatalf("%s: got %s, want %s", d.id, p, wire.TypeNames[typ])
	}
	return p
}

// closed waits for the end of the connection; nothing may come before it.
func (d *device) closed() {
	d.t.Helper()
	p, err := d.tryRead(patience)
	if err == nil {
		d.t.Fatalf("%s: got %s, want the connection closed", d.id, p)
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		d.t.Fatalf("%s: still connected", d.id)
	}
}

// hello sends CONNECT and returns the code of CONNACK.
func (d *device) hello(h hello) byte {
	d.t.Helper()
	d.id = h.id
	d.write(d.connectBytes(h))
	p := d.want(wire.TypeConnack)
	d.connack = p.Props
	return p.Code
}

// number returns a number of the CONNACK; found is false where it is not there.
func (d *device) number(id byte) (n uint16, found bool) {
	p, found := d.connack.Find(id)
	return uint16(p.N), found
}

func (d *device) packetID() uint16 { d.next++; return d.next }

// try subscribes and returns the code.
func (d *device) try(filter string, qos byte) byte {
	d.t.Helper()
	d.write(wire.SubscribeBytes(wire.Version(d.v), d.packetID(), nil, wire.Filter{Name: filter, Opts: qos}))
	return d.want(wire.TypeSuback).Codes[0]
}

func (d *device) subscribe(filter string, qos byte) {
	d.t.Helper()
	if code := d.try(filter, qos); code != qos {
		d.t.Fatalf("%s: subscribe %s: got 0x%02x, want %d", d.id, filter, code, qos)
	}
}

func (d *device) unsubscribe(filter string) {
	d.t.Helper()
	d.write(wire.UnsubscribeBytes(wire.Version(d.v), d.packetID(), nil, filter))
	d.want(wire.TypeUnsuback)
}

// ack sends an acknowledgement.
func (d *device) ack(typ byte, id uint16) {
	d.t.Helper()
	d.write(wire.AckBytes(wire.Version(d.v), typ, id, 0, nil))
}

// publish publishes and goes through the exchange of its QoS; it returns the code of the first acknowledgement.
func (d *device) publish(m message) byte {
	d.t.Helper()
	if m.qos > 0 && m.id == 0 {
		m.id = d.packetID()
	}
	d.write(d.publishBytes(m))
	switch m.qos {
	case 1:
		return d.want(wire.TypePuback).Code
	case 2:
		p := d.want(wire.TypePubrec)
		if p.Code < 0x80 {
			d.ack(wire.TypePubrel, m.id)
			d.want(wire.TypePubcomp)
		}
		return p.Code
	}
	return 0
}

func (d *device) send(topic, payload string, qos byte) {
	d.t.Helper()
	d.publish(message{topic: topic, payload: payload, qos: qos})
}

// receive reads the next PUBLISH, which must have this topic and payload, and acknowledges it.
func (d *device) receive(topic, payload string) *wire.Packet {
	d.t.Helper()
	p := d.want(wire.TypePublish)
	if p.Topic != topic || p.Payload != payload {
		d.t.Fatalf("%s: got %s, want %q on %q", d.id, p, payload, topic)
	}
	switch p.QoS {
	case 1:
		d.ack(wire.TypePuback, p.ID)
	case 2:
		d.ack(wire.TypePubrec, p.ID)
		d.want(wire.TypePubrel)
		d.ack(wire.TypePubcomp, p.ID)
	}
	return p
}

// ping shows that the connection is alive, that the broker has read everything before, and that nothing else is on its
// way.
func (d *device) ping() {
	d.t.Helper()
	d.write(wire.Frame(wire.TypePingreq, 0))
	d.want(wire.TypePingresp)
}

// bye disconnects and waits until the broker has closed.
func (d *device) bye() {
	d.t.Helper()
	d.write(wire.Frame(wire.TypeDisconnect, 0))
	d.closed()
	d.nc.Close()
}

// drop ends the connection without DISCONNECT and waits until the broker has closed.
func (d *device) drop() {
	d.t.Helper()
	if half, ok := d.nc.(*net.TCPConn); ok {
		half.CloseWrite()
	}
	d.nc.SetReadDeadline(time.Now().Add(patience))
	n, err := io.Copy(io.Discard, d.r)
	d.in += n
	if errors.Is(err, os.ErrDeadlineExceeded) {
		d.t.Fatalf("%s: the broker does not close", d.id)
	}
	d.nc.Close()
}

// leave disconnects whatever may be on its way to the client.
func (d *device) leave() {
	d.t.Helper()
	d.write(wire.Frame(wire.TypeDisconnect, 0))
	d.drop()
}

// Package bridgetest has a scripted remote broker for the tests of bridges.
package bridgetest

import (
	"bytes"
	"net"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// Settings returns the settings of a bridge "far" that reconnects quickly, and uses MQTT 3.1.1 unless keys say otherwise. keys
// are given without "bridge.far.".
func Settings(address string, keys ...string) (settings []string) {
	for _, k := range append([]string{"address=" + address, "proto_ver=mqttv4", "reconnect_interval=50ms", "keepalive=0", "retry_interval=0"}, keys...) {
		settings = append(settings, "bridge.far."+k)
	}
	return settings
}

// Message returns a PUBLISH packet.
func Message(topic, payload string, qos packet.QoS, id uint16) *packet.Publish {
	return &packet.Publish{Topic: []byte(topic), Payload: []byte(payload), QoS: qos, PacketID: id}
}

// Remote is a remote broker that does what the test says.
type Remote struct {
	*testclient.Conn
	t       testing.TB
	socket  *net.TCPListener
	Address string
	Flagged bool // the latest CONNECT had the bridge flag
}

// unflagging removes the bridge flag, which the codec does not know, from the CONNECT that its first read returns.
type unflagging struct {
	net.Conn
	flagged *bool // nil after the first read
}

func (c *unflagging) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if _, level, found := bytes.Cut(p[:n], []byte("MQTT")); c.flagged != nil && found && len(level) > 0 {
		*c.flagged, level[0] = level[0]&0x80 != 0, level[0]&^0x80
	}
	c.flagged = nil
	return n, err
}

// NewRemote listens on loopback until the test ends.
func NewRemote(t testing.TB) *Remote {
	t.Helper()
	socket, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	testkit.Must(t, err)
	t.Cleanup(func() { socket.Close() })
	return &Remote{t: t, socket: socket, Address: socket.Addr().String()}
}

// Over returns a Remote that uses an open connection, and cannot accept another.
func Over(t testing.TB, c *testclient.Conn) *Remote { return &Remote{Conn: c, t: t} }

// Accept answers the next CONNECT.
func (r *Remote) Accept(v packet.Version, ack packet.Connack) *packet.Connect {
	r.t.Helper()
	hello := r.Greet(v)
	r.MustSend(&ack)
	return hello
}

// Greet returns the next CONNECT without answering it.
func (r *Remote) Greet(v packet.Version) *packet.Connect {
	r.t.Helper()
	testkit.Must(r.t, r.socket.SetDeadline(time.Now().Add(testkit.Timeout)))
	for {
		c, err := r.socket.Accept()
		testkit.Must(r.t, err)
		r.t.Cleanup(func() { c.Close() })
		r.Conn = testclient.New(&unflagging{c, &r.Flagged}, v)
		if hello, err := r.Next(testkit.Timeout); err == nil { // else the bridge has given that one up
			return hello.(*packet.Connect)
		}
	}
}

// MustSend sends packets to the bridge.
func (r *Remote) MustSend(list ...packet.Packet) {
	r.t.Helper()
	testkit.Must(r.t, r.Send(list...))
}

// Grant answers the next packet, which must be a SUBSCRIBE with one filter.
func (r *Remote) Grant(code packet.ReasonCode) {
	r.t.Helper()
	r.MustSend(&packet.Suback{PacketID: Next[*packet.Subscribe](r).PacketID, Codes: []packet.ReasonCode{code}})
}

// Ack sends an acknowledgment.
func (r *Remote) Ack(kind packet.Type, id uint16) {
	r.t.Helper()
	r.MustSend(&packet.Ack{Kind: kind, PacketID: id})
}

// WantAck fails the test unless the next packet is this acknowledgment.
func (r *Remote) WantAck(kind packet.Type, id uint16) {
	r.t.Helper()
	if a := Next[*packet.Ack](r); a.Kind != kind || a.PacketID != id {
		r.t.Fatalf("got %+v, want %v of %d", a, kind, id)
	}
}

// Want returns the next packet, which must be a PUBLISH with this payload.
func (r *Remote) Want(payload string) *packet.Publish {
	r.t.Helper()
	m := Next[*packet.Publish](r)
	if string(m.Payload) != payload {
		r.t.Fatalf("got %.100q, want %q", m.Payload, payload)
	}
	return m
}

// Next returns the next packet, which must be of type T.
func Next[T packet.Packet](r *Remote) T {
	r.t.Helper()
	got, err := r.Next(testkit.Timeout)
	wanted, ok := got.(T)
	if !ok {
		r.t.Fatalf("got %T %+v, %v; want %T", got, got, err, wanted)
	}
	return wanted
}

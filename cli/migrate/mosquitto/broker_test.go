//go:build integration

package mosquitto

import (
	"cmp"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// broker is a real mosquitto: the installed one, or that of $MOSQUITTO.
type broker struct {
	t                *testing.T
	network, address string
	version          packet.Version
	stop             func()
}

// start runs mosquitto in dir, with conf as its mosquitto.conf.
func start(t *testing.T, dir, conf string) *broker {
	t.Helper()
	program := testkit.Program(t, cmp.Or(os.Getenv("MOSQUITTO"), "mosquitto"))
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "mosquitto.conf"), []byte("user root\nlistener 0 s\n"+conf), 0o600))
	cmd := exec.Command(program, "-c", "mosquitto.conf")
	cmd.Dir = dir
	p := testkit.Serve(t, cmd, testkit.Listening("unix", filepath.Join(dir, "s")))
	stop := sync.OnceFunc(func() {
		if err := p.Stop(); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(stop)
	return &broker{t, "unix", filepath.Join(dir, "s"), packet.V5, stop}
}

// client acknowledges nothing by itself.
type client struct {
	*broker
	conn *testclient.Conn
	id   uint16
	got  []*packet.Publish
}

// connect opens a session that lasts. The password is "secret".
func (b *broker) connect(id, user string) *client {
	b.t.Helper()
	conn, err := net.Dial(b.network, b.address)
	testkit.Must(b.t, err)
	b.t.Cleanup(func() { conn.Close() })
	c := &client{broker: b, conn: testclient.New(conn, b.version)}
	ack := c.ask(&packet.Connect{Version: b.version, ClientID: id, KeepAlive: 600, SessionExpiry: packet.SessionNeverExpires,
		HasUsername: user != "", Username: user, HasPassword: user != "", Password: []byte("secret")}).(*packet.Connack)
	if ack.Code != packet.Success {
		b.t.Fatalf("%s is refused: %v", user, ack.Code)
	}
	return c
}

// ask gives the answer to p, and keeps the messages that come before it.
func (c *client) ask(p packet.Packet) packet.Packet {
	c.t.Helper()
	testkit.Must(c.t, c.conn.Send(p))
	for {
		p, err := c.conn.Next(testkit.Timeout)
		testkit.Must(c.t, err)
		m, ok := p.(*packet.Publish)
		if !ok {
			return p
		}
		c.got = append(c.got, m)
	}
}

func (c *client) subscribe(id uint32, s packet.Subscription) bool {
	return c.ask(&packet.Subscribe{PacketID: 1, SubscriptionID: id, Filters: []packet.Subscription{s}}).(*packet.Suback).Codes[0] <= 2
}

// publish goes as far as PUBACK or PUBREC, and reports whether the message was allowed.
func (c *client) publish(name, payload string, p packet.Publish) bool {
	c.id++
	p.Topic, p.Payload, p.PacketID = []byte(name), []byte(payload), c.id
	return c.ask(&p).(*packet.Ack).Code != packet.NotAuthorized
}

// received gives the messages that were due. mosquitto may answer the first ping ahead of them.
func (c *client) received() []*packet.Publish {
	c.ask(&packet.Pingreq{})
	c.ask(&packet.Pingreq{})
	return c.got
}

func (c *client) leave() {
	testkit.Must(c.t, c.conn.Send(&packet.Disconnect{}))
	_, err := io.Copy(io.Discard, c.conn)
	testkit.Must(c.t, err)
}

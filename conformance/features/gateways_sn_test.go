//go:build integration

package features

import (
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
	v3 "github.com/lacewing-mqtt/lacewing/gen/v3"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

func snStart(t *testing.T) *nodetest.Broker {
	t.Helper()
	b := nodetest.Prepare(t, "mqtt.sn.port=127.0.0.1:0", "mqtt.sn.retry_interval=1h")
	testkit.Must(t, b.Start())
	testkit.Must(t, b.Node.Plugins().Load(t.Context(), "sn"))
	return b
}

// snDevice speaks MQTT-SN over UDP. Its messages are written without their length.
type snDevice struct {
	net.Conn
	t *testing.T
}

// snConnect connects from a new port, with a session that lasts.
func snConnect(t *testing.T, b *nodetest.Broker, id string) snDevice {
	t.Helper()
	c, err := net.Dial("udp", b.Addr("mqtt:sn"))
	testkit.Must(t, err)
	t.Cleanup(func() { c.Close() })
	d := snDevice{c, t}
	d.send("\x04\x00\x01\x0e\x10" + id)
	d.want("CONNACK", "\x05\x00")
	return d
}

func (d snDevice) send(m string) {
	d.t.Helper()
	_, err := d.Write(append([]byte{byte(1 + len(m))}, m...))
	testkit.Must(d.t, err)
}

// want reads the next message, and gives the message id that stands for ?? in m.
func (d snDevice) want(what, m string) (id string) {
	d.t.Helper()
	testkit.Must(d.t, d.SetReadDeadline(time.Now().Add(testkit.Timeout)))
	buf := make([]byte, 256)
	n, err := d.Read(buf)
	if at := strings.Index(m, "??"); at >= 0 {
		id = string(buf[1+at:][:2])
	}
	if err != nil || string(buf[1:n]) != strings.Replace(m, "??", id, 1) {
		d.t.Fatalf("got %q, %v; want %s %q", buf[:n], err, what, m)
	}
	return id
}

func TestSNIsListedAndKicked(t *testing.T) {
	b := snStart(t)
	c, d := nodetest.Connect(t, b.Address(), "mqtt", "up"), snConnect(t, b, "sensor")
	d.send("\x0c\x22up\x00\x01hello")
	d.want("PUBACK", "\x0dup\x00\x01\x00")
	c.Want("up", 1, "hello")

	clients, err := apiclient.Fetch[lacewing.Clients](b.API.Lacewing.SearchClients(t.Context(), &lacewing.SearchClientsParams{}))
	testkit.Must(t, err)
	if !slices.ContainsFunc(clients.Value.Items, func(c lacewing.Client) bool {
		return c.ClientId == "sensor" && c.Protocol != nil && *c.Protocol == "MQTT-SN"
	}) {
		t.Errorf("got %+v, want sensor with MQTT-SN", clients.Value)
	}
	listeners, err := apiclient.Fetch[[]v3.NodeListeners](b.API.V3.ListListeners(t.Context()))
	testkit.Must(t, err)
	if !slices.ContainsFunc(listeners.Value[0].Listeners, func(l v3.ListenerRow) bool { return l.Protocol == "mqtt:sn" && l.CurrentConns == 1 }) {
		t.Errorf("got %+v, want mqtt:sn with one connection", listeners.Value)
	}

	testkit.Must(t, apiclient.Do(b.API.V3.KickoutConnection(t.Context(), "sensor")))
	d.want("DISCONNECT", "\x18")
}

func TestSNSessionOutlivesRestart(t *testing.T) {
	b := snStart(t)
	d := snConnect(t, b, "sensor")
	d.send("\x12\x40\x00\x01down/#")
	d.want("SUBACK", "\x13\x40\x00\x00\x00\x01\x00")
	d.send("\x18")
	d.want("DISCONNECT", "\x18")
	nodetest.Connect(t, b.Address(), "mqtt").Say("down/1", 2, "before")
	present := snConnect(t, b, "present")

	b.Restart()
	present.want("DISCONNECT", "\x18")
	nodetest.Connect(t, b.Address(), "mqtt").Say("down/1", 2, "after")
	d = snConnect(t, b, "sensor")
	d.send("\x0b\x00\x03" + d.want("REGISTER", "\x0a\x00\x03??down/1") + "\x00")
	for _, payload := range []string{"before", "after"} {
		id := d.want("PUBLISH", "\x0c\x40\x00\x03??"+payload)
		d.send("\x0f" + id)
		d.want("PUBREL", "\x10"+id)
		d.send("\x0e" + id)
	}
}

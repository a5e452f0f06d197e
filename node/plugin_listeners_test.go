package node_test

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

var (
	lineKeys = config.Socket{Plugin: "stomp", Key: "stomp.listener", Protocol: "stomp", Title: "STOMP", Address: "off", Most: 512}
	gramKeys = config.Socket{Plugin: "sn", Key: "mqtt.sn.port", Under: "mqtt.sn", Protocol: "mqtt:sn", Title: "MQTT-SN", Packets: true}
)

// lineGateway has a client for each connection: its first line is the client id, each further one is published to "lines/" and
// that id. What is published to "to/" and the id comes back as a line.
type lineGateway struct{}

func (lineGateway) Start(_ context.Context, env plugins.Env) error {
	_, err := env.Sockets.Listen(env.Config, lineKeys, func(c *plugins.Conn) {
		in := bufio.NewScanner(c)
		if !in.Scan() {
			return
		}
		id := in.Text()
		if c.Send(&packet.Connect{CleanStart: true, ClientID: id}) != nil {
			return
		}
		go func() {
			for p := c.Next(); p != nil; p = c.Next() {
				switch p := p.(type) {
				case *packet.Connack:
					_ = c.Send(&packet.Subscribe{PacketID: 1, Filters: []packet.Subscription{{Filter: "to/" + id}}})
				case *packet.Suback:
					fmt.Fprintln(c, "hello", id)
				case *packet.Publish:
					fmt.Fprintf(c, "%s\n", p.Payload)
				case *packet.Disconnect:
					fmt.Fprintln(c, "bye", p.Code)
				}
			}
			c.Close()
		}()
		for in.Scan() {
			if c.Send(&packet.Publish{Topic: []byte("lines/" + id), Payload: in.Bytes()}) != nil {
				return
			}
		}
	})
	return err
}

func (lineGateway) Stop(context.Context) error { return nil }

// gramGateway has a client for each address: a datagram is published to "grams/" and its text, which is the client id of the
// first, and is answered with that text.
type gramGateway struct {
	socket plugins.PacketSocket
	hold   chan struct{} // reads when it is closed; nil: at once
}

func (g *gramGateway) Start(_ context.Context, env plugins.Env) (err error) {
	if g.socket, err = env.Sockets.ListenPacket(env.Config, gramKeys); err != nil {
		return err
	}
	go func() {
		if g.hold != nil {
			<-g.hold
		}
		clients := map[netip.AddrPort]*plugins.Client{}
		buf := make([]byte, 1500)
		for {
			n, from, err := g.socket.ReadFromUDPAddrPort(buf)
			if err != nil {
				return
			}
			text := string(buf[:n])
			if clients[from] == nil {
				c, err := g.socket.Dial(engine.ConnInfo{Peer: from}, nil)
				if err != nil {
					continue
				}
				clients[from] = c
				_ = c.Send(&packet.Connect{CleanStart: true, ClientID: text})
			}
			_ = clients[from].Send(&packet.Publish{Topic: []byte("grams/" + text)})
			_, _ = g.socket.WriteToUDPAddrPort(buf[:n], from)
		}
	}()
	return nil
}

func (g *gramGateway) Stop(context.Context) error { return nil }

// startGateways runs a node with both gateways, loaded or not.
func startGateways(t *testing.T, load bool, settings map[string]string) (*node.Node, *lines) {
	t.Helper()
	all := testkit.NodeSettings(map[string]string{
		"node.data_dir": filepath.Join(t.TempDir(), "data"), "cluster.listen": "off",
		"management.listener.http": "off", "stomp.listener": "127.0.0.1:0", "mqtt.sn.port": "127.0.0.1:0",
	})
	maps.Copy(all, settings)
	log := &lines{}
	n, err := run(t, node.Options{Settings: all, Logger: slog.New(slog.NewTextHandler(log, nil)), Plugins: gateways(load)})
	if err != nil {
		t.Fatal(err)
	}
	return n, log
}

func gateways(load bool) []plugins.Descriptor {
	return []plugins.Descriptor{
		{Name: "stomp", Default: load, NoAccessControl: true, Keys: lineKeys.Keys(), New: func() plugins.Plugin { return lineGateway{} }},
		{Name: "sn", Default: load, NoAccessControl: true, Keys: gramKeys.Keys(), New: func() plugins.Plugin { return new(gramGateway) }},
	}
}

// linePeer is one connection to a lineGateway.
type linePeer struct {
	*testing.T
	net.Conn
	in *bufio.Reader
}

func dialLines(t *testing.T, n *node.Node, c net.Conn, err error) *linePeer {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	if err := c.SetDeadline(time.Now().Add(testkit.Timeout)); err != nil {
		t.Fatal(err)
	}
	return &linePeer{t, c, bufio.NewReader(c)}
}

func (p *linePeer) say(line string) {
	p.Helper()
	if _, err := fmt.Fprintln(p, line); err != nil {
		p.Fatal(err)
	}
}

func (p *linePeer) want(line string) {
	p.Helper()
	if got, err := p.in.ReadString('\n'); err != nil || got != line+"\n" {
		p.Fatalf("got %q, %v, want %q", got, err, line)
	}
}

// TestPluginStream: a plugin's connections are those of a listener like any other, with clients like any others.
func TestPluginStream(t *testing.T) {
	t.Parallel()
	n, log := startGateways(t, true, map[string]string{"stomp.listener.max_connections": "1", "stomp.listener.proxy_protocol": "on", "mqtt.allow_anonymous": "true"})
	mqtt := connect(t, n, "mqtt")
	mqtt.subscribe(t, "lines/#", 0)
	open := func() *linePeer {
		c, err := net.Dial("tcp", n.Addr("stomp"))
		p := dialLines(t, n, c, err)
		p.say("PROXY TCP4 203.0.113.7 127.0.0.1 4321 61613\r")
		return p
	}
	p := open()
	p.say("printer")
	p.want("hello printer")
	p.say("one")
	mqtt.want(t, "lines/printer", "one")
	big := strings.Repeat("x", 1<<20) // more than any buffer on the way
	if _, err := n.Engine().Publish(&engine.Message{Topic: "to/printer", Payload: []byte(big)}); err != nil {
		t.Fatal(err)
	}
	p.want(big)
	if c, ok := n.Engine().Client("printer"); !ok || c.ProtoName != "STOMP" || c.Peer.String() != "203.0.113.7:4321" {
		t.Errorf("in the list of clients: %v %s %s", ok, c.ProtoName, c.Peer)
	}

	second := open()
	if rest, err := io.ReadAll(second.in); len(rest) > 0 {
		t.Errorf("a connection too many: got %q, %v", rest, err)
	}
	if got := log.String(); strings.Count(got, "key=stomp.listener.max_connections") != 1 {
		t.Errorf("want one line that names the key:\n%s", got)
	}
	rows, err := n.Services().Nodes.Listeners(t.Context(), n.Name())
	i := slices.IndexFunc(rows, func(l admin.Listener) bool { return l.Protocol == "stomp" })
	if err != nil || i < 0 || rows[i].Connections != 1 || rows[i].MaxConnections != 1 || rows[i].Address != n.Addr("stomp") || rows[i].Shutdowns[engine.ReasonListenerFull] != 1 {
		t.Errorf("in the lists of listeners: %v, %v", rows, err)
	}
	if want := `lacewing_listener_refused_total{listener="stomp",reason="max_connections"} 1`; !strings.Contains(metrics(t, n), want) {
		t.Errorf("/metrics has no line %s", want)
	}

	addr := n.Addr("stomp")
	if status, text := control(t, n, "/listeners/"+url.PathEscape("stomp "+addr)+"/stop"); status != http.StatusConflict || !strings.Contains(text, "it belongs to a plugin") {
		t.Errorf("its listener alone is stopped: got %d %s", status, text)
	}
	if err := n.Plugins().Unload(t.Context(), "emqx_stomp"); err != nil {
		t.Fatal(err)
	}
	if rest, err := io.ReadAll(p.in); err != nil || len(rest) > 0 {
		t.Errorf("after the plugin has stopped: got %q, %v, want the end", rest, err)
	}
	if c, err := net.Dial("tcp", addr); err == nil {
		c.Close()
		t.Error("the address is open still")
	}
	if _, ok := n.Engine().Client("printer"); ok || n.Addr("stomp") != "" {
		t.Error("listener or client are in the lists still")
	}
}

// control posts to the node's own API.
func control(t *testing.T, n *node.Node, path string) (status int, text string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+n.Addr("http dashboard")+node.ControlPath+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	req.SetBasicAuth("admin", "public")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(body)
}

// TestPluginTLS: a plugin's certificate is read again as those of others are.
func TestPluginTLS(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	renew := func() { // by another node, which makes certificates of its own
		data := filepath.Join(t.TempDir(), "data")
		other, _ := startLogged(t, map[string]string{"node.data_dir": data, "listener.ssl.external": "127.0.0.1:0"})
		stop(t, other)
		for _, name := range []string{"cert.pem", "key.pem"} {
			text, err := os.ReadFile(filepath.Join(data, "certs", name))
			if err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(filepath.Join(dir, name), text, 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	renew()
	n, _ := startGateways(t, true, map[string]string{
		"stomp.listener.ssl": "on", "stomp.listener.certfile": filepath.Join(dir, "cert.pem"), "stomp.listener.keyfile": filepath.Join(dir, "key.pem"),
	})
	shake := func() (*linePeer, string) {
		c, err := tls.Dial("tcp", n.Addr("stomp"), &tls.Config{InsecureSkipVerify: true}) // the certificate signs itself
		if err != nil {
			t.Fatal(err)
		}
		return dialLines(t, n, c, nil), c.ConnectionState().PeerCertificates[0].SerialNumber.String()
	}
	p, first := shake()
	p.say("printer")
	p.want("hello printer")
	renew()
	if _, err := n.Reload(t.Context(), "certificates"); err != nil {
		t.Fatal(err)
	}
	if _, second := shake(); second == first {
		t.Error("the new certificate is not in use")
	}
	if c, ok := n.Engine().Client("printer"); !ok {
		t.Errorf("who was connected is not any more: %v", c)
	}
	stop(t, n) // the plugin has the last word
	p.want("bye server shutting down")
}

// TestPluginDatagrams: devices behind one port are clients like any others, and what is not heard is counted.
func TestPluginDatagrams(t *testing.T) {
	t.Parallel()
	n, log := startGateways(t, true, map[string]string{
		"mqtt.sn.max_connections": "1", "stomp.listener.zone": "quick", "zone.quick.idle_timeout": "50ms",
	})
	c, err := net.Dial("tcp", n.Addr("stomp"))
	if rest, err := io.ReadAll(dialLines(t, n, c, err).in); err != nil || len(rest) > 0 {
		t.Errorf("a connection that says nothing: got %q, %v, want the end", rest, err)
	}
	mqtt := connect(t, n, "mqtt")
	mqtt.subscribe(t, "grams/#", 0)
	device := func() net.Conn {
		c, err := net.Dial("udp", n.Addr("mqtt:sn"))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		return c
	}
	first := device()
	buf := make([]byte, 100)
	first.Write([]byte("sensor"))
	first.SetReadDeadline(time.Now().Add(testkit.Timeout))
	if k, err := first.Read(buf); err != nil || string(buf[:k]) != "sensor" {
		t.Fatalf("got %q, %v", buf[:k], err)
	}
	mqtt.want(t, "grams/sensor", "")
	if c, ok := n.Engine().Client("sensor"); !ok || c.ProtoName != "MQTT-SN" {
		t.Errorf("in the list of clients: %v %s", ok, c.ProtoName)
	}
	device().Write([]byte("another"))
	first.Write([]byte("sensor")) // behind it: the answer says that both were read
	if k, err := first.Read(buf); err != nil || string(buf[:k]) != "sensor" {
		t.Fatalf("got %q, %v", buf[:k], err)
	}
	if got := log.String(); strings.Count(got, "key=mqtt.sn.max_connections") != 1 {
		t.Errorf("want one line that names the key:\n%s", got)
	}
	if err := n.Plugins().Unload(t.Context(), "sn"); err != nil {
		t.Fatal(err)
	}
	if _, ok := n.Engine().Client("sensor"); ok || n.Addr("mqtt:sn") != "" {
		t.Error("listener or client are in the lists still")
	}
}

// TestPluginFlood: datagrams that the plugin does not read in time, or whose senders are kept out, cost nothing but a number.
func TestPluginFlood(t *testing.T) {
	hold := make(chan struct{})
	g := gateways(true)
	g[1].New = func() plugins.Plugin { return &gramGateway{hold: hold} }
	settings := testkit.NodeSettings(map[string]string{
		"node.data_dir": filepath.Join(t.TempDir(), "data"), "cluster.listen": "off", "listener.tcp.external": "off",
		"management.listener.http": "off",
		"mqtt.sn.port":             "127.0.0.1:0", "mqtt.sn.recbuf": "4KB", "mqtt.sn.access.1": "deny 127.0.0.1",
	})
	n, err := run(t, node.Options{Settings: settings, Plugins: g})
	if err != nil {
		t.Fatal(err)
	}
	c, err := net.Dial("udp", n.Addr("mqtt:sn"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for range 1000 {
		if _, err := c.Write(make([]byte, 100)); err != nil {
			t.Fatal(err)
		}
	}
	dropped := func(reason string) (k int) {
		_, rest, _ := strings.Cut(metrics(t, n), `lacewing_listener_dropped_total{listener="mqtt:sn",reason="`+reason+`"} `)
		fmt.Sscan(rest, &k)
		return k
	}
	full := dropped("buffer")
	if full < 500 && runtime.GOOS == "linux" {
		t.Errorf("%d of 1000 datagrams are counted as dropped", full)
	}
	close(hold)
	until := time.Now().Add(testkit.Timeout)
	for dropped("access") == 0 {
		if time.Now().After(until) {
			t.Fatal("no datagram of a forbidden address is counted")
		}
	}
}

// TestPluginAddressInUse: a plugin whose address another has is not loaded, and one line says which key to change.
func TestPluginAddressInUse(t *testing.T) {
	t.Parallel()
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	packets, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer packets.Close()
	n, _ := startGateways(t, false, map[string]string{"stomp.listener": taken.Addr().String(), "mqtt.sn.port": packets.LocalAddr().String()})
	for name, want := range map[string]string{
		"stomp": "plugin stomp: start: listener stomp: stomp.listener = " + taken.Addr().String() + " is in use by another program",
		"sn":    "plugin sn: start: listener mqtt:sn: mqtt.sn.port = " + packets.LocalAddr().String() + " is in use by another program",
	} {
		if err := n.Plugins().Load(t.Context(), name); err == nil || err.Error() != want {
			t.Errorf("got %v, want %s", err, want)
		}
	}
	if err := n.Services().Settings.SetPluginConfig(t.Context(), n.Name(), "stomp", map[string]string{"stomp.listener": n.Addr("mqtt:tcp external")}); err != nil {
		t.Fatal(err)
	}
	if err := n.Plugins().Load(t.Context(), "stomp"); err == nil || !strings.HasSuffix(err.Error(), "is already used by the listener mqtt:tcp external") {
		t.Errorf("got %v", err)
	}
	if err := n.Services().Settings.SetPluginConfig(t.Context(), n.Name(), "stomp", map[string]string{"stomp.listener": "off"}); err != nil {
		t.Fatal(err)
	}
	// A change before that is just being applied may be in effect for a moment longer.
	testkit.Eventually(t, "the plugin starts with an address that is off", func() bool { return n.Plugins().Load(t.Context(), "stomp") == nil })
	if a := n.Addr("stomp"); a != "" {
		t.Errorf("an address that is off: got %q", a)
	}
}

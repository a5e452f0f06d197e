package migrate

import (
	"encoding/binary"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/mqttclient"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

func TestTruncatedDatabaseFailsTheRun(t *testing.T) {
	t.Parallel()
	whole, err := os.ReadFile("mosquitto/testdata/2.1.db")
	testkit.Must(t, err)
	n, conf := start(t, nil), mosquittoConf(t, "listener 1883;allow_anonymous true;persistence true")
	db := filepath.Join(filepath.Dir(conf), "mosquitto.db")
	const header = 23
	cuts := []int{0, header - 1, len(whole) - 1}
	for at := header; at < len(whole); at += 8 + int(binary.BigEndian.Uint32(whole[at+4:])) {
		cuts = append(cuts, at) // between two chunks
	}
	for _, size := range cuts {
		testkit.WriteFile(t, db, whole[:size])
		if out, err := command("plan", conf); size != header+8+16 && !strings.Contains(out, " missing ") { // that one is a valid empty database
			t.Errorf("%d of %d bytes: %v\n%s", size, len(whole), err, out)
		}
	}
	out, err := command("run", conf, "-d", dirOf(n))
	if err == nil || strings.Contains(out, "Nothing is missing") {
		t.Errorf("got %v\n%s", err, out)
	}
	testkit.WriteFile(t, db, whole)
	out, err = command("run", conf, "-d", dirOf(n))
	says(t, fmt.Sprint(err, out), "<nil>", "Nothing is missing.")
}

func TestRetainedMessagesSurviveTheRestart(t *testing.T) {
	t.Parallel()
	conf := testkit.WriteFile(t, filepath.Join(t.TempDir(), "emqx.conf"), []byte("retainer.storage_type = ram"))
	inv, err := new(options).makePlan(t.Context(), []string{conf})
	testkit.Must(t, err)
	inv.Retained = []*engine.Message{message("r", "v")}
	n := start(t, nil)
	mustImport(t, at(n), inv)
	if restart(t, n).Engine().RetainedOf("r") == nil {
		t.Error("the restart has deleted the message")
	}

	own := keys{"retainer.storage_type": "ram", "node.data_dir": t.TempDir()}
	for range 2 {
		n := start(t, own)
		says(t, textOf(mustImport(t, at(n), inv)), "a restart deletes its retained messages", "retained 1 1 0 0 0")
		testkit.Must(t, n.Close(t.Context()))
	}
}

func TestExpiredSessionComesAgain(t *testing.T) {
	t.Parallel()
	n, s := start(t, nil), session("d")
	s.Ends = time.Now().Add(time.Second)
	testkit.Eventually(t, "the session is imported before it expires", func() bool {
		s.Ends = time.Now().Add(time.Second)
		return mustImport(t, at(n), &inventory.Inventory{Sessions: []inventory.Session{s}}).of(inventory.Sessions).Here == 1
	})
	testkit.Eventually(t, "the session expires", func() bool { _, exists := n.Engine().Session("d"); return !exists })
	says(t, textOf(mustImport(t, at(n), &inventory.Inventory{Sessions: []inventory.Session{session("d")}})), "sessions 1 1 0 0 0", "subscriptions 1 1 0 0 0")
}

func TestRetainedMessageGetsItsProperties(t *testing.T) {
	t.Parallel()
	n, m := start(t, nil), message("r", "v")
	testkit.Must(t, n.Engine().Retain(message("r", "v"))) // as a bridge with MQTT 3.1.1 does
	m.Properties, m.HasExpiry, m.Expiry = packet.Properties(nil).AddContentType("text"), true, 3600
	mustImport(t, at(n), &inventory.Inventory{Retained: []*engine.Message{m}})
	if got := n.Engine().RetainedOf("r"); !got.HasExpiry || len(got.Properties) == 0 {
		t.Errorf("got %+v", got)
	}
}

func TestLargeRetainedMessageAtQoS0(t *testing.T) {
	t.Parallel()
	n, payload := start(t, nil), strings.Repeat("x", 1_500_000)
	mustImport(t, at(n), &inventory.Inventory{
		Settings: keys{"mqtt.max_packet_size": "256MB", "retainer.max_payload_size": "0"}, Retained: []*engine.Message{message("r", payload)},
	})
	c, err := device(t, n, "c", "", "")
	testkit.Must(t, err)
	testkit.Must(t, c.Subscribe("r", 0))
	if m, err := c.Message(); err != nil || m.Payload != payload {
		t.Errorf("got %d bytes, %v", len(m.Payload), err)
	}
}

func TestRunningBrokerHasTheCurrentRetainedMessage(t *testing.T) {
	file := &inventory.Inventory{Retained: []*engine.Message{message("r", "old")}}
	live := &inventory.Inventory{Retained: []*engine.Message{message("r", "new")}, Live: true}
	for _, sources := range [][]*inventory.Inventory{{file, live}, {live, file}} {
		got := merge(sources)
		says(t, fmt.Sprintf("%d %s %v", len(got.Retained), got.Retained[0].Payload, got.Rows), "1 new", "out of date in the files")
	}
}

func TestCountedButUnreadItemsFailTheRun(t *testing.T) {
	t.Parallel()
	source := func(retained int) *inventory.Inventory {
		return planOf([]*inventory.Inventory{{Rows: []inventory.Row{
			{Kind: inventory.Retained, Count: retained, Result: inventory.Left, Elsewhere: true},
			{Kind: inventory.Queued, Count: 4, Result: inventory.Left, Elsewhere: true, Missing: true},
		}}})
	}
	n := start(t, nil)
	r, err := tryImport(t, at(n), source(3000))
	says(t, fmt.Sprint(err, textOf(r)), "import is incomplete", "retained 3000 0 0 0 3000", "queued 4 0 0 0 4")
	n = start(t, keys{"adopt.from": "mqtt://" + n.Addr(external)})
	says(t, textOf(mustImport(t, at(n), source(3))), "queued 4 0 0 4 0")

	inv := source(0)
	inv.FragileSessions = true
	_, err = tryImport(t, at(n), inv)
	says(t, fmt.Sprint(err), "nothing was changed", "set adopt.api")
}

func TestLossesOnTheLink(t *testing.T) {
	t.Parallel()
	old := start(t, keys{"zone.external.max_mqueue_len": "10"})
	n := start(t, keys{
		"bridge.old.address": old.Addr(external), "bridge.old.client_id": "link",
		"bridge.old.subscription.1.topic": "+/#", "bridge.old.subscription.1.qos": "1",
	})
	if _, runs := n.Plugins().Running("bridge_mqtt"); !runs {
		testkit.Must(t, n.Plugins().Load(t.Context(), "bridge_mqtt"))
	}
	testkit.Eventually(t, "the bridge runs", func() bool {
		return slices.ContainsFunc(n.Plugins().Connectors(), func(c plugins.Connector) bool { return c.State == plugins.StateRunning })
	})
	testkit.Must(t, n.Plugins().Unload(t.Context(), "bridge_mqtt"))
	testkit.Eventually(t, "the bridge disconnects", func() bool { _, connected := old.Engine().Clients(0, 0); return connected == 0 })
	c, err := device(t, old, "publisher", "", "")
	testkit.Must(t, err)
	for range 25 {
		testkit.Must(t, c.Publish("t", 1, false, "m"))
	}
	for _, verb := range []string{"status", "run"} {
		out, _ := command(verb, "http://admin:public@"+old.Addr("http dashboard"), "-d", dirOf(n))
		says(t, out, "bridge old, at the old broker: 10 queued, limit 10, 15 dropped", "WARNING")
	}
}

func TestLinksOfACluster(t *testing.T) {
	node := api.ImportNode{Links: []api.ImportLink{{Name: "old", ClientId: "link", Queued: 1, Dropped: 2}}}
	var p page
	p.links(linksOf(api.ImportStatus{Nodes: []api.ImportNode{node, node}}, map[string]inventory.Queue{"link": {Length: 1020, Limit: 1000}}))
	says(t, p.String(), "on this side: 2 queued, 4 dropped", "1020 queued, limit 1000, drops not reported", "WARNING")
}

// replayer is a broker that answers each subscription with a $SYS message, a stored message and a new live message. Only
// the first has the retain flag.
func replayer(t *testing.T) *url.URL {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	t.Cleanup(func() { l.Close() })
	var count atomic.Int32
	serve := func(conn net.Conn) {
		defer conn.Close()
		c := mqttclient.New(conn, mqttclient.Options{Version: packet.V5, Timeout: testkit.Timeout, MaxSize: 1 << 10})
		for p, err := c.ReadPacket(); err == nil; p, err = c.ReadPacket() {
			switch p.(type) {
			case *packet.Connect:
				c.Send(&packet.Connack{})
			case *packet.Pingreq:
				c.Send(&packet.Pingresp{})
			case *packet.Subscribe:
				c.Send(&packet.Suback{PacketID: 1, Codes: []packet.ReasonCode{0}},
					&packet.Publish{Topic: []byte("$SYS/brokers"), Payload: []byte("a"), Retain: true},
					&packet.Publish{Topic: []byte("stored"), Payload: []byte("v")},
					&packet.Publish{Topic: []byte("live"), Payload: fmt.Append(nil, count.Add(1))})
			}
		}
	}
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			go serve(conn)
		}
	}()
	return &url.URL{Scheme: "mqtt", Host: l.Addr().String()}
}

func TestStoredMessagesWithoutTheRetainFlag(t *testing.T) {
	t.Parallel()
	inv, err := retainedOf(t.Context(), replayer(t), 1, true)
	testkit.Must(t, err)
	if len(inv.Retained) != 1 || inv.Retained[0].Topic != "stored" {
		t.Errorf("got %v", inv.Retained)
	}
}

func TestSysTopicsAreNotImported(t *testing.T) {
	t.Parallel()
	inv, err := retainedOf(t.Context(), replayer(t), 0, false)
	testkit.Must(t, err)
	says(t, fmt.Sprint(len(inv.Retained), " ", inv.Rows), "0 [", "EMQ X 3.2.3 to 3.2.8")
}

// queueAt leaves a persistent session at a node, with one queued message for a filter.
func queueAt(t *testing.T, n *node.Node, id, topic string) {
	t.Helper()
	_, err := n.Engine().ImportSession(t.Context(), inventory.Session{
		ClientID: id, Subscriptions: []engine.Subscription{{Filter: topic, QoS: 1}}, Queue: []*engine.Message{message(topic, "queued")},
	})
	testkit.Must(t, err)
}

func TestAdoptWithAMountpoint(t *testing.T) {
	t.Parallel()
	for _, there := range []string{"", "user/%u/"} { // the mountpoint of the listener that adopt.from names
		old := start(t, keys{"listener.tcp.external.mountpoint": there})
		n := start(t, keys{"listener.tcp.external.mountpoint": "user/%u/", "adopt.from": old.Addr(external)})
		queueAt(t, old, "d", "user/u1/cmd/a")
		mustImport(t, at(n), &inventory.Inventory{Sessions: []inventory.Session{{
			ClientID: "d", Username: "u1", Subscriptions: []engine.Subscription{{Filter: "user/u1/cmd/#", QoS: 1}},
		}}})
		c, err := device(t, n, "d", "u1", "p")
		testkit.Must(t, err)
		if m, err := c.Message(); err != nil || m.Topic != "cmd/a" || !c.Ack.SessionPresent {
			t.Errorf("%q: got %+v, %v, session present %v", there, m, err, c.Ack.SessionPresent)
		}
	}
}

func TestAdoptAtTheNodeThatHasTheSession(t *testing.T) {
	t.Parallel()
	first, second := start(t, nil), start(t, keys{"node.name": "second@127.0.0.1"})
	own := keys{
		"adopt.from": first.Addr(external), "adopt.api": "http://admin:public@" + second.Addr("http dashboard"),
		"adopt.node.1": "first@127.0.0.1 " + first.Addr(external), "adopt.on_error": "refuse",
	}
	queueAt(t, second, "a/d", "t")
	if _, err := device(t, start(t, own), "a/d", "", ""); err == nil {
		t.Error("the device is accepted, although its node is not listed")
	}
	own["adopt.node.2"] = "second@127.0.0.1 " + second.Addr(external)
	n := start(t, own)
	c, err := device(t, n, "a/d", "", "")
	testkit.Must(t, err)
	if m, err := c.Message(); err != nil || m.Payload != "queued" {
		t.Errorf("got %+v, %v", m, err)
	}
	_, err = testclient.Dial(n.Addr(external), packet.Connect{Version: packet.V311, ClientID: "new"})
	if _, sessions := first.Engine().Sessions(0, 0); err != nil || sessions != 0 {
		t.Errorf("a device without an old session: %v; the wrong node has %d sessions", err, sessions)
	}
}

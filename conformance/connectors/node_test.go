package connectors

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/ctl/ask"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/node"
)

// patience is how long anything may take on a busy machine. No test that passes waits for it.
const patience = time.Minute

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func eventually(t testing.TB, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(patience); !ok(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("%s: not within %v", what, patience)
		}
	}
}

// freeAddress finds a port below those that the system and other suites hand out.
func freeAddress(t testing.TB) string {
	t.Helper()
	for range 1000 {
		if l, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", 12000+rand.IntN(3000))); err == nil {
			defer l.Close()
			if _, given := addresses.LoadOrStore(l.Addr().String(), true); !given {
				return l.Addr().String()
			}
		}
	}
	t.Fatal("no free port")
	return ""
}

var addresses sync.Map

// broker is a node that can be stopped and started.
type broker struct {
	*node.Node
	t        testing.TB
	settings map[string]string
	api      *ask.Node
}

// prepare makes a broker of settings, key=value, and does not start it.
func prepare(t testing.TB, settings ...string) *broker {
	b := &broker{t: t, settings: map[string]string{
		"node.data_dir": t.TempDir(), "listener.tcp.external": "127.0.0.1:0", "listener.tcp.internal": "off",
		"listener.ssl.external": "off", "listener.ws.external": "off", "listener.wss.external": "off", "cluster.listen": "off",
		"management.listener.http": "127.0.0.1:0", "dashboard.listener.http": "127.0.0.1:0", "history.enabled": "false",
		"zone.external.max_mqueue_len": "0", "zone.external.max_inflight": "1000",
	}}
	b.set(settings...)
	t.Cleanup(b.stop)
	return b
}

func (b *broker) set(settings ...string) {
	for _, s := range settings {
		key, value, _ := strings.Cut(s, "=")
		b.settings[key] = value
	}
}

func start(t testing.TB, settings ...string) *broker {
	t.Helper()
	b := prepare(t, settings...)
	must(t, b.start())
	return b
}

func (b *broker) start() (err error) {
	if b.Node, err = node.Start(b.t.Context(), node.Options{Settings: b.settings, Output: b.t.Output()}); err == nil {
		b.api, err = ask.Where{DataDir: b.settings["node.data_dir"]}.Connect()
	}
	return err
}

func (b *broker) stop() {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	if b.Node != nil {
		must(b.t, b.Close(ctx))
	}
}

func (b *broker) restart(settings ...string) {
	b.t.Helper()
	b.stop()
	b.set(settings...)
	must(b.t, b.start())
}

// cluster starts a node for each list of settings, and returns when all are marked up and linked.
func cluster(t testing.TB, each ...[]string) (nodes []*broker) {
	t.Helper()
	var seeds []string
	for i, settings := range each {
		b, address := prepare(t, settings...), freeAddress(t)
		b.set(fmt.Sprintf("node.name=n%d@127.0.0.1", i+1), "node.cookie=a cookie of this test", "cluster.listen="+address)
		nodes, seeds = append(nodes, b), append(seeds, fmt.Sprintf("n%d@%s", i+1, address))
	}
	errs := make(chan error, len(nodes))
	for _, b := range nodes {
		b.set("cluster.discovery=static", "cluster.static.seeds="+strings.Join(seeds, ","), "cluster.heartbeat=2s")
		go func() { errs <- b.start() }()
	}
	for range nodes {
		must(t, <-errs)
	}
	for _, b := range nodes {
		eventually(t, "the cluster is formed", func() bool {
			up := 1
			for _, l := range b.Engine().Links() {
				if l.Up {
					up++
				}
			}
			return up == len(nodes) && len(b.Store().View().Marks().Up) == len(nodes)
		})
	}
	return nodes
}

// row is what the API says of the first connector of this node.
func (b *broker) row() api.Connector {
	b.t.Helper()
	all, err := ask.Fetch[api.Connectors](b.api.Own.ListConnectors(b.t.Context()))
	must(b.t, err)
	for _, c := range all.Value.Items {
		if c.Node == b.Name() {
			return c
		}
	}
	return api.Connector{}
}

func (b *broker) await(state api.ConnectorState) {
	b.t.Helper()
	eventually(b.t, "the state "+string(state), func() bool { return b.row().State == state })
}

func (b *broker) awaitError(words string) {
	b.t.Helper()
	eventually(b.t, "the error "+words, func() bool {
		c := b.row()
		return c.Error != nil && strings.Contains(*c.Error, words)
	})
}

func (b *broker) awaitEmpty() {
	b.t.Helper()
	eventually(b.t, "the queue is empty", func() bool { return b.row().Queue == 0 })
}

func (b *broker) awaitAlarm(prefix string) {
	b.t.Helper()
	eventually(b.t, "the alarm "+prefix, func() bool { return strings.Contains(fmt.Sprint(b.Engine().Alarms().List()), prefix) })
}

func (b *broker) act(verb api.ConnectorVerb, topic string) {
	b.t.Helper()
	c := b.row()
	must(b.t, ask.Do(b.api.Own.ActOnConnector(b.t.Context(), c.Kind, c.Name, api.ConnectorAction{Action: verb, Topic: &topic})))
}

func (b *broker) address() string { return b.Addr("mqtt:tcp external") }

// client is one of MQTT 3.1.1.
type client struct {
	*testclient.Client
	t testing.TB
}

func connect(t testing.TB, address, id string, filters ...string) client {
	t.Helper()
	c, err := testclient.Dial(address, packet.Connect{Version: packet.V311, ClientID: id, CleanStart: true})
	must(t, err)
	t.Cleanup(c.Leave)
	for _, f := range filters {
		must(t, c.Subscribe(f, 2))
	}
	return client{c, t}
}

func (c client) publish(topic string, qos packet.QoS, payloads ...string) {
	c.t.Helper()
	for _, p := range payloads {
		must(c.t, c.Publish(topic, qos, false, p))
	}
}

func (c client) retain(topic, payload string) {
	c.t.Helper()
	must(c.t, c.Publish(topic, 1, true, payload))
}

// want takes the next messages, which have to be these.
func (c client) want(topic string, qos packet.QoS, payloads ...string) {
	c.t.Helper()
	for _, p := range payloads {
		if m, err := c.Message(); err != nil || m.Topic != topic || m.Payload != p || m.QoS != qos {
			c.t.Fatalf("got %.200v, %v; want %.200q on %s with QoS %d", m, err, p, topic, qos)
		}
	}
}

// numbers are the texts from first up to end.
func numbers(first, end int) (all []string) {
	for i := first; i < end; i++ {
		all = append(all, fmt.Sprint(i))
	}
	return all
}

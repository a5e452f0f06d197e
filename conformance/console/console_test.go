//go:build integration

package console

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	paho "github.com/eclipse/paho.mqtt.golang"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/wire"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

// programs finds the browser, and Node.js, which drives it.
func programs(t *testing.T) (browser, script string) {
	t.Helper()
	if _, err := os.Stat("../../dashboard/node_modules/playwright-core"); err != nil {
		testkit.Missing(t, "playwright-core")
	}
	return testkit.Program(t, "chromium-headless-shell"), testkit.Program(t, "node")
}

func cluster(t *testing.T) []*node.Node {
	t.Helper()
	nodes, errs := make([]*node.Node, 3), make([]error, 3)
	var seeds, listen []string
	for i := range nodes {
		listen = append(listen, testkit.Address(t))
		seeds = append(seeds, fmt.Sprintf("n%d@%s", i+1, listen[i]))
	}
	var wg sync.WaitGroup
	for i := range nodes {
		settings := testkit.NodeSettings(map[string]string{
			"node.name": fmt.Sprintf("n%d@127.0.0.1", i+1), "node.data_dir": t.TempDir(), "node.cookie": "a cookie of this test",
			"cluster.listen": listen[i], "cluster.discovery": "static", "cluster.static.seeds": strings.Join(seeds, ","),
			"listener.ssl.external": "127.0.0.1:0", "mqtt.max_clientid_len": "999",
			"coap.port": "127.0.0.1:0", "coap.keepalive": "1h",
			"zone.external.max_mqueue_len": "100", // so that a queue is soon full
		})
		wg.Go(func() {
			nodes[i], errs[i] = node.Start(t.Context(), node.Options{Settings: settings, Output: t.Output()})
		})
	}
	wg.Wait()
	for i, n := range nodes {
		if errs[i] != nil {
			t.Fatal(errs[i])
		}
		t.Cleanup(func() {
			ctx, cancel := context.WithTimeout(context.Background(), testkit.Timeout)
			defer cancel()
			if err := n.Close(ctx); err != nil {
				t.Errorf("close node: %v", err)
			}
		})
	}
	for _, n := range nodes {
		testkit.Retry(t, func() error {
			all, err := n.Services().Nodes.Nodes(t.Context())
			running := 0
			for _, i := range all {
				if i.Running {
					running++
				}
			}
			// Until all nodes are marked up, a client whose session another node may have is refused.
			if err == nil && (running != len(nodes) || len(n.Store().View().Liveness().Up) != len(nodes)) {
				return fmt.Errorf("%s sees %d of %d nodes", n.Name(), running, len(nodes))
			}
			return err
		})
	}
	return nodes
}

// connect has a client come that reads nothing but what it needs for its subscriptions.
func connect(t *testing.T, n *node.Node, h load.Hello, filters ...string) *load.Conn {
	t.Helper()
	var c *load.Conn
	testkit.Retry(t, func() (err error) { // a cluster that has just formed may ask a client to retry
		if c, _, err = load.Connect(n.Addr("mqtt:tcp external"), 4, h); err != nil {
			return fmt.Errorf("%s: %w", h.ID, err)
		}
		return nil
	})
	t.Cleanup(func() { c.Close() })
	for _, f := range filters {
		if err := c.Subscribe(f, 1); err != nil {
			t.Fatalf("%s: %v", h.ID, err)
		}
	}
	return c
}

// people are the clients that browser.mjs looks for.
func people(t *testing.T, nodes []*node.Node) {
	t.Helper()
	connect(t, nodes[0], load.Hello{ID: "reader", Will: &wire.Publish{Topic: "state/reader", Payload: "gone"}}, "plant/#")
	if err := connect(t, nodes[1], load.Hello{ID: "meter-away"}, "plant/#").Bye(); err != nil {
		t.Fatal(err)
	}
	for i := 1; i <= 3; i++ {
		c := connect(t, nodes[i%3], load.Hello{ID: fmt.Sprint("meter-", i), Clean: true}, "news")
		go func() {
			ping := time.NewTicker(200 * time.Millisecond)
			defer ping.Stop()
			for range ping.C {
				if c.Write([]byte{0xc0, 0}) != nil {
					return // kicked, banned, or the end of the test
				}
			}
		}()
		connect(t, nodes[1], load.Hello{ID: fmt.Sprint("many-", i), Clean: true})
		connect(t, nodes[2], load.Hello{ID: fmt.Sprint("chosen-", i), Clean: true}, "$share/workers/jobs/#")
	}
	connect(t, nodes[2], load.Hello{ID: "<img src=x onerror=alert(1)>\u202e", Clean: true})
	plant := connect(t, nodes[2], load.Hello{ID: "plant", Clean: true})
	for i := range 300 {
		if err := plant.Publish("plant/7/speed", `{"speed": 12}`, i == 0); err != nil {
			t.Fatal(err)
		}
	}
	for i := range 20 + 100 { // the first 20 are pushed out of the queues, so that drops have 21 topics
		topic := "plant/7/speed"
		if i < 20 {
			topic = fmt.Sprint("plant/other/", i)
		}
		if err := plant.Publish(topic, `{"speed": 12}`, false); err != nil {
			t.Fatal(err)
		}
	}
	// Somebody who comes again and again.
	over := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		for i := 0; ; i++ {
			o := paho.NewClientOptions().AddBroker("tcp://" + nodes[2].Addr("mqtt:tcp external")).SetClientID(fmt.Sprint("intruder-", i)).
				SetUsername("intruder").SetPassword("x").SetAutoReconnect(false)
			c := paho.NewClient(o)
			if token := c.Connect(); token.WaitTimeout(testkit.Timeout) && token.Error() == nil {
				c.Disconnect(0)
			}
			select {
			case <-over:
				return
			case <-time.After(300 * time.Millisecond):
			}
		}
	})
	t.Cleanup(func() { close(over); wg.Wait() })
}

// valve is a device of a gateway.
func valve(t *testing.T, n *node.Node) {
	t.Helper()
	if err := n.Plugins().Load(t.Context(), "coap"); err != nil {
		t.Fatal(err)
	}
	c, err := net.Dial("udp", n.Addr("coap:udp"))
	testkit.Must(t, err)
	defer c.Close()
	id := uint16(0)
	testkit.Eventually(t, "the valve is connected", func() bool { // a cluster refuses it during an election
		if _, connected := n.Engine().Client("valve"); connected {
			return true
		}
		id++
		_, err := c.Write(append([]byte{0x50, 1, byte(id >> 8), byte(id)}, "\xb4mqtt\x47c=valve"...)) // GET /mqtt?c=valve
		testkit.Must(t, err)
		return false
	})
}

// publishReadings publishes the messages that steps/streams.mjs expects in its stream.
func publishReadings(t *testing.T, n *node.Node) {
	t.Helper()
	c := paho.NewClient(paho.NewClientOptions().AddBroker("tcp://" + n.Addr("mqtt:tcp external")).SetClientID("boiler"))
	wait := func(token paho.Token) {
		t.Helper()
		if !token.WaitTimeout(testkit.Timeout) || token.Error() != nil {
			t.Fatalf("publish readings: timed out or failed: %v", token.Error())
		}
	}
	wait(c.Connect())
	defer c.Disconnect(0)
	for i := 1; i <= 3000; i++ {
		token := c.Publish("boiler/1", 1, false, fmt.Sprintf(`{"n":%d,"flow rate":[5,7]}`, i))
		if i%100 == 0 { // also spreads the readings over time
			wait(token)
		}
	}
}

// loadBalancer serves the consoles of the nodes in turn, below a path, and returns its URL.
func loadBalancer(t *testing.T, nodes []*node.Node) string {
	t.Helper()
	var turn atomic.Uint32
	proxy := httptest.NewServer(http.StripPrefix("/plant/broker", &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(&url.URL{Scheme: "http", Host: nodes[turn.Add(1)%uint32(len(nodes))].Addr("http dashboard")})
			r.Out.Host = r.In.Host // the default password is refused through a proxy that the node can detect
		},
		FlushInterval: -1,
		ErrorLog:      log.New(io.Discard, "", 0), // the page cancels requests whenever it changes
	}))
	t.Cleanup(proxy.Close)
	return proxy.URL + "/plant/broker/"
}

// remoteBroker starts a single node for a bridge to connect to, and returns its address.
func remoteBroker(t *testing.T) string {
	t.Helper()
	return nodetest.Run(t, node.Options{Settings: map[string]string{"cluster.listen": "off"}}).Addr("mqtt:tcp external")
}

// endpoint starts an HTTP server that rejects a body with the word "poison", and returns its URL.
func endpoint(t *testing.T) string {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if body, err := io.ReadAll(r.Body); err != nil || strings.Contains(string(body), "poison") {
			w.WriteHeader(http.StatusUnprocessableEntity)
		}
	}))
	t.Cleanup(server.Close)
	return server.URL
}

// The steps after which the Go test acts.
const (
	lastStepWithoutClients = "empty views say what to do" // the last one of steps/first-run.mjs
	stepThatRecords        = "one click records a topic"  // the first one of steps/streams.mjs
)

func TestConsole(t *testing.T) {
	t.Parallel()
	programs(t)
	remote, hook := remoteBroker(t), endpoint(t)
	nodes := cluster(t)
	steps := runSteps(t, []string{"browser.mjs", loadBalancer(t, nodes), remote, hook}, func(step string) {
		switch step {
		case lastStepWithoutClients:
			people(t, nodes)
			valve(t, nodes[2])
		case stepThatRecords:
			publishReadings(t, nodes[0])
		}
	})
	if steps < 40 {
		t.Errorf("browser.mjs ended after %d steps", steps)
	}
}

// runSteps runs a script with the browser and its other arguments, reports each step as a subtest, and then calls after with its name.
// It returns the number of steps.
func runSteps(t *testing.T, args []string, after func(step string)) (steps int) {
	t.Helper()
	browser, script := programs(t)
	ctx, cancel := context.WithTimeout(t.Context(), 12*testkit.Timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, script, slices.Insert(args, 1, browser)...)
	cmd.Stderr = t.Output()
	out, err := cmd.StdoutPipe()
	testkit.Must(t, err)
	testkit.Must(t, cmd.Start())
	for lines := bufio.NewScanner(out); lines.Scan(); steps++ {
		var step struct{ Name, Error string }
		if err := json.Unmarshal(lines.Bytes(), &step); err != nil {
			t.Fatalf("%s printed %q", args[0], lines.Text())
		}
		t.Run(step.Name, func(t *testing.T) {
			if step.Error != "" {
				t.Error(step.Error)
			}
		})
		after(step.Name)
	}
	if err := cmd.Wait(); err != nil && !t.Failed() {
		t.Errorf("%s: %v after %d steps", args[0], err, steps)
	}
	return steps
}

//go:build integration && unix

package cluster_test

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// TestRollingRestart restarts each node in turn, with default settings and the manual's load balancer configurations,
// while clients with persistent sessions receive messages. No session and no acknowledged message may be lost.
func TestRollingRestart(t *testing.T) {
	for _, name := range []string{"haproxy SIGTERM", "haproxy SIGKILL", "haproxy SIGSTOP", "nginx SIGTERM"} {
		t.Run(name, func(t *testing.T) {
			balancer, signal, _ := strings.Cut(name, " ")
			key, value, _ := strings.Cut(strings.TrimSpace(manualBlock(t, "ini")), " = ")
			f := newFleet(t, 3, map[string]string{key: value})
			for _, b := range f.boxes {
				for _, tuned := range []string{"cluster.heartbeat", "cluster.start_wait", "cluster.link.suback_wait", "log.level"} {
					delete(b.Settings, tuned)
				}
				b.Settings["management.listener.http"] = fmt.Sprint(b.host, ":", testkit.Port(t))
			}
			f.start(f.boxes...)
			f.agree(3, f.boxes...)
			address, balancerLog := f.startBalancer(balancer)
			load := startLoad(t, address)
			for i, b := range f.boxes {
				other := f.others(b)[0]
				logged := len(other.Log.String())
				awaitLog := func(text string) {
					testkit.Eventually(t, text, func() bool {
						return strings.Contains(other.Log.String()[logged:], fmt.Sprintf("msg=%q node=%s peer_node=%s", text, other.Name, b.Name))
					})
				}
				switch signal {
				case "SIGTERM":
					f.stop(b)
					load.awaitDelivery() // the sessions were handed over, so nobody waits for the node
				case "SIGKILL":
					f.kill(b)
				case "SIGSTOP":
					f.pause(b)
					// Its clients stay connected until the load balancer notices, which can be later than the other nodes do.
					testkit.Eventually(t, "the load balancer closes the connections", func() bool {
						log, server := balancerLog.String(), fmt.Sprint("Server mqtt/n", i+1)
						return strings.LastIndex(log, server+" is DOWN") > strings.LastIndex(log, server+" is UP")
					})
				}
				awaitLog("node is down")
				load.awaitPublished(20)
				if signal == "SIGSTOP" {
					testkit.Must(t, b.Process.Resume())
				} else {
					f.start(b)
				}
				awaitLog("node is up again")
				f.agree(3, f.boxes...)
				load.awaitDelivery()
			}
			load.check()
			waits := false
			for _, b := range f.boxes {
				waits = waits || b.figure("lacewing_sessions_home_waits_total") != "0"
				if n := b.figure("lacewing_messages_lost_total"); n != "0" {
					t.Errorf("%s counts %s lost messages", b.Name, n)
				}
			}
			if signal != "SIGTERM" && !waits {
				t.Error("no client had to wait for its home node, so the test proved nothing")
			}
		})
	}
}

// TestAllNodesStopAtOnce sends SIGTERM to all nodes together, so that each tries to hand its sessions to nodes that are
// stopping too.
func TestAllNodesStopAtOnce(t *testing.T) {
	key, value, _ := strings.Cut(strings.TrimSpace(manualBlock(t, "ini")), " = ")
	f := newFleet(t, 3, map[string]string{key: value})
	for _, b := range f.boxes {
		b.Settings["management.listener.http"] = fmt.Sprint(b.host, ":", testkit.Port(t))
	}
	f.start(f.boxes...)
	f.agree(3, f.boxes...)
	address, _ := f.startBalancer("haproxy")
	load := startLoad(t, address)
	for range 3 {
		var wg sync.WaitGroup
		for _, b := range f.boxes {
			wg.Go(func() { f.stop(b) })
		}
		wg.Wait()
		f.start(f.boxes...)
		f.agree(3, f.boxes...)
		load.awaitDelivery()
	}
	load.check()
	for _, b := range f.boxes {
		wantNoHandoverTimeout(t, b)
	}
}

// TestHandoverEndsWhenANodeFails stops a node just after another one has frozen, before that has been detected.
func TestHandoverEndsWhenANodeFails(t *testing.T) {
	f := newFleet(t, 3, nil)
	f.start(f.boxes...)
	f.agree(3, f.boxes...)
	f.registered(f.boxes...)
	stopping, frozen := f.boxes[0], f.boxes[2]
	persistent := func(m *packet.Connect) { m.CleanStart, m.SessionExpiry = false, 3600 }
	connect := func(b *box, i int) (c *testclient.Conn) {
		testkit.Retry(t, func() (err error) {
			c, err = b.knock(fmt.Sprint("device", i), persistent)
			return err
		})
		t.Cleanup(func() { c.Close() })
		return c
	}
	const clients = 8
	for i := range clients {
		connect(stopping, i)
	}
	f.pause(frozen)
	f.stop(stopping)
	wantNoHandoverTimeout(t, stopping)

	testkit.Must(t, frozen.Process.Resume())
	f.start(stopping)
	f.agree(3, f.boxes...)
	for i := range clients {
		if !connect(f.boxes[1], i).Ack.SessionPresent {
			t.Errorf("device%d lost its session", i)
		}
	}
}

func wantNoHandoverTimeout(t *testing.T, b *box) {
	t.Helper()
	for line := range strings.Lines(b.Log.String()) {
		if strings.Contains(line, "this node is back") && strings.Contains(line, context.DeadlineExceeded.Error()) {
			t.Errorf("%s waited for the whole handover timeout: %s", b.Name, line)
		}
	}
}

// manualBlock returns the code block of the given language in the manual's page on load balancers.
func manualBlock(t *testing.T, language string) string {
	page, err := os.ReadFile(filepath.Join(testkit.Root(), "docs", "guides", "load-balancers.md"))
	testkit.Must(t, err)
	_, block, found := strings.Cut(string(page), "```"+language+"\n")
	if !found {
		t.Fatalf("the page has no %s block", language)
	}
	block, _, _ = strings.Cut(block, "```")
	return block
}

// startBalancer runs haproxy or nginx in front of the fleet and returns its address and its log.
func (f *fleet) startBalancer(program string) (string, *testkit.Log) {
	t, dir, address := f.t, f.t.TempDir(), testkit.Address(f.t)
	pairs := []string{"10.0.0.9:1883", address}
	for i, b := range f.boxes {
		host, port, err := net.SplitHostPort(b.Settings["management.listener.http"])
		testkit.Must(t, err)
		pairs = append(pairs, fmt.Sprintf("10.0.0.%d:1883", i+1), b.MQTT, fmt.Sprintf("10.0.0.%d port 8080", i+1), host+" port "+port)
	}
	conf, file := strings.NewReplacer(pairs...).Replace(manualBlock(t, program)), filepath.Join(dir, "balancer.conf")
	args := []string{"-db", "-n", "200", "-f", file}
	if program == "nginx" {
		conf = "load_module /usr/lib/nginx/modules/ngx_stream_module.so; daemon off; master_process off; pid nginx.pid; events {}\n" + conf
		args = []string{"-p", dir, "-e", "stderr", "-c", file}
	}
	testkit.WriteFile(t, file, []byte(conf))
	p := testkit.Serve(t, exec.Command(testkit.Program(t, program), args...), testkit.Listening("tcp", address))
	return address, &p.Output
}

// load is one publisher and many subscribers that reconnect whenever their connection fails.
type load struct {
	t       *testing.T
	address string
	devices []*device

	mu    sync.Mutex
	acked []string // the payloads that the publisher got an acknowledgment for
}

// device is a subscriber with a persistent session.
type device struct {
	hello      packet.Connect
	qos        packet.QoS
	subscribed atomic.Bool
	unreleased map[uint16]bool // QoS 2 packet identifiers

	mu                       sync.Mutex
	got                      map[string]int
	reconnects, sessionsLost int
}

const retryInterval = 200 * time.Millisecond

func startLoad(t *testing.T, address string) *load {
	l := &load{t: t, address: address}
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	repeat := func(f func(context.Context) error) {
		wg.Go(func() {
			for ctx := t.Context(); ctx.Err() == nil; {
				_ = f(ctx) // any failure is answered by reconnecting
				select {
				case <-ctx.Done():
				case <-time.After(retryInterval):
				}
			}
		})
	}
	for i := range 32 {
		d := &device{qos: packet.QoS(1 + i%2), unreleased: map[uint16]bool{}, got: map[string]int{}}
		d.hello = packet.Connect{Version: packet.V311, ClientID: fmt.Sprint("device", i)}
		if i%4 >= 2 {
			d.hello.Version, d.hello.SessionExpiry = packet.V5, 3600
		}
		l.devices = append(l.devices, d)
		repeat(func(ctx context.Context) error { return d.run(ctx, address) })
	}
	for _, d := range l.devices {
		testkit.Eventually(t, d.hello.ClientID+" is subscribed", d.subscribed.Load)
	}
	// A SUBACK does not wait long for a slow node, so the count starts once a message has reached everybody.
	next := 0
	repeat(func(ctx context.Context) error { return l.publish(ctx, &next) })
	for _, d := range l.devices {
		testkit.Eventually(t, d.hello.ClientID+" receives", func() bool {
			d.mu.Lock()
			defer d.mu.Unlock()
			return len(d.got) > 0
		})
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.acked = nil
	return l
}

func (l *load) publish(ctx context.Context, next *int) error {
	c, err := testclient.Dial(l.address, packet.Connect{ClientID: "publisher", CleanStart: true})
	if err != nil {
		return err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for {
		*next++
		payload := fmt.Sprint(*next)
		if err := c.Publish("fleet/command", 2, false, payload); err != nil {
			return err
		}
		l.mu.Lock()
		l.acked = append(l.acked, payload)
		l.mu.Unlock()
		<-tick.C
	}
}

// run connects once and receives until the connection fails.
func (d *device) run(ctx context.Context, address string) error {
	c, err := testclient.Open(address, d.hello)
	if err != nil {
		return err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	if d.subscribed.Load() {
		d.mu.Lock()
		d.reconnects++
		if !c.Ack.SessionPresent {
			d.sessionsLost++
		}
		d.mu.Unlock()
	}
	if !d.subscribed.Load() || !c.Ack.SessionPresent {
		err = c.Send(&packet.Subscribe{PacketID: 1, Filters: []packet.Subscription{{Filter: "fleet/#", QoS: d.qos}}})
	}
	for err == nil {
		var p packet.Packet
		switch p, err = c.Next(testkit.Timeout); p := p.(type) {
		case *packet.Suback:
			d.subscribed.Store(true)
		case *packet.Publish:
			d.mu.Lock()
			if !d.unreleased[p.PacketID] {
				d.got[string(p.Payload)]++
			}
			d.mu.Unlock()
			kind := packet.TypePuback
			if p.QoS == 2 {
				kind, d.unreleased[p.PacketID] = packet.TypePubrec, true
			}
			err = c.Send(&packet.Ack{Kind: kind, PacketID: p.PacketID})
		case *packet.Ack:
			delete(d.unreleased, p.PacketID)
			err = c.Send(&packet.Ack{Kind: packet.TypePubcomp, PacketID: p.PacketID})
		}
	}
	return err
}

func (l *load) acknowledged() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.acked
}

func (l *load) awaitPublished(n int) {
	n += len(l.acknowledged())
	testkit.Eventually(l.t, "messages are acknowledged", func() bool { return len(l.acknowledged()) >= n })
}

// awaitDelivery waits until every device has a new message and all earlier ones.
func (l *load) awaitDelivery() {
	l.t.Helper()
	l.awaitPublished(2)
	acked := l.acknowledged()
	testkit.Retry(l.t, func() error {
		for _, d := range l.devices {
			if err := d.has(acked); err != nil {
				return err
			}
		}
		return nil
	})
}

func (d *device) has(payloads []string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.sessionsLost > 0 {
		return testkit.Final(fmt.Errorf("%s lost its session", d.hello.ClientID))
	}
	for _, p := range payloads {
		if n := d.got[p]; n == 0 || n > 1 && d.qos == 2 {
			return fmt.Errorf("%s got message %s %d times with QoS %d", d.hello.ClientID, p, n, d.qos)
		}
	}
	return nil
}

func (l *load) check() {
	reconnects := 0
	for _, d := range l.devices {
		d.mu.Lock()
		reconnects += d.reconnects
		d.mu.Unlock()
	}
	if reconnects < len(l.devices) {
		l.t.Errorf("%d reconnects, want at least one for each of the %d devices", reconnects, len(l.devices))
	}
	l.t.Logf("%d reconnects, %d acknowledged deliveries", reconnects, len(l.acknowledged())*len(l.devices))
}

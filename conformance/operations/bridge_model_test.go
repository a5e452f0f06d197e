package operations

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simnet"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// TestBridgeModel runs a site that bridges to a hub, each alone or as a replicated cluster, through random faults. Every acknowledged
// message must cross the bridge in order, with QoS 2 once, and never after it has expired. The retained values must agree, and the bridge
// must use MQTT 5. Each fault states its exceptions. LACEWING_TEST_SEEDS sets the number of runs. All sleeps are simulated.
func TestBridgeModel(t *testing.T) {
	seeds, err := strconv.Atoi(os.Getenv("LACEWING_TEST_SEEDS"))
	if err != nil {
		seeds = 20
	}
	for seed := range uint64(seeds) {
		simcluster.RunBubble(t, fmt.Sprint("seed=", seed), func(t *testing.T) {
			w := startBridgeWorld(t, seed)
			for range 2 {
				w.runRound()
			}
		})
	}
}

// TestBridgeModelWithRestoredHub lets the hub return with an older backup, so that it reuses the identifiers of open handshakes.
// That costs only the retained values that the backup lacks.
func TestBridgeModelWithRestoredHub(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		w := startBridgeWorld(t, 0)
		hub, backup := w.hub.nodes[0], filepath.Join(t.TempDir(), "backup")
		commands := slices.Repeat([]bridgeMessage{{topic: "down/data", qos: 2}}, 5)
		hub.MustCtl("backup", "--full", backup)
		w.publishBoth()
		w.settle(2 * time.Second)
		w.cutDirections(true, false)
		w.publishOn(w.hub, hub, commands...)
		time.Sleep(time.Second)
		w.cutDirections(true, true)
		w.hub.disconnect()
		w.cl.Kill(hub)
		hub.Machine.Wipe()
		w.start(w.hub, hub)
		hub.MustCtl("restore", "--replace", backup)
		w.excuseAll(func(m *bridgeMessage) { m.mayBeLost = m.retain })
		w.hub.subscribe("up/#")
		w.publishOn(w.hub, hub, slices.Repeat(commands, 4)...)
		w.heal()
		w.settle(10 * time.Second)
	})
}

// A bridgeWorld is a site and a hub with their clients.
type bridgeWorld struct {
	*bridgeLedger
	cl        *clustertest.Cluster
	random    *rand.Rand
	site, hub *bridgeSide
	backup    string   // the file of the site's latest backup, or ""
	cuts      []func() // end the cuts of the link
}

func startBridgeWorld(t *testing.T, seed uint64) *bridgeWorld {
	sites, hubs := 1, 1
	if seed%20 == 3 || seed%40 == 11 { // a cluster costs six times as much
		sites = 3
	}
	if seed%20 == 7 || seed%40 == 11 {
		hubs = 3
	}
	cl := clustertest.Simulated.New(t, sites+hubs, "cluster.heartbeat=", "cluster.start_wait=10s", "mqtt.allow_anonymous=true")
	w := &bridgeWorld{bridgeLedger: newBridgeLedger(t), cl: cl, random: testkit.Random(seed)}
	w.site, w.hub = w.newSide("site", "up", cl.Nodes[:sites]), w.newSide("hub", "down", cl.Nodes[sites:])
	var addresses []string
	for _, n := range w.hub.nodes {
		addresses = append(addresses, n.MQTT)
	}
	for _, n := range w.site.nodes {
		for _, key := range []string{"address=" + strings.Join(addresses, ","), "client_id=site", "forwards=up/#", "subscription.1.topic=down/#",
			"subscription.1.qos=2", "keepalive=2s", "reconnect_interval=2s"} {
			n.Set("bridge.hub." + key)
		}
		if hubs > 1 {
			n.Set("bridge.hub.shared_session=on")
		}
	}
	latency := time.Duration(1+w.random.IntN(20)) * time.Millisecond
	cl.Site.Impair(simnet.Path{Latency: latency}, w.selectLink(true, true))
	w.start(w.hub, w.hub.nodes...)
	w.hub.subscribe("up/#")
	w.publish(w.hub, bridgeMessage{topic: "down/setting", qos: 1, retain: true}).mayBeLost = true
	w.start(w.site, w.site.nodes...)
	w.site.subscribe("down/#")
	w.settle(2 * time.Second)
	return w
}

// start starts nodes, and waits until their side is complete.
func (w *bridgeWorld) start(s *bridgeSide, nodes ...*clustertest.Node) {
	w.cl.Start(nodes...)
	for _, n := range nodes {
		n.Running()
		w.watchExpiry(s, n)
	}
	for _, n := range nodes {
		n.AwaitStarted()
	}
	if len(s.nodes) > 1 {
		w.cl.AwaitServing(s.nodes...)
	}
	if len(nodes) > 1 {
		w.cl.AwaitCopies(len(nodes), nodes...)
	}
}

// runRound has one or two faults, and then checks the result.
func (w *bridgeWorld) runRound() {
	faults := []func(){w.cutLink, w.crashSite, w.crashHub, w.replaceDisk, w.restoreBackup, w.forgetSession}
	for range 1 + w.random.IntN(2) {
		w.publishBoth()
		if w.random.IntN(4) > 0 { // leaves handshakes open
			w.cut()
			w.publishBoth()
		}
		faults[w.random.IntN(len(faults))]()
		w.heal()
		w.pause(3 * time.Second)
	}
	w.publishBoth()
	w.settle(10 * time.Second) // a dead connection looks alive for three keep-alive intervals
	for range 3 {              // enough to reuse the packet identifiers that a fault has left open
		w.publishBoth()
	}
	w.settle(2 * time.Second)
}

// cutLink costs nothing but repeated QoS 1 messages.
func (w *bridgeWorld) cutLink() {
	w.cut()
	w.publishBoth()
	w.pause(50 * time.Second)
	w.publishBoth()
}

// crashSite and crashHub cost nothing but repeated QoS 1 messages.
func (w *bridgeWorld) crashSite() { w.crash(w.site, w.hub) }
func (w *bridgeWorld) crashHub()  { w.crash(w.hub, w.site) }

func (w *bridgeWorld) crash(s, other *bridgeSide) {
	n := s.nodes[w.random.IntN(len(s.nodes))]
	w.note("crash of %s", n.Name)
	w.cl.Kill(n)
	w.publishBurst(other)
	w.pause(15 * time.Second)
	w.start(s, n)
}

// replaceDisk costs what only the old disk had: the site's unsent messages, and the commands that it had taken for its devices.
// A command that it had not acknowledged yet can arrive twice.
func (w *bridgeWorld) replaceDisk() {
	w.note("new disk")
	w.wipeSite()
	w.site.subscribe("down/#")
	if w.random.IntN(2) == 0 {
		w.publish(w.site, bridgeMessage{topic: "down/setting", qos: 1, retain: true, isLocal: true})
	}
	w.publishBurst(w.site)
	if w.heal(); w.random.IntN(2) == 0 {
		w.note("the first connection hangs")
		var first uint16
		isFirst := func(port uint16) bool {
			if first == 0 {
				first = port
			}
			return port == first
		}
		w.pause(time.Millisecond)
		w.cl.Site.Impair(simnet.Path{CutIf: isFirst}, w.selectLink(true, false))
	}
}

// wipeSite starts the site with empty disks. It leaves the link cut, because a command reaches only the devices that have subscribed.
func (w *bridgeWorld) wipeSite() {
	w.site.disconnect()
	w.cl.Kill(w.site.nodes...)
	w.loseSiteData()
	for _, n := range w.site.nodes {
		n.Machine.Wipe()
	}
	w.cutDirections(true, true)
	w.publishBurst(w.hub)
	w.start(w.site, w.site.nodes...)
}

func (w *bridgeWorld) loseSiteData() {
	w.excuse(func(m *bridgeMessage) { m.mayBeLost, m.mayRepeat = true, m.mayRepeat || m.from == w.hub })
	w.excuseAll(func(m *bridgeMessage) { m.retain = m.retain && !m.isLocal }) // the hub's value applies again
}

// restoreBackup costs as much as a new disk. The messages that were queued in the backup arrive again.
func (w *bridgeWorld) restoreBackup() {
	if nodes := w.site.nodes; len(nodes) > 1 { // a restore needs the end of an adoption, and that needs the link
		w.heal()
		w.cl.AwaitCopies(len(nodes), nodes...)
	}
	if w.backup == "" || w.random.IntN(3) == 0 {
		w.note("backup")
		w.backup = filepath.Join(w.t.TempDir(), "backup")
		w.site.nodes[0].MustCtl("backup", "--full", w.backup)
		w.excuse(func(m *bridgeMessage) { m.isInBackup = true })
		w.heal()
		w.publishBoth()
		w.pause(5 * time.Second)
		w.cut()
		w.publishBoth()
	}
	if w.random.IntN(2) == 0 {
		w.note("restore on new disks")
		w.wipeSite()
	} else {
		w.note("restore in place")
		w.site.disconnect()
	}
	w.excuseAll(func(m *bridgeMessage) { m.mayRepeat = m.mayRepeat || m.isInBackup })
	w.site.nodes[0].MustCtl("restore", "--replace", "--resume-bridges", w.backup)
	w.loseSiteData()
	w.site.subscribe("down/#")
	w.publishBurst(w.site)
}

// forgetSession costs the commands until the bridge has subscribed again. The site's unacknowledged messages can arrive twice.
// The new session brings the hub's retained values, which replace those that the site does not forward.
func (w *bridgeWorld) forgetSession() {
	w.note("the hub forgets the session")
	if out, err := w.hub.nodes[0].Ctl("sessions", "delete", "site"); err != nil && !w.isUnsubscribed {
		w.t.Fatalf("%v: %s", err, out)
	}
	w.isUnsubscribed = true
	w.excuseAll(func(m *bridgeMessage) { m.mayBeLost = m.mayBeLost || m.isLocal })
	w.excuse(func(m *bridgeMessage) {
		m.mayBeLost, m.mayRepeat = m.mayBeLost || m.from == w.hub, m.mayRepeat || m.from == w.site
	})
	if w.heal(); w.random.IntN(2) == 0 {
		w.note("the CONNACK of the new session is lost")
		w.cuts = append(w.cuts, w.cl.Site.Impair(simnet.Path{CutIf: func(uint16) bool { return true }}, w.selectLink(false, true)))
		time.Sleep(45 * time.Second)
	}
}

// cut cuts one direction of the link or both.
func (w *bridgeWorld) cut() {
	directions := 1 + w.random.IntN(3)
	w.cutDirections(directions&1 != 0, directions&2 != 0)
}

func (w *bridgeWorld) cutDirections(up, down bool) {
	w.note("cut: up %t, down %t", up, down)
	w.cuts = append(w.cuts, w.cl.Site.Impair(simnet.Path{Cut: true}, w.selectLink(up, down)))
}

func (w *bridgeWorld) selectLink(up, down bool) func(from, to netip.Addr) bool {
	return func(from, to netip.Addr) bool {
		return up && w.site.has(from) && w.hub.has(to) || down && w.hub.has(from) && w.site.has(to)
	}
}

func (w *bridgeWorld) heal() {
	w.note("heal")
	for _, end := range w.cuts {
		end()
	}
	w.cuts = nil
}

// pause waits for a random time, which is often too short for a round trip.
func (w *bridgeWorld) pause(longest time.Duration) {
	if w.random.IntN(3) == 0 {
		longest = min(longest, 50*time.Millisecond)
	}
	time.Sleep(time.Duration(w.random.Int64N(int64(longest))))
}

func (w *bridgeWorld) publishBoth() {
	w.publishBurst(w.site)
	w.publishBurst(w.hub)
	w.pause(60 * time.Millisecond)
}

func (w *bridgeWorld) publishBurst(s *bridgeSide) {
	var burst []bridgeMessage
	for range 1 + w.random.IntN(6) {
		m := bridgeMessage{topic: s.prefix + "/data", qos: 2}
		switch w.random.IntN(8) {
		case 0:
			m.qos = 1
		case 1:
			m.topic, m.expiry, m.qos = s.prefix+"/urgent", 3, 1
		case 2:
			m.topic, m.expiry = s.prefix+"/urgent", 3
		case 3:
			m.topic, m.retain = s.prefix+"/state", true
		}
		burst = append(burst, m)
	}
	w.publishOn(s, s.nodes[w.random.IntN(len(s.nodes))], burst...)
}

// settle waits until the bridge has had nothing to do for a while, and then judges all messages.
func (w *bridgeWorld) settle(calm time.Duration) {
	var row lacewing.Connector
	isIdle := func() bool {
		var all lacewing.Connectors
		testkit.Must(w.t, w.site.getConnectors(&all))
		i := slices.IndexFunc(all.Items, func(c lacewing.Connector) bool { return c.State == lacewing.ConnectorRunning })
		if i < 0 {
			return false
		}
		row = all.Items[i]
		return !slices.ContainsFunc(all.Items, func(c lacewing.Connector) bool { return c.Queue > 0 })
	}
	for deadline, busyAt := time.Now().Add(3*time.Minute), time.Now(); time.Since(busyAt) < calm || w.isMissingAny(); {
		if time.Sleep(time.Second); !isIdle() {
			busyAt = time.Now()
		}
		if time.Now().After(deadline) {
			w.t.Errorf("the bridge does not finish: %+v", row)
			break
		}
	}
	w.note("settled")
	if row.ProtoVer == nil || *row.ProtoVer != "mqttv5" || *row.DeadLetters > 0 {
		w.t.Errorf("version: the bridge has given up MQTT 5 or a message: %+v", row)
	}
	w.judge(w.site, w.hub)
}

package engine_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// This extends the timed access model with mistakes that nobody corrects. It checks progress: a connected client gets an allowed message
// within a bound, and a withdrawn right ends in every state of its node.

const (
	modelWait, modelMaxWait = 15 * time.Second, 30 * time.Second

	modelExtras = 6 // the further topics that a series of denials takes from the device, one by one
	groupJobs   = "jobs/of/group"
)

// A traffic is the kind of allowed messages that the backlog costs the device.
type traffic string

const (
	lastingNews  traffic = "lasting messages"
	expiringNews traffic = "expiring messages" // each has expired before the next one comes
	sharedJobs   traffic = "jobs of a share group"
)

type progressModel struct {
	*mistakeModel
	worker     *movingClient // the other member of the share group
	workerNode int
}

// progressRules allows the news, the jobs and that many extra topics.
func progressRules(allowsOrders bool, extras int) string {
	topics := fmt.Sprintf(`"news/#", %q`, groupJobs)
	if allowsOrders {
		topics += `, "orders/#"`
	}
	for i := range extras {
		topics += fmt.Sprintf(`, "extra/%d"`, i)
	}
	return "{allow, all, subscribe, [" + topics + "]}."
}

// pass lets time pass, while both clients read.
func (m *progressModel) pass(d time.Duration) {
	if m.worker.f.closed() || m.worker.of != m.cluster.nodes[m.workerNode].e { // its node has restarted
		m.connect(m.worker, m.workerNode)
	}
	m.within(d, func() bool { m.worker.work(); return false })
}

// send publishes allowed messages, of which a device without a backlog gets at least one.
func (m *progressModel) send(kind traffic) (payloads []string) {
	message, n := engine.Message{Topic: "news/0", QoS: m.qos, HasExpiry: kind == expiringNews, Expiry: 2}, 1
	if kind == sharedJobs {
		message.Topic, n = groupJobs, 4
	}
	for range n {
		m.serial++
		payloads = append(payloads, fmt.Sprint(message.Topic, " ", m.serial))
		message.Payload = []byte(payloads[len(payloads)-1])
		_, err := m.cluster.nodes[m.node].e.Publish(new(message))
		testkit.Must(m.t, err)
	}
	m.cluster.quiesce()
	return payloads
}

func (c *movingClient) hasAny(payloads []string) bool {
	return slices.ContainsFunc(payloads, func(p string) bool { return slices.Contains(c.got, p) })
}

func (m *progressModel) hasBacklog() bool {
	_, has := m.cluster.nodes[m.node].e.KeptBacklogOf(m.device.id)
	return has
}

// blockDevice leaves a mistake in place, and checks when its backlog goes.
func (m *progressModel) blockDevice() {
	kind := []traffic{lastingNews, expiringNews, sharedJobs}[m.random.IntN(3)]
	hasSeries, isOffline := m.random.IntN(2) == 0, !m.isClean && m.random.IntN(2) == 0
	if isOffline {
		m.device.giveUp()
	}
	m.publish("orders", 80)
	m.makeMistake(progressRules(false, modelExtras), isOffline)
	m.pass(time.Duration(m.random.IntN(3)) * time.Second)

	// The backlog stays until earliest, and has gone at latest.
	began, extras, slack := m.now, modelExtras, 2*m.slack()+time.Second
	earliest, latest := began+modelWait, began+modelWait+slack
	if hasSeries {
		latest = began + modelMaxWait + slack
	}
	for second := 0; m.now < latest; second++ {
		mayReturn := m.now < began+modelMaxWait-slack // a later return with a new denial may get a wait of its own
		switch {
		case second%12 == 0:
			m.send(kind)
		case hasSeries && second%10 == 9 && (m.cause != inToken || mayReturn):
			extras--
			if m.store(progressRules(false, extras)); m.cause == inToken {
				m.reconnect()
			}
			if !m.hasBackend() && m.now < earliest { // a backend's denial is found at some later time
				earliest = min(m.now+modelWait, began+modelMaxWait)
			}
		case !m.isClean && mayReturn && second > int(slack/time.Second) && m.random.IntN(12) == 0:
			m.reconnect()
			latest = max(latest, m.now+slack)
		}
		if m.pass(time.Second); m.now < earliest && !m.hasBacklog() {
			m.t.Fatalf("loss: the backlog has gone before %v, with %s; %v", earliest, kind, m)
		}
	}
	last := m.send(kind)
	if m.pass(m.slack()); !m.device.hasAny(last) {
		m.t.Fatalf("delay: %s have been blocked since %v, series of denials %t; %v", kind, began, hasSeries, m)
	}
}

// closeNode withdraws the orders while the device's node refuses new clients, and then corrects that.
func (m *progressModel) closeNode() {
	e, allowed := m.cluster.nodes[m.node].e, progressRules(true, modelExtras)
	e.RefuseClients(packet.ServerUnavailable)
	renewAnswers := func() (isServed bool) {
		m.pass(modelTTL + mistakeTick)
		sent := m.publish("orders", 1) // a delivery starts the renewal
		m.pass(m.slack())
		return m.device.hasAny(sent)
	}
	if !renewAnswers() {
		m.t.Fatalf("delay: a closed node does not serve its client; %v", m)
	}
	if m.store(progressRules(false, modelExtras)); m.cause == inBackend {
		renewAnswers()
	}
	m.pass(m.slack())

	m.isDenied, m.inFlight = true, 0
	orders, jobs := m.publish("orders", 3), m.send(sharedJobs)
	if m.pass(time.Duration(1+m.random.IntN(2)*20) * time.Second); !m.worker.hasAny(jobs) {
		m.t.Fatalf("delay: a client that has lost no right gets no jobs; %v", m)
	}
	m.isDenied = false
	m.store(allowed)
	m.pass(3*time.Second + m.slack())
	if got := m.received("orders"); !slices.Equal(got[len(got)-min(len(got), len(orders)):], orders) {
		m.t.Fatalf("loss: got %q, want the held orders %q; %v", got, orders, m)
	}
	e.RefuseClients(packet.Success)
	m.pass(m.slack())
}

func runProgressModel(t *testing.T, seed int) {
	m := &progressModel{mistakeModel: startMistakeModel(t, seed, progressRules(true, modelExtras))}
	prepare := func(e *engine.Engine) {
		testkit.Must(t, e.SetGroupStrategies(map[string]engine.SharedStrategy{"g": engine.SharedRoundRobin}))
	}
	for _, w := range m.cluster.nodes {
		prepare(w.e)
		w.prepare = func(e *engine.Engine) { m.prepare(e); prepare(e) }
	}
	filters := []string{"orders/#", "news/#"}
	for i := range modelExtras {
		filters = append(filters, fmt.Sprint("extra/", i))
	}
	if m.isWide {
		filters = []string{"+/+"}
	}
	for _, filter := range append(filters, "$share/g/"+groupJobs) {
		m.device.subscribe(filter, m.qos)
	}
	m.worker, m.workerNode = m.cluster.movingClient("worker"), m.random.IntN(2)
	m.connect(m.worker, m.workerNode)
	m.worker.subscribe("$share/g/"+groupJobs, m.qos)
	if m.cause != inToken && m.random.IntN(2) == 0 { // a token changes only with a login
		m.closeNode()
	}
	m.blockDevice()
}

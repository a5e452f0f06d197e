// Package diagnosis monitors the clients, topics and nodes of a cluster. It provides alerts, client search, the event
// log, the metrics history, and explanations of why a message does or does not reach a client.
//
// Each node monitors itself: it samples its engine's counters and keeps recent events and a week of metrics. The node
// that receives an API request queries all nodes and merges their results. Results use the generated types of the
// Lacewing API, in which an alert is called a Trouble and a metric a Figure.
package diagnosis

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/diagnosis/history"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// Options configure a [Monitor]. Node, Engine, Config and Logger are required.
type Options struct {
	Node   string // name of this node
	Dir    string // data directory, or "" to keep no history
	Engine *engine.Engine
	Config func() *config.Config
	Logger *slog.Logger
	Now    func() time.Time
	// Machine reads the process's CPU and memory usage. One goroutine calls it every ten seconds. It may be nil.
	Machine func() Machine
	// Certificates returns the certificate expiry time of each TLS listener, by listener name. It must be cheap and
	// safe for concurrent use. It may be nil.
	Certificates func() map[string]time.Time
	// Pending returns the settings that a restart would change, by key. It may be nil.
	Pending func() map[string]config.Change
	// Setup describes the node's client addresses and certificates. It may be nil.
	Setup NodeSetup
	// Members manages the node's cluster membership.
	Members Members
	// Listeners stops and restarts the node's MQTT listeners.
	Listeners Listeners
	// Plugins provides the node's plugins, web hooks and bridges.
	Plugins *plugins.Set
}

// Monitor monitors one node and queries the others. It is safe for concurrent use.
type Monitor struct {
	o     Options
	admin *admin.Service // used to query all nodes
	clock *steadyClock

	sampler
	history atomic.Pointer[history.File]           // nil while the history is disabled
	metrics atomic.Pointer[[history.Width]float32] // latest values, indexed like metrics; nil before the first reading
	events  *eventLog
	watches watches
}

// New returns a Monitor and registers its queries in q.
func New(o Options, q admin.Queries) (*Monitor, error) {
	if o.Now == nil {
		o.Now = time.Now
	}
	m := &Monitor{o: o, clock: &steadyClock{read: o.Now, start: o.Now()}}
	m.watch(q)
	askHistory.Answer(q, m.ownHistory)
	askGauges.Answer(q, m.gauges)
	askState.Answer(q, m.state)
	askDrain.Answer(q, m.drain)
	m.events = newEventLog(&m.o, m.clock)
	askEvents.Answer(q, m.events.events)
	askSearch.Answer(q, m.search)
	askClient.Answer(q, m.detail)
	askQueue.Answer(q, m.queue)
	askSubscriptions.Answer(q, m.subscriptions)
	askMatching.Answer(q, m.matching)
	askAct.Answer(q, m.act)
	askPackets.Answer(q, m.packets)
	m.answerMessages(q)
	m.answerSetup(q)
	m.answerSettings(q)
	m.answerExplain(q)
	m.answerListeners(q)
	m.answerConnectors(q)
	return m, nil
}

// Run monitors the node until ctx is done.
func (m *Monitor) Run(ctx context.Context) {
	var parts sync.WaitGroup
	parts.Go(func() { m.keepHistory(ctx) })
	parts.Go(func() { m.events.run(ctx) })
	parts.Go(func() { m.runSampler(ctx) })
	parts.Wait()
}

// Configure applies the current configuration. Call it after each change.
func (m *Monitor) Configure() { m.events.configure() }

// Join sets the service through which nodes are queried. Call it once, before any query.
func (m *Monitor) Join(s *admin.Service) { m.admin = s }

// Package diagnosis knows how the clients, topics and nodes of a cluster are doing: who is the sick one, what happened to it, and where a message stays.
//
// Each node watches itself: it samples its engine's counters, keeps the latest events and a week of figures, and answers questions about them. The
// node that is asked puts the answers of all together. Answers are in the types of the API's own document: there is no second one to translate for.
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

// Options are the parts of a [Monitor]. Node, Engine, Config and Logger are needed.
type Options struct {
	Node   string // name of this node
	Dir    string // where it keeps what outlives the process; "" for nowhere
	Engine *engine.Engine
	Config func() *config.Config
	Logger *slog.Logger
	Now    func() time.Time
	// Machine reads what the process has of its machine; nil where nobody knows. One goroutine calls it, every ten seconds.
	Machine func() Machine
	// Certificates gives the ends of the certificates of all listeners, by their names; nil for none.
	Certificates func() map[string]time.Time
	// Members is the node's place in its cluster.
	Members Members
	// Listeners closes and opens its MQTT listeners.
	Listeners Listeners
	// Plugins has its web hooks and bridges too.
	Plugins *plugins.Set
}

// Monitor watches one node, and asks the others. Its methods may be called from any goroutine.
type Monitor struct {
	o     Options
	admin *admin.Service // to ask all nodes

	looks
	history atomic.Pointer[history.File]           // nil while none is kept
	figures atomic.Pointer[[history.Width]float32] // the latest, by place in figures; nil before the first
	events  *eventLog
	watches watches
}

// New makes a Monitor and adds what this node answers to the questions of the management.
func New(o Options, q admin.Questions) (*Monitor, error) {
	if o.Now == nil {
		o.Now = time.Now
	}
	m := &Monitor{o: o}
	m.watch(q)
	admin.Answer(q, "history", m.ownHistory)
	admin.Answer(q, askState, m.state)
	admin.Answer(q, askDrain, m.drain)
	m.events = newEventLog(&m.o)
	admin.Answer(q, askEvents, m.events.events)
	admin.Answer(q, askSearch, m.search)
	admin.Answer(q, askClient, m.detail)
	admin.Answer(q, askQueue, m.queue)
	admin.Answer(q, askSubscriptions, m.subscriptions)
	admin.Answer(q, askMatching, m.matching)
	admin.Answer(q, askAct, m.act)
	admin.Answer(q, askPackets, m.packets)
	m.answerExplain(q)
	m.answerListeners(q)
	m.answerConnectors(q)
	return m, nil
}

// Run watches the node until the context ends.
func (m *Monitor) Run(ctx context.Context) {
	var parts sync.WaitGroup
	parts.Go(func() { m.keepHistory(ctx) })
	parts.Go(func() { m.events.run(ctx) })
	parts.Go(func() { m.lookAgain(ctx) })
	parts.Wait()
}

// Configure follows the configuration: it is called after each change.
func (m *Monitor) Configure() { m.events.configure() }

// Join says through whom all nodes are asked. It is called once, before anybody asks.
func (m *Monitor) Join(s *admin.Service) { m.admin = s }

// Package diagnosis monitors the clients, topics and nodes of a cluster. It provides alerts, top lists and the metrics
// history. The packages below it have the event log, the production checklist, and the explanation of a message's path.
// None of them changes anything in the cluster.
//
// Each node monitors itself: it samples its engine's counters and keeps a week of metrics. The node
// that receives an API request queries all nodes and merges their results. Results use the generated types of the
// Lacewing API, in which an alert is called a Trouble and a metric a Figure.
package diagnosis

import (
	"context"
	"crypto/x509"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/diagnosis/history"
	"github.com/lacewing-mqtt/lacewing/impl/diagnosis/internal/clock"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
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
	// Machine reads the process's CPU and memory usage. It is called every ten seconds, and never concurrently. It may be nil.
	Machine func() Machine
	// Certificates returns the certificate of each TLS listener that expires first, by listener name. It must be cheap
	// and safe for concurrent use. It may be nil.
	Certificates func() map[string]*x509.Certificate
	// RenewsItself reports whether the certificate of a listener is renewed automatically. It may be nil.
	RenewsItself func(listener string) bool
	// Endpoints returns the node's open client listeners.
	Endpoints func() []api.Endpoint
	// ClusterStatus returns the node's view of its cluster, or an error if it is in none. It may be nil.
	ClusterStatus func() (nodeapi.ClusterStatus, error)
	// CopiesBytes returns the disk space of the copies that the node stores for other nodes. It may be nil.
	CopiesBytes func() int64
	// MemoryLimit is the memory that the node may use, in bytes, or 0 if that is unknown.
	MemoryLimit int64
	// DefaultPassword reports whether an admin user still has the default password.
	DefaultPassword func() bool
	// Plugins provides the node's plugins. It may be nil.
	Plugins *plugins.Set
	// Status returns the node's state. If it is nil, the node counts as serving.
	Status func() gate.Status
	// IsTiebreaker says that the node never serves clients.
	IsTiebreaker bool
	// AfterRound is called after each sampling round, for checks that then need no timer of their own. It may be nil.
	AfterRound func()
}

// Monitor monitors one node and queries the others. It is safe for concurrent use.
type Monitor struct {
	o       Options
	cluster *admin.Cluster // used to query all nodes
	clock   *clock.Steady

	sampler
	sampling, recording postponable
	history             atomic.Pointer[history.File]           // nil while the history is disabled
	metrics             atomic.Pointer[[history.Width]float32] // latest values, indexed like metrics; nil before the first reading
	watches             watches
	past                pastAlerts
	// drainRequests counts the requests to drain this node that are being checked.
	drainRequests atomic.Int32
}

// New returns a Monitor and registers its queries.
func New(o Options, c *admin.Cluster) *Monitor {
	if o.Now == nil {
		o.Now = func() time.Time { return o.Engine.ClusterTime(time.Now()) }
	}
	if o.Status == nil {
		o.Status = func() gate.Status { return gate.Status{State: gate.Serving} }
	}
	m := &Monitor{o: o, cluster: c, clock: clock.NewSteady(o.Now)}
	q := c.Queries
	m.watch(q)
	askHistory.Answer(q, m.ownHistory)
	askPastAlerts.Answer(q, m.ownPastAlerts)
	askGauges.Answer(q, m.gauges)
	askLoad.Answer(q, m.load)
	askState.Answer(q, m.state)
	askPackets.Answer(q, m.packets)
	m.answerMessages(q)
	m.answerSetup(q)
	return m
}

// Run monitors the node until ctx is done.
func (m *Monitor) Run(ctx context.Context) {
	var parts sync.WaitGroup
	parts.Go(func() { m.keepHistory(ctx) })
	parts.Go(func() { m.runSampler(ctx) })
	parts.Go(func() { m.watchServing(ctx) })
	parts.Wait()
}

// Refresh takes the samples that a rest of the node has postponed. Call it before reading metrics or alerts.
func (m *Monitor) Refresh(ctx context.Context) {
	m.sampling.catchUp(ctx)
	m.recording.catchUp(ctx)
}

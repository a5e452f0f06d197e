// Package engine is the MQTT broker: connections as state machines, sessions, routing, retained messages, wills, shared
// subscriptions, limits, hooks, and what management wants to read and do. It speaks MQTT 3.1, 3.1.1 and 5.0 and does no
// I/O: a driver (package engine/transport, a test, a fuzzer) hands it the bytes that arrive with Conn.Feed and carries
// away what it hands to Transport.Write. DESIGN.md says how it works and why.
//
//	e, err := engine.New(engine.Options{Node: "emqx@127.0.0.1"})
//	go e.Run(ctx)
//	l, err := e.AddListener(engine.ListenerOptions{Name: "external", Protocol: "mqtt:tcp"})
//	// for each connection: c, err := l.Accept(info, transport); c.Feed(batch, bytes); batch.Flush()
package engine

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/hlc"
	"github.com/lacewing-mqtt/lacewing/engine/internal/timerwheel"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
	"github.com/lacewing-mqtt/lacewing/internal/steady"
)

// The errors of management operations.
var (
	ErrNotFound = errors.New("not found")
	ErrBadTopic = errors.New("bad topic")
	ErrQuota    = errors.New("quota exceeded")
	ErrExists   = errors.New("already exists")
	ErrStore    = errors.New("the store cannot be loaded") // wrapped by New, with what Store.Load says
)

// DefaultZoneName is the zone of listeners that name none. It always exists.
const DefaultZoneName = "external"

// Options are what New needs. The zero value works.
type Options struct {
	ID       string           // identity of the node in its cluster; nodes with links to each other have different ones
	Node     string           // name of the node in $SYS topics; "": "emqx@127.0.0.1"
	Version  string           // shown in $SYS/brokers/{node}/version
	SysDescr string           // shown in $SYS/brokers/{node}/sysdescr; "": "Lacewing"
	Logger   *slog.Logger     // nil: logs are discarded
	Settings *Settings        // nil: DefaultSettings
	Zones    map[string]Zone  // "external" is made with DefaultZone if absent
	Store    Store            // keeps sessions, retained and delayed messages; nil: they end with the process
	Now      func() time.Time // test seam; nil: time.Now
	// HoldWills keeps the wills of restored sessions back until ReleaseWill or ReleaseWills: another node may have
	// published them.
	HoldWills bool
}

// Engine is one broker. All its methods may be called from any goroutine.
type Engine struct {
	id                     string
	node, version, descr   string
	log                    *slog.Logger
	now                    func() time.Time
	customNow              bool         // Options.Now was set
	timeline               steady.Clock // see engine_time.go
	persistedSkew          int64        // the timeline's skew when deadlines were last persisted; used by Advance only
	started                int64
	clock                  atomic.Int64 // the instant of the last Advance
	woke                   atomic.Int64 // end of the last step above stallLimit, ns: no silence counts before it
	settings               atomic.Pointer[Settings]
	zones                  zoneTable
	hooks                  hookTable
	authenticators         chain[authEntry]
	authorizers            chain[accessEntry]
	willsInProgress        willsInProgress
	aclEpoch               atomic.Uint64
	methods                authMethods
	foldedBanCheck         atomic.Pointer[func(clientID, username string) bool]
	otherUsers, rechecks   loglimit.Limiter // of log lines about sessions of other users
	banCheck               atomic.Pointer[func(clientID, username string, ip netip.Addr) bool]
	router                 router
	sessions               sessionTable
	retainer               retainer
	delayed                delayed
	durable                durability
	links                  links
	homes                  homes
	handovers              handovers
	held                   heldWills
	lostConns              lostConnections
	losses                 losses
	memory                 atomic.Int32 // a MemoryPressure
	moves                  moves
	listeners              listenerTable
	wheel                  timerwheel.Wheel[timerOwner]
	alarms                 Alarms
	busy                   busyTopics
	traces                 atomic.Pointer[[]*trace]
	traceMu                sync.Mutex
	gauges                 gauges
	counters               [counterShards]counterShard
	batches                sync.Pool
	batchCount             atomic.Uint32
	pumps                  pumpList
	workers                workers
	suspended              suspensions
	sysDue, heartbeatDue   int64 // used by Advance only
	sweepDue               int64
	sweeps                 atomic.Uint32
	stepping               sync.Mutex
	closing                atomic.Bool
	draining               atomic.Bool      // see Drain
	refusal                atomic.Uint32    // see RefuseClients
	misnamed               loglimit.Limiter // clients whose names have no place in their mountpoint
	undelayed, delayedFull loglimit.Limiter // delayed messages that were not published, and not accepted
	ctx                    context.Context  // of blocking authenticators
	cancel                 context.CancelFunc
}

// New makes an engine. Nothing runs before Run or Advance is called.
func New(o Options) (*Engine, error) {
	e := &Engine{node: o.Node, version: o.Version, descr: o.SysDescr, log: o.Logger, now: o.Now}
	if e.node == "" {
		e.node = "emqx@127.0.0.1"
	}
	if e.descr == "" {
		e.descr = "Lacewing"
	}
	if strings.ContainsAny(e.node, "/+#\x00") {
		return nil, fmt.Errorf("%w: node name %q cannot be part of a topic", ErrBadSetting, e.node)
	}
	if e.log == nil {
		e.log = slog.New(slog.DiscardHandler)
	}
	if e.customNow = e.now != nil; !e.customNow {
		e.now = time.Now
	}
	start := e.now()
	e.timeline.Start(start)
	e.started = start.UnixNano()
	e.clock.Store(e.started)
	e.wheel.Begin(e.started)
	e.batches.New = func() any { return e.NewBatch() }
	e.hooks.Store(&hookSet{})
	e.retainer.e = e
	e.id, e.retainer.clock.Node = o.ID, hlc.NodeOf(o.ID)|rand.Uint64()&hlc.ProcessBits
	e.alarms.e = e
	e.durable.progress = make(chan struct{}, 1)
	e.pumps.wake = make(chan struct{}, 1)
	e.ctx, e.cancel = context.WithCancel(context.Background())
	settings := DefaultSettings()
	if o.Settings != nil {
		settings = *o.Settings
	}
	if err := e.Configure(settings); err != nil {
		return nil, err
	}
	zones := map[string]Zone{DefaultZoneName: DefaultZone()}
	maps.Copy(zones, o.Zones)
	for name, z := range zones {
		if err := e.SetZone(name, z); err != nil {
			return nil, err
		}
	}
	if err := e.beginLinks(); err != nil {
		return nil, err
	}
	if o.Store != nil {
		if err := e.restore(o.Store, o.HoldWills); err != nil {
			return nil, err
		}
	}
	return e, nil
}

// Configure replaces the settings. A bad value refuses all of it.
func (e *Engine) Configure(s Settings) error {
	if err := s.Validate(); err != nil {
		return err
	}
	old := e.settings.Swap(&s)
	if old != nil && (old.ACLNoMatch != s.ACLNoMatch || old.ACLCache != s.ACLCache) {
		e.CleanACLAll()
	}
	return nil
}

// Settings gives the settings that hold.
func (e *Engine) Settings() Settings { return *e.settings.Load() }

// maxOutput is the bound of the output of one connection, bytes.
func (s *Settings) maxOutput() int {
	if s.MaxOutput == 0 {
		return 1 << 20
	}
	return s.MaxOutput
}

// SetFoldedBanCheck sets the function that says whether any spelling of a client ID or username is banned (see package
// fold); nil: none is. It is called after a login that may accept other spellings, with "" for a name that is not to be
// looked up. It must not block.
func (e *Engine) SetFoldedBanCheck(check func(clientID, username string) bool) {
	if check == nil {
		e.foldedBanCheck.Store(nil)
		return
	}
	e.foldedBanCheck.Store(&check)
}

// SetBanCheck sets the function that says who is banned; nil: nobody. It must not block.
func (e *Engine) SetBanCheck(check func(clientID, username string, ip netip.Addr) bool) {
	if check == nil {
		e.banCheck.Store(nil)
		return
	}
	e.banCheck.Store(&check)
}

// Uptime is the time since New.
func (e *Engine) Uptime() time.Duration { return time.Duration(e.time() - e.started) }

// Node is the name of the node.
func (e *Engine) Node() string { return e.node }

// Close ends all connections with DISCONNECT 0x8B, publishes wills as the standard says and ends all sessions that are
// not durable. Afterwards Accept refuses. What is staged then is the store's to commit: who has made it closes it. ctx
// bounds the waiting for handshakes in progress. Calls after the first return nil.
func (e *Engine) Close(ctx context.Context) error {
	if !e.closing.CompareAndSwap(false, true) {
		return nil
	}
	e.cancel()
	err := e.workers.wait(ctx)
	for from := ""; ; {
		some := e.sessionsFrom(from)
		if len(some) == 0 {
			break
		}
		from = some[len(some)-1].clientID + "\x00"
		b := e.borrowBatch()
		for _, s := range some {
			if c := s.conn.Load(); c != nil {
				c.end(b, ending{reason: ReasonShutdown, code: packet.ServerShuttingDown, endSession: true})
			}
			if s.persisted.Load() == nil {
				e.drop(b, s, ReasonShutdown)
			}
		}
		b.release()
	}
	if err != nil {
		return fmt.Errorf("close: waiting for handshakes: %w", err)
	}
	return nil
}

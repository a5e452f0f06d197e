package engine

import (
	"cmp"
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
	"github.com/lacewing-mqtt/lacewing/engine/internal/inflight"
	"github.com/lacewing-mqtt/lacewing/engine/internal/monitor"
	"github.com/lacewing-mqtt/lacewing/engine/internal/permission"
	"github.com/lacewing-mqtt/lacewing/engine/internal/retained"
	"github.com/lacewing-mqtt/lacewing/engine/internal/timerwheel"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/internal/steady"
)

// Errors that the engine's methods wrap. Test for them with [errors.Is].
var (
	ErrNotFound = errors.New("not found")
	ErrBadTopic = errors.New("invalid topic")
	ErrQuota    = errors.New("quota exceeded")
	ErrExists   = errors.New("already exists")
	ErrStore    = errors.New("message store unavailable") // the store cannot be loaded, or cannot accept data
	// ErrNoMemory is the [ErrQuota] of a node that is under memory pressure.
	ErrNoMemory = fmt.Errorf("%w: %s", ErrQuota, limitMemory)
)

var errHalted = errors.New("the engine is halted")

// DefaultZoneName is the zone of listeners that do not name one. It always exists.
const DefaultZoneName = "external"

// Options configure [New]. The zero value is a single broker that persists nothing.
type Options struct {
	ID       string           // identifies the node; must be unique in a cluster
	Node     string           // node name in $SYS topics; the default is "emqx@127.0.0.1"
	Version  string           // published in $SYS/brokers/{node}/version
	SysDescr string           // published in $SYS/brokers/{node}/sysdescr; the default is "Lacewing"
	Logger   *slog.Logger     // nil discards the log
	Settings *Settings        // nil means DefaultSettings
	Zones    map[string]Zone  // if "external" is missing, it is created from DefaultZone
	Store    Store            // persists sessions and retained and delayed messages; may be nil
	Now      func() time.Time // replaces time.Now in tests; see Clock
	// HoldWills suspends the wills of restored sessions until ReleaseWill or ReleaseWills is called. A cluster sets it
	// because another node may have published them already.
	HoldWills bool
	// Tiebreaker makes an engine that always drains, and whose [Engine.PublishStored] returns [ErrTiebreaker].
	Tiebreaker bool
	// Replicated says that other nodes kept copies of Store when the previous process ended; see SetReplicated. No other
	// node has published its wills then, so the engine releases them itself.
	Replicated bool
	// QueueMemory is the memory, in bytes, that the queues of persistent sessions and outboxes may use together. Beyond it,
	// their messages move to disk if Store is a PageStore. With 0, all queues stay in memory.
	QueueMemory int64
	// LoadWatcher, if set, follows the progress of loading Store.
	LoadWatcher LoadWatcher
	// ClockCorrection, if set, returns what to add to the current system time to get the time on which a cluster has agreed. All
	// times that the engine shows, persists or sends include it. It must not block.
	ClockCorrection func(system time.Time) time.Duration
	// ClockInDoubt, if set, reports whether that time is still unknown after the start. Meanwhile, the downtime does not count toward
	// the expiry of restored data. It must not block.
	ClockInDoubt func() bool
	// ClockIsSet says that the clock is known to be right at the start. Otherwise, a step forward in the first hour counts as downtime.
	ClockIsSet bool
	// ClockAdvance, if set, returns how far the cluster's time may have been set forward since Store was last written. That much of the
	// apparent downtime does not count. It is called once, when the clock is not in doubt, and must not block.
	ClockAdvance func() time.Duration
	// TombstoneMemory limits the memory, in bytes, for the deletions of retained messages that a cluster remembers. The default and the
	// maximum are 64 MiB.
	TombstoneMemory int64
	// ReadAheadMemory is the memory, in bytes, for the input of paused clients. Beyond it, each of them still gets 4 KiB. The default and
	// the maximum are 64 MiB.
	ReadAheadMemory int64
	// MayRest, if set, lets a quiet engine that has no alarm and is in no cluster rest while it returns true. It then wakes only for its
	// deadlines, and once a minute. It must not block. Call [Engine.Wake] when its result changes.
	MayRest func() bool
}

// Engine is an MQTT broker. Its methods are safe for concurrent use.
type Engine struct {
	id                               string
	node, version, descr             string
	log                              *slog.Logger
	now                              func() time.Time
	clockCorrection                  func(time.Time) time.Duration
	clockInDoubt                     func() bool
	clockAdvance                     func() time.Duration
	clockWasSet                      bool
	customNow                        bool         // Options.Now was set
	timeline                         steady.Clock // see engine_time.go
	persistedSkew                    int64        // the timeline's skew when deadlines were last persisted; only Advance uses it
	started                          int64
	clock                            atomic.Int64 // the instant of the last Advance
	woke                             atomic.Int64 // when the last stall ended (see stallLimit); keep-alives restart from it
	settings                         atomic.Pointer[Settings]
	zones                            zoneTable
	origins                          *originSwitch
	limitsVersion                    atomic.Uint32 // incremented when a zone, a listener or a tenant has changed
	buckets                          keptBuckets
	mountpoints                      mountpoints
	tenants                          tenantTable
	shares                           shares
	hooks                            hookTable
	connectorLosses                  connectorLosses
	authenticators                   chain[authEntry]
	authorizers                      chain[permission.Entry]
	willsInProgress                  willsInProgress
	waitingWills                     waitingWills
	revocation                       revocation
	aclEpoch                         atomic.Uint64 // number of calls to CleanACLAll
	aclChanges                       atomic.Uint64 // the same, plus the calls to CleanACLOfUser
	userEpochs                       userSlots
	methods                          authMethods
	hasLogins                        atomic.Bool // see SetHasLogins
	refusedNewcomer, unmatched       eventAlarm
	loginAdvice                      callback[func() string]
	unverified                       eventAlarm
	foldedBanCheck                   callback[func(clientID, username string) bool]
	otherUsers, rechecks             loglimit.Limiter // limit the log lines about sessions of other users
	banCheck                         callback[func(clientID, username string, ip netip.Addr) bool]
	router                           router
	sessions                         sessionTable
	retainer                         retainer
	delayed                          delayed
	lanes                            []lane // one for each counter shard
	durable                          durability
	pager                            pager
	streams                          streamTable
	replies                          replies
	cluster                          cluster // see cluster.go, also for links, homes, losses, moves and guest
	links                            links
	homes                            homes
	handovers                        handovers
	held                             heldWills
	lostConns                        lostConnections
	losses                           losses
	space                            space
	moves                            moves
	hold                             atomic.Pointer[BackupHold] // set during a backup or restore
	listeners                        listenerTable
	wheel                            timerwheel.Wheel[timerOwner]
	dueTimers                        dueTimers
	alarms                           Alarms
	admission                        Admission
	busy                             monitor.BusyTopics
	traces                           atomic.Pointer[[]*trace]
	gauges                           gauges
	counters                         []counterShard
	batches                          sync.Pool
	batchCount                       atomic.Uint32
	pumps                            pumpList
	workers                          workers
	readAhead                        readAheadBudget
	sys                              sysTopics
	sweepDue                         int64
	sweeps                           atomic.Uint32
	ticks                            tickPlan
	scheduler                        periodic.Scheduler
	mayRest                          func() bool // see Options.MayRest
	closing                          atomic.Bool
	halted                           atomic.Bool                   // see Halt
	isRestoring                      atomic.Bool                   // see SetRestoring
	stopped                          chan struct{}                 // closed by Halt
	replicated                       atomic.Bool                   // see SetReplicated
	quorumLost                       bool                          // only Advance uses it
	guest                            *guest                        // nil unless the engine is a guest
	draining                         atomic.Bool                   // see Drain
	shutdownAnnounced                atomic.Bool                   // see AnnounceShutdown
	refusesPersistent                atomic.Bool                   // see RefusePersistent
	isTiebreaker                     bool                          // see Options.Tiebreaker
	refusal                          atomic.Uint32                 // see RefuseClients
	loginHold                        atomic.Pointer[chan struct{}] // see HoldLogins; closed when the hold ends
	overflows                        monitor.Overflows
	windowBackoffs                   inflight.Backoffs
	failureLogs                      failureLogs
	unportable                       unportableTexts
	misnamed                         loglimit.Limiter // limits the log lines about names that are invalid in a mountpoint
	delayedFailedLog, delayedFullLog loglimit.Limiter // limit the log lines about delayed messages
	ctx                              context.Context  // canceled by Close; ends blocking calls and background work
	cancel                           context.CancelFunc

	traceMu  sync.Mutex // a leaf lock; serializes the changes of traces
	stepping sync.Mutex // held during Advance, which publishes messages; guards the fields that only Advance uses
}

// New creates an engine and restores the content of o.Store, if any. Timers do not run until [Engine.Run] or
// [Engine.Advance] is called.
func New(o Options) (*Engine, error) { return newEngine(o, nil) }

func newEngine(o Options, g *guest) (*Engine, error) {
	e := &Engine{node: o.Node, version: o.Version, descr: o.SysDescr, log: o.Logger, now: o.Now, guest: g, stopped: make(chan struct{})}
	e.makeShards()
	if e.origins = new(originSwitch); g != nil {
		e.origins = g.host.origins
	}
	e.mayRest, e.scheduler.OnWake, e.ticks.wake = o.MayRest, e.resumeTicks, make(chan struct{}, 1)
	if e.node == "" {
		e.node = "emqx@127.0.0.1"
	}
	if e.descr == "" {
		e.descr = "Lacewing"
	}
	if strings.ContainsAny(e.node, "/+#\x00") {
		return nil, fmt.Errorf("%w: node name %q must not contain /, +, # or a zero byte", ErrBadSetting, e.node)
	}
	if e.log == nil {
		e.log = slog.New(slog.DiscardHandler)
	}
	if e.customNow = e.now != nil; !e.customNow {
		e.now = time.Now
	}
	if e.clockCorrection = o.ClockCorrection; e.clockCorrection == nil {
		e.clockCorrection = func(time.Time) time.Duration { return 0 }
	}
	e.clockInDoubt, e.clockWasSet = o.ClockInDoubt, o.ClockIsSet
	if e.clockAdvance = o.ClockAdvance; e.clockAdvance == nil {
		e.clockAdvance = func() time.Duration { return 0 }
	}
	var advance time.Duration // the store is restored on its own clock, and the first tick sees the difference as a step
	if e.clockInDoubt != nil && e.clockInDoubt() {
		e.timeline.Doubt()
	} else {
		advance = e.clockAdvance()
	}
	start := e.now()
	e.timeline.Start(start, e.clockCorrection(start)-advance)
	e.started, e.persistedSkew = e.timeline.At(start), e.timeline.Skew()
	e.clock.Store(e.started)
	e.wheel.Begin(e.started)
	e.batches.New = func() any { return e.NewBatch() }
	e.hooks.Store(&hookSet{})
	e.router.init()
	e.sessions.init(e)
	e.retainer.e, e.retainer.table = e, retained.NewTable()
	e.retainer.table.TombstoneMemory = o.TombstoneMemory
	e.id, e.retainer.clock.Node = o.ID, hlc.NodeOf(o.ID)|rand.Uint64()&hlc.ProcessBits
	e.isTiebreaker = o.Tiebreaker
	e.draining.Store(o.Tiebreaker)
	e.alarms.e, e.lostConns.e, e.admission.e, e.delayed.e = e, e, e, e
	e.durable.progress = make(chan struct{}, 1)
	e.pumps.wake, e.dueTimers.wake = make(chan struct{}, 1), make(chan struct{}, 1)
	e.ctx, e.cancel = context.WithCancel(context.Background())
	e.admission.claims.init(e)
	e.pager.init(e, o.Store, o.QueueMemory)
	e.readAhead.limit = min(cmp.Or(o.ReadAheadMemory, maxReadAheadMemory), maxReadAheadMemory)
	e.space.init(e)
	e.streams.init(e)
	if err := e.cluster.init(e); err != nil {
		return nil, err
	}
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
	if o.Store != nil {
		e.replicated.Store(o.Replicated)
		e.held.private = o.Replicated
		if err := e.restore(o.Store, o.HoldWills || o.Replicated, o.LoadWatcher); err != nil {
			return nil, err
		}
		e.cluster.finishRestore()
	}
	e.reportUnsetClock()
	return e, nil
}

// Configure replaces the settings. If any value is invalid, it changes nothing.
func (e *Engine) Configure(s Settings) error {
	if err := s.Validate(); err != nil {
		return err
	}
	old := e.settings.Swap(&s)
	e.scheduler.Wake()
	if old != nil && (old.ACLNoMatch != s.ACLNoMatch || old.ACLAllowLists != s.ACLAllowLists || old.ACLUnmounted != s.ACLUnmounted ||
		old.VerifyUsernames != s.VerifyUsernames || old.ACLCache != s.ACLCache) {
		e.CleanACLAll()
	}
	if old != nil && old.SharedStrategy != s.SharedStrategy {
		e.router.applyStrategies(e)
	}
	return nil
}

// Settings returns the current settings.
func (e *Engine) Settings() Settings { return *e.settings.Load() }

// maxOutput returns the limit on a connection's pending output in bytes.
func (s *Settings) maxOutput() int {
	if s.MaxOutput == 0 {
		return 1 << 20
	}
	return s.MaxOutput
}

// SetFoldedBanCheck sets the function that reports whether any spelling of a client ID or username is banned (see
// package fold). The function is called after a login that may accept other spellings, and receives "" for a name that
// it should not look up. It must not block. nil disables the check.
func (e *Engine) SetFoldedBanCheck(check func(clientID, username string) bool) {
	e.foldedBanCheck.set(check)
}

// SetBanCheck sets the function that reports whether a client is banned. It must not block. nil disables the check.
func (e *Engine) SetBanCheck(check func(clientID, username string, ip netip.Addr) bool) {
	e.banCheck.set(check)
}

// Uptime returns the time since [New].
func (e *Engine) Uptime() time.Duration { return time.Duration(e.time() - e.started) }

// Node returns the node's name.
func (e *Engine) Node() string { return e.node }

// Close disconnects all clients with reason code 0x8B, publishes their wills as the standard requires, and ends all
// sessions that are not persisted. Listeners reject connections afterwards. ctx limits the wait for logins and other
// background work. Further calls return nil. After [Engine.Halt], Close only waits.
//
// Close does not close the store. The caller closes it afterwards, which commits the last changes.
func (e *Engine) Close(ctx context.Context) error {
	if e.closing.Swap(true) && !e.halted.Load() {
		return nil
	}
	e.cancel()
	err := e.workers.wait(ctx)
	e.links.awaitAcknowledgments(ctx)
	e.links.collectAcknowledgments(ctx)
	for from := ""; !e.halted.Load(); {
		some := e.sessions.chunkFrom(from)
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
	err = cmp.Or(err, e.sessions.ending.awaitReports(ctx)) // their wills have to reach the store before it closes
	e.forgetShared()
	if err != nil {
		return fmt.Errorf("close engine: wait for logins and background work: %w", err)
	}
	return nil
}

// A callback holds a function of the type F that can be replaced while the engine runs. The zero value holds nil.
type callback[F any] struct{ current atomic.Pointer[F] }

func (c *callback[F]) set(f F) { c.current.Store(&f) }

// get returns the function, or nil.
func (c *callback[F]) get() (f F) {
	if p := c.current.Load(); p != nil {
		return *p
	}
	return f
}

// The compiler follows the fields and method signatures of every imported type, exported or not. In each importer, it
// compiles all methods of the generic instances that it reaches. These wrappers end that path. They are not interfaces,
// because the message path needs its calls inlined and its arguments on the stack. "make import-check" guards the result.

type (
	routeTrie struct{ trie any } // a *routeTrieOf
	tailTrie  struct{ trie any } // a *tailTrieOf
	partTrie  struct{ trie any } // a *partTrieOf
	filterSet struct{ trie any } // a *filterSetOf, or nil

	routeTrieOf = topic.Trie[filterNode, *filterNode]
	tailTrieOf  = topic.Trie[tailFilter, *tailFilter]
	partTrieOf  = topic.Trie[partNode, *partNode]
	filterSetOf = topic.Trie[plainFilter, *plainFilter]
)

func newRouteTrie() routeTrie                     { return routeTrie{new(routeTrieOf)} }
func (t routeTrie) Len() int                      { return t.trie.(*routeTrieOf).Len() }
func (t routeTrie) Generation() uint64            { return t.trie.(*routeTrieOf).Generation() }
func (t routeTrie) Peek(h uint64) *filterNode     { return t.trie.(*routeTrieOf).Peek(h) }
func (t routeTrie) Get(filter string) *filterNode { return t.trie.(*routeTrieOf).Get(filter) }
func (t routeTrie) Exact(name []byte, h uint64) *filterNode {
	return t.trie.(*routeTrieOf).Exact(name, h)
}
func (t routeTrie) Wild(name []byte, dst []*filterNode) []*filterNode {
	return t.trie.(*routeTrieOf).Wild(name, dst)
}
func (t routeTrie) Match(name []byte, dst []*filterNode) []*filterNode {
	return t.trie.(*routeTrieOf).Match(name, dst)
}
func (t routeTrie) GetOrInsert(filter string, newValue func() *filterNode) (value *filterNode, inserted bool) {
	return t.trie.(*routeTrieOf).GetOrInsert(filter, newValue)
}
func (t routeTrie) Delete(filter string) (old *filterNode) {
	return t.trie.(*routeTrieOf).Delete(filter)
}

func newTailTrie() tailTrie { return tailTrie{new(tailTrieOf)} }
func (t tailTrie) Match(name []byte, dst []*tailFilter) []*tailFilter {
	return t.trie.(*tailTrieOf).Match(name, dst)
}
func (t tailTrie) GetOrInsert(filter string, newValue func() *tailFilter) (value *tailFilter, inserted bool) {
	return t.trie.(*tailTrieOf).GetOrInsert(filter, newValue)
}
func (t tailTrie) Delete(filter string) (old *tailFilter) { return t.trie.(*tailTrieOf).Delete(filter) }

func newPartTrie() partTrie                    { return partTrie{new(partTrieOf)} }
func (t partTrie) Get(filter string) *partNode { return t.trie.(*partTrieOf).Get(filter) }
func (t partTrie) Match(name []byte, dst []*partNode) []*partNode {
	return t.trie.(*partTrieOf).Match(name, dst)
}
func (t partTrie) GetOrInsert(filter string, newValue func() *partNode) (value *partNode, inserted bool) {
	return t.trie.(*partTrieOf).GetOrInsert(filter, newValue)
}
func (t partTrie) Delete(filter string) (old *partNode) { return t.trie.(*partTrieOf).Delete(filter) }

type plainFilter string

// Key returns the filter.
func (f *plainFilter) Key() string { return string(*f) }

// set adds or removes a filter.
func (s *filterSet) set(filter string, isMember bool) {
	if s.trie == nil {
		s.trie = new(filterSetOf)
	}
	if t := s.trie.(*filterSetOf); isMember {
		t.GetOrInsert(filter, func() *plainFilter { return new(plainFilter(filter)) })
	} else {
		t.Delete(filter)
	}
}

// matches reports whether a filter of s matches a topic.
func (s *filterSet) matches(name string) bool {
	return s.trie != nil && len(s.trie.(*filterSetOf).Match([]byte(name), nil)) > 0
}

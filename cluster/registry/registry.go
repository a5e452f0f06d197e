// Package registry is the distributed client registry of a cluster. It records the home node of every client, so that a
// client ID has only one session, and it publishes the wills of a node that fails. It does no I/O: [Sessions] connects it to
// the engine, and [Calls] to the other nodes. DESIGN.md describes the protocol.
package registry

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/longlock"
	"github.com/lacewing-mqtt/lacewing/internal/steady"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Values of cluster.minority.connect, which decides about clients that connect to a node without a quorum.
const (
	RefusePersistent = "refuse_persistent" // reject only clients that request a persistent session
	RefuseAll        = "refuse_all"
	AllowAll         = "allow"
)

// The limits of one call.
const (
	ClaimsPerCall  = 256
	ReportsPerCall = 1024
)

var (
	// ErrUnavailable means that a call may succeed later or on another node.
	ErrUnavailable = errors.New("temporarily unavailable")
	// ErrRefused means that a call was rejected, and that retrying will not help.
	ErrRefused = errors.New("refused")
)

const (
	claimExpiry         = 15 * time.Second // until an unsettled claim is dropped
	homeRecheck         = 2 * time.Second  // between two claims for a session whose replicated home is down
	callTimeout         = 2 * time.Second
	rowsPerPage         = 2000
	scanPerPage         = 100_000 // sessions examined for one page
	bytesPerCall        = 4 << 20 // total size of the wills in one call
	maxReplicatedWill   = 4 << 20 // a larger will is lost if its node fails
	maxOutbox           = 1 << 20 // queued reports per node
	memberCheckInterval = 30 * time.Second
)

// Sessions is the part of the local engine that the registry uses.
type Sessions interface {
	// ClaimsFrom calls yield for each session in client ID order, starting at from, until yield returns false. held
	// means that the session had a will before a restart, which is now waiting for ReleaseWill.
	ClaimsFrom(from string, yield func(clientID string, f engine.Fence, p engine.Presence, held bool) bool)
	// MovedFrom is like ClaimsFrom, for sessions that are moving or have moved between this node and another. See
	// [engine.Engine.MovedFrom].
	MovedFrom(from string, yield func(clientID string, f engine.Fence, node string) bool)
	Discard(clientID string, f engine.Fence) bool
	PublishWill(clientID string, w engine.StoredWill)
	// IsForwardingFor reports whether a will that PublishWill has got is still on its way to other nodes.
	IsForwardingFor(clientID string) bool
	// HasRestoredMessagesOf reports the same for what the client had left on this node's links before a restart.
	HasRestoredMessagesOf(clientID string) bool
	// ReportDisconnected reports that a client lost its connection because its node is down. w is zero if it had no will.
	ReportDisconnected(clientID string, f engine.Fence, w engine.StoredWill)
	// ReleaseWill publishes the held will of a session when it is due, or drops it.
	ReleaseWill(clientID string, f engine.Fence, publish bool)
}

// Calls is the RPC client for the registries of other nodes, which are addressed by ID. The Serve methods of
// [Registry] are the server side.
type Calls interface {
	Claim(ctx context.Context, node string, epoch uint64, claims []Claim) ([]Grant, error)
	Report(ctx context.Context, node string, epoch uint64, resync bool, reports []Report) error
	Pull(ctx context.Context, node string, epoch uint64, shards ShardSet, from string) (Page, error)
	BeginMove(ctx context.Context, node string, r engine.MoveRequest) (engine.MoveState, error)
	CommitMove(ctx context.Context, node string, r engine.MoveCommit) (engine.MoveResult, error)
}

// Claim asks a shard's owner to make the calling node the home of a client. A retry has the same token.
type Claim struct{ ClientID, Token string }

// Grant is the response to a claim.
type Grant struct {
	State  GrantState
	Fence  engine.Fence
	Holder string // see engine.Claim
	Held   engine.Fence
	Lost   bool // Holder is down; if Held is zero, it is unknown whether Holder has a session
}

// GrantState is the outcome of a claim.
type GrantState string

// The outcomes of a claim.
const (
	Granted GrantState = "granted"
	Busy    GrantState = "busy"    // another claim is unsettled, or the shard is not ready
	Refused GrantState = "refused" // the called node does not own the shard
)

// Report tells another node about a change to a client's session, or orders it to act on one.
type Report struct {
	Kind     ReportKind
	ClientID string
	Fence    engine.Fence
	Presence engine.Presence // ReportConnecting, ReportPresent, ReportRelocated
	Home     string          // ReportRelocated: the ID of the home node
	Since    uint64          // ReportRelocated: the home node's incarnation
	Boot     string          // ReportRelocated: the home node's incarnation
}

// ReportKind is the type of a report. Its values are part of the wire format.
type ReportKind string

// Reports go to a shard's owner or backup owner. Orders go from there to a client's home node.
const (
	ReportConnecting ReportKind = "coming" // a client with this will is about to be accepted
	ReportPresent    ReportKind = "have"   // the session is on the reporting node
	ReportEnded      ReportKind = "gone"   // the session has ended
	ReportAbandoned  ReportKind = "left"   // the claim was not used
	ReportRelocated  ReportKind = "lost"   // the session is on a third node, which is down or has just adopted it

	OrderDiscard     ReportKind = "discard" // discard the session, because a newer one exists elsewhere
	OrderPublishWill ReportKind = "publish" // publish the will that has been held since a restart
	OrderDropWill    ReportKind = "drop"    // drop that will
)

// Page is one page of a node's clients.
type Page struct {
	Rows  []Row
	Moved []Move
	Next  string // the first client ID of the next page, or "" on the last page
}

// Move is a session that is moving or has moved between the reporting node and another node.
type Move struct {
	ClientID string
	Fence    engine.Fence // of the claim that started the move
	To       string       // ID of the other node
}

// Row is one session in a Page.
type Row struct {
	ClientID string
	Fence    engine.Fence
	Presence engine.Presence
	Held     bool // see Sessions.ClaimsFrom
}

// Options are the dependencies of a registry. All except Home, RulesOut, IsHosted, Logger, Now and ClockCorrection are required.
//
// The registry knows homes only. In its code, "node" means the ID of a home, and "member" a home that is not retired.
type Options struct {
	Self, Boot string // the node's ID and boot ID
	Sessions   Sessions
	Calls      Calls
	Liveness   func() raftstore.Liveness
	Changed    func() <-chan struct{} // returns a channel that is closed when Liveness next changes
	HoldsLease func(epoch uint64) bool
	QuorumLost func() bool
	Members    func() []string                  // the IDs of all members
	Home       func(id string) raftstore.Home   // the home's row in the metadata, or the zero value
	RulesOut   func(home, clientID string) bool // whether the copies of a home that is down have no session for the client
	IsHosted   func(home string) bool           // whether the node that hosts the home responds
	Minority   string                           // RefusePersistent, RefuseAll or AllowAll
	Logger     *slog.Logger
	Now        func() time.Time
	// ClockCorrection returns what must be added to a local time to get the cluster's time.
	ClockCorrection func(time.Time) time.Duration
}

// Registry is this node's part of the distributed client registry, which records the home node of every client and so
// ensures that a client ID has only one session in the cluster. Client IDs are hashed into shards. Each shard has an
// owner, which grants claims, and a backup owner, which tracks the owner's own clients. See DESIGN.md.
//
// Registry implements [engine.Homes] and is safe for concurrent use.
type Registry struct {
	o      Options
	log    *slog.Logger
	now    func() time.Time
	clock  steady.Clock // for will deadlines
	view   atomic.Pointer[homeView]
	shards [shardCount]homeShard
	fences atomic.Uint64 // the Count of the last fence issued
	tokens atomic.Uint64
	rounds atomic.Uint64 // orders the requests for pulls and the starts of pulls
	stats  homeCounters

	scheduled chan struct{}  // tells the will loop about a new will
	publishMu longlock.Mutex // held while the due wills of a shard are published

	viewMu   longlock.Mutex // held while a new view is applied to the shards
	mu       sync.Mutex
	outboxes map[string]*outbox // guarded by mu: by node ID
	pulls    map[string]*homePull

	background sync.WaitGroup
	ctx        context.Context
	stop       context.CancelFunc
}

var (
	_ engine.Homes        = (*Registry)(nil)
	_ engine.ClaimChecker = (*Registry)(nil)
)

// New starts a registry, which runs until Close.
func New(o Options) *Registry {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.ClockCorrection == nil {
		o.ClockCorrection = func(time.Time) time.Duration { return 0 }
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Home == nil {
		o.Home = func(string) raftstore.Home { return raftstore.Home{} }
	}
	if o.RulesOut == nil {
		o.RulesOut = func(string, string) bool { return false }
	}
	if o.IsHosted == nil {
		o.IsHosted = func(string) bool { return false }
	}
	r := &Registry{o: o, scheduled: make(chan struct{}, 1), log: o.Logger, now: o.Now, outboxes: map[string]*outbox{}, pulls: map[string]*homePull{}}
	r.ctx, r.stop = context.WithCancel(context.Background())
	r.clock.Start(r.now(), o.ClockCorrection(r.now()))
	changed := o.Changed()
	r.applyLiveness(o.Liveness())
	r.background.Go(func() { r.followLiveness(changed) })
	r.background.Go(r.willLoop)
	return r
}

// Close stops the background work and waits for it.
func (r *Registry) Close() {
	r.mu.Lock()
	r.stop()
	r.mu.Unlock()
	r.background.Wait()
}

// Flush waits until all queued reports have been delivered, or ctx ends.
func (r *Registry) Flush(ctx context.Context) {
	for r.Stats().Outbox > 0 {
		select {
		case <-ctx.Done():
			return
		case <-r.ctx.Done():
			return
		case <-time.After(5 * time.Millisecond):
		}
	}
}

// followLiveness applies each new liveness table.
func (r *Registry) followLiveness(changed <-chan struct{}) {
	for {
		select {
		case <-r.ctx.Done():
			return
		case <-changed:
		}
		changed = r.o.Changed()
		r.applyLiveness(r.o.Liveness())
	}
}

var (
	errMinority = errors.New("this node cannot reach a quorum")
	errNotUp    = errors.New("this node is not marked up yet")
	errBusy     = errors.New("another claim for the client is in progress, or its shard is not ready")
	errNotOwner = errors.New("the shard is owned by another node")
	errNoLease  = errors.New("the shard's owner has no lease from the leader")

	errAwaitsAdoption = errors.New("the session may be in a replicated home that is not available yet")
)

// Self implements [engine.Homes].
func (r *Registry) Self() string { return r.o.Self }

// Claim implements [engine.Homes].
func (r *Registry) Claim(ctx context.Context, clientID string, durable bool) (engine.Claim, error) {
	token := r.newToken()
	var lastErr error
	for pause := 5 * time.Millisecond; ; pause = min(2*pause, 100*time.Millisecond) {
		v := r.view.Load()
		if v.epoch == 0 {
			return engine.Claim{}, nil
		}
		if !r.o.HoldsLease(v.epoch) && r.o.QuorumLost() {
			return r.claimWithoutQuorum(durable)
		}
		err := errNotUp
		if v.up[r.o.Self].Boot == r.o.Boot {
			var g Grant
			g, err = r.askOwner(ctx, v, Claim{clientID, token})
			switch {
			case errors.Is(err, errNotOwner):
				token = r.newToken() // the outbox abandons a late grant for the old token, which a retry must not share
			case err != nil:
			case g.State == Granted && g.Lost && r.o.Home(g.Holder).Replicated() && (durable || r.awaitsWill(g)):
				r.sendReport(Report{Kind: ReportAbandoned, ClientID: clientID, Fence: g.Fence})
				token, err = r.newToken(), errAwaitsAdoption
				v.awaitHome(ctx, g.Holder)
			case g.State == Granted:
				r.stats.claims.Add(1)
				return engine.Claim{Fence: g.Fence, Holder: g.Holder, Held: g.Held, Lost: g.Lost}, nil
			case g.State == Busy:
				err = errBusy
			default:
				err = errNotOwner
			}
		}
		if lastErr == nil || !errors.Is(err, ctx.Err()) { // prefer a real failure to the caller's timeout
			lastErr = err
		}
		select {
		case <-ctx.Done():
			r.stats.refused.Add(1)
			return engine.Claim{}, fmt.Errorf("%w: %w", ctx.Err(), lastErr)
		case <-r.ctx.Done():
			return engine.Claim{}, r.ctx.Err()
		case <-time.After(pause):
		}
	}
}

// willGrace is how long a clean start waits for a replicated home that is down, and that no node is loading.
const willGrace = 30 * time.Second

// awaitsWill reports whether a clean start waits for the replicated home that g names, which is down. Its journal may have the client's
// will or an earlier session. That also applies after a graceful shutdown, which does not wait for a broken link.
func (r *Registry) awaitsWill(g Grant) bool {
	v := r.view.Load() // the home may have been marked down while the claim was queued
	return g.Held != (engine.Fence{}) && (r.now().Sub(v.downAt[g.Holder]) < willGrace || r.o.IsHosted(g.Holder))
}

// IsClaimValid implements [engine.ClaimChecker].
func (r *Registry) IsClaimValid(clientID string, f engine.Fence) bool {
	return r.view.Load().claimsSince[shardOf(clientID)] <= f.Epoch
}

func (r *Registry) newToken() string {
	return r.o.Boot + "." + strconv.FormatUint(r.tokens.Add(1), 36)
}

// claimWithoutQuorum applies the minority policy. An accepted client gets the zero fence.
func (r *Registry) claimWithoutQuorum(durable bool) (engine.Claim, error) {
	if r.o.Minority == RefuseAll || durable && (r.o.Minority != AllowAll || r.o.Home(r.o.Self).Replicated()) {
		r.stats.refused.Add(1)
		return engine.Claim{}, errMinority
	}
	r.stats.alone.Add(1)
	return engine.Claim{}, nil
}

// askOwner sends a claim to the owner of the client's shard, which may be this node.
func (r *Registry) askOwner(ctx context.Context, v *homeView, c Claim) (Grant, error) {
	owner := v.owner(shardOf(c.ClientID))
	if owner == r.o.Self {
		if !r.o.HoldsLease(v.epoch) {
			return Grant{}, errNoLease
		}
		return r.grant(v, owner, c), nil
	}
	return r.outboxFor(owner).claim(ctx, v, c)
}

// Announce implements [engine.Homes].
func (r *Registry) Announce(ctx context.Context, clientID string, f engine.Fence, p engine.Presence) {
	p = r.limitPresence(clientID, p)
	rep := Report{Kind: ReportConnecting, ClientID: clientID, Fence: f, Presence: p}
	if p.Will == nil {
		rep.Kind = ReportPresent
	}
	for ctx.Err() == nil {
		v := r.view.Load()
		n := shardOf(clientID)
		to := v.backupOwner(n, r.o.Self) // the node that owns the shard if this one fails
		if to == "" || v.up[r.o.Self].Boot != r.o.Boot {
			return
		}
		if p.Will == nil && to == v.owner(n) && r.IsClaimValid(clientID, f) {
			return // the owner remembers the claim if this node dies before it is settled
		}
		if b := r.outboxFor(to); b.put(rep, v.epoch) && b.await(ctx, rep) && r.view.Load() == v {
			return
		}
	}
}

// Settle implements [engine.Homes].
func (r *Registry) Settle(clientID string, f engine.Fence, taken bool, p engine.Presence) {
	if taken {
		r.sendReport(Report{Kind: ReportPresent, ClientID: clientID, Fence: f, Presence: r.limitPresence(clientID, p)})
		return
	}
	r.sendReport(Report{Kind: ReportAbandoned, ClientID: clientID, Fence: f})
}

// Renew implements [engine.Homes].
func (r *Registry) Renew(clientID string, f engine.Fence, p engine.Presence) {
	r.sendReport(Report{Kind: ReportPresent, ClientID: clientID, Fence: f, Presence: r.limitPresence(clientID, p)})
}

// Forget implements [engine.Homes].
func (r *Registry) Forget(clientID string, f engine.Fence) {
	r.sendReport(Report{Kind: ReportEnded, ClientID: clientID, Fence: f})
}

// Moved implements [engine.Homes].
func (r *Registry) Moved(clientID string, f engine.Fence, to string) {
	p := Report{Kind: ReportRelocated, ClientID: clientID, Fence: f, Home: to}
	v, n := r.view.Load(), shardOf(clientID)
	if inc, up := v.incarnations[to]; up {
		p.Since, p.Boot = inc.Value().since, inc.Value().boot
	}
	// A new home that owns the shard can fail before it has told the backup owner, and the stub can end before that node pulls it.
	// The failure of a replicated home makes the shard unsure instead.
	if backup := v.backupOwner(n, to); v.owner(n) == to && backup != "" && !r.o.Home(to).Replicated() {
		if backup == r.o.Self {
			r.applyReport(backup, p)
		} else {
			r.outboxFor(backup).put(p, v.epoch)
		}
	}
	// If this node owns the shard, the backup owner has the old entry, and would publish its will when this node fails.
	if backup := v.backupOwner(n, r.o.Self); v.owner(n) == r.o.Self && backup != "" && !r.o.Home(r.o.Self).Replicated() {
		r.outboxFor(backup).put(Report{Kind: ReportEnded, ClientID: clientID, Fence: f}, v.epoch)
	}
	r.sendReport(p)
}

// limitPresence removes a will that is too large to replicate.
func (r *Registry) limitPresence(clientID string, p engine.Presence) engine.Presence {
	if p.Will != nil && willSize(p.Will) > maxReplicatedWill {
		r.stats.largeWills.Add(1)
		r.log.Debug("will is too large to replicate to another node", "clientid", clientID)
		return engine.Presence{Transient: p.Transient}
	}
	return p
}

func willSize(w *engine.StoredWill) int {
	if w == nil {
		return 0
	}
	return len(w.Message.Payload) + len(w.Message.Properties) + len(w.Message.Topic)
}

// sendReport queues a report for the shard's owner. If that is this node, it applies the report and queues it for the
// backup owner.
func (r *Registry) sendReport(p Report) {
	for {
		v := r.view.Load()
		if v.up[r.o.Self].Boot != r.o.Boot {
			return // the owners pull all sessions once this node is marked up
		}
		n := shardOf(p.ClientID)
		to := v.owner(n)
		if to == r.o.Self {
			r.applyReport(r.o.Self, p)
			to = v.backupOwner(n, r.o.Self)
			if p.Kind == ReportRelocated {
				to = ""
			}
		}
		if (to == "" || r.outboxFor(to).put(p, v.epoch)) && r.view.Load() == v {
			return
		} // otherwise the view has changed, and the report may have gone to the wrong node
	}
}

// sendOrder queues an order for a client's home node.
func (r *Registry) sendOrder(node string, kind ReportKind, clientID string, f engine.Fence) {
	p := Report{Kind: kind, ClientID: clientID, Fence: f}
	if kind == OrderDiscard {
		r.stats.discards.Add(1)
	}
	r.outboxFor(node).put(p, math.MaxUint64) // queued even for this node, because the caller may hold a shard lock
}

// applyOrder carries out an order from an owner or backup owner.
func (r *Registry) applyOrder(p Report) {
	switch p.Kind {
	case OrderDiscard:
		if r.o.Sessions.Discard(p.ClientID, p.Fence) {
			r.stats.discarded.Add(1)
			r.log.Debug("session discarded: the client has a newer session on another node", "clientid", p.ClientID)
		}
	case OrderPublishWill, OrderDropWill:
		r.o.Sessions.ReleaseWill(p.ClientID, p.Fence, p.Kind == OrderPublishWill)
	}
}

// ServeReports applies a batch of reports from another node. resync means that the sender has dropped reports, so all
// of its sessions must be pulled again.
func (r *Registry) ServeReports(from string, epoch uint64, resync bool, reports []Report) error {
	v := r.view.Load()
	if err := v.checkCaller(from, epoch); err != nil {
		return err
	}
	if len(reports) > ReportsPerCall {
		return fmt.Errorf("%w: more than %d reports", ErrRefused, ReportsPerCall)
	}
	for _, p := range reports {
		switch p.Kind {
		case ReportConnecting, ReportPresent, ReportEnded, ReportAbandoned, ReportRelocated:
			r.applyReport(from, p)
		case OrderDiscard, OrderPublishWill, OrderDropWill:
			r.applyOrder(p)
		}
	}
	if resync {
		r.pullAgain(from)
	}
	return nil
}

// homeCounters back the counters in Stats.
type homeCounters struct {
	claims, refused, alone, granted, busy               atomic.Int64
	published, discards, discarded, largeWills          atomic.Int64
	pulled, overflows, lapsed, failedCalls, reportsSent atomic.Int64
}

// Stats are the metrics of a registry: gauges first, then counters.
type Stats struct {
	Epoch     uint64
	Entries   int64 // clients tracked as owner or backup owner
	Unsettled int64 // claims that were granted but not settled
	Waiting   int64 // pending wills of clients whose node is down
	Outbox    int64 // queued reports
	Unready   int64 // shards that are still being pulled from other nodes
	Unsure    int64 // owned shards for which some member has not reported its clients

	Claims, Refused, Alone   int64 // claims for local clients: granted, failed, and accepted without a quorum
	Granted, Busy, Lapsed    int64 // claims handled as owner: granted, told to retry, and expired
	Published                int64 // wills published for clients of other nodes
	Discards, Discarded      int64 // discard orders sent, and local sessions discarded
	Pulled                   int64 // sessions received in pulls
	Overflows, LargeWills    int64 // outbox overflows, and wills too large to replicate
	FailedCalls, ReportsSent int64
}

// Stats returns the current metrics.
func (r *Registry) Stats() Stats {
	c := &r.stats
	s := Stats{
		Epoch: r.view.Load().epoch, Claims: c.claims.Load(), Refused: c.refused.Load(), Alone: c.alone.Load(), Granted: c.granted.Load(),
		Busy: c.busy.Load(), Lapsed: c.lapsed.Load(), Published: c.published.Load(), Discards: c.discards.Load(), Discarded: c.discarded.Load(),
		Pulled: c.pulled.Load(), Overflows: c.overflows.Load(), LargeWills: c.largeWills.Load(), FailedCalls: c.failedCalls.Load(), ReportsSent: c.reportsSent.Load(),
	}
	for n := range r.shards {
		sh := &r.shards[n]
		sh.mu.Lock()
		s.Entries += int64(len(sh.entries))
		s.Unsettled += int64(len(sh.claims))
		s.Waiting += int64(len(sh.wills))
		if len(sh.awaiting) > 0 {
			s.Unready++
		}
		if len(sh.unsure) > 0 {
			s.Unsure++
		}
		sh.mu.Unlock()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, b := range r.outboxes {
		s.Outbox += int64(b.pending())
	}
	return s
}

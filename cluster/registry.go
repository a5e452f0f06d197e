package cluster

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
	"github.com/lacewing-mqtt/lacewing/internal/steady"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// What becomes of clients that connect to a node without a majority.
const (
	RefusePersistent = "refuse_persistent" // those that ask for a session that stays
	RefuseAll        = "refuse_all"
	AllowAll         = "allow"
)

const (
	claimExpiry         = 15 * time.Second // an unsettled claim is over
	shardWait           = 2 * time.Second  // for what other nodes know of a shard that is new here
	registryCallTimeout = 2 * time.Second  // for the answer to one call
	claimsPerCall       = 256
	reportsPerCall      = 1024
	rowsPerPage         = 2000
	scanPerPage         = 100_000 // sessions that are looked at for a page
	bytesPerCall        = 4 << 20 // of wills in one call
	maxReplicatedWill   = 4 << 20 // a larger will dies with its node
	maxOutbox           = 1 << 20 // reports that wait for one node
	memberCheckInterval = 30 * time.Second
)

// Sessions is what the registry asks of the engine of its node.
type Sessions interface {
	// ClaimsFrom calls yield for every session from a client id on, in order, until that says false. held: it had a will before a restart and
	// waits for ReleaseWill.
	ClaimsFrom(from string, yield func(clientID string, f engine.Fence, p engine.Presence, held bool) bool)
	// MovedFrom calls yield for every client from a client id on, in order, that another node knows more of: see [engine.Engine.MovedFrom].
	MovedFrom(from string, yield func(clientID string, f engine.Fence, node string) bool)
	Discard(clientID string, f engine.Fence) bool
	PublishWill(clientID string, w engine.StoredWill)
	// ReportDisconnected reports that a client with a will lost its connection because its node is down.
	ReportDisconnected(clientID string, f engine.Fence, w engine.StoredWill)
	// ReleaseWill publishes the held will of a session when it is due, or forgets it.
	ReleaseWill(clientID string, f engine.Fence, publish bool)
}

// HomeCalls reaches the registries of other nodes, known by their identities. The Serve methods of [Registry] are the other end.
type HomeCalls interface {
	Claim(ctx context.Context, node string, epoch uint64, claims []HomeClaim) ([]HomeGrant, error)
	Report(ctx context.Context, node string, epoch uint64, resync bool, reports []HomeReport) error
	Pull(ctx context.Context, node string, epoch uint64, shards ShardSet, from string) (HomePage, error)
	BeginMove(ctx context.Context, node string, r engine.MoveRequest) (engine.MoveState, error)
	CommitMove(ctx context.Context, node string, r engine.MoveCommit) (engine.MoveResult, error)
}

// HomeClaim asks for a client identifier. Who repeats a claim repeats its token.
type HomeClaim struct{ ClientID, Token string }

// HomeGrant is what a claim came to.
type HomeGrant struct {
	State  GrantState
	Fence  engine.Fence
	Holder string // see engine.Claim
	Held   engine.Fence
	Lost   bool // with Held zero: the owner does not know whether Holder, a member that has not told, has a session
}

// GrantState says whether a claim was granted.
type GrantState string

// The states of a claim.
const (
	Granted GrantState = "granted"
	Busy    GrantState = "busy"    // another claim is not settled, or the shard is not ready
	Refused GrantState = "refused" // this node is not the owner
)

// HomeReport tells another node what has become of a client.
type HomeReport struct {
	Kind     ReportKind
	ClientID string
	Fence    engine.Fence
	Presence engine.Presence // of Have and Lost
	Home     string          // of Lost
	Since    uint64          // of Lost
	Boot     string          // of Lost
}

// ReportKind is what a report says.
type ReportKind string

// The kinds of reports: to owner and keeper, and below from them.
const (
	ReportConnecting ReportKind = "coming" // the client is about to be let in, and leaves this will; from level 3 on
	ReportPresent    ReportKind = "have"   // the client is here
	ReportEnded      ReportKind = "gone"   // its session has ended
	ReportAbandoned  ReportKind = "left"   // the claim came to nothing
	ReportRelocated  ReportKind = "lost"   // a client of another node: of one that is down, from who has kept it so far, or of one that it has just moved to

	OrderDiscard     ReportKind = "discard" // the session is elsewhere since
	OrderPublishWill ReportKind = "publish" // the will that it had before a restart is to be published
	OrderDropWill    ReportKind = "drop"    // that will is not
)

// HomePage is a part of the clients of a node.
type HomePage struct {
	Rows  []HomeRow
	Moved []HomeMoved
	Next  string // where the next page begins; "" at the end
}

// HomeMoved is a client that another node than the one that is asked knows more of: its session has moved there, or was to come from there.
type HomeMoved struct {
	ClientID string
	Fence    engine.Fence // of the claim that it moved under
	To       string       // identity of the other node
}

// HomeRow is a client of a node.
type HomeRow struct {
	ClientID string
	Fence    engine.Fence
	Presence engine.Presence
	Held     bool // see Sessions.ClaimsFrom
}

// connectingLevel is the feature level from which on all members know Coming.
const connectingLevel = 3

// RegistryOptions say what a registry stands on. All but Logger and Now are needed.
type RegistryOptions struct {
	Self, Boot string // identity of the node and name of its process
	Sessions   Sessions
	Calls      HomeCalls
	Liveness   func() raftstore.Marks
	Changed    func() <-chan struct{} // closed at the next change of Marks; taken before Marks is called
	HoldsLease func(epoch uint64) bool
	QuorumLost func() bool
	Members    func() []string // identities of the nodes that are in the cluster
	Level      func() int      // of the features that all of them know
	Minority   string          // RefusePersistent, RefuseAll or AllowAll
	Logger     *slog.Logger
	Now        func() time.Time
}

// Registry is a node's part in the registry of clients: see DESIGN.md. It implements [engine.Homes]. Its methods may be called from any
// goroutine.
type Registry struct {
	o      RegistryOptions
	log    *slog.Logger
	now    func() time.Time
	clock  steady.Clock // the timeline of wills
	view   atomic.Pointer[homeView]
	shards [shardCount]homeShard
	fences atomic.Uint64 // the last count given
	tokens atomic.Uint64
	stats  homeCounters

	viewMu   sync.Mutex // held while the view changes
	mu       sync.Mutex
	outboxes map[string]*outbox // guarded by mu: by node
	pulls    map[string]*homePull

	background sync.WaitGroup
	ctx        context.Context
	stop       context.CancelFunc
}

var _ engine.Homes = (*Registry)(nil)

// NewRegistry makes the registry of a node. It works until Close.
func NewRegistry(o RegistryOptions) *Registry {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	r := &Registry{o: o, log: o.Logger, now: o.Now, outboxes: map[string]*outbox{}, pulls: map[string]*homePull{}}
	r.ctx, r.stop = context.WithCancel(context.Background())
	r.clock.Start(r.now())
	changed := o.Changed()
	r.applyLiveness(o.Liveness())
	r.background.Go(func() { r.followLiveness(changed) })
	r.background.Go(r.willLoop)
	return r
}

// Close ends what goes on in the background.
func (r *Registry) Close() {
	r.mu.Lock()
	r.stop()
	r.mu.Unlock()
	r.background.Wait()
}

// Flush waits until the other nodes know what they were told, or ctx ends.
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

// followLiveness keeps the view up with the marks.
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
	errMinority = errors.New("this node has no majority")
	errNotUp    = errors.New("this node is not marked up yet")
	errBusy     = errors.New("another connection of the client is being made, or its shard is not ready")
	errNotOwner = errors.New("another node is the owner")
	errNoLease  = errors.New("the owner is not sure of its part")
)

// Self implements [engine.Homes].
func (r *Registry) Self() string { return r.o.Self }

// Claim implements [engine.Homes].
func (r *Registry) Claim(ctx context.Context, clientID string, durable bool) (engine.Claim, error) {
	token := r.o.Boot + "." + strconv.FormatUint(r.tokens.Add(1), 36)
	var lastErr error // of the last try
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
			var g HomeGrant
			g, err = r.askOwner(ctx, v, HomeClaim{clientID, token})
			switch {
			case err != nil:
			case g.State == Granted:
				r.stats.claims.Add(1)
				return engine.Claim{Fence: g.Fence, Holder: g.Holder, Held: g.Held, Lost: g.Lost}, nil
			case g.State == Busy:
				err = errBusy
			default:
				err = errNotOwner
			}
		}
		if lastErr == nil || !errors.Is(err, ctx.Err()) { // one that the caller's end has cut short says nothing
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

// claimWithoutQuorum is the answer of a node that has no majority.
func (r *Registry) claimWithoutQuorum(durable bool) (engine.Claim, error) {
	if r.o.Minority == RefuseAll || durable && r.o.Minority != AllowAll {
		r.stats.refused.Add(1)
		return engine.Claim{}, errMinority
	}
	r.stats.alone.Add(1)
	return engine.Claim{}, nil
}

// askOwner asks the owner for a client.
func (r *Registry) askOwner(ctx context.Context, v *homeView, c HomeClaim) (HomeGrant, error) {
	owner := v.owner(shardOf(c.ClientID))
	if owner == r.o.Self {
		if !r.o.HoldsLease(v.epoch) {
			return HomeGrant{}, errNoLease
		}
		return r.grant(v, owner, c), nil
	}
	return r.outboxFor(owner).claim(ctx, v, c)
}

// Announce implements [engine.Homes].
func (r *Registry) Announce(ctx context.Context, clientID string, f engine.Fence, p engine.Presence) {
	p = r.limitPresence(clientID, p)
	rep := HomeReport{Kind: ReportConnecting, ClientID: clientID, Fence: f, Presence: p}
	if p.Will == nil {
		rep.Kind = ReportPresent
	} else if r.o.Level() < connectingLevel {
		return
	}
	for ctx.Err() == nil {
		v := r.view.Load()
		n := shardOf(clientID)
		to := v.backupOwner(n, r.o.Self) // who has it from then on if this node dies
		if to == "" || v.up[r.o.Self].Boot != r.o.Boot {
			return
		}
		if p.Will == nil && to == v.owner(n) {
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
		r.sendReport(HomeReport{Kind: ReportPresent, ClientID: clientID, Fence: f, Presence: r.limitPresence(clientID, p)})
		return
	}
	r.sendReport(HomeReport{Kind: ReportAbandoned, ClientID: clientID, Fence: f})
}

// Renew implements [engine.Homes].
func (r *Registry) Renew(clientID string, f engine.Fence, p engine.Presence) {
	r.sendReport(HomeReport{Kind: ReportPresent, ClientID: clientID, Fence: f, Presence: r.limitPresence(clientID, p)})
}

// Forget implements [engine.Homes].
func (r *Registry) Forget(clientID string, f engine.Fence) {
	r.sendReport(HomeReport{Kind: ReportEnded, ClientID: clientID, Fence: f})
}

// Moved implements [engine.Homes].
func (r *Registry) Moved(clientID string, f engine.Fence, to string) {
	p := HomeReport{Kind: ReportRelocated, ClientID: clientID, Fence: f, Home: to}
	if inc, up := r.view.Load().incarnations[to]; up {
		p.Since, p.Boot = inc.Value().since, inc.Value().boot
	}
	r.sendReport(p)
}

// limitPresence is what other nodes are told of a presence.
func (r *Registry) limitPresence(clientID string, p engine.Presence) engine.Presence {
	if p.Will != nil && willSize(p.Will) > maxReplicatedWill {
		r.stats.largeWills.Add(1)
		r.log.Debug("will is too large to be kept by another node", "clientid", clientID)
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

// BeginMove implements [engine.Homes].
func (r *Registry) BeginMove(ctx context.Context, node string, m engine.MoveRequest) (engine.MoveState, error) {
	return r.o.Calls.BeginMove(ctx, node, m)
}

// CommitMove implements [engine.Homes].
func (r *Registry) CommitMove(ctx context.Context, node string, m engine.MoveCommit) (engine.MoveResult, error) {
	return r.o.Calls.CommitMove(ctx, node, m)
}

// sendReport brings a report of this node to those that have to know it.
func (r *Registry) sendReport(p HomeReport) {
	for {
		v := r.view.Load()
		if v.up[r.o.Self].Boot != r.o.Boot {
			return // they ask for everything once it is up
		}
		n := shardOf(p.ClientID)
		to := v.owner(n)
		if to == r.o.Self {
			r.applyReport(r.o.Self, p)
			if to = v.backupOwner(n, r.o.Self); p.Kind == ReportRelocated {
				to = ""
			}
		}
		if (to == "" || r.outboxFor(to).put(p, v.epoch)) && r.view.Load() == v {
			return
		} // else it has gone where nobody wants it any more, maybe
	}
}

// sendOrder tells a node what to do with a session.
func (r *Registry) sendOrder(node string, kind ReportKind, clientID string, f engine.Fence) {
	p := HomeReport{Kind: kind, ClientID: clientID, Fence: f}
	if kind == OrderDiscard {
		r.stats.discards.Add(1)
	}
	r.outboxFor(node).put(p, math.MaxUint64) // for this node too: a shard may be locked now
}

// applyOrder does what an owner or keeper asks of this node.
func (r *Registry) applyOrder(p HomeReport) {
	switch p.Kind {
	case OrderDiscard:
		if r.o.Sessions.Discard(p.ClientID, p.Fence) {
			r.stats.discarded.Add(1)
			r.log.Info("session discarded: the client is at home elsewhere since", "clientid", p.ClientID)
		}
	case OrderPublishWill, OrderDropWill:
		r.o.Sessions.ReleaseWill(p.ClientID, p.Fence, p.Kind == OrderPublishWill)
	}
}

// ServeReports notes what another node says.
func (r *Registry) ServeReports(from string, epoch uint64, resync bool, reports []HomeReport) error {
	v := r.view.Load()
	if err := v.checkCaller(from, epoch); err != nil {
		return err
	}
	if len(reports) > reportsPerCall {
		return fmt.Errorf("%w: more than %d reports", ErrRefused, reportsPerCall)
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

// homeCounters count since the start.
type homeCounters struct {
	claims, refused, alone, granted, busy               atomic.Int64
	published, discards, discarded, largeWills          atomic.Int64
	pulled, overflows, lapsed, failedCalls, reportsSent atomic.Int64
}

// HomeStats are the figures of a registry.
type HomeStats struct {
	Epoch     uint64
	Entries   int64 // clients whose place this node knows for others
	Unsettled int64 // claims
	Waiting   int64 // wills of clients of nodes that are down, not due yet
	Outbox    int64 // reports on their way
	Unready   int64 // shards for which other nodes have not told what they know
	Unsure    int64 // shards owned here of which a member may have clients that nobody knows: it has been down since before they came here

	Claims, Refused, Alone   int64 // of clients of this node: granted, refused, served without a majority
	Granted, Busy, Lapsed    int64 // as owner
	Published                int64 // wills of clients of other nodes
	Discards, Discarded      int64 // sessions that others were told to give up, and those given up here
	Pulled                   int64 // clients that other nodes were asked for
	Overflows, LargeWills    int64 // outboxes given up for a new pull; wills that are kept by nobody
	FailedCalls, ReportsSent int64
}

// Stats returns the figures.
func (r *Registry) Stats() HomeStats {
	c := &r.stats
	s := HomeStats{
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

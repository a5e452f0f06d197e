// Package catchup decides whether a node may rely on its copies of the other nodes' routes and retained messages.
//
// A SUBACK does not wait for a node that is marked down. Such a node must not accept messages until it has the routes that it has
// missed, and must not serve new subscriptions until it has the retained messages. It catches up when it starts, and whenever its
// incarnation changes. That takes as long as it takes, and clients are refused meanwhile.
//
// A node that was stalled or cut off learns only later that it was marked down. Each tick therefore renews a short lease, provided
// that some peer has been heard from. A single silent peer has probably failed, and must not stop the publishers of all other
// nodes. When the lease expires, the node catches up as a precaution.
//
// A peer's routes are current once they have all arrived and the peer has answered two pings. The first answer follows all routes that
// the peer has sent. The second proves that it has the acknowledgments of those routes, so that its SUBACKs wait for this node again.
//
// Invariant: after its incarnation has changed, a node with a quorum has no lease until the routes of every peer that is up are
// current, and has a [Status] until it also has their retained messages. No timeout ends either wait.
package catchup

import (
	"math"
	"slices"
	"sync/atomic"
	"time"
)

// Forever is the expiry of a lease that does not expire. Like all times in this package, it is in nanoseconds.
const Forever = math.MaxInt64

const (
	expired       = math.MinInt64
	minRouteLease = int64(500 * time.Millisecond) // several ticks
	catchUpPings  = 2
	noIncarnation = math.MaxUint64 // differs from all that a view can have
)

// View is what a node knows about its cluster and itself at a tick.
type View struct {
	AsOf         int64  // the view was read after this instant
	Incarnation  uint64 // 0 while the node is not marked up; changes whenever the peers may have stopped waiting for it
	Confirmed    bool   // the node cannot have been marked down without knowing it
	ConfirmedFor time.Duration
	CutOff       bool // the node has no quorum, and serves its clients without the nodes that it cannot reach
	Peers        []Peer

	SubackWait int64 // after this time, the peers take a silent node for late
	Stall      int64 // the stall timeout; 0 if nobody marks nodes down
	Replicated bool  // the node needs the leader's lease
	Retains    bool  // the node needs retained messages
}

// isLeased reports whether the node is marked up, and knows that.
func (v *View) isLeased() bool { return v.Confirmed && v.Incarnation != 0 }

// Peer is another node in a View.
type Peer struct {
	ID, Name string
	Up       bool // it is marked up
	Guest    bool // it runs on the journal of a lost node
	Starting bool // it is not up yet, but must be waited for
	Unknown  bool // it is down, and this node has no copy of its routes
}

// Tracker is the catch-up of one node. Init, Restart, Tick and IsFetching must not run concurrently. The other methods take no lock,
// and may be called at any time.
type Tracker struct {
	limit    atomic.Int64 // see SetWait
	until    atomic.Int64 // the instant at which the lease expires
	status   atomic.Pointer[Status]
	applied  atomic.Uint64 // the incarnation to which status applies
	thawed   atomic.Bool   // the routes have not been current since a long stall
	tickedAt atomic.Int64
	leader   leaderLease

	// Used by Tick only.
	seen      uint64 // the incarnation at the last tick
	wasCutOff bool
	skipped   bool             // a catch-up has left out the nodes that were unreachable without a quorum
	missed    bool             // the node may have been marked down, so it may lack routes and retained messages
	asked     map[string]*Link // by peer: the link that has been pinged; the map is nil while the routes are current
	waited    int64            // since the lease expired, not counting stalls
	unchanged int64            // for how long the needs have been the same, not counting stalls
	pingedAt  int64
}

// Init prepares r for a node that has caught up in incarnation 1.
func (r *Tracker) Init() {
	r.seen = 1
	r.until.Store(Forever)
	r.leader.until.Store(Forever)
}

// Restart makes the next tick begin a catch-up, whatever the incarnation is.
func (r *Tracker) Restart() { r.seen = noIncarnation }

// SetWait limits a precautionary catch-up of a node that knows that it has not been marked down.
func (r *Tracker) SetWait(d time.Duration) { r.limit.Store(int64(d)) }

// RoutesUntil returns the last instant at which the node may publish.
func (r *Tracker) RoutesUntil() int64 { return r.until.Load() }

// LeasedUntil is RoutesUntil for messages that must not be lost, which need the leader's lease too.
func (r *Tracker) LeasedUntil() int64 { return min(r.leader.until.Load(), r.until.Load()) }

// Status returns nil if the node may accept clients and subscriptions.
func (r *Tracker) Status() *Status { return r.status.Load() }

// Incarnation returns the incarnation to which the Status applies.
func (r *Tracker) Incarnation() uint64 { return r.applied.Load() }

// IsStalled reports whether the node has a Status that has stalled.
func (r *Tracker) IsStalled() bool {
	s := r.Status()
	return s != nil && s.Stalled
}

// IsFetching reports whether the last tick still waited for routes.
func (r *Tracker) IsFetching() bool { return r.asked != nil }

// WasPaused reports whether the node has not run for long enough to be marked down, and has not had current routes since.
func (r *Tracker) WasPaused(now int64) bool {
	return r.thawed.Load() || r.isLongStall(now-r.tickedAt.Load())
}

// isLongStall reports whether the other nodes may have marked this one down while it did not run for the given time.
func (r *Tracker) isLongStall(d int64) bool { return d > r.limit.Load()/3*2 }

// Tick renews the lease, or continues to catch up. links are the open links, oldest first.
func (r *Tracker) Tick(now int64, v *View, links []*Link) {
	length := max(v.SubackWait/4*3, minRouteLease)
	gap := now - r.tickedAt.Load()
	if r.isLongStall(gap) {
		r.thawed.Store(true)
	}
	r.tickedAt.Store(now)
	paused := gap > length
	if paused {
		gap = 0
	}
	regainedQuorum := r.wasCutOff && !v.CutOff
	switch {
	case v.Incarnation != r.seen, r.skipped && v.isLeased():
		r.seen = v.Incarnation
		r.missed, r.skipped = true, false
		r.expire()
		for _, k := range links {
			k.forgetRelays()
		}
	case !r.IsFetching():
		if now > r.until.Load() || regainedQuorum {
			r.expire()
		}
	case paused && !v.Confirmed: // answers from before another stall prove nothing
		r.expire()
	default:
		r.waited += gap
		r.missed = r.missed || (v.Stall > 0 && r.waited > v.Stall)
	}
	r.wasCutOff = v.CutOff
	r.skipped = r.skipped || (r.missed && v.CutOff)
	if v.Stall > 0 { // after expire, so that the lease of a new incarnation never applies to the routes of the old one
		r.leader.follow(v, gap)
	}
	var needs []need
	if r.IsFetching() {
		needs = r.fetchRoutes(v, links)
	}
	if needs == nil {
		r.asked, r.waited = nil, 0
		r.thawed.Store(false)
		r.renew(now, length, links)
	}
	if r.missed {
		needs = append(needs, r.missingRetained(v, links)...)
		r.missed = needs != nil
		r.unchanged += gap
		if hasUncountedProgress(now, v, links) {
			r.unchanged = 0
		}
		r.report(needs, v.Stall)
	}
	r.applied.Store(v.Incarnation)
}

// hasUncountedProgress reports whether a peer advances in a way that changes no need.
func hasUncountedProgress(now int64, v *View, links []*Link) bool {
	return slices.ContainsFunc(v.Peers, func(p Peer) bool { return p.Starting }) ||
		slices.ContainsFunc(links, func(k *Link) bool { return k.IsInBurst(now) })
}

// expire stops the publishers, and begins to ask the peers for their routes.
func (r *Tracker) expire() {
	r.until.Store(expired)
	r.asked = map[string]*Link{}
}

// report sets the status.
func (r *Tracker) report(needs []need, stall int64) {
	if needs == nil {
		r.status.Store(nil)
		return
	}
	if last := r.Status(); last == nil || !slices.Equal(needs, last.needs) {
		r.unchanged = 0
	}
	r.status.Store(&Status{Stalled: r.unchanged >= stall, needs: needs})
}

// renew extends the lease from the last sign of life of any peer, and pings the peers if they have all been quiet for a while.
// Without a peer, the lease does not expire.
func (r *Tracker) renew(now, length int64, links []*Link) {
	const never = int64(math.MinInt64)
	heard := never
	for _, k := range links {
		if !k.Conn.IsGuest() { // a guest may run on this node
			heard = max(heard, min(k.Conn.HeardAt(), now))
		}
	}
	until := r.until.Load()
	stillSilent := (until == Forever || until == expired) && heard+length < now // such links must not expire the lease again
	if r.limit.Load() == 0 || heard == never || stillSilent {
		r.until.Store(Forever)
		return
	}
	r.until.Store(heard + length)
	if now-max(heard, r.pingedAt) >= length/2 {
		r.pingedAt = now
		for _, k := range links {
			k.Ping()
		}
	}
}

// fetchRoutes sends the next requests of a catch-up, and returns the routes that are still missing.
func (r *Tracker) fetchRoutes(v *View, links []*Link) (needs []need) {
	waitedEnough := r.waited >= r.limit.Load()
	if !r.missed && v.Confirmed && waitedEnough { // the peers have never stopped waiting for this node
		return nil
	}
	if v.Incarnation == 0 && !v.CutOff {
		needs = append(needs, need{kind: needMarkedUp})
	}
	for _, p := range v.Peers {
		k := findLink(links, p.ID)
		unreachable := k == nil || (waitedEnough && k.HasRoutes.Load())
		switch {
		case v.CutOff && unreachable:
		case p.Starting:
			needs = append(needs, need{kind: needStart, node: p.Name})
		case !p.Up && !v.CutOff:
			if r.missed {
				needs = append(needs, relayRoutes(v, p, links)...)
			}
		case k == nil:
			needs = append(needs, need{kind: needLink, node: p.Name})
		case !r.confirmRoutes(k):
			needs = append(needs, k.describeRoutes(p.Name))
		}
	}
	return needs
}

// confirmRoutes reports whether this node has the current routes of the peer of k, and sends the next ping if not.
func (r *Tracker) confirmRoutes(k *Link) bool {
	if !k.HasRoutes.Load() {
		return false
	}
	if r.asked[k.Peer] != k {
		r.asked[k.Peer] = k
		k.rounds, k.asked = 0, 0
	}
	switch {
	case k.Answers.Load() < k.asked:
	case k.rounds == catchUpPings && k.OwesCuts.Load():
		k.Ping()
		k.asked = k.pings
	case k.rounds == catchUpPings:
		stored, _ := k.Conn.SentRoutes()
		return stored || !r.missed // the sessions that this node has restored need their routes on the peer too
	case !k.Conn.OwesRouteAck():
		if k.Ping() {
			k.rounds++
			k.asked = k.pings
		}
	}
	return false
}

// describeRoutes says how far the exchange of routes with the named peer of k is.
func (k *Link) describeRoutes(name string) need {
	n := need{kind: needAnswer, node: name, guest: k.Conn.IsGuest()}
	stored, sent := k.Conn.SentRoutes()
	switch {
	case !k.HasRoutes.Load():
		n.kind = needRoutes
		n.total = k.Expected.Load()
		n.done = min(k.Arrived.Load(), n.total)
	case !stored:
		n.kind = needRoutesStored
		n.done = sent
	case k.OwesCuts.Load():
		n.kind = needCuts
	}
	return n
}

// missingRetained returns the retained messages that this node has yet to get from the nodes that are up.
func (r *Tracker) missingRetained(v *View, links []*Link) (needs []need) {
	if !v.Retains {
		return nil
	}
	for _, p := range v.Peers {
		switch k := findLink(links, p.ID); {
		case k == nil:
			if p.Up && !v.CutOff && !r.IsFetching() {
				needs = append(needs, need{kind: needLink, node: p.Name})
			}
		case p.Up || v.CutOff:
			if complete, leaf, arrived := k.Conn.Retained(); !complete {
				needs = append(needs, need{kind: needRetained, node: p.Name, guest: k.Conn.IsGuest(), done: int64(arrived), leaf: leaf})
			}
		}
	}
	return needs
}

package registry

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"
	"unique"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// homeShard is this node's state for one shard. The owner tracks all of the shard's clients. The backup owner tracks
// only the clients whose home is the owner.
type homeShard struct {
	mu         sync.Mutex
	epoch      uint64 // the last epoch that updateShard has applied
	entries    map[string]homeEntry
	claims     map[string]*homeClaim      // granted but not settled
	wills      map[string]*homeWill       // wills that this node will publish for failed nodes
	connecting map[string]*homeWill       // announced wills of clients that are still connecting
	awaiting   map[string]bool            // running nodes whose sessions still have to be pulled
	round      uint64                     // pulls that began before this value of Registry.rounds do not count
	fresh      bool                       // the shard is newly owned, so claims wait for the pulls
	unsure     map[string]bool            // members, up or down, that may have sessions that this node does not know
	doubted    map[string]time.Time       // since when the shard is unsure about a home only because that has crashed
	due        atomic.Int64               // when to check the wills next, on Registry.clock; 0 means never
	reported   map[string]reportedClients // by node ID, while a page is being pulled from that node
}

// reportedClients holds the highest fence of each client that a node reported while one of its pages was in flight.
type reportedClients map[string]engine.Fence

// homeEntry records the home node of a client.
type homeEntry struct {
	fence engine.Fence
	home  unique.Handle[incarnation]
	will  *homeWill // nil if the client has no will
	// transient says that the session ends with its connection. When its node is down, there is nothing to wait for.
	transient bool
	reported  bool // the end of the connection has been reported, or is about to be
}

// homeClaim is a claim that was granted but has not been settled.
type homeClaim struct {
	node, token string
	grant       Grant
	until       time.Time
	// orphaned says that the claimant is a replicated home that has failed. It may have replaced the session that the entry names, so the
	// claim holds others back until that home has been pulled.
	orphaned bool
}

// newEntry returns the entry of a client that a node has reported.
func (r *Registry) newEntry(p engine.Presence, f engine.Fence, home unique.Handle[incarnation]) homeEntry {
	return homeEntry{fence: f, home: home, will: r.newWill(p, f, home), transient: p.Transient}
}

// presumedEntry returns an entry for a home that may have got the session under the fence f, but has not said so. Its epoch is
// 0, below all fences that are issued, because a presumption must never cause a real session to be discarded.
func presumedEntry(f engine.Fence, home unique.Handle[incarnation]) homeEntry {
	return homeEntry{fence: engine.Fence{Count: f.Count}, home: home}
}

// instant returns the current time on r.clock, and makes its conversions follow a step of the wall clock.
func (r *Registry) instant() int64 {
	now := r.now()
	r.clock.Observe(now, r.o.ClockCorrection(now))
	return r.clock.At(now)
}

// nextFence returns a fence higher than all that this node has issued, even before a restart. The count alone, in
// microseconds, also numbers a client's connections. It therefore has to be at least a microsecond above held, which an
// owner with a faster clock may have issued.
func (r *Registry) nextFence(epoch uint64, held engine.Fence) engine.Fence {
	for {
		was := r.fences.Load()
		next := max(max(was, held.Count)+uint64(time.Microsecond), uint64(max(r.now().UnixNano(), 0)))
		if r.fences.CompareAndSwap(was, next) {
			return engine.Fence{Epoch: epoch, Count: next}
		}
	}
}

// ServeClaims decides a batch of claims from another node.
func (r *Registry) ServeClaims(from string, epoch uint64, claims []Claim) ([]Grant, error) {
	v := r.view.Load()
	if err := v.checkCaller(from, epoch); err != nil {
		return nil, err
	}
	if len(claims) > ClaimsPerCall {
		return nil, fmt.Errorf("%w: more than %d claims", ErrRefused, ClaimsPerCall)
	}
	if !r.o.HoldsLease(v.epoch) {
		return nil, fmt.Errorf("%w: %w", ErrUnavailable, errNoLease)
	}
	out := make([]Grant, len(claims))
	for i, c := range claims {
		out[i] = r.grant(v, from, c)
	}
	return out, nil
}

// grant decides a claim as the shard's owner.
func (r *Registry) grant(v *homeView, from string, c Claim) Grant {
	n := shardOf(c.ClientID)
	sh := &r.shards[n]
	var unreported engine.Fence // of a connection that has ended with its node, and that no journal will report in time
	defer func() {
		if unreported != (engine.Fence{}) {
			r.o.Sessions.ReportDisconnected(c.ClientID, unreported, engine.StoredWill{})
		}
	}()
	// An owner that has restarted has no entries for its own sessions that have ended; compare dropUnlisted.
	mayOvertake := from != r.o.Self && r.o.Sessions.HasRestoredMessagesOf(c.ClientID)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if v.owner(n) != r.o.Self || sh.epoch != v.epoch || r.view.Load() != v {
		return Grant{State: Refused}
	}
	now := r.now()
	if p := sh.claims[c.ClientID]; p != nil {
		switch {
		case p.node == from && p.token == c.Token:
			return p.grant
		case now.Before(p.until):
			r.stats.busy.Add(1)
			return Grant{State: Busy}
		}
		r.stats.lapsed.Add(1)
		delete(sh.claims, c.ClientID)
	}
	e, known := sh.entries[c.ClientID]
	known = known && e.home.Value().node != v.tiebreaker // a report can be older than the change of its role
	lost := known && !v.isUp(e.home)
	w := sh.wills[c.ClientID]
	isWillDue := w != nil && w.at <= r.instant()
	awaitsPull := len(sh.awaiting) > 0 && (sh.fresh || lost && sh.awaiting[e.home.Value().node] || !known && sh.awaitsUnsure())
	if isWillDue || awaitsPull || (mayOvertake && !known) {
		r.stats.busy.Add(1)
		return Grant{State: Busy}
	}
	g := Grant{State: Granted, Fence: r.nextFence(v.epoch, e.fence)}
	switch {
	case known && e.home.Value().node == from:
		g.Held = e.fence
	case lost && e.transient: // its session ended with its node
		if !e.reported {
			unreported, e.reported = e.fence, true
			sh.entries[c.ClientID] = e
		}
	case known:
		g.Holder, g.Held, g.Lost = e.home.Value().node, e.fence, lost
	case !known:
		for node := range sh.unsure { // pick the lowest ID, so that retries get the same answer
			if node != from && !r.isDoubtOver(v, sh, node, c.ClientID, now) && (g.Holder == "" || r.precedes(node, g.Holder)) {
				g.Holder, g.Lost = node, true
			}
		}
	}
	if sh.claims == nil {
		sh.claims = map[string]*homeClaim{}
	}
	sh.claims[c.ClientID] = &homeClaim{node: from, token: c.Token, grant: g, until: now.Add(claimExpiry)}
	r.stats.granted.Add(1)
	return g
}

// awaitsUnsure reports whether a node whose clients are unknown has come up and is about to report them. Waiting for
// that spares clients a rejection.
func (sh *homeShard) awaitsUnsure() bool {
	for node := range sh.unsure {
		if sh.awaiting[node] {
			return true
		}
	}
	return false
}

// precedes orders the homes that may have an unknown client's session. Replicated homes come first, because a client
// must never give up waiting for them.
func (r *Registry) precedes(a, b string) bool {
	if first := r.o.Home(a).Replicated(); first != r.o.Home(b).Replicated() {
		return first
	}
	return a < b
}

// applyReport updates a shard from a report, as its owner or backup owner.
func (r *Registry) applyReport(from string, p Report) {
	n := shardOf(p.ClientID)
	sh := &r.shards[n]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	v := r.view.Load()
	if p.Kind == ReportRelocated {
		r.applyRelocated(v, n, sh, from, p)
		return
	}
	inc, up := v.incarnations[from]
	if !up || v.owner(n) != r.o.Self && v.backupOwner(n, from) != r.o.Self {
		return
	}
	if p.Kind == ReportConnecting {
		r.applyConnecting(sh, inc, p)
		return
	}
	if t := sh.reported[from]; t != nil && p.Kind != ReportAbandoned && !p.Fence.Before(t[p.ClientID]) {
		t[p.ClientID] = p.Fence
	}
	if w := sh.connecting[p.ClientID]; w != nil && !p.Fence.Before(w.fence) {
		delete(sh.connecting, p.ClientID)
	}
	claim := sh.claims[p.ClientID]
	if claim != nil && (claim.node != from || claim.grant.Fence != p.Fence) {
		claim = nil
	}
	if claim != nil {
		delete(sh.claims, p.ClientID)
	}
	e, known := sh.entries[p.ClientID]
	switch p.Kind {
	case ReportEnded:
		earlier := p.Fence.Before(e.fence) || (e.fence.IsPresumed() && p.Fence.Count < e.fence.Count)
		if known && e.home.Value().node == from && !earlier {
			delete(sh.entries, p.ClientID)
		}
	case ReportPresent:
		holder := ""
		if known {
			holder = e.home.Value().node
		}
		if known && p.Fence.Before(e.fence) {
			if holder != from {
				r.sendOrder(from, OrderDiscard, p.ClientID, e.fence)
			}
			return
		}
		// The previous home needs no discard order if the claiming node has moved that very session. It does need one
		// if it was down at the time of the claim, or has created another session since.
		moved := claim != nil && claim.grant.Holder == holder && claim.grant.Held == e.fence && !claim.grant.Lost
		if known && holder != from && !moved && v.up[holder].Since > 0 {
			r.sendOrder(holder, OrderDiscard, p.ClientID, p.Fence)
		}
		sh.put(p.ClientID, r.newEntry(p.Presence, p.Fence, inc))
		if w := sh.wills[p.ClientID]; w != nil && w.fence.Before(p.Fence) { // the client has reconnected
			delete(sh.wills, p.ClientID)
		}
	}
}

// applyConnecting stores the announced will of a client until its claim is settled.
func (r *Registry) applyConnecting(sh *homeShard, inc unique.Handle[incarnation], p Report) {
	e, known := sh.entries[p.ClientID]
	if w := sh.connecting[p.ClientID]; w != nil && p.Fence.Before(w.fence) || known && !e.fence.Before(p.Fence) {
		return // the report is outdated
	}
	if sh.connecting == nil {
		sh.connecting = map[string]*homeWill{}
	}
	sh.connecting[p.ClientID] = r.newWill(p.Presence, p.Fence, inc)
}

// applyRelocated handles a report that a session is on a third node. It comes from the previous owner of the shard if
// that node is down, or from the previous home after a move.
func (r *Registry) applyRelocated(v *homeView, n int, sh *homeShard, from string, p Report) {
	home := unique.Make(incarnation{p.Home, p.Since, p.Boot})
	e, known := sh.entries[p.ClientID]
	if v.owner(n) != r.o.Self {
		if !known && v.isUp(home) && v.backupOwner(n, p.Home) == r.o.Self { // see Registry.Moved
			sh.put(p.ClientID, presumedEntry(p.Fence, home))
		}
		return
	}
	if e.fence.IsPresumed() && e.home.Value().node == p.Home {
		known = false // the report has the real fence, by which merge recognizes a will that was taken over
	}
	switch {
	case known && p.Fence.Before(e.fence):
		return // a newer session exists
	case known && e.home == home && p.Fence == e.fence && p.Presence.Will != nil && (sh.wills[p.ClientID] == nil || sh.wills[p.ClientID].published) && e.will == nil:
		return // a duplicate whose will has already been published
	case known && e.fence.Before(p.Fence) && e.home.Value().node == from && v.isUp(home): // the previous home reports a move
		sh.put(p.ClientID, homeEntry{fence: p.Fence, home: home})
	case !known && (v.up[p.Home].Since == 0 || sh.awaiting[p.Home] && !v.isUp(home)): // otherwise the home node has already reported its sessions
		sh.put(p.ClientID, homeEntry{fence: p.Fence, home: home, transient: p.Presence.Transient})
	}
	if w := r.newWill(p.Presence, p.Fence, home); w != nil {
		r.scheduleWill(sh, p.ClientID, w)
	}
}

// doubt makes the shard unsure about the given nodes until their sessions have been pulled again.
func (sh *homeShard) doubt(nodes []string, now time.Time) {
	for _, node := range nodes {
		if sh.unsure == nil {
			sh.unsure = map[string]bool{}
		}
		if sh.doubted == nil {
			sh.doubted = map[string]time.Time{}
		}
		if !sh.unsure[node] {
			sh.unsure[node], sh.doubted[node] = true, now
		}
	}
}

// DoubtTimeout is how long clients without an entry wait for a crashed home whose sessions the shard has known. Only a
// session that reached the home in its last moment can lack an entry, so they need not wait forever for an adoption.
const DoubtTimeout = 5 * time.Minute

// isDoubtOver reports whether a client without an entry no longer waits for a home. The caller holds sh.mu.
func (r *Registry) isDoubtOver(v *homeView, sh *homeShard, home, clientID string, now time.Time) bool {
	if _, up := v.up[home]; up {
		return false
	}
	since, doubted := sh.doubted[home]
	return doubted && now.Sub(since) > DoubtTimeout || r.o.RulesOut(home, clientID)
}

func (sh *homeShard) put(clientID string, e homeEntry) {
	if sh.entries == nil {
		sh.entries = map[string]homeEntry{}
	}
	sh.entries[clientID] = e
}

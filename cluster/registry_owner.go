package cluster

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"
	"unique"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// shardCount is the number of shards into which client IDs are hashed.
const shardCount = 1024

// ShardSet is a bit set of shards.
type ShardSet [shardCount / 8]byte

func (s *ShardSet) add(n int)      { s[n/8] |= 1 << (n % 8) }
func (s *ShardSet) has(n int) bool { return s[n/8]&(1<<(n%8)) != 0 }

// fnv continues an FNV-1a hash. All nodes must compute the same shards and owners, so fnv and mix must never change.
func fnv(h uint64, text string) uint64 {
	for i := range len(text) {
		h = (h ^ uint64(text[i])) * 1099511628211
	}
	return h
}

func mix(h uint64) uint64 {
	h = (h ^ h>>30) * 0xbf58476d1ce4e5b9
	h = (h ^ h>>27) * 0x94d049bb133111eb
	return h ^ h>>31
}

const fnvStart = 14695981039346656037

func shardOf(clientID string) int { return int(mix(fnv(fnvStart, clientID)) % shardCount) }

// An incarnation is one period in which a node is marked up. It ends when the node restarts or is marked down. An entry
// from an earlier incarnation counts as being on a node that is down, until that node reports the session again.
type incarnation struct {
	node  string
	since uint64
	boot  string
}

// homeView is an immutable snapshot of the liveness table, with the shard assignment that follows from it.
type homeView struct {
	epoch        uint64
	up           map[string]raftstore.Incarnation
	incarnations map[string]unique.Handle[incarnation]
	top          [shardCount][2]string // each shard's owner and the next node in line, or ""
	claimsSince  [shardCount]uint64    // the epoch since which each shard's owner has known this node's claims
	superseded   chan struct{}         // closed when a newer view replaces this one
}

func newHomeView(m raftstore.Liveness) *homeView {
	v := &homeView{epoch: m.Epoch, up: m.Up, incarnations: make(map[string]unique.Handle[incarnation], len(m.Up)), superseded: make(chan struct{})}
	for id, l := range m.Up {
		v.incarnations[id] = unique.Make(incarnation{id, l.Since, l.Boot})
	}
	for n := range v.top {
		var best [2]uint64
		top := &v.top[n]
		for id, l := range m.Up {
			if l.Guest {
				continue
			}
			// With rendezvous hashing, losing a node moves only that node's shards, each to the next in line.
			switch w := mix(fnv(fnvStart, id) + uint64(n)*0x9e3779b97f4a7c15); {
			case top[0] == "" || w > best[0] || w == best[0] && id > top[0]:
				best, *top = [2]uint64{w, best[0]}, [2]string{id, top[0]}
			case top[1] == "" || w > best[1] || w == best[1] && id > top[1]:
				best[1], top[1] = w, id
			}
		}
	}
	return v
}

// follow sets claimsSince for the node self, whose previous view was old. An owner forgets a claim when it loses the shard,
// or when it or the claiming node begins a new incarnation. Either may have happened in an epoch that self has skipped.
func (v *homeView) follow(old *homeView, self string) {
	consecutive := v.epoch == old.epoch+1 && v.up[self] == old.up[self]
	for n := range v.claimsSince {
		v.claimsSince[n] = v.epoch
		if owner := v.owner(n); consecutive && owner == old.owner(n) && v.up[owner] == old.up[owner] {
			v.claimsSince[n] = old.claimsSince[n]
		}
	}
}

func (v *homeView) owner(n int) string { return v.top[n][0] }

// Owner returns the ID of the node that owns a client's shard when exactly the given nodes are up.
func Owner(clientID string, nodes ...string) string {
	up := map[string]raftstore.Incarnation{}
	for _, id := range nodes {
		up[id] = raftstore.Incarnation{}
	}
	return newHomeView(raftstore.Liveness{Up: up}).owner(shardOf(clientID))
}

// backupOwner returns the node that owns shard n if home fails, and that must therefore know home's clients in it. This
// is the current owner, unless home is the owner itself.
func (v *homeView) backupOwner(n int, home string) string {
	if v.top[n][0] != home {
		return v.top[n][0]
	}
	return v.top[n][1]
}

func (v *homeView) isUp(h unique.Handle[incarnation]) bool {
	return v.incarnations[h.Value().node] == h
}

// awaitHome waits for the next view if a home is down in this one. Retrying sooner would only burden the shards' owners.
func (v *homeView) awaitHome(ctx context.Context, home string) {
	if _, up := v.up[home]; up {
		return
	}
	select {
	case <-v.superseded:
	case <-ctx.Done():
	case <-time.After(shardWait): // the owner may have learned more
	}
}

// checkCaller returns an error unless the calling node is marked up and has the same epoch as this view.
func (v *homeView) checkCaller(from string, epoch uint64) error {
	if _, up := v.up[from]; !up || v.epoch != epoch {
		return fmt.Errorf("%w: the caller is marked down or is not at liveness epoch %d", ErrUnavailable, v.epoch)
	}
	return nil
}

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
	until      time.Time                  // when claims stop waiting for the pulls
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
}

// homeWill is a copy of a will, which this node publishes if the client's home node fails.
type homeWill struct {
	w     engine.StoredWill
	at    int64        // when it is due, on Registry.clock; 0 while its client is connected
	fence engine.Fence // of the session
	home  unique.Handle[incarnation]
	// unreported says that the client was connected when its node went down, and that this is still to be reported.
	unreported bool
}

// homeClaim is a claim that was granted but has not been settled.
type homeClaim struct {
	node, token string
	grant       HomeGrant
	until       time.Time
}

// newWill returns the will in p, or nil. Its deadline comes from another node's clock, so it is limited to the delay.
func (r *Registry) newWill(p engine.Presence, f engine.Fence, home unique.Handle[incarnation]) *homeWill {
	if p.Will == nil {
		return nil
	}
	w := &homeWill{w: *p.Will, fence: f, home: home}
	if p.WillAt != 0 {
		delay := int64(p.Will.Delay) * int64(time.Second)
		w.at = r.clock.Past(p.WillAt-delay, r.instant()) + delay
	}
	return w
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

func (e homeEntry) isPresumed() bool { return e.fence.Epoch == 0 && e.fence.Count != 0 }

// instant returns the current time on r.clock, and makes its conversions follow a step of the wall clock.
func (r *Registry) instant() int64 {
	now := r.now()
	r.clock.Observe(now)
	return r.clock.Instant(now)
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
func (r *Registry) ServeClaims(from string, epoch uint64, claims []HomeClaim) ([]HomeGrant, error) {
	v := r.view.Load()
	if err := v.checkCaller(from, epoch); err != nil {
		return nil, err
	}
	if len(claims) > claimsPerCall {
		return nil, fmt.Errorf("%w: more than %d claims", ErrRefused, claimsPerCall)
	}
	if !r.o.HoldsLease(v.epoch) {
		return nil, fmt.Errorf("%w: %w", ErrUnavailable, errNoLease)
	}
	out := make([]HomeGrant, len(claims))
	for i, c := range claims {
		out[i] = r.grant(v, from, c)
	}
	return out, nil
}

// grant decides a claim as the shard's owner.
func (r *Registry) grant(v *homeView, from string, c HomeClaim) HomeGrant {
	n := shardOf(c.ClientID)
	sh := &r.shards[n]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if v.owner(n) != r.o.Self || sh.epoch != v.epoch || r.view.Load() != v {
		return HomeGrant{State: Refused}
	}
	now := r.now()
	if p := sh.claims[c.ClientID]; p != nil {
		switch {
		case p.node == from && p.token == c.Token:
			return p.grant
		case now.Before(p.until):
			r.stats.busy.Add(1)
			return HomeGrant{State: Busy}
		}
		r.stats.lapsed.Add(1)
		delete(sh.claims, c.ClientID)
	}
	e, known := sh.entries[c.ClientID]
	lost := known && !v.isUp(e.home)
	if len(sh.awaiting) > 0 && now.Before(sh.until) && (sh.fresh || lost && sh.awaiting[e.home.Value().node] || !known && sh.awaitsUnsure()) {
		r.stats.busy.Add(1)
		return HomeGrant{State: Busy}
	}
	g := HomeGrant{State: Granted, Fence: r.nextFence(v.epoch, e.fence)}
	switch {
	case known && e.home.Value().node == from:
		g.Held = e.fence
	case lost && e.transient: // its session ended with its node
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
	sh.claims[c.ClientID] = &homeClaim{from, c.Token, g, now.Add(claimExpiry)}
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
func (r *Registry) applyReport(from string, p HomeReport) {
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
		earlier := p.Fence.Before(e.fence) || e.isPresumed() && p.Fence.Count < e.fence.Count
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
func (r *Registry) applyConnecting(sh *homeShard, inc unique.Handle[incarnation], p HomeReport) {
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
func (r *Registry) applyRelocated(v *homeView, n int, sh *homeShard, from string, p HomeReport) {
	home := unique.Make(incarnation{p.Home, p.Since, p.Boot})
	if v.owner(n) != r.o.Self {
		return
	}
	e, known := sh.entries[p.ClientID]
	if e.isPresumed() && e.home.Value().node == p.Home {
		known = false // the report has the real fence, by which merge recognizes a will that was taken over
	}
	switch {
	case known && p.Fence.Before(e.fence):
		return // a newer session exists
	case known && e.home == home && p.Fence == e.fence && p.Presence.Will != nil && sh.wills[p.ClientID] == nil && e.will == nil:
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

// doubtTimeout is how long clients without an entry wait for a crashed home whose sessions the shard has known. Only a
// session that reached the home in its last moment can lack an entry, so they need not wait forever for an adoption.
const doubtTimeout = 5 * time.Minute

// isDoubtOver reports whether a client without an entry no longer waits for a home. The caller holds sh.mu.
func (r *Registry) isDoubtOver(v *homeView, sh *homeShard, home, clientID string, now time.Time) bool {
	if _, up := v.up[home]; up {
		return false
	}
	since, doubted := sh.doubted[home]
	return doubted && now.Sub(since) > doubtTimeout || r.o.RulesOut(home, clientID)
}

func (sh *homeShard) put(clientID string, e homeEntry) {
	if sh.entries == nil {
		sh.entries = map[string]homeEntry{}
	}
	sh.entries[clientID] = e
}

// scheduleWill makes this node responsible for publishing a will when it is due. The caller holds sh.mu.
func (r *Registry) scheduleWill(sh *homeShard, clientID string, w *homeWill) {
	next := w.at
	if w.at == 0 {
		next, w.unreported = r.instant(), true
		w.at = next + int64(w.w.Delay)*int64(time.Second)
	}
	if sh.wills == nil {
		sh.wills = map[string]*homeWill{}
	}
	sh.wills[clientID] = w
	if due := sh.due.Load(); due == 0 || next < due {
		sh.due.Store(max(next, 1))
	}
	wake(r.scheduled)
}

// applyLiveness switches to a new liveness table: it updates all shards, reroutes queued reports and starts the pulls.
func (r *Registry) applyLiveness(m raftstore.Liveness) {
	r.viewMu.Lock()
	defer r.viewMu.Unlock()
	old, v := r.view.Load(), newHomeView(m)
	if old == nil {
		old = newHomeView(raftstore.Liveness{})
	} else if v.epoch == old.epoch && maps.Equal(v.up, old.up) {
		return
	}
	v.follow(old, r.o.Self)
	r.view.Store(v)
	close(old.superseded)
	if v.epoch == 0 || v.epoch <= old.epoch { // the node has left its cluster, so all state is obsolete
		r.reset()
	}
	if v.epoch == 0 {
		return
	}
	members := r.o.Members()
	removed := map[string]bool{}
	var crashed []string // replicated homes that may have failed before they reported all of their sessions
	for node, l := range old.up {
		_, up := v.up[node]
		removed[node] = !up && !slices.Contains(members, node)
		if row := r.o.Home(node); v.up[node] != l && !removed[node] && row.Replicated() && row.GraceMillis == 0 {
			crashed = append(crashed, node)
		}
	}
	var handOff []HomeReport // reports for the new owners
	for n := range r.shards {
		sh := &r.shards[n]
		sh.mu.Lock()
		handOff = r.updateShard(old, v, n, sh, removed, members, handOff)
		if v.owner(n) == r.o.Self {
			sh.doubt(crashed, r.now())
		}
		sh.epoch = v.epoch
		sh.mu.Unlock()
	}
	r.mu.Lock()
	for _, b := range r.outboxes {
		handOff = append(handOff, b.reroute(v)...)
	}
	r.mu.Unlock()
	for _, p := range handOff {
		r.sendReport(p)
	}
	r.startPulls(v)
	if old.epoch > 0 {
		r.log.Info("registry shards reassigned", "epoch", v.epoch, "up", len(v.up))
	}
}

// reset clears all shards and outboxes.
func (r *Registry) reset() {
	for n := range r.shards {
		sh := &r.shards[n]
		sh.mu.Lock()
		sh.entries, sh.claims, sh.wills, sh.connecting, sh.awaiting, sh.unsure, sh.fresh = nil, nil, nil, nil, nil, nil, false
		sh.due.Store(0)
		sh.mu.Unlock()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, b := range r.outboxes {
		b.clear()
	}
}

// updateShard moves shard n from the view old to v. It appends the reports for the shard's new owner to handOff.
// removed holds the nodes that are no longer members. The caller holds sh.mu.
func (r *Registry) updateShard(old, v *homeView, n int, sh *homeShard, removed map[string]bool, members []string, handOff []HomeReport) []HomeReport {
	self := r.o.Self
	// If this node was down or has skipped an epoch, its entries may be outdated.
	consecutive := v.epoch == old.epoch+1 && v.up[self] == old.up[self]
	owns, owned := v.owner(n) == self, consecutive && old.owner(n) == self
	backsUp := v.top[n][1] == self
	owner := v.owner(n)
	now := r.now()
	lostTrack := sh.forget(func(node string) bool { return removed[node] })
	for id, w := range sh.connecting {
		e, known := sh.entries[id]
		switch {
		case v.isUp(w.home) && (owns || backsUp) && v.backupOwner(n, w.home.Value().node) == self:
			continue
		case !v.isUp(w.home) && consecutive && !removed[w.home.Value().node] && (!known || e.fence.Before(w.fence)): // the client may have received its CONNACK
			sh.put(id, homeEntry{fence: w.fence, home: w.home, will: w})
		}
		delete(sh.connecting, id)
	}
	for id, c := range sh.claims {
		if !owns || v.up[c.node] != old.up[c.node] {
			delete(sh.claims, id)
			// A node that failed with an unsettled claim may have the session without having reported it.
			if inc, was := old.incarnations[c.node]; owns && consecutive && was && !removed[c.node] {
				if e, known := sh.entries[id]; !known {
					sh.put(id, presumedEntry(c.grant.Fence, inc))
				} else if e.transient && e.fence.Before(c.grant.Fence) { // the new session may be persistent
					e.transient = false
					sh.put(id, e)
				}
			}
		}
	}
	for id, e := range sh.entries {
		home := e.home.Value()
		up := v.isUp(e.home)
		if !up && e.will != nil {
			w := e.will
			e.will = nil
			sh.entries[id] = e
			r.scheduleWill(sh, id, w)
		}
		switch {
		case up && !consecutive:
			delete(sh.entries, id) // it will be pulled again
		case owns || backsUp && home.node == owner:
		case up:
			delete(sh.entries, id)
		default:
			p := HomeReport{Kind: ReportRelocated, ClientID: id, Fence: e.fence, Home: home.node, Since: home.since, Boot: home.boot}
			p.Presence.Transient = e.transient
			// Send the will in the same report. The owner could not tell a separate one from a duplicate of a will that
			// it has published.
			if w := sh.wills[id]; w != nil && w.home == e.home && w.at > r.instant() {
				p.Presence.Will, p.Presence.WillAt = &w.w, r.clock.Wall(w.at)
				delete(sh.wills, id)
			}
			handOff = append(handOff, p)
			delete(sh.entries, id)
		}
	}
	if !owns {
		for id, w := range sh.wills {
			if w.at > r.instant() {
				l := w.home.Value()
				handOff = append(handOff, HomeReport{Kind: ReportRelocated, ClientID: id, Fence: w.fence, Presence: engine.Presence{Will: &w.w, WillAt: r.clock.Wall(w.at)}, Home: l.node, Since: l.since, Boot: l.boot})
				delete(sh.wills, id)
			}
		}
	}
	// Decide which nodes to pull sessions from.
	switch {
	case owns && !owned:
		// As the backup owner, this node already knows all clients of the previous owner.
		known := ""
		if consecutive && old.top[n][1] == self && !sh.awaiting[old.owner(n)] {
			known = old.owner(n)
		}
		sh.fresh, sh.until, sh.awaiting = true, now.Add(shardWait), map[string]bool{}
		for node := range v.up {
			sh.awaiting[node] = true
		}
		sh.unsure, sh.doubted = make(map[string]bool, len(members)), nil
		for _, node := range members {
			if node != known {
				sh.unsure[node] = true
			}
		}
	case owns, backsUp:
		if !owns {
			sh.unsure = nil
		}
		resync := backsUp && (!consecutive || old.top[n][1] != self || old.owner(n) != owner)
		for node := range sh.awaiting {
			if _, up := v.up[node]; !up || backsUp && node != owner {
				delete(sh.awaiting, node)
			}
		}
		for node, l := range v.up {
			if (owns || node == owner) && (resync || old.up[node] != l) {
				if sh.awaiting == nil {
					sh.awaiting = map[string]bool{}
				}
				sh.awaiting[node], sh.until = true, now.Add(shardWait)
			}
		}
		sh.fresh = sh.fresh && owns && len(sh.awaiting) > 0
	default:
		sh.awaiting, sh.unsure, sh.fresh = nil, nil, false
	}
	if lostTrack {
		r.search(v, n)
	}
	return handOff
}

// forget drops what the shard knows about removed nodes, which are responsible for their own clients and wills. It reports
// whether such a node may have had a persistent session. The caller holds sh.mu.
func (sh *homeShard) forget(isRemoved func(node string) bool) (lostTrack bool) {
	for node := range sh.unsure {
		if isRemoved(node) {
			delete(sh.unsure, node)
			lostTrack = true
		}
	}
	return sh.dropEntries(func(home incarnation) bool { return isRemoved(home.node) }) || lostTrack
}

// dropEntries deletes the entries of the matching homes, and reports whether any was persistent. The caller holds sh.mu.
func (sh *homeShard) dropEntries(matches func(home incarnation) bool) (persistent bool) {
	for id, e := range sh.entries {
		if matches(e.home.Value()) {
			delete(sh.entries, id)
			persistent = persistent || !e.transient
		}
	}
	return persistent
}

// willInterval is the time between two rounds of willLoop while a will is scheduled or a replicated home is down.
const willInterval = 100 * time.Millisecond

// willLoop publishes wills when they are due, and periodically forgets the clients of removed nodes.
func (r *Registry) willLoop() {
	checked := r.now()
	replicated := map[string]bool{}
	for {
		v := r.view.Load()
		busy := r.publishDueWills()
		// Clients wait for a replicated home without a limit, so the end of one must be noticed at once.
		before := len(replicated)
		maps.DeleteFunc(replicated, func(id string, _ bool) bool { return !r.o.Home(id).Replicated() })
		if now := r.now(); len(replicated) < before || now.Sub(checked) >= memberCheckInterval {
			checked = now
			r.forgetRemovedNodes()
		}
		for _, id := range r.o.Members() {
			if _, up := v.up[id]; r.o.Home(id).Replicated() {
				replicated[id], busy = true, busy || !up
			}
		}
		if !busy {
			var check <-chan time.Time
			if v.epoch > 0 {
				check = time.After(memberCheckInterval)
			}
			select {
			case <-r.ctx.Done():
			case <-r.scheduled:
			case <-v.superseded:
			case <-check:
			}
		}
		select {
		case <-r.ctx.Done():
			return
		case <-time.After(willInterval):
		}
	}
}

// willClaimWait is how long a due will is postponed while its client has an unsettled claim.
const willClaimWait = 500 * time.Millisecond

// publishDueWills reports whether any will was scheduled.
func (r *Registry) publishDueWills() (scheduled bool) {
	count := 0
	for n := range r.shards {
		sh := &r.shards[n]
		due := sh.due.Load()
		if due == 0 {
			continue
		}
		scheduled = true
		now := r.instant()
		if due > now {
			continue
		}
		ready, disconnected := map[string]*homeWill{}, map[string]*homeWill{}
		next := int64(0)
		sh.mu.Lock()
		for id, w := range sh.wills {
			claimed := sh.claims[id] != nil
			if w.at <= now && claimed {
				w.at = now + int64(willClaimWait)
			}
			if w.unreported && !claimed {
				w.unreported, disconnected[id] = false, w
			}
			if w.at <= now {
				ready[id] = w
				delete(sh.wills, id)
				continue
			}
			at := w.at
			if w.unreported {
				at = min(at, now+int64(willClaimWait))
			}
			if next == 0 || at < next {
				next = at
			}
		}
		sh.due.Store(next)
		sh.mu.Unlock()
		for id, w := range disconnected {
			r.o.Sessions.ReportDisconnected(id, w.fence, w.w)
		}
		for id, w := range ready {
			r.o.Sessions.PublishWill(id, w.w)
			r.stats.published.Add(1)
			count++
		}
	}
	if count > 0 {
		r.log.Info("published wills for clients of failed nodes", "wills", count)
	}
	return scheduled
}

// forgetRemovedNodes drops the entries and the outboxes of nodes that are no longer members.
func (r *Registry) forgetRemovedNodes() {
	r.viewMu.Lock()
	defer r.viewMu.Unlock()
	v := r.view.Load()
	members := r.o.Members()
	isRemoved := func(node string) bool { // one that is still up is left to the next view
		_, up := v.up[node]
		return !up && !slices.Contains(members, node)
	}
	r.dropOutboxes(isRemoved)
	searches := false
	for n := range r.shards {
		sh := &r.shards[n]
		sh.mu.Lock()
		if sh.forget(isRemoved) {
			r.search(v, n)
			searches = true
		}
		maps.DeleteFunc(sh.doubted, func(node string, _ time.Time) bool { return !sh.unsure[node] })
		sh.mu.Unlock()
	}
	if searches {
		r.startPulls(v)
	}
}

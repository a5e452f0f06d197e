package cluster

import (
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

// shardCount is how many parts the client identifiers are divided into.
const shardCount = 1024

// ShardSet is a bit for each shard.
type ShardSet [shardCount / 8]byte

func (s *ShardSet) add(n int)      { s[n/8] |= 1 << (n % 8) }
func (s *ShardSet) has(n int) bool { return s[n/8]&(1<<(n%8)) != 0 }

// fnv is FNV-1a with the bits mixed once more: all nodes have to come to the same.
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

// incarnation is one life of a node. What was told in one that is over is of a node that is down, even if it runs again.
type incarnation struct {
	node  string
	since uint64
	boot  string
}

// homeView is who is up, and what follows from it. It never changes.
type homeView struct {
	epoch        uint64
	up           map[string]raftstore.Life
	incarnations map[string]unique.Handle[incarnation]
	top          [shardCount][2]string // the owner of each shard, and who would be it without that; "" for none
	superseded   chan struct{}         // closed when there is a later view
}

func newHomeView(m raftstore.Marks) *homeView {
	v := &homeView{epoch: m.Epoch, up: m.Up, incarnations: make(map[string]unique.Handle[incarnation], len(m.Up)), superseded: make(chan struct{})}
	for id, l := range m.Up {
		v.incarnations[id] = unique.Make(incarnation{id, l.Since, l.Boot})
	}
	for n := range v.top {
		var best [2]uint64
		top := &v.top[n]
		for id := range m.Up {
			// Rendezvous: a node that goes leaves its shards to the next one of each, and nothing else moves.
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

func (v *homeView) owner(n int) string { return v.top[n][0] }

// Owner gives which of these nodes, by identity, decides where a client is when all of them are up and no other is.
func Owner(clientID string, nodes ...string) string {
	up := map[string]raftstore.Life{}
	for _, id := range nodes {
		up[id] = raftstore.Life{}
	}
	return newHomeView(raftstore.Marks{Up: up}).owner(shardOf(clientID))
}

// backupOwner is who has to know a client of a node besides that node: the owner of the shard, or who would be it without the node.
func (v *homeView) backupOwner(n int, home string) string {
	if v.top[n][0] != home {
		return v.top[n][0]
	}
	return v.top[n][1]
}

func (v *homeView) isUp(h unique.Handle[incarnation]) bool {
	return v.incarnations[h.Value().node] == h
}

// checkCaller reports whether a node may call for something of an epoch.
func (v *homeView) checkCaller(from string, epoch uint64) error {
	if _, up := v.up[from]; !up || v.epoch != epoch {
		return fmt.Errorf("%w: the marks here are of epoch %d", ErrUnavailable, v.epoch)
	}
	return nil
}

// homeShard is what this node knows of a shard: as its owner of all clients, as keeper of those of the owner.
type homeShard struct {
	mu         sync.Mutex
	epoch      uint64 // epoch that it is made ready for
	entries    map[string]homeEntry
	claims     map[string]*homeClaim      // not settled
	wills      map[string]*homeWill       // that this node publishes
	connecting map[string]*homeWill       // of clients that are about to be let in
	awaiting   map[string]bool            // nodes that have not told what they know
	fresh      bool                       // the shard is new here: nothing is granted while it waits
	until      time.Time                  // for how long
	unsure     map[string]bool            // members that have not told what they have since the shard came here, down or not
	due        atomic.Int64               // when to look at wills, ns since the epoch; 0: never
	reported   map[string]reportedClients // by node that is asked for its clients
}

// reportedClients are the clients that a node has reported while a page of it was on its way, with the greatest fence of each.
type reportedClients map[string]engine.Fence

// homeEntry is the place of a client.
type homeEntry struct {
	fence engine.Fence
	home  unique.Handle[incarnation]
	will  *homeWill // nil: it has none
	// transient says that the session ends with its connection. When its node is down, there is nothing to wait for.
	transient bool
}

// homeWill is a will that this node keeps for another one.
type homeWill struct {
	w     engine.StoredWill
	at    int64        // when it is due, on Registry.clock; 0 while its client is connected
	fence engine.Fence // of the session
	home  unique.Handle[incarnation]
	// unreported says that the client was connected when its node went down, and that this is still to be reported.
	unreported bool
}

// homeClaim is a claim that is not settled.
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

// instant returns the current time on r.clock.
func (r *Registry) instant() int64 { return r.clock.Instant(r.now()) }

// nextFence gives fences in order, after a restart too. The counts alone number the connections of a client in
// microseconds, so each is that much above held, which the clock of another owner may have given.
func (r *Registry) nextFence(epoch uint64, held engine.Fence) engine.Fence {
	for {
		was := r.fences.Load()
		next := max(max(was, held.Count)+uint64(time.Microsecond), uint64(max(r.now().UnixNano(), 0)))
		if r.fences.CompareAndSwap(was, next) {
			return engine.Fence{Epoch: epoch, Count: next}
		}
	}
}

// ServeClaims answers the claims of another node.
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

// grant answers a claim as the owner.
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
	if len(sh.awaiting) > 0 && now.Before(sh.until) && (sh.fresh || lost && sh.awaiting[e.home.Value().node]) {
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
		for node := range sh.unsure { // the first by name: a claim that is repeated hears the same
			if node != from && (g.Holder == "" || node < g.Holder) {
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

// applyReport takes a report about a client, as owner or keeper.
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
		if known && e.home.Value().node == from && !p.Fence.Before(e.fence) {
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
		// The claimer has moved the session that it was told of, unless its holder was down; not one that the holder has made since.
		moved := claim != nil && claim.grant.Holder == holder && claim.grant.Held == e.fence && !claim.grant.Lost
		if known && holder != from && !moved && v.up[holder].Since > 0 {
			r.sendOrder(holder, OrderDiscard, p.ClientID, p.Fence)
		}
		sh.put(p.ClientID, r.newEntry(p.Presence, p.Fence, inc))
		if w := sh.wills[p.ClientID]; w != nil && w.fence.Before(p.Fence) { // its client is back
			delete(sh.wills, p.ClientID)
		}
	}
}

// applyConnecting keeps the will of a client until it is let in, or is not.
func (r *Registry) applyConnecting(sh *homeShard, inc unique.Handle[incarnation], p HomeReport) {
	e, known := sh.entries[p.ClientID]
	if w := sh.connecting[p.ClientID]; w != nil && p.Fence.Before(w.fence) || known && !e.fence.Before(p.Fence) {
		return // it is late
	}
	if sh.connecting == nil {
		sh.connecting = map[string]*homeWill{}
	}
	sh.connecting[p.ClientID] = r.newWill(p.Presence, p.Fence, inc)
}

// applyRelocated takes over the client of a node from who has kept it, or had it.
func (r *Registry) applyRelocated(v *homeView, n int, sh *homeShard, from string, p HomeReport) {
	home := unique.Make(incarnation{p.Home, p.Since, p.Boot})
	if v.owner(n) != r.o.Self {
		return
	}
	e, known := sh.entries[p.ClientID]
	switch {
	case known && p.Fence.Before(e.fence):
		return // it is at home elsewhere since
	case known && e.home == home && p.Fence == e.fence && p.Presence.Will != nil && sh.wills[p.ClientID] == nil && e.will == nil:
		return // repeated, and published meanwhile
	case known && e.fence.Before(p.Fence) && e.home.Value().node == from && v.isUp(home): // the node that had it says where it has gone
		sh.put(p.ClientID, homeEntry{fence: p.Fence, home: home})
	case !known && (v.up[p.Home].Since == 0 || sh.awaiting[p.Home] && !v.isUp(home)): // else it has told itself what it has
		sh.put(p.ClientID, homeEntry{fence: p.Fence, home: home, transient: p.Presence.Transient})
	}
	if w := r.newWill(p.Presence, p.Fence, home); w != nil {
		r.scheduleWill(sh, p.ClientID, w)
	}
}

func (sh *homeShard) put(clientID string, e homeEntry) {
	if sh.entries == nil {
		sh.entries = map[string]homeEntry{}
	}
	sh.entries[clientID] = e
}

// scheduleWill has this node publish a will when it is due.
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
}

// applyLiveness goes over to the marks of another epoch.
func (r *Registry) applyLiveness(m raftstore.Marks) {
	r.viewMu.Lock()
	defer r.viewMu.Unlock()
	old, v := r.view.Load(), newHomeView(m)
	if old == nil {
		old = newHomeView(raftstore.Marks{})
	} else if v.epoch == old.epoch && maps.Equal(v.up, old.up) {
		return
	}
	r.view.Store(v)
	close(old.superseded)
	if v.epoch == 0 || v.epoch <= old.epoch { // the node has left a cluster: nothing of it holds
		r.reset()
	}
	if v.epoch == 0 {
		return
	}
	members := r.o.Members()
	removed := map[string]bool{}
	for node := range old.up {
		_, up := v.up[node]
		removed[node] = !up && !slices.Contains(members, node)
	}
	var handOff []HomeReport // what the new owners have to know
	for n := range r.shards {
		sh := &r.shards[n]
		sh.mu.Lock()
		handOff = r.updateShard(old, v, n, sh, removed, members, handOff)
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
	for node := range v.up {
		r.startPull(node)
	}
	if old.epoch > 0 {
		r.log.Info("clients have other owners", "epoch", v.epoch, "up", len(v.up))
	}
}

// reset forgets everything.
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

// updateShard makes a shard ready for a view. It appends what has to go to the owner. The nodes that are left are no members any more.
func (r *Registry) updateShard(old, v *homeView, n int, sh *homeShard, removed map[string]bool, members []string, handOff []HomeReport) []HomeReport {
	self := r.o.Self
	// A node that was down, or has missed marks, does not know what became of its shards meanwhile.
	consecutive := v.epoch == old.epoch+1 && v.up[self] == old.up[self]
	owns, owned := v.owner(n) == self, consecutive && old.owner(n) == self
	backsUp := v.top[n][1] == self
	owner := v.owner(n) // whose clients it keeps then
	now := r.now()
	for id, w := range sh.connecting {
		e, known := sh.entries[id]
		switch {
		case v.isUp(w.home) && (owns || backsUp) && v.backupOwner(n, w.home.Value().node) == self:
			continue
		case !v.isUp(w.home) && consecutive && !removed[w.home.Value().node] && (!known || e.fence.Before(w.fence)): // its CONNECT may have been acknowledged
			sh.put(id, homeEntry{fence: w.fence, home: w.home, will: w})
		}
		delete(sh.connecting, id)
	}
	for id, c := range sh.claims {
		if !owns || v.up[c.node] != old.up[c.node] {
			delete(sh.claims, id)
			// Who died with a claim that was not settled may have the session, and had no time to say so.
			if inc, was := old.incarnations[c.node]; owns && consecutive && was {
				if e, known := sh.entries[id]; !known {
					sh.put(id, homeEntry{fence: c.grant.Fence, home: inc})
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
		if removed[home.node] { // it goes on with its clients elsewhere, wills included
			delete(sh.entries, id)
			continue
		}
		if !up && e.will != nil {
			w := e.will
			e.will = nil
			sh.entries[id] = e
			r.scheduleWill(sh, id, w)
		}
		switch {
		case up && !consecutive:
			delete(sh.entries, id) // it is asked for again
		case owns || backsUp && home.node == owner:
		case up:
			delete(sh.entries, id)
		default:
			p := HomeReport{Kind: ReportRelocated, ClientID: id, Fence: e.fence, Home: home.node, Since: home.since, Boot: home.boot}
			p.Presence.Transient = e.transient
			// With its will, in one report: the owner could not tell a will that follows from one that it has published.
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
	// Whom to ask.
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
		sh.unsure = make(map[string]bool, len(members))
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
	for node := range removed {
		if removed[node] {
			delete(sh.unsure, node)
		}
	}
	return handOff
}

// willLoop publishes wills when they are due, and forgets clients of nodes that are no members any more.
func (r *Registry) willLoop() {
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	checked := r.now()
	for {
		select {
		case <-r.ctx.Done():
			return
		case <-tick.C:
		}
		r.clock.Observe(r.now())
		r.publishDueWills()
		if now := r.now(); now.Sub(checked) > memberCheckInterval {
			checked = now
			r.forgetRemovedNodes()
		}
	}
}

// willClaimWait is how long a will waits for a claim of its client to be settled.
const willClaimWait = 500 * time.Millisecond

func (r *Registry) publishDueWills() {
	count := 0
	for n := range r.shards {
		sh := &r.shards[n]
		now := r.instant()
		if due := sh.due.Load(); due == 0 || due > now {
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
		r.log.Info("wills of clients of nodes that are down published", "wills", count)
	}
}

// forgetRemovedNodes drops the clients of nodes that have left the cluster for good.
func (r *Registry) forgetRemovedNodes() {
	v := r.view.Load()
	members := r.o.Members()
	isRemoved := func(node string) bool { return !slices.Contains(members, node) }
	for n := range r.shards {
		sh := &r.shards[n]
		sh.mu.Lock()
		for id, e := range sh.entries {
			if !v.isUp(e.home) && isRemoved(e.home.Value().node) {
				delete(sh.entries, id)
			}
		}
		for node := range sh.unsure {
			if isRemoved(node) {
				delete(sh.unsure, node)
			}
		}
		sh.mu.Unlock()
	}
}

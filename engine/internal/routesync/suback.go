package routesync

import (
	"slices"
	"sync/atomic"
	"time"
)

// A SUBACK promises that a message which is published afterward, on any node, reaches the subscriber. It therefore waits until each
// node that is marked up has acknowledged the route. A node that is marked down catches up before it publishes again (see
// package catchup). If a node does neither, new subscriptions are refused.
//
// A new subscription does not wait for the transfer of all routes. Its route is sent on its own, and again on each new connection
// until it is confirmed. A peer that has acknowledged a version therefore has all routes up to that version for which a SUBACK waits.

// subacks is the state of the SUBACKs that wait for other nodes. It is guarded by Table.mu.
type subacks struct {
	spare          string                  // see View.Spare
	awaited        map[string]*awaitedPeer // by ID: the nodes that are marked up and have publishers
	departed       map[string]bool         // the nodes whose last link has ended with their shutdown
	unleased       bool                    // the node lacks the leader's lease, so it does not know whom to wait for
	floor          uint64                  // the highest version that has been confirmed
	effectiveFloor uint64                  // likewise for Effective
	required       []awaitedRoute          // the routes that SUBACKs wait for, in the order of their versions
}

type awaitedRoute struct {
	name    string
	version uint64
}

// awaitedPeer tracks whether a node makes progress with this node's routes.
type awaitedPeer struct {
	name    string
	link    *Peer  // at the last tick
	age     int64  // of link, not counting stalls of this node
	known   uint64 // what it had acknowledged then
	answers int64  // its answers to pings and messages until then
	silent  int64  // time without progress, not counting stalls of this node
	alarmed bool
}

// settledLink is the age from which the answers to pings count as progress. A node that cannot store routes answers some, and then
// closes the link.
const settledLink = int64(2 * time.Second)

// A Mark is stored with each route, and is reset to 0 when the route is added. It has the lower half of the version that the route's
// SUBACKs need, or 0 if none has needed one.
type Mark uint32

// expand returns the version of a mark. After a wraparound the result is too recent, which is safe. t.mu is held.
func (t *Table) expand(m Mark) uint64 { return t.version - uint64(Mark(t.version)-m) }

// Subscription describes a subscription whose SUBACK is due.
type Subscription struct {
	Route      string
	IsGroup    bool
	Existed    bool // it replaces a subscription
	BestEffort bool // it has QoS 0, and the node has no quorum
}

// Require makes sure that the peers will acknowledge the route of s, and returns the version that its SUBACK needs. The caller guards
// the route's mark, and keeps the route from being removed meanwhile.
func (t *Table) Require(s Subscription, mark *Mark) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	refusing := t.refusing.Load()
	switch {
	case s.BestEffort && t.unleased: // it promises no delivery, and keeps the node useful to its own clients
		return t.floor
	case *mark == 0 && s.Existed && refusing: // it has been restored, or has come with its session
		return 0
	case *mark != 0 && (!s.IsGroup || refusing):
		return t.expand(*mark)
	case *mark != 0: // a share group waits for its new state too
		return t.version
	}
	if t.confirmed.Load() != everything {
		if slices.ContainsFunc(t.peers, func(p *Peer) bool { return !p.up }) { // it may lack a route that is not new here
			t.record(Change{Name: s.Route, Exists: true})
		}
		t.required = append(t.required, awaitedRoute{s.Route, t.version})
	}
	*mark = Mark(t.version)
	return t.version
}

// Confirmed returns the version up to which SUBACKs may be sent. It takes no lock.
func (t *Table) Confirmed() uint64 { return t.confirmed.Load() }

// Effective is like Confirmed for the SUBACKs of clean sessions, and is never lower.
func (t *Table) Effective() uint64 { return t.effective.Load() }

// IsRefusing reports whether new routes must be refused, because they cannot be confirmed. It takes no lock.
func (t *Table) IsRefusing() bool { return t.refusing.Load() }

// IsConfirmed reports whether the route with the given mark has been confirmed.
func (t *Table) IsConfirmed(mark Mark) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return mark != 0 && t.expand(mark) <= t.floor
}

// leastVersion returns the lowest version that any peer has of those that SUBACKs wait for. t.mu is held.
func (t *Table) leastVersion(of func(*Peer) uint64) uint64 {
	if t.unleased {
		return 0
	}
	least := uint64(everything)
	for _, p := range t.peers {
		if p.isResponsive() && !t.isSpare(p.id) {
			least = min(least, of(p))
		}
	}
	for id := range t.awaited {
		if t.isSpare(id) {
			continue
		}
		if p := t.findPeer(id); p != nil {
			least = min(least, of(p))
		} else if !t.departed[id] {
			return 0
		}
	}
	return least
}

// advance sets the version up to which SUBACKs may be sent, but not below the floor, which it raises. t.mu is held.
func (t *Table) advance(current *atomic.Uint64, floor *uint64, to uint64) {
	if current.Load() == everything {
		*floor = t.version
	}
	to = max(to, *floor)
	*floor = min(to, t.version)
	current.Store(to)
}

// updateKnown recomputes which SUBACKs may be sent. t.mu is held.
func (t *Table) updateKnown() {
	t.advance(&t.effective, &t.effectiveFloor, t.leastVersion(func(p *Peer) uint64 { return max(p.known, p.noticed) }))
	t.advance(&t.confirmed, &t.floor, t.leastVersion(func(p *Peer) uint64 { return p.known }))
	least := t.confirmed.Load()
	n := 0
	for n < len(t.required) && t.required[n].version <= least {
		n++
	}
	clear(t.required[:n])
	t.required = t.required[n:]
	if len(t.required) == 0 {
		t.required = nil
	}
}

// isSpare reports whether SUBACKs can do without a peer. That ends as soon as another one announces its shutdown. t.mu is held.
func (t *Table) isSpare(peer string) bool {
	if t.spare == "" || peer != t.spare {
		return false
	}
	for id := range t.departed {
		if id != peer && t.awaited[id] != nil {
			return false
		}
	}
	return true
}

// Spare returns the peer that nothing has to wait for, or ""; see View.Spare.
func (t *Table) Spare() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.isSpare(t.spare) {
		return ""
	}
	return t.spare
}

// NoteDeparture records that a peer has ended its link because it shuts down, after which it acknowledges no message.
func (t *Table) NoteDeparture(peer string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.departed[peer] = true
}

// IsAwaited reports whether a peer is marked up, and has not announced its shutdown.
func (t *Table) IsAwaited(peer string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.awaited[peer] != nil && !t.departed[peer]
}

// MayBePublishing reports whether a peer may acknowledge messages without catching up first. SUBACKs wait for such a peer.
func (t *Table) MayBePublishing(peer string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if peer == t.spare {
		return false
	}
	p := t.findPeer(peer)
	responsive := p != nil && p.isResponsive() && !p.Conn.IsGuest()
	return responsive || t.unleased || (t.awaited[peer] != nil && !t.departed[peer])
}

// View says whom SUBACKs wait for. Its times are in nanoseconds.
type View struct {
	Awaited  map[string]string // by ID: the names of the nodes that are marked up and have publishers
	Spare    string            // the ID of one of them that has no clients, and is needed only to make up a quorum, or ""
	Unleased bool              // this node lacks the leader's lease
	Overdue  bool              // it has lacked the lease for the stall timeout
	Now      int64
	Gap      int64 // the time since the last view, not counting stalls of this node
	Stall    int64 // the stall timeout
}

// Follow applies a view. It returns the names of the nodes that have just stalled or recovered, and whether Confirmed or Effective has advanced.
func (t *Table) Follow(v View) (stalled, recovered []string, advanced bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.unleased, t.spare = v.Unleased, v.Spare
	for id, name := range v.Awaited {
		if t.awaited[id] == nil {
			t.awaited[id] = &awaitedPeer{name: name}
		}
	}
	refusing := v.Overdue
	for id, a := range t.awaited {
		a.silent += v.Gap
		if _, awaited := v.Awaited[id]; !awaited {
			delete(t.awaited, id)
			delete(t.departed, id)
			a.silent = 0
		} else if a.checkProgress(t.findPeer(id), t.version, v.Now, v.Gap) || t.departed[id] || t.isSpare(id) {
			a.silent = 0
		}
		isStalled := a.silent >= v.Stall
		if isStalled && !a.alarmed {
			stalled = append(stalled, a.name)
		} else if a.alarmed && !isStalled {
			recovered = append(recovered, a.name)
		}
		a.alarmed = isStalled
		refusing = refusing || isStalled
	}
	t.refusing.Store(refusing)
	confirmed, effective := t.Confirmed(), t.Effective()
	t.updateKnown()
	return stalled, recovered, t.Confirmed() > confirmed || t.Effective() > effective
}

// checkProgress reports whether the node has all routes up to version, or has come closer since the last call. p is its link or nil.
// Table.mu is held.
func (a *awaitedPeer) checkProgress(p *Peer, version uint64, now, gap int64) bool {
	a.age += gap
	if p != a.link {
		a.link, a.age = p, 0
	}
	if p == nil {
		return false
	}
	// A peer answers a ping or a message only after it has stored the routes that preceded it.
	answers, inBurst := p.Conn.Activity(now)
	working := answers != a.answers || inBurst || (p.up && p.known == version)
	progress := p.known > a.known || (working && a.age >= settledLink)
	a.known = max(a.known, p.known)
	a.answers = answers
	return progress
}

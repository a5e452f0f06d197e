// Package routesync keeps the other nodes' copies of this node's routes current, and decides when a SUBACK may be sent.
//
// A node's routes are the distinct filters and share groups that its clients subscribe to. Each change gets the next version, and is sent
// to all peers as a request. Peers answer requests in order. Checksums detect a copy that differs, and a transfer repairs it.
//
// Invariant: once [Table.Confirmed] reaches the version that [Table.Require] has returned for a route, every awaited peer has that
// route. A peer that is up and has acknowledged the current version has exactly this node's routes.
//
// A peer answers once it has committed a request. A clean session only needs its route to be in effect, because a node that restarts fetches
// all routes before it publishes. Such a request therefore also asks for a notice, which the peer sends at once. The same invariant holds for
// [Table.Effective], except that a crash of the peer may remove the route from its store.
//
// The caller serializes the methods that send, so that requests reach a link in the order in which they are recorded. Their comments
// say "It sends". All other methods are safe for concurrent use.
package routesync

import (
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine/internal/digest"
)

// Node is this node's router and links. A Table holds no lock while it calls a Node.
type Node interface {
	// LockRoutes keeps routes from being added or removed until UnlockRoutes. The next three methods are called in between.
	LockRoutes()
	UnlockRoutes()
	// ScanFilters yields in order the filters that are greater than after. It may include some that are not routes.
	ScanFilters(after string, yield func(filter string) bool)
	// HasRoute reports whether a route exists. isFilter says that name comes from ScanFilters.
	HasRoute(name string, isFilter bool) bool
	// Groups returns the routes of all share groups, with their states.
	Groups() []Change
	// IsReady reports whether the link of p can send. If not, the node calls [Table.Wake] once it can.
	IsReady(p *Peer) bool
	// Send sends one request that adds the named routes with a Change.State, or removes them. It does not keep names. The answer
	// goes to [Peer.HandleAnswer]. If state is a [Notice], the peer's notice goes to [Peer.HandleNotice].
	Send(p *Peer, id uint16, names []string, exists bool, state any)
	// NoteBegun is called after the first requests on a link.
	NoteBegun(p *Peer)
	// Now returns the time of the current round, in nanoseconds.
	Now() int64
}

// Change is an added route, a removed route, or a new state of a share group.
type Change struct {
	Name   string
	Exists bool
	State  any // of a share group, and comparable; nil leaves the state unchanged
}

// A Notice is the state of a request that adds filters for clean sessions. The peer returns it as soon as the request is in effect, and need
// not hurry with its commit. Its value is the version that the peer then has in effect.
type Notice uint64

// everything is the version that counts as acknowledged if there is no peer to wait for.
const everything = math.MaxUint64

// Table records the changes of this node's routes, and what each peer has acknowledged.
type Table struct {
	pending   atomic.Bool   // Flush has work to do
	confirmed atomic.Uint64 // see Confirmed
	effective atomic.Uint64 // see Effective
	refusing  atomic.Bool   // see IsRefusing
	names     [8]string     // scratch space of sendChanges

	mu      sync.Mutex   // a leaf lock; guards the fields below, and most fields of the peers
	peers   []*Peer      // oldest first; replaced as a whole
	changed []Change     // changes that have not been sent yet
	version uint64       // incremented for each change
	sum     digest.Set   // checksum of all routes
	parts   digest.Parts // checksums of those that are not share groups
	subacks
}

// Init prepares an empty table.
func (t *Table) Init() {
	t.confirmed.Store(everything)
	t.effective.Store(everything)
	t.awaited = map[string]*awaitedPeer{}
	t.departed = map[string]bool{}
}

// Load sets the checksums of the routes that exist before the first call of Note.
func (t *Table) Load(all digest.Set, filters digest.Parts) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.sum, t.parts = all, filters
}

// Note records that a route was added or removed. The caller holds the lock of Node.LockRoutes.
func (t *Table) Note(name string, exists, isGroup bool) {
	t.note(Change{Name: name, Exists: exists}, isGroup)
}

// NoteVolatile is Note for a filter that a clean session has added.
func (t *Table) NoteVolatile(filter string) {
	t.note(Change{Name: filter, Exists: true, State: Notice(0)}, false)
}

func (t *Table) note(c Change, isGroup bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.sum.Change(c.Name, c.Exists)
	if !isGroup {
		t.parts.Change(c.Name, c.Exists)
	}
	t.record(c)
}

// NoteState records the new state of a share group.
func (t *Table) NoteState(name string, state any) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.record(Change{Name: name, Exists: true, State: state})
}

// record queues a change for all peers. t.mu is held.
func (t *Table) record(c Change) {
	t.changed = append(t.changed, c)
	t.version++
	t.Wake()
}

// Wake makes a Flush due.
func (t *Table) Wake() { t.pending.Store(true) }

// IsPending reports whether a Flush is due. It takes no lock.
func (t *Table) IsPending() bool { return t.pending.Load() }

// HasUnsent reports whether a change has not been sent yet.
func (t *Table) HasUnsent() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.changed) > 0
}

// Version returns the version that a peer must acknowledge to have all current routes.
func (t *Table) Version() uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.version
}

// A round is what one Flush sends. Its parts are one snapshot of the routes.
type round struct {
	peers   []*Peer
	changed []Change
	version uint64
	sum     digest.Set
	chunks  map[*Peer]chunk
	groups  []Change // for new peers and last chunks
	awaited []string // for new peers: the routes that SUBACKs wait for
}

// takeRound removes the pending changes, and reads from the router what new peers and transfers need.
func (t *Table) takeRound(node Node) (r round) {
	var due map[*Peer]int // the sizes of the next chunks
	hasNew := false
	t.mu.Lock()
	r.peers = t.peers // a later peer wakes the table when it is ready
	for _, p := range r.peers {
		hasNew = hasNew || !p.begun
		if p.transfer.due {
			if due == nil {
				due = map[*Peer]int{}
			}
			due[p] = p.transfer.bytes
			p.transfer.due = false
		}
	}
	t.mu.Unlock()
	if hasNew || due != nil {
		node.LockRoutes()
		defer node.UnlockRoutes()
		r.chunks = map[*Peer]chunk{}
		needsGroups := hasNew
		for p, size := range due {
			r.chunks[p] = p.transfer.nextChunk(node, size)
			needsGroups = needsGroups || r.chunks[p].last
		}
		if needsGroups {
			r.groups = node.Groups()
		}
	}
	t.mu.Lock()
	r.changed, r.version, r.sum = t.changed, t.version, t.sum
	t.changed = nil
	if hasNew {
		for _, x := range t.required {
			r.awaited = append(r.awaited, x.name)
		}
	}
	t.mu.Unlock()
	r.awaited = slices.DeleteFunc(r.awaited, func(name string) bool { return !node.HasRoute(name, false) })
	return r
}

// Flush passes the pending changes to all peers. A new peer is asked to compare checksums instead, and a peer whose copy differs gets
// the next chunk of its transfer. It sends.
func (t *Table) Flush(node Node) {
	if !t.pending.Swap(false) {
		return
	}
	r := t.takeRound(node)
	for _, p := range r.peers {
		switch {
		case !node.IsReady(p):
		case !p.begun:
			p.begun = true
			p.sendChanges(node, r.groups, 0)
			p.send(node, r.awaited, true, nil, Request{version: r.version})
			p.sendProbe(node, r.sum, r.version)
			node.NoteBegun(p)
		default:
			p.sendChanges(node, r.changed, r.version)
			if c, ok := r.chunks[p]; ok {
				p.sendChunk(node, c, r.groups, r.version)
			}
		}
	}
}

// Probe asks each peer to compare the checksum of its copy, unless changes are pending. It sends.
func (t *Table) Probe(node Node) {
	t.mu.Lock()
	quiet, sum, version := len(t.changed) == 0, t.sum, t.version
	peers := slices.DeleteFunc(slices.Clone(t.peers), func(p *Peer) bool { return p.transfer.active || !p.begun })
	t.mu.Unlock()
	if !quiet {
		return
	}
	for _, p := range peers {
		p.sendProbe(node, sum, version)
	}
}

// MarkLate marks and returns the peers whose oldest request has just become older than wait.
func (t *Table) MarkLate(now, wait int64) (late []*Peer) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range t.peers {
		if p.isResponsive() && p.isOverdue(now, wait) {
			p.late = true
			late = append(late, p)
		}
	}
	if late != nil {
		t.updateKnown()
	}
	return late
}

// findPeer returns the newest link to a node, or nil. An older one is about to be closed. t.mu is held.
func (t *Table) findPeer(id string) *Peer {
	for _, p := range slices.Backward(t.peers) {
		if p.id == id {
			return p
		}
	}
	return nil
}

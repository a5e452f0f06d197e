package cluster

import (
	"fmt"
	"maps"
	"math/bits"
	"slices"
	"strings"

	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
)

// This file says beforehand what the other nodes would lack without one node. It only informs: no adoption and no stop depends on it.

// The parts of its memory limit, in percent, that a survivor may use.
const (
	// peakShare applies during the adoption. Above it, a node refuses sessions.
	peakShare = 75
	// settledShare applies afterward. Above it, a node stops its largest users of memory, and adopts no offline session.
	settledShare = 60
)

// adviceMargin is the denominator of what the advice adds to the needed memory limit, so that the alarm does not return with the next client.
const adviceMargin = 4

// UnlimitedRoom is the room of a pool without a limit.
const UnlimitedRoom = 1 << 50

// copiesOfWills is how often an adopter has each will at its peak: as it was read, in its session, and in the record of the lost
// connection, both staged and on its way to the copies.
const copiesOfWills = 4

// negligibleBytes is a load whose loss changes nothing for the other nodes, however full they are.
const negligibleBytes = 1 << 20

// A nodeLoad is a running node as findShortages sees it.
type nodeLoad struct {
	api.PeerCapacity
	name      string
	homeBytes int64 // the memory that an adopter needs for all homes that the node hosts
	mayAdopt  bool  // it has a voting copy of the lost node's home
}

// findShortages returns what the survivors would lack to serve all clients and store all queues of the lost node. It assumes that the
// clients spread evenly, and that one that is refused tries another node.
func findShortages(lost nodeLoad, survivors []nodeLoad) (out []api.Shortage) {
	add := func(resource api.ShortageResource, missing int64, format string, args ...any) {
		if missing > 0 {
			out = append(out, api.Shortage{Resource: resource, Missing: missing, Message: "Without " + lost.name + ", " + fmt.Sprintf(format, args...)})
		}
	}
	var missing int64
	var names, limits []string
	for _, s := range survivors {
		if n := missingMemory(lost, s, len(survivors)); n > 0 {
			missing, names = max(missing, n), append(names, s.name)
			needed := s.MemoryLimit + n
			limits = append(limits, fmt.Sprintf("of %s to %d MB", s.name, megabytes(needed+needed/adviceMargin)))
		}
	}
	add(api.ShortageMemory, missing, "%s would lack up to %d MB of memory, so clients could be locked out. "+
		"Raise the memory limit %s (node.memory_limit, or the limit of its container), or add a node.",
		strings.Join(names, " and "), megabytes(missing), strings.Join(limits, " and "))

	isAdopted := slices.ContainsFunc(survivors, func(s nodeLoad) bool { return s.mayAdopt })
	if isAdopted && lost.Store.Load >= negligibleBytes {
		missing = missingInPool(lost, survivors, func(n nodeLoad) api.PeerPool { return n.Store })
		add(api.ShortageStore, missing, "the other stores would lack %d MB for its queues, which would stay in an adopted home until they are consumed. "+
			"Raise store.max_bytes, shorten the queues, or add a node.", megabytes(missing))
	}
	missing = missingInPool(lost, survivors, func(n nodeLoad) api.PeerPool { return n.Descriptors })
	add(api.ShortageConnections, missing, "the other nodes would lack file descriptors for %d of its clients. Raise their limit on open files, or add a node.", missing)
	for _, name := range slices.Sorted(maps.Keys(lost.Listeners)) {
		missing = missingInPool(lost, survivors, func(n nodeLoad) api.PeerPool { return n.Listeners[name] })
		if slices.ContainsFunc(survivors, func(s nodeLoad) bool { _, found := s.Listeners[name]; return found }) {
			add(api.ShortageConnections, missing, "the listener %s of the other nodes would refuse %d of its clients. Raise its max_connections, or add a node.", name, missing)
		} else {
			add(api.ShortageConnections, missing, "no node would have the listener %s, which %d of its clients use. Open that listener on another node.", name, missing)
		}
	}
	return out
}

// missingMemory returns by how much the memory limit of s is too low if it is one of that many survivors. The adopter has the whole
// home while its part of the clients arrives.
func missingMemory(lost, s nodeLoad, survivors int) int64 {
	if s.MemoryLimit == 0 || lost.MemoryLoad < negligibleBytes {
		return 0
	}
	settled := s.MemoryUsed + lost.MemoryLoad/int64(survivors)
	peak := settled
	if s.mayAdopt {
		peak += lost.homeBytes
	}
	return max(peak*100/peakShare, settled*100/settledShare) - s.MemoryLimit
}

// missingInPool returns how much of the lost node's load the survivors together have no room for.
func missingInPool(lost nodeLoad, survivors []nodeLoad, poolOf func(nodeLoad) api.PeerPool) int64 {
	missing := poolOf(lost).Load
	for _, s := range survivors {
		missing -= poolOf(s).Room
	}
	return missing
}

func megabytes(bytes int64) int64 { return (bytes + 1<<20 - 1) >> 20 }

// Shortages returns what the other nodes would lack without this one. known is false unless at least two of them accept clients, or one
// and a tiebreaker runs. All that accept clients must report their capacity.
func (c *Cluster) Shortages() (shortages []api.Shortage, known bool) {
	r := c.replicator.Load()
	if r == nil || !c.ready.Load() {
		return nil, false
	}
	if c.o.Tiebreaker {
		return nil, true // it has no load
	}
	row, _ := r.s.View().Home(r.own.id)
	var survivors []nodeLoad
	needed := 2
	for _, m := range c.otherMembers() {
		state := c.lastStateOf(m.ID)
		if c.isAlive(m.ID) && m.Tiebreaker {
			needed = 1
		}
		if !c.isAlive(m.ID) || m.Tiebreaker || state.State == string(gate.Draining) {
			continue
		}
		if state.Capacity == nil {
			return nil, false
		}
		survivors = append(survivors, nodeLoad{PeerCapacity: *state.Capacity, name: m.Name, mayAdopt: slices.Contains(row.Voters(), m.ID)})
	}
	if len(survivors) < needed {
		return nil, false
	}
	e := r.own.home.o.Engine
	lost := nodeLoad{PeerCapacity: r.measureCapacity(), name: c.o.Node, homeBytes: e.WillMemory()*copiesOfWills + e.BroadcastMemory()}
	for _, bytes := range r.measureHomes() {
		lost.homeBytes += bytes
	}
	return findShortages(lost, survivors), true
}

// lastStateOf returns what a member has reported in its last heartbeat, or the zero value.
func (c *Cluster) lastStateOf(id string) api.PeerState {
	c.mu.Lock()
	defer c.mu.Unlock()
	if p := c.peers[id]; p != nil {
		return p.state
	}
	return api.PeerState{}
}

// measureCapacity returns this node's capacity. The sizes are rounded, because a heartbeat repeats the whole state after any change.
func (r *Replicator) measureCapacity() api.PeerCapacity {
	k := r.o.Capacity()
	k.MemoryUsed, k.MemoryLoad = roundSize(k.MemoryUsed), roundSize(k.MemoryLoad)
	k.Store.Load, k.Store.Room = roundSize(k.Store.Load), roundSize(k.Store.Room)
	return k
}

// DiskShareOfCopies returns the least disk share of the other nodes that have a copy of this node's journal. A node that has not
// reported one counts as 0.
func (r *Replicator) DiskShareOfCopies() int64 {
	share := int64(UnlimitedRoom)
	row, _ := r.s.View().Home(r.own.id)
	for _, x := range row.Copies {
		if x.Node == r.c.self {
			continue
		}
		k := r.c.lastStateOf(x.Node).Capacity
		if k == nil {
			return 0
		}
		share = min(share, k.DiskShare)
	}
	return share
}

// roundSize rounds down to whole MiB, and to seven significant bits.
func roundSize(bytes int64) int64 {
	dropped := max(bits.Len64(uint64(bytes))-7, 20)
	return bytes >> dropped << dropped
}

// describeShortages returns the summary of the alarm, or "".
func (c *Cluster) describeShortages() string {
	shortages, _ := c.Shortages()
	return strings.Join(convertAll(shortages, func(s api.Shortage) string { return s.Message }), " ")
}

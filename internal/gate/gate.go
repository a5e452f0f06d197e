// Package gate decides what a node may do. Its components report conditions, [Derive] turns them into one state with one reason, and
// every entry point asks that state.
package gate

import (
	"slices"
	"sync"
	"sync/atomic"
)

// State is what a node may do, in one word.
type State string

// The states.
const (
	Serving  State = "serving"
	Degraded State = "degraded"   // it admits clients, but another node serves them better
	Isolated State = "isolated"   // a member that lacks its quorum or its store; the engine decides about each client
	Draining State = "draining"   // the engine sends clients to other nodes
	Voting   State = "tiebreaker" // the node has that role: it votes and stores copies, and never admits clients
	Closed   State = "closed"     // the metadata is valid, but the node cannot enforce it or lacks its sessions
	Waiting  State = "waiting"    // the node does not have the current metadata of its cluster
	Retired  State = "retired"    // the node has left its cluster, or was removed
)

// Condition is a fact that limits what a node may do.
type Condition int

// The conditions. The first one that applies decides, so they are ordered from the strictest state to the mildest. Each has a row in
// docs/guides/not-serving.md.
const (
	Outside    Condition = iota // the node has left its cluster, or was removed
	Starting                    // also while it stops
	Expected                    // a cluster has a member with this node's name and address, but with another ID
	Joining                     // a join command is in progress
	Refused                     // a running member rejects this node, which has seen no leader since its start
	Stale                       // the node cannot follow the changes of the metadata
	Salvaged                    // a repair has kept incomplete metadata
	Inheriting                  // a new member lacks the plugins and settings of the others
	Lone                        // its own data keeps the node out of the cluster that it has discovered
	Restoring
	ACLMissing
	Applying // the stored settings are not in effect
	PluginMissing
	PluginFailed
	ScriptMissing // a Lua script that may filter messages cannot load
	CatchingUp    // the sessions of a new member have no copies yet
	Unmigrated    // the node has not imported the users and rules of EMQX 5 yet
	Tiebreaker    // cluster.role
	Drain
	NoQuorum
	DiskFull       // the node passes its persistent sessions to nodes that have room
	ListenerClosed // a listener that most other members have cannot be opened, or no MQTT listener can
	LoginRejected  // a plugin's server rejects this node's login, and accepts that of another member
	conditions
)

var states = [conditions]State{
	Outside:  Retired,
	Starting: Waiting, Expected: Waiting, Joining: Waiting, Refused: Waiting, Stale: Waiting, Salvaged: Waiting,
	Unmigrated: Closed, ScriptMissing: Closed,
	Inheriting: Closed, Lone: Closed, Restoring: Closed, ACLMissing: Closed, Applying: Closed, PluginMissing: Closed, PluginFailed: Closed, CatchingUp: Closed,
	Tiebreaker: Voting,
	Drain:      Draining,
	NoQuorum:   Isolated,
	DiskFull:   Degraded, ListenerClosed: Degraded, LoginRejected: Degraded,
}

// Facts has the reason for each condition that applies, and nil for the others.
type Facts [conditions]error

// Status is the state of a node. Unless that is [Serving], it has the condition that causes it, and its reason.
type Status struct {
	State  State
	Cause  Condition
	Reason error
}

// Derive returns the status that follows from the facts.
func Derive(f Facts) Status {
	for c, reason := range f {
		if reason != nil {
			return Status{states[c], Condition(c), reason}
		}
	}
	return Status{State: Serving}
}

// Activity is something that a state allows or forbids. The control socket, health checks and metrics are always allowed.
type Activity int

// The activities.
const (
	Ready       Activity = iota // asking a load balancer for clients
	Devices                     // admitting clients, on any listener or gateway
	ClusterWork                 // acting for the whole cluster, as bridges and ACME do
	Handover                    // finishing such work that the node already has, in order to pass it on
	API                         // serving management calls over HTTP
	OwnQueues                   // delivering the node's own queues to web hooks and sinks, which may free its disk
)

var allowed = map[Activity][]State{
	Ready:       {Serving},
	Devices:     {Serving, Degraded, Isolated, Draining},
	ClusterWork: {Serving, Degraded, Isolated, Draining},
	Handover:    {Serving, Degraded, Isolated, Draining, Voting},
	API:         {Serving, Degraded, Isolated, Draining, Voting, Closed},
	OwnQueues:   {Serving, Degraded, Isolated, Draining, Voting, Closed, Waiting},
}

// Check returns nil if the state allows an activity, and otherwise its reason.
func (s Status) Check(a Activity) error {
	if slices.Contains(allowed[a], s.State) {
		return nil
	}
	return s.Reason
}

// A Gate holds the reported facts of a node. It is safe for concurrent use. The zero value has none, and so has a nil Gate.
type Gate struct {
	mu     sync.Mutex   // orders the changes and the calls of follow
	facts  atomic.Value // a Facts; every importer would compile an atomic.Pointer again
	follow func(Status)
}

// Facts returns the reported facts.
func (g *Gate) Facts() Facts {
	if g == nil {
		return Facts{}
	}
	facts, _ := g.facts.Load().(Facts)
	return facts
}

// Has reports whether a condition applies.
func (g *Gate) Has(c Condition) bool { return g.Facts()[c] != nil }

// Check returns nil if the reported facts allow an activity, and otherwise the reason.
func (g *Gate) Check(a Activity) error { return Derive(g.Facts()).Check(a) }

// Set reports a condition, or ends it if reason is nil.
func (g *Gate) Set(c Condition, reason error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	facts := g.Facts()
	facts[c] = reason
	g.facts.Store(facts)
	if g.follow != nil {
		g.follow(Derive(facts))
	}
}

// Follow calls f with the status, now and after each change. f must not block.
func (g *Gate) Follow(f func(Status)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.follow = f
	f(Derive(g.Facts()))
}

package catchup

import (
	"fmt"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/internal/hashtree"
)

// Status says what a node waits for after it may have been marked down. It is immutable.
type Status struct {
	Stalled bool // nothing has advanced for the stall timeout
	needs   []need
}

// String lists what the node waits for, and how far it is.
func (s *Status) String() string {
	var parts []string
	for _, n := range s.needs {
		parts = append(parts, n.String())
	}
	return strings.Join(parts, "; ")
}

// A need is one thing that a catch-up waits for. The catch-up makes progress whenever one of its needs changes.
type need struct {
	kind        needKind
	node, via   string // names of nodes
	guest       bool   // node is a guest
	done, total int64  // routes or messages
	leaf        int    // of the hash tree of retained messages
}

type needKind byte

const (
	needMarkedUp needKind = iota
	needStart
	needLink
	needRoutes
	needRoutesStored
	needCuts
	needAnswer
	needRelay
	needReturn
	needRoom
	needRetained
)

func (n need) String() string {
	node := "node " + n.node
	if n.guest { // the node that has replaced a lost one often has the same name
		node += "'s adopted home"
	}
	switch n.kind {
	case needMarkedUp:
		return "the leader to mark it up"
	case needStart:
		return node + " to start"
	case needLink:
		return "a link to " + node
	case needRoutes:
		if n.total == 0 {
			return "the subscriptions of " + node
		}
		return fmt.Sprintf("the subscriptions of %s (%d of %d have arrived)", node, n.done, n.total)
	case needRoutesStored:
		return fmt.Sprintf("%s to store this node's subscriptions (%d have been sent)", node, n.done)
	case needCuts:
		return "the session moves of " + node
	case needRelay:
		return fmt.Sprintf("the subscriptions of %s, which is down, from node %s (%d have arrived)", node, n.via, n.done)
	case needReturn:
		return fmt.Sprintf("the subscriptions of %s, which is down (start that node, or if the cluster has a quorum, remove it with: lacewing ctl cluster force-leave %s)", node, n.node)
	case needRoom:
		return fmt.Sprintf("room in its store for the subscriptions of %s, which is down", node)
	case needRetained:
		return fmt.Sprintf("the retained messages of %s (%.2f%% done, %d have arrived)", node, 100*float64(n.leaf)/hashtree.Leaves, n.done)
	}
	return "an answer from " + node
}

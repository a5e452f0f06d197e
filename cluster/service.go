package cluster

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Service says how a node serves clients. Heartbeats carry it to the other members.
type Service struct {
	State  gate.State
	Logins []string // the plugins whose servers accept the node's own login, sorted
	// Listeners says, by key, whether each MQTT and HTTP listener that should be open is open. It is nil until the node has started.
	Listeners map[string]bool
}

// stateOf returns the state of a member, or "" if it is down or its release does not report one.
func (c *Cluster) stateOf(id string) gate.State {
	if id == c.self {
		return c.o.Service().State
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if p := c.peers[id]; p != nil && !c.isDown(p, time.Now()) {
		return gate.State(p.state.State)
	}
	return ""
}

// LogsInElsewhere reports whether the server of a plugin accepts the login of another member that is up.
func (c *Cluster) LogsInElsewhere(plugin string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.peers {
		if !c.isDown(p, time.Now()) && p.state.Logins != nil && slices.Contains(*p.state.Logins, plugin) {
			return true
		}
	}
	return false
}

// FindListenersOpenElsewhere returns those of this node's closed listeners that are open on most other servers that are up.
func (c *Cluster) FindListenersOpenElsewhere(closed []string) []string {
	var others []Service
	servers := c.Servers()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range servers {
		p := c.peers[m.ID]
		if p == nil || c.isDown(p, time.Now()) {
			continue
		}
		service := Service{State: gate.State(p.state.State)}
		if p.state.Listeners != nil {
			service.Listeners = *p.state.Listeners
		}
		others = append(others, service)
	}
	return findOpenOnMost(closed, others)
}

// findOpenOnMost returns the closed listeners that most of the other members have open. A member that does not report its listeners
// counts as having all of them, so that a rolling upgrade stops too.
//
// It returns nothing unless a serving member has fewer closed listeners. That order keeps members that lack different listeners from
// all giving way to each other.
func findOpenOnMost(closed []string, others []Service) []string {
	isBetter := func(s Service) bool {
		lacking := 0
		for _, isOpen := range s.Listeners {
			if !isOpen {
				lacking++
			}
		}
		return (s.State == "" || s.State == gate.Serving) && lacking < len(closed)
	}
	if !slices.ContainsFunc(others, isBetter) {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(closed), func(key string) bool {
		open := 0
		for _, s := range others {
			if s.Listeners == nil || s.Listeners[key] {
				open++
			}
		}
		return 2*open <= len(others)
	})
}

// mayPromote reports whether a member may become a further voter. A node that cannot serve is likely to exit or to be stopped, so it
// must not raise the quorum.
func (c *Cluster) mayPromote(id string, voters int) bool {
	state := c.stateOf(id)
	canServe := state != gate.Waiting && state != gate.Closed
	return c.caughtUp(id) && (canServe || quorumOf(voters+1) == quorumOf(voters))
}

// describeServiceHazard says why too few nodes would serve clients without this one, or returns "". A node that does not serve may
// always stop, because a restart may be what repairs it.
func (c *Cluster) describeServiceHazard(members []raftstore.Member, states map[string]gate.State) string {
	var idle []string
	serving := 0
	for _, m := range members {
		if m.ID == c.self || !c.isAlive(m.ID) {
			continue
		}
		if state := cmp.Or(states[m.ID], c.stateOf(m.ID)); state == "" || state == gate.Serving {
			serving++
		} else {
			idle = append(idle, fmt.Sprintf("%s is %s", c.nameOf(m.ID), state))
		}
	}
	if len(idle) == 0 || serving >= quorumOf(len(members)) || c.stateOf(c.self) != gate.Serving {
		return ""
	}
	return fmt.Sprintf("Only %d of the %d nodes would serve clients: %s.", serving, len(members), strings.Join(idle, ", "))
}

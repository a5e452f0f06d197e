package cluster

import (
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// This file makes nodes that are told to stop take turns. See "Taking turns to stop" in DESIGN.md.

// stopState says how far a node is on its way to a shutdown. The values are part of the wire format.
type stopState int

const (
	staying stopState = iota // it has not been told to stop
	waiting                  // it has been told to stop, and serves until its turn
	leaving                  // it is checking whether its turn has come, or is shutting down
)

const (
	// jointStopWindow is the time within which all members must be told to stop for that to count as a stop of the cluster.
	jointStopWindow = time.Minute
	// quorumWaitHeartbeats is how long a node waits for a lost quorum to return.
	quorumWaitHeartbeats = 30
	stopWaitInterval     = time.Minute // between two log lines
	// routineStopWait is how long a node may wait without an alarm. The restart of another node takes less time.
	routineStopWait = 5 * time.Minute
)

// stopStates are the stop states of this node and of the others.
type stopStates struct {
	mu    sync.Mutex
	state stopState            // guarded by mu
	told  map[string]time.Time // guarded by mu: when each other node was last known to have been told to stop
}

func (s *stopStates) own() stopState {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state
}

func (s *stopStates) set(state stopState) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.state = state
}

func (s *stopStates) note(id string, state stopState) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.told == nil || len(s.told) >= maxAddressHints {
		s.told = map[string]time.Time{}
	}
	if state == staying {
		delete(s.told, id)
	} else {
		s.told[id] = time.Now()
	}
}

// allTold reports whether all of the members have recently been told to stop.
func (s *stopStates) allTold(members []raftstore.Member) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !slices.ContainsFunc(members, func(m raftstore.Member) bool { return time.Since(s.told[m.ID]) > jointStopWindow })
}

// AwaitTurnToStop returns when this node can stop without costing the metadata or a home its quorum, when waiting would
// protect nothing, or when ctx ends. From then on, the other nodes no longer count on this one.
func (c *Cluster) AwaitTurnToStop(ctx context.Context) {
	defer c.stopping.set(leaving)
	defer c.clearAlarm(alarm.ShutdownDelayed.ID())
	log := loglimit.Logger(c.log, 1, stopWaitInterval)
	began := time.Now()
	for hadQuorum := began; ctx.Err() == nil; {
		if !c.QuorumLost() {
			hadQuorum = time.Now()
		} else if time.Since(hadQuorum) > quorumWaitHeartbeats*c.o.Heartbeat {
			return // the restart may be what restores the quorum
		}
		// The state is set before the others are asked, so of two nodes that check at once, at least one sees the other.
		c.stopping.set(leaving)
		reasons := c.reasonsToStay(ctx)
		if len(reasons) == 0 {
			return
		}
		c.stopping.set(waiting)
		log.Warn("delaying the shutdown to preserve the quorum", "reason", strings.Join(reasons, " "))
		c.reportLongStopWait(began, reasons)
		select {
		case <-ctx.Done():
			c.log.Warn("stopping although the cluster may lose its quorum: cluster.stop_wait has expired", "reason", strings.Join(reasons, " "))
		case <-time.After(c.o.Heartbeat/2 + rand.N(c.o.Heartbeat)): // at random, so that two nodes do not collide again
		}
	}
}

// reportLongStopWait raises an alarm if the node has waited for its turn for longer than a routine restart takes.
func (c *Cluster) reportLongStopWait(began time.Time, reasons []string) {
	if time.Since(began) > routineStopWait {
		c.raiseAlarm(alarm.ShutdownDelayed.New("The node was told to stop at " + began.Format(time.RFC3339) +
			", and keeps serving until the quorum no longer depends on it or cluster.stop_wait expires. " + strings.Join(reasons, " ")))
	}
}

// reasonsToStay returns the reasons why the node should not stop yet.
func (c *Cluster) reasonsToStay(ctx context.Context) []string {
	others := c.otherMembers()
	if len(others) < 2 || c.isDiskHung() {
		return nil
	}
	silent, states := c.findSilent(ctx)
	if c.stopping.allTold(others) {
		return nil
	}
	return c.replication(silent, states).passing
}

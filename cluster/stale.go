package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/alarm"
)

// This file detects a node that reaches its cluster but cannot follow the metadata, typically because its disk is full. Such a
// node would admit the clients that have been banned or deleted since.

// stuckAfter is how long a node with a leader may be behind without progress, if no failed write explains that.
const stuckAfter = 5 * time.Second

// metadataProgress is what a node knows about its own metadata at one moment.
type metadataProgress struct {
	applied   uint64 // by this node
	newest    uint64 // the highest index that another member has reported as applied
	hasLeader bool
	complete  bool // newest covers the leader's index, or there is no other member
	writeErr  error
}

// staleness decides whether the node's metadata is stale. Only a node that is behind another one can be stale, so the most
// current node keeps serving even if all disks are full. Once it is stale, it stays so until it has caught up with a
// leader. The probe file carries that state across a restart.
type staleness struct {
	mu         sync.Mutex // guards the fields, and orders the calls of notify
	stale      bool
	applied    uint64    // at the last update
	stuckSince time.Time // zero unless the node is behind and has a leader
	notify     func(stale bool)
}

// update takes a new observation. The caller holds mu.
func (s *staleness) update(p metadataProgress, now time.Time) {
	behind := p.applied < p.newest
	if !behind || !p.hasLeader {
		s.stuckSince = time.Time{}
	} else if s.stuckSince.IsZero() || p.applied != s.applied {
		s.stuckSince = now
	}
	stuck := !s.stuckSince.IsZero() && now.Sub(s.stuckSince) >= stuckAfter
	if s.stale {
		s.stale = behind || !p.complete
	} else {
		s.stale = behind && (stuck || p.writeErr != nil)
	}
	s.applied = p.applied
}

// OnStale calls notify at once and whenever the node's metadata becomes stale or current. The cluster must have been started.
func (c *Cluster) OnStale(notify func(stale bool)) {
	c.updateStaleness()
	c.staleness.mu.Lock()
	defer c.staleness.mu.Unlock()
	c.staleness.notify = notify
	notify(c.staleness.stale)
}

// restoreStaleness makes the node stale if it was so when it stopped, or has lost a part of its log since.
func (c *Cluster) restoreStaleness(hasLostEntries bool) {
	content, _ := os.ReadFile(filepath.Join(c.o.Dir, probeFile)) // a node that has always been alone has no such file
	c.staleness.mu.Lock()
	defer c.staleness.mu.Unlock()
	c.staleness.stale = string(content) == probeStale || hasLostEntries
}

func (c *Cluster) isStale() bool {
	c.staleness.mu.Lock()
	defer c.staleness.mu.Unlock()
	return c.staleness.stale
}

// updateStaleness compares the node's metadata with the latest heartbeats.
func (c *Cluster) updateStaleness() {
	s := &c.staleness
	s.mu.Lock()
	defer s.mu.Unlock()
	was, p := s.stale, c.metadataProgress()
	s.update(p, time.Now())
	if s.stale != was && s.notify != nil {
		s.notify(s.stale)
	}
	if !s.stale {
		c.clearAlarm(alarm.MetadataStale.ID())
		return
	}
	cause := "Check its disk and its connection to the leader."
	if p.writeErr != nil {
		cause = fmt.Sprintf("It %v.", p.writeErr)
	}
	c.raiseAlarm(alarm.MetadataStale.New(
		fmt.Sprintf("Node %s may lack recent bans, users and access rules. %s It accepts clients again when it has caught up.", c.o.Node, cause)))
}

func (c *Cluster) metadataProgress() metadataProgress {
	var newest uint64
	s, members := c.store.Load(), c.otherMembers()
	leader, complete := s.Leader(), len(members) == 0 || s.Leads()
	c.mu.Lock()
	for _, m := range members {
		if p := c.peers[m.ID]; p != nil && p.state.You { // otherwise its index belongs to the log of another cluster
			newest = max(newest, uint64(p.state.Applied))
			complete = complete || m.ID == leader && p.state.Leader != nil && *p.state.Leader == leader
		}
	}
	c.mu.Unlock()
	return metadataProgress{applied: s.AppliedIndex(), newest: newest, hasLeader: s.HasLeader(), complete: complete, writeErr: s.WriteErr()}
}

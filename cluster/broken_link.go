package cluster

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Every pair of serving nodes needs a link. If one stays broken, the leader excludes one of its ends. In the manual's words, that
// node steps aside: it stops serving and has its home adopted, but it keeps its votes and its copies.
//
// Invariant: the leader never steps aside, only one end of a link does so because of that link, and a majority of the members keeps serving.
// A tiebreaker needs no link while the servers have theirs, so it neither steps aside nor makes a server do so.

// Timeouts, in heartbeat intervals.
const (
	brokenAfter = 7 // from the first failed heartbeat or path check until a node steps aside
	// returnAfter is how long the links of such a node must work before it returns. The time doubles with each relapse.
	returnAfter = 10
	maxRelapses = 5
	forgetAfter = 600 // without a relapse
)

var errExcluded = errors.New("the node has stepped aside, because its link to another node is broken")

// A runningNode is a member that the leader reaches, directly or according to another member.
type runningNode struct {
	reaches   map[string]bool // see PeerState.Reaches
	adoptable bool            // its sessions would stay available
	upSince   uint64          // the epoch since which it is marked up, or 0
}

// A nodePair has the IDs of the two ends of a link, in order.
type nodePair [2]string

func pairOf(a, b string) nodePair { return nodePair{min(a, b), max(a, b)} }

// absence is the history of a node that has stepped aside.
type absence struct {
	brokenAt time.Time // when one of its links was last broken
	cause    string    // the other end of that link
	relapses int
}

// arbiter decides which nodes step aside. Every node times the broken links, but only the leader's decision counts.
type arbiter struct {
	brokenSince map[nodePair]time.Time
	absences    map[string]absence
	tiebreaker  string // see raftstore.Liveness
}

// observe notes which links between running nodes are broken.
func (a *arbiter) observe(running map[string]runningNode, now time.Time) {
	broken := map[nodePair]time.Time{}
	for id, n := range running {
		for other, reached := range n.reaches {
			if _, runs := running[other]; runs && !reached {
				pair := pairOf(id, other)
				broken[pair] = cmp.Or(a.brokenSince[pair], now)
			}
		}
	}
	a.brokenSince = broken
}

// unreachableFrom returns the serving nodes whose link to id has been broken since before the given time, in order.
func (a *arbiter) unreachableFrom(id string, excluded []string, before time.Time) (ends []string) {
	for pair, since := range a.brokenSince {
		i := slices.Index(pair[:], id)
		if i >= 0 && !since.After(before) && !slices.Contains(excluded, pair[1-i]) {
			ends = append(ends, pair[1-i])
		}
	}
	slices.Sort(ends)
	return ends
}

// serversUnreachableFrom is unreachableFrom for the links between two servers.
func (a *arbiter) serversUnreachableFrom(id string, excluded []string, before time.Time) []string {
	if id == a.tiebreaker {
		return nil
	}
	return a.unreachableFrom(id, append([]string{a.tiebreaker}, excluded...), before)
}

// separatesServers reports whether a link between two servers is broken.
func (a *arbiter) separatesServers() bool {
	for pair := range a.brokenSince {
		if !slices.Contains(pair[:], a.tiebreaker) {
			return true
		}
	}
	return false
}

// decide returns the nodes that stand aside from now on. was is the last decision, which may be that of an earlier leader.
func (a *arbiter) decide(was []string, running map[string]runningNode, leader string, members int, now time.Time, heartbeat time.Duration) []string {
	if a.absences == nil {
		a.absences = map[string]absence{}
	}
	maps.DeleteFunc(a.absences, func(_ string, x absence) bool { return now.Sub(x.brokenAt) > forgetAfter*heartbeat })
	excluded, spare := []string{}, len(running)-quorumOf(members)
	for _, id := range was {
		_, runs := running[id]
		if id == leader || id == a.tiebreaker || (runs && spare <= 0) {
			continue
		}
		x, known := a.absences[id]
		if ends := a.serversUnreachableFrom(id, was, now); ends != nil {
			x.brokenAt, x.cause = now, ends[0]
		} else if !known {
			x.brokenAt, x.cause = now, leader
		}
		if !runs { // a restart repairs no link
			x.brokenAt = now
		}
		a.absences[id] = x
		_, causeRuns := running[x.cause]
		if causeRuns && now.Sub(x.brokenAt) < (returnAfter*heartbeat)<<x.relapses {
			excluded = append(excluded, id)
			if runs {
				spare--
			}
		}
	}
	for ; spare > 0; spare-- {
		id, cause := a.choose(excluded, running, leader, now.Add(-brokenAfter*heartbeat))
		if id == "" {
			break
		}
		x := absence{brokenAt: now, cause: cause}
		if last, known := a.absences[id]; known {
			x.relapses = min(last.relapses+1, maxRelapses)
		}
		a.absences[id] = x
		excluded = append(excluded, id)
	}
	return excluded
}

// choose returns the next node to step aside and a node that it cannot reach, or empty strings. It prefers the node with the most broken
// links, and then the one that has served for the shortest time.
func (a *arbiter) choose(excluded []string, running map[string]runningNode, leader string, before time.Time) (chosen, cause string) {
	most, newest := 0, uint64(0)
	for _, id := range slices.Sorted(maps.Keys(running)) {
		ends := a.serversUnreachableFrom(id, excluded, before)
		if ends == nil || id == leader || slices.Contains(excluded, id) {
			continue
		}
		since := running[id].upSince - 1 // wraps around for a node that is not marked up
		broken := len(a.unreachableFrom(id, excluded, before))
		if cmp.Or(cmp.Compare(broken, most), cmp.Compare(since, newest)) > 0 {
			chosen, cause, most, newest = id, ends[0], broken, since
		}
	}
	if !running[chosen].adoptable {
		return "", ""
	}
	return chosen, cause
}

// reaches returns PeerState.Reaches. The caller holds c.mu.
func (c *Cluster) reaches() map[string]bool {
	all := make(map[string]bool, len(c.peers))
	for id, p := range c.peers {
		if p.lastError != "" || p.state.Id != "" {
			all[id] = p.isReached()
		}
	}
	return all
}

// isReachedByPeer reports whether a responding member says that it reaches the member id. The caller holds c.mu.
func (c *Cluster) isReachedByPeer(id string) bool {
	for _, p := range c.peers {
		if p.lastError == "" && p.state.Reaches != nil && (*p.state.Reaches)[id] {
			return true
		}
	}
	return false
}

// runningNodes returns the members that this node or one of its peers reaches. The caller holds c.mu.
func (c *Cluster) runningNodes(members []raftstore.Member, v raftstore.View) map[string]runningNode {
	running := map[string]runningNode{}
	for _, m := range members {
		row, found := v.Home(v.HomeOf(m.ID))
		n := runningNode{upSince: v.Liveness().Up[m.ID].Since}
		homeless := row.Adopted || (!found && n.upSince == 0 && v.UsesHomes())
		n.adoptable = row.Replicated() || homeless
		switch p := c.peers[m.ID]; {
		case m.ID == c.self:
			n.reaches = c.reaches()
		case p != nil && p.lastError == "" && p.state.Reaches != nil:
			n.reaches = *p.state.Reaches
		case !c.isReachedByPeer(m.ID):
			continue
		}
		running[m.ID] = n
	}
	return running
}

// updateExclusions makes the leader's decision or lets an outdated one expire.
func (c *Cluster) updateExclusions(members []raftstore.Member) {
	s, now := c.store.Load(), time.Now()
	v, decides := s.View(), s.Leads()
	c.mu.Lock()
	defer c.mu.Unlock()
	running := c.runningNodes(members, v)
	c.arbiter.tiebreaker = v.Liveness().Tiebreaker
	c.arbiter.observe(running, now)
	switch {
	case decides && c.isBadlyConnected(running, len(members)):
		c.yieldLeadership()
	case decides:
		was := slices.DeleteFunc(slices.Clone(c.exclusions.nodes), func(id string) bool { return c.peers[id] == nil })
		c.exclusions = verdict{c.arbiter.decide(was, running, c.self, len(members), now, c.o.Heartbeat), now, now}
	case len(running) < quorumOf(len(members)): // nobody could be elected
		c.exclusions.heardAt = now
	case now.Sub(c.exclusions.heardAt) > silentAfter*c.o.Heartbeat: // the election may need this node as its candidate
		c.exclusions.nodes = nil
	}
	if r := c.replicator.Load(); r != nil && c.isExcluded(c.self) {
		wake(r.wake)
	}
}

// verdict is the leader's last decision, as far as this node knows.
type verdict struct {
	nodes    []string  // never modified
	heardAt  time.Time // from any node
	directAt time.Time // from the leader itself
}

// isFirstHand reports whether this node may pass the verdict on. Hearsay is not repeated, so an old verdict cannot circulate. The caller holds c.mu.
func (c *Cluster) isFirstHand(now time.Time) bool {
	return now.Sub(c.exclusions.directAt) < (downAfter-1)*c.o.Heartbeat
}

// noteVerdict takes the verdict from the heartbeat that p has just answered. The caller holds c.mu.
func (c *Cluster) noteVerdict(p *peer) {
	s := p.state
	if s.Aside == nil || s.Leader == nil || !s.You {
		return
	}
	direct := *s.Leader == s.Id
	if !direct && c.isFirstHand(p.lastSeen) {
		return
	}
	if !slices.Equal(c.exclusions.nodes, *s.Aside) {
		wake(c.hurry)
	}
	c.exclusions.nodes, c.exclusions.heardAt = *s.Aside, p.lastSeen
	if direct {
		c.exclusions.directAt = p.lastSeen
	}
}

// isExcluded reports whether a member has been told to step aside. The caller holds c.mu.
func (c *Cluster) isExcluded(id string) bool { return slices.Contains(c.exclusions.nodes, id) }

// CheckExclusion returns an error while this node stands aside.
func (c *Cluster) CheckExclusion() error {
	if c.isSelfExcluded() {
		return errExcluded
	}
	return nil
}

func (c *Cluster) isSelfExcluded() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.isExcluded(c.self)
}

// delaysRestart reports whether a node that halted its engine at the given time has to wait. With a disk that hangs, it could neither stop nor
// report anything. After stepping aside, it would take its home back, and its copy would be missing during the adoption.
func (r *Replicator) delaysRestart(halted time.Time) bool {
	if r.c.isDiskHung() {
		return true
	}
	return r.c.isSelfExcluded() && (time.Since(halted) < r.c.StallTimeout() || !r.statusOf(r.own.id).Adopted)
}

// setExclusionAlarm raises or clears the alarm about a node that has stepped aside.
func (c *Cluster) setExclusionAlarm(node string, excluded bool) {
	summary := ""
	if excluded {
		summary = "Its link to another node is broken, so the other nodes serve its clients. It still counts toward the quorum, so keep it running. " +
			"It returns by itself when the link has been stable for a while."
	}
	c.setAlarmFor(alarm.NodeAside, node, summary)
}

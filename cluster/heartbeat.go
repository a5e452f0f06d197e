package cluster

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// downAfter is how many beats a member may be silent.
const downAfter = 3

// peer is what this node knows about another member.
type peer struct {
	name       string
	lastSeen   time.Time // when it last answered; at first when it was first looked for
	state      api.PeerState
	polling    bool
	loggedDown bool      // the log says that it is down
	boot       string    // of its process, as it said last
	lastReady  time.Time // when it said so; at first as heard
	lastError  string    // why it has not answered the last time; "" when it has
}

// heartbeatLoop asks every other member how it is, beat by beat.
func (c *Cluster) heartbeatLoop(ctx context.Context) {
	var calls sync.WaitGroup
	defer calls.Wait()
	tick := time.NewTicker(c.o.Beat)
	defer tick.Stop()
	for {
		for _, m := range c.otherMembers() {
			if c.beginPoll(m) {
				calls.Go(func() { c.poll(ctx, m) })
			}
		}
		c.updateAlarms()
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// otherMembers are the other members.
func (c *Cluster) otherMembers() []raftstore.Member {
	var out []raftstore.Member
	for _, m := range c.store.Load().Members() {
		if m.ID != c.self {
			out = append(out, m)
		}
	}
	return out
}

// beginPoll reports whether a member is to be asked: not while it owes an answer.
func (c *Cluster) beginPoll(m raftstore.Member) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.peers[m.ID]
	if p == nil {
		p = &peer{lastSeen: time.Now(), lastReady: time.Now()}
		c.peers[m.ID] = p
	}
	p.name = m.Name
	if p.polling {
		return false
	}
	p.polling = true
	return true
}

func (c *Cluster) poll(ctx context.Context, m raftstore.Member) {
	ctx, cancel := context.WithTimeout(ctx, (downAfter-1)*c.o.Beat)
	defer cancel()
	asked := time.Now()
	s, err := c.fetchState(ctx, m.ID)
	if err == nil && s.HeardMs != nil && s.Marks != nil && s.Leader != nil && *s.Leader == m.ID {
		c.renewLease(asked, time.Duration(*s.HeardMs)*time.Millisecond, uint64(*s.Marks))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.peers[m.ID]
	if p == nil {
		return // it was removed meanwhile
	}
	p.polling = false
	if err != nil {
		p.lastError = describeError(err)
		return
	}
	p.lastSeen, p.state, p.lastError = time.Now(), s, ""
	if s.Boot != nil {
		if p.boot != "" && p.boot != *s.Boot {
			c.log.Warn("node has restarted", "peer_node", p.name, "version", s.Version)
		}
		p.boot, p.lastReady = *s.Boot, p.lastSeen
	}
	switch {
	case s.You || s.Leader == nil:
		c.removedSince = time.Time{}
	case c.removedSince.IsZero():
		c.removedSince = time.Now()
	}
}

// updateAlarms raises and clears the alarms of members that are down, and forgets
// those that are none any more.
func (c *Cluster) updateAlarms() {
	now := time.Now()
	members := map[string]bool{}
	for _, m := range c.otherMembers() {
		members[m.ID] = true
	}
	type status struct {
		name  string
		down  bool
		since time.Time
	}
	var all []status
	c.mu.Lock()
	for id, p := range c.peers {
		down := members[id] && c.isDown(p, now)
		all = append(all, status{p.name, down, p.lastSeen})
		if members[id] && p.name != "" && down != p.loggedDown {
			if p.loggedDown = down; down {
				c.log.Warn("node is down", "peer_node", p.name, "err", p.lastError)
			} else {
				c.log.Warn("node is up again", "peer_node", p.name)
			}
		}
		if !members[id] && !p.polling {
			delete(c.peers, id)
		}
	}
	removed := !c.removedSince.IsZero() && now.Sub(c.removedSince) > removedAfter
	c.mu.Unlock()
	for _, v := range all {
		if v.name == "" {
			continue
		}
		if v.down {
			c.raiseAlarm(engine.Alarm{
				ID: alarmDown + v.name, Severity: "error", Title: "node " + v.name + " is down",
				Summary: "since " + v.since.Format(time.RFC3339), Logged: true,
			})
		} else {
			c.clearAlarm(alarmDown + v.name)
		}
	}
	if removed {
		c.raise(alarmRemoved, "critical", "this node was taken out of its cluster", "join it again with: lacewing ctl cluster join NAME")
	} else {
		c.clearAlarm(alarmRemoved)
	}
	c.expireRefusalAlarm(now)
}

// removedAfter is how long members have to say that this node is none.
const removedAfter = 5 * time.Second

// isDown is called with mu held.
func (c *Cluster) isDown(p *peer, now time.Time) bool {
	return now.Sub(p.lastSeen) > downAfter*c.o.Beat
}

// Peer is another member as this node sees it.
type Peer struct {
	raftstore.Member
	Down  bool
	Since time.Time // when it was last heard of
}

// Peers returns the other members by name.
func (c *Cluster) Peers() []Peer {
	others := c.otherMembers()
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	out := make([]Peer, 0, len(others))
	for _, m := range others {
		if m.Name == "" {
			continue // its row is on the way
		}
		p := Peer{Member: m}
		if known := c.peers[m.ID]; known != nil {
			p.Down, p.Since = c.isDown(known, now), known.lastSeen
		}
		out = append(out, p)
	}
	return out
}

// isAlive reports whether a member has answered lately.
func (c *Cluster) isAlive(id string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.peers[id]
	return p != nil && p.state.Id != "" && !c.isDown(p, time.Now())
}

// State is what this node answers to the others.
func (c *Cluster) State(caller string) (api.PeerState, error) {
	s := c.store.Load()
	if s == nil {
		return api.PeerState{}, fmt.Errorf("%w: the node is starting", ErrUnavailable)
	}
	out := api.PeerState{
		Id: c.self, Name: c.o.Node, Address: c.address, Version: c.o.Version, Level: Level,
		Member: s.IsMember(), Empty: s.IsEmpty() && !c.rejoining.Load(), Applied: int64(s.AppliedIndex()),
	}
	if l := s.Leader(); l != "" {
		out.Leader = &l
	}
	for _, m := range s.Members() {
		out.You = out.You || m.ID == caller
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	out.Roll = c.roster
	if c.ready.Load() {
		out.Boot = &c.boot
	}
	epoch := int64(s.View().Marks().Epoch)
	out.Marks = &epoch
	if p := c.peers[caller]; p != nil {
		ms := time.Since(p.lastReady).Milliseconds() + 1
		out.HeardMs = &ms
	}
	return out, nil
}

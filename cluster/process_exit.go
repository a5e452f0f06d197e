package cluster

import (
	"context"
	"errors"
	"net"
	"slices"
	"syscall"
	"time"

	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// This file notices that the process of another node has ended, without waiting for missed heartbeats. The result only
// starts elections sooner. See "A process that is gone" in DESIGN.md.

// Fractions of the heartbeat interval.
const (
	hurriedPolls = 20 // heartbeats per interval, during the first interval in which a member fails
	refusalShare = 5  // connections must be refused for this part of an interval
	turnShare    = 3  // the voters campaign this part of an interval apart, plus the time that slow disks need
)

// watchedConn is a connection that may carry heartbeats, which keep one open to every member.
type watchedConn struct {
	net.Conn
	c *Cluster
}

// Close implements [net.Conn].
func (w watchedConn) Close() error {
	wake(w.c.hurry)
	return w.Conn.Close()
}

// noteFailure records a heartbeat that was sent at the time asked and has failed. The caller holds c.mu.
func (c *Cluster) noteFailure(p *peer, asked time.Time, err error) {
	if p.lastError == "" {
		p.failedAt = asked
	}
	p.lastError, p.advice, p.silent = describeError(err), c.adviseRefusal(err), isSilence(err)
	p.isApart = errors.Is(err, errOtherCluster)
	p.ended = p.ended || !p.silent
	if asked.Sub(p.failedAt) < c.o.Heartbeat {
		wake(c.hurry)
	}
	if !errors.Is(err, syscall.ECONNREFUSED) || p.state.Boot == nil {
		p.refusedAt = time.Time{}
	} else if p.refusedAt.IsZero() {
		p.refusedAt = asked
	}
	p.exited = !p.refusedAt.IsZero() && asked.Sub(p.refusedAt) >= c.o.Heartbeat/refusalShare
}

// hasExited reports whether a member refuses the connections of a majority of the members, including this node. One node
// alone could be misled by a firewall.
func (c *Cluster) hasExited(id string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if p := c.peers[id]; p == nil || !p.exited {
		return false
	}
	witnesses := 1
	for _, p := range c.peers {
		if p.lastError == "" && p.state.Gone != nil && slices.Contains(*p.state.Gone, id) {
			witnesses++
		}
	}
	return witnesses >= quorumOf(len(c.peers)+1)
}

// actOnExits starts what need not wait for a member that is gone: the election of a leader, and the adoption of its home.
func (c *Cluster) actOnExits() {
	s := c.store.Load()
	members := s.Members()
	if !slices.ContainsFunc(members, func(m raftstore.Member) bool { return c.hasExited(m.ID) }) {
		return
	}
	if r := c.replicator.Load(); r != nil {
		wake(r.wake)
	}
	leader := s.Leader()
	voters := slices.DeleteFunc(members, func(m raftstore.Member) bool { return !m.Voter || c.hasExited(m.ID) || !c.canWrite(m.ID) })
	slices.SortStableFunc(voters, func(a, b raftstore.Member) int { return compareRoles(a.Tiebreaker, b.Tiebreaker) })
	turn := slices.IndexFunc(voters, func(m raftstore.Member) bool { return m.ID == c.self })
	if turn < 0 || !c.hasExited(leader) || !c.campaigning.CompareAndSwap(false, true) {
		return
	}
	c.background.Go(func() {
		defer c.campaigning.Store(false)
		c.replaceLeader(c.ctx, leader, time.Duration(turn)*(c.o.Heartbeat/turnShare+s.ElectionTime()))
	})
}

// replaceLeader campaigns after a delay, unless the leader that is gone has a successor by then.
func (c *Cluster) replaceLeader(ctx context.Context, exited string, delay time.Duration) {
	select {
	case <-ctx.Done():
		return
	case <-time.After(delay):
	}
	s := c.store.Load()
	if leader := s.Leader(); leader != exited && leader != "" {
		return
	}
	c.log.Info("leader is gone: starting an election", "peer_node", c.nameOf(exited))
	if err := s.Campaign(); err != nil {
		c.log.Debug("cannot start an election", "err", err)
	}
}

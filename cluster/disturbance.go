package cluster

import (
	"context"
	"errors"
	"net"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// This file tells a disturbance, which the clients sit out, from a failure. See "Disturbances" in DESIGN.md.

// Timeouts, in heartbeat intervals.
const (
	// silentAfter is how long a silent member stays marked up. A gap of four intervals looks like seven, because of the wait
	// for the next heartbeat and for TCP's retransmission.
	silentAfter = 9
	// holdFor is how long a node that cannot commit keeps its clients.
	holdFor = 60
)

// silences are the errors that say nothing about the other node's process.
var silences = []error{context.DeadlineExceeded, os.ErrDeadlineExceeded, syscall.ETIMEDOUT, syscall.EHOSTUNREACH, syscall.EHOSTDOWN, syscall.ENETUNREACH, syscall.ENETDOWN}

// isSilence reports whether a heartbeat has failed without any answer from the other node's machine.
func isSilence(err error) bool {
	_, unresolved := errors.AsType[*net.DNSError](err)
	return unresolved || slices.ContainsFunc(silences, func(silence error) bool { return errors.Is(err, silence) })
}

// mayBeServing reports whether a member was ready at its last response, and has shown no sign of having ended since.
func (p *peer) mayBeServing() bool { return p.state.Boot != nil && !p.ended }

// isExcused reports whether a member that misses heartbeats stays marked up. Its silence does not count while this node has heard from
// nobody, because the cause was then probably here. The caller holds c.mu.
func (c *Cluster) isExcused(p *peer, now time.Time) bool {
	if p == nil || !p.mayBeServing() {
		return false
	}
	silence := min(now.Sub(p.lastReady), now.Sub(c.contactSince))
	return silence <= silentAfter*c.o.Heartbeat || c.hasLostContact(now)
}

// hasLostContact reports whether no member has responded for some time. The caller holds c.mu.
func (c *Cluster) hasLostContact(now time.Time) bool {
	return now.Sub(c.contactAt) > downAfter*c.o.Heartbeat
}

// noteContact records the response of any member. The caller holds c.mu.
func (c *Cluster) noteContact(now time.Time) {
	if c.hasLostContact(now) && !c.contactAt.IsZero() {
		c.contactSince = now
	}
	c.contactAt = now
}

// updateDisturbance decides whether the node's clients should wait when it cannot serve them.
func (c *Cluster) updateDisturbance(members []raftstore.Member, table raftstore.Liveness) {
	now, disturbed := time.Now(), c.diskWaitOf(c.self) >= stalledAfter
	awaitsLease := c.awaitsLease()
	c.mu.Lock()
	defer c.mu.Unlock()
	voters, beyond := 0, 0 // beyond counts the voters that may be going on without this node
	excluded := false      // another member follows a leader that has marked this node down by now
	vanished := false      // a voter has fallen silent without ending, so the fault may be in this node's network
	for _, m := range members {
		if m.Voter {
			voters++
		}
		p := c.peers[m.ID]
		if p == nil {
			continue
		}
		_, marked := table.Up[m.ID]
		failing := p.lastError != ""
		if m.ID != table.Tiebreaker || len(table.Up) < len(members) { // with all servers up, no client waits for the tiebreaker
			disturbed = disturbed || (failing && marked) || c.peerDiskWait(p) >= stalledAfter
		}
		if !failing && p.state.Leader != nil && c.isLongUnreachable(c.peers[*p.state.Leader], now) {
			excluded = true
		}
		if m.Voter && p.silent && c.isLongUnreachable(p, now) { // one that had ended may have restarted unnoticed
			beyond++
			vanished = vanished || !p.ended
		}
	}
	if disturbed || c.arbiter.separatesServers() {
		if now.Sub(c.disturbedAt) > downAfter*c.o.Heartbeat {
			c.disturbedSince = now
		}
		c.disturbedAt = now
	}
	c.isolated.Store(excluded || (vanished && beyond >= quorumOf(voters)) || awaitsLease)
}

// awaitsLease reports whether this node has stopped holding, and has had no lease since. It refuses persistent clients until it
// has one, which can be two heartbeats after the network has returned.
func (c *Cluster) awaitsLease() bool { return c.isolated.Load() && c.QuorumLost() }

// isLongUnreachable reports whether a member, which may be nil, has not responded for silentAfter. Counting from the first failed heartbeat
// leaves out a pause of this process. The caller holds c.mu.
func (c *Cluster) isLongUnreachable(p *peer, now time.Time) bool {
	return p != nil && p.lastError != "" && now.Sub(p.failedAt) > (silentAfter-2)*c.o.Heartbeat
}

// holdLimit returns how long the node keeps the clients that it cannot serve. That is 0 once the other nodes may have replaced it.
func (c *Cluster) holdLimit() time.Duration {
	if c.isolated.Load() {
		return 0
	}
	return holdFor * c.o.Heartbeat
}

// isDisturbed reports whether a node or a disk fails to respond, or has done so recently enough to explain a delay.
func (c *Cluster) isDisturbed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Since(c.disturbedAt) < c.StallTimeout()
}

// sitsOut reports whether there is a disturbance for which the node still keeps its clients.
func (c *Cluster) sitsOut() bool {
	disturbed := c.isDisturbed()
	c.mu.Lock()
	defer c.mu.Unlock()
	return disturbed && time.Since(c.disturbedSince) < c.holdLimit()
}

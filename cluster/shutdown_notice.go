package cluster

import (
	"context"
	"sync"
	"time"
)

// This file tells a graceful shutdown of another member from a failure. It only decides about logs and alarms.

// shutdownNoticeTimeout limits how long a shutdown waits for the members that it informs.
const shutdownNoticeTimeout = time.Second

// announceShutdown tells the running members that this node is shutting down gracefully.
func (c *Cluster) announceShutdown(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, shutdownNoticeTimeout)
	defer cancel()
	var calls sync.WaitGroup
	for _, m := range c.otherMembers() {
		if c.isAlive(m.ID) {
			calls.Go(func() {
				_, _ = c.sendNotes(ctx, m.ID, notes{Stop: c.stopping.own(), ShuttingDown: true}) // that member then reports a failure
			})
		}
	}
	calls.Wait()
}

// noteShutdown records that the process of a member is shutting down gracefully.
func (c *Cluster) noteShutdown(id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if p := c.peers[id]; p != nil {
		p.announcedShutdown = true
	}
}

// hasRecordedShutdown reports whether a member has recorded a graceful shutdown in the row of its home. That also covers a release that sends
// no notice, and a shutdown from before this node's start.
func (c *Cluster) hasRecordedShutdown(id string) bool {
	v := c.store.Load().View()
	row, _ := v.Home(v.HomeOf(id))
	return row.GraceMillis > 0
}

// isRestarting reports whether a member has shut down gracefully, and is still expected back. The caller holds c.mu.
func (p *peer) isRestarting(now time.Time, grace time.Duration) bool {
	return p.announcedShutdown && now.Sub(p.lastReady) <= grace
}

// expectsReturn reports whether any member is restarting.
func (c *Cluster) expectsReturn() bool {
	now, grace := time.Now(), c.o.Replication().RestartGrace
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.peers {
		if p.isRestarting(now, grace) {
			return true
		}
	}
	return false
}

package cluster

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// This file detects a disk that hangs. Such a disk reports no error, and neither heartbeats nor commits need it.

const (
	// probeFile is the file in the data directory that a member of a cluster writes once per heartbeat interval.
	probeFile = "probe"
	// stalledAfter is how long a write may take before the node's copies no longer count as current.
	stalledAfter = time.Second
	// hungAfter is how long a write may take before the node stops leading.
	hungAfter = 10 * time.Second
)

var errDiskHung = errors.New("the disk of the data directory does not finish its writes")

// diskLoop watches the disk until ctx ends. It counts intervals instead of measuring the time, because a pause of the
// process is not the fault of the disk.
func (c *Cluster) diskLoop(ctx context.Context) {
	probes := make(chan struct{})
	defer close(probes)
	c.background.Go(func() { c.probeDisk(probes) })
	s := c.store.Load()
	for {
		restarted := s.Watch(raftstore.Leadership)
		select {
		case <-ctx.Done():
			return
		case <-restarted:
			continue
		case <-c.nextRound(!s.IsAlone() || c.diskWait.Load() > 0, min(c.o.Heartbeat, stalledAfter)):
		}
		wasHung := c.isDiskHung()
		select {
		case probes <- struct{}{}:
			c.diskWait.Store(0)
		default:
			c.diskWait.Add(int64(min(c.o.Heartbeat, stalledAfter)))
		}
		hung := c.isDiskHung()
		if hung && !wasHung {
			c.log.Error("disk hangs: this node stops leading until it responds", "dir", c.o.Dir, "for", hungAfter)
		} else if wasHung && !hung {
			c.log.Warn("disk responds again", "dir", c.o.Dir)
		}
		s.Suspend(hung)
		if r := c.replicator.Load(); r != nil && hung && c.ready.Load() {
			r.stepAside()
		}
	}
}

// probeDisk writes and syncs a byte for each value from probes, unless the node is alone. A write that fails does not
// hang, and the stores report their own failures.
func (c *Cluster) probeDisk(probes <-chan struct{}) {
	path, files := filepath.Join(c.o.Dir, probeFile), store.SystemFS()
	for range probes {
		if len(c.otherMembers()) == 0 {
			continue
		}
		f, err := files.Open(path)
		if err != nil {
			f, err = files.Create(path)
		}
		if err == nil {
			_, err = f.WriteAt([]byte{'\n'}, 0)
			err = errors.Join(err, f.Sync(), f.Close())
		}
		if err != nil {
			c.log.Debug("cannot probe the disk", "err", err)
		}
	}
}

func (c *Cluster) isDiskHung() bool { return time.Duration(c.diskWait.Load()) >= hungAfter }

// diskWaitOf returns for how long the disk of a running member has not finished a write.
func (c *Cluster) diskWaitOf(id string) time.Duration {
	if id == c.self {
		return time.Duration(c.diskWait.Load())
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if p := c.peers[id]; p != nil {
		return c.peerDiskWait(p)
	}
	return 0
}

// peerDiskWait is diskWaitOf for a caller that holds c.mu.
func (c *Cluster) peerDiskWait(p *peer) time.Duration {
	if p.state.DiskWaitMs == nil || c.isDown(p, time.Now()) {
		return 0
	}
	return time.Duration(*p.state.DiskWaitMs) * time.Millisecond
}

// canWrite reports whether a member is running and its disk responds.
func (c *Cluster) canWrite(id string) bool {
	return (id == c.self || c.isAlive(id)) && c.diskWaitOf(id) < stalledAfter
}

// setDiskAlarm raises or clears the alarm about the disk of a node.
func (c *Cluster) setDiskAlarm(node string, wait time.Duration) {
	if wait < hungAfter {
		c.clearAlarm(alarmDiskHung + node)
		return
	}
	c.raise(alarmDiskHung+node, "critical", "The disk of "+node+" hangs", fmt.Sprintf(
		"A write to its data directory has not finished for %.0f seconds or more. Check that volume: the node recovers by itself when the disk "+
			"responds. If the disk is lost, stop the node and start it with an empty data directory.", hungAfter.Seconds()))
}

// stepAside has the other nodes adopt the homes that this node hosts, if they can. It is for a node whose disk hangs.
func (r *Replicator) stepAside() {
	row, _ := r.s.View().Home(r.own.id)
	others := 0
	for _, k := range row.Copies {
		if k.Voter && !k.Behind && k.Node != r.c.self && r.c.canWrite(k.Node) {
			others++
		}
	}
	if row.Adopted || row.Replicated() && others >= quorumOf(len(row.Voters())) {
		r.giveUp(errDiskHung)
		r.copies.Resign()
	}
}

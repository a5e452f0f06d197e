package cluster

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/lacewing-mqtt/lacewing/cluster/replica"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/badblock"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// This file detects a disk that hangs or rejects all writes. Neither heartbeats nor commits need the disk, so its node would
// keep leading. Both faults count as a hung disk: no write succeeds.

const (
	// probeFile is the file in the data directory that a member of a cluster writes once per heartbeat interval.
	probeFile = "probe"
	// probeCurrent and probeStale are its contents. They have the same size, so that a full disk can take either.
	probeCurrent, probeStale = "\n", "s"
	// stalledAfter is how long a write may take before the node's copies no longer count as current.
	stalledAfter = time.Second
	// hungAfter is how long a write may take before the node stops leading.
	hungAfter = 10 * time.Second
)

var errDiskHung = errors.New("the disk of the data directory hangs or rejects writes")

// diskFaults are the errors of a file system that cannot be used. A full disk is not among them, because its node can free space,
// and its sessions would only fill the next disk. It counts only once it keeps the node from following the metadata.
var diskFaults = []error{syscall.EROFS, syscall.ESTALE, syscall.ENOTCONN, fs.ErrPermission, fs.ErrNotExist}

// diskLoop watches the disk until ctx ends. It counts intervals instead of measuring the time, because a pause of the
// process is not the fault of the disk.
func (c *Cluster) diskLoop(ctx context.Context) {
	due := make(chan struct{}, 1)
	var written atomic.Bool // since the last round
	written.Store(true)
	c.background.Go(func() { c.probeLoop(ctx, due, &written) })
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
		if written.Swap(false) {
			c.diskWait.Store(0)
		} else {
			c.diskWait.Add(int64(min(c.o.Heartbeat, stalledAfter)))
		}
		wake(due)
		hung := c.isDiskHung()
		if hung && !wasHung {
			c.log.Error("disk hangs or fails: this node stops leading until it responds", "dir", c.o.Dir, "for", hungAfter)
		} else if wasHung && !hung {
			c.log.Warn("disk responds again", "dir", c.o.Dir)
		}
		s.Suspend(hung || c.isSelfExcluded())
		if r := c.replicator.Load(); r != nil && hung && c.ready.Load() {
			r.yieldHomes()
		}
	}
}

// probeLoop probes the disk when that is due and for confirmDisk, until ctx ends. It sets written after each success.
func (c *Cluster) probeLoop(ctx context.Context, due <-chan struct{}, written *atomic.Bool) {
	for failures := 0; ; {
		var result chan<- error
		select {
		case <-ctx.Done():
			return
		case <-due:
		case result = <-c.diskRequests:
		}
		err := c.probeDisk()
		if err == nil {
			failures = 0
			written.Store(true)
		} else if failures++; failures == 2 { // one probe can fail while the metadata is being replaced
			c.log.Error("cannot write to the data directory", "err", err)
		}
		if result != nil {
			result <- err
		}
	}
}

// confirmDisk returns nil once a write that began after the call has succeeded. It waits for two heartbeat intervals at most.
func (c *Cluster) confirmDisk(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, (downAfter-1)*c.o.Heartbeat)
	defer cancel()
	result := make(chan error, 1)
	for requests := c.diskRequests; ; requests = nil {
		select {
		case requests <- result:
		case err := <-result:
			return err
		case <-ctx.Done():
			return errDiskHung
		}
	}
}

// CopyDirs returns the directories in which the data directory of a stopped node has the copies of other nodes' stores.
func CopyDirs(dir string) ([]string, error) { return replica.CopyDirs(filepath.Join(dir, copiesDir)) }

// MemberMark returns the path of a file which shows that a stopped node has had peers, or "" if it has always been alone.
func MemberMark(dir string) string {
	path := filepath.Join(dir, probeFile)
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return ""
	}
	return path
}

// checkCopies returns an error if a copy of another node's journal has no space. Such a copy is current, but its journal
// rejects messages as soon as the quorum depends on it.
func (c *Cluster) checkCopies() error {
	if r := c.replicator.Load(); r != nil {
		for _, st := range r.copies.Status() {
			if !st.Own && errors.Is(st.Err, engine.ErrStoreFull) {
				return st.Err
			}
		}
	}
	return nil
}

// probeDisk writes and syncs a byte, unless the node is alone. It returns an error if the data directory cannot be used.
func (c *Cluster) probeDisk() error {
	if len(c.otherMembers()) == 0 {
		return nil
	}
	path, files := filepath.Join(c.o.Dir, probeFile), c.o.FS
	content, stale := probeCurrent, c.isStale()
	if stale {
		content = probeStale
	}
	f, err := files.Open(path)
	if err != nil {
		_ = files.Remove(path) // it may belong to another user; Create reports any other problem
		f, err = files.Create(path)
	}
	if err == nil {
		_, err = f.WriteAt([]byte(content), 0)
		err = errors.Join(err, f.Sync(), f.Close())
	}
	if badblock.IsDeviceError(err) || slices.ContainsFunc(diskFaults, func(fault error) bool { return errors.Is(err, fault) }) {
		return err
	}
	if err != nil {
		c.log.Debug("cannot probe the disk", "err", err)
	}
	s := c.store.Load()
	if err := s.WriteErr(); err != nil && stale {
		return err
	}
	return s.CheckLogFile()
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

// hasJustStalled reports whether the disk of another member has only recently recovered. Disks that have stalled together, as on shared
// storage, recover at slightly different times.
func (c *Cluster) hasJustStalled(id string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.peers[id]
	return p != nil && time.Since(p.stalledAt) < hungAfter
}

// setDiskAlarm raises or clears the alarm about the disk of a node.
func (c *Cluster) setDiskAlarm(node string, wait time.Duration) {
	if wait < hungAfter {
		c.clearAlarm(alarm.DiskHung.IDFor(node))
		return
	}
	c.raiseAlarm(alarm.DiskHung.NewFor(node, fmt.Sprintf(
		"No write to its data directory has succeeded for %.0f seconds or more. Check that volume and its free space: the node recovers by itself when the disk "+
			"accepts writes. If the disk or its files are lost, stop the node and start it with an empty data directory.", hungAfter.Seconds())))
}

// yieldHomes has the other nodes adopt the homes that this node hosts, if they can. It is for a node whose disk hangs.
func (r *Replicator) yieldHomes() {
	row, _ := r.s.View().Home(r.own.id)
	others := 0
	for _, k := range row.Copies {
		if k.Voter && !k.Behind && k.Node != r.c.self && r.c.canWrite(k.Node) && !r.c.hasJustStalled(k.Node) {
			others++
		}
	}
	if row.Adopted || row.Replicated() && others >= quorumOf(len(row.Voters())) {
		r.giveUp(errDiskHung)
		r.copies.Resign()
	}
}

// Package auditlog stores and searches the cluster's audit log. Package internal/audit collects what an entry says.
//
// Most of its tests call it through the APIs, in impl and node.
package auditlog

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Entry is one entry of the audit log.
type Entry = raftstore.AuditEntry

// The results of audit entries.
const (
	OK      = "ok"
	Failed  = "failed"
	Denied  = "denied"
	Unknown = "unknown" // shown for an action that began and has no recorded result
)

const (
	maxPending    = 16 << 20        // bytes of entries that await replication; minor entries may use half
	maxAuditBatch = 256 << 10       // bytes of entries in one raft command
	auditWait     = 2 * time.Second // how long a response waits for its entry to be replicated
	auditLate     = time.Minute     // how long replication may fail before an alarm is raised
)

// Log records the management requests of this node in the cluster's audit log. An entry is first appended to a
// local file, and removed from it when raft has it. It is safe for concurrent use.
type Log struct {
	cluster  *admin.Cluster
	wake     chan struct{} // has Run replicate now
	flushing chan struct{} // semaphore; whoever holds it replicates everybody's entries
	dropLog  loglimit.Limiter

	mu          sync.Mutex
	file        auditFile        // guarded by mu, as are the following fields
	running     map[string]Entry // by ID: actions that have begun
	pending     []Entry          // in the order in which they were finished
	pendingSize int64
	behindSince time.Time // when pending last became non-empty or made progress
	dropped     int64
	droppedAt   time.Time
	repeats     repeats
}

// New returns the log of a node. file stores the entries that are not replicated yet; if it is "", they are only in memory.
func New(c *admin.Cluster, file string) *Log {
	l := &Log{
		cluster: c, wake: make(chan struct{}, 1), flushing: make(chan struct{}, 1),
		file: auditFile{name: file}, running: map[string]Entry{}, behindSince: c.Now(),
	}
	var damaged int
	var err error
	if l.pending, damaged, err = l.file.load(); err != nil || damaged > 0 {
		c.Log.Error("cannot read all pending audit entries", "file", file, "damaged_lines", damaged, "err", err)
		l.dropped, l.droppedAt = int64(max(damaged, 1)), c.Now()
	}
	for _, e := range l.pending {
		l.pendingSize += e.Size()
	}
	return l
}

// stamp gives a new entry its identity.
func (l *Log) stamp(e Entry) Entry {
	e.ID, e.Time, e.Node = rand.Text(), l.cluster.Now().UnixMicro(), l.cluster.NodeName()
	return e
}

// Begin records that an action is about to run, and returns the entry to pass to [Log.Finish]. If the node is
// killed in between, the entry is replicated without a result after the restart. With replicate, that is done at once.
func (l *Log) Begin(ctx context.Context, e Entry, replicate bool) Entry {
	e = l.stamp(e)
	l.mu.Lock()
	l.running[e.ID] = e
	if replicate {
		l.enqueue(e)
	} else {
		l.file.append(e)
	}
	l.mu.Unlock()
	if replicate {
		l.commit(ctx)
	}
	return e
}

// Finish records the result of an action. When it returns, a quorum has the entry, or else this node has it on disk.
// It does not fail, because the action has happened, and operators must be able to act while the cluster is degraded.
func (l *Log) Finish(ctx context.Context, e Entry) {
	l.mu.Lock()
	delete(l.running, e.ID)
	l.enqueue(e)
	l.mu.Unlock()
	l.commit(ctx)
}

// Observe records a request that changed nothing and that callers can repeat at will, such as a login or a denied
// request. Repeats are only counted, and Observe does not wait for the disk or the cluster.
func (l *Log) Observe(e Entry) {
	e.Minor = true
	l.mu.Lock()
	first := l.repeats.add(e)
	if first {
		l.enqueue(l.stamp(e))
	}
	l.mu.Unlock()
	if first {
		select {
		case l.wake <- struct{}{}:
		default:
		}
	}
}

// enqueue adds an entry to those that await replication. The caller holds mu.
func (l *Log) enqueue(e Entry) {
	if size := l.pendingSize + e.Size(); size > maxPending || e.Minor && size > maxPending/2 {
		l.dropped, l.droppedAt = l.dropped+1, l.cluster.Now()
		if suppressed, ok := l.dropLog.Allow(time.Second); ok {
			l.cluster.Log.Error("audit entry dropped: too many await replication", "actor", e.Actor, "action", e.Action, "target", e.Target, "suppressed", suppressed)
		}
		return
	}
	if len(l.pending) == 0 {
		l.behindSince = l.cluster.Now()
	}
	l.pending, l.pendingSize = append(l.pending, e), l.pendingSize+e.Size()
	l.file.append(e)
}

// commit replicates the pending entries, or syncs them to the local disk if that fails. It returns the reason.
func (l *Log) commit(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), auditWait) // a caller that hangs up is recorded too
	defer cancel()
	err := l.replicate(ctx)
	if err != nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.file.sync(l.unreplicated)
	}
	return err
}

func (l *Log) replicate(ctx context.Context) error {
	select {
	case l.flushing <- struct{}{}:
		defer func() { <-l.flushing }()
	case <-ctx.Done():
		return ctx.Err()
	}
	l.mu.Lock()
	left := slices.Clip(l.pending) // later entries are their own callers' to replicate
	l.mu.Unlock()
	for len(left) > 0 {
		if !l.cluster.Store.HasLeader() {
			return raftstore.ErrNoLeader
		}
		n, size := 0, int64(0)
		for ; n < len(left) && size < maxAuditBatch; n++ {
			size += left[n].Size()
		}
		if err := l.cluster.Store.AppendAudit(ctx, left[:n], l.cluster.Config().Bytes("audit.max_size")); err != nil {
			return err
		}
		left = left[n:]
		l.mu.Lock()
		l.pending, l.pendingSize, l.behindSince = l.pending[n:], l.pendingSize-size, l.cluster.Now()
		if len(l.pending) == 0 {
			l.pending = nil
		}
		l.file.trim(len(l.pending)+len(l.running), l.unreplicated)
		l.mu.Unlock()
	}
	return nil
}

// unreplicated returns the entries that the file must hold. The caller holds mu.
func (l *Log) unreplicated() []Entry {
	return slices.AppendSeq(slices.Clone(l.pending), maps.Values(l.running))
}

// Run replicates the entries that could not be replicated at once, writes the counts of repeated requests, and on the
// leader deletes expired entries. It returns when ctx ends. The file is not written after that, because a request can outlast
// the node's lock on its data directory. Such a request is replicated without a result after the restart.
func (l *Log) Run(ctx context.Context) {
	scheduler := l.cluster.Engine.Scheduler()
	for window := scheduler.Next(repeatWindow); ; {
		select {
		case <-ctx.Done():
			l.summarize()
			l.mu.Lock()
			defer l.mu.Unlock()
			l.file.sync(l.unreplicated) // the next start replicates them
			l.file = auditFile{}
			return
		case <-window:
			window = scheduler.Next(repeatWindow)
			l.summarize()
			if l.cluster.Store.Leads() {
				if err := l.cluster.Store.ExpireAudit(ctx, l.cluster.Now().Add(-l.cluster.Config().Duration("audit.max_age"))); err != nil && ctx.Err() == nil {
					l.cluster.Log.Warn("cannot delete expired audit entries", "err", err)
				}
			}
		case <-scheduler.Next(time.Second):
		case <-l.wake:
		}
		_ = l.commit(ctx) // the entries stay pending, which raises the alarm
		l.updateAlarm()
	}
}

// summarize ends the current window of repeated requests.
func (l *Log) summarize() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range l.repeats.summaries() {
		l.enqueue(l.stamp(e))
	}
}

// updateAlarm raises or clears the alarm.
func (l *Log) updateAlarm() {
	l.mu.Lock()
	now, summary := l.cluster.Now(), ""
	switch {
	case l.dropped > 0 && now.Sub(l.droppedAt) < alarm.AuditLog.Lifetime:
		summary = "Audit entries were lost on this node within the last hour. See the node's log."
	case len(l.pending) == 0:
	case l.file.err != nil:
		summary = fmt.Sprintf("Audit entries are only in memory, because they can be neither replicated nor written to disk: %v", l.file.err)
	case now.Sub(l.behindSince) < auditLate:
	default:
		summary = "Audit entries are stored only on this node until the cluster has a quorum."
	}
	l.mu.Unlock()
	admin.SetAlarm(l.cluster.Engine.Alarms(), alarm.AuditLog.New(summary))
}

// Stats are the metrics of the audit log.
type Stats struct {
	Entries, Pending int
	Bytes, Dropped   int64
}

// Stats returns the metrics of the audit log.
func (l *Log) Stats() Stats {
	l.mu.Lock()
	defer l.mu.Unlock()
	st := Stats{Pending: len(l.pending), Dropped: l.dropped}
	st.Entries, st.Bytes = l.cluster.Store.View().AuditSize()
	return st
}

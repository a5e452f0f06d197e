package raftstore

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// A lease lets a node authenticate a request without a call to the leader. It covers the leased tables: admin users, API keys, their
// roles, logouts and bans.
//
// Invariant: if SyncLeased returns true, the view has every write to these tables that was acknowledged before the call.
//
//  1. A lease lasts for leaseTime from the beginning of a successful Sync. One that began after a commit has that entry in its view.
//  2. A node does not use its lease while its log has a write to these tables that it has not applied.
//  3. The leader acknowledges such a write only when each node with an earlier lease has stored it, or that lease has expired.
//  4. A new leader assumes that every member got a lease just before the election. No Sync that began later can have succeeded with an
//     earlier leader; see confirmLeadership.

const (
	// leaseTime is part of the protocol between nodes, so it does not depend on their settings.
	leaseTime = time.Second
	// leaseWait is leaseTime on the leader's clock, which may run faster than the holder's.
	leaseWait = leaseTime * 11 / 10

	renewInterval = leaseTime * 2 / 5
	renewFor      = time.Minute // after the last use, so that an idle cluster stays quiet
)

// isLeased reports whether a command writes to the leased tables.
func isLeased(entry []byte) bool {
	if len(entry) < headerSize {
		return false
	}
	switch kind(entry[0]) {
	case cmdCreateUser, cmdUserPassword, cmdDeleteUser, cmdCreateApplication, cmdUpdateApplication, cmdDeleteApplication,
		cmdCreateRestricted, cmdSetRole, cmdPutScope, cmdClusterKey, cmdPutBan, cmdDeleteBan:
		return true
	case cmdPutCredential:
		return putsLeasedRecord(entry[headerSize:])
	}
	return false
}

// lease is this node's own lease.
type lease struct {
	began   atomic.Pointer[time.Time] // nil before the first Sync
	pending atomic.Uint64             // no later entry of this node's log writes to the leased tables
}

// noteEntry is called before an entry is stored.
func (l *lease) noteEntry(entry *raft.Log) {
	if entry.Type == raft.LogCommand && isLeased(entry.Data) {
		l.pending.Store(entry.Index)
	}
}

// hasExpired asks the wall clock too, because the monotonic clock stops while a machine is suspended.
func (l *lease) hasExpired() bool {
	began := l.began.Load()
	return began == nil || max(time.Since(*began), time.Since(began.Round(0))) >= leaseTime
}

// SyncLeased is [Store.Sync] for a caller that reads only admin users, API keys, roles, logouts and bans. Within a minute of an earlier
// call, it usually needs no other node.
func (s *Store) SyncLeased(ctx context.Context) bool {
	r := s.run.Load()
	if r.single {
		return s.Sync(ctx)
	}
	select {
	case s.leaseUsed <- struct{}{}:
	default:
	}
	valid := !r.lease.hasExpired() && s.HasLeader() && s.hasApplied(r.lease.pending.Load())
	return valid || s.Sync(ctx)
}

// leaseLoop renews the lease while it is in use, until ctx ends.
func (s *Store) leaseLoop(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.leaseUsed:
		}
		for end := time.Now().Add(renewFor); time.Now().Before(end); {
			next := time.Now().Add(renewInterval)
			s.Sync(ctx) // after a failure, the lease expires
			if !periodic.Sleep(ctx, time.Until(next)) {
				return
			}
		}
	}
}

// leaseHolders is what a leader knows about the leases of the other nodes.
type leaseHolders struct {
	mu      sync.Mutex
	term    uint64                      // guarded by mu, like the following fields
	elected time.Time                   // not before the election of term
	asked   map[raft.ServerID]time.Time // when each node last asked for the read index
	stored  map[raft.ServerID]uint64    // up to where each node has this leader's log, as confirmed in term
	changed chan struct{}               // closed when stored changes; nil while nobody waits
}

// noteTerm is called before an entry is stored. A leader stores its first entry right after its election.
func (h *leaseHolders) noteTerm(term uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if term > h.term {
		h.term, h.elected, h.stored = term, time.Now(), map[raft.ServerID]uint64{}
	}
}

// noteRequest is called before the commit index is read for a node.
func (h *leaseHolders) noteRequest(node raft.ServerID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.asked == nil {
		h.asked = map[raft.ServerID]time.Time{}
	}
	maps.DeleteFunc(h.asked, func(_ raft.ServerID, at time.Time) bool { return time.Since(at) > leaseWait })
	h.asked[node] = time.Now()
}

// noteStored records that a node has accepted a request.
func (h *leaseHolders) noteStored(node raft.ServerID, args *raft.AppendEntriesRequest) {
	h.mu.Lock()
	defer h.mu.Unlock()
	last := args.PrevLogEntry + uint64(len(args.Entries))
	if args.Term != h.term || last <= h.stored[node] {
		return
	}
	h.stored[node] = last
	if h.changed != nil {
		close(h.changed)
		h.changed = nil
	}
}

// listLeases returns, for each node that may have a lease, the latest time at which that lease can have begun.
func (h *leaseHolders) listLeases(others []raft.Server) map[raft.ServerID]time.Time {
	h.mu.Lock()
	defer h.mu.Unlock()
	began := map[raft.ServerID]time.Time{}
	maps.Copy(began, h.asked)
	for _, other := range others {
		if began[other.ID].Before(h.elected) {
			began[other.ID] = h.elected
		}
	}
	return began
}

// watch returns nil if a node has stored the entry at index, and otherwise a channel that is closed when that may have changed.
func (h *leaseHolders) watch(node raft.ServerID, index uint64) <-chan struct{} {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.stored[node] >= index {
		return nil
	}
	if h.changed == nil {
		h.changed = make(chan struct{})
	}
	return h.changed
}

// awaitLeases waits until no lease can hide an entry that this node has committed as the leader. That takes at most leaseWait.
func (s *Store) awaitLeases(ctx context.Context, r *instance, index uint64) error {
	holders := &r.transport.holders
	others := slices.DeleteFunc(slices.Clone(r.servers()), func(v raft.Server) bool { return string(v.ID) == s.NodeID() })
	for node, began := range holders.listLeases(others) {
		for end := began.Add(leaseWait); time.Now().Before(end); {
			changed := holders.watch(node, index)
			if changed == nil {
				break
			}
			select {
			case <-changed:
			case <-time.After(time.Until(end)):
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	}
	return nil
}

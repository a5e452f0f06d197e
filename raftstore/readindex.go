package raftstore

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// Transport carries raft's messages between nodes.
type Transport interface {
	raft.Transport
	raft.WithPreVote
	raft.WithClose
}

// trackingTransport numbers the AppendEntries requests and records the latest one that each follower has answered.
// Raft's VerifyLeader counts any response that arrives after the call, even a response to an earlier request. A leader
// that was paused would find such responses in its buffers and wrongly conclude that it still leads.
type trackingTransport struct {
	Transport
	incoming  chan raft.RPC
	idle      *idleGate
	holders   leaseHolders
	limits    appendLimits
	suspended *atomic.Bool // see Store.Suspend

	mu      sync.Mutex
	sent    uint64                        // guarded by mu; number of requests so far
	acks    map[raft.ServerID]followerAck // guarded by mu
	changed chan struct{}                 // guarded by mu; closed at the next response, nil while nobody waits
}

var errSuspended = errors.New("this node does not lead while its disk hangs")

// followerAck is the latest request that a node has answered as a follower.
type followerAck struct{ term, number uint64 }

// AppendEntries implements [raft.Transport].
func (h *trackingTransport) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	h.idle.wait(id, args)
	if h.suspended.Load() {
		return errSuspended
	}
	h.mu.Lock()
	h.sent++
	number := h.sent
	h.mu.Unlock()
	h.limits.trim(id, args)
	began := time.Now()
	err := h.Transport.AppendEntries(id, target, args, resp)
	h.limits.noteResult(id, len(args.Entries), time.Since(began), err)
	h.idle.noteResponse(id, args, err == nil && resp.Success)
	if err != nil || resp.Term != args.Term {
		return err
	}
	if resp.Success {
		h.holders.noteStored(id, args)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if number > h.acks[id].number { // heartbeats and entries are sent concurrently
		h.acks[id] = followerAck{args.Term, number}
	}
	if h.changed != nil {
		close(h.changed)
		h.changed = nil
	}
	return nil
}

// RequestPreVote implements [raft.WithPreVote].
func (h *trackingTransport) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	if h.suspended.Load() {
		return errSuspended
	}
	return retryStale(func() error { return h.Transport.RequestPreVote(id, target, args, resp) })
}

// RequestVote implements [raft.Transport].
func (h *trackingTransport) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	return retryStale(func() error { return h.Transport.RequestVote(id, target, args, resp) })
}

// Close implements [raft.WithClose].
func (h *trackingTransport) Close() error {
	h.idle.noteAppend(maxIndex) // raft does not stop while a request is delayed
	return h.Transport.Close()
}

// PooledConns is the maximum number of idle connections that a [Transport] may keep to one node.
const PooledConns = 3

// retryStale repeats a call that fails quickly. A pooled connection to a node that has restarted fails only when it is
// used, and raft sends one vote request per election round. Without the retries, each stale connection would cost a
// whole round.
func retryStale(call func() error) (err error) {
	begin := time.Now()
	for range PooledConns + 1 {
		if err = call(); err == nil || time.Since(begin) > time.Second {
			break
		}
	}
	return err
}

// AppendEntriesPipeline implements [raft.Transport] by disabling pipelining. In hashicorp/raft v1.7.3, a pipeline loses
// its reader after a failed response, and the sender can then block forever: that node gets no more entries, and raft
// cannot stop. Without a pipeline, one call still carries up to 512 entries, and its response is tracked.
func (h *trackingTransport) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

// requestCount returns the number of requests sent so far.
func (h *trackingTransport) requestCount() uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.sent
}

// acksSince counts the voters that have answered, in the given term, a request with a number above requests. The
// channel is closed when the count may have changed.
func (h *trackingTransport) acksSince(voters []raft.Server, requests, term uint64) (int, <-chan struct{}) {
	h.mu.Lock()
	defer h.mu.Unlock()
	n := 0
	for _, v := range voters {
		if a := h.acks[v.ID]; a.number > requests && a.term == term {
			n++
		}
	}
	if h.changed == nil {
		h.changed = make(chan struct{})
	}
	return n, h.changed
}

// confirmLeadership waits until a quorum has answered, in the given term, requests with a number above requests. That
// proves that no later leader had been elected when those requests were sent. Errors: [ErrNotLeader], or [ErrNoLeader]
// on timeout.
func (r *instance) confirmLeadership(ctx context.Context, self string, requests, term uint64) error {
	for {
		if r.raft.State() != raft.Leader || r.raft.CurrentTerm() != term {
			return ErrNotLeader
		}
		var others []raft.Server
		voters := 0
		for _, v := range r.servers() {
			if v.Suffrage != raft.Voter {
				continue
			}
			voters++
			if v.ID != raft.ServerID(self) {
				others = append(others, v)
			}
		}
		heard, more := r.transport.acksSince(others, requests, term)
		if heard+voters-len(others) > voters/2 { // including this node, if it votes
			return nil
		}
		select {
		case <-more:
		case <-time.After(betweenTries): // check again whether this node is the leader
		case <-r.over:
			return ErrNoLeader
		case <-ctx.Done():
			return ErrNoLeader
		}
	}
}

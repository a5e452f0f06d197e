package raftstore

import (
	"io"

	"github.com/hashicorp/raft"
)

// This file keeps a follower from rejecting what it already has. After each rejected append, for example while the follower's disk
// is full or its log is damaged, the leader goes back by one entry. Raft compares appends only with the log, so a leader that has
// gone back into the follower's snapshot would never advance again.
//
// Invariant: a snapshot contains only committed entries, which the log of every later leader has too. They need no comparison.

// Consumer implements [raft.Transport]. Its requests come from [instance.forwardRequests].
func (h *trackingTransport) Consumer() <-chan raft.RPC { return h.incoming }

// forwardRequests passes the requests of other nodes to raft, until it has stopped.
func (r *instance) forwardRequests(f *fsm) {
	requests := r.transport.Transport.Consumer()
	for {
		var call raft.RPC
		select {
		case call = <-requests:
		case <-r.over:
			return
		}
		switch request := call.Command.(type) {
		case *raft.AppendEntriesRequest:
			call.Command = skipCovered(request, f.restored.Load())
		case *raft.InstallSnapshotRequest:
			if request.LastLogIndex < f.index() && request.Term == r.raft.CurrentTerm() {
				_, err := io.Copy(io.Discard, call.Reader)
				call.Respond(&raft.InstallSnapshotResponse{Term: request.Term, Success: true}, err)
				continue
			}
		}
		select {
		case r.transport.incoming <- call:
		case <-r.over:
			return
		}
	}
}

// skipCovered returns the part of a request that follows the snapshot at the given index.
func skipCovered(request *raft.AppendEntriesRequest, snapshot uint64) *raft.AppendEntriesRequest {
	if request.PrevLogEntry > snapshot {
		return request
	}
	rest, count := *request, uint64(len(request.Entries))
	rest.Entries = request.Entries[min(snapshot-request.PrevLogEntry, count):]
	rest.PrevLogEntry, rest.PrevLogTerm = 0, 0 // raft then compares no previous entry
	// This node's entries beyond the request have not been compared, so they must not be committed.
	rest.LeaderCommitIndex = min(request.LeaderCommitIndex, request.PrevLogEntry+count)
	return &rest
}

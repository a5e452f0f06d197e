package raftstore

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// slowAppend is well below the transport's timeout, so that twice as many entries still arrive in time.
const slowAppend = time.Second

// appendLimits fits the size of appends to each follower's link. Raft repeats an append that has timed out with at least the same
// entries, so a follower on a slow link would otherwise never catch up.
type appendLimits struct {
	mu sync.Mutex
	of map[raft.ServerID]int // guarded by mu; in entries, and only for followers that are slow
}

// trim shortens a request. Raft reads the entries from the request when it gets the response, and then sends the rest.
func (l *appendLimits) trim(id raft.ServerID, args *raft.AppendEntriesRequest) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if limit, ok := l.of[id]; ok && len(args.Entries) > limit {
		args.Entries = args.Entries[:limit]
		args.LeaderCommitIndex = min(args.LeaderCommitIndex, args.Entries[limit-1].Index) // the follower's later entries are not verified
	}
}

// noteResult adapts the limit after a request with the given number of entries.
func (l *appendLimits) noteResult(id raft.ServerID, entries int, took time.Duration, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case entries == 0:
	case err != nil && took >= slowAppend:
		if l.of == nil {
			l.of = map[raft.ServerID]int{}
		}
		l.of[id] = max(entries/4, 1)
	case err != nil || took >= slowAppend:
	case entries == l.of[id]:
		l.of[id] *= 2
	default: // the follower has caught up
		delete(l.of, id)
	}
}

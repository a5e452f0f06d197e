package raftstore

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// Applied is the result of a command: its index in the log and its outcome.
type Applied struct {
	Index   uint64
	Outcome uint8
}

const (
	enqueueWait  = 5 * time.Second         // for raft to accept a command
	attemptWait  = 1500 * time.Millisecond // for the leader's response, before the leader is looked up again
	betweenTries = 20 * time.Millisecond
)

// do has the leader apply a command and returns the command's error, if any. On success, this node has applied it too,
// unless it is a removal and the disk fails. Retries after a leader change use the same request ID, so the command takes effect only once.
func (s *Store) do(ctx context.Context, k kind, body any) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	err := s.retry(ctx, k, body, conditionOf(ctx))
	if err == ErrLimit {
		return s.limits.limitError(body)
	}
	if err == nil || isOutcome(err) || ctx.Err() != nil {
		return err
	}
	// Raft reports a failed write as a lost leadership. Name the real cause.
	return cmp.Or(s.WriteErr(), err)
}

// isRemoval reports whether the command only deletes something or takes access away, so that its caller need not read it back.
func (k kind) isRemoval() bool {
	switch k {
	case cmdPutBan, cmdDeleteBan, cmdDeleteUser, cmdDeleteApplication, cmdDeleteCredential, cmdDeleteDeviceUsers:
		return true
	}
	return false
}

// isOutcome reports whether err is the result of applying a command, or says that the store is closed.
func isOutcome(err error) bool {
	return slices.ContainsFunc([]error{ErrExists, ErrNotFound, ErrLimit, ErrInvalid, ErrSuperuser, ErrClosed}, func(e error) bool { return errors.Is(err, e) })
}

// retry proposes a command until it is applied or WriteWait has passed. c may be nil.
func (s *Store) retry(ctx context.Context, k kind, body any, c *condition) error {
	within, cancel := context.WithTimeout(ctx, s.o.WriteWait)
	defer cancel()
	if c != nil { // pinned commands would only overtake each other
		s.pinning.Lock()
		defer s.pinning.Unlock()
	}
	var entry []byte
	var since uint64
	tried := false // an attempt may have been applied
	for {
		if !tried { // encode again, with the current request count
			var err error
			if since, err = s.requestCount(within, c); err != nil {
				return timeoutError(ctx, err)
			}
			if entry, err = encodeRequest(k, since, body); err != nil {
				return err
			}
		}
		a, err := s.propose(within, entry)
		if err == nil {
			out := outcome(a.Outcome)
			if out == done || out == notFound && k.isRemoval() { // some APIs report the removal of an absent row as a success
				noteChange(ctx, body, a.Index)
			}
			// A node that cannot store the command still passes a removal on, and reports the leader's result.
			passedOn := func() bool { return k.isRemoval() && out != forgotten && s.WriteErr() != nil }
			if !passedOn() {
				if err := s.awaitIndex(within, a.Index); err != nil && !passedOn() {
					return timeoutError(ctx, err)
				}
			}
			if c != nil { // if an attempt had been applied, its outcome would be known for as many requests as usual
				c.spent, tried = out != forgotten, tried && s.fsm.view().clock > since+2*recentRequests
			}
			if out != forgotten || tried {
				return out.err()
			}
			continue // this node's request count was stale, and the command has not been applied
		}
		tried = tried || !errors.Is(err, errUnsent)
		if r := s.run.Load(); r.single && r.disk.err() != nil { // no other node could take the write
			return err
		}
		if s.net == nil || !errors.Is(err, ErrNoLeader) && !errors.Is(err, ErrNotLeader) {
			return timeoutError(ctx, err)
		}
		select {
		case <-within.Done():
			if !errors.Is(err, ErrNoLeader) {
				err = fmt.Errorf("%w: %w", ErrNoLeader, err)
			}
			return timeoutError(ctx, fmt.Errorf("%w (waited %v)", err, s.o.WriteWait))
		case <-s.stopped:
			return ErrClosed
		case <-time.After(betweenTries):
		}
	}
}

// requestCount returns the count for a new command. That is the number of requests that this
// node has seen applied, none of which can be this one.
func (s *Store) requestCount(ctx context.Context, c *condition) (uint64, error) {
	if c != nil {
		return s.pin(ctx, c)
	}
	return s.fsm.view().clock, nil
}

// encodeRequest encodes a command with a new request ID.
func encodeRequest(k kind, since uint64, body any) ([]byte, error) {
	var id [requestIDSize]byte
	rand.Read(id[:]) // never returns an error
	return encode(k, id, since, body)
}

// timeoutError distinguishes the end of the caller's context from the store's own timeout.
func timeoutError(ctx context.Context, err error) error {
	switch {
	case ctx.Err() != nil:
		return fmt.Errorf("the write may still be applied: %w", ctx.Err())
	case errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("%w: the write may still be applied: %w", ErrNoLeader, err)
	}
	return err
}

// errUnsent means that a command was not sent to any leader.
var errUnsent = fmt.Errorf("%w that is known to this node", ErrNoLeader)

// propose makes one attempt to send a command to the leader.
func (s *Store) propose(ctx context.Context, entry []byte) (Applied, error) {
	select {
	case <-s.stopped:
		return Applied{}, ErrClosed
	default:
	}
	r := s.run.Load()
	if r.raft.State() == raft.Leader {
		return s.applyHere(ctx, r, entry)
	}
	_, leader := r.raft.LeaderWithID()
	switch {
	case leader == "" || string(leader) == s.NodeID():
		return Applied{}, errUnsent
	case s.net == nil:
		return Applied{}, ErrNotLeader
	}
	once, cancel := context.WithTimeout(ctx, attemptWait+leaseWait)
	defer cancel()
	defer time.AfterFunc(attemptWait, func() {
		isLeaderAlive := s.Leader() == string(leader) && time.Since(r.raft.LastContact()) < s.o.Heartbeat
		if !isLeaderAlive || !isLeased(entry) { // otherwise the leader may be waiting for a lease
			cancel()
		}
	}).Stop()
	a, err := s.net.Apply(once, string(leader), entry)
	if err != nil && once.Err() != nil && ctx.Err() == nil {
		return a, fmt.Errorf("%w: the leader did not respond: %w", ErrNoLeader, context.DeadlineExceeded)
	}
	return a, err
}

// applyHere applies a command through this node, which must be the leader.
func (s *Store) applyHere(ctx context.Context, r *instance, entry []byte) (Applied, error) {
	pinned := isPinned(entry, s.fsm.view().clock)
	if !pinned {
		s.rightOfWay.yield(ctx)
	}
	var future raft.ApplyFuture
	applied := r.submit(func() raft.Future {
		future = r.raft.Apply(entry, enqueueWait)
		return future
	})
	var err error
	select {
	case err = <-applied:
	case <-r.over: // raft did not stop; see closeWait
		err = raft.ErrRaftShutdown
	case <-ctx.Done():
		return Applied{}, ctx.Err()
	}
	if err == nil {
		out := future.Response().(outcome)
		if pinned {
			s.rightOfWay.record(out)
		}
		if isLeased(entry) { // whatever the outcome, because it may be that of an earlier write that is still waiting
			err = s.awaitLeases(ctx, r, future.Index())
		}
		return Applied{future.Index(), uint8(out)}, err
	}
	if err = translate(err); errors.Is(err, ErrClosed) && !s.isClosed() { // raft is being restarted
		err = fmt.Errorf("%w: %w", ErrNoLeader, raft.ErrRaftShutdown)
	}
	return Applied{}, err
}

func (s *Store) isClosed() bool {
	select {
	case <-s.stopped:
		return true
	default:
		return false
	}
}

func translate(err error) error {
	switch {
	case errors.Is(err, raft.ErrRaftShutdown):
		return ErrClosed
	case errors.Is(err, raft.ErrNotLeader):
		return fmt.Errorf("%w: %w", ErrNotLeader, err)
	case errors.Is(err, raft.ErrLeadershipLost), errors.Is(err, raft.ErrEnqueueTimeout),
		errors.Is(err, raft.ErrLeadershipTransferInProgress), errors.Is(err, raft.ErrAbortedByRestore):
		return fmt.Errorf("%w: %w", ErrNoLeader, err)
	}
	return fmt.Errorf("write metadata: %w", err)
}

// Apply applies a command that another node has forwarded. It rejects a command that this release cannot decode,
// because such an entry would stop every node. Errors: [ErrNotLeader], [ErrNoLeader], [ErrInvalid], [ErrClosed].
func (s *Store) Apply(ctx context.Context, command []byte) (Applied, error) {
	d, err := decode(command)
	if err != nil {
		return Applied{}, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	r := s.run.Load()
	if r.raft.State() != raft.Leader {
		return Applied{}, ErrNotLeader
	}
	if m, is := d.body.(*putMember); is && !s.isServer(m.Member.ID) {
		return Applied{}, invalid("node %s is not a member of the cluster", m.Member.Name)
	}
	return s.applyHere(ctx, r, command)
}

// awaitIndex waits until this node has applied the command at an index.
func (s *Store) awaitIndex(ctx context.Context, index uint64) error {
	for {
		next := s.fsm.next()
		if s.fsm.index() >= index {
			return nil
		}
		if s.hasApplied(index) {
			return nil
		}
		select {
		case <-next:
		case <-time.After(50 * time.Millisecond): // the index may have arrived in a snapshot
		case <-s.stopped:
			return ErrClosed
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// hasApplied reports whether this node has applied all commands up to a log index. The entry at that index need not be
// a command.
func (s *Store) hasApplied(index uint64) bool {
	if s.fsm.index() >= index {
		return true
	}
	r := s.run.Load()
	if r.raft.AppliedIndex() < index {
		return false
	}
	// Raft counts an entry as applied as soon as it is queued for the state machine. An entry that is not in the log
	// came with a snapshot, and raft counts a snapshot only after restoring it.
	for i := index; i > 0; i-- {
		if s.fsm.index() >= i {
			return true
		}
		var l raft.Log
		if err := r.logs.GetLog(i, &l); err != nil {
			return errors.Is(err, raft.ErrLogNotFound)
		}
		if l.Type == raft.LogCommand {
			return s.fsm.index() >= i
		}
	}
	return true
}

// readBatcher batches requests for the read index. Callers that arrive during one request share the next, because the
// response to the current one may predate their call.
type readBatcher struct {
	mu   sync.Mutex
	busy bool       // guarded by mu
	next *readBatch // guarded by mu
}

type readBatch struct {
	done  chan struct{}
	index uint64
	err   error
}

// readIndex returns a log index that covers every write acknowledged before the call.
func (s *Store) readIndex(ctx context.Context) (uint64, error) {
	s.reads.mu.Lock()
	r := s.reads.next
	if r == nil {
		r = &readBatch{done: make(chan struct{})}
		s.reads.next = r
	}
	if !s.reads.busy {
		s.reads.busy = true
		go s.serveReads()
	}
	s.reads.mu.Unlock()
	select {
	case <-r.done:
		return r.index, r.err
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

// serveReads requests the read index for as long as callers are waiting. Each request has a timeout, so Close does not
// wait for this goroutine.
func (s *Store) serveReads() {
	for {
		s.reads.mu.Lock()
		r := s.reads.next
		s.reads.next = nil
		if r == nil {
			s.reads.busy = false
			s.reads.mu.Unlock()
			return
		}
		s.reads.mu.Unlock()
		ctx, cancel := context.WithTimeout(context.Background(), s.o.ReadWait)
		r.index, r.err = s.requestReadIndex(ctx)
		cancel()
		close(r.done)
	}
}

func (s *Store) requestReadIndex(ctx context.Context) (uint64, error) {
	if s.isClosed() {
		return 0, ErrClosed
	}
	r := s.run.Load()
	if r.raft.State() == raft.Leader {
		return s.leaderIndex(ctx, r)
	}
	leader := s.Leader()
	if leader == "" || s.net == nil || leader == s.NodeID() {
		return 0, ErrNoLeader
	}
	return s.net.ReadIndex(ctx, leader)
}

// leaderIndex returns this node's commit index, after confirming that the node was still the leader when it read the
// index. No other node can then have acknowledged a later write.
func (s *Store) leaderIndex(ctx context.Context, r *instance) (uint64, error) {
	index, requests, term, err := s.verifyLeader(r)
	if err != nil {
		return 0, translate(err)
	}
	return index, r.confirmLeadership(ctx, s.NodeID(), requests, term)
}

// verifyLeader has raft verify that this node is the leader. It returns the commit index, the request count and the
// term from before the verification.
func (s *Store) verifyLeader(r *instance) (index, requests, term uint64, err error) {
	r.requestMu.RLock()
	defer r.requestMu.RUnlock()
	if r.stopped {
		return 0, 0, 0, raft.ErrRaftShutdown
	}
	term = r.raft.CurrentTerm()
	if r.settled.Load() != term {
		// A new leader knows the commit index only after it has committed an entry of its own term.
		if err := r.raft.Barrier(s.o.ReadWait).Error(); err != nil {
			return 0, 0, 0, err
		}
		r.settled.Store(term)
	}
	index, requests = r.raft.CommitIndex(), r.transport.requestCount()
	return index, requests, term, r.raft.VerifyLeader().Error() // this also triggers heartbeats
}

// ReadIndex answers a follower's request for the read index, which gives that node a lease. Errors: [ErrNotLeader], [ErrNoLeader], [ErrClosed].
func (s *Store) ReadIndex(ctx context.Context, node string) (uint64, error) {
	if !s.Leads() {
		return 0, ErrNotLeader
	}
	s.run.Load().transport.holders.noteRequest(raft.ServerID(node))
	return s.readIndex(ctx)
}

// Sync waits until [Store.View] includes every write that any node acknowledged before the call. It returns false if
// there is no leader or the leader does not respond in time; the view may then be stale.
func (s *Store) Sync(ctx context.Context) bool {
	return s.serveReadOnly(s.run.Load()) || s.syncWithLeader(ctx)
}

func (s *Store) syncWithLeader(ctx context.Context) bool {
	if s.net == nil && s.Leads() {
		return true // every acknowledged write is in the view
	}
	ctx, cancel := context.WithTimeout(ctx, s.o.ReadWait)
	defer cancel()
	// A process that was paused forgets its leader for a moment, just when it has missed the latest revocations.
	for s.HasLeader() || s.run.Load().hadLeaderWithin(s.o.ReadWait) {
		r, began := s.run.Load(), time.Now()
		index, err := s.readIndex(ctx)
		for err == nil {
			if s.hasApplied(index) {
				r.lease.began.Store(&began)
				return true
			}
			if !periodic.Sleep(ctx, time.Millisecond) {
				return false
			}
		}
		if errors.Is(err, ErrClosed) || !periodic.Sleep(ctx, betweenTries) {
			return false
		}
	}
	return false
}

package raftstore

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// withholding passes heartbeats to one node, but no commits, and entries only if it is told to.
type withholding struct {
	Transport
	from         *atomic.Value // the node's ID
	sendsEntries bool
}

func (t withholding) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if t.from.Load() == string(id) && !isHeartbeat(args) {
		if !t.sendsEntries {
			return errors.New("withheld")
		}
		args = new(*args)
		args.LeaderCommitIndex = 1
	}
	return t.Transport.AppendEntries(id, target, args, resp)
}

func (t withholding) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	if t.from.Load() == string(id) {
		return errors.New("withheld")
	}
	return t.Transport.InstallSnapshot(id, target, args, resp, data)
}

func TestLeaseHidesNoRevocation(t *testing.T) {
	var backup bytes.Buffer // from before the key
	deleteKey := func(ctx context.Context, s *Store) error { return s.DeleteApplication(ctx, "key") }
	for name, c := range map[string]struct {
		stored, newLeader bool
		revoke            func(context.Context, *Store) error
	}{
		"the holder lacks the entry":  {revoke: deleteKey},
		"the holder lacks the commit": {revoke: deleteKey, stored: true},
		"a new leader":                {revoke: deleteKey, newLeader: true},
		"a role":                      {revoke: func(ctx context.Context, s *Store) error { return s.SetApplicationRole(ctx, "key", "viewer", nil) }},
		"a logout":                    {revoke: func(ctx context.Context, s *Store) error { return s.PutLogout(ctx, "user", "login", time.Now()) }},
		"a restore":                   {revoke: func(_ context.Context, s *Store) error { return s.Restore(&backup) }},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.Bubble(t, func(t *testing.T) {
				w, behind, ctx := newWires(), new(atomic.Value), t.Context()
				w.wrap = func(t Transport) Transport { return withholding{t, behind, c.stored} }
				stores := w.three(t)
				leader := w.leader(t, nil)
				backup.Reset()
				testkit.Must(t, leader.Backup(&backup))
				_, err := leader.CreateApplication(ctx, Application{ID: "key", Status: true}, "secret")
				testkit.Must(t, err)
				time.Sleep(2 * leaseWait)
				followers := slices.DeleteFunc(stores, func(s *Store) bool { return s == leader })
				holder, other := followers[0], followers[1]
				if !holder.Sync(ctx) || holder.run.Load().lease.hasExpired() {
					t.Fatal("the node has no lease")
				}
				behind.Store(holder.NodeID())
				if c.newLeader {
					to := server(other.NodeID(), raft.Voter)
					testkit.Must(t, leader.run.Load().raft.LeadershipTransferToServer(to.ID, to.Address).Error())
					time.Sleep(leaseTime / 10)
					leader = other
				}
				before, began := holder.fsm.view(), time.Now()
				testkit.Must(t, c.revoke(ctx, leader))
				if took := time.Since(began); c.stored && took > leaseTime/2 {
					t.Errorf("the leader waited %v for a node that has the entry", took)
				}
				if holder.SyncLeased(ctx) && holder.fsm.view() == before {
					t.Error("the node trusts a view that lacks the revocation")
				}
				behind.Store("")
				testkit.Eventually(t, "the node catches up", func() bool { return holder.Sync(ctx) })
			})
		})
	}
}

// pausing holds all appends for one node until resumed is closed.
type pausing struct {
	Transport
	node    *atomic.Value // its ID
	resumed chan struct{}
}

func (t pausing) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if t.node.Load() == string(id) {
		<-t.resumed
	}
	return t.Transport.AppendEntries(id, target, args, resp)
}

func TestSyncWaitsForTheLeaderAfterAPause(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		w, node, resumed := newWires(), new(atomic.Value), make(chan struct{})
		w.wrap = func(t Transport) Transport { return pausing{t, node, resumed} }
		stores := w.three(t)
		leader := w.leader(t, nil)
		time.Sleep(time.Second)
		paused := stores[slices.IndexFunc(stores, func(s *Store) bool { return s != leader })]
		node.Store(paused.NodeID())
		for paused.HasLeader() {
			time.Sleep(time.Millisecond)
		}
		time.AfterFunc(10*time.Millisecond, func() { close(resumed) })
		if !paused.Sync(t.Context()) {
			t.Error("the node has not caught up")
		}
		<-resumed
	})
}

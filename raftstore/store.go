// Package raftstore holds the metadata that any node of a cluster may change: admin users, API keys (called
// applications), bans, configuration overrides, plugin states and settings, and the credentials of the built-in
// authentication plugins.
//
// It is a replicated state machine built on hashicorp/raft. An acknowledged write is on disk and visible in the next
// [View]. A node without peers is a cluster of one. DESIGN.md describes the write and read paths.
package raftstore

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/lacewing-mqtt/lacewing/internal/longlock"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// Cluster is the configuration scope of all nodes.
const Cluster = ""

// Options configure a [Store]. Only Dir is required.
type Options struct {
	// Dir is the data directory, which is created if necessary and locked while the store is open. The store owns the
	// entries lock, format, node_id, seal.key and raft in it.
	Dir    string
	Logger *slog.Logger // if nil, nothing is logged
	Limits Limits

	// Network returns the connection to the other nodes, given this node's ID. It is nil for a standalone node.
	Network func(self string) (Network, error)
	// Wait prevents a node with an empty directory from forming a cluster of one. The node then waits for [Store.Form],
	// or to be added to a cluster.
	Wait bool
	// Used means that the caller has files in Dir that it writes only after the store has been opened. A missing log is
	// then damage, even if the whole raft directory is missing.
	Used bool

	// LeaderWait is how long Open waits for a standalone node to become the leader. The default is 30 s. With a
	// Network, Open does not wait; see [Store.AwaitLeader].
	LeaderWait time.Duration
	// WriteWait is how long a write is retried across leader changes. The default is 5 s.
	WriteWait time.Duration
	// ReadWait is how long [Store.Sync] waits for the leader. The default is 1 s.
	ReadWait time.Duration
	// Heartbeat is the time after which a silent leader is replaced. A leader that reaches no quorum steps down after
	// four fifths of it. It must be the same on all nodes. The default is 1 s.
	Heartbeat time.Duration

	tune      func(*raft.Config)                // for tests
	wrapLog   func(raft.LogStore) raft.LogStore // for tests
	wrapVotes func(voteLog) voteLog             // for tests
}

// Network connects a store to the stores of the other nodes.
type Network interface {
	// Secret returns the cluster's shared secret. It encrypts the sealing key that the log carries to the other nodes.
	Secret() []byte
	// Transport returns a transport for one raft instance, which closes it. The addresses that raft dials are node IDs.
	Transport(log hclog.Logger) (Transport, error)
	// Apply calls [Store.Apply] on the leader. An error that is worth a retry must match [ErrNoLeader] or
	// [ErrNotLeader].
	Apply(ctx context.Context, leader string, command []byte) (Applied, error)
	// ReadIndex calls [Store.ReadIndex] on the leader.
	ReadIndex(ctx context.Context, leader string) (uint64, error)
}

// Limits are the maximum numbers of rows. A zero field means the default.
type Limits struct {
	Users        int // default 1,000
	Applications int // default 10,000
	Bans         int // default 100,000
	Overrides    int // configuration values in all scopes; default 10,000
	Plugins      int // plugin states, and separately plugin configurations; default 10,000
	Credentials  int // default 2,000,000
}

func (l Limits) withDefaults() Limits {
	set := func(n *int, def int) {
		if *n <= 0 {
			*n = def
		}
	}
	set(&l.Users, 1000)
	set(&l.Applications, 10_000)
	set(&l.Bans, 100_000)
	set(&l.Overrides, 10_000)
	set(&l.Plugins, 10_000)
	set(&l.Credentials, 2_000_000)
	return l
}

// Store is a node's copy of the metadata. It is safe for concurrent use.
type Store struct {
	log    *slog.Logger
	limits Limits
	dir    *dataDir
	fsm    *fsm
	net    Network // nil for a standalone node
	wrap   *sealer // keyed by Network.Secret
	o      Options
	reads  readBatcher

	lostEntries bool // see HasLostEntries

	leaseUsed chan struct{} // wakes leaseLoop; a signal is dropped if one is waiting

	pinning    longlock.Mutex // held during a conditional write
	rightOfWay rightOfWay

	admitting atomic.Bool            // another node is being added, so raft must not start as a single node
	suspended atomic.Bool            // see Suspend
	terms     atomic.Uint64          // see Elections
	damage    atomic.Pointer[Damage] // see LastDamage

	restartMu longlock.Mutex // held while the raft instance is replaced
	run       atomic.Pointer[instance]

	background sync.WaitGroup
	stop       context.CancelFunc
	stopped    chan struct{} // closed by Close
	closeOnce  sync.Once
	closeErr   error
}

// Open locks the data directory and starts the store. Without a Network, it returns once every acknowledged write can
// be read. If the disk is full, the store opens read-only. Errors: [ErrInUse], [ErrNewer], [ErrDamaged],
// [ErrNoLeader], and file system errors.
func Open(o Options) (*Store, error) {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	for _, d := range []struct {
		at  *time.Duration
		def time.Duration
	}{{&o.LeaderWait, 30 * time.Second}, {&o.WriteWait, 5 * time.Second}, {&o.ReadWait, time.Second}, {&o.Heartbeat, time.Second}} {
		if *d.at <= 0 {
			*d.at = d.def
		}
	}
	dir, err := openDataDir(o.Dir)
	if err != nil {
		return nil, fmt.Errorf("open metadata: %w", err)
	}
	s := &Store{log: o.Logger, limits: o.Limits.withDefaults(), dir: dir, fsm: newFSM(), o: o, stopped: make(chan struct{}), stop: func() {}}
	s.leaseUsed = make(chan struct{}, 1)
	if err := s.start(); err != nil {
		return nil, fmt.Errorf("open metadata in %s: %w", o.Dir, errors.Join(err, s.Close()))
	}
	return s, nil
}

func (s *Store) start() error {
	files, err := readSmallFiles(s.dir.path)
	if err != nil {
		return err
	}
	x, err := readStored(s.dir.path, false)
	if err != nil {
		return err
	}
	if err := s.checkStored(x); err != nil {
		return err
	}
	if err := s.loadIdentity(files, x); err != nil {
		return err
	}
	s.fsm.self = s.NodeID()
	if s.o.Network != nil {
		if s.net, err = s.o.Network(s.NodeID()); err != nil {
			return err
		}
		if s.wrap, err = newWrap(s.net.Secret()); err != nil {
			return err
		}
	}
	if err := s.loadSealKey(files.seal, x); err != nil {
		return err
	}
	if err := s.startRaft(!s.o.Wait); err != nil {
		return err
	}
	ctx, stop := context.WithCancel(context.Background())
	s.stop = stop
	s.background.Go(func() { s.commitHintLoop(ctx) })
	s.background.Go(func() { s.verifyLoop(ctx) })
	if s.net != nil {
		s.background.Go(func() { s.keyLoop(ctx) })
		s.background.Go(func() { s.leaseLoop(ctx) })
		return nil
	}
	for {
		// Replaying a long log takes time, so keep waiting while there is progress.
		before := s.AppliedIndex()
		err := s.AwaitLeader(ctx, s.o.LeaderWait)
		if errors.Is(err, ErrDisk) && s.serveReadOnly(s.run.Load()) {
			s.log.Error("metadata is read-only until the disk accepts writes", "err", err)
			return nil
		}
		if err == nil || s.AppliedIndex() == before {
			return err
		}
	}
}

// AwaitLeader waits until there is a leader and every acknowledged write can be read. It returns [ErrNoLeader] after
// the timeout, and [ErrDisk] as soon as this node fails to write. The store keeps running in both cases.
func (s *Store) AwaitLeader(ctx context.Context, most time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, most)
	defer cancel()
	for {
		r := s.run.Load()
		if r.raft.State() == raft.Leader {
			if r.awaitBarrier(ctx) {
				return nil
			}
		} else if s.net != nil && s.syncWithLeader(ctx) {
			return nil
		}
		if err := r.disk.err(); err != nil {
			s.serveReadOnly(r)
			return err
		}
		if periodic.Sleep(ctx, 5*time.Millisecond) {
			continue
		}
		if s.HasLeader() {
			return fmt.Errorf("%w after %v", behindError{}, most)
		}
		return fmt.Errorf("%w after %v", ErrNoLeader, most)
	}
}

// awaitBarrier reports whether the whole log was applied before ctx ended. Raft's own timeout covers only the enqueuing
// of a barrier, so without a quorum or behind a long log it could block indefinitely.
func (r *instance) awaitBarrier(ctx context.Context) bool {
	done := make(chan error, 1)
	go func() { done <- <-r.submit(func() raft.Future { return r.raft.Barrier(restartWait) }) }() // ends at the latest when leadership is lost
	select {
	case err := <-done:
		return err == nil
	case <-r.over: // raft did not stop; see closeWait
	case <-ctx.Done():
	}
	return false
}

// Close stops the store and unlocks the data directory. It is idempotent.
func (s *Store) Close() error {
	s.closeOnce.Do(func() {
		var errs []error
		s.stop()
		s.background.Wait()
		s.restartMu.Lock()
		defer s.restartMu.Unlock()
		r := s.run.Load()
		if r != nil {
			s.persistProgress()
			errs = append(errs, r.shutdown())
		}
		close(s.stopped)
		if r != nil {
			errs = append(errs, r.logs.Close())
		}
		errs = append(errs, s.dir.release())
		if err := errors.Join(errs...); err != nil {
			s.closeErr = fmt.Errorf("close metadata: %w", err)
		}
	})
	return s.closeErr
}

// NodeID returns this node's ID, a UUID generated at its first start. It is also the scope of the node's own
// configuration and plugins.
func (s *Store) NodeID() string { return s.dir.nodeID }

// Leads reports whether this node is the leader.
func (s *Store) Leads() bool { return !s.suspended.Load() && s.run.Load().raft.State() == raft.Leader }

// Suspend keeps this node from leading, or allows it again. It is for a disk that hangs: raft would wait for its write
// forever, while its heartbeats keep the other nodes from electing a leader.
func (s *Store) Suspend(suspended bool) { s.suspended.Store(suspended) }

// Term returns the current raft term as this node knows it. Each term has at most one leader.
func (s *Store) Term() uint64 { return s.run.Load().raft.CurrentTerm() }

// Leader returns the leader's node ID, or "" if this node knows no leader.
func (s *Store) Leader() string {
	_, id := s.run.Load().raft.LeaderWithID()
	if string(id) == s.NodeID() && s.suspended.Load() {
		return ""
	}
	return string(id)
}

// HasLeader reports whether this node knows a leader.
func (s *Store) HasLeader() bool { return s.Leader() != "" }

// View returns this node's current metadata. It includes every write through this store that has succeeded.
func (s *Store) View() View { return View{s: s.fsm.view(), seal: s.dir.seal.Load()} }

// Watch returns a channel that is closed at the next change of a table. To miss no change, call Watch before View.
func (s *Store) Watch(t Table) <-chan struct{} { return s.fsm.watcher(t) }

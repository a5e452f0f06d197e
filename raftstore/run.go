package raftstore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// run is raft from one start to its stop. A store has one after the other: raft
// cannot forget its log or change its timing while it runs.
type run struct {
	raft  *raft.Raft
	reach *hearing
	logs  *raftboltdb.BoltStore
	disk  *diskGuard
	brisk bool          // with the timing of a node that is alone
	over  chan struct{} // closed when raft has stopped: it answers no command any more
	once  sync.Once
	// settled is the term of this node's leadership in which it has applied what the
	// leaders before it had acknowledged.
	settled atomic.Uint64
	marked  uint64 // what the mark on disk says; of keepMark and Close

	readOnly    sync.Once // see serveReadOnly
	readOnlyErr error

	asking  sync.RWMutex // held for reading while raft is asked something: it answers nobody who asks while it stops
	stopped bool         // guarded by asking
}

// ask hands raft something by put, and gives where the answer comes. Raft is not stopped before it has answered.
func (r *run) ask(put func() raft.Future) <-chan error {
	answer := make(chan error, 1)
	r.asking.RLock()
	if r.stopped {
		r.asking.RUnlock()
		answer <- raft.ErrRaftShutdown
		return answer
	}
	future := put()
	go func() {
		defer r.asking.RUnlock()
		answer <- future.Error()
	}()
	return answer
}

// closeWait is how long raft may take to stop: it does not while the disk
// refuses to keep a vote.
const closeWait = 10 * time.Second

func (r *run) shutdown() error {
	defer r.once.Do(func() { close(r.over) })
	r.reach.Close() // what waits for other nodes would keep raft from stopping
	stopped := make(chan error, 1)
	go func() {
		r.asking.Lock()
		r.stopped = true
		r.asking.Unlock()
		stopped <- r.raft.Shutdown().Error()
	}()
	select {
	case err := <-stopped:
		return err
	case <-time.After(closeWait):
		return errors.New("raft does not stop")
	}
}

func (s *Store) raftDir() string { return filepath.Join(s.dir.path, "raft") }

// turn starts raft on what is on disk. With form an empty directory becomes a
// cluster of one. Called at the start and with turning held.
func (s *Store) turn(form bool) error {
	if err := os.RemoveAll(s.raftDir() + ".old"); err != nil {
		return err
	}
	path := s.raftDir()
	if err := os.MkdirAll(path, 0o700); err != nil {
		return err
	}
	hlog := raftLogger(s.log, s.net == nil)
	snapshots, err := openSnapshots(path, hlog)
	if err != nil {
		return err
	}
	r := &run{over: make(chan struct{})}
	if r.logs, err = openLogs(path); err != nil {
		return err
	}
	if err := s.launch(r, path, snapshots, hlog, form); err != nil {
		return errors.Join(err, r.logs.Close())
	}
	s.run.Store(r)
	return nil
}

func (s *Store) launch(r *run, path string, snapshots raft.SnapshotStore, hlog hclog.Logger, form bool) error {
	if form {
		if err := s.formAlone(r, path, snapshots, hlog); err != nil {
			return err
		}
	}
	var err error
	if r.disk, err = newDiskGuard(filepath.Join(path, "raft.db")); err != nil {
		return err
	}
	list, err := snapshots.List()
	if err != nil {
		return fmt.Errorf("read the snapshots: %w", err)
	}
	servers, err := storedServers(r.logs, list)
	if err != nil {
		return err
	}
	r.brisk = len(servers) == 1 && servers[0].ID == raft.ServerID(s.NodeID())
	if !r.brisk {
		if err := s.foresee(r.logs, snapshots, list); err != nil {
			return err
		}
	}
	transport := Transport(newLone(raft.ServerAddress(s.NodeID())))
	if s.net != nil {
		if transport, err = s.net.Transport(hlog); err != nil {
			return err
		}
	}
	r.reach = &hearing{Transport: transport, heard: map[raft.ServerID]answered{}}
	stable := &steadyStore{StableStore: r.logs, log: loglimit.Logger(s.log, 1, errorLogInterval), guard: r.disk}
	logs := guardedLog{r.logs, r.disk}
	if s.o.wrapLog != nil {
		logs.LogStore = s.o.wrapLog(r.logs)
	}
	if r.raft, err = raft.NewRaft(s.raftConfig(hlog, r.brisk), s.fsm, logs, stable, snapshots, r.reach); err != nil {
		return errors.Join(err, transport.Close())
	}
	return nil
}

// commitEvery is how soon followers hear, when nothing else is sent, that an
// entry is committed: writes and reads on followers wait for it. Raft's 50 ms
// would be felt in every one of them.
const commitEvery = 10 * time.Millisecond

func (s *Store) raftConfig(hlog hclog.Logger, brisk bool) *raft.Config {
	cfg := raft.DefaultConfig()
	cfg.LocalID = raft.ServerID(s.NodeID())
	cfg.Logger = hlog
	cfg.BatchApplyCh = true
	cfg.MaxAppendEntries = 512
	cfg.ShutdownOnRemove = false // who leaves is told by its own node, which has work to do
	cfg.CommitTimeout = commitEvery
	cfg.HeartbeatTimeout, cfg.ElectionTimeout, cfg.LeaderLeaseTimeout = s.o.Heartbeat, s.o.Heartbeat, s.o.Heartbeat/2
	if brisk {
		// Nobody else can lead, so there is nothing to wait for at the start.
		cfg.HeartbeatTimeout = 100 * time.Millisecond
		cfg.ElectionTimeout = cfg.HeartbeatTimeout
		cfg.LeaderLeaseTimeout = cfg.HeartbeatTimeout
	}
	if s.o.tune != nil {
		s.o.tune(cfg)
	}
	return cfg
}

// openSnapshots opens the snapshots while raft is not running. One that a crash has interrupted is a directory that raft leaves there for
// ever; it is deleted.
func openSnapshots(path string, hlog hclog.Logger) (raft.SnapshotStore, error) {
	dir := filepath.Join(path, "snapshots")
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), ".tmp") {
			if err := os.RemoveAll(filepath.Join(dir, e.Name())); err != nil {
				return nil, err
			}
		}
	}
	files, err := raft.NewFileSnapshotStoreWithLogger(path, 2, hlog)
	return indexed{files}, err
}

func openLogs(path string) (*raftboltdb.BoltStore, error) {
	logs, err := raftboltdb.New(raftboltdb.Options{
		Path: filepath.Join(path, "raft.db"),
		BoltOptions: &bbolt.Options{
			Timeout: time.Second,
			// The list of free pages is made at start by reading the file,
			// which is small, and not written with every entry.
			NoFreelistSync: true,
			FreelistType:   bbolt.FreelistMapType,
		},
		MsgpackUseNewTimeFormat: true,
	})
	if err != nil {
		return nil, fmt.Errorf("open the log: %w", err)
	}
	return logs, nil
}

// server is a node in raft's configuration. Its address there is its identity:
// where it can be reached is in the address book.
func server(id string, suffrage raft.ServerSuffrage) raft.Server {
	return raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(id), Suffrage: suffrage}
}

// isEmpty reports whether there is no cluster on disk.
func isEmpty(logs raft.LogStore, snapshots raft.SnapshotStore) (bool, error) {
	last, err := logs.LastIndex()
	if err != nil {
		return false, fmt.Errorf("read the log: %w", err)
	}
	list, err := snapshots.List()
	if err != nil {
		return false, fmt.Errorf("read the snapshots: %w", err)
	}
	return last == 0 && len(list) == 0, nil
}

// formAlone makes a cluster of this node alone when there is none on disk.
func (s *Store) formAlone(r *run, path string, snapshots raft.SnapshotStore, hlog hclog.Logger) error {
	if empty, err := isEmpty(r.logs, snapshots); err != nil || !empty {
		return err
	}
	if some, err := raft.HasExistingState(r.logs, r.logs, snapshots); err != nil {
		return fmt.Errorf("read the log: %w", err)
	} else if some {
		// The node was killed while it formed the cluster: a vote but no entry.
		// Nothing was acknowledged; start anew.
		if err := errors.Join(r.logs.Close(), os.Remove(filepath.Join(path, "raft.db"))); err != nil {
			return err
		}
		if r.logs, err = openLogs(path); err != nil {
			return err
		}
	}
	self := raft.Configuration{Servers: []raft.Server{server(s.NodeID(), raft.Voter)}}
	if err := raft.BootstrapCluster(s.raftConfig(hlog, true), r.logs, r.logs, snapshots, newLone(raft.ServerAddress(s.NodeID())), self); err != nil {
		return fmt.Errorf("form a cluster of one: %w", err)
	}
	s.log.Info("metadata: formed a cluster of one", "id", s.NodeID())
	return nil
}

// storedServers is the newest configuration on disk, in the log or the newest of
// these snapshots, committed or not.
func storedServers(logs raft.LogStore, snapshots []*raft.SnapshotMeta) ([]raft.Server, error) {
	var servers []raft.Server
	after := uint64(0)
	if len(snapshots) > 0 {
		servers, after = snapshots[0].Configuration.Servers, snapshots[0].Index
	}
	err := eachLog(logs, after+1, func(l *raft.Log) bool {
		if l.Type == raft.LogConfiguration {
			servers = raft.DecodeConfiguration(l.Data).Servers
		}
		return true
	})
	return servers, err
}

// eachLog calls f for the entries on disk from an index on, until it returns
// false.
func eachLog(logs raft.LogStore, from uint64, f func(*raft.Log) bool) error {
	first, err := logs.FirstIndex()
	if err != nil {
		return fmt.Errorf("read the log: %w", err)
	}
	last, err := logs.LastIndex()
	if err != nil {
		return fmt.Errorf("read the log: %w", err)
	}
	for i := max(first, from, 1); i <= last; i++ {
		var l raft.Log
		if err := logs.GetLog(i, &l); err != nil {
			return fmt.Errorf("read entry %d of the log: %w", i, err)
		}
		if !f(&l) {
			return nil
		}
	}
	return nil
}

// restart stops raft and starts it again: on what is on disk, on an empty
// directory (forget), or as what change makes of the disk. Calls that are under
// way find another leader or are tried again.
func (s *Store) restart(forget, form bool, change func() error) error {
	s.turning.Lock()
	defer s.turning.Unlock()
	select {
	case <-s.stopped:
		return ErrClosed
	default:
	}
	r := s.run.Load()
	if err := errors.Join(r.shutdown(), r.logs.Close()); err != nil {
		return fmt.Errorf("stop raft: %w", err)
	}
	if forget {
		// Renamed first: half a directory would be read as a whole one.
		if err := os.Rename(s.raftDir(), s.raftDir()+".old"); err != nil {
			return err
		}
	}
	if change != nil {
		if err := change(); err != nil {
			return errors.Join(err, s.turn(form))
		}
	}
	s.fsm.again(forget)
	return s.turn(form)
}

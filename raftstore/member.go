package raftstore

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"
	"uuid"

	"github.com/hashicorp/raft"

	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
	"github.com/lacewing-mqtt/lacewing/raftstore/internal/tree"
)

// Member is a node of the cluster. Raft's configuration decides who is a member and who votes. The member table adds
// each node's name, address and version.
type Member struct {
	ID      string `json:"id"`             // see [Store.NodeID]
	Name    string `json:"name"`           // unique in the cluster
	Address string `json:"address"`        // of its cluster port, host:port
	Version string `json:"version"`        // release
	Level   int    `json:"level"`          // feature level
	Joined  int64  `json:"joined"`         // Unix seconds
	Rack    string `json:"rack,omitempty"` // its failure domain
	// Tiebreaker means that the node serves no clients.
	Tiebreaker bool `json:"tiebreaker,omitempty"`
	// LongDeadLetters has no effect. Release 0.11.0 writes it, so stored rows must still decode.
	LongDeadLetters bool `json:"long_dead_letters,omitempty"`

	Voter  bool `json:"-"`
	Leader bool `json:"-"`
}

// HasRow reports whether the member table has the row of m. A joining node is in raft's configuration before that.
func (m Member) HasRow() bool { return m.Name != "" }

// MaxVoters is the maximum number of voting nodes. Any others replicate without voting.
const MaxVoters = 5

// maxMembers is the maximum size of a cluster.
const maxMembers = 64

func (s *Store) servers() []raft.Server { return s.run.Load().servers() }

// servers returns raft's configuration as this node knows it.
func (r *instance) servers() []raft.Server {
	f := r.raft.GetConfiguration()
	if f.Error() != nil {
		return nil // raft has stopped
	}
	return f.Configuration().Servers
}

func (s *Store) isServer(id string) bool {
	return slices.ContainsFunc(s.servers(), func(v raft.Server) bool { return v.ID == raft.ServerID(id) })
}

// Members returns the nodes of the cluster, ordered by name. A member whose row has not been replicated yet has only an
// ID.
func (s *Store) Members() []Member {
	rows, leader := s.fsm.view().members, s.Leader()
	var out []Member
	for _, v := range s.servers() {
		m, ok := tree.Get(rows, string(v.ID))
		if !ok {
			m = Member{ID: string(v.ID)}
		}
		m.Voter, m.Leader = v.Suffrage == raft.Voter, m.ID == leader
		out = append(out, m)
	}
	slices.SortFunc(out, func(a, b Member) int { return strings.Compare(a.Name+"\x00"+a.ID, b.Name+"\x00"+b.ID) })
	return out
}

// HasAllRows reports whether each member has its row.
func (s *Store) HasAllRows() bool {
	return !slices.ContainsFunc(s.Members(), func(m Member) bool { return !m.HasRow() })
}

// IsMember reports whether this node belongs to a cluster, which may be a cluster of one.
func (s *Store) IsMember() bool { return s.isServer(s.NodeID()) }

// IsFounder reports whether the log shows that this node has been a member ever since its cluster was formed.
func (s *Store) IsFounder() (is bool) {
	err := eachLog(s.run.Load().logs, 1, func(l *raft.Log) bool {
		if l.Type == raft.LogConfiguration && (is || l.Index == 1) {
			is = slices.ContainsFunc(raft.DecodeConfiguration(l.Data).Servers, func(v raft.Server) bool { return v.ID == raft.ServerID(s.NodeID()) })
		}
		return is
	})
	return is && err == nil
}

// IsAlone reports whether this node has been the only member since raft started. It then needs no timers. Watchers of
// [Leadership] are notified when the result changes.
func (s *Store) IsAlone() bool { return s.run.Load().single }

// MemberRecord returns a node's row of the member table, whether or not the node is in raft's configuration.
func (s *Store) MemberRecord(id string) (Member, bool) { return tree.Get(s.fsm.view().members, id) }

// AddressOf returns the address of a node, or "". After a crash, raft may know a member whose row is beyond the commit hint. Its address
// then comes from the log, because the row would appear only after this node has reached the others.
func (s *Store) AddressOf(id string) string {
	if m, ok := s.MemberRecord(id); ok {
		return m.Address
	}
	if r := s.run.Load(); r != nil { // raft may dial while it starts
		return r.addresses[id]
	}
	return ""
}

// MemberRecords returns all rows of the member table, ordered by ID.
func (s *Store) MemberRecords() []Member { return all(s.fsm.view().members) }

// IsEmpty reports whether this node has no raft state on disk.
func (s *Store) IsEmpty() bool {
	r := s.run.Load()
	return r.raft.LastIndex() == 0
}

// HasOwn reports whether the metadata has more than one user, an API key, or anything that [Store.HasSettings] counts.
func (s *Store) HasOwn() bool {
	v := s.fsm.view()
	return tree.Len(v.users) > 1 || tree.Len(v.apps) > 0 || s.HasSettings()
}

// HasSettings reports whether an operator has added bans, configuration values, plugin configurations, credentials, access
// rules, access lists, rules, sinks, schemas, streams or tenants.
func (s *Store) HasSettings() bool {
	v := s.fsm.view()
	rows := countOperatorRows(Credentials, v.creds) + countOperatorRows(Config, v.config) + countOperatorRows(PluginConfigs, v.plugins)
	return rows+tree.Len(v.bans)+len(v.access.versions)+tree.Len(v.lists.byName)+
		tree.Len(v.rules.rules)+tree.Len(v.rules.sinks)+tree.Len(v.rules.schemas)+tree.Len(v.streams.byName)+tree.Len(v.tenants.byName) > 0
}

// Form bootstraps a cluster from nodes that have none, including this one. The caller must make sure that no other node
// bootstraps a different one. The first MaxVoters members vote.
func (s *Store) Form(members []Member) error {
	var c raft.Configuration
	for i, m := range members {
		as := raft.Voter
		if i >= MaxVoters {
			as = raft.Nonvoter
		}
		c.Servers = append(c.Servers, server(m.ID, as))
	}
	if err := s.run.Load().raft.BootstrapCluster(c).Error(); err != nil {
		return fmt.Errorf("form a cluster of %d nodes: %w", len(members), err)
	}
	return nil
}

// PutMember stores a member's row, usually this node's own. Errors: [ErrExists] (another node has the name),
// [ErrNotFound], [ErrInvalid].
func (s *Store) PutMember(ctx context.Context, m Member, isNew bool) error {
	if err := checkMember(m); err != nil {
		return err
	}
	m.Joined = time.Now().Unix()
	return s.do(ctx, cmdPutMember, putMember{Member: m, Join: isNew, Max: maxMembers})
}

func checkMember(m Member) error {
	return firstOf(checkName("node ID", m.ID, maxName), checkName("node name", m.Name, maxName), checkName("address", m.Address, maxName), checkText("version", m.Version, maxName),
		checkText("rack", m.Rack, maxName))
}

// restartWait is how long a single node may take to become the leader after raft restarts.
const restartWait = 30 * time.Second

// changeWait is the timeout of one change to raft's configuration.
const changeWait = 5 * time.Second

// AddMember adds a node as a non-voter; [Store.Promote] makes it a voter. If replaces is not empty, the new node takes
// over the name, configuration and plugin rows of that node. This node must be the leader. Errors: [ErrNotLeader],
// [ErrNoLeader], [ErrExists] (another node has the name), [ErrLimit].
func (s *Store) AddMember(ctx context.Context, m Member, replaces string) error {
	if err := checkMember(m); err != nil {
		return err
	}
	if !s.Leads() {
		return ErrNotLeader
	}
	s.admitting.Store(true)
	defer s.admitting.Store(false)
	if s.IsAlone() {
		// A single node has neither the timeouts nor the transport of a cluster.
		s.log.Info("restarting raft with cluster timeouts because a node is joining")
		if err := s.restart(false, false, nil); err != nil {
			return err
		}
		// This node is still the only voter, so it becomes the leader again.
		if err := s.AwaitLeader(ctx, restartWait); err != nil {
			return err
		}
	}
	if replaces != "" && s.isServer(replaces) {
		if err := s.change(func(r *raft.Raft) raft.Future { return r.RemoveServer(raft.ServerID(replaces), 0, changeWait) }); err != nil {
			return err
		}
	}
	for _, o := range s.MemberRecords() {
		if o.Name == m.Name && o.ID != m.ID && o.ID != replaces {
			return ErrExists
		}
	}
	added := false
	if !s.isServer(m.ID) {
		if len(s.servers()) >= maxMembers {
			return ErrLimit
		}
		err := s.change(func(r *raft.Raft) raft.Future {
			return r.AddNonvoter(raft.ServerID(m.ID), raft.ServerAddress(m.ID), 0, changeWait)
		})
		if err != nil {
			return err
		}
		added = true
	}
	// If this write fails, the new node writes its row itself. Only a name conflict undoes the addition.
	m.Joined = time.Now().Unix()
	err := s.do(ctx, cmdPutMember, putMember{Member: m, Join: true, Replaces: replaces, Max: maxMembers})
	if errors.Is(err, ErrExists) && added {
		err = errors.Join(err, s.change(func(r *raft.Raft) raft.Future { return r.RemoveServer(raft.ServerID(m.ID), 0, changeWait) }))
	}
	return err
}

// Promote makes a member a voter. This node must be the leader.
func (s *Store) Promote(id string) error {
	return s.change(func(r *raft.Raft) raft.Future {
		return r.AddVoter(raft.ServerID(id), raft.ServerAddress(id), 0, changeWait)
	})
}

// RemoveMember removes another node from the cluster, with its configuration and plugin rows. This node must be the
// leader. Errors: [ErrNotLeader], [ErrNoLeader], [ErrNotFound].
func (s *Store) RemoveMember(ctx context.Context, id string) error {
	_, known := s.MemberRecord(id)
	if !known && !s.isServer(id) {
		return ErrNotFound
	}
	if err := s.change(func(r *raft.Raft) raft.Future { return r.RemoveServer(raft.ServerID(id), 0, changeWait) }); err != nil {
		return err
	}
	return s.DropRow(ctx, id)
}

func (s *Store) change(f func(*raft.Raft) raft.Future) error {
	r := s.run.Load()
	if err := <-r.submit(func() raft.Future { return f(r.raft) }); err != nil {
		return translate(err)
	}
	return nil
}

// HandOver transfers the leadership to another voter, if this node is the leader.
func (s *Store) HandOver() error {
	if !s.Leads() {
		return nil
	}
	return s.change(func(r *raft.Raft) raft.Future { return r.LeadershipTransfer() })
}

// HandOverTo transfers the leadership to the given voter. This node must be the leader.
func (s *Store) HandOverTo(id string) error {
	return s.change(func(r *raft.Raft) raft.Future {
		return r.LeadershipTransferToServer(raft.ServerID(id), raft.ServerAddress(id))
	})
}

// Forget deletes all metadata and the cluster membership. If alone is set, the node then forms a cluster of one.
// Otherwise it waits to be added to a cluster.
func (s *Store) Forget(alone bool) error {
	if err := s.restart(true, alone, nil); err != nil {
		return fmt.Errorf("delete the metadata: %w", err)
	}
	if alone {
		return s.AwaitLeader(context.Background(), restartWait)
	}
	return nil
}

// Reset deletes all metadata and the cluster membership, and gives the node a new ID from its next start on. Machines that
// were made from one disk image would otherwise share an ID. The caller must close the store.
func (s *Store) Reset() error {
	if err := s.Forget(false); err != nil {
		return err
	}
	s.stop()
	s.background.Wait() // the check of the files would put the ID back
	return atomicfile.WriteFile(filepath.Join(s.dir.path, "node_id"), []byte(uuid.NewV4().String()), 0o600)
}

// Recover turns this node into a cluster of one with all of its log, including uncommitted entries. The other nodes
// must not return with their data, because they would form a second cluster with the same history.
func (s *Store) Recover() error {
	err := s.restart(false, false, s.recoverAlone)
	if err != nil {
		return fmt.Errorf("recover the cluster: %w", err)
	}
	return s.AwaitLeader(context.Background(), restartWait)
}

func (s *Store) recoverAlone() error {
	hlog := raftLogger(s.log, true)
	snapshots, err := openSnapshots(s.raftDir(), hlog)
	if err != nil {
		return err
	}
	logs, err := openLogs(s.raftDir())
	if err != nil {
		return err
	}
	alone := raft.Configuration{Servers: []raft.Server{server(s.NodeID(), raft.Voter)}}
	err = raft.RecoverCluster(s.raftConfig(hlog, true), newFSM(), logs, logs, snapshots, newSingleTransport(raft.ServerAddress(s.NodeID())), alone)
	return errors.Join(err, logs.Close())
}

// AppliedIndex returns the index of the last log entry that this node has applied.
func (s *Store) AppliedIndex() uint64 { return s.run.Load().raft.AppliedIndex() }

// DropRow deletes the rows of a node that is no longer a member.
func (s *Store) DropRow(ctx context.Context, id string) error {
	if err := s.do(ctx, cmdDropMember, dropMember{id}); !errors.Is(err, ErrNotFound) {
		return err
	}
	return nil
}

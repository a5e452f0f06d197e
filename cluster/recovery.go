package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// This file recovers a cluster that has lost its quorum, and keeps the nodes that were left behind from forming a second one. See
// "After a recovery" in DESIGN.md.

// Files in the data directory.
const (
	recoveredFile  = "recovered"  // the members that this node's recovery has left behind, as JSON
	supersededFile = "superseded" // with removedFile: the node was retired because another member has recovered
)

const undoAdvice = "if that recovery was a mistake, stop its cluster and run lacewing ctl cluster recover --undo"

var errSuperseded = errors.New("the node was removed from its cluster by the recovery of another member")

type recoveryState struct {
	checked    chan struct{} // closed when checkSuperseded has decided
	changed    chan struct{} // wakes splitLoop
	superseded atomic.Bool

	leftBehind []raftstore.Member // guarded by Cluster.mu, and replaced as a whole under Cluster.membershipMu
	splitFrom  string             // guarded by Cluster.mu: the name of a node of the other cluster
	splitAt    time.Time          // guarded by Cluster.mu: when that node was last seen
}

// Recover turns this node into a single-node cluster with its current metadata, after the quorum was lost for good. It
// is refused while any member has a leader, or enough voters are running to elect one.
func (c *Cluster) Recover(ctx context.Context) error {
	c.membershipMu.Lock()
	defer c.membershipMu.Unlock()
	s := c.store.Load()
	switch {
	case s.HasLeader():
		return fmt.Errorf("%w: the cluster has a leader, so it does not need recovery", ErrRefused)
	case s.IsEmpty():
		return fmt.Errorf("%w: this node has no metadata to recover", ErrRefused)
	}
	states, refusals := c.askMembers(ctx, (downAfter-1)*c.o.Heartbeat, hasLeader)
	if i := slices.IndexFunc(states, hasLeader); i >= 0 {
		return fmt.Errorf("%w: the cluster of node %s is working, so a recovery would split it; run lacewing ctl status for this node's state", ErrRefused, states[i].Name)
	}
	if c.IsSuperseded() {
		return fmt.Errorf("%w: %w", ErrRefused, c.adviseRetired(errSuperseded))
	}
	if c.isQuorum(states, nil) {
		return fmt.Errorf("%w: a quorum of the nodes is running, so they will elect a leader; if they do not, check their alerts, or stop them first", ErrRefused)
	}
	if c.isQuorum(states, refusals) {
		id := slices.Min(slices.Collect(maps.Keys(refusals)))
		return fmt.Errorf("%w: the member %s is running, so a recovery could split the cluster; only the handshake with it fails (%s). %s "+
			"If the node at %s belongs to another cluster, stop it or block that address with a firewall, and repeat the recovery",
			ErrRefused, c.nameOf(id), describePeerError(c.nameOf(id), describeError(refusals[id])), c.adviseRefusal(refusals[id]), s.AddressOf(id))
	}
	if c.o.Tiebreaker {
		return fmt.Errorf("%w: a tiebreaker cannot serve the sessions that it would take over; if a server has survived, run this command there; "+
			"otherwise stop this node, start its data directory without cluster.role on a machine as large as a server, and run the command again", ErrRefused)
	}
	// The list is first, because a crash must not leave a recovered node without it. It has no effect on nodes that are still members.
	if err := errors.Join(ctx.Err(), c.setLeftBehind(slices.Concat(c.listLeftBehind(), c.otherMembers()))); err != nil {
		return err
	}
	if err := s.Recover(); err != nil {
		return err
	}
	c.log.Warn("cluster recovered: this node is now its only member")
	for _, row := range s.View().Homes() {
		if row.Replicated() && !slices.Contains(row.Voters(), c.self) {
			c.noteLost(c.nameOf(row.Owner))
		}
	}
	for _, m := range s.MemberRecords() {
		if m.ID != c.self {
			if err := s.DropRow(ctx, m.ID); err != nil {
				return err
			}
		}
	}
	return nil
}

func hasLeader(s api.PeerState) bool { return s.Leader != nil }

// askMembers returns the states of the other members that respond in time, and by ID the errors of those that refuse this node. It stops
// waiting at the first state that is decisive.
func (c *Cluster) askMembers(ctx context.Context, timeout time.Duration, isDecisive func(api.PeerState) bool) (states []api.PeerState, refusals map[string]error) {
	refusals = map[string]error{}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var calls sync.WaitGroup
	var mu sync.Mutex
	for _, m := range c.otherMembers() {
		calls.Go(func() {
			state, err := c.fetchState(ctx, m.ID)
			c.noteAnswer(m.ID, err)
			mu.Lock()
			defer mu.Unlock()
			if c.adviseRefusal(err) != "" {
				refusals[m.ID] = err
			}
			if err != nil {
				return
			}
			states = append(states, state)
			if isDecisive(state) {
				cancel()
			}
		})
	}
	calls.Wait()
	return states, refusals
}

// isQuorum reports whether this node and the members that have responded or refused are a quorum of the voters, with at least one other voter.
func (c *Cluster) isQuorum(states []api.PeerState, refusals map[string]error) bool {
	var voters, own, others int
	for _, m := range c.store.Load().Members() {
		if !m.Voter {
			continue
		}
		voters++
		isWithUs := func(s api.PeerState) bool { return s.Id == m.ID && s.You && s.State != string(gate.Retired) }
		if m.ID == c.self {
			own = 1
		} else if slices.ContainsFunc(states, isWithUs) || refusals[m.ID] != nil {
			others++
		}
	}
	return others > 0 && own+others >= quorumOf(voters)
}

// readRecovery initializes c.recovery from the data directory.
func (c *Cluster) readRecovery() {
	c.recovery.checked = make(chan struct{})
	c.recovery.changed = make(chan struct{}, 1)
	text, err := os.ReadFile(filepath.Join(c.o.Dir, recoveredFile))
	if err == nil {
		err = json.Unmarshal(text, &c.recovery.leftBehind)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		c.log.Error("cannot read which members the last recovery has left behind", "file", recoveredFile, "err", err)
	}
}

// listLeftBehind returns the nodes that a recovery has left behind, and that have not become members again.
func (c *Cluster) listLeftBehind() []raftstore.Member {
	c.mu.Lock()
	all := slices.Clone(c.recovery.leftBehind)
	c.mu.Unlock()
	return slices.DeleteFunc(all, func(m raftstore.Member) bool { return c.isMember(m.ID) })
}

func (c *Cluster) hasLeftBehind(id string) bool {
	return slices.ContainsFunc(c.listLeftBehind(), func(m raftstore.Member) bool { return m.ID == id })
}

// setLeftBehind replaces that list. The caller holds membershipMu.
func (c *Cluster) setLeftBehind(members []raftstore.Member) (err error) {
	if len(members) == 0 {
		err = c.removeMarker(recoveredFile)
	} else {
		text, _ := json.Marshal(members) // it has no field that can fail
		err = c.writeMarker(recoveredFile, string(text))
	}
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.recovery.leftBehind = members
	wake(c.recovery.changed)
	return nil
}

// forgetRejoined deletes the members from that list, so that their later removal is an ordinary one. The caller holds membershipMu.
func (c *Cluster) forgetRejoined() error {
	if remaining := c.listLeftBehind(); len(remaining) < len(c.recovery.leftBehind) {
		return c.setLeftBehind(remaining)
	}
	return nil
}

// forgetRecovery is called when the node has deleted the metadata of its cluster. The caller holds membershipMu.
func (c *Cluster) forgetRecovery() error { return errors.Join(c.setLeftBehind(nil), c.endSuperseded()) }

func (c *Cluster) endSuperseded() error {
	c.recovery.superseded.Store(false)
	return c.removeMarker(supersededFile)
}

// IsSuperseded reports whether the node is retired because another member has recovered the cluster.
func (c *Cluster) IsSuperseded() bool { return c.recovery.superseded.Load() }

// supersedes reports whether a member has recovered the cluster without this node. At another address than the recorded one, it may be
// a copy that was made for a test.
func (c *Cluster) supersedes(s api.PeerState) bool {
	return s.Recovered && s.Address == c.store.Load().AddressOf(s.Id)
}

// checkSuperseded retires a starting node if a member has recovered the cluster, and the former cluster is not running. It takes no longer
// than Raft waits before an election.
func (c *Cluster) checkSuperseded() {
	defer close(c.recovery.checked)
	isRunning := func(s api.PeerState) bool { return s.You && hasLeader(s) }
	states, _ := c.askMembers(c.ctx, c.o.Heartbeat, isRunning)
	i := slices.IndexFunc(states, c.supersedes)
	if i < 0 || slices.ContainsFunc(states, isRunning) {
		return
	}
	c.recovery.superseded.Store(true)
	c.retireAtOnce(states[i].Address)
	c.log.Error("retiring the node: another member has recovered the cluster", "peer_node", states[i].Name)
	if err := errors.Join(c.writeMarker(supersededFile, states[i].Name), c.writeMarker(removedFile, states[i].Address)); err != nil {
		c.log.Error("cannot record that the node is retired", "err", err)
	}
}

// admitRaft returns an error if this node must not exchange Raft messages with another. Superseded nodes must not elect a leader, and the
// leader of a former cluster must not overwrite the log of a recovered node.
func (c *Cluster) admitRaft(ctx context.Context, id string) error {
	select {
	case <-c.recovery.checked:
	case <-ctx.Done():
		return ctx.Err()
	}
	if c.IsSuperseded() {
		return c.adviseRetired(errSuperseded)
	}
	if !c.hasLeftBehind(id) {
		return nil
	}
	members := c.otherMembers()
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(members) > 0 && c.isReachedByPeer(id) { // it has joined again while this node was down
		return nil
	}
	return errors.New("the node belongs to the cluster from before the recovery")
}

// UndoRecovery returns a superseded node to its former cluster.
func (c *Cluster) UndoRecovery(ctx context.Context) error {
	c.membershipMu.Lock()
	defer c.membershipMu.Unlock()
	if !c.IsSuperseded() {
		return fmt.Errorf("%w: this node was not retired by a recovery", ErrRefused)
	}
	states, _ := c.askMembers(ctx, (downAfter-1)*c.o.Heartbeat, c.supersedes)
	if i := slices.IndexFunc(states, c.supersedes); i >= 0 {
		return fmt.Errorf("%w: the recovered node %s is running; stop all nodes of its cluster first", ErrRefused, states[i].Name)
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	return c.endRetirement()
}

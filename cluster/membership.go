package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

const (
	reconcileInterval = 250 * time.Millisecond
	waitLogInterval   = 15 * time.Second // between log lines with the same reason
	orphanTimeout     = 30 * time.Second // until a member record without a Raft member is deleted
	maxLag            = 1000             // log entries that a node may be behind and still become a voter
)

// reconcileLoop calls reconcile periodically, logs what the node is waiting for, and maintains the no-leader alarm.
func (c *Cluster) reconcileLoop(ctx context.Context) {
	s := c.store.Load()
	lastNote, noteLog := "", new(loglimit.Limiter)
	leaderless := time.Now()
	var failures failureLog
	for {
		leadership, members := s.Watch(raftstore.Leadership), s.Watch(raftstore.Members)
		note, settled, isStillAlone := "", false, false
		if c.membershipMu.TryLock() { // otherwise a join, leave or admission is in progress
			var err error
			note, err = c.reconcile(ctx)
			isStillAlone = c.watchForRival(ctx)
			c.membershipMu.Unlock()
			if err != nil && ctx.Err() == nil {
				note = strings.TrimPrefix(note+": "+err.Error(), ": ")
			}
			settled = note == "" && c.isSettled()
		}
		c.mu.Lock()
		c.note = note
		c.mu.Unlock()
		if note != "" && note != lastNote { // only repeats are rate-limited
			lastNote, noteLog = note, new(loglimit.Limiter)
		}
		if failures.isNew(note, time.Now()) {
			message := "cannot form or join a cluster"
			if c.store.Load().IsMember() {
				message = "cluster is unavailable"
			}
			c.log.Error(message, "reason", note)
		} else if note != "" {
			if _, ok := noteLog.Allow(waitLogInterval); ok {
				c.log.Info("waiting for the cluster", "reason", note)
			}
		}
		if c.store.Load().HasLeader() {
			c.hadLeader.Store(true)
			c.gateRefused()
			leaderless = time.Time{}
			c.clearAlarm(alarm.ClusterNoLeader.ID())
		} else if leaderless.IsZero() || c.left.Load() { // a node that is leaving has no leader until it is done
			leaderless = time.Now()
		} else if time.Since(leaderless) > downAfter*c.o.Heartbeat {
			c.raiseAlarm(alarm.ClusterNoLeader.New(c.describeNoLeader()))
		}
		next := c.nextRound(!settled, reconcileInterval)
		if isStillAlone {
			next = c.nextRound(true, c.o.Heartbeat)
		}
		select {
		case <-ctx.Done():
			return
		case <-next:
		case <-c.reviewed:
		case <-leadership:
		case <-members:
		}
	}
}

// isSettled reports whether the cluster has a leader, all of its voters, and a record for each member and no other node.
func (c *Cluster) isSettled() bool {
	s := c.store.Load()
	members, voters := s.Members(), 0
	for _, m := range members {
		if m.Name == "" {
			return false
		}
		if m.Voter {
			voters++
		}
	}
	return s.HasLeader() && voters >= min(len(members), raftstore.MaxVoters) && len(s.MemberRecords()) == len(members)
}

// reconcile takes the next step toward a working membership: joining or forming a cluster, updating this node's record
// and, on the leader, maintaining the other members. The note says what the node is waiting for. The caller holds
// membershipMu.
//
// Each call starts from the metadata and the marker files, so a step that has failed or was interrupted by a restart is taken again.
func (c *Cluster) reconcile(ctx context.Context) (note string, err error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	s := c.store.Load()
	if err := c.recordRemoval(); err != nil {
		return "", err
	}
	switch {
	case !s.IsMember() && c.unreviewed.Load():
		return "", nil // the node has been reset, and must not join under its old ID
	case !s.IsMember() && c.hasMarker(joiningFile): // a join that has begun takes precedence over discovery
		return c.resumeJoin(ctx)
	case !s.IsMember() && len(s.Members()) > 0 && !c.rejoining.Load():
		// The node has received its own removal, or has yet to receive its admission. A removed node has lost its home and its plugins,
		// so discovery must not add it again.
		return "the metadata does not list this node as a member", nil
	case !s.IsMember() && c.o.Discovery != Manual && !c.left.Load():
		return c.discover(ctx)
	case !s.IsMember():
		return "this node is not a member of a cluster", nil
	case !s.HasLeader() && c.rejoining.Load() && c.isRemoved() && c.o.Discovery != Manual:
		return "", s.Forget(false) // the node left, but stopped before it had deleted its metadata
	case !s.HasLeader():
		return c.diagnoseNoLeader(ctx), nil
	}
	// From here on, the node is a member and has a leader, so any join or rejoin is complete.
	if err := c.removeMarker(joiningFile); err != nil {
		return "", err
	}
	if c.rejoining.Load() {
		if err := c.removeMarker(leftFile); err != nil {
			return "", err
		}
		c.rejoining.Store(false)
	}
	if err := c.forgetRejoined(); err != nil {
		return "", err
	}
	if err := c.updateOwnRecord(ctx); err != nil {
		return "updating this node's member record", err
	}
	if !s.Leads() {
		c.leaderSince = time.Time{}
		return "", nil
	}
	if c.leaderSince.IsZero() {
		c.leaderSince = time.Now()
	}
	if err := c.reconcileMembers(ctx); err != nil {
		return "updating the cluster's membership", err
	}
	return "", nil
}

// diagnoseNoLeader returns a note that names the unreachable members. It also runs discovery, because the members'
// addresses may have changed, and their records cannot be updated without a leader.
func (c *Cluster) diagnoseNoLeader(ctx context.Context) string {
	if addresses, err := c.discoveryAddresses(ctx); err == nil && len(addresses) > 0 {
		c.probeAll(ctx, addresses)
	}
	failed, _ := c.listUnreachable()
	if len(failed) == 0 {
		return "the cluster has no leader"
	}
	return "the cluster has no leader; cannot reach " + formatUnreachable(failed)
}

// updateOwnRecord writes this node's member record if it is missing or outdated.
func (c *Cluster) updateOwnRecord(ctx context.Context) error {
	s := c.store.Load()
	row, exists := s.MemberRecord(c.self)
	want := c.ownRecord()
	want.Joined = row.Joined
	if exists && row == want {
		return nil
	}
	err := s.PutMember(ctx, want, true)
	if errors.Is(err, raftstore.ErrExists) && c.isNameVacated() {
		// Nodes that have exchanged their names would wait for each other, so this one releases its old name first.
		want.Name = c.self + "@" + hostOf(c.o.Node)
		if row != want {
			return s.PutMember(ctx, want, true)
		}
	}
	if errors.Is(err, raftstore.ErrExists) {
		return fmt.Errorf("another member already has the name %s", c.o.Node)
	}
	return err
}

// isNameVacated reports whether the member whose record has this node's name runs under another name.
func (c *Cluster) isNameVacated() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.peers {
		if p.name == c.o.Node && p.state.Name != "" && p.state.Name != c.o.Node {
			return true
		}
	}
	return false
}

// reconcileMembers runs on the leader and makes at most one change per call. It promotes members until there are
// raftstore.MaxVoters voters, removes non-voters that have been down for too long, and deletes orphaned member records.
func (c *Cluster) reconcileMembers(ctx context.Context) error {
	s := c.store.Load()
	members := s.Members()
	voters, is := 0, map[string]bool{}
	for _, m := range members {
		is[m.ID] = true
		if m.Voter {
			voters++
		}
	}
	for _, m := range members {
		if m.Voter || voters >= raftstore.MaxVoters || !c.mayPromote(m.ID, voters) {
			continue
		}
		c.log.Info("promoting node to voter", "peer_node", m.Name)
		return s.Promote(m.ID)
	}
	for _, m := range members {
		if down := c.downtime(m.ID); c.o.Autoclean > 0 && !m.Voter && down > c.o.Autoclean {
			c.log.Warn("removing node that has been down for longer than cluster.autoclean", "peer_node", m.Name, "id", m.ID, "down", down.Round(time.Second))
			return s.RemoveMember(ctx, m.ID)
		}
	}
	for _, m := range s.MemberRecords() {
		if is[m.ID] {
			delete(c.orphans, m.ID)
			continue
		}
		if c.orphans[m.ID].IsZero() {
			c.orphans[m.ID] = time.Now()
		}
		if time.Since(c.orphans[m.ID]) > orphanTimeout {
			delete(c.orphans, m.ID)
			return s.DropRow(ctx, m.ID)
		}
	}
	return nil
}

// downtime returns how long a member has been down, counted at most from when this node became the leader.
func (c *Cluster) downtime(id string) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.peers[id]
	if id == c.self || p == nil || !c.isDown(p, time.Now()) {
		return 0
	}
	return min(time.Since(p.lastSeen), time.Since(c.leaderSince))
}

// caughtUp reports whether a member is up and has applied nearly all of the Raft log.
func (c *Cluster) caughtUp(id string) bool {
	if !c.isAlive(id) {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.peers[id]
	return p != nil && p.state.Member && p.state.Applied+maxLag >= int64(c.store.Load().AppliedIndex())
}

// requestAdmission asks a member to add this node to its cluster. With check set, it only asks whether that would
// succeed.
func (c *Cluster) requestAdmission(ctx context.Context, member string, check bool) error {
	o := c.ownRecord()
	return c.call(member, nil, func(cl *api.APIClient) (*http.Response, error) {
		return cl.PeerAdmit(ctx, api.PeerAdmission{Id: o.ID, Name: o.Name, Address: o.Address, Version: o.Version, Level: o.Level, Check: &check})
	})
}

// AddMember adds a node to the cluster, forwarding the request to the leader if necessary. With check set, it only
// validates the request. Errors match [ErrRefused] or [ErrUnavailable].
func (c *Cluster) AddMember(ctx context.Context, m raftstore.Member, check bool) error {
	s := c.store.Load()
	if s == nil || c.unreviewed.Load() {
		return fmt.Errorf("%w: the node is starting", ErrUnavailable)
	}
	if c.o.Gate.Has(gate.Outside) || c.o.Gate.Has(gate.Expected) {
		return fmt.Errorf("%w: node %s is outside its cluster; run lacewing ctl status on that node", ErrRefused, c.o.Node)
	}
	if c.CheckIsolation() != nil { // with a second member, it would take precedence over the first seed
		return fmt.Errorf("%w: node %s has data of its own, and must join the cluster itself; run lacewing ctl alerts on that node", ErrRefused, c.o.Node)
	}
	if !s.Leads() {
		leader := s.Leader()
		if leader == "" || leader == c.self {
			return fmt.Errorf("%w: the cluster has no leader", ErrUnavailable)
		}
		return c.call(leader, nil, func(cl *api.APIClient) (*http.Response, error) {
			return cl.PeerAdmit(ctx, api.PeerAdmission{Id: m.ID, Name: m.Name, Address: m.Address, Version: m.Version, Level: m.Level, Check: &check})
		})
	}
	c.membershipMu.Lock()
	defer c.membershipMu.Unlock()
	// Verify the advertised address. A node that the others cannot reach would be down from the start.
	conn, peer, err := c.mux.dial(ctx, m.Address, API)
	if err != nil {
		return fmt.Errorf("%w: node %s cannot be reached at %s: %w", ErrRefused, m.Name, m.Address, err)
	}
	conn.Close() // only the handshake was needed
	if peer.ID != m.ID {
		return fmt.Errorf("%w: address %s belongs to node %s, not to %s", ErrRefused, m.Address, peer.Node, m.Name)
	}
	m.Tiebreaker = peer.Tiebreaker
	replaces := ""
	for _, o := range s.MemberRecords() {
		if o.Name != m.Name || o.ID == m.ID {
			continue
		}
		if o.ID == c.self || c.isRunning(ctx, o.ID) {
			return fmt.Errorf("%w: a node named %s is already running at %s", ErrRefused, m.Name, o.Address)
		}
		// A node with a new ID and the name of a member that is down has lost its data directory. It replaces that
		// member.
		replaces = o.ID
	}
	if err := checkOnlyTiebreaker(m, s.Members()); err != nil {
		return fmt.Errorf("%w: %w", ErrRefused, err)
	}
	if m.Level < s.JoinLevel() {
		return fmt.Errorf("%w: node %s runs an older release than all members of this cluster; upgrade it first", ErrRefused, m.Name)
	}
	if check {
		return nil
	}
	if err := s.AddMember(ctx, m, replaces); err != nil {
		return membershipErr(err)
	}
	c.log.Info("node joined the cluster", "peer_node", m.Name, "address", m.Address)
	return nil
}

// isRunning reports whether a member responds. It asks one that has neither answered a heartbeat nor been missed for long enough,
// as when this node has just started.
func (c *Cluster) isRunning(ctx context.Context, id string) bool {
	if alive := c.isAlive(id); alive || c.silence(id) > downAfter*c.o.Heartbeat {
		return alive
	}
	ctx, cancel := context.WithTimeout(ctx, downAfter*c.o.Heartbeat)
	defer cancel()
	conn, err := c.dialNode(ctx, id, API)
	if err == nil {
		conn.Close() // only the handshake was needed
	}
	refused, is := errors.AsType[*RefusedError](err)
	return err == nil || is && refused.Peer.ID == id
}

func membershipErr(err error) error {
	if errors.Is(err, raftstore.ErrNoLeader) || errors.Is(err, raftstore.ErrNotLeader) || errors.Is(err, raftstore.ErrClosed) {
		return fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	if errors.Is(err, raftstore.ErrNotFound) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrRefused, err)
}

// RemoveMember removes a node from the cluster, forwarding the request to the leader if necessary.
func (c *Cluster) RemoveMember(ctx context.Context, id string) error {
	s := c.store.Load()
	if s == nil {
		return fmt.Errorf("%w: the node is starting", ErrUnavailable)
	}
	if s.Leads() {
		if id == c.self {
			return fmt.Errorf("%w: the leader cannot remove itself before it has transferred leadership", ErrUnavailable)
		}
		c.membershipMu.Lock()
		defer c.membershipMu.Unlock()
		if err := s.RemoveMember(ctx, id); err != nil {
			return membershipErr(err)
		}
		return nil
	}
	leader := s.Leader()
	if leader == "" {
		return fmt.Errorf("%w: the cluster has no leader", ErrUnavailable)
	}
	return c.call(leader, nil, func(cl *api.APIClient) (*http.Response, error) { return cl.PeerDismiss(ctx, id) })
}

// changeTimeout is how long a join, leave or forced removal may make no progress.
const changeTimeout = 30 * time.Second

// retryUnavailable calls f until it returns something other than ErrUnavailable, or ctx ends.
func retryUnavailable(ctx context.Context, f func() error) error {
	for {
		err := f()
		if err == nil || !errors.Is(err, ErrUnavailable) {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(100 * time.Millisecond):
		}
	}
}

// Join makes this node a member of the cluster of target, which has the form of a seed. The node's own metadata is
// deleted. If that includes data that an operator has stored, force must be set. After [ErrUnfinished], the join continues in the
// background. prepare is called before anything changes, with whether the cluster rejects anonymous clients.
func (c *Cluster) Join(request context.Context, target string, force bool, prepare func(requiresLogin bool) error) error {
	ctx, cancel := context.WithTimeout(request, changeTimeout)
	defer cancel()
	c.membershipMu.Lock()
	defer c.membershipMu.Unlock()
	s := c.store.Load()
	if len(c.otherMembers()) > 0 && !c.isRemoved() {
		return fmt.Errorf("%w: this node is already in a cluster with other nodes; leave that cluster first", ErrRefused)
	}
	remote, err := c.probe(ctx, addressOf(target))
	switch {
	case err != nil:
		return fmt.Errorf("%w: %s: %w", ErrRefused, target, err)
	case remote.Id == c.self:
		return fmt.Errorf("%w: %s is this node", ErrRefused, target)
	case !remote.Member:
		return fmt.Errorf("%w: node %s is not a member of a cluster", ErrRefused, remote.Name)
	}
	if err := retryUnavailable(ctx, func() error { return c.requestAdmission(ctx, remote.Id, true) }); err != nil {
		return err
	}
	if s.HasOwn() && !force && !c.isRemoved() {
		return fmt.Errorf("%w: joining deletes this node's users, API keys, bans and runtime configuration; confirm with --force (force: true)", ErrRefused)
	}
	theirs, err := c.sendNotes(ctx, remote.Id, notes{})
	if err != nil {
		return fmt.Errorf("%w: %s: %w", ErrUnavailable, target, err)
	}
	if err := prepare(theirs.RequiresLogin); err != nil {
		return err
	}
	if c.isRemoved() { // if the join fails, the node must stay retired without its metadata
		c.left.Store(true)
		err = c.writeMarker(leftFile, retiredMark)
	}
	if err := errors.Join(err, c.abandonHome(), c.writeMarker(joiningFile, target)); err != nil {
		return err
	}
	if err := s.Forget(false); err != nil {
		return err
	}
	if err := c.forgetRecovery(); err != nil {
		return err
	}
	err = retryUnavailable(ctx, func() error { return c.requestAdmission(ctx, remote.Id, false) })
	if errors.Is(err, ErrRefused) && !s.IsMember() {
		// Fall back to a single-node cluster. The old metadata is already gone.
		return errors.Join(err, c.removeMarker(joiningFile), s.Forget(true))
	}
	c.endIsolation()
	err = errors.Join(err, c.endRetirement())
	if err == nil {
		err = c.awaitMembership(request)
	}
	if err != nil {
		return fmt.Errorf("%w: the node rejects clients and keeps trying to join (see lacewing ctl cluster status): %w", ErrUnfinished, err)
	}
	return c.removeMarker(joiningFile)
}

// awaitMembership waits until a node that has been admitted has the cluster's metadata. That may take any time, as long as the
// leader stays in contact.
func (c *Cluster) awaitMembership(ctx context.Context) error {
	s := c.store.Load()
	for heard := time.Now(); !s.IsMember() || !s.Sync(ctx); {
		if s.HasLeader() && s.WriteErr() == nil {
			heard = time.Now()
		} else if time.Since(heard) > changeTimeout {
			return cmp.Or(s.WriteErr(), errors.New("it has not heard from the leader"))
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(20 * time.Millisecond):
		}
	}
	return nil
}

// resumeJoin continues a join that a restart interrupted.
func (c *Cluster) resumeJoin(ctx context.Context) (string, error) {
	b, err := os.ReadFile(filepath.Join(c.o.Dir, joiningFile))
	if err != nil {
		return "", err
	}
	target := strings.TrimSpace(string(b))
	remote, err := c.probe(ctx, addressOf(target))
	if err == nil {
		err = c.requestAdmission(ctx, remote.Id, false)
	}
	return "joining the cluster of " + target, err
}

// CheckMembership returns an error if the node should not get clients because they would be isolated from the cluster. Losing the
// leader is not such an error. Never having seen one is, because the node may be misconfigured.
func (c *Cluster) CheckMembership() error {
	s := c.store.Load()
	switch {
	case s == nil:
		return errors.New("the node is starting")
	case c.left.Load():
		return c.adviseRetired(errLeft)
	case c.isRemoved():
		return c.adviseRetired(errRemoved)
	case !s.IsMember():
		return errors.New("the node has not joined a cluster yet")
	case !c.hadLeader.Load() && !s.HasLeader():
		return errors.New("the node has not found the leader of its cluster yet")
	}
	return nil
}

// ForceLeave removes a member that is down, given its name or ID, and waits until the homes of the running members no longer count it
// as a voter. Errors match raftstore.ErrNotFound, [ErrRefused] if the member is running, [ErrUnavailable] or [ErrUnfinished].
func (c *Cluster) ForceLeave(request context.Context, name string) error {
	ctx, cancel := context.WithTimeout(request, changeTimeout)
	defer cancel()
	for _, m := range c.store.Load().Members() {
		switch {
		case m.Name != name && m.ID != name:
		case m.ID == c.self:
			return fmt.Errorf("%w: a node cannot force-remove itself; use lacewing ctl cluster leave", ErrRefused)
		case c.isRunning(ctx, m.ID):
			return fmt.Errorf("%w: node %s is running; run lacewing ctl cluster leave on that node instead, or try again in a few seconds if it has just stopped", ErrRefused, name)
		default:
			if err := retryUnavailable(ctx, func() error { return c.RemoveMember(ctx, m.ID) }); err != nil {
				return err
			}
			return awaitNoVotes(request, name, func() (votes, error) {
				if c.isMember(m.ID) {
					return votes{}, errors.New("this node has not applied that change")
				}
				return c.findVotes(m.ID, false), nil
			})
		}
	}
	return raftstore.ErrNotFound
}

// Status returns the state of the cluster as this node sees it.
func (c *Cluster) Status() (api.ClusterStatus, error) {
	s := c.store.Load()
	if s == nil {
		return api.ClusterStatus{}, fmt.Errorf("%w: the node is starting", ErrUnavailable)
	}
	out := api.ClusterStatus{
		Cluster: c.o.Cluster, Node: c.o.Node, Discovery: api.ClusterStatusDiscovery(c.o.Discovery),
		State: api.Member, Members: []api.ClusterMember{}, Replication: c.replicationOut(c.Replication()),
	}
	if c.WillRestart() {
		out.Restarting = new(true)
	}
	switch {
	case c.isRemoved():
		out.State = api.Removed
	case !s.IsMember() && c.hasMarker(joiningFile):
		out.State = api.Joining
	case !s.IsMember():
		out.State = api.Waiting
	}
	c.mu.Lock()
	if c.note != "" {
		note := c.note
		out.Note = &note
	}
	c.mu.Unlock()
	if err := c.CheckIsolation(); err != nil {
		out.Note = new(err.Error())
	}
	down := map[string]Peer{}
	for _, p := range c.Peers() {
		down[p.ID] = p
	}
	for _, m := range s.Members() {
		if m.ID == c.self && m.Name == "" { // this node's record has not been applied yet
			me := c.ownRecord()
			me.Voter, me.Leader = m.Voter, m.Leader
			m = me
		}
		row := api.ClusterMember{Id: m.ID, Name: m.Name, Address: m.Address, Version: m.Version, Level: m.Level, Role: api.Follower, Running: true}
		row.Tiebreaker = c.IsTiebreaker(m.ID)
		if m.Joined > 0 {
			at := time.Unix(m.Joined, 0)
			row.Joined = &at
		}
		switch {
		case m.Leader:
			row.Role = api.Leader
			name := m.Name
			out.Leader = &name
		case m.Voter:
			row.Role = api.Voter
		}
		if p, other := down[m.ID]; other && p.Down {
			row.Running = false
			row.DownSince = &p.Since
		}
		if state := c.stateOf(m.ID); state != "" {
			row.State = new(string(state))
		}
		c.describeNetwork(&row)
		out.Members = append(out.Members, row)
	}
	return out, nil
}

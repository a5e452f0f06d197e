package cluster

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

const (
	reconcileInterval = 250 * time.Millisecond
	waitLogInterval   = 15 * time.Second // between two lines about the same wait
	orphanTimeout     = 30 * time.Second // a row of the book without a member
	maxLag            = 1000             // entries that a node may be behind to get a vote
)

// reconcileLoop looks after the membership of this node, and leading after that of all.
func (c *Cluster) reconcileLoop(ctx context.Context) {
	tick := time.NewTicker(reconcileInterval)
	defer tick.Stop()
	said, saidAt := "", time.Time{}
	leaderless := time.Now()
	var failures failureLog
	for {
		note, err := c.reconcile(ctx)
		if err != nil && ctx.Err() == nil {
			note = strings.TrimPrefix(note+": "+err.Error(), ": ")
		}
		c.mu.Lock()
		c.note = note
		c.mu.Unlock()
		if failures.isNew(note, time.Now()) {
			what := "the cluster does not form: "
			if c.store.Load().IsMember() {
				what = "the cluster does not work: "
			}
			c.log.Error(what + note)
			said, saidAt = note, time.Now()
		}
		if note != "" && (note != said || time.Since(saidAt) > waitLogInterval) {
			c.log.Info("cluster: " + note)
			said, saidAt = note, time.Now()
		}
		if c.store.Load().HasLeader() {
			c.hadLeader.Store(true)
			leaderless = time.Time{}
			c.clearAlarm(alarmNoLeader)
		} else if leaderless.IsZero() {
			leaderless = time.Now()
		} else if time.Since(leaderless) > downAfter*c.o.Beat {
			c.raise(alarmNoLeader, "critical", "the cluster has no leader", "metadata cannot be written, and what is shown may be old")
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// reconcile does what is to be done now. The note is what the node waits for.
func (c *Cluster) reconcile(ctx context.Context) (note string, err error) {
	if !c.membershipMu.TryLock() {
		return "", nil // somebody is at it
	}
	defer c.membershipMu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	s := c.store.Load()
	switch {
	case !s.IsMember() && c.hasMarker(joiningFile):
		return c.resumeJoin(ctx)
	case !s.IsMember() && c.o.Discovery != Manual && !c.left.Load():
		return c.discover(ctx)
	case !s.IsMember():
		return "this node is in no cluster", nil
	case !s.HasLeader() && c.rejoining.Load() && c.isRemoved():
		return "", s.Forget(false) // it was taken out, as it had asked, and ended before it knew
	case !s.HasLeader():
		return c.diagnoseNoLeader(ctx), nil
	}
	if err := c.removeMarker(joiningFile); err != nil {
		return "", err
	}
	if c.rejoining.Load() {
		if err := c.removeMarker(leftFile); err != nil {
			return "", err
		}
		c.rejoining.Store(false)
	}
	if err := c.updateOwnRecord(ctx); err != nil {
		return "the address book", err
	}
	if !s.Leads() {
		c.leaderSince = time.Time{}
		return "", nil
	}
	if c.leaderSince.IsZero() {
		c.leaderSince = time.Now()
	}
	if err := c.reconcileMembers(ctx); err != nil {
		return "looking after the members", err
	}
	return "", nil
}

// diagnoseNoLeader finds nodes that have moved while nobody could tell, and says which members do not answer.
func (c *Cluster) diagnoseNoLeader(ctx context.Context) string {
	if addresses, err := c.discoveryAddresses(ctx); err == nil && len(addresses) > 0 {
		c.probeAll(ctx, addresses)
	}
	var failed []unreachable
	c.mu.Lock()
	for _, p := range c.peers {
		if p.lastError != "" && c.isDown(p, time.Now()) {
			failed = append(failed, unreachable{p.name, strings.TrimPrefix(p.lastError, "node "+p.name+": ")})
		}
	}
	c.mu.Unlock()
	if len(failed) == 0 {
		return "there is no leader"
	}
	slices.SortFunc(failed, func(a, b unreachable) int { return strings.Compare(a.address, b.address) })
	return "there is no leader, and no answer from " + formatUnreachable(failed)
}

// updateOwnRecord writes this node's row of the address book when it is not what it
// should be: the node is new, has moved, or is of another release.
func (c *Cluster) updateOwnRecord(ctx context.Context) error {
	s := c.store.Load()
	row, exists := s.Book(c.self)
	want := c.ownRecord()
	want.Joined = row.Joined
	if exists && row == want {
		return nil
	}
	err := s.PutMember(ctx, c.ownRecord(), true)
	if errors.Is(err, raftstore.ErrExists) {
		return fmt.Errorf("another node is called %s", c.o.Node)
	}
	return err
}

// reconcileMembers gives votes while there are fewer than five, takes out members that have
// been down for too long, and forgets rows that are nobody's.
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
		if m.Voter || voters >= raftstore.MaxVoters || !c.caughtUp(m.ID) {
			continue
		}
		c.log.Info("node gets a vote", "peer_node", m.Name)
		return s.Promote(m.ID) // one at a time
	}
	for _, m := range members {
		if down := c.downtime(m.ID); c.o.Autoclean > 0 && !m.Voter && down > c.o.Autoclean {
			c.log.Warn("node is taken out: it has been down for longer than cluster.autoclean", "peer_node", m.Name, "id", m.ID, "down", down.Round(time.Second))
			return s.RemoveMember(ctx, m.ID)
		}
	}
	for _, m := range s.BookRows() {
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

// downtime is how long this node, which leads, has not heard of a member. The time before it led does not count: it may not have looked.
func (c *Cluster) downtime(id string) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.peers[id]
	if id == c.self || p == nil || !c.isDown(p, time.Now()) {
		return 0
	}
	return min(time.Since(p.lastSeen), time.Since(c.leaderSince))
}

// caughtUp reports whether a member follows closely.
func (c *Cluster) caughtUp(id string) bool {
	if !c.isAlive(id) {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.peers[id]
	return p != nil && p.state.Member && p.state.Applied+maxLag >= int64(c.store.Load().AppliedIndex())
}

// requestAdmission asks a member to take this node in.
func (c *Cluster) requestAdmission(ctx context.Context, member string, check bool) error {
	o := c.ownRecord()
	return c.call(member, nil, func(cl *api.APIClient) (*http.Response, error) {
		return cl.PeerAdmit(ctx, api.PeerAdmission{Id: o.ID, Name: o.Name, Address: o.Address, Version: o.Version, Level: o.Level, Check: &check})
	})
}

// AddMember takes a node in, here or at the leader. Errors: ErrRefused,
// ErrUnavailable.
func (c *Cluster) AddMember(ctx context.Context, m raftstore.Member, check bool) error {
	s := c.store.Load()
	if s == nil {
		return fmt.Errorf("%w: the node is starting", ErrUnavailable)
	}
	if !s.Leads() {
		leader := s.Leader()
		if leader == "" || leader == c.self {
			return fmt.Errorf("%w: there is no leader", ErrUnavailable)
		}
		return c.call(leader, nil, func(cl *api.APIClient) (*http.Response, error) {
			return cl.PeerAdmit(ctx, api.PeerAdmission{Id: m.ID, Name: m.Name, Address: m.Address, Version: m.Version, Level: m.Level, Check: &check})
		})
	}
	c.membershipMu.Lock()
	defer c.membershipMu.Unlock()
	// The others will dial it there: an address that is good for itself alone would
	// make a member that is down from the first day.
	conn, peer, err := c.mux.dial(ctx, m.Address, API)
	if err != nil {
		return fmt.Errorf("%w: node %s cannot be reached at %s: %w", ErrRefused, m.Name, m.Address, err)
	}
	conn.Close() // it was only to see
	if peer.ID != m.ID {
		return fmt.Errorf("%w: at %s is node %s and not %s", ErrRefused, m.Address, peer.Node, m.Name)
	}
	replaces := ""
	for _, o := range s.BookRows() {
		if o.Name != m.Name || o.ID == m.ID {
			continue
		}
		if o.ID == c.self || c.isAlive(o.ID) {
			return fmt.Errorf("%w: a node called %s runs at %s", ErrRefused, m.Name, o.Address)
		}
		// The node has lost its disk: what was at its name and is gone will not come
		// back beside it.
		replaces = o.ID
	}
	if m.Level < s.LogLevel() {
		return fmt.Errorf("%w: node %s is of a release that does not know what this cluster has in its log already", ErrRefused, m.Name)
	}
	if check {
		return nil
	}
	if err := s.AddMember(ctx, m, replaces); err != nil {
		return membershipErr(err)
	}
	c.log.Info("node is a member", "peer_node", m.Name, "address", m.Address)
	return nil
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

// RemoveMember takes a node out, here or at the leader.
func (c *Cluster) RemoveMember(ctx context.Context, id string) error {
	s := c.store.Load()
	if s == nil {
		return fmt.Errorf("%w: the node is starting", ErrUnavailable)
	}
	if s.Leads() {
		if id == c.self {
			return fmt.Errorf("%w: the node leads", ErrUnavailable)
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
		return fmt.Errorf("%w: there is no leader", ErrUnavailable)
	}
	return c.call(leader, nil, func(cl *api.APIClient) (*http.Response, error) { return cl.PeerDismiss(ctx, id) })
}

// changeTimeout is how long a change of membership is tried.
const changeTimeout = 30 * time.Second

// retryUnavailable calls f until it is done, refused, or ctx is over.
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

// Join makes this node a member of the cluster of another, named as a seed. What
// is stored here is given up; when somebody has stored it, force has to say so.
func (c *Cluster) Join(ctx context.Context, target string, force bool) error {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	c.membershipMu.Lock()
	defer c.membershipMu.Unlock()
	s := c.store.Load()
	if len(c.otherMembers()) > 0 && !c.isRemoved() {
		return fmt.Errorf("%w: the node is in a cluster with others; it has to leave that first", ErrRefused)
	}
	remote, err := c.probe(ctx, addressOf(target))
	switch {
	case err != nil:
		return fmt.Errorf("%w: %s: %w", ErrRefused, target, err)
	case remote.Id == c.self:
		return fmt.Errorf("%w: %s is this node", ErrRefused, target)
	case !remote.Member:
		return fmt.Errorf("%w: node %s is in no cluster", ErrRefused, remote.Name)
	}
	if err := retryUnavailable(ctx, func() error { return c.requestAdmission(ctx, remote.Id, true) }); err != nil {
		return err
	}
	if s.HasOwn() && !force && !c.isRemoved() {
		return fmt.Errorf("%w: the node has users, applications, bans or configuration of its own, which it gives up with --force (force: true)", ErrRefused)
	}
	if err := errors.Join(c.writeMarker(joiningFile, target), c.removeMarker(leftFile)); err != nil {
		return err
	}
	if err := s.Forget(false); err != nil {
		return err
	}
	err = retryUnavailable(ctx, func() error { return c.requestAdmission(ctx, remote.Id, false) })
	if err == nil {
		err = c.awaitMembership(ctx)
	}
	if err != nil && !s.IsMember() {
		// It is alone as before, without what it had.
		return errors.Join(err, c.removeMarker(joiningFile), s.Forget(true))
	}
	c.left.Store(false)
	c.rejoining.Store(false)
	c.mu.Lock()
	c.removedSince = time.Time{}
	c.mu.Unlock()
	return errors.Join(err, c.removeMarker(joiningFile))
}

func (c *Cluster) awaitMembership(ctx context.Context) error {
	s := c.store.Load()
	for !s.IsMember() || !s.Sync(ctx) {
		select {
		case <-ctx.Done():
			return fmt.Errorf("%w: the node was taken in, and no leader has told it yet", ErrUnavailable)
		case <-time.After(20 * time.Millisecond):
		}
	}
	return nil
}

// resumeJoin goes on with what a restart has interrupted.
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

// Leave takes this node out of its cluster; it is a cluster of one then, with
// empty metadata, and not fit for clients until it is started again.
func (c *Cluster) Leave(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	s := c.store.Load()
	if len(c.otherMembers()) == 0 {
		return fmt.Errorf("%w: the node is alone", ErrRefused)
	}
	if err := c.writeMarker(leftFile, ""); err != nil {
		return err
	}
	c.left.Store(true)
	err := retryUnavailable(ctx, func() error {
		if s.Leads() {
			if err := s.HandOver(); err != nil {
				return fmt.Errorf("%w: nobody takes over: %w", ErrUnavailable, err)
			}
			return fmt.Errorf("%w: the next leader is not known yet", ErrUnavailable)
		}
		err := c.RemoveMember(ctx, c.self)
		if errors.Is(err, raftstore.ErrNotFound) {
			return nil
		}
		return err
	})
	if err != nil {
		c.left.Store(false)
		return errors.Join(err, c.removeMarker(leftFile))
	}
	c.membershipMu.Lock()
	defer c.membershipMu.Unlock()
	return s.Forget(true)
}

// prepareRejoin prepares a node that has left its cluster, and was started again, to be let in by those that discovery finds. What somebody has stored
// here since is not given up for that.
func (c *Cluster) prepareRejoin(s *raftstore.Store) {
	if c.o.Discovery == Manual || !c.hasMarker(leftFile) {
		return
	}
	if s.IsMember() && len(c.otherMembers()) == 0 {
		err := s.AwaitLeader(c.ctx, changeTimeout)
		if err == nil && s.HasOwn() {
			c.left.Store(true)
			c.log.Error("this node has left its cluster, and has users, applications, bans or configuration of its own since: it stays alone, and is not ready, " +
				"until it gives them up (lacewing ctl cluster join --force NAME) or has cluster.discovery = manual")
			return
		}
		if err == nil {
			err = s.Forget(false)
		}
		if err != nil {
			c.left.Store(true)
			c.log.Error("this node has left its cluster and cannot ask to be let in again", "err", err)
			return
		}
	}
	c.rejoining.Store(true)
}

// Fit says why this node is no place for clients: they would be alone there. Without a leader it is one, if it has had one: a process that has never
// found its cluster may never do so.
func (c *Cluster) Fit() error {
	s := c.store.Load()
	switch {
	case s == nil:
		return errors.New("the node is starting")
	case c.left.Load():
		return errors.New("the node has left its cluster: it asks to be let in again when it is started again")
	case c.isRemoved():
		return errors.New("the node was taken out of its cluster")
	case !s.IsMember():
		return errors.New("the node is in no cluster yet")
	case !c.hadLeader.Load() && !s.HasLeader():
		return errors.New("the node has not found the leader of its cluster yet")
	}
	return nil
}

// ForceLeave takes a member out that is dead. Errors: raftstore.ErrNotFound,
// ErrRefused (it runs), ErrUnavailable.
func (c *Cluster) ForceLeave(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	for _, m := range c.store.Load().Members() {
		switch {
		case m.Name != name && m.ID != name:
		case m.ID == c.self:
			return fmt.Errorf("%w: a node leaves by itself", ErrRefused)
		case c.isAlive(m.ID):
			return fmt.Errorf("%w: node %s runs; it is to leave by itself", ErrRefused, name)
		default:
			return retryUnavailable(ctx, func() error { return c.RemoveMember(ctx, m.ID) })
		}
	}
	return raftstore.ErrNotFound
}

// Recover makes a cluster of this node alone, with what it has. It is refused
// while there is a leader.
func (c *Cluster) Recover(ctx context.Context) error {
	c.membershipMu.Lock()
	defer c.membershipMu.Unlock()
	s := c.store.Load()
	switch {
	case s.HasLeader():
		return fmt.Errorf("%w: the cluster has a leader", ErrRefused)
	case s.IsEmpty():
		return fmt.Errorf("%w: there is nothing to recover", ErrRefused)
	}
	if err := s.Recover(); err != nil {
		return err
	}
	c.log.Warn("the cluster was recovered: this node is its only member now")
	for _, m := range s.BookRows() {
		if m.ID != c.self {
			if err := s.DropRow(ctx, m.ID); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c *Cluster) isRemoved() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.removedSince.IsZero() && time.Since(c.removedSince) > removedAfter
}

// Status is the cluster as this node sees it.
func (c *Cluster) Status() (api.ClusterStatus, error) {
	s := c.store.Load()
	if s == nil {
		return api.ClusterStatus{}, fmt.Errorf("%w: the node is starting", ErrUnavailable)
	}
	out := api.ClusterStatus{
		Cluster: c.o.Cluster, Node: c.o.Node, Discovery: api.ClusterStatusDiscovery(c.o.Discovery),
		State: api.Member, Members: []api.ClusterMember{},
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
	down := map[string]Peer{}
	for _, p := range c.Peers() {
		down[p.ID] = p
	}
	for _, m := range s.Members() {
		if m.ID == c.self && m.Name == "" { // its first words in the log are not applied yet
			me := c.ownRecord()
			me.Voter, me.Leader = m.Voter, m.Leader
			m = me
		}
		row := api.ClusterMember{Id: m.ID, Name: m.Name, Address: m.Address, Version: m.Version, Level: m.Level, Role: api.Follower, Running: true}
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
		out.Members = append(out.Members, row)
	}
	return out, nil
}

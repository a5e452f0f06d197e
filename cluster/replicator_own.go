package cluster

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"uuid"

	"github.com/lacewing-mqtt/lacewing/cluster/replica"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// This file decides which home a node runs as its own, and when it has to give that home up.

// Files in the data directory.
const (
	homeFile      = "home"      // the ID of the node's own home, unless that is the node's ID
	abandonedFile = "abandoned" // the ID of a replicated home that stayed in a cluster which the node has left
)

var (
	errAdopted   = errors.New("another node has adopted this node's sessions")
	errAbandoned = errors.New("this node's sessions have stayed in the cluster that it left")
	errStranded  = errors.New("all other copies of the sessions are unusable or have been removed from the cluster")
	errForgotten = errors.New("this node's home was retired while the node was not a member")
	errRetired   = errors.New("the data directory is older than the node's last home, as after a rollback to a snapshot")
)

// Journal returns the node's own journal, for its engine to load. The Replicator closes it.
func (r *Replicator) Journal() *replica.Journal { return r.own.journal }

// HomeID returns the ID of the node's own home.
func (r *Replicator) HomeID() string { return r.own.id }

// HasNewHome reports whether the node's home had never had a link to another when Start was called.
func (r *Replicator) HasNewHome() bool { return r.own.isNew }

// Replicated reports whether the node's own journal has copies on other nodes.
func (r *Replicator) Replicated() bool { return len(r.otherHolders(r.statusOf(r.own.id))) > 0 }

func (r *Replicator) otherHolders(st replica.Status) (nodes []string) {
	for _, k := range st.Copies {
		if k.Node != r.c.self {
			nodes = append(nodes, k.Node)
		}
	}
	return nodes
}

// readID returns the ID in a file of the data directory, or "" if the file does not exist.
func (c *Cluster) readID(name string) (string, error) {
	b, err := os.ReadFile(filepath.Join(c.o.Dir, name))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	id, err := uuid.Parse(strings.TrimSpace(string(b)))
	if err != nil {
		return "", fmt.Errorf("the file %s in the data directory is damaged: %w; if sessions are replicated, start the node with an empty data directory", name, err)
	}
	return id.String(), nil
}

func (c *Cluster) writeID(name, id string) error {
	return atomicfile.WriteFile(filepath.Join(c.o.Dir, name), []byte(id+"\n"), 0o600)
}

// openOwn opens the journal of the node's own home. The journal of a lost home becomes an ordinary copy.
func (r *Replicator) openOwn(ctx context.Context) (*hosted, error) {
	id, err := r.c.readID(homeFile)
	if err != nil {
		return nil, err
	}
	abandoned, err := r.c.readID(abandonedFile)
	if err != nil {
		return nil, err
	}
	if id == "" {
		id = r.c.self
	}
	var lost error
	switch row, _ := r.s.View().Home(id); {
	case id == abandoned:
		lost = errAbandoned
	case row.Adopted:
		lost = errAdopted
	case r.isRetired(ctx, id):
		lost = errRetired
		r.noteRolledBack()
	case r.isStranded(ctx, id):
		r.c.log.Warn("continuing with this node's copy of its sessions alone", "reason", errStranded)
		if err := r.copies.Force(id); err != nil {
			return nil, err
		}
		r.noteForced(id)
	}
	if lost != nil { // before Own, which would campaign
		if id, err = r.replaceHome(id, lost); err != nil {
			return nil, err
		}
	}
	j, err := r.copies.Own()
	damage, _ := errors.AsType[*store.DamageError](err)
	switch {
	case damage != nil && damage.Replicated && r.survivesElsewhere(id):
		r.noteUnusable(id, damage)
		id, err = r.replaceHome(id, fmt.Errorf("the message store is damaged: %s", damage.Damage))
	case err != nil:
		return nil, err
	case j.Home() != "" && j.Home() != id: // a crash has interrupted replaceHome
		_ = j.Close() // nothing was loaded
		err = r.copies.Disown()
	default:
		if lost = r.lead(ctx, id, j); lost == nil {
			return &hosted{id: id, journal: j}, nil
		}
		_ = j.Close() // likewise
		id, err = r.replaceHome(id, lost)
	}
	if err != nil {
		return nil, err
	}
	if j, err = r.copies.Own(); err != nil {
		return nil, err
	}
	return &hosted{id: id, journal: j}, nil
}

// survivesElsewhere reports whether the node's own journal is not needed to keep the sessions of a home. A home without
// a row has been retired, or is a new one that was about to replace the journal.
func (r *Replicator) survivesElsewhere(id string) bool {
	row, found := r.s.View().Home(id)
	return row.Replicated() || row.Adopted || !found && r.s.View().UsesHomes()
}

// replaceHome gives the node a new home in place of old, and returns its ID. The ID is persisted first, because the old one
// must never be used for an empty journal.
func (r *Replicator) replaceHome(old string, reason error) (string, error) {
	row, _ := r.s.View().Home(old)
	r.copies.CheckInherited(old, row.Inherited) // the row of a retired home is deleted once the new home has one
	id := uuid.NewV4().String()
	r.c.log.Warn("starting with a new, empty home", "reason", reason, "home", id)
	if err := r.c.writeID(homeFile, id); err != nil {
		return "", fmt.Errorf("update the data directory: %w", err)
	}
	return id, r.copies.Disown()
}

// lead waits until this node leads its own journal, and returns why it never will. It also returns nil if there is no
// quorum in time. The node then serves what needs no journal.
func (r *Replicator) lead(ctx context.Context, id string, j *replica.Journal) error {
	if row, _ := r.s.View().Home(id); j.Home() == "" && row.Replicated() {
		return errors.New("the message store is missing, so the sessions are restored from their copies")
	}
	timeout := r.o.LeadTimeout
	if !r.s.HasLeader() { // the start has already waited for the other nodes
		timeout = min(timeout, r.c.o.Heartbeat)
	}
	election, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	switch err := j.Lead(election); {
	case errors.Is(err, replica.ErrAdopted):
		return errAdopted
	case err != nil && r.isForgotten(ctx, id):
		return errForgotten
	case err != nil && ctx.Err() == nil:
		r.c.log.Warn("starting without a quorum for this node's sessions: persistent clients are rejected until there is one", "err", err)
	}
	return nil
}

// isRetired reports whether the node's own journal belongs to a home that no longer exists. A new home has no row either,
// but its journal is not replicated before it has one.
func (r *Replicator) isRetired(ctx context.Context, home string) bool {
	retired := func() bool { return hasOtherHome(r.s.View(), r.c.self, home) && r.statusOf(home).Own }
	return retired() && r.s.Sync(ctx) && retired()
}

// isForgotten reports whether the cluster has neither a row nor a copy of the node's own home, as when a node returns after
// it was removed. A missing row alone proves nothing, because the metadata may have been lost.
func (r *Replicator) isForgotten(ctx context.Context, home string) bool {
	forgotten := func() bool {
		if _, found := r.s.View().Home(home); found {
			return false
		}
		st := r.statusOf(home)
		voters := slices.DeleteFunc(slices.Clone(st.Copies), func(k replica.Copy) bool { return !k.Voter || !r.isOtherMember(k.Node) })
		return len(voters) > 0 && !slices.ContainsFunc(voters, func(k replica.Copy) bool { return !k.Lost })
	}
	return forgotten() && r.s.Sync(ctx) && r.s.IsMember() && forgotten()
}

// isStranded reports whether this node has the only voting copy of a home that is left on a member. The voters can never
// form a quorum again, and no other node can have taken over.
func (r *Replicator) isStranded(ctx context.Context, home string) bool {
	stranded := func() bool {
		row, _ := r.s.View().Home(home)
		st := r.statusOf(home)
		// An owner forces its journal when it starts, before it has heard which copies are lost.
		canVote := func(node string) bool { return r.isOtherMember(node) && (st.Own || !hasLostCopy(st, node)) }
		if voters := row.Voters(); row.Retired || !slices.Contains(voters, r.c.self) || slices.ContainsFunc(voters, canVote) {
			return false
		}
		return slices.ContainsFunc(st.Copies, func(k replica.Copy) bool { return k.Voter && k.Node != r.c.self }) &&
			!slices.ContainsFunc(st.Copies, func(k replica.Copy) bool { return k.Voter && canVote(k.Node) })
	}
	return stranded() && r.s.Sync(ctx) && r.s.IsMember() && stranded()
}

// hasLostCopy reports whether a node has answered that it no longer has a copy which votes in the group.
func hasLostCopy(st replica.Status, node string) bool {
	votes := func(lost bool) bool {
		return slices.ContainsFunc(st.Copies, func(k replica.Copy) bool { return k.Node == node && k.Voter && k.Lost == lost })
	}
	return votes(true) && !votes(false)
}

func (r *Replicator) isOtherMember(node string) bool { return node != r.c.self && r.c.isMember(node) }

// abandonHome is called before the node deletes its metadata. A replicated home belongs to the cluster that has its
// copies, so the node must not take it along.
func (c *Cluster) abandonHome() error {
	r := c.replicator.Load()
	if r == nil || !r.Replicated() {
		return nil
	}
	if err := c.writeID(abandonedFile, r.own.id); err != nil {
		return fmt.Errorf("update the data directory: %w", err)
	}
	r.abandoned.Store(true)
	r.own.journal.Abandon()
	return nil
}

// WillRestart reports whether the node is about to restart, because its home has stayed in a cluster that it has left.
func (c *Cluster) WillRestart() bool {
	r := c.replicator.Load()
	// With discovery, a restart would make the node rejoin the cluster that it has just left.
	return r != nil && r.abandoned.Load() && (c.o.Discovery == Manual || !c.left.Load())
}

// maintainOwn keeps the copies and the row of the node's own home up to date, or gives the home up.
func (r *Replicator) maintainOwn(ctx context.Context) error {
	h := r.own
	row, found := r.s.View().Home(h.id)
	switch {
	case r.abandoned.Load():
		h.home.withdraw()
		if r.c.WillRestart() && r.c.membershipMu.TryLock() {
			r.c.membershipMu.Unlock()
			r.giveUp(errAbandoned)
		}
		return nil
	case row.Adopted:
		r.giveUp(errAdopted)
		return nil
	case r.c.isSelfExcluded() && r.Replicated():
		r.giveUp(errExcluded)
		r.copies.Resign()
		return nil
	case !r.s.HasLeader():
		return nil
	case r.isRetired(ctx, h.id):
		r.giveUp(errRetired)
		return nil
	case r.isForgotten(ctx, h.id):
		if err := r.c.writeID(abandonedFile, h.id); err != nil { // the next start may not hear from the other nodes in time
			return err
		}
		r.giveUp(errForgotten)
		return nil
	case r.isStranded(ctx, h.id):
		r.giveUp(errStranded)
		return nil
	case !h.home.open.Load() && !r.needsFirstCopies():
		return nil
	}
	if !found {
		_, possible := copiesFor(r.c.o.Replication().Copies, len(r.s.Members()))
		needsNoRow := possible == 1 && h.id == r.c.self && h.journal.Home() == ""
		if needsNoRow || !r.s.HasAllRows() {
			return nil
		}
	}
	return r.maintain(ctx, h, raftstore.Home{ID: h.id, Owner: r.c.self, OwnerName: r.c.o.Node})
}

// isPending reports whether the node's own home replaces a lost one, and must stay closed because it has no copies yet. If the node failed
// now, no other could adopt that home, and all would wait for it.
func (r *Replicator) isPending() bool {
	h := r.own
	row, _ := r.s.View().Home(h.id)
	return h.isNew && h.id != r.c.self && !h.home.open.Load() && (r.awaitsCopies() || row.IsPending())
}

// needsFirstCopies reports whether only its lack of copies keeps the node's own home closed.
func (r *Replicator) needsFirstCopies() bool {
	select {
	case <-r.own.journal.Ready():
		return r.isPending() && !r.c.isSelfExcluded()
	default:
		return false
	}
}

// CheckSafeStart returns an error until a starting node can accept clients without risking their sessions and messages:
// it takes part in the registry, its home has its copies, and it has the subscriptions and retained messages of the other homes.
func (r *Replicator) CheckSafeStart(ctx context.Context) error {
	mayReplicate := r.c.o.Replication().Copies != "1"
	switch {
	case mayReplicate && !r.s.IsMember():
		return errors.New("the node has not joined its cluster, which may have replicated sessions")
	case mayReplicate && len(r.s.Members()) > 1 && !r.s.Sync(ctx):
		return errors.New("the node has not found the leader of its cluster, which may have replicated sessions")
	case r.awaitsCopies():
		return errors.New("the node's store has no copies on other nodes yet")
	case r.Replicated() && !r.c.HasLiveness():
		return errors.New("the leader has not yet recorded which nodes are up")
	}
	return r.own.home.o.Engine.CheckCaughtUp()
}

// awaitsCopies reports whether the node's own home is about to be replicated for the first time.
func (r *Replicator) awaitsCopies() bool {
	members := r.s.Members()
	if row, _ := r.s.View().Home(r.own.id); row.Replicated() {
		return false
	}
	_, possible := copiesFor(r.c.o.Replication().Copies, len(members))
	return possible > 1
}

// CheckReady returns an error if a load balancer should not send clients to this node, which must have been started.
func (r *Replicator) CheckReady() error {
	row, _ := r.s.View().Home(r.own.id)
	// A load balancer may close the connections of a node that is not ready, which is what holding avoids.
	holds := row.Replicated() && r.caughtUp.Load() && r.c.sitsOut()
	leaderless := row.Replicated() && (r.c.awaitsLease() || (!r.s.HasLeader() && r.c.QuorumLost()))
	switch err := r.own.journal.Err(); {
	case r.c.isDiskHung() && !(holds && slices.ContainsFunc(row.Voters(), r.c.hasJustStalled)):
		return errDiskHung
	case r.c.o.Tiebreaker && leaderless: // it has no clients to hold
		return errors.New("the tiebreaker has no contact with a leader; check the servers and the links to them")
	case r.c.o.Tiebreaker && r.hasFullCopy(): // nor any that could empty its disk
		return errors.New("the tiebreaker has no room for its copies, so the cluster cannot lose a server; free disk space")
	case !r.own.home.open.Load() || errors.Is(err, replica.ErrNoQuorum) || (leaderless && !holds):
		return errors.New("the node rejects persistent clients, because it has no quorum for its replicated sessions")
	case err != nil && row.Replicated() && !errors.Is(err, engine.ErrStoreFull): // a full store needs its clients to empty it
		return errors.New("the node rejects persistent clients, because it cannot write to its message store")
	}
	if err := r.own.home.o.Engine.CheckCaughtUp(); err != nil {
		return err
	}
	return r.checkCopiesCurrent()
}

// checkCopiesCurrent returns an error until the copies on a node that has just started are current, so that a rolling restart does
// not go on before it is safe. It does not wait for a copy that cannot be written, because a node with a full disk needs its clients
// to empty it. Once it has found all copies current, it always returns nil.
func (r *Replicator) checkCopiesCurrent() error {
	if r.caughtUp.Load() || !r.s.HasLeader() {
		return nil
	}
	if r.awaitsCopies() {
		return errors.New("the node's store has no copies on other nodes yet")
	}
	v := r.s.View()
	up := v.HomeLiveness().Up
	pending := func(k raftstore.Copy) bool {
		return k.Node == r.c.self && (k.Behind || !k.Voter) || !r.c.isMember(k.Node) // this node may be the replacement
	}
	var behind []string
	for _, row := range v.Homes() {
		if r.isTiebreakerHome(row.ID) && r.c.isCutOffFromTiebreaker() { // it has no sessions, and the copy cannot catch up
			continue
		}
		if _, isUp := up[row.ID]; isUp && slices.ContainsFunc(row.Copies, pending) {
			if st := r.statusOf(row.ID); st.Err == nil {
				name := r.c.nameOf(row.Owner)
				if row.Adopted { // the lost node may have had this node's name
					name += "'s adopted home"
				}
				behind = append(behind, fmt.Sprintf("node %s (%d MB are here)", name, st.Bytes>>20))
			}
		}
	}
	if behind != nil {
		return fmt.Errorf("the node is still catching up with the replicated sessions of %s", strings.Join(behind, ", "))
	}
	r.caughtUp.Store(true)
	return nil
}

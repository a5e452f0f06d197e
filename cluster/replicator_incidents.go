package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/lacewing-mqtt/lacewing/cluster/replica"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// This file reports the damage and the losses that have happened to replicated sessions.

// ownerOf returns the name of a home's owner.
func (r *Replicator) ownerOf(home string) string {
	if row, found := r.s.View().Home(home); found {
		return r.c.nameOf(row.Owner)
	}
	return "home " + home
}

// noteUnusable reports a copy on this node that has to be replaced.
func (r *Replicator) noteUnusable(home string, err error) {
	switch {
	case errors.Is(err, replica.ErrContradicted):
		r.c.noteIncident(alarm.ReplicationContradicted.New(
			fmt.Sprintf("The sessions of %s have continued without changes that were committed, because the data directory of a node "+
				"was rolled back or damaged. The copy on %s has those changes, and is kept in replicas/*.contradicted. Check whether recent messages are missing.",
				ownersMark, r.c.o.Node)), r.ownerOf(home))
	case errors.Is(err, replica.ErrRolledBack):
		r.noteRolledBack()
	default:
		r.c.noteIncident(alarm.CopyDamaged.New(
			fmt.Sprintf("The copy of the sessions of %s on %s is replaced as soon as the other copies allow it. Check the disk of %[2]s.", ownersMark, r.c.o.Node)), r.ownerOf(home))
	}
}

// noteFlaw reports a copy on this node whose last writes before a crash were damaged.
func (r *Replicator) noteFlaw(home string, err error) {
	d, outcome := alarm.CopyDamaged, "had a flipped bit, which has been corrected."
	if errors.Is(err, store.ErrEndDamaged) {
		d, outcome = alarm.CopyLostWrite, "has lost its last write. If the other copies did not restore it, acknowledged messages are missing."
	}
	r.c.noteIncident(d.New(
		fmt.Sprintf("The copy of the sessions of %s on %s %s Check the disk of %[2]s.", ownersMark, r.c.o.Node, outcome)), r.ownerOf(home))
}

// noteRolledBack reports that this node has forgotten changes which the other nodes still have.
func (r *Replicator) noteRolledBack() {
	r.c.noteIncident(alarm.ReplicationRolledBack.New(
		r.c.o.Node + " was started on an old copy of its data directory, or its disk has lost writes. It continues with the data " +
			"of the other nodes. To replace a node, start it with an empty data directory instead of a snapshot."))
}

// noteForced reports a home that continues from this node's copy alone.
func (r *Replicator) noteForced(home string) {
	r.c.noteIncident(alarm.ReplicationForced.New(
		"All other copies of the sessions of "+ownersMark+" are damaged or were removed. Their most recent messages may be lost or delivered twice."), r.ownerOf(home))
}

// noteLost reports a home that has been given up.
func (c *Cluster) noteLost(owner string) {
	c.log.Error("sessions lost: no member has an intact copy of the home", "peer_node", owner)
	c.noteIncident(alarm.HomeLost.New(
		"No member has an intact copy of the sessions of "+ownersMark+". Their clients get empty sessions, and their queued messages are lost."), owner)
}

// watchLostHomes reports the replicated homes that the metadata has given up since the last call, because their last
// voter has been removed.
func (r *Replicator) watchLostHomes(ctx context.Context) {
	hasRecord := func(node string) bool {
		_, found := r.s.MemberRecord(node)
		return found
	}
	// The tables may be in the middle of a replay while there is no leader, and until they have this node. Cluster.Recover reports its
	// own losses.
	if !r.s.HasLeader() || !hasRecord(r.c.self) || r.abandoned.Load() {
		r.lastHomes = nil
		return
	}
	isLost := func(old raftstore.Home) bool {
		row, found := r.s.View().Home(old.ID)
		return old.Replicated() && (!found || row.Retired) && !slices.ContainsFunc(old.Voters(), hasRecord)
	}
	current := r.s.View().Homes()
	for _, old := range r.lastHomes {
		if isLost(old) && r.s.Sync(ctx) && isLost(old) {
			r.c.noteLost(cmp.Or(old.OwnerName, old.Owner))
		}
	}
	r.lastHomes = current
}

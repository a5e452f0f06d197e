package cluster

import (
	"context"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/cluster/registry"
	"github.com/lacewing-mqtt/lacewing/cluster/replica"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// This file tells the registry which clients a home has while it cannot be adopted. See "A stalled adoption" in DESIGN.md.

// listClients records the clients in this node's copy of a home, once per vacancy.
func (r *Replicator) listClients(ctx context.Context, row raftstore.Home, st replica.Status, vac *vacancy) {
	if st.Role == replica.Learner || !slices.Contains(row.Voters(), r.c.self) || vac.listed.Swap(true) {
		return
	}
	r.background.Go(func() {
		ids, err := r.copies.ClientIDs(ctx, row.ID)
		if err == nil {
			err = r.s.PutClientList(ctx, row, ids)
		}
		if err == nil {
			r.c.log.Info("listed the clients of a home that has not been adopted", "home", row.ID, "peer_node", r.c.nameOf(row.Owner))
			return
		}
		if ctx.Err() == nil {
			r.logFailure("cannot list the clients of a home that has not been adopted", row.ID, err)
		}
		select {
		case <-ctx.Done():
		case <-time.After(listRetryHeartbeats * r.c.o.Heartbeat):
			vac.listed.Store(false)
		}
	})
}

// listRetryHeartbeats is the number of heartbeat intervals between two attempts, each of which reads the whole copy.
const listRetryHeartbeats = 60

// sweepClientLists has the leader delete the lists of homes that run again. It returns false if that has failed.
func (r *Replicator) sweepClientLists(ctx context.Context) bool {
	if !r.s.Leads() {
		return true
	}
	err := r.s.SweepClientLists(ctx)
	if err != nil && ctx.Err() == nil {
		r.c.log.Debug("cannot delete the client list of a home", "err", err)
	}
	return err == nil
}

// rulesOut reports whether the lists of a home's copies show that it has no session for a client.
//
// A committed session is in a quorum of the copies, so the lists are complete if the copies without one are no quorum.
// Otherwise, the list of a copy that was current can lack only a session from the home's last moment, and counts after
// registry.DoubtTimeout.
func rulesOut(v raftstore.View, home, clientID string, now time.Time) bool {
	row, _ := v.Home(home)
	voters, unlisted, waited := 0, 0, false
	for _, k := range row.Copies {
		if !k.Voter {
			continue
		}
		voters++
		switch list, listed := v.ClientList(row, k.Node); {
		case !listed:
			unlisted++
		case list.MayHave(clientID):
			return false
		case !k.Behind && now.Sub(list.Created()) > registry.DoubtTimeout:
			waited = true
		}
	}
	return waited || unlisted < voters && unlisted < quorumOf(voters)
}

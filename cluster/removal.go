package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// This file waits until the homes no longer count a removed node toward their quorums.

// ErrUnfinished means that a membership has changed, but that the change has not taken full effect yet.
var ErrUnfinished = errors.New("unfinished")

// votes describes the homes that still count a removed node as a voter.
type votes struct {
	Owners  []string `json:"owners,omitempty"`  // the names of the homes' owners
	Working bool     `json:"working,omitempty"` // a running node is building a copy of one of them, or handing out its sessions
}

// findVotes returns the homes that count a removed node as a voter. It omits those that cannot change, because their host or a
// quorum of their voters is down. Homes that have lost their owner are included only if lost is set.
func (c *Cluster) findVotes(removed string, lost bool) (v votes) {
	view := c.store.Load().View()
	up := view.HomeLiveness().Up
	isDown := func(node string) bool { return node == removed || node != c.self && !c.isAlive(node) }
	for _, row := range view.Homes() {
		voters, isLost := row.Voters(), row.Adopted || row.Owner == removed
		switch running := slices.DeleteFunc(slices.Clone(voters), isDown); {
		case row.Retired, !slices.Contains(voters, removed), len(running) < quorumOf(len(voters)), isLost && !lost, !isLost && isDown(row.Owner):
			continue
		}
		_, served := up[row.ID]
		building := slices.ContainsFunc(row.Copies, func(k raftstore.Copy) bool { return !k.Voter && !isDown(k.Node) })
		loading := row.Adopted && row.Host != "" && !isDown(row.Host)
		v.Owners = append(v.Owners, c.nameOf(row.Owner))
		v.Working = v.Working || served && building || loading && c.waitOf(row.ID) == nil
	}
	slices.Sort(v.Owners)
	return v
}

// askVotes asks the members of the cluster that this node has left which homes still count it. Any of them can say that none
// does. Work counts only if all agree, because only its host knows that a guest has stalled.
func (c *Cluster) askVotes(ctx context.Context, members []raftstore.Member) (v votes, err error) {
	err = errors.New("no member has confirmed the removal")
	working := true
	for _, m := range members {
		if !c.isAlive(m.ID) {
			continue
		}
		if theirs, _ := c.sendNotes(ctx, m.ID, notes{Left: true}); theirs.Votes != nil { // the next round asks again
			v, err, working = *theirs.Votes, nil, working && theirs.Votes.Working
			if len(v.Owners) == 0 {
				break
			}
		}
	}
	v.Working = working && err == nil
	return v, err
}

// voteInterval is the time between two checks of awaitNoVotes.
const voteInterval = 100 * time.Millisecond

// awaitNoVotes waits until find reports no home. It gives up when ctx ends, or after changeTimeout without progress. Its error
// matches [ErrUnfinished].
func awaitNoVotes(ctx context.Context, name string, find func() (votes, error)) error {
	var last votes
	for progressed := time.Now(); ; {
		v, err := find()
		if err == nil && len(v.Owners) == 0 {
			return nil
		}
		if err == nil {
			if v.Working || !slices.Equal(v.Owners, last.Owners) {
				progressed = time.Now()
			}
			last, err = v, fmt.Errorf("the sessions of %s still count it toward their quorum", strings.Join(v.Owners, ", "))
		}
		if ctx.Err() != nil || time.Since(progressed) > changeTimeout {
			return fmt.Errorf("%w: %s is no longer a member, but %w. Before you stop another node, run lacewing ctl cluster safe-to-stop on it",
				ErrUnfinished, name, err)
		}
		select {
		case <-ctx.Done():
		case <-time.After(voteInterval):
		}
	}
}

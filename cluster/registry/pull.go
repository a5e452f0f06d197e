package registry

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"
	"unique"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// A node that takes over a shard rebuilds its entries by pulling the sessions from each home node. Homes keep reporting
// changes meanwhile, and the cluster's view may change again. Three rules keep a pull from storing outdated entries:
//
//   - A page is merged only under the view for which it was requested. After a change the pull starts again, which is safe
//     because merging a row twice changes nothing.
//   - A report that arrives while a page is in flight may be newer than the page, so it takes precedence unless its fence
//     is lower (trackReports).
//   - Of two sessions for one client, the one with the higher fence wins, in whichever order they are pulled (merge).
//
// A shard is awaiting a node until the node's last page has been merged (finishPull). Until then, a missing entry does not
// show that the client has no session.
//
// The homes are pulled at different times, and sessions move between them meanwhile. Three more rules ensure that a session
// is not overlooked, however late its new home's report is:
//
//   - The owner knows the move's claim, or the new home's page lists the move. A home checks its claim after it has made the
//     move visible to pulls, and gives the move up if the owner has changed (IsClaimValid). For a new session, the check and
//     the creation are one step.
//   - A listed move only says where to look. It never outranks a session (presumedEntry).
//   - If a home turns out to lack a session that it was believed to have, all homes are pulled again (search).

const retryPause = 50 * time.Millisecond // between retries of a call to another registry

// homePull is a running pull, which loads one node's sessions into the shards that are awaiting them. more is set when
// further shards may have started to wait.
type homePull struct{ more bool }

// startPull starts a pull from a node, or makes the running one check for more work.
func (r *Registry) startPull(node string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ctx.Err() != nil {
		return
	}
	if p := r.pulls[node]; p != nil {
		p.more = true
		return
	}
	p := &homePull{}
	r.pulls[node] = p
	r.background.Go(func() { r.pull(node, p) })
}

func (r *Registry) startPulls(v *homeView) {
	for node := range v.sources {
		r.startPull(node)
	}
}

// await makes the shard wait for a pull from the node that begins after this call. The caller holds sh.mu.
func (r *Registry) await(sh *homeShard, node string) {
	if sh.awaiting == nil {
		sh.awaiting = map[string]bool{}
	}
	sh.awaiting[node], sh.round = true, r.rounds.Add(1)
}

// search makes shard n, if this node owns it, unsure about all running homes until they have been pulled again. The caller
// holds the shard's lock, and calls startPulls afterward.
func (r *Registry) search(v *homeView, n int) {
	if v.owner(n) != r.o.Self {
		return
	}
	sh := &r.shards[n]
	if sh.unsure == nil {
		sh.unsure = map[string]bool{}
	}
	for node := range v.sources {
		sh.unsure[node] = true
		r.await(sh, node)
	}
}

// pullAgain pulls a node's sessions again for all shards that track them.
func (r *Registry) pullAgain(node string) {
	v := r.view.Load()
	for n := range r.shards {
		if v.owner(n) != r.o.Self && v.backupOwner(n, node) != r.o.Self {
			continue
		}
		sh := &r.shards[n]
		sh.mu.Lock()
		r.await(sh, node)
		sh.mu.Unlock()
	}
	r.startPull(node)
}

// pull runs until no shard is awaiting the node, or the node is down. It ends under r.mu, and only if more is not set, so
// it cannot miss work that startPull has announced after pendingShards looked.
func (r *Registry) pull(node string, p *homePull) {
	for {
		v := r.appliedView()
		_, up := v.up[node]
		want, found := r.pendingShards(node)
		if !up || !found {
			r.mu.Lock()
			done := !p.more || r.ctx.Err() != nil
			if done {
				delete(r.pulls, node)
			}
			p.more = false
			r.mu.Unlock()
			if done {
				return
			}
			continue
		}
		round := r.rounds.Load()
		err := r.pullPages(v, node, want)
		if err == nil {
			r.finishPull(v, node, want, round)
			continue
		}
		r.log.Debug("cannot pull sessions from node", "id", node, "err", err)
		select {
		case <-r.ctx.Done():
		case <-time.After(retryPause):
		}
		if r.ctx.Err() != nil {
			r.mu.Lock()
			delete(r.pulls, node)
			r.mu.Unlock()
			return
		}
	}
}

// appliedView returns the current view once it has been applied to all shards. Until then, updateShard could delete
// what a pull adds.
func (r *Registry) appliedView() *homeView {
	r.viewMu.Lock()
	defer r.viewMu.Unlock()
	return r.view.Load()
}

// pendingShards returns the shards that are awaiting a node's sessions.
func (r *Registry) pendingShards(node string) (want ShardSet, found bool) {
	for n := range r.shards {
		sh := &r.shards[n]
		sh.mu.Lock()
		if sh.awaiting[node] {
			want.add(n)
			found = true
		}
		sh.mu.Unlock()
	}
	return want, found
}

// pullPages merges all of a node's sessions in the wanted shards.
func (r *Registry) pullPages(v *homeView, node string, want ShardSet) error {
	for from := ""; ; {
		r.trackReports(node, &want, true)
		page, err := r.fetchPage(v, node, want, from)
		if err == nil && r.view.Load() != v {
			err = fmt.Errorf("%w: the liveness table changed during the pull", ErrUnavailable)
		}
		if err == nil {
			for _, row := range page.Rows {
				r.merge(v, node, row)
			}
			for _, m := range page.Moved {
				r.mergeMoved(v, node, m)
			}
			r.stats.pulled.Add(int64(len(page.Rows)))
		}
		r.trackReports(node, &want, false)
		if err != nil {
			return err
		}
		if from = page.Next; from == "" {
			return nil
		}
	}
}

func (r *Registry) fetchPage(v *homeView, node string, want ShardSet, from string) (Page, error) {
	if node == r.o.Self {
		return r.ServePull(node, v.epoch, want, from)
	}
	ctx, cancel := context.WithTimeout(r.ctx, 5*callTimeout)
	defer cancel()
	return r.o.Calls.Pull(ctx, node, v.epoch, want, from)
}

// trackReports starts or stops recording which clients a node reports while a page is in flight. Such a report may be
// newer than the page.
func (r *Registry) trackReports(node string, want *ShardSet, begin bool) {
	for n := range r.shards {
		if !want.has(n) {
			continue
		}
		sh := &r.shards[n]
		sh.mu.Lock()
		if begin {
			if sh.reported == nil {
				sh.reported = map[string]reportedClients{}
			}
			sh.reported[node] = reportedClients{}
		} else {
			delete(sh.reported, node)
			if len(sh.reported) == 0 {
				sh.reported = nil
			}
		}
		sh.mu.Unlock()
	}
}

// finishPull marks the shards as complete for a node.
func (r *Registry) finishPull(v *homeView, node string, want ShardSet, round uint64) {
	row, searches := r.o.Home(node), false
	for n := range r.shards {
		if !want.has(n) {
			continue
		}
		sh := &r.shards[n]
		sh.mu.Lock()
		if r.view.Load() == v && sh.epoch == v.epoch && sh.round <= round {
			if sh.dropUnlisted(v.incarnations[node], row) {
				r.search(v, n)
				searches = true
			}
			maps.DeleteFunc(sh.claims, func(_ string, c *homeClaim) bool { return c.orphaned && c.node == node })
			delete(sh.unsure, node)
			if len(sh.unsure) == 0 {
				sh.unsure = nil
			}
			delete(sh.awaiting, node)
			if len(sh.awaiting) == 0 {
				sh.awaiting, sh.fresh = nil, false
			}
		}
		sh.mu.Unlock()
	}
	if searches {
		r.startPulls(v)
	}
}

// dropUnlisted deletes the entries from a home's earlier incarnations, whose sessions it no longer has. It reports whether any was
// persistent. The caller holds sh.mu.
//
// A replicated home may still have to forward the will or the messages of a session that has ended, although its journal has no trace of
// that session. The entry therefore becomes a presumed one, so that the client's next claim waits for the home's links. It lasts until a
// guest is retired, or until the next restart of any other home.
func (sh *homeShard) dropUnlisted(home unique.Handle[incarnation], row raftstore.Home) (persistent bool) {
	for id, e := range sh.entries {
		if e.home == home || e.home.Value().node != home.Value().node {
			continue
		}
		persistent = persistent || !e.transient
		mayForward := row.Adopted || (row.Replicated() && !e.fence.IsPresumed())
		if mayForward && !e.transient {
			sh.entries[id] = presumedEntry(e.fence, home)
		} else {
			delete(sh.entries, id)
		}
	}
	return persistent
}

// merge adds a pulled session to its shard. If two nodes have a session for the client, the node with the lower fence
// is ordered to discard it.
func (r *Registry) merge(v *homeView, node string, row Row) {
	n := shardOf(row.ClientID)
	sh := &r.shards[n]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	decides := v.backupOwner(n, node) == r.o.Self
	if !decides && v.owner(n) != r.o.Self || r.view.Load() != v {
		return
	}
	if f, reported := sh.reported[node][row.ClientID]; reported && !f.Before(row.Fence) { // a newer report has overtaken this page
		return
	}
	inc := v.incarnations[node]
	e, known := sh.entries[row.ClientID]
	if row.Held && (decides || v.backupOwner(n, node) == "") {
		// If this node has an entry from the home's earlier incarnation, it has already taken over the will, so the
		// home must drop its copy. Without an entry, the home must publish the will itself.
		switch same := known && !e.fence.Before(row.Fence) && e.home.Value().node == node; {
		case !same:
			r.sendOrder(node, OrderPublishWill, row.ClientID, row.Fence)
		case e.home != inc:
			r.sendOrder(node, OrderDropWill, row.ClientID, row.Fence)
		}
	}
	if w := sh.wills[row.ClientID]; w != nil && (w.fence.Before(row.Fence) || w.fence == row.Fence && w.home.Value().boot == inc.Value().boot && w.w.Delay > 0) {
		delete(sh.wills, row.ClientID) // the client has reconnected, or its node has returned within the delay
	}
	mine := r.newEntry(row.Presence, row.Fence, inc)
	switch {
	case !known:
		sh.put(row.ClientID, mine)
	case e.home.Value().node == node:
		if e.home != inc || !row.Fence.Before(e.fence) { // a node that crashed may not have persisted the latest fence
			sh.put(row.ClientID, mine)
		}
	case e.fence.Before(row.Fence):
		if _, up := v.up[e.home.Value().node]; up {
			r.sendOrder(e.home.Value().node, OrderDiscard, row.ClientID, row.Fence)
		}
		sh.put(row.ClientID, mine)
	case e.fence == row.Fence && row.Fence != engine.Fence{}:
		// A fence is issued only once, so this is one session. Its old home may have reported it during its move.
		if !v.isUp(e.home) {
			sh.put(row.ClientID, mine)
		}
	default:
		f := e.fence
		if f == row.Fence { // both sessions were accepted without a quorum
			f = engine.Fence{Epoch: f.Epoch, Count: f.Count + 1}
		}
		r.sendOrder(node, OrderDiscard, row.ClientID, f)
	}
}

// mergeMoved points a client's entry to the other node of a move. Either the session has moved to that node, which may
// have failed before reporting it, or it was moving from there when the pulled node failed.
func (r *Registry) mergeMoved(v *homeView, node string, m Move) {
	n := shardOf(m.ClientID)
	sh := &r.shards[n]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if _, reported := sh.reported[node][m.ClientID]; reported || v.owner(n) != r.o.Self || r.view.Load() != v || m.To == node {
		return
	}
	if e, known := sh.entries[m.ClientID]; known {
		newer := e.fence.Before(m.Fence) || e.fence == m.Fence && e.home != v.incarnations[node] // an entry from an earlier incarnation predates the move
		if e.home.Value().node != node || !newer {
			return // the entry is at least as recent, or its own home will update it
		}
	}
	inc, up := v.incarnations[m.To]
	if !up {
		inc = unique.Make(incarnation{node: m.To})
	}
	sh.put(m.ClientID, presumedEntry(m.Fence, inc))
}

// ServePull returns a page of this node's sessions in the wanted shards, starting at the client ID begin.
// The sessions and the moves are two lists sorted by client ID. Both are cut at the same ID, which the next page begins with.
func (r *Registry) ServePull(from string, epoch uint64, want ShardSet, begin string) (Page, error) {
	v := r.view.Load()
	if err := v.checkCaller(from, epoch); err != nil {
		return Page{}, err
	}
	if l := v.up[r.o.Self]; l.Boot != r.o.Boot {
		return Page{}, fmt.Errorf("%w: %w", ErrUnavailable, errNotUp)
	}
	// An owner that has restarted does not know the wills that this node has scheduled as its backup owner. It grants claims after
	// this pull, so those wills must get their timestamps first. Otherwise they would replace the clients' next retained messages.
	if _, hasFailed := v.downAt[from]; hasFailed {
		r.appliedView()
		r.publishDueWills(func(n int) bool { return want.has(n) && v.owner(n) == from })
	}
	var p Page
	end := "" // set if the page is cut short by the number of moves
	r.o.Sessions.MovedFrom(begin, func(id string, f engine.Fence, to string) bool {
		if len(p.Moved) >= rowsPerPage {
			end = id
			return false
		}
		if want.has(shardOf(id)) {
			p.Moved = append(p.Moved, Move{id, f, to})
		}
		return true
	})
	seen, bytes := 0, 0
	r.o.Sessions.ClaimsFrom(begin, func(id string, f engine.Fence, presence engine.Presence, held bool) bool {
		if seen++; seen > scanPerPage || len(p.Rows) >= rowsPerPage || bytes > bytesPerCall || end != "" && id >= end {
			p.Next = id
			return false
		}
		if want.has(shardOf(id)) {
			presence = r.limitPresence(id, presence)
			bytes += len(id) + willSize(presence.Will)
			p.Rows = append(p.Rows, Row{id, f, presence, held})
		}
		return true
	})
	if end != "" && (p.Next == "" || end < p.Next) {
		p.Next = end
	}
	if p.Next != "" {
		p.Moved = slices.DeleteFunc(p.Moved, func(m Move) bool { return m.ClientID >= p.Next })
	}
	return p, nil
}

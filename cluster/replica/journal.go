package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/store"
)

// maxMembers limits the nodes in SetCopies.
const maxMembers = 9

var (
	errNotElected = fmt.Errorf("%w: this node has not been elected yet; start the nodes that hold the other copies", ErrNoQuorum)
	errSilent     = fmt.Errorf("%w: too few of its copies are reachable and can write; start or repair the nodes that hold them, or check the network", ErrNoQuorum)
	errAbandoned  = fmt.Errorf("%w: %w: this node has left its cluster", engine.ErrSuperseded, ErrNoQuorum)
	errStalled    = fmt.Errorf("%w: its copies answer, but do not finish their writes; check the disks of their nodes and the network", ErrNoQuorum)
	errCopiesFull = fmt.Errorf("%w: the disks that hold its other copies are full; free disk space on those nodes", engine.ErrStoreFull)
)

// Journal is the store of one engine. It is plain until SetCopies names other nodes. Once it is replicated, a change is
// committed when a quorum has it on disk, and the Journal ends with the term in which it began.
type Journal struct {
	*store.Disk

	n     *Node
	guest bool
	group atomic.Pointer[group] // nil while the journal is plain
	term  atomic.Uint64

	ready, done chan struct{}
	progress    chan struct{} // wakes Await
	busy        chan struct{} // held by convert and Close, before the node's gate
	closeErr    error
	closing     atomic.Bool
	abandoned   atomic.Bool // see Abandon
	closed      atomic.Bool
	holding     atomic.Pointer[error] // see Holding

	pages    pageSet
	fetching chan struct{} // held while a file from another copy is written

	// The group's lock guards the fields below.
	feed        *store.Feed
	cause       error
	converted   bool         // it was plain, so it has always been ready
	loaded      *store.Point // the end of what the engine has loaded; nil before that
	due         bool         // staged changes should be proposed
	discard     *store.Point // should be proposed after them
	batches     []batch      // proposed and not yet committed, in order
	numbered    int          // how many of them have their index
	waitingAt   time.Time    // since when the first of them has waited
	quorumErr   error
	quorumAt    time.Time // when quorumErr was last nil
	pagesLoaded bool
	pagesFor    uint64 // one more than the index of the configuration that pages.copies follows, or 0
	campaign
	placement
}

// batch is an entry with changes of the engine, and the engine's position after them.
type batch struct {
	index uint64
	end   engine.Position
}

func newJournal(n *Node) *Journal {
	return &Journal{n: n, ready: make(chan struct{}), done: make(chan struct{}), progress: make(chan struct{}, 1), busy: make(chan struct{}, 1), fetching: make(chan struct{}, 1)}
}

// newJournal returns a Journal that waits for the leadership.
func (g *group) newJournal(guest bool) (j *Journal, err error) {
	stopped := g.do(func() {
		switch {
		case g.journal != nil:
			err = ErrHosted
		case guest && g.damage != nil:
			err = g.damage
		case guest && !g.config().isVoter(g.Copy):
			err = ErrNotVoter
		default:
			j = newJournal(g.n)
			j.guest, j.openedAt, j.feed = guest, g.now, g.log.NewFeed(replicator{j})
			j.Disk = j.feed.Disk()
			j.group.Store(g)
			g.journal = j
		}
	})
	if j != nil {
		return j, nil // if the group has just failed, that has ended j
	}
	return nil, cmp.Or(stopped, err)
}

// Home returns the ID of the home, or "" while the journal is plain.
func (j *Journal) Home() string {
	if g := j.group.Load(); g != nil {
		return g.home
	}
	return ""
}

// Lead waits until the journal is ready. It returns ErrAdopted if the owner's home has been adopted. The campaign goes
// on after ctx has ended.
//
// An engine may load a journal that is not ready. It then gets this copy's log, of which the end may never be committed,
// and Err reports ErrNoQuorum. If the elected log turns out to be different, the journal ends with ErrDeposed.
func (j *Journal) Lead(ctx context.Context) error {
	select {
	case <-j.ready:
	case <-j.done:
	case <-ctx.Done():
	}
	if err := j.Cause(); err != nil {
		return err
	}
	select {
	case <-j.ready:
		return nil
	default:
		return ctx.Err()
	}
}

// Ready is closed once this node leads and everything in the log is committed. A plain journal is always ready.
func (j *Journal) Ready() <-chan struct{} { return j.ready }

// Term returns the raft term of the journal's engine, or 0 if the journal is plain or not ready. No other engine of the
// home has the same term, and later ones have a higher term.
func (j *Journal) Term() uint64 { return j.term.Load() }

// Done is closed when the engine has to stop. Committed does not advance after that.
func (j *Journal) Done() <-chan struct{} { return j.done }

// Cause returns nil until Done is closed. It then returns ErrDeposed, ErrAdopted, ErrResigned, ErrClosed, or the failure
// of the copy.
func (j *Journal) Cause() error {
	select {
	case <-j.done:
		return j.cause
	default:
		return nil
	}
}

// Load is like LoadParts, but returns the whole state at once.
func (j *Journal) Load() (*engine.Stored, error) {
	parts, err := j.LoadParts()
	if err != nil {
		return nil, err
	}
	return parts.Whole(), nil
}

// LoadParts replays the journal. If the copy turns out to be damaged, the journal ends. The copy still votes, so that
// another can be elected.
func (j *Journal) LoadParts() (*engine.StoredParts, error) {
	parts, err := j.Disk.LoadParts()
	if g := j.group.Load(); g != nil && isDamage(err) {
		_ = g.do(func() { // it may have stopped already
			g.noteDamage(err)
			j.end(err)
		})
	}
	if err == nil {
		j.loadPages(parts.Pages)
	}
	return parts, err
}

// SetCopies names the nodes that should hold a copy, and returns without waiting for them; see Status.Settled. This node
// is always one of them. The wish lasts as long as the Journal.
//
// If other nodes are named, a plain journal becomes the replicated home with the given ID. Its engine must have started.
// That ID must never be used for another journal.
func (j *Journal) SetCopies(home string, nodes []string) error {
	wanted := append(slices.Clone(nodes), j.n.o.Node)
	slices.Sort(wanted)
	if wanted = slices.Compact(wanted); len(wanted) > maxMembers || wanted[0] == "" {
		return fmt.Errorf("set the copies of %s: invalid nodes %q", home, nodes)
	}
	if j.group.Load() == nil {
		if len(wanted) == 1 {
			return nil
		}
		if err := j.convert(home); err != nil {
			return fmt.Errorf("replicate the journal: %w", err)
		}
	}
	g := j.group.Load()
	if g.home != home {
		return fmt.Errorf("set the copies of %s: the journal belongs to home %s", home, g.home)
	}
	return g.do(func() {
		if !slices.Equal(j.wanted, wanted) {
			j.wanted, j.settled = wanted, false
		}
	})
}

// convert makes a plain journal the only voter of a new group.
func (j *Journal) convert(home string) error {
	n := j.n
	if err := checkHome(home); err != nil {
		return err
	}
	j.busy <- struct{}{}
	defer func() { <-j.busy }()
	if err := n.enter(); err != nil {
		return err
	}
	defer n.leave()
	if j.closed.Load() {
		return ErrClosed
	}
	if j.group.Load() != nil {
		return nil
	}
	if _, err := n.fs.List(n.copyDir(home)); err == nil {
		return fmt.Errorf("this node has a copy of another journal with the home ID %s", home)
	}
	m := meta{Home: home, Group: randomID(), Copy: randomID()}
	m.Config = config{Voters: []uint64{m.Copy}, Nodes: map[uint64]string{m.Copy: n.o.Node}, Host: n.o.Node}
	// The log starts after a first entry that no copy holds, so a new copy always begins with a snapshot.
	first := store.Point{Index: 1, Term: 1}
	log, feed, err := j.Convert(store.LogState{Term: 1, Commit: 1, Base: first, Meta: encode(m)}, replicator{j})
	if err != nil {
		return err
	}
	g, err := newGroup(n, true, log, nil)
	if err != nil {
		panic(err) // the state is the one above
	}
	first.Position = j.Committed()
	j.feed, j.converted, j.loaded, g.journal = feed, true, &first, j
	j.group.Store(g)
	n.add(g)
	feed.Resume()
	g.logger.Info("journal is being converted for replication")
	return nil
}

// Close commits the staged changes and ends the journal. A replicated copy stays in its group. The lack of a quorum is
// logged and is not an error, because nothing that has been acknowledged depends on it.
func (j *Journal) Close() error {
	j.busy <- struct{}{}
	defer func() { <-j.busy }()
	if j.closed.Load() {
		return j.closeErr
	}
	j.closing.Store(true)
	j.closeErr = j.Disk.Close()
	if g := j.group.Load(); g != nil {
		if errors.Is(j.closeErr, ErrNoQuorum) { // usual for the last node of a cluster that is being stopped
			g.logger.Info("journal closed without a quorum; no acknowledged message is affected", "err", j.closeErr)
			j.closeErr = nil
		}
		g.mu.Lock()
		j.end(ErrClosed)
		g.journal = nil
		g.mu.Unlock()
	} else {
		j.cause = ErrClosed
		close(j.done)
	}
	j.closed.Store(true)
	j.n.o.Changed()
	return j.closeErr
}

// host returns the Journal whose engine may commit, or nil.
func (g *group) host() *Journal {
	if j := g.journal; j != nil && j.cause == nil && j.Term() != 0 {
		return j
	}
	return nil
}

// seeker returns the Journal that waits for the leadership, or nil.
func (g *group) seeker() *Journal {
	if j := g.journal; j != nil && j.cause == nil && j.Term() == 0 {
		return j
	}
	return nil
}

// serveJournal brings the Journal up to date with raft, which has nothing to report.
func (g *group) serveJournal() {
	if j := g.seeker(); j != nil {
		g.seek(j)
	}
	if j := g.host(); j != nil {
		j.advance()
	}
	j := g.journal
	switch {
	case j == nil || j.cause != nil:
		g.handOver()
		return
	case j.Term() == 0 && !j.converted:
		j.feed.SetErr(errNotElected)
	case j.Holding() != nil:
		j.feed.SetErr(g.log.Err())
	default:
		j.feed.SetErr(cmp.Or(j.quorumErr, g.log.Err()))
	}
	select {
	case j.progress <- struct{}{}:
	default:
	}
}

// begin lets the engine commit in the current term.
func (j *Journal) begin() {
	g := j.group.Load()
	if j.loaded != nil && !j.matchesLog() {
		j.end(ErrDeposed)
		return
	}
	g.usedTerm = g.state.Term
	j.term.Store(g.state.Term)
	if j.loaded != nil {
		j.feed.Commit(j.loaded.Position)
	}
	if !j.converted {
		j.feed.SetErr(g.log.Err())
		close(j.ready)
	}
	g.logger.Info("leading a replicated journal", "term", g.state.Term, "adopted", j.guest)
}

// matchesLog reports whether the engine has loaded exactly the batches of the log, which is committed.
func (j *Journal) matchesLog() bool {
	g := j.group.Load()
	term, ok := g.log.Term(j.loaded.Index)
	return ok && term == j.loaded.Term && g.lastBatch <= j.loaded.Index
}

// advance reports new commits to the engine, and proposes what it has staged meanwhile.
func (j *Journal) advance() {
	g := j.group.Load()
	if g.role != raft.StateLeader || g.state.Term != j.Term() {
		g.logger.Warn("journal deposed by a higher term", "term", g.state.Term)
		j.end(ErrDeposed)
		return
	}
	j.followMembers()
	n := 0
	for n < j.numbered && j.batches[n].index <= g.commit {
		n++
	}
	if n > 0 {
		j.feed.Commit(j.batches[n-1].end)
		j.batches, j.numbered, j.waitingAt = slices.Delete(j.batches, 0, n), j.numbered-n, g.now
	}
	if j.quorumErr != nil {
		g.checkQuorum(j)
	}
	if j.due && g.log.Staged()-g.log.Written() < maxUnwritten && g.mayPropose(len(j.batches)) {
		j.propose()
	}
	if p := j.discard; p != nil {
		j.propose()
		if j.cause == nil && g.raft.Propose(control{Discard: new(base(*p))}.data()) == nil {
			j.discard = nil
		}
	}
}

// propose appends everything that is staged to the log.
func (j *Journal) propose() {
	g := j.group.Load()
	j.due = false
	if len(j.batches) == 0 {
		j.waitingAt = g.now
	}
	g.noteProposal()
	var failed error
	j.feed.Take(func(data []byte, end engine.Position) {
		if failed == nil { // raft copies the data
			failed = g.raft.Propose(data)
			j.batches = append(j.batches, batch{end: end})
		}
	})
	if failed != nil {
		j.end(fmt.Errorf("%w: %w", ErrDeposed, failed))
	}
}

// numberBatch records the index that raft has given to the next proposed batch.
func (j *Journal) numberBatch(index uint64) {
	j.batches[j.numbered].index = index
	j.numbered++
}

// Abandon notes that the node has left its cluster on purpose, so the loss of the quorum is no longer reported as a failure.
func (j *Journal) Abandon() { j.abandoned.Store(true) }

// checkQuorum sets j.quorumErr.
func (g *group) checkQuorum(j *Journal) {
	c := g.config()
	var err error
	switch {
	case !c.hasQuorum(g.active):
		err, j.waitingAt = errSilent, g.now // copies that return get the full time to write
	case len(c.Voters) > 1 && (len(j.batches) > 0 || j.due) && !g.within(j.waitingAt, stallAfter):
		err = errStalled
	case !c.hasQuorum(func(id uint64) bool { return id == g.Copy || g.active(id) && g.peerOf(id).flags&flagFull == 0 }):
		err = errCopiesFull
	}
	if err != nil && j.abandoned.Load() {
		err = errAbandoned
	}
	if j.quorumErr == nil {
		j.quorumAt = g.now
	}
	held, holds := j.Holding() != nil, g.mayHold(j, err)
	switch {
	case err == j.quorumErr && holds == held:
		return
	case err == errAbandoned, j.closing.Load(): // Close reports it, and no client is left to reject
	case holds:
		g.logger.Warn("journal has no quorum: delaying acknowledgments", "err", err)
	case err != nil:
		g.logger.Error("journal has no quorum: rejecting messages that must be persisted", "err", err)
	default:
		g.logger.Info("journal has a quorum again")
	}
	j.quorumErr = err
	if holds {
		j.holding.Store(new(err))
	} else if held {
		j.feed.SetErr(cmp.Or(err, g.log.Err())) // first, so that the engine never sees a healthy journal in between
		j.holding.Store(nil)
	}
}

// mayHold reports whether err is a disturbance that may pass by itself. Copies that report failed writes are not one.
func (g *group) mayHold(j *Journal, err error) bool {
	givenUp := j.quorumErr != nil && j.Holding() == nil
	if givenUp || g.n.o.HoldLimit == nil || (err != errSilent && err != errStalled) {
		return false
	}
	mayWrite := func(id uint64) bool {
		p := g.peerOf(id)
		return p == nil || p.flags&flagFailing == 0
	}
	return g.config().hasQuorum(mayWrite) && g.now.Sub(j.quorumAt) < g.n.o.HoldLimit()
}

// Holding returns why the journal cannot commit, as long as Err does not report that yet; see Options.HoldLimit.
func (j *Journal) Holding() error {
	if err := j.holding.Load(); err != nil {
		return *err
	}
	return nil
}

// end stops the engine's commits for good.
func (j *Journal) end(cause error) {
	if j.cause == nil {
		j.cause = cause
		err := fmt.Errorf("%w: %w", ErrNoQuorum, cause)
		if cause == ErrAdopted || cause == ErrDeposed || cause == ErrResigned { // a wrapped one has a failed copy as its cause
			err = fmt.Errorf("%w: %w", engine.ErrSuperseded, err)
		}
		j.feed.SetErr(err)
		j.holding.Store(nil)
		close(j.done)
	}
}

// replicator is a Journal as its feed sees it.
type replicator struct{ j *Journal }

func (r replicator) Loaded(last store.Point) (err error) {
	j, g := r.j, r.j.group.Load()
	stopped := g.do(func() {
		if last.Index < g.needs && j.Term() == 0 {
			err = fmt.Errorf("%w; start the nodes that hold the other copies", ErrIncomplete)
			return
		}
		j.loaded = &last
		if g.host() == j && j.matchesLog() {
			j.feed.Commit(last.Position)
		} else if g.host() == j { // it was elected during the load
			j.end(ErrDeposed)
		}
	})
	return cmp.Or(stopped, err)
}

func (r replicator) Propose() {
	_ = r.j.group.Load().do(func() { r.j.due = true }) // a group that has stopped has ended the journal
}

func (r replicator) Discard(p store.Point) {
	_ = r.j.group.Load().do(func() { r.j.discard = &p }) // likewise
}

func (r replicator) Await(p engine.Position) error {
	j, g := r.j, r.j.group.Load()
	timeout := time.NewTimer(g.heartbeats(stallAfter))
	defer timeout.Stop()
	for committed := false; ; {
		if err := cmp.Or(j.Holding(), j.Err()); !committed && j.Committed() >= p {
			committed = true
			timeout.Reset(g.heartbeats(1)) // for this node's own disk
		} else if !committed && errors.Is(err, ErrNoQuorum) {
			return err
		}
		if committed && g.log.Written() == g.log.Staged() {
			return nil
		}
		select {
		case <-j.progress:
		case <-j.done:
			if j.Committed() >= p {
				return nil
			}
			return j.Err()
		case <-timeout.C:
			if g.failing() {
				return g.log.Err()
			}
			if j.Committed() >= p {
				return nil
			}
			return errStalled
		}
	}
}

var (
	_ engine.PartsStore = (*Journal)(nil)
	_ store.Replicator  = replicator{}
)

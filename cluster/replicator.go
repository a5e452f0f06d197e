package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/cluster/replica"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

const (
	// copiesDir is the subdirectory of the data directory that holds the copies of other nodes' journals.
	copiesDir = "replicas"
	// votesDir is the subdirectory for replica.Options.VotesDir. It is not in copiesDir, which an operator may delete.
	votesDir = "votes"

	replicationInterval = 250 * time.Millisecond // between two rounds while something is in progress
	// retiredCopyTimeout gives a guest the time to close its journal, for which it needs the copies.
	retiredCopyTimeout = 3 * time.Second
	// unusedCopyTimeout is how long a copy that its home no longer lists is kept. The home's host writes that list within
	// seconds, so the copy cannot be one that is about to be listed.
	unusedCopyTimeout = 30 * time.Second
	// unknownCopyTimeout is how long the copy of a home without a row is kept. If the metadata was lost, the home's
	// owner writes the row again in this time.
	unknownCopyTimeout = 10 * time.Minute
)

// ReplicatorOptions configure a [Replicator]. All fields are required.
type ReplicatorOptions struct {
	Store store.Options // of the node's own journal
	// LeadTimeout is how long the start waits for a quorum of the own journal's copies.
	LeadTimeout time.Duration
	// MaxUnwritten is passed to package replica, and may be 0.
	MaxUnwritten int64
	// HasRoom reports whether the node has the given number of bytes of memory to spare.
	HasRoom func(bytes int64) bool
	// HomeBytes estimates the memory that another node needs to adopt the home of this node's engine, or of one of its guests. It is not
	// called before Start.
	HomeBytes func(*engine.Engine) int64
	// Capacity measures the node's load and its room. It is not called before Start.
	Capacity func() api.PeerCapacity
	// Restart is called at most once, after the node's engine has been halted and as soon as delaysRestart allows it. The node
	// must then be closed and started again.
	Restart func(reason error)
}

// A Replicator manages this node's part of replicated sessions: its own journal, the copies that it stores for other
// homes, and the guests that it runs for lost ones. Package replica decides who may write to a journal. The Replicator
// decides where the copies go and when a home is adopted, and records the outcome in the metadata.
type Replicator struct {
	c      *Cluster
	s      *raftstore.Store
	o      ReplicatorOptions
	copies *replica.Node
	own    *hosted
	wake   chan struct{}

	mu         sync.Mutex
	conns      map[net.Conn]string      // guarded by mu: incoming connections, with the ID of their node
	guests     map[string]bool          // guarded by mu: the homes that this node is adopting or hosting
	unfinished map[string]*api.HomeWait // guarded by mu: by home ID, what a guest that makes no progress is waiting for

	// Used by the loop only.
	vacancies map[string]*vacancy  // by home ID
	unused    map[string]time.Time // by home ID: since when the local copy has had no purpose
	sizes     map[string]int64     // by home ID: the memory that it needs, as its host last reported
	lastHomes []raftstore.Home     // see watchLostHomes
	alarms    replicationAlarms

	opened     time.Time
	abandoned  atomic.Bool // see Cluster.abandonHome
	caughtUp   atomic.Bool // see checkCopiesCurrent
	failureLog loglimit.Limiter

	restart    sync.Once
	background sync.WaitGroup
	stop       context.CancelFunc
}

// OpenReplicator opens the copies on this node and the node's own journal. If the node has lost its home, it continues
// with a new, empty one. Call it after [Cluster.Start], and close it before the cluster.
func (c *Cluster) OpenReplicator(ctx context.Context, o ReplicatorOptions) (*Replicator, error) {
	r := &Replicator{
		c: c, s: c.store.Load(), o: o, wake: make(chan struct{}, 1), stop: func() {},
		conns: map[net.Conn]string{}, guests: map[string]bool{}, unfinished: map[string]*api.HomeWait{},
		vacancies: map[string]*vacancy{}, unused: map[string]time.Time{}, sizes: map[string]int64{},
		alarms: replicationAlarms{since: map[string]time.Time{}}, opened: time.Now(),
	}
	var err error
	r.copies, err = replica.Open(replica.Options{
		Node: c.self, Dir: filepath.Join(c.o.Dir, copiesDir), Store: o.Store, Dial: r.dial, Heartbeat: c.o.Heartbeat / 2, Logger: c.log,
		Changed: func() { wake(r.wake) }, Unusable: r.noteUnusable, Flawed: r.noteFlaw, HoldLimit: c.holdLimit, RoundTrip: c.leastRoundTrip,
		MaxUnwritten: o.MaxUnwritten, VotesDir: filepath.Join(c.o.Dir, votesDir),
	})
	if err != nil {
		return nil, err
	}
	c.mux.handle(Replica, r.accept)
	if r.own, err = r.openOwn(ctx); err != nil {
		return nil, errors.Join(err, r.Close())
	}
	c.replicator.Store(r)
	return r, nil
}

func (r *Replicator) dial(ctx context.Context, node string) (net.Conn, error) {
	if !r.c.isMember(node) {
		return nil, fmt.Errorf("node %s is not a member", node)
	}
	return r.c.dialNode(ctx, node, Replica)
}

func (r *Replicator) accept(conn net.Conn, from Hello) {
	if !r.c.isMember(from.ID) {
		conn.Close()
		return
	}
	r.mu.Lock()
	r.conns[conn] = from.ID
	r.mu.Unlock()
	r.c.background.Go(func() { // the mux limits the number of connections whose handler has not returned
		r.copies.Accept(conn, from.ID)
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.conns, conn)
	})
}

// Start begins to maintain the copies and to adopt lost homes. It opens the node's home as soon as the journal has a
// quorum, the node does not stand aside and the home is not pending, and then marks the node ready.
func (r *Replicator) Start(h *Home) {
	ctx, stop := context.WithCancel(r.c.ctx)
	r.stop, r.own.home, r.own.isNew = stop, h, len(h.o.Engine.Links()) == 0
	hasRestartedUncopied := r.own.id != r.c.self && r.awaitsCopies()
	r.own.needsVoter = r.own.isNew || hasRestartedUncopied
	j := r.own.journal
	open := func() {
		h.Open()
		r.c.SetReady(true)
	}
	mustWait := func() bool { return r.c.isSelfExcluded() || r.isPending() }
	atOnce := j.Ready()
	if mustWait() {
		atOnce = nil
	}
	select {
	case <-atOnce:
		open()
	default:
		r.background.Go(func() {
			select {
			case <-j.Ready():
				if pollWhile(ctx, mustWait) == nil && j.Cause() == nil {
					open()
				}
			case <-ctx.Done():
			}
		})
	}
	r.background.Go(func() {
		select {
		case <-j.Done():
			r.giveUp(j.Cause())
		case <-ctx.Done():
		}
	})
	r.background.Go(func() { r.run(ctx) })
}

// giveUp halts the node's own engine, whose term has ended, and has the node restarted.
func (r *Replicator) giveUp(reason error) {
	r.restart.Do(func() {
		r.c.SetReady(false)
		r.own.home.withdraw()
		r.own.home.o.Engine.Halt()
		halted := time.Now()
		r.c.background.Go(func() {
			if pollWhile(r.c.ctx, func() bool { return r.delaysRestart(halted) }) == nil {
				r.o.Restart(reason)
			}
		})
	})
}

func (r *Replicator) run(ctx context.Context) {
	for {
		homes, liveness := r.s.Watch(raftstore.Homes), r.s.Watch(raftstore.LivenessTable)
		members, leadership := r.s.Watch(raftstore.Members), r.s.Watch(raftstore.Leadership)
		open := r.own.home.open.Load()
		r.closeForeignConns()
		err := r.maintainOwn(ctx)
		if err != nil && ctx.Err() == nil {
			r.c.log.Debug("cannot update the copies of this node's sessions", "err", err)
		}
		for _, st := range r.copies.Status() {
			if !st.Own {
				r.tendCopy(ctx, st)
			}
		}
		swept := r.sweepClientLists(ctx)
		r.watchLostHomes(ctx)
		r.sampleNetwork()
		r.updateAlarms()
		select {
		case <-ctx.Done():
			return
		case <-r.nextRound(err != nil || !open || !swept):
		case <-r.wake:
		case <-homes:
		case <-liveness:
		case <-members:
		case <-leadership:
		}
	}
}

// nextRound returns a channel for the loop's next round, which comes soon if the last one has left something to retry.
func (r *Replicator) nextRound(retry bool) <-chan time.Time {
	h := r.own
	if retry || len(r.vacancies)+len(r.unused)+len(h.lagging) > 0 || !h.unsettled.IsZero() || !h.tooSmall.IsZero() || r.abandoned.Load() || r.awaitsCopies() {
		return r.c.nextRound(true, replicationInterval)
	}
	return r.c.nextRound(len(r.alarms.since) > 0, r.c.o.Heartbeat)
}

// closeForeignConns disconnects the nodes that are no longer members. One that keeps running would otherwise stay the
// leader of its journal, which could then not be adopted.
func (r *Replicator) closeForeignConns() {
	r.mu.Lock()
	conns := maps.Clone(r.conns)
	r.mu.Unlock()
	var members []string
	for _, m := range r.s.Members() {
		members = append(members, m.ID)
	}
	for conn, node := range conns {
		if !slices.Contains(members, node) {
			conn.Close()
		}
	}
	r.copies.DisconnectAllBut(members) // a leader also sends on the connections that its followers have dialed
}

// tendCopy adopts or deletes the local copy of another home if the time has come.
func (r *Replicator) tendCopy(ctx context.Context, st replica.Status) {
	r.mu.Lock()
	hosting := r.guests[st.Home]
	r.mu.Unlock()
	v := r.s.View()
	row, _ := v.Home(st.Home)
	r.copies.CheckInherited(st.Home, row.Inherited)
	if r.isServed(v, row) {
		delete(r.vacancies, st.Home)
	} else if vac := r.vacancies[st.Home]; vac != nil {
		vac.noteLoads(r.c.loadsOf(st.Home), time.Now())
	}
	if bytes, known := r.c.homeBytes(row.Owner, row.ID); known && !row.Adopted {
		r.sizes[st.Home] = bytes
	} else if bytes, known := r.c.homeBytes(row.Host, row.ID); known { // a guest that only keeps pages needs little memory
		r.sizes[st.Home] = min(bytes, cmp.Or(r.sizes[st.Home], st.Bytes))
	}
	if hosting || !r.s.HasLeader() {
		return
	}
	if !r.isUnused(st) {
		r.considerAdoption(ctx, st)
		return
	}
	if !r.s.Sync(ctx) || !r.isUnused(st) {
		return
	}
	if err := r.copies.Drop(st.Home); err != nil {
		r.unused[st.Home] = time.Now()
		r.logFailure("cannot delete a copy that is no longer needed", st.Home, err)
		return
	}
	delete(r.unused, st.Home)
	delete(r.vacancies, st.Home)
	delete(r.sizes, st.Home)
	r.c.log.Info("copy deleted", "home", st.Home)
}

// isUnused reports whether a local copy can be deleted.
func (r *Replicator) isUnused(st replica.Status) bool {
	v := r.s.View()
	row, found := v.Home(st.Home)
	_, served := v.HomeLiveness().Up[st.Home]
	timeout := unusedCopyTimeout
	switch {
	case row.Retired || !found && (st.Adopted || st.Last == 0 || hasOtherHome(v, st.Host, st.Home)):
		timeout = retiredCopyTimeout
	case st.Quorum || found && (!served || slices.ContainsFunc(row.Copies, func(k raftstore.Copy) bool { return k.Node == r.c.self })):
		delete(r.unused, st.Home)
		return false
	case !found:
		timeout = unknownCopyTimeout
	}
	if r.unused[st.Home].IsZero() {
		r.unused[st.Home] = time.Now()
	}
	return time.Since(r.unused[st.Home]) > timeout
}

// hasOtherHome reports whether the metadata has no row for a home, but has one for another home of its owner. In current
// metadata, that means that the home has been retired.
func hasOtherHome(v raftstore.View, owner, home string) bool {
	_, found := v.Home(home)
	return !found && slices.ContainsFunc(v.Homes(), func(h raftstore.Home) bool { return h.Owner == owner })
}

// statusOf returns the status of the local copy of a home, or the zero value.
func (r *Replicator) statusOf(home string) replica.Status {
	for _, st := range r.copies.Status() {
		if st.Home == home {
			return st
		}
	}
	return replica.Status{}
}

// graceTimeout limits how long a shutdown waits for the metadata, which has no leader if all nodes stop at once.
const graceTimeout = time.Second

// Stop ends the guests and the background work. If graceful is set, it asks the other nodes to wait for this node's
// return instead of adopting its home.
func (r *Replicator) Stop(ctx context.Context, graceful bool) {
	r.stop()
	r.background.Wait()
	var notice sync.WaitGroup
	defer notice.Wait()
	if graceful {
		notice.Go(func() { r.c.announceShutdown(ctx) })
	}
	row, _ := r.s.View().Home(r.own.id)
	if !graceful || r.own.journal.Cause() != nil || !row.Replicated() || row.Adopted {
		return
	}
	if r.c.isCutOffFromTiebreaker() { // no session has been handed over, so the clients would wait for the whole grace period
		return
	}
	limited, cancel := context.WithTimeout(ctx, graceTimeout)
	defer cancel()
	row.GraceMillis = r.c.o.Replication().RestartGrace.Milliseconds()
	if err := r.s.PutHome(limited, row); err != nil {
		r.c.log.Info("cannot announce the shutdown: other nodes may adopt this node's sessions at once", "err", err)
	}
}

// Close closes the node's own journal and all copies. The engine must have been closed.
func (r *Replicator) Close() error {
	r.stop()
	r.background.Wait()
	r.c.mux.handle(Replica, nil)
	var err error
	if r.own != nil {
		err = r.own.journal.Close()
	}
	if errors.Is(err, replica.ErrNoQuorum) { // as for the last node when a whole cluster stops
		r.c.log.Info("closed the store without a quorum; no acknowledged message is affected", "err", err)
		err = nil
	}
	return errors.Join(err, r.copies.Close())
}

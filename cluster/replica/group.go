package replica

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"runtime"
	"slices"
	"sync"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/store"
)

// Timeouts, in heartbeats.
const (
	silentAfter = 3  // a copy no longer counts towards the quorum, and a leader no longer as alive
	idleAfter   = 4  // a connection is closed
	dialTimeout = 6  // for the connection and its handshake
	stallAfter  = 10 // copies that answer but commit nothing are no quorum; also the wait of Start and Close
	reopenAfter = 10 // between attempts to open a copy

	// ticksPerHeartbeat is how often the leader sends to each follower within one Options.Heartbeat.
	ticksPerHeartbeat = 5
	// restFor is the time between two ticks of a group that has nothing to do. It must be below silentAfter.
	restFor = 2
)

const (
	maxMessageSize = 1 << 20 // bytes of entries in one message, unless a single entry is larger
	maxInflight    = 8 << 20 // bytes that a follower has not acknowledged
	maxMessages    = 1024    // messages likewise
	// maxUnwritten is how far a copy's own disk may fall behind, in bytes, before the copy takes no more entries.
	maxUnwritten = 64 << 20
)

var background = context.Background()

// group is this node's copy of one home, and its member of the raft group.
//
// It has no event loop. The goroutine that brings an event (a connection's reader, the log's committer, the engine's
// feed or the ticker) calls do, which runs raft until it has nothing left to say. Nothing waits while the lock is held,
// except for reading entries from the files.
type group struct {
	identity
	home   string
	own    bool // it lives in the directory of the node's own journal
	n      *Node
	log    *store.Log
	logger *slog.Logger

	ctx    context.Context // ends when the group is closed
	cancel context.CancelFunc
	tasks  sync.WaitGroup

	serving      chan struct{} // held while a request for page files is served
	verifiedPage uint64        // the last page file that verifyLoop has checked

	mu      sync.Mutex // guards the fields below, and the state of the group's peers and journal
	raft    *raft.RawNode
	storage storage
	stopped error // why the group no longer runs: ErrClosed or a failure
	now     time.Time

	// What raft has reported.
	role                 raft.StateType
	leader               uint64
	commit, last         uint64
	applied, appliedTerm uint64

	state   store.LogState // as staged last
	needs   uint64         // see meta
	history []pastConfig   // the first applies at the base, and the last one now
	writes  []write        // in order

	lastBatch   uint64 // index of the last applied batch
	lastChange  uint64 // index of the last configuration change, applied or not
	adoptedTerm uint64 // term of the last applied adoption

	proposedAt time.Time
	busy       bool // the last two proposals were less than maxDeferral apart

	tickedAt   time.Time
	tickCommit [2]uint64 // the commit index at the last two ticks
	quietTicks int       // in a row
	ticker     *time.Timer
	resting    bool // the next tick is up to restFor away

	peers     []*peer
	dropped   int64
	noRoomAt  time.Time // when it last refused a page file for lack of space
	essential bool      // the leader's last message had flagEssential

	pipeline
	election
	repair
	journal *Journal // from newJournal until its Close
	summary summary  // at the last call of Options.Changed
}

// pastConfig is a configuration and the index from which it applies.
type pastConfig struct {
	index uint64
	config
}

// write holds the messages that may be delivered once the log is on disk up to mark.
type write struct {
	mark      engine.Position
	responses []*pb.Message
	stagedAt  time.Time
}

// newGroup restores a group from its log. controls are the log's entries other than batches.
func newGroup(n *Node, own bool, log *store.Log, controls []store.Entry) (_ *group, err error) {
	g := &group{n: n, own: own, log: log, storage: storage{log: log}, now: time.Now(), tickedAt: time.Now(), serving: make(chan struct{}, 1)}
	var m meta
	if g.state, m, err = g.storage.meta(); err != nil {
		return nil, err
	}
	g.identity, g.home, g.needs = m.identity, m.Home, m.Needs
	g.logger = n.o.Logger.With("home", g.home)
	g.storage.logger = g.logger
	g.history = []pastConfig{{g.state.Base.Index, m.Config}}
	g.commit, g.applied = g.state.Commit, g.state.Commit
	_, g.last = log.Bounds()
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("restore the raft group: %w", panicError(p))
		}
	}()
	g.raft, err = raft.NewRawNode(&raft.Config{
		ID: g.Copy, Storage: &g.storage, Applied: g.applied, Logger: raftLogger{g.logger},
		// Only the leader is ticked, so ElectionTick is only the time limit of a handover.
		HeartbeatTick: 1, ElectionTick: idleAfter * ticksPerHeartbeat,
		AsyncStorageWrites: true, PreVote: true, DisableProposalForwarding: true,
		MaxSizePerMsg: maxMessageSize, MaxCommittedSizePerReady: maxInflight, MaxInflightMsgs: maxMessages, MaxInflightBytes: maxInflight,
	})
	if err != nil {
		return nil, err
	}
	for _, e := range controls {
		if e.Index <= g.applied {
			g.apply(e)
		}
	}
	g.ctx, g.cancel = context.WithCancel(background)
	g.ticker = time.NewTimer(g.heartbeats(1) / ticksPerHeartbeat)
	return g, nil
}

// panicError converts what raft, or this package, panics with when a log is inconsistent. A bug is not recovered from.
func panicError(p any) error {
	switch p := p.(type) {
	case runtime.Error:
		panic(p)
	case error:
		return p
	}
	return fmt.Errorf("%v", p)
}

func (g *group) start() {
	g.log.Notify(func() { g.do(g.deliverWritten) })
	g.tasks.Go(func() {
		defer g.ticker.Stop()
		for {
			select {
			case <-g.ticker.C:
				g.do(g.tick)
			case <-g.ctx.Done():
				return
			}
		}
	})
	_ = g.do(g.deliverWritten) // the log may have written something before Notify
	g.n.o.Changed()
}

func (g *group) heartbeats(n int) time.Duration { return time.Duration(n) * g.n.o.Heartbeat }

// within reports whether t is less than n heartbeats ago.
func (g *group) within(t time.Time, n int) bool { return g.now.Sub(t) < g.heartbeats(n) }

func (g *group) config() *config { return &g.history[len(g.history)-1].config }

// do handles an event with the lock held, and then everything that follows from it. It does nothing, and returns the
// reason, if the group has stopped.
func (g *group) do(event func()) (err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.stopped != nil {
		return g.stopped
	}
	defer func() {
		if p := recover(); p != nil {
			g.fail(panicError(p))
			err = g.stopped
		}
	}()
	g.now = time.Now()
	event()
	for g.stopped == nil {
		for g.raft.HasReady() {
			g.handle(g.raft.Ready())
		}
		g.serveJournal()
		if !g.raft.HasReady() {
			break
		}
	}
	g.checkRest()
	g.reportChange()
	return nil
}

func (g *group) tick() {
	defer g.scheduleTick()
	g.tickCommit = [2]uint64{g.tickCommit[1], g.commit}
	g.excusePause()
	g.closeIdle()
	if g.role != raft.StateLeader {
		return
	}
	if j := g.host(); j != nil {
		g.checkQuorum(j)
		g.measureQuorum()
		g.relieveFollowers(j)
		g.planRepair()
	}
	if j := g.host(); j != nil { // the repair comes first, and may have ended the journal
		g.reconcile(j)
	}
	g.quietTicks++
	if !g.isQuiet() {
		g.quietTicks = 0
	}
	if g.resting || g.canRest() || g.quietTicks%ticksPerHeartbeat == 0 {
		g.raft.Tick()
	}
	if len(g.storage.cache) > 0 && g.tickCommit[0] == g.commit { // idle
		g.storage.forget(g.applied, 0)
	}
}

// scheduleTick sets the time of the next tick. The groups of a node tick together, so that the process wakes up once.
func (g *group) scheduleTick() {
	period := g.heartbeats(1) / ticksPerHeartbeat
	if g.resting = g.canRest(); g.resting {
		period = g.heartbeats(restFor)
	}
	g.ticker.Reset(period - time.Since(g.n.opened)%period)
}

// checkRest ends the rest of a group that has something to do again.
func (g *group) checkRest() {
	if g.resting && !g.canRest() {
		g.resting = false
		g.excusePause()
		g.scheduleTick()
	}
}

// canRest reports whether the next ticks would do nothing but keep the connections alive.
func (g *group) canRest() bool {
	if g.role != raft.StateLeader {
		return g.seeker() == nil
	}
	return g.quietTicks > 0 && g.isQuiet() && g.journal.settled && g.journal.quorumErr == nil && !g.journal.due && g.damage == nil
}

// isQuiet reports whether the leader has nothing to tell its followers, and nothing to find out about them.
func (g *group) isQuiet() bool {
	if g.host() == nil || g.tickCommit[0] != g.last {
		return false
	}
	for id := range g.config().Nodes {
		if p := g.peerOf(id); id != g.Copy && (p == nil || p.link() == nil || p.acked != g.last || p.flags&^flagAdopted != 0 || g.now.Sub(p.answeredAt) > g.heartbeats(3)/2+g.rested()) {
			return false
		}
	}
	return true
}

// rested returns for how long the group has been resting since its last tick.
func (g *group) rested() time.Duration {
	if !g.resting {
		return 0
	}
	return g.now.Sub(g.tickedAt)
}

// excusePause does not count it as the silence of others if this copy has rested or its process has not run, and so has
// asked them nothing.
func (g *group) excusePause() {
	pause := g.now.Sub(g.tickedAt) - g.heartbeats(1)
	g.tickedAt = g.now
	if pause <= 0 {
		return
	}
	shift := func(t *time.Time) {
		if !t.IsZero() {
			*t = t.Add(min(pause, g.now.Sub(*t)))
		}
	}
	for _, p := range g.peers {
		shift(&p.answeredAt)
		for _, l := range p.links {
			shift(&l.idleFrom)
		}
	}
	if j := g.host(); j != nil {
		shift(&j.waitingAt)
	}
}

// relieveFollowers helps the copies that are short of space. They cannot free any by themselves.
func (g *group) relieveFollowers(j *Journal) {
	pressed := false
	for _, p := range g.peers {
		if !g.within(p.answeredAt, silentAfter) {
			continue
		}
		pressed = pressed || p.flags&(flagFull|flagFailing) != 0
		if p.flags&flagFailing != 0 { // it drops appends; once its next entry is discarded, raft sends a snapshot
			g.raft.ReportUnreachable(p.copy)
		}
	}
	j.feed.SetPressed(pressed)
}

// handle carries out one batch of raft's output.
func (g *group) handle(rd raft.Ready) {
	if rd.SoftState != nil {
		g.role, g.leader = rd.RaftState, rd.Lead
	}
	var votes []*pb.Message
	for _, m := range rd.Messages {
		switch m.GetType() {
		case pb.MsgStorageAppend:
			g.store(m, votes)
			votes = nil
		case pb.MsgStorageApply:
			for _, e := range m.GetEntries() {
				g.apply(toStore(e))
			}
			keep := 0
			if g.role == raft.StateLeader {
				keep = cacheSize
			}
			g.storage.forget(g.applied, keep)
			g.deliver(m.GetResponses())
		case pb.MsgVote:
			// Raft would send this at once. A candidate could then win, crash before its term is on disk, and win the
			// same term again.
			votes = append(votes, m)
		default:
			g.send(m)
		}
	}
	g.deliver(votes)
}

// store stages what m asks to persist. Its responses, and the messages in also, wait until that is on disk.
func (g *group) store(m *pb.Message, also []*pb.Message) {
	before := g.log.Staged()
	changed := m.GetTerm() != 0 && (m.GetTerm() != g.state.Term || m.GetVote() != g.state.Vote)
	if changed {
		g.state.Term, g.state.Vote = m.GetTerm(), m.GetVote()
		if g.state.Vote != raft.None {
			g.votedAt = g.now
		}
	}
	g.commit = max(g.commit, m.GetCommit())
	if s := m.GetSnapshot(); !raft.IsEmptySnap(s) {
		g.restore(s)
	} else if changed {
		g.log.SetState(g.state)
	}
	for _, e := range m.GetEntries() {
		entry := toStore(e)
		g.log.Append(entry, g.commit)
		g.storage.remember(e)
		g.last = entry.Index
		if entry.Index <= g.lastChange { // it has been replaced
			g.lastChange = 0
		}
		if e.GetType() != pb.EntryNormal {
			g.lastChange = entry.Index
		} else if j := g.host(); j != nil && entry.IsBatch() && entry.Term == j.Term() {
			j.numberBatch(entry.Index)
		}
	}
	mark := g.log.Staged()
	if mark > before {
		g.log.Flush()
	}
	if responses := append(also, m.GetResponses()...); len(responses) > 0 {
		g.writes = append(g.writes, write{mark, responses, g.now})
		g.deliverWritten()
	}
}

// restore replaces the log with a snapshot, which the connection has checked.
func (g *group) restore(s *pb.Snapshot) {
	var data snapshot
	if err := json.Unmarshal(s.GetData(), &data); err != nil {
		panic(err)
	}
	at := s.GetMetadata()
	g.history = []pastConfig{{at.GetIndex(), data.Config.with(at.GetConfState(), map[uint64]string{g.Copy: g.n.o.Node})}}
	g.applied, g.appliedTerm, g.last = at.GetIndex(), at.GetTerm(), at.GetIndex()
	g.storage.forget(math.MaxUint64, 0)
	g.setBase(store.Point{Index: at.GetIndex(), Term: at.GetTerm(), Position: data.Position}, data.Needs)
	g.log.Reset(g.state)
}

// setBase moves the base in g.state.
func (g *group) setBase(p store.Point, needs uint64) {
	for len(g.history) > 1 && g.history[1].index <= p.Index {
		g.history = g.history[1:]
	}
	g.needs, g.state.Base, g.state.Commit = needs, p, g.applied
	g.state.Meta = encode(meta{g.identity, g.history[0].config, needs})
}

// deliverWritten delivers the messages whose writes are on disk.
func (g *group) deliverWritten() {
	written, n := g.log.Written(), 0
	for ; n < len(g.writes) && g.writes[n].mark <= written; n++ {
		if took := g.now.Sub(g.writes[n].stagedAt); took > 0 {
			g.noteWriteTime(took)
			g.lastWriteTime = took
		}
		g.deliver(g.writes[n].responses)
	}
	g.writes = slices.Delete(g.writes, 0, n)
}

func (g *group) deliver(messages []*pb.Message) {
	for _, m := range messages {
		if m.GetTo() == g.Copy {
			_ = g.raft.Step(m) // it fails only if this copy is no longer a member
		} else {
			g.send(m)
		}
	}
}

// apply carries out a committed entry. Batches are only stored.
func (g *group) apply(e store.Entry) {
	g.applied, g.appliedTerm = max(g.applied, e.Index), e.Term
	switch {
	case e.IsBatch():
		g.lastBatch = e.Index
	case pb.EntryType(e.Type) == pb.EntryConfChangeV2:
		var change pb.ConfChangeV2
		var added map[uint64]string
		err := proto.Unmarshal(e.Data, &change)
		if err == nil && len(change.GetContext()) > 0 {
			err = json.Unmarshal(change.GetContext(), &added)
		}
		if err != nil {
			panic(fmt.Errorf("entry %d: %w", e.Index, err))
		}
		g.history = append(g.history, pastConfig{e.Index, g.config().with(g.raft.ApplyConfChange(&change), added)})
	case len(e.Data) > 0:
		c, err := parseControl(e.Data)
		if err != nil {
			panic(fmt.Errorf("entry %d: %w", e.Index, err))
		}
		g.applyControl(e, c)
	}
}

func (g *group) applyControl(e store.Entry, c control) {
	if c.Adopter != "" {
		next := *g.config()
		next.Host, next.Adopted = c.Adopter, true
		g.history, g.adoptedTerm = append(g.history, pastConfig{e.Index, next}), e.Term
	}
	if p, old := c.Discard, g.state.Base; p != nil && e.Index > g.needs && p.Index >= old.Index && p.Position >= old.Position {
		g.setBase(store.Point(*p), e.Index)
		g.log.SetState(g.state)
		g.log.Flush()
	}
}

// writable reports whether the log can take more entries.
func (g *group) writable() bool {
	return !g.failing() && int64(g.log.Staged()-g.log.Written()) < min(cmp.Or(g.n.o.MaxUnwritten, maxUnwritten), maxUnwritten)
}

// failing reports whether the log's writes fail.
func (g *group) failing() bool {
	err := g.log.Err()
	return err != nil && !errors.Is(err, engine.ErrStoreFull)
}

// fail stops a group whose log is damaged or contradicts the other copies. The leader then replaces the copy.
func (g *group) fail(err error) {
	g.logger.Error("copy of a journal failed", "err", describe(err))
	if (isLost(err) || errors.Is(err, ErrRolledBack)) && g.damage == nil {
		g.n.o.Unusable(g.home, err)
	}
	g.stop(fmt.Errorf("the copy of home %s has failed: %w", g.home, err))
	g.n.o.Changed()
}

// stop ends the group's part in raft, its connections and its journal.
func (g *group) stop(cause error) {
	if g.stopped != nil {
		return
	}
	g.stopped, g.role, g.leader = cause, raft.StateFollower, raft.None
	g.cancel()
	if g.journal != nil {
		g.journal.end(cause)
	}
}

// failure returns why the group has stopped, or nil.
func (g *group) failure() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.stopped
}

// inUse reports whether a Journal of the group is open.
func (g *group) inUse() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.journal != nil
}

func (g *group) close() error {
	g.mu.Lock()
	g.storeCommit()
	g.stop(ErrClosed)
	g.mu.Unlock()
	g.tasks.Wait()
	return g.log.Close()
}

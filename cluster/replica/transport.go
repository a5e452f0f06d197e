package replica

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
	"github.com/lacewing-mqtt/lacewing/internal/rawsocket"
)

const (
	// maxQueued is how many bytes may wait for a connection before messages are dropped. Raft's own flow control
	// normally stays below it.
	maxQueued = 2 * maxInflight
	// bufferSize is the size of a connection's reads and writes, and the size up to which its buffers are reused.
	bufferSize = 256 << 10
	// maxImmediateSize limits a write that holds the group's lock.
	maxImmediateSize = 16 << 10
)

// peer is another node, as one group sees it. The group's lock guards it.
type peer struct {
	node  string
	copy  uint64  // the raft ID in its last handshake
	links []*link // at most one that each side has dialed; the newest is last
	flags flags
	lost  bool // at the last dial, the node had no copy that votes

	differs bool // since the last handshake, it is known to have committed other entries than this copy

	answeredAt time.Time // of its last response
	acked      uint64    // the last index that it has acknowledged
	ackedAt    time.Time
	timed      uint64 // the index of one append whose acknowledgment is being timed
	timedAt    time.Time

	dialing  bool
	dialAt   time.Time // earliest time of the next attempt
	failures int
	refusals int         // those of the failures in which the node has answered
	vote     *pb.Message // waits for the connection that is being dialed
	dialLog  loglimit.Limiter
}

// link returns the connection to send on, or nil.
func (p *peer) link() *link {
	if len(p.links) == 0 {
		return nil
	}
	return p.links[len(p.links)-1]
}

// link is a connection between two copies. Both sides send on it.
type link struct {
	conn   net.Conn
	peer   *peer
	copy   uint64
	dialed bool
	cancel context.CancelFunc // closes it
	wake   chan struct{}      // wakes the writer
	moved  atomic.Bool        // data has arrived since the last tick, or a large write has made progress

	isWriting atomic.Bool // the writer has taken frames, and has not written them all; set under the group's lock

	// The group's lock guards the fields below.
	queue    sendQueue
	sent     uint64 // index of the last entry that was queued
	idleFrom time.Time
	deferral *time.Timer // wakes the writer for deferred appends
}

// peer returns the peer for a node, which it creates if necessary.
func (g *group) peer(node string) *peer {
	if i := slices.IndexFunc(g.peers, func(p *peer) bool { return p.node == node }); i >= 0 {
		return g.peers[i]
	}
	g.peers = append(g.peers, &peer{node: node})
	return g.peers[len(g.peers)-1]
}

// peerOf returns the peer that is known to hold the copy id, or nil.
func (g *group) peerOf(id uint64) *peer {
	for _, p := range g.peers {
		if p.copy == id {
			return p
		}
	}
	return nil
}

// route returns the connection to the copy id. If there is none, it starts to dial, and returns the peer if it knows one.
func (g *group) route(id uint64) (*link, *peer) {
	p := g.peerOf(id)
	if p != nil && p.link() != nil {
		return p.link(), p
	}
	if node := g.config().Nodes[id]; p == nil && node != "" && node != g.n.o.Node {
		p = g.peer(node)
	}
	if p != nil && p.link() == nil {
		g.dial(p)
	}
	return nil, p
}

func (g *group) flags() (f flags) {
	if j := g.journal; j != nil && j.cause == nil && g.role == raft.StateLeader {
		f |= flagHosted
		if j.quorumErr != nil && g.log.Cleaning() {
			f |= flagEssential
		}
	}
	if g.adopted || g.config().Adopted {
		f |= flagAdopted
	}
	if g.damage != nil {
		f |= flagDamaged
	}
	if g.failing() {
		f |= flagFailing
	} else if g.log.Err() != nil {
		f |= flagFull
	}
	return f
}

// send queues a message, or drops it if there is no connection with room for it. Raft repeats what matters.
func (g *group) send(m *pb.Message) {
	kind, flags := m.GetType(), g.flags()
	l, p := g.route(m.GetTo())
	if p != nil && p.differs {
		flags |= flagDiffers
	}
	if l != nil && l.queue.size() > maxQueued {
		g.dropped++
		l = nil
	}
	switch {
	case kind == pb.MsgSnap && l == nil:
		g.raft.ReportSnapshot(m.GetTo(), raft.SnapshotFailure)
	case kind == pb.MsgSnap: // if it is lost, the follower rejects the next append
		g.raft.ReportSnapshot(m.GetTo(), raft.SnapshotFinish)
	case kind == pb.MsgApp && l == nil:
		g.raft.ReportUnreachable(m.GetTo())
	case kind == pb.MsgApp && len(m.GetEntries()) == 0 && m.GetIndex() == l.sent:
		// It would only announce a commit, and cost two more packets. The next append or heartbeat does that too.
		return
	case kind == pb.MsgApp && len(m.GetEntries()) > 0 && p.flags&flagFailing != 0:
		return // the copy would drop it; see relieveFollowers
	case kind == pb.MsgApp && len(m.GetEntries()) > 0:
		l.sent = m.GetIndex() + uint64(len(m.GetEntries()))
		if p.timed <= p.acked || p.timed > g.last {
			p.timed, p.timedAt = l.sent, g.now
		}
		if g.canDefer(p, m) {
			l.pushDeferred(flags, m)
			return
		}
	case kind == pb.MsgHeartbeat && l != nil:
		l.sent = 0 // an empty append may now be a probe for lost entries
		if g.release && g.replacing == l.copy && g.host() != nil {
			flags |= flagRelease
		}
	case (kind == pb.MsgPreVote || kind == pb.MsgVote) && l == nil && p != nil && p.dialing:
		p.vote = m
	}
	if l != nil {
		l.queue.addMessage(flags, m)
		l.flush()
	}
}

// flush writes a short queue at once, which saves a switch of goroutines, and leaves any rest to the writer. It never blocks, and never
// passes the frames that the writer has taken.
func (l *link) flush() {
	q := &l.queue
	if !l.isWriting.Load() && len(q.parts) == 0 && q.size() <= maxImmediateSize {
		if n := rawsocket.WriteNow(l.conn, [][]byte{q.tail}); n > 0 {
			q.tail = slices.Delete(q.tail, 0, n)
		}
	}
	if q.size() > 0 {
		l.wakeWriter()
	}
}

func (g *group) sendClaim(to uint64, isOwner bool) {
	if l, _ := g.route(to); l != nil && l.queue.size() <= maxQueued {
		l.push(frameClaim, g.flags(), claim{Term: g.state.Term, Owner: isOwner})
	}
}

// push sends a frame whose body is JSON.
func (l *link) push(kind byte, f flags, v any) {
	l.queue.addJSON(kind, f, v)
	l.wakeWriter()
}

func (l *link) wakeWriter() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// dial starts to connect to p, unless an attempt is under way or has just failed.
func (g *group) dial(p *peer) {
	if p.dialing || g.now.Before(p.dialAt) {
		return
	}
	p.dialing = true
	h := hello{Version: protocolVersion, identity: g.identity, Reserved: g.config().isVoter(reservedID(g.identity, p.node))}
	if j := g.host(); j != nil {
		h.Create = slices.Contains(j.wanted, p.node)
	}
	ownFlags := g.flags()
	g.tasks.Go(func() {
		conn, a, flags, err := g.connect(p.node, h, ownFlags)
		differs := g.differsFrom(a.Committed)
		var serve func()
		_ = g.do(func() { // if the group has stopped, the connection is closed below
			vote := p.vote
			p.dialing, p.vote, p.lost = false, nil, a.NoVote && !g.config().isVoter(a.Copy)
			if a.Superseded {
				g.noteSuperseded()
			}
			if err != nil {
				g.noteDialFailure(p, err)
			} else {
				p.differs = differs
				serve = g.addLink(p, conn, a.Copy, flags, true)
				if vote != nil {
					g.send(vote)
				}
			}
			p.dialAt = g.now.Add(time.Duration(max(min(p.failures, ticksPerHeartbeat), 1)) * g.heartbeats(1) / ticksPerHeartbeat / 2)
		})
		if serve != nil {
			serve()
		} else if conn != nil {
			_ = conn.Close() // nothing is lost
		}
	})
}

// noteSuperseded ends the engine of a group that has been forced to go on without this copy.
func (g *group) noteSuperseded() {
	g.noteAdopted()
	if g.journal != nil {
		g.journal.end(ErrDeposed)
	}
}

// quietRefusals is how many refusals are not logged. The copies of a home are created and deleted one after the other, so a node
// may refuse for a few heartbeat intervals.
const quietRefusals = 10

func (g *group) noteDialFailure(p *peer, err error) {
	// A node that is down is reported elsewhere, but not one that is up and refuses.
	p.failures++
	if !errors.Is(err, errRefused) {
		return
	}
	if p.refusals++; p.refusals > quietRefusals {
		if _, ok := p.dialLog.AllowAt(g.now, time.Minute); ok {
			g.logger.Warn("cannot reach a copy of a journal", "peer", p.node, "err", err)
		}
	}
}

var errRefused = errors.New("the node refuses")

// connect dials a node and performs the handshake.
func (g *group) connect(node string, h hello, ownFlags flags) (conn net.Conn, a answer, f flags, err error) {
	ctx, cancel := context.WithTimeout(g.ctx, g.heartbeats(dialTimeout))
	defer cancel()
	if conn, err = g.n.o.Dial(ctx, node); err != nil {
		return nil, a, 0, err
	}
	if h.Version == protocolVersion {
		h.Committed = g.fingerprint()
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	if _, err = conn.Write(appendFrame(nil, frameHello, ownFlags, h)); err == nil {
		f, err = readJSON(conn, frameAnswer, &a)
	}
	if !stop() {
		err = ctx.Err()
	} else if err == nil && (a.Copy == raft.None || raft.IsLocalMsgTarget(a.Copy) || a.Copy == g.Copy) {
		err = fmt.Errorf("%w: %s", errRefused, a.Error)
	}
	return conn, a, f, err
}

// Accept serves a connection that the given node has dialed. It returns when the connection has ended, and closes it.
func (n *Node) Accept(conn net.Conn, from string) {
	defer conn.Close() // nothing is lost
	timer := time.AfterFunc(dialTimeout*n.o.Heartbeat, func() { _ = conn.Close() })
	defer timer.Stop()
	var h hello
	flags, err := readJSON(conn, frameHello, &h)
	if err != nil {
		return
	}
	g, a := n.answer(h, from)
	if g == nil {
		_, _ = conn.Write(appendFrame(nil, frameAnswer, 0, a)) // the dialer tries again
		return
	}
	if h.Version == pagesVersion {
		timer.Stop()
		g.servePages(conn, h.Term)
		return
	}
	a.Committed = g.fingerprint()
	differs := g.differsFrom(h.Committed)
	var serve func()
	_ = g.do(func() { // if the group has stopped, the dialer tries again
		p := g.peer(from)
		p.differs = differs
		a.NoVote = !g.config().isVoter(g.Copy)
		serve = g.addLink(p, conn, h.Copy, flags, false)
		p.link().push(frameAnswer, g.flags(), a)
		g.tasks.Add(1)
	})
	if serve != nil {
		defer g.tasks.Done()
		timer.Stop()
		serve()
	}
}

// answer returns the group that h is for, or nil and the reason.
func (n *Node) answer(h hello, from string) (*group, answer) {
	refuse := func(err error) (*group, answer) {
		text := describe(err)
		return nil, answer{Error: text[:min(len(text), maxHelloSize/8)], NoVote: isLost(err) || errors.Is(err, ErrNoCopy) && n.hasOpenedOwn()}
	}
	if h.Version != protocolVersion && h.Version != pagesVersion {
		return refuse(fmt.Errorf("unsupported replication protocol %d", h.Version))
	}
	if checkHome(h.Home) != nil || h.Copy == raft.None || raft.IsLocalMsgTarget(h.Copy) || from == "" || from == n.o.Node {
		return refuse(errFrame)
	}
	if h.Reserved {
		if err := n.takeReservedVote(h.identity); err != nil {
			return refuse(err)
		}
	}
	g, err := n.copyFor(h)
	switch {
	case err != nil:
		return refuse(err)
	case g == nil:
		return refuse(ErrNoCopy)
	case g.Group != h.Group:
		return refuse(errors.New("it has another journal with the same home ID"))
	case g.Copy == h.Copy:
		return refuse(errors.New("both copies have the same ID, because a data directory has been duplicated"))
	case g.Generation > h.Generation:
		return nil, answer{Error: "the home has been recovered without this copy", Superseded: true}
	case g.Generation < h.Generation:
		_ = g.do(g.noteSuperseded) // a group that has stopped has no engine
		return refuse(errors.New("its copy dates from before the home was recovered"))
	}
	return g, answer{Copy: g.Copy}
}

// hasOpenedOwn reports whether Own has succeeded. Before that, the node's own journal may be the copy of any home.
func (n *Node) hasOpenedOwn() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.journal != nil
}

// addLink registers a connection after its handshake. The result serves it, and must be called without the lock.
func (g *group) addLink(p *peer, conn net.Conn, id uint64, f flags, dialed bool) (serve func()) {
	ctx, cancel := context.WithCancel(g.ctx)
	l := &link{conn: conn, peer: p, copy: id, dialed: dialed, cancel: cancel, wake: make(chan struct{}, 1), idleFrom: g.now}
	for _, old := range slices.Clone(p.links) {
		if old.dialed == dialed || old.copy != id {
			g.removeLink(old)
		}
	}
	if p.copy != id {
		p.answeredAt = time.Time{}
	}
	p.links, p.copy, p.failures, p.refusals = append(p.links, l), id, 0, 0
	g.noteFlags(p, f)
	return func() {
		stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
		g.tasks.Go(func() { g.write(ctx, l) })
		if err := g.read(l); errors.Is(err, errFrame) {
			g.logger.Warn("invalid replication message", "peer", p.node, "err", err)
		}
		stop()
		_ = conn.Close() // raft repeats what is lost
		g.mu.Lock()
		g.removeLink(l)
		g.now = time.Now()
		g.checkRest()
		g.mu.Unlock()
	}
}

func (g *group) removeLink(l *link) {
	l.cancel()
	l.peer.links = slices.DeleteFunc(l.peer.links, func(x *link) bool { return x == l })
}

// closeIdle closes the connections on which nothing arrives, and forgets the peers that are no longer needed.
func (g *group) closeIdle() {
	g.peers = slices.DeleteFunc(g.peers, func(p *peer) bool {
		for _, l := range slices.Backward(p.links) {
			if l.moved.Swap(false) {
				l.idleFrom = g.now
			} else if !g.within(l.idleFrom, idleAfter) {
				g.removeLink(l)
			}
		}
		return len(p.links) == 0 && !p.dialing && !g.within(p.dialAt, stallAfter) && !g.config().isMember(p.copy)
	})
}

// write is the goroutine that sends a connection's queue.
func (g *group) write(ctx context.Context, l *link) {
	var q sendQueue
	for {
		select {
		case <-l.wake:
		case <-ctx.Done():
			return
		}
		g.mu.Lock()
		q, l.queue = l.queue, q
		l.isWriting.Store(true)
		g.mu.Unlock()
		if l.writeQueue(&q) != nil {
			l.cancel()
			return
		}
		l.isWriting.Store(false)
		q.reset()
	}
}

// writeQueue writes the frames in q. Heartbeats wait behind a long queue, so progress in one shows that the connection is alive.
func (l *link) writeQueue(q *sendQueue) error {
	written := 0
	for _, part := range q.all() {
		for chunk := range slices.Chunk(part, bufferSize) {
			if _, err := l.conn.Write(chunk); err != nil {
				return err
			}
			if written += len(chunk); written >= bufferSize {
				l.moved.Store(true)
			}
		}
	}
	return nil
}

// linkReader reads from a link's connection, and notes that it is alive.
type linkReader struct {
	g *group
	l *link
	// quietFrom is when the current frame began to arrive, or when the leader was last told so. It is zero between frames.
	quietFrom time.Time
}

func (r *linkReader) Read(b []byte) (int, error) {
	n, err := r.l.conn.Read(b)
	r.l.moved.Store(true)
	if now := time.Now(); r.quietFrom.IsZero() {
		r.quietFrom = now
	} else if now.Sub(r.quietFrom) >= r.g.heartbeats(1) {
		r.quietFrom = now
		_ = r.g.do(func() { r.g.reportReceiving(r.l) }) // a group that has stopped closes the connection
	}
	return n, err
}

// reportReceiving tells the leader that a long frame is still arriving. Its heartbeats wait behind that frame, so the leader would
// otherwise take this copy for silent, close the connection and start the frame again. The report is a heartbeat response with Reject
// set.
func (g *group) reportReceiving(l *link) {
	if g.leader == l.copy {
		g.send(&pb.Message{Type: pb.MsgHeartbeatResp.Enum(), From: new(g.Copy), To: new(l.copy), Term: new(g.state.Term), Reject: new(true)})
	}
}

// input is a frame that has been parsed: a raft message, or else a claim.
type input struct {
	flags   flags
	message *pb.Message
	claim   claim
}

// read passes a connection's frames to the group until an error occurs. Frames that arrive together are one event, so
// that their entries share a sync.
func (g *group) read(l *link) error {
	source := &linkReader{g: g, l: l}
	r := bufio.NewReaderSize(source, maxDeferredSize)
	var buf []byte
	var largeAt time.Time
	var inputs []input
	for {
		f, err := readFrame(r, buf, maxFrameSize)
		if err != nil {
			return err
		}
		source.quietFrom = time.Time{}
		// A large buffer is reused only while large frames keep arriving.
		if buf = f.body; len(buf) > bufferSize {
			largeAt = time.Now()
		} else if cap(buf) > bufferSize && time.Since(largeAt) > g.heartbeats(1) {
			buf = nil
		}
		in := input{flags: f.flags}
		switch f.kind {
		case frameRaft:
			in.message, err = parseMessage(f.body, l.copy, g.Copy)
		case frameClaim:
			if json.Unmarshal(f.body, &in.claim) != nil {
				err = fmt.Errorf("%w: malformed claim", errFrame)
			}
		default:
			err = fmt.Errorf("%w: kind %d", errFrame, f.kind)
		}
		if err != nil {
			return err
		}
		inputs = append(inputs, in)
		if in.isAppend() && hasFrame(r) {
			continue
		}
		if err := g.do(func() { g.receiveAll(l, inputs) }); err != nil {
			return err
		}
		clear(inputs)
		inputs = inputs[:0]
	}
}

// isAppend reports whether the input is an append or the response to one.
func (in input) isAppend() bool {
	kind := in.message.GetType()
	return kind == pb.MsgApp || kind == pb.MsgAppResp
}

func (g *group) receiveAll(l *link, inputs []input) {
	if l.copy != l.peer.copy {
		return
	}
	for _, in := range inputs {
		g.noteFlags(l.peer, in.flags)
		if in.message != nil {
			g.receive(l.peer, in.message)
		} else {
			g.receiveClaim(l.copy, in.claim)
		}
	}
}

func (g *group) noteFlags(p *peer, f flags) {
	p.flags = f
	if f&flagAdopted != 0 && !g.adopted {
		g.noteAdopted()
	}
}

// receive passes a message to raft.
func (g *group) receive(p *peer, m *pb.Message) {
	switch {
	case g.stopped != nil:
		return
	case p.flags&flagRelease != 0 && g.damage != nil && m.GetTerm() >= g.state.Term:
		g.fail(g.damage)
		return
	case g.contradicts(p, m):
		g.fail(ErrContradicted)
		return
	case g.isRolledBack(m):
		g.fail(ErrRolledBack)
		return
	case g.isAhead(m): // raft would count the follower as having the next entries
		p.differs = true
		return
	}
	g.observe(m, p.flags)
	if essential := p.flags&flagEssential != 0; essential != g.essential && m.GetFrom() == g.leader {
		g.essential = essential
		g.log.SetEssential(essential)
	}
	switch kind := m.GetType(); {
	case raft.IsResponseMsg(kind):
		p.answeredAt = g.now
		if kind == pb.MsgHeartbeatResp && m.GetReject() { // see reportReceiving
			if j := g.host(); j != nil {
				j.waitingAt = g.now // a commit that is still being sent has not stalled
			}
			return // raft could respond by sending the frame again
		}
		if kind == pb.MsgAppResp && !m.GetReject() && m.GetIndex() != p.acked {
			p.acked, p.ackedAt = m.GetIndex(), g.now
		}
	case kind == pb.MsgSnap:
		// Raft ignores a snapshot that does not list its receiver, and the base can be older than this copy. A learner
		// affects no quorum, and the entry that adds this copy follows.
		cs := m.GetSnapshot().GetMetadata().GetConfState()
		if !slices.Contains(slices.Concat(cs.Voters, cs.VotersOutgoing, cs.Learners), g.Copy) {
			cs.Learners = append(cs.Learners, g.Copy)
		}
	case kind == pb.MsgHeartbeat:
		g.limitCommit(m)
	case !g.writable(): // the responses could not be sent, and would pile up
		return
	}
	_ = g.raft.Step(m) // it fails only for a response from a copy that is not a member
}

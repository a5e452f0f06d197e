package engine

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
	"github.com/lacewing-mqtt/lacewing/engine/internal/routesync"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// This file implements how the new home receives messages during a move. design/MOVE.md describes the whole protocol.
//
// Until the move is complete, a message from node X can take two paths. The forwarded path leads through the stub on the
// old home, which wraps the message in a transfer. The direct path leads straight here. X switches from the first to the
// second at its cut, so exactly one copy of each message counts, but a direct message can overtake a forwarded one. Two
// events for each node restore the order:
//
//   - X's marker arrives on X's own link (noteDirect). Everything after it is direct.
//   - NodeDone for X arrives on the old home's link (noteNodeProgress). Links preserve order, so all of X's forwarded
//     messages are here.
//
// The invariant is that no direct delivery enters the queue while any node is between these two events. Such deliveries
// wait in arrival.heldBack, and transfers never do, so each publisher's forwarded messages precede its direct ones. Either
// event may come first. The arrival is complete when both have happened for every node. The only exception is an engine
// without replication that has stopped waiting for an old home that is down or silent (arrival.orderAbandoned).
//
// The order must survive a crash too. The store restores deliveries by sequence number, so direct deliveries are numbered
// above arrival.base, and forwarded ones are not. Each transfer is staged together with its packet identifier on the link
// (closePublication). After a crash it is either present and recognized as a duplicate, or absent and sent again.

// handleProgressReport handles a NodeDone or NodeReady report, which can list several moves, and closes the publication
// of k.
func (m *moves) handleProgressReport(b *Batch, k *fanout, d *linkproto.Transfer, from qos2Packet) {
	var progressed []*Session
	var ended []string
	for _, token := range linkproto.SplitTokens(d.Token) {
		s := m.arrivingSession(token)
		// A probe carries no progress. The stub only asks whether the arrival still exists, and is told if it does not.
		if s == nil && d.Name == probeNode {
			ended = append(ended, token)
		}
		if s == nil || d.Name == probeNode {
			continue
		}
		s.update(b, func(r recordEdit) {
			mv := s.noteTransfer(r.sessionEdit)
			if mv == nil {
				return
			}
			awaitedQueue := s.awaitsMessages(false)
			mv.in.noteNodeProgress(r, d)
			if awaitedQueue && !s.awaitsMessages(false) {
				r.releaseRetained(mv.in)
			}
		})
		progressed = append(progressed, s)
	}
	from.closePublication(b, k)
	k.end()
	// advanceArrival stages records of its own, so it runs after the publication has been closed.
	for _, s := range progressed {
		m.advanceArrival(b, s)
	}
	for _, token := range ended {
		b.sendEnded(from.session, token)
	}
}

// handleForwardedDelivery handles a delivery that a stub has forwarded, and closes the publication of k.
func (m *moves) handleForwardedDelivery(b *Batch, k *fanout, d *linkproto.Transfer, from qos2Packet) {
	defer k.end()
	if s := m.arrivingSession(d.Token); s != nil && s.takeTransfer(b, k, d, from) {
		return
	}
	// The session has ended or declines the message. An ordinary message ends here, because the other subscribers have
	// their own copies.
	// A share group's message was sent only to this member, so another one must get it.
	if d.Name != "" && (d.Kind == linkproto.Queued || d.Kind == linkproto.Sent && d.QoS < 2) { // [MQTT-4.8.2-5]
		k.crossed, k.count, k.generation = true, true, m.e.router.generation.Load()
		g := m.e.router.groupNamed(d.Name)
		if g != nil && (g.deliver(b, k, memberFilter{noStubs: true}) || m.mayAskStub(k.m, b.now) && g.deliver(b, k, memberFilter{})) {
			b.counts[SharedRedelivered]++
		} else {
			b.unmatched(k.m, isSys(k.m.Topic))
		}
	}
	from.closePublication(b, k)
}

// stubPasses counts how often this node has passed a share group's message to a stub after its member had left. The
// stub may lead to a member that this node does not know yet. If that member has left too, the message comes back, so
// the count keeps it from circling for as long as the stubs exist.
type stubPasses struct {
	count map[sharedKey]int
	since int64 // when count was started
}

const (
	maxStubPasses     = 64      // per message; identical messages from one read share a count
	maxStubPassCounts = 1 << 16 // messages
)

// mayAskStub counts a pass of m to a stub, and reports whether it is within the limits.
func (m *moves) mayAskStub(msg *Message, now int64) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	p := &m.stubPasses
	if p.count == nil || now-p.since >= int64(willLendTime) {
		p.count, p.since = map[sharedKey]int{}, now
	}
	key := sharedKeyOf(msg)
	if n := p.count[key]; n == maxStubPasses || n == 0 && len(p.count) == maxStubPassCounts {
		return false
	}
	p.count[key]++
	return true
}

// noteTransfer records that a transfer has arrived for s, and returns the state of its move. It returns nil if s has
// ended or its arrival is complete.
func (s *Session) noteTransfer(q sessionEdit) *moving {
	b, mv := q.b, s.moving.Load()
	if q.hasEnded() || mv == nil || mv.in == nil {
		return nil
	}
	mv.in.lastForwarded = b.now
	b.e.moves.noteForwarded(mv.in.from, b.now)
	return mv
}

// takeTransfer gives a forwarded delivery to s and closes the publication of k. If s does not accept the delivery, it
// does neither and returns false.
func (s *Session) takeTransfer(b *Batch, k *fanout, d *linkproto.Transfer, from qos2Packet) (taken bool) {
	group := s.groupNamed(d.Name)
	s.feedAheadOfTransfer(b, k.m, d)
	s.update(b, func(r recordEdit) { taken = s.applyTransfer(r.sessionEdit, k, d, group, from) })
	return taken
}

func (s *Session) applyTransfer(q sessionEdit, k *fanout, d *linkproto.Transfer, group *shareGroup, from qos2Packet) bool {
	b, mv := q.b, s.noteTransfer(q)
	if mv == nil {
		return false
	}
	// The client has unsubscribed from this share group since it moved, but the stub is still a member. A delivery with
	// a number was queued before the move, so the client still gets it. One without a number may have reached the
	// stub after the UNSUBACK, so it must go to another member [MQTT-3.10.4-2].
	if d.Name != "" && group == nil && d.Kind == linkproto.Queued && d.Seq == 0 {
		return false
	}
	// The old home assigned this number after BeginMove, so the client has never seen it and it can be replaced.
	// What the departure itself has forwarded keeps its number, because the numbers in pages cannot change.
	if d.Kind == linkproto.Queued && d.Seq > mv.in.lastOldSeq() && mv.in.drained.Load()&mv.in.bitOf(mv.in.from) != 0 {
		d.Seq = 0
	}
	switch {
	case d.QoS == 0 && k.m.Dup: // it does not wait for a commit, so the client may have got it before a crash
		b.dropped(s, k.refMessage(), DropInterrupted)
		from.closePublication(b, k)
	case mv.out != nil: // the session has moved on, so s is now a stub itself
		mv.out.forward(b, s, k, *d)
		from.closePublication(b, k)
	case s.isShareable(d):
		s.e.moves.shared.acceptTransfer(s, q, mv.in, k, d, group, from)
	default:
		q.appendTransfer(mv.in, k, d, group)
		from.closePublication(b, k)
	}
	q.pump()
	return true
}

// noteNodeProgress records a NodeDone or NodeReady report.
//
// NodeReady concerns chained moves: the node has made its cut for the previous move, so it may now be asked for this one.
// NodeDone implies that.
func (a *arrival) noteNodeProgress(r recordEdit, d *linkproto.Transfer) {
	bit := a.bitOf(d.Name)
	if d.Kind == linkproto.NodeDone {
		a.drained.Store(a.drained.Load() | bit)
	}
	a.ready |= bit
	a.deferredCuts.Store(a.deferredCuts.Load() &^ bit)
	r.save()
	r.b.e.moves.cutsPending.Store(true)
}

// advanceArrival acts on a change in the arrival of s: it releases held-back deliveries, reports progress if s is a
// stub, and ends the arrival if it is complete.
//
// It derives everything from the current state, so it may be called at any time and more than once. The held-back
// deliveries are released under the same lock that ends the arrival, so none is left behind.
func (m *moves) advanceArrival(b *Batch, s *Session) {
	var mv *moving
	finished, unlinked := false, m.findUnlinkedCuts(s)
	s.update(b, func(r recordEdit) {
		mv = s.moving.Load()
		if unlinked != 0 && !r.hasEnded() && mv != nil && mv.in != nil {
			mv.in.direct.Store(mv.in.direct.Load() | unlinked)
			r.save()
		}
		finished = !r.hasEnded() && mv != nil && mv.in != nil && mv.in.complete()
		r.releaseHeldBack()
		s.reportProgress(r.sessionEdit)
		if finished {
			r.endArrival()
		}
	})
	if !finished {
		return
	}
	m.removeArrival(mv.in.token)
	if mv.out != nil {
		m.noteCutPassed(b, s, mv.out, 0)
	} else {
		s.updateMemberships(b) // other members can help with the queue that came along
	}
}

// findUnlinkedCuts returns the nodes that the stub has finished, but whose marker cannot reach the arrival of s, because they have no link
// session here. nodeGone can miss an arrival for the same reasons as a stub; see releaseFromUnlinked.
func (m *moves) findUnlinkedCuts(s *Session) (bits uint64) {
	mv := s.moving.Load()
	if mv == nil || mv.in == nil {
		return 0
	}
	awaited := mv.in.drained.Load() &^ mv.in.direct.Load()
	for i := range mv.in.nodes {
		if awaited&(1<<i) != 0 && m.isUnlinked(&mv.in.nodeSet, i) {
			bits |= 1 << i
		}
	}
	return bits
}

// handleMarker handles the marker of peer's cut for the listed moves, on the new home or on the old home.
func (m *moves) handleMarker(b *Batch, tokens, peer string) {
	var stubs []*Session
	for _, token := range linkproto.SplitTokens(tokens) {
		m.mu.Lock()
		in, out := m.arriving[token], m.stubs[token]
		m.mu.Unlock()
		if in != nil {
			m.noteDirect(b, in, token, peer)
		}
		if out != nil {
			stubs = append(stubs, out)
		}
	}
	m.passCuts(b, stubs, peer)
}

// noteDirect records that peer has switched to the direct path for the arrival of s.
func (m *moves) noteDirect(b *Batch, s *Session, token, peer string) {
	s.update(b, func(r recordEdit) {
		if mv := s.moving.Load(); mv != nil && mv.in != nil && mv.in.token == token {
			// This marker may begin a wait. The deliveries so far were not held back, and the client may have them, so a restore
			// must not hold them back either.
			if !mv.in.blocked() {
				mv.in.open = r.newest()
			}
			mv.in.direct.Store(mv.in.direct.Load() | mv.in.bitOf(peer))
			r.save()
		}
	})
	m.advanceArrival(b, s)
}

// awaitsMessages reports whether unchecked messages may still arrive through the session's previous home node. These
// are the rest of its queue and, if removing is set, messages for the subscriptions that are about to be removed.
func (s *Session) awaitsMessages(removing bool) bool {
	mv := s.moving.Load()
	if mv == nil {
		return false
	}
	return removing || mv.out != nil || mv.in.drained.Load()&mv.in.bitOf(mv.in.from) == 0
}

// hasArrived reports whether the stream s is on this node, with all messages that it had on its previous home.
func (s *Session) hasArrived() bool {
	mv := s.moving.Load()
	return mv == nil || mv.out == nil && mv.in.committed.Load() && mv.in.drained.Load()&mv.in.bitOf(mv.in.from) != 0
}

// An old home forwards a message once for each session that has it queued. The new home recognizes the repetitions,
// so that it keeps one copy in memory and in the store, as the old home did. See design/MOVE.md.

const (
	// maxExpiryDrift is in seconds. A link carries the remaining expiry interval, so the time that each copy has spent on the way
	// makes the intervals differ slightly.
	maxExpiryDrift    = 5
	maxSharedMessages = 16 << 10
	sharedIdleTime    = int64(30 * time.Second) // how long a message is remembered after its last transfer
)

// isShareable reports whether the message of the transfer d can be shared.
func (s *Session) isShareable(d *linkproto.Transfer) bool {
	return d.QoS > 0 && d.Kind != linkproto.Recorded && d.Name == "" && s.persisted.Load() != nil
}

// acceptTransfer is appendTransfer for a message that other sessions may have too. It also closes the
// publication.
func (t *sharedMessages) acceptTransfer(s *Session, q sessionEdit, in *arrival, k *fanout, d *linkproto.Transfer, group *shareGroup, from qos2Packet) {
	b := q.b
	key := sharedKeyOf(k.m)
	t.mu.Lock()
	x := t.entries[key]
	if x == nil || x.m.EndedAt.Load() == 0 || !isRepetition(k.m, &x.m.Message, maxExpiryDrift) {
		isNew := x == nil && t.isWorthAdding(key, k.m)
		t.mu.Unlock()
		q.appendTransfer(in, k, d, group)
		if isNew {
			t.remember(b, key, k.ref)
		}
		from.closePublication(b, k)
		return
	}
	// The message's publication has ended, so it cannot make the delivery and the packet identifier one step. A receipt
	// does that instead, and the session's lock keeps the delivery from ending in between.
	if d.Seq == 0 {
		d.Seq = q.nextForwardedSeq(in)
	}
	receipt := b.beginTransferReceipt(from, s.persisted.Load().number, d.Seq)
	x.usedAt = b.now
	k.ref, k.stored, k.open = x.m.Ref(), true, false
	q.appendTransfer(in, k, d, group)
	t.mu.Unlock()
	from.closePublication(b, k)
	b.endReceipt(receipt)
}

// remember remembers a message whose publication is open. At the limit it replaces a random message, because the sessions of
// a fleet repeat the same sequence, which would defeat replacing the oldest.
func (t *sharedMessages) remember(b *Batch, key sharedKey, forwarded *refMessage) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.entries[key] != nil {
		return
	}
	for key := range t.entries {
		if len(t.entries) < maxSharedMessages {
			break
		}
		t.remove(&b.e.durable, key)
	}
	t.add(b, key, forwarded, true)
}

// sweepShared forgets the messages that have not been forwarded for a while, and those that no session has any more.
func (m *moves) sweepShared(now int64) {
	m.shared.sweep(&m.e.durable, func(x *sharedMessage) bool { return now-x.usedAt >= sharedIdleTime || x.isUnused() })
}

// Until a node has made its cut, the stub decides which of its messages the session gets, and the stub has the subscriptions from before
// the move.
//
// Invariant: once a change of the subscriptions is acknowledged, no node acknowledges a message before its cut. The change waits for
// the markers of the nodes that a SUBACK waits for. Any other node catches up before it publishes, and is then told that it owes a cut.

// mustAwaitCuts reports whether the subscriptions of s may not change yet.
func (s *Session) mustAwaitCuts() bool {
	missing, _ := s.missingCuts()
	return missing != 0
}

// missingCuts announces a change of the subscriptions of s, and returns the nodes whose markers it has to wait for. deferred are those
// that cannot be asked for their cut yet.
func (s *Session) missingCuts() (missing, deferred uint64) {
	mv, l := s.moving.Load(), &s.e.links
	if mv == nil || mv.in == nil || mv.out != nil {
		return 0, 0
	}
	in := mv.in
	in.changed.Store(true) // first, so that a node that is catching up either hears of it or is waited for
	for i, node := range in.nodes {
		if !in.hasCut(node) && l.routes.MayBePublishing(node) {
			missing |= 1 << i
		}
	}
	return missing, missing & in.deferredCuts.Load()
}

// mustAwaitCutsFor is mustAwaitCuts for the subscription x. Most clients repeat their subscriptions on each connection, which changes
// nothing. Share groups are outside the cut.
func (s *Session) mustAwaitCutsFor(x Subscription) bool {
	if s.moving.Load() == nil || x.Share != "" || !crosses(x.Filter) {
		return false
	}
	s.subMu.Lock()
	old := s.subs.get(x.Name())
	s.subMu.Unlock()
	return (old == nil || old.Subscription != x) && s.mustAwaitCuts()
}

// mustAwaitCutsToRemove is mustAwaitCuts for the filters of an UNSUBSCRIBE.
func (s *Session) mustAwaitCutsToRemove(filters []string) bool {
	isUnshared := func(name string) bool {
		_, _, shared, _ := topic.ParseShare(name)
		return !shared
	}
	return s.moving.Load() != nil && slices.ContainsFunc(filters, isUnshared) && s.mustAwaitCuts()
}

// awaitCuts waits until the subscriptions of s may change, and reports whether they may. A marker can be behind a long backlog, so the
// wait lasts while the links make progress. Only a deferred cut has a time limit, because it depends on links between other nodes.
// c is the connection that waits, or nil.
func (s *Session) awaitCuts(ctx context.Context, c *Conn) bool {
	l, began := &s.e.links, s.e.time()
	for delay := time.Millisecond; c == nil || !c.ended.Load(); delay = min(2*delay, 50*time.Millisecond) {
		missing, deferred := s.missingCuts()
		if missing == 0 {
			return true
		}
		stalled := deferred != 0 && s.e.time()-began > l.stallTimeout()
		if stalled || l.routes.IsRefusing() || s.status().dead || !periodic.Sleep(ctx, delay) {
			break
		}
	}
	return false
}

// changeAfterCuts suspends c until its subscriptions may change, and then calls change.
func (c *Conn) changeAfterCuts(b *Batch, change func(*Batch) Next) Next {
	staged, allowed := b.reply.staged, false
	c.flushAcks(b)
	return c.offloadAfter(func(ctx context.Context) { allowed = c.session.awaitCuts(ctx, c) }, func(b *Batch) Next {
		if c.ended.Load() {
			return Stop
		}
		if !allowed {
			return c.endUnconfirmed(b)
		}
		b.reply.staged = staged
		next := change(b)
		if next != Hold {
			c.acl.FinishPacket()
		}
		return next
	})
}

// subscribeAfterCuts is changeAfterCuts for the rest of a SUBSCRIBE.
func (c *Conn) subscribeAfterCuts(b *Batch, p packet.Subscribe, x subscribing) Next {
	x.at.awaitsCuts = false
	b.e.sessions.indexSubs(c.session)
	return c.changeAfterCuts(b, func(b *Batch) Next { return c.subscribeRest(b, &p, x) })
}

// AwaitArrival waits until [Engine.Subscribe] and [Engine.Unsubscribe] apply to the messages of all nodes, which takes a moment for a
// session that has just moved here. It must not be called from a hook. The error wraps [ErrNotFound] or packet.ServerBusy.
func (e *Engine) AwaitArrival(ctx context.Context, id string) error {
	s := e.sessionOf(id)
	if s == nil || s.isUncommitted() {
		return fmt.Errorf("session %q: %w", id, ErrNotFound)
	}
	if !s.awaitCuts(ctx, nil) {
		return fmt.Errorf("session %q is still moving between nodes: %w", id, packet.ServerBusy)
	}
	return nil
}

// announceOwedCuts tells the peer of c whether it owes a cut, if that has changed. It precedes the answer to each ping, because a
// catch-up ends with such an answer.
func (l *links) announceOwedCuts(b *Batch, c *Conn) {
	l.sending.Lock()
	defer l.sending.Unlock()
	if !c.link.routes.HasBegun() || b.e.moves.isCutOwed(c.link.peer) == c.link.toldCutsOwed {
		return
	}
	c.link.toldCutsOwed = !c.link.toldCutsOwed
	name := linkproto.NoCutsOwed
	if c.link.toldCutsOwed {
		name = linkproto.CutsOwed
	}
	c.sendRequest(b, []string{name}, routesync.Request{})
}

// isCutOwed reports whether peer has yet to be asked for the cut of a session whose subscriptions may have changed. links.sending is held.
func (m *moves) isCutOwed(peer string) bool {
	owedHere := slices.ContainsFunc(m.arrivals(), func(s *Session) bool {
		mv := s.moving.Load()
		if mv == nil || mv.in == nil {
			return false
		}
		in := mv.in
		mayDiffer := in.committed.Load() && (in.changed.Load() || in.restored)
		return mayDiffer && peer != in.from && !in.hasCut(peer) && in.cutsRequested&in.bitOf(peer) == 0
	})
	if owedHere || !m.e.replicated.Load() {
		return owedHere
	}
	// A stub speaks for a new home that is down, until a guest has taken its place.
	return slices.ContainsFunc(m.allStubs(), func(s *Session) bool {
		out := s.moving.Load().out
		return out.bitOf(peer)&^out.passed.Load() != 0 && out.link.conn.Load() == nil
	})
}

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

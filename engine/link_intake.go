package engine

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/engine/internal/routesync"
)

// A link that is resumed begins with the backlog that the peer has queued meanwhile. No publisher can be slowed down for those messages
// any more, and each of them may go to a whole fleet. The engine therefore reads the backlog at the pace of its pager.
//
// A forwarding stub would turn each of those deliveries into a transfer. A guest thus offers no session until the backlog has ended, and
// another engine offers only those of a few connecting clients once it has found a broadcast in it. The end is the marker of a cut that
// belongs to no move, which every release sends on request.

// The states of an intake.
const (
	intakeOver    = iota // the backlog has arrived, or there is none
	intakeWatched        // it is arriving, but has had no broadcast; it ends with the first new message
	intakeAwaited        // it ends with the marker, and moves wait for that
)

// The size of the deliveries after which a backlog waits for the pager is half of the memory for queues, within these limits.
const minIntakeStep, maxIntakeStep = 2 << 20, 8 << 20

// intake is the progress of a link's connection through the peer's backlog.
type intake struct {
	// Immutable.
	token    string // of the marker
	opened   time.Time
	openedAt int64 // the same on the engine's wall clock

	state    atomic.Int32
	activeAt atomic.Int64 // the time from opened to the last message
	paused   atomic.Bool  // it waits for the pager
	leavers  atomic.Int32 // connecting clients that have asked to leave while moves wait
	asked    bool         // the marker has been requested; guarded by links.sending
}

// begin prepares the intake of a resumed link.
func (k *intake) begin(e *Engine) {
	k.token, k.opened, k.openedAt = "intake"+rand.Text(), time.Now(), e.timeline.Wall(e.time())
	if e.guest != nil {
		k.state.Store(intakeAwaited)
	} else {
		k.state.Store(intakeWatched)
	}
}

// isAwaited reports whether moves wait for k. They do not wait for a peer that sends nothing, because its store may be unable to commit
// the marker. Only memory depends on this wait, and not the order of messages.
func (k *intake) isAwaited() bool {
	return k.state.Load() == intakeAwaited && (k.paused.Load() || time.Since(k.opened)-time.Duration(k.activeAt.Load()) < moveWait)
}

// handleMarker ends the intake if the marker is its own.
func (k *intake) handleMarker(token string) {
	if token == k.token {
		k.state.Store(intakeOver)
	}
}

// requestIntakeMarker asks the peer of c for the marker, if that is due. No lock is held.
func (l *links) requestIntakeMarker(b *Batch, c *Conn) {
	k := &c.link.intake
	if k.state.Load() != intakeAwaited {
		return
	}
	l.sending.Lock()
	defer l.sending.Unlock()
	if !k.asked && c.link.routes.HasBegun() {
		k.asked = true
		// With the peer itself as the old home, only this node gets the marker.
		names := []string{linkproto.CutRequest(c.link.peer, k.token)}
		if b.e.guest != nil { // this tells the peer that it is a guest before any session moves
			names = append(names, linkproto.GuestOutboxes)
		}
		c.sendRequest(b, names, routesync.Request{MayFail: true})
	}
}

// paceIntake is called after a message m of the backlog has gone to that many receivers. It may suspend the link until the pager has
// caught up. The pager depends on no link, so that cannot deadlock.
func (c *Conn) paceIntake(b *Batch, m *Message, receivers int) Next {
	e, k := b.e, &c.link.intake
	k.activeAt.Store(int64(time.Since(k.opened)))
	if k.state.Load() == intakeWatched {
		if m.At.UnixNano() >= k.openedAt {
			k.state.Store(intakeOver)
			return ReadOn
		}
		if receivers >= countedFanOut {
			k.state.Store(intakeAwaited)
			b.e.links.requestIntakeMarker(b, c)
		}
	}
	p := &e.pager
	budget, cost := p.budget.Load(), int64(receivers*queue.SlotSize+len(m.Payload))
	if budget == 0 || e.links.takenIn.Add(cost) < min(max(budget/2, minIntakeStep), maxIntakeStep) {
		return ReadOn
	}
	k.paused.Store(true)
	at := e.durable.store.Staged()
	return c.offloadAfter(func(ctx context.Context) {
		if e.await(ctx, at) == nil { // otherwise the next message finds that the store fails
			p.awaitForcedRound(ctx)
		}
	}, func(*Batch) Next {
		e.links.takenIn.Store(0)
		k.activeAt.Store(int64(time.Since(k.opened)))
		k.paused.Store(false)
		return ReadOn
	})
}

var errIntake = fmt.Errorf("%w: its home node is still receiving the messages that other nodes have queued for it", errMove)

// awaitIntake waits until the sessions of the jobs may be offered, and fails the jobs that have to wait longer. With replication, the new
// home repeats a move for a while, so the wait is short and does not tie up a call for each client of a lost node.
func (l *links) awaitIntake(ctx context.Context, jobs []*offerJob) {
	if !l.isTakingIn() {
		return
	}
	waiting := slices.DeleteFunc(slices.Clone(jobs), func(j *offerJob) bool {
		return !j.isPending() || j.request.Claimant != nil && l.letsClientLeave()
	})
	if len(waiting) == 0 {
		return
	}
	wait := moveWait
	if l.e.replicated.Load() {
		wait = batchWait
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	if !pollUntil(ctx, func() bool { return !l.isTakingIn() }) {
		for _, j := range waiting {
			j.err = errIntake
		}
	}
}

// letsClientLeave counts a connecting client, and reports whether it may leave before the backlogs have ended, which can take long on a
// slow link. So few stubs forward no more than the subscribers of a message that does not count as a broadcast.
func (l *links) letsClientLeave() bool {
	mayLeave := l.e.guest == nil
	for _, c := range l.connected() {
		if k := &c.link.intake; k.isAwaited() && k.leavers.Add(1) >= countedFanOut {
			mayLeave = false
		}
	}
	return mayLeave
}

func (l *links) isTakingIn() bool {
	if g := l.e.guest; g != nil && g.expectsLink() {
		return true
	}
	return slices.ContainsFunc(l.connected(), func(c *Conn) bool { return c.link.intake.isAwaited() })
}

// expectsLink reports whether a guest has just started, and a node that is up has yet to resume its link.
func (g *guest) expectsLink() bool {
	source := g.host.links.source.Load()
	if source == nil || time.Since(g.started) >= moveWait {
		return false
	}
	peers := source.view().Peers
	return slices.ContainsFunc(g.e.links.sessions(), func(s *Session) bool {
		id := strings.TrimPrefix(s.clientID, LinkPrefix)
		isUp := id == g.host.id || slices.ContainsFunc(peers, func(p ClusterPeer) bool { return p.ID == id && p.Up })
		return isUp && s.conn.Load() == nil
	})
}

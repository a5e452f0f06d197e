package engine

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/timerwheel"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// A confirmation is late either because the peer is delivering the broadcasts, or because its link is slow. Waiting helps only in the first
// case, and it also delays the subscribers of all other nodes. A peer therefore reports each tick in which it works on a link's broadcasts.
//
// Invariant: publishers wait for a peer for at most twice the time that it has reported, plus maxIdleWait. After that, its link counts as
// slow, and nobody waits for it until it has caught up.

const (
	// syncBusy is the kind of that report. It needs no answer, so it costs the receiver no commit.
	syncBusy = '!'
	// askForReports is not a valid filter. A node asks for the reports with an audience of this name and the size 0.
	askForReports = "#busy"
	// maxIdleWait covers the round trips of a healthy link, and reports that are late.
	maxIdleWait = int64(time.Second)
	// maxPeerWait keeps a peer that is busy but acknowledges nothing from stopping the publishers.
	maxPeerWait = 10 * time.Second
	// minSlowTime is how long a link counts as slow even if its queue is short, as it is with a long round trip.
	minSlowTime = int64(5 * time.Second)
)

// A peerLoad is the state of the pace between this node and one peer.
type peerLoad struct {
	// The work of this node on the peer's broadcasts.
	isReported   atomic.Bool // the peer has sent askForReports
	isDelivering atomic.Bool
	commitAt     atomic.Uint64 // the Position of the last round that has used up its budget
	awaitedRound atomic.Uint64 // of the pager

	// The waits of this node for the peer. Only confirmOwed increases idleWait, and only it uses slowUntil.
	idleWait  atomic.Int64 // the part that the peer's reports do not explain
	hasAsked  bool         // askForReports was sent; guarded by peerPace.mu
	slowUntil int64        // 0 unless the link is slow
}

// noteDelivered records what the message that b has just delivered leaves for the store and the pager. The commit of a small round does
// not count, because a slow link brings nothing else.
func (x *peerLoad) noteDelivered(b *Batch) {
	if b.spent >= roundBudget {
		x.commitAt.Store(uint64(b.e.durable.store.Staged()))
	}
	if b.reply.awaitsRound {
		x.awaitedRound.Store(b.e.pager.rounds.Load() + 1)
	}
}

// isBusy reports whether e is working on the peer's broadcasts.
func (x *peerLoad) isBusy(e *Engine) bool {
	return x.isDelivering.Load() || uint64(e.durable.store.Committed()) < x.commitAt.Load() || e.pager.rounds.Load() < x.awaitedRound.Load()
}

// reportBusy sends syncBusy if that is due. No lock is held.
func (c *Conn) reportBusy() {
	if x := &c.link.load; x.isReported.Load() && x.isBusy(c.l.e) {
		c.Do(func(b *Batch) {
			c.sendSync(b, syncBusy, nil)
			c.flush(b) // the output would otherwise wait for the end of the link's own round
		})
	}
}

// noteBusyReport counts a report of the peer.
func (x *peerLoad) noteBusyReport() {
	x.idleWait.Add(-min(x.idleWait.Load(), 2*int64(timerwheel.Tick)))
}

// isSlow reports whether the link c has exceeded a wait, and has not caught up since.
func (x *peerLoad) isSlow(c *Conn) bool {
	if e := c.l.e; x.slowUntil != 0 && e.time() >= x.slowUntil {
		c.session.view(func(v sessionView) {
			if e.queueAge(v) <= slowBacklog {
				x.slowUntil = 0
			}
		})
	}
	return x.slowUntil != 0
}

// A peerWait is the wait for a link to deliver the message with the sequence number seq.
type peerWait struct {
	c    *Conn
	load *peerLoad
	seq  uint64
}

// confirmOwed waits until the peers with audiences have handled what their links have now, and have room for more.
func (l *links) confirmOwed() (unfinished bool) {
	p := &l.pace
	owed := p.owed.Load()
	asked := l.requestConfirmations()
	open, began := slices.Clone(asked), time.Now()
	checkedAt := began
	pollUntil(l.e.ctx, func() bool {
		now := time.Now()
		elapsed := now.Sub(checkedAt)
		checkedAt = now
		isDone := true
		open = slices.DeleteFunc(open, func(x peerWait) bool {
			if p.isConfirmed(x) {
				return false // its pager may yet report that it is behind
			}
			isLate := x.load.idleWait.Add(int64(elapsed)) >= maxIdleWait || now.Sub(began) >= maxPeerWait
			if isLate {
				l.markSlow(x)
			}
			isDone = isDone && isLate
			return isLate
		})
		return isDone
	})
	if !p.isAhead() { // nobody has waited
		for _, x := range asked {
			x.load.idleWait.Store(0)
		}
	}
	p.owed.Add(-owed)
	p.wake()
	return false
}

// requestConfirmations returns what to wait for. A slow link gets its marker too, because the marker's age shows when it has caught up.
func (l *links) requestConfirmations() (asked []peerWait) {
	p := &l.pace
	needsMarker := p.hasQoS0.Swap(false) && !l.e.storeFails() // a peer does not acknowledge QoS 0 messages
	for _, c := range l.connected() {
		if !p.hasAudience(c) {
			continue
		}
		load := &c.link.load
		isSlow := load.isSlow(c)
		if needsMarker {
			c.Do(func(b *Batch) { b.sendMarker(endOfEpoch, c.session) })
		}
		if !isSlow {
			asked = append(asked, peerWait{c, load, c.session.status().newest})
		}
	}
	return asked
}

func (p *peerPace) isConfirmed(x peerWait) (delivered bool) {
	x.c.session.view(func(v sessionView) { delivered = v.hasDelivered(x.seq) })
	p.mu.Lock()
	defer p.mu.Unlock()
	return (delivered && x.c.link.audiences[pagerIsBehind] == 0) || x.c.ended.Load()
}

func (l *links) markSlow(x peerWait) {
	x.load.idleWait.Store(0)
	x.load.slowUntil = l.e.time() + minSlowTime
	if suppressed, ok := l.pace.slowLog.Allow(time.Minute); ok {
		l.e.log.Warn("link is too slow for a broadcast: publishers continue, and their messages queue on the link",
			"peer_node", x.c.link.name, "id", x.c.link.peer, loglimit.Key, suppressed)
	}
}

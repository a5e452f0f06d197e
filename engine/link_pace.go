package engine

import (
	"context"
	"maps"
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
	"github.com/lacewing-mqtt/lacewing/engine/internal/routesync"
	"github.com/lacewing-mqtt/lacewing/engine/internal/timerwheel"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// A link is one ordered stream, so everything on it waits while the peer delivers a broadcast. Its bytes do not show that cost. Each node
// therefore announces its audiences, which are the sizes of its filters with many subscribers.
//
// Invariant: publishers to such filters wait while the peers owe more than maxOwed. Other publishers never wait for that.
// The second invariant in this file limits that wait.

const (
	// minAudience is the number of subscribers from which a filter is announced. It is a power of two.
	minAudience = 256
	// pagerIsBehind is not a valid filter. A node announces it as an audience while broadcasts have outrun its pager.
	pagerIsBehind = ""
	// maxOwed is in the unit of roundBudget. Its first half is confirmed while the second is published.
	maxOwed = 4 * roundBudget
)

// audiences has the number of subscribers by filter, rounded down to a power of two.
type audiences map[string]int

// peerPace slows down the publishers of messages that are expensive for other nodes. mu is a leaf lock that guards the audiences,
// including linkConn.audiences. Publishers need no lock for remote, the merged copy, which lacks a change only while isStale is set.
type peerPace struct {
	hasLocal   atomic.Bool               // local is not empty
	remote     atomic.Pointer[audiences] // the largest of any connected peer; nil if there are none
	owed       atomic.Int64              // the cost of the messages that the peers have not confirmed
	hasQoS0    atomic.Bool               // some of those have QoS 0
	confirming task
	slowLog    loglimit.Limiter

	awaitedRound atomic.Uint64 // pagerIsBehind applies until this round of the pager has ended

	mu        sync.Mutex
	local     audiences
	version   uint64        // counts the changes of local
	isStale   bool          // remote lacks a change
	confirmed chan struct{} // closed by wake; nil if nobody waits for that
}

// set changes the size of a filter. 0 removes the filter.
func (a *audiences) set(filter string, size int) {
	switch {
	case size == 0:
		delete(*a, filter)
	case *a == nil:
		*a = audiences{filter: size}
	default:
		(*a)[filter] = size
	}
}

func roundAudience(subscribers int32) int {
	if subscribers < minAudience {
		return 0
	}
	return 1 << (bits.Len32(uint32(subscribers)) - 1)
}

// noteSubscribers records that the number of a filter's local subscribers has changed.
func (p *peerPace) noteSubscribers(filter string, before, after int32) {
	if size := roundAudience(after); size != roundAudience(before) {
		p.setLocal(filter, size)
	}
}

func (p *peerPace) setLocal(filter string, size int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.local[filter] == size {
		return
	}
	p.local.set(filter, size)
	p.version++
	p.hasLocal.Store(len(p.local) > 0)
}

// handleAudience handles an announcement of the peer. It returns false if name is none.
func (c *Conn) handleAudience(name string) bool {
	filter, size, ok := linkproto.ParseAudience(name)
	if filter == askForReports {
		c.link.load.isReported.Store(true)
	} else if ok {
		c.l.e.links.pace.setAudience(c, filter, size)
	}
	return ok
}

// setAudience records how many subscribers of a filter the peer of c has announced.
func (p *peerPace) setAudience(c *Conn, filter string, size int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	c.link.audiences.set(filter, size)
	p.isStale = p.isStale || filter != pagerIsBehind
}

// hasAudience reports whether the peer of c has announced any.
func (p *peerPace) hasAudience(c *Conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(c.link.audiences) > 0
}

// largestLocal returns the largest audience of this node.
func (p *peerPace) largestLocal() (largest int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, size := range p.local {
		largest = max(largest, size)
	}
	return largest
}

// forgetPeer is called when a link has closed.
func (p *peerPace) forgetPeer() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.isStale = true
}

// tickAudiences exchanges the changes of the audiences with the connected peers. e.stepping is held.
func (l *links) tickAudiences(conns []*Conn) {
	behind := 0
	if l.e.pager.rounds.Load() < l.pace.awaitedRound.Load() {
		behind = 1
	}
	l.pace.setLocal(pagerIsBehind, behind)
	if l.pace.mergeRemote(conns) {
		l.e.router.generation.Add(1) // the match results have the previous sizes
	}
	for _, c := range conns {
		l.sending.Lock()
		hasBegun := c.link.routes.HasBegun()
		l.sending.Unlock()
		if !hasBegun {
			continue
		}
		if names := l.pace.takeChanges(c.link); len(names) > 0 {
			c.Do(func(b *Batch) {
				l.sending.Lock()
				defer l.sending.Unlock()
				c.sendRequest(b, names, routesync.Request{})
			})
		}
		c.reportBusy()
	}
}

// mergeRemote updates p.remote, and reports whether it was stale.
func (p *peerPace) mergeRemote(conns []*Conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.isStale {
		return false
	}
	p.isStale = false
	var all audiences
	for _, c := range conns {
		for filter, size := range c.link.audiences {
			all.set(filter, max(all[filter], size))
		}
	}
	if all == nil {
		return p.remote.Swap(nil) != nil
	}
	p.remote.Store(&all)
	return true
}

// takeChanges returns the announcements that the peer of k lacks.
func (p *peerPace) takeChanges(k *linkConn) (names []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(k.audiences) > 0 && !k.load.hasAsked {
		k.load.hasAsked = true
		names = linkproto.AppendAudience(names, askForReports, 0)
	}
	if k.toldAudiencesAt == p.version {
		return names
	}
	for filter, size := range p.local {
		if k.toldAudiences[filter] != size {
			names = linkproto.AppendAudience(names, filter, size)
		}
	}
	for filter := range k.toldAudiences {
		if p.local[filter] == 0 {
			names = linkproto.AppendAudience(names, filter, 0)
		}
	}
	k.toldAudiences, k.toldAudiencesAt = maps.Clone(p.local), p.version
	return names
}

// countRemote returns about how many subscribers a peer has on the given filters.
func (p *peerPace) countRemote(nodes []*filterNode) (n int) {
	if all := p.remote.Load(); all != nil {
		for _, node := range nodes {
			n += (*all)[node.filter]
		}
	}
	return n
}

// charge adds the message m, which the links have taken for that many subscribers, to what the peers owe.
func (p *peerPace) charge(m *Message, subscribers int) {
	cost := int64(costStored)
	if m.QoS == 0 {
		cost = costKept
		p.hasQoS0.Store(true)
	}
	if p.owed.Add(cost*int64(subscribers)) >= maxOwed/2 {
		p.confirming.start()
	}
}

func (p *peerPace) isAhead() bool { return p.owed.Load() >= maxOwed }

// delays reports whether a message for an audience has to wait. publisher is nil if the message has no connection.
func (p *peerPace) delays(publisher *Conn) bool { return p.isAhead() && !publisher.isReplaced() }

// wake makes the waiting publishers ask again.
func (p *peerPace) wake() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.confirmed != nil {
		close(p.confirmed)
		p.confirmed = nil
	}
}

// await waits until publisher may continue. The error is that of ctx.
func (p *peerPace) await(ctx context.Context, publisher *Conn) error {
	for {
		p.mu.Lock()
		if p.confirmed == nil {
			p.confirmed = make(chan struct{})
		}
		confirmed := p.confirmed
		p.mu.Unlock()
		if !p.delays(publisher) {
			return nil
		}
		select {
		case <-confirmed:
		case <-p.confirming.e.ctx.Done():
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// awaitPeers applies the pace to a publisher that has a goroutine of its own. The error is that of ctx.
func (b *Batch) awaitPeers(ctx context.Context, name string, publisher *Conn) error {
	if p := &b.e.links.pace; p.isAhead() && b.placeTopic(name, publisher) == afterPeers {
		return p.await(ctx, publisher)
	}
	return nil
}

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
		l.e.HurryLinks()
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

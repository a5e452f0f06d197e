package engine

import (
	"context"
	"maps"
	"math/bits"
	"sync"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
	"github.com/lacewing-mqtt/lacewing/engine/internal/routesync"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// A link is one ordered stream, so everything on it waits while the peer delivers a broadcast. Its bytes do not show that cost. Each node
// therefore announces its audiences, which are the sizes of its filters with many subscribers.
//
// Invariant: publishers to such filters wait while the peers owe more than maxOwed. Other publishers never wait for that.
// link_pace_wait.go limits that wait.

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

// peerPace slows down the publishers of messages that are expensive for other nodes.
type peerPace struct {
	hasLocal   atomic.Bool               // local is not empty
	remote     atomic.Pointer[audiences] // the largest of any connected peer; nil if there are none
	owed       atomic.Int64              // the cost of the messages that the peers have not confirmed
	hasQoS0    atomic.Bool               // some of those have QoS 0
	confirming task
	slowLog    loglimit.Limiter

	awaitedRound atomic.Uint64 // pagerIsBehind applies until this round of the pager has ended

	mu        sync.Mutex // a leaf; it also guards linkConn.audiences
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

package engine

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/pagefile"
)

// The clustered half of the engine is the code that a single broker does not need. It is in these files:
//
//	cluster*.go *_cluster.go link*.go home*.go move*.go guest*.go engine_replicated.go
//	retain_replicate.go retain_antientropy.go retain_late.go share_weights.go page_loan.go space_adopt.go
//
// To read the engine as a single broker, assume that:
//
//   - Conn.link, Session.link, Session.moving and Engine.guest are nil, and no session has kindLink.
//   - homes.registry returns nil, and every Fence is zero.
//   - links.on, moves.on, Engine.replicated and topicEntry.crossed are false.
//   - The engine has caught up, so it never waits for routes, and every route is confirmed at once.
//
// The operations that are called regardless then do nothing that a client could notice, except that Session.appendPage queues its page.

// cluster has the operations that concern several parts of the clustered half. mu is a leaf lock that guards only the set of guests.
type cluster struct {
	e         *Engine
	unclaimed unclaimed

	mu     sync.Mutex
	guests map[*Engine]struct{} // the guests of e that have not been halted
}

// guestEngines returns the guests that this engine hosts.
func (c *cluster) guestEngines() []*Engine {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(maps.Keys(c.guests))
}

func (c *cluster) addGuest(g *Engine) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.guests == nil {
		c.guests = map[*Engine]struct{}{}
	}
	c.guests[g] = struct{}{}
}

func (c *cluster) removeGuest(g *Engine) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.guests, g)
}

// init prepares the parts. It is called whether or not the node is in a cluster.
func (c *cluster) init(e *Engine) error {
	c.e, e.links.e, e.homes.e, e.moves.e, e.losses.e = e, e, e, e, e
	e.retainer.late.timer.Owner = &e.retainer.late
	e.retainer.stale.timer.Owner = &e.retainer.stale
	e.homes.copies.e, c.unclaimed.e = e, e
	e.homes.trails.init(e)
	if e.guest != nil {
		e.guest.e = e
	}
	e.moves.locks = make([]publishLock, len(e.counters))
	return e.links.init()
}

// finishRestore is called when the store's content has been restored.
func (c *cluster) finishRestore() {
	c.e.lostConns.dropOrphanedOffers()
	c.e.links.restoredAt, c.e.links.restored = c.e.time(), c.e.links.on.Load()
}

// mayUseDelayed reports whether delayed messages may be published or handed over. Without a quorum, the node that adopts the journal
// would publish them again.
func (c *cluster) mayUseDelayed() bool {
	e := c.e
	return !e.durable.lacksQuorum() && e.hold.Load() == nil && e.links.catchUp.hasLeasedRoutes()
}

// tickGuest does the periodic work of a guest. e.stepping is held.
func (c *cluster) tickGuest(now int64) {
	if g := c.e.guest; g != nil {
		g.tick(now)
	}
}

// tick does the periodic work of links and moves, and reports losses. e.stepping is held.
func (c *cluster) tick(now int64) {
	c.e.links.tick(now)
	c.e.homes.trails.tick()
	c.e.losses.tick(now)
}

// forgetSession tells the links, the moves and the registry that s has ended. No lock is held.
func (c *cluster) forgetSession(b *Batch, s *Session, wasStored bool) {
	if s.link != nil && s.link.full.Swap(false) {
		c.e.links.full.Add(-1)
	}
	if s.kind.has(hasHome) {
		if wasStored {
			c.e.homes.trails.noteEnd(s)
		}
		b.forgetMove(s)
		c.e.homes.forgetPresence(s)
	}
}

// repairDrop makes up for a message that the link session s has dropped. A retained message is replicated later, and a stream that
// misses the message gets a gap.
func (c *cluster) repairDrop(b *Batch, s *Session, m *Message, reason string) {
	b.oweRetained(s, m)
	c.e.streams.noteUnsent(s, m.Topic, reason)
}

// holdsWill reports whether a due will has to wait for other nodes.
func (c *cluster) holdsWill(w *will) bool {
	r := &c.e.links.catchUp
	if !r.hasRoutes() || c.e.homes.copies.mustWait(w) || c.unclaimed.holdsWill(w) {
		return true
	}
	// A will cannot be rejected, so it waits for the lease only as long as a publisher does. A retained one does not wait, because it
	// could then replace a newer status from another node.
	needsLease := w.m.QoS > 0 && !w.m.Retain && !r.IsLeaderOverdue()
	return needsLease && !r.hasLeasedRoutes()
}

// isWillPublished reports whether another node has published w.
func (c *cluster) isWillPublished(w *will) bool { return c.e.homes.copies.isPublished(w) }

// endWill keeps the client of w from overtaking it through another node.
func (c *cluster) endWill(w *will) { c.e.homes.trails.noteWill(w) }

// addLost keeps the client of a lost connection from overtaking its report, until endLost.
func (c *cluster) addLost(lost *lostConnection) { c.e.homes.trails.addLost(lost) }

func (c *cluster) endLost(lost *lostConnection) { c.e.homes.trails.endLost(lost) }

// The code below carries the calls between two engines. The pager, streams and claims use them.

// The requests between the pagers of two nodes.
const (
	requestRead   = 'r' // loan and ID of each page; the answer has the place of each, then a page file
	requestHeld   = 'h' // the answer has each loan that is in use, with the IDs of the pages that have been released
	requestStream = 's' // a streamRequest
	requestRival  = 'v' // a rivalRequest
)

const nodeCallTimeout = 10 * time.Second

var errNoPageCalls = errors.New("this node cannot call the pager of another")

// callNode sends a request to the engine of a node, which may be this one.
func (e *Engine) callNode(ctx context.Context, node string, request []byte) ([]byte, error) {
	h, ok := e.homes.registry().(PageHomes)
	switch {
	case !ok:
		return nil, errNoPageCalls
	case node == h.Self():
		return e.Backlog().Serve(ctx, node, request)
	case !e.links.isPeerUp(node):
		return nil, errOriginDown
	}
	ctx, cancel := context.WithTimeout(ctx, nodeCallTimeout)
	defer cancel()
	return h.CallPages(ctx, node, request)
}

// Serve answers a request that the engine with the ID from has made through [PageHomes].
func (k Backlog) Serve(ctx context.Context, from string, request []byte) ([]byte, error) {
	c := pagefile.Fields{Rest: request}
	switch kind := c.Byte(); {
	case kind == requestRival && !k.p.e.halted.Load():
		return k.p.e.homes.serveRival(c.Rest)
	case k.p.store == nil || k.p.e.halted.Load():
		return nil, ErrClosed
	case kind == requestRead:
		return k.p.serveRead(ctx, &c)
	case kind == requestHeld:
		return k.p.serveHeld(ctx, from)
	case kind == requestStream:
		return k.p.e.streams.servePeer(ctx, c.Rest)
	}
	return nil, fmt.Errorf("request for pages: %w", pagefile.ErrFields)
}

package engine

import (
	"maps"
	"slices"
	"sync"
)

// The clustered half of the engine is the code that a single broker does not need. It is in these files:
//
//	cluster.go *_cluster.go link*.go home*.go move*.go guest*.go engine_replicated.go outbox_link.go outbox_adopt.go
//	retain_replicate.go retain_antientropy.go retain_catchup.go share_weights.go page_loan.go space_adopt.go
//
// The other files may use only the private names that are listed below, and TestClusterBoundary enforces that. Before you add a name,
// look for an operation that could do the work inside the clustered half.
//
// To read the engine as a single broker, assume that:
//
//   - Conn.link, Session.link, Session.moving and Engine.guest are nil, and no session has kindLink.
//   - homes.registry returns nil, and every Fence is zero.
//   - links.on, moves.on, Engine.replicated and topicEntry.crossed are false.
//   - The engine has caught up, so it never waits for routes, and every route is confirmed at once.
//
// The operations that are called regardless then do nothing that a client could notice, except that Session.appendPage queues its page.
//
// # The life of the engine
//
//	cluster.init                                    in New, before the settings and the restore
//	Session.restoreMove, moves.addRestored          for each restored session
//	Session.wasHeldBack, Session.appendPage         for each of its deliveries and pages
//	links.activate                                  if a link session was restored
//	pager.restoreLoans, moves.resume                after all sessions, before any client can publish
//	guest.needsRetained, guest.neededTombstones     to leave out what the host of a guest has too
//	retainer.restoreTombstones                      after the retained messages
//	cluster.finishRestore                           last in New, if there is a store
//	lostConnections.startReports                    when the connections of a crashed process are to be reported
//	cluster.tickQuorum                              in each Advance, before the timers
//	cluster.placeDelayed, cluster.tick              in each Advance, after the timers
//	links.followSpace                               in each Advance, after the shortages are checked
//	retainer.sweepTombstones                        in each sweep
//	moves.allStubs, retainer.rewriteTombstones      when the store is compacted
//	guest.releaseOmitted                            before that
//	pager.restageLoans, pager.lentFiles             likewise, and when page files are compacted
//	cluster.guestEngines                            when a tenant is added or deleted
//	moves.forgetShared                              before the store is compacted, and in Close
//
// # A client connects, subscribes and leaves
//
//	catchUp.isComplete                              before a client or a SUBSCRIBE is accepted
//	Conn.subscribeAfterCatchUp                      if that is false
//	homes.registry, Conn.claimHome                  after the login, to fetch the client's session from its home node
//	homes.isClaimLost                               with sessions.mu held, before a session is created
//	Conn.settle                                     once for each claim, whether or not the client got its session
//	links.refusesRoute, links.require               before and after a subscription is added
//	links.noteRoute, router.announce                when a filter gets its first or loses its last subscriber, or a share group changes
//	links.pending, links.sendRoutes                 at the end of a round, to send those changes
//	links.routeVersion, links.confirmedVersion      to hold a SUBACK back until the other nodes have the route
//	Conn.endUnconfirmed                             if they do not confirm it
//	homes.renewPresence                             when a will has changed; no lock is held
//	Conn.noteCopy                                   when a connection gets its session or a new will
//	sessionEdit.noteBacklog                         when a connection ends
//	cluster.holdsWill, cluster.isWillPublished      before a will is published
//	catchUp.holdWill                                if it has to wait
//	cluster.endWill                                 after it has been published or dropped
//	cluster.addLost, cluster.endLost                when a lost connection is found, and when it has been reported
//	Session.postponesExpiry                         before a session expires
//	losses.countLateMessages                        before the subscriptions of an ended session are removed
//	cluster.forgetSession                           after a session has ended
//
// # A message is published
//
//	Batch.mayPublish, Batch.mustAwaitRoutes         before a client's message, or what is derived from it, is accepted
//	Conn.publishAfterCatchUp, catchUp.awaitRoutes   if it has to wait for the routes
//	Conn.endBehind                                  if that wait fails
//	catchUp.hasRoutes                               whether a delayed or derived message has to wait
//	catchUp.awaitPublish                            likewise for a message of the program
//	links.cutOff                                    to count what is accepted without the other nodes
//	links.mayRefuse, Session.refusalOfLink          before a QoS 1 or 2 message is routed
//	Batch.refusalOfLinks                            to predict that answer
//	refusals.roomOfPeers                            before a client adds to what all nodes copy
//	refusals.watch, refusals.setRoom                when a queue begins to refuse messages, and when the free space is measured
//	links.isCongested                               to decide whether a fast publisher is slowed down
//	moves.on, moves.locks, publishLock              to route under a lock that a move can take
//	Batch.crossed                                   for the receivers of a message from another node
//	guest.newerRetained                             when a guest has to deliver a retained message out of turn
//	Batch.replicateRetained, links.retryRetained    when a retained message or the retainer's limits have changed
//	Outbox.cross, Outbox.passOn                     when an outbox whose consumer is on another node has messages
//
// # A session is moving
//
//	Session.arrive                                  when it is created on its new home
//	moving.accepts                                  before a message is delivered to it
//	Session.isStub, Session.newHome                 whether it has left, and for which node
//	Session.forward                                 for each delivery after it has left
//	Session.holdsBack, Session.heldBack             it is arriving, and new deliveries wait for the earlier ones
//	Session.isUncommitted                           its old home may still own it, so it is not listed or acted on
//	Session.hasArrived, Session.awaitsMessages      whether its queue is complete
//	Session.awaitMove, moveWait                     before its queue is checked or read
//	moving.records                                  when its record is staged
//	moveSeqGap                                      by how much its sequence numbers jump
//	Session.dropLate, Batch.countLostMessages       it was replaced while its node was down
//	pager.sourceOf, pager.readBorrowed              some of its pages are still on the old home
//	pager.serveLoans, Session.hasGivenUp            to copy those pages, or to give them up
//
// # The connection or the session is a link
//
//	links.zone, linkSession.epoch                   when the session is created or stored
//	links.add, linkSession.endOutage                when it gets a connection
//	Conn.linkGreeting                               in place of a CONNACK
//	Conn.feedLink, linkConn.feeding                 in place of a client's input
//	Conn.handleForward, Conn.handleAnswer           for a PUBLISH, and for the packets that only servers send
//	Conn.subscribeLink, Conn.unsubscribeLink        for the peer's routes
//	linkSession.routes, routeTable.sum              when its share groups have changed
//	Session.restoreRoute, Session.rewriteRoutes     for its other routes, in a restore and when the store is compacted
//	Session.dropRoutes, routeTable.bytes            when it has ended, and when its memory is measured
//	Session.queuedForTenants                        when its queue is measured
//	links.limit, Session.limitLink                  when its queue grows
//	Session.relaxLink                               when its queue shrinks
//	cluster.repairDrop                              when it has dropped a message
//	originEncoder.encode, Conn.forwardedProperties  when it writes a message
//	Conn.owesRetained, links.feedRetained           when it has room for retained messages
//	links.noteDeparture, links.remove               when the peer announces its shutdown, and when the connection has closed
//	links.sessions, links.sessionOf                 to find the link sessions
//
// # Imports, backups and streams
//
//	homes.claimImported, Handover.claimSession      to create a session under a claim
//	Restore.addClaimed, streamTable.createClaimed   likewise
//	Conn.newClaim, homes.settle, errClaimLost       to begin and to end such a claim
//	losses.abandonOrder                             if a handover overtakes a move
//	moves.awaitPublications                         when a backup begins
//	sessionEdit.appendTransfer                      to restore a delivery
//	pager.call, requestStream, errOriginDown        to call the home of a stream
//	moves.movedTo, streamTable.isOpen               to answer the search for that home
//	linkSession.idle, guest.host                    to decide about a gap, and to count it
//
// # State that the other half holds for this one
//
//	cluster, links, homes, moves, losses, guest     in Engine
//	links.on, links.catchUp, links.refusals         whether there are links, and the parts that are named above
//	linkConn, linkSession, moving                   in Conn and Session
//	originEncoder, originDecoder                    in Batch
//	groupState, groupState.weight                   in shareGroup
//	arrival, backlog, loan, adoptions               in Restore, Outbox, pager and space
//	claimRequest                                    in Handover

// cluster has the operations that concern several parts of the clustered half.
type cluster struct {
	e *Engine

	mu     sync.Mutex           // a leaf; guards guests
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
	e.homes.copies.e = e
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

// placeDelayed lets a guest or a draining node hand its delayed messages over, together with whatever else a guest gives its host.
// It reports whether this engine may publish those that are due. e.stepping is held.
func (c *cluster) placeDelayed(now int64) (mayPublish bool) {
	e := c.e
	if e.guest != nil {
		e.guest.tick(now)
	}
	// Without a quorum, the node that adopts the journal would publish them again.
	if e.quorumLost || e.hold.Load() != nil || !e.links.catchUp.hasRoutes() {
		return false
	}
	e.homes.giveDelayed()
	return true
}

// tick does the periodic work of links and moves, and reports losses. e.stepping is held.
func (c *cluster) tick(now int64) {
	c.e.links.tick(now)
	c.e.homes.trails.tick()
	c.e.losses.tick(now)
}

// forgetSession tells the links, the moves and the registry that s has ended. No lock is held.
func (c *cluster) forgetSession(b *Batch, s *Session) {
	if s.link != nil && s.link.full.Swap(false) {
		c.e.links.full.Add(-1)
	}
	if s.kind.has(hasHome) {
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
	return !c.e.links.catchUp.hasRoutes() || c.e.homes.copies.mustWait(w)
}

// isWillPublished reports whether another node has published w.
func (c *cluster) isWillPublished(w *will) bool { return c.e.homes.copies.isPublished(w) }

// endWill keeps the client of w from overtaking it through another node.
func (c *cluster) endWill(w *will) { c.e.homes.trails.noteWill(w) }

// addLost keeps the client of a lost connection from overtaking its report, until endLost.
func (c *cluster) addLost(lost *lostConnection) { c.e.homes.trails.addLost(lost) }

func (c *cluster) endLost(lost *lostConnection) { c.e.homes.trails.endLost(lost) }

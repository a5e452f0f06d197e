package engine

import (
	"context"
	"crypto/rand"
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/internal/retained"
	"github.com/lacewing-mqtt/lacewing/engine/internal/retainsync"
)

// Every node has all retained messages, so a guest loads only the changes that are newer than its host's. It sends them to all peers
// until the host has them. It takes no changes from its peers, and finds no differences when it compares with them.

// needsRetained reports whether the guest has to restore a retained message of its journal.
func (g *guest) needsRetained(x *StoredMessage) bool {
	switch m := &x.Message; {
	case x.Split:
	case !replicated(m), x.Stamp != Stamp{} && g.isKnownToHost(m.Topic, x.Stamp):
		g.omitted.Add(storedSize(m))
		g.e.durable.live.Add(storedSize(m)) // otherwise the store would rewrite all sessions while they are leaving
		return false
	}
	g.unmerged = append(g.unmerged, x.Message.Topic)
	return true
}

// neededTombstones returns the tombstones that the guest has to restore.
func (g *guest) neededTombstones(all []StoredClear) []StoredClear {
	all = slices.DeleteFunc(all, func(x StoredClear) bool { return g.isKnownToHost(x.Topic, x.Stamp) })
	for _, x := range all {
		g.unmerged = append(g.unmerged, x.Topic)
	}
	return all
}

// isKnownToHost reports whether the host has the change to a topic with the given stamp, or a later one.
func (g *guest) isKnownToHost(name string, s Stamp) bool {
	t := g.host.retainer.table
	if r := t.Get(name); r != nil {
		return s.Compare(r.Changed()) <= 0
	}
	return s.Compare(t.Tree().Deleted(name)) <= 0
}

// isMerged reports whether the host needs nothing that the guest has for a topic.
func (g *guest) isMerged(name string, now int64) bool {
	own, host := g.e.retainer.table, g.host.retainer.table
	if r := own.Get(name); r != nil {
		return g.isKnownToHost(name, r.Changed()) // if it expires first, the host needs its tombstone
	}
	deleted := own.Tree().Deleted(name)
	over, full := host.Tree().Forgets(deleted, g.e.timeline.Wall(now))
	return g.isKnownToHost(name, deleted) || (over || full) && host.Get(name) == nil
}

// offerRetained sends the changes that the host lacks to all peers, and reports whether there are none. A link that is new or has no room
// gets them in a later round. e.stepping is held.
func (g *guest) offerRetained(now int64) (merged bool) {
	e, before := g.e, len(g.unmerged)
	if e.retainer.options.Load() == nil {
		return before == 0
	}
	g.unmerged = slices.DeleteFunc(g.unmerged, func(name string) bool { return g.isMerged(name, now) })
	again := now >= g.offerAt
	if again {
		g.offerAt = now + linkProbeInterval
	}
	for _, c := range e.links.connected() {
		k := &c.link.retained
		hasOffer := c.link.offered && !again && len(g.unmerged) == before
		if hasOffer || !c.link.isUp() || !k.IsIdle() {
			continue
		}
		c.link.offered = true
		for _, name := range g.unmerged[:min(len(g.unmerged), retainsync.MaxPendingTopics)] {
			if k.Owe(name, false) {
				e.pumps.add(c.session)
			}
		}
	}
	return len(g.unmerged) == 0
}

// newerRetained returns the retained message of a topic, for which the guest has own. Either may be nil.
func (g *guest) newerRetained(name string, own *retained.Entry) *retained.Entry {
	t := g.e.retainer.table
	var known Stamp
	if own != nil {
		known = own.Changed()
	} else if t.Tree() != nil {
		known = t.Tree().Deleted(name)
	}
	if !g.isKnownToHost(name, known) {
		return own
	}
	r := g.host.retainer.table.Get(name)
	if r == nil || r.IsExpired(g.host.time()) || !replicated(&r.Msg.Message) {
		return nil
	}
	return &retained.Entry{Msg: message.Keep(&r.Msg.Message)} // the original has its number in the host's store
}

// releaseOmitted waits until the store may discard the retained messages that the guest has not loaded, because the host has committed
// its own copies. It returns false if that fails.
func (g *guest) releaseOmitted() bool {
	if g.host.await(g.e.ctx, g.host.durable.store.Staged()) != nil {
		return false
	}
	g.e.durable.live.Add(-g.omitted.Swap(0))
	return true
}

// AdoptionSize returns how the live bytes of [StoreStats] divide for a node that adopts this engine's journal. It restores own bytes,
// and only reads those of the retained messages. It skips the routes of other nodes, and pages stay on disk.
func (e *Engine) AdoptionSize() (own, retained int64) {
	own = e.durable.live.Load()
	if e.retainer.persists(e.retainer.options.Load()) {
		total, _, _ := e.space.retained.of(owner{})
		retained = min(total.disk(), own)
	}
	for _, s := range e.links.sessions() {
		own -= int64(s.routeCount()) * sizeSubscription
	}
	return max(own-retained, 0), retained
}

// The will of a clean session has no session to move with, so a guest hands its connection record to the host. The two
// journals can be lost at any time and adopted by different nodes, so the guest's journal alone decides who publishes:
//
//  1. The host commits a copy of the record, the offer. It does not act on an offer.
//  2. The guest queues TakeWill on its link to the host, and ends its own record in the same step.
//  3. TakeWill turns the offer into a lost connection of the host.
//
// An offer that is never taken ends when the guest's home is retired. It is stored with an arrival that is not Sure.

// handOverWill makes one attempt at the first two steps.
func (g *guest) handOverWill(lost *lostConnection) (done bool) {
	e := g.e
	host := g.host
	h := host.homes.registry()
	if h == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(e.ctx, claimTimeout)
	defer cancel()
	// The host keeps the order in which it takes the wills of a client.
	if earlier := e.waitingWills.recoveredBefore(lost.will); earlier != nil {
		select {
		case <-earlier.removed:
		case <-ctx.Done():
			return false
		}
	}
	// A link that has never been up may still be replaced together with its queue.
	link := e.links.upLinkTo(h.Self())
	for link == nil && pause(ctx) == nil {
		link = e.links.upLinkTo(h.Self())
	}
	if link == nil || host.closing.Load() || host.refusesClients() || host.durable.store.Err() != nil {
		return false
	}
	if lost.token == "" {
		if e.links.awaitBacklog(ctx, lost.client.ClientID, restoredEpoch) != nil { // the will must not overtake the client's messages
			return false
		}
		lost.token = rand.Text()
		host.lostConns.offerWill(lost, e.id)
	}
	if host.await(e.ctx, host.durable.store.Staged()) != nil {
		return false
	}
	b := e.borrowBatch()
	defer b.release()
	receipt := b.beginReceipt(willReceipt, lost.record.Number, Fence{})
	if receipt == 0 { // the store rejects writes
		return false
	}
	defer b.endReceipt(receipt)
	k := b.beginControl()
	defer k.end()
	link.edit(b, func(q sessionEdit) { done = appendControl(q, k, linkproto.TakeWill.Name(lost.token)) })
	if !done {
		qos2Packet{}.closePublication(b, k)
		return false
	}
	receipt.packet().closePublication(b, k)
	e.lostConns.finish(lost, false)
	return true
}

// keepHeldWill turns the held will of a session that is about to end into a lost connection, so that the host publishes it.
func (g *guest) keepHeldWill(s *Session) {
	e := g.e
	b := e.borrowBatch()
	defer b.release()
	s.update(b, func(r recordEdit) {
		h, held := e.held.drop(s)
		if !held {
			return
		}
		f := r.status().fence
		if h.w.clientID = s.clientID; !b.recordWill(h.w, f) {
			g.host.dropLateWill(s.clientID)
			return
		}
		e.lostConns.addRunning(&lostConnection{client: ClientInfo{ClientID: s.clientID, Connection: f.connection()}, fence: f, record: h.w.record})
	})
}

// addRunning is add for an engine that other goroutines already use.
func (l *lostConnections) addRunning(lost *lostConnection) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.add(lost)
}

// upLinkTo returns the link session of peer if the link is up, and otherwise nil.
func (l *links) upLinkTo(peer string) *Session {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := slices.IndexFunc(l.conns, func(c *Conn) bool { return c.link.peer == peer && c.link.isUp() }); i >= 0 {
		return l.conns[i].session
	}
	return nil
}

// offerWill stages the host's copy of a guest's connection record.
func (l *lostConnections) offerWill(from *lostConnection, guestID string) {
	e := l.e
	x := *from.record
	x.Number, x.Arrival = e.durable.sessions.Add(1), &StoredArrival{From: guestID, Token: from.token, Nodes: []string{e.id}}
	e.durable.live.Add(sizeSession)
	l.mu.Lock()
	defer l.mu.Unlock()
	e.durable.store.PutSession(x.Number, &x)
	l.add(&lostConnection{client: from.client, fence: from.fence, record: &x})
}

// takeWill makes the offer with the given token a lost connection of this engine. It does nothing if that has happened.
func (l *lostConnections) takeWill(b *Batch, token string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if lost := l.offers[token]; lost != nil {
		lost.record.Arrival.Sure = true
		b.stage(l.e.durable.store.PutSession(lost.record.Number, lost.record))
		l.add(lost)
		delete(l.offers, token)
	}
}

// dropOrphanedOffers ends the offers of guests that no longer exist. Another host has taken those wills.
func (l *lostConnections) dropOrphanedOffers() {
	if l.offerCount() == 0 {
		return
	}
	peers := l.e.moves.nodes(l.e.id)
	l.mu.Lock()
	defer l.mu.Unlock()
	for token, lost := range l.offers {
		if !slices.Contains(peers, lost.record.Arrival.From) {
			l.endRecordLocked(lost.record)
			delete(l.offers, token)
		}
	}
}

func (l *lostConnections) offerCount() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.offers)
}

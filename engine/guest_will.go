package engine

import (
	"context"
	"crypto/rand"
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
)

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

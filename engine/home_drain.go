package engine

import (
	"context"
	"errors"
	"math"

	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// Draining moves a node's sessions to other nodes without waiting for their clients. The node refuses new clients and
// disconnects the existing ones. The other nodes then adopt the remaining sessions with an ordinary move; see design/MOVE.md.

// Drain starts or stops refusing all new clients. MQTT 5.0 clients get reason 0x9C (use another server), and older
// clients get "server unavailable". The engine of a tiebreaker never stops.
func (e *Engine) Drain(on bool) { e.draining.Store(on || e.isTiebreaker) }

// Draining reports whether the engine refuses clients because of Drain.
func (e *Engine) Draining() bool { return e.draining.Load() }

// RedirectClients disconnects one page of clients with reason 0x9C, so that they connect to another node. The page
// starts at client ID from. It returns the IDs of the sessions that remain on this node, and the start of the next
// page, which is "" at the end. Wills are published as after any other lost connection.
func (e *Engine) RedirectClients(ctx context.Context, from string) (clientIDs []string, next string, err error) {
	return e.homes.disconnectPage(ctx, from, ending{reason: ReasonDrained, code: packet.UseAnotherServer}, func(*Session) bool { return true })
}

// RefusePersistent is like Drain, but only for the clients that have or want a persistent session.
func (e *Engine) RefusePersistent(on bool) { e.refusesPersistent.Store(on) }

// RedirectPersistent is RedirectClients for the persistent sessions that take at most maxBytes of the store.
func (e *Engine) RedirectPersistent(ctx context.Context, from string, maxBytes int64) (clientIDs []string, next string, err error) {
	return e.homes.disconnectPage(ctx, from, ending{reason: ReasonDrained, code: packet.UseAnotherServer}, func(s *Session) (fits bool) {
		if s.isPersistent() {
			s.view(func(v sessionView) { fits = v.footprint().Disk <= maxBytes })
		}
		return fits
	})
}

// AnnounceShutdown says that load balancers are being told to avoid this node. Some of them then cut its connections, so
// [Engine.DisconnectForShutdown] treats the clients that leave from now on as connected ones.
func (e *Engine) AnnounceShutdown() { e.shutdownAnnounced.Store(true) }

// DisconnectForShutdown is RedirectClients for a node that is about to stop. Clients are told that the server is shutting
// down (0x8B), and the result omits the sessions that were already offline. The last call waits until the other nodes have
// the clients' last messages and wills, and the messages that ended sessions have left to their share groups.
func (e *Engine) DisconnectForShutdown(ctx context.Context, from string) (clientIDs []string, next string, err error) {
	isConnected := func(s *Session) bool { return s.conn.Load() != nil || s.status().leftForShutdown }
	clientIDs, next, err = e.homes.disconnectPage(ctx, from, ending{reason: ReasonShutdown, code: packet.ServerShuttingDown}, isConnected)
	if next == "" && err == nil {
		e.awaitPassed(ctx)
		e.homes.trails.awaitAll(ctx)
	}
	return clientIDs, next, err
}

func (hm *homes) disconnectPage(ctx context.Context, from string, how ending, selects func(*Session) bool) (clientIDs []string, next string, err error) {
	some := hm.e.sessions.chunkFrom(from)
	if len(some) == 0 {
		return nil, "", nil
	}
	b := hm.e.borrowBatch()
	var ended []*Conn
	for _, s := range some {
		next = s.clientID + "\x00"
		if !s.kind.has(hasHome) || !selects(s) {
			continue
		}
		if c := s.conn.Load(); c != nil {
			c.end(b, how)
			ended = append(ended, c)
		}
		if !s.status().dead {
			clientIDs = append(clientIDs, s.clientID)
		}
	}
	b.release()
	for _, c := range ended {
		if !pollUntil(ctx, c.hasFinished) {
			return nil, "", ctx.Err()
		}
	}
	return clientIDs, next, nil
}

var errAdopt = errors.New("session cannot be adopted at the moment")

// Adopt moves the session of an offline client from the node named from to this node. It does nothing if the session is
// no longer there. After an error, the caller should retry; see also [Engine.MissingRoom].
func (e *Engine) Adopt(ctx context.Context, clientID, from string) error {
	h := e.homes.registry()
	if h == nil || !e.homes.mayAdopt() || e.MissingRoom(clientID) > 0 {
		return errAdopt
	}
	ctx, cancel := context.WithTimeout(ctx, claimTimeout)
	defer cancel()
	cl, err := h.Claim(ctx, clientID, true)
	if err != nil || cl.Fence == (Fence{}) {
		return errors.Join(errAdopt, err)
	}
	code := packet.Success
	if e.homes.isAt(&cl, clientID, from) {
		if code = e.moves.resolveArrival(ctx, clientID); code == packet.Success {
			code = e.moves.fetch(ctx, h, &claimRequest{clientID: clientID, durable: true, adopt: true}, cl)
		}
	}
	if !e.homes.settleAdoption(ctx, h, clientID, cl.Fence) && code != packet.Success {
		return errAdopt
	}
	return nil
}

func (hm *homes) mayAdopt() bool {
	return !hm.e.draining.Load() && !hm.e.refusesClients() && hm.e.memoryPressure() == MemoryNormal
}

// isAt reports whether the session that the node from wants adopted is still there according to cl. Otherwise its client
// has reconnected elsewhere. If the registry knows no session at all, a replicated engine believes from and corrects cl,
// because a guest cannot end while it has a session.
func (hm *homes) isAt(cl *Claim, clientID, from string) bool {
	if cl.Holder == "" && cl.Held == (Fence{}) && hm.e.replicated.Load() && hm.e.homed(clientID) == nil {
		cl.Holder = from
	}
	return cl.Holder == from && !cl.Lost
}

// settleAdoption ends the claim with the fence f, and reports whether it has moved the session here.
func (hm *homes) settleAdoption(ctx context.Context, h Homes, clientID string, f Fence) bool {
	s := hm.movedHere(clientID, f)
	if s == nil {
		h.Settle(clientID, f, false, Presence{})
		return false
	}
	if !hm.e.replicated.Load() { // otherwise the journal tells the registry after a crash
		ctx, cancel := context.WithTimeout(ctx, announceTimeout)
		defer cancel()
		h.Announce(ctx, clientID, f, Presence{})
	}
	s.settle(h, f)
	return true
}

// GiveDelayed starts handing all current and future delayed messages over to peer, which publishes them when they are
// due. They stay on this node while the link is down or full, and an empty peer stops the handover. The peer must
// support feature level 4.
func (e *Engine) GiveDelayed(peer string) {
	if peer == "" {
		e.delayed.target.Store(nil)
	} else {
		e.delayed.target.Store(&peer)
	}
}

// giveDelayed hands one batch of delayed messages over, earliest first.
func (hm *homes) giveDelayed() {
	d := &hm.e.delayed
	target := d.target.Load()
	if target == nil || d.next.Load() == 0 {
		return
	}
	l := hm.e.links.sessionOf(*target)
	if l == nil {
		return
	}
	b := hm.e.borrowBatch()
	defer b.release()
	for range 1000 {
		if l.conn.Load() == nil || l.link.full.Load() || l.link.guest.Load() {
			return
		}
		x, ok := d.pop(math.MaxInt64)
		if !ok {
			return
		}
		if !b.sendDelayed(l, x) {
			d.giveBack(x)
			return
		}
	}
}

// sendDelayed moves a popped message to the link session l, and reports false if that session has ended. It is sent as a
// QoS 2 control message that carries the due time and the original QoS.
func (b *Batch) sendDelayed(l *Session, x delayedMessage) (ok bool) {
	name := linkproto.DelayedName(b.e.timeline.Wall(x.due), x.m.QoS)
	k := &b.fanout
	k.begin(b, &x.m.Message, false)
	k.ref, k.stored = x.m.Ref(), true // see durable_receipt.go
	l.edit(b, func(link sessionEdit) {
		if ok = appendControl(link, k, name); ok {
			b.e.delayed.end(x) // before the delivery can end
		}
	})
	k.end()
	return ok
}

// handleDelayed stores a delayed message that another node has handed over. No limit applies, because the publisher has
// already been acknowledged.
func (c *Conn) handleDelayed(b *Batch, p *packet.Publish, m *Message, publisher qos2Packet, text string) Next {
	due, qos, ok := linkproto.ParseDelayed(text)
	if !ok {
		return c.fail(b, packet.ProtocolError)
	}
	m.Topic, m.QoS = string(p.Topic), qos
	k := &b.fanout
	k.begin(b, m, false)
	k.open = true
	x := delayedMessage{due: b.e.timeline.FromWall(due), m: message.Keep(m)}
	k.ref = x.m
	if t := b.e.tenants.ofTopic(m.Topic); t != nil {
		t.handedOver.Add(amountOf(m).disk())
	}
	b.e.delayed.addHandedOver(b, k, x, due)
	publisher.closePublication(b, k)
	k.ref = nil // the delayed queue keeps the reference
	k.end()
	c.acknowledge(b, p, packet.Success, nil)
	return ReadOn
}

// addHandedOver stages x in the open publication k, and schedules it. due is its wall time.
func (d *delayed) addHandedOver(b *Batch, k *fanout, x delayedMessage, due int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if du := &d.e.durable; du.store != nil {
		k.store(b)
		b.stage(du.store.PutDelayed(x.m.Number.Load(), due))
		du.addUse(x.m)
	} else {
		du.assignNumber(x.m)
	}
	d.push(x)
}

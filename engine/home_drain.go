package engine

import (
	"context"
	"errors"
	"math"

	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// A node that is to go gives its sessions to others without their clients: it lets nobody in, ends the connections that
// it has, and the others adopt what is left. Each of them does what it would for the client, see move_fetch.go.

// Drain has all clients refused from now on (0x9C, before 5.0 server unavailable), or lets them in again.
func (e *Engine) Drain(on bool) { e.draining.Store(on) }

// Draining reports what Drain was told last.
func (e *Engine) Draining() bool { return e.draining.Load() }

// RedirectClients ends the connections of some clients from a client id on, in order, so that they connect elsewhere (0x9C). It
// gives the ids of those whose sessions stay, and where to go on: "" at the end. Their wills are published as after any
// other loss of the connection.
func (e *Engine) RedirectClients(ctx context.Context, from string) (clientIDs []string, next string, err error) {
	return e.disconnectPage(ctx, from, ending{reason: ReasonDrained, code: packet.UseAnotherServer}, true)
}

// DisconnectForShutdown is RedirectClients for a node that is about to stop. Clients are told that the server is shutting
// down (0x8B), and the result omits the sessions that were already offline.
func (e *Engine) DisconnectForShutdown(ctx context.Context, from string) (clientIDs []string, next string, err error) {
	return e.disconnectPage(ctx, from, ending{reason: ReasonShutdown, code: packet.ServerShuttingDown}, false)
}

func (e *Engine) disconnectPage(ctx context.Context, from string, how ending, withOffline bool) (clientIDs []string, next string, err error) {
	some := e.sessionsFrom(from)
	if len(some) == 0 {
		return nil, "", nil
	}
	b := e.borrowBatch()
	var ended []*Session
	for _, s := range some {
		next = s.clientID + "\x00"
		if !s.ofClient() {
			continue
		}
		if c := s.conn.Load(); c != nil {
			c.end(b, how)
			ended = append(ended, s)
		} else if !withOffline {
			continue
		}
		s.mu.Lock()
		if !s.dead {
			clientIDs = append(clientIDs, s.clientID)
		}
		s.mu.Unlock()
	}
	b.release()
	for _, s := range ended {
		if err := s.awaitPublished(ctx); err != nil {
			return nil, "", err
		}
	}
	return clientIDs, next, nil
}

var errAdopt = errors.New("the session cannot be taken now")

// Adopt takes the session of a client, which is not connected, from the node that gives it away, unless it is not there
// any more. The error says that it has to be tried again.
func (e *Engine) Adopt(ctx context.Context, clientID, from string) error {
	h := e.registry()
	if h == nil || e.draining.Load() || e.memoryPressure() != MemoryNormal {
		return errAdopt
	}
	ctx, cancel := context.WithTimeout(ctx, claimTimeout)
	defer cancel()
	cl, err := h.Claim(ctx, clientID, true)
	if err != nil || cl.Fence == (Fence{}) {
		return errors.Join(errAdopt, err)
	}
	code := packet.Success
	if cl.Holder == from && !cl.Lost { // else its client has been faster
		if code = e.resolveArrival(ctx, clientID); code == packet.Success {
			code = e.fetch(ctx, h, &claimRequest{clientID: clientID, durable: true, adopt: true}, cl)
		}
	}
	s := e.movedHere(clientID, cl.Fence)
	if s == nil {
		h.Settle(clientID, cl.Fence, false, Presence{})
		if code != packet.Success {
			return errAdopt
		}
		return nil
	}
	announceCtx, cancel := context.WithTimeout(ctx, announceTimeout)
	defer cancel()
	h.Announce(announceCtx, clientID, cl.Fence, Presence{})
	s.settle(h, cl.Fence)
	return nil
}

// GiveDelayed has the messages that wait for their time go to another node, which publishes them when they are due;
// those that come later follow. With "", or while there is no way to that node, they stay. The node has to know of it
// (feature level 4). A crash here while one crosses may publish it twice.
func (e *Engine) GiveDelayed(peer string) {
	if peer == "" {
		e.delayed.target.Store(nil)
	} else {
		e.delayed.target.Store(&peer)
	}
}

// giveDelayed passes some delayed messages on, the first that are due first.
func (e *Engine) giveDelayed() {
	d := &e.delayed
	target := d.target.Load()
	if target == nil || d.next.Load() == 0 {
		return
	}
	l := e.linkSessionOf(*target)
	if l == nil {
		return
	}
	b := e.borrowBatch()
	defer b.release()
	for range 1000 {
		if l.conn.Load() == nil || l.link.full.Load() {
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
		e.endDelayed(x)
	}
}

// sendDelayed puts a delayed message into what goes to the node of l, unless that session ends: a control message with
// its time and its own QoS, since it crosses once.
func (b *Batch) sendDelayed(l *Session, x delayedMessage) (ok bool) {
	group := controlGroup(linkproto.DelayedName(b.e.timeline.Wall(x.due), x.m.QoS))
	k := &b.fanout
	k.begin(b, &x.m.Message, false)
	k.open = true
	sl := slot{m: k.refMessage(), qos: 2, at: b.now, group: group}
	if x.m.Retain {
		sl.flags = slotRetain
	}
	l.mu.Lock()
	ok = l.accept(b, k, &sl, l.policy())
	l.mu.Unlock()
	k.closePublication(b, nil, 0)
	k.end()
	return ok
}

// handleDelayed takes what sendDelayed of another node has sent. It was acknowledged there, so no limit refuses it.
func (c *Conn) handleDelayed(b *Batch, p *packet.Publish, m *Message, publisher *Session, text string) Next {
	due, qos, ok := linkproto.ParseDelayed(text)
	if !ok {
		return c.fail(b, packet.ProtocolError)
	}
	m.Topic, m.QoS = string(p.Topic), qos
	d, du := &b.e.delayed, &b.e.durable
	k := &b.fanout
	k.begin(b, m, false)
	k.open = true
	x := delayedMessage{b.e.timeline.FromWall(due), keepMessage(m)}
	k.ref = x.m
	d.mu.Lock()
	if du.store != nil {
		k.store(b)
		b.stage(du.store.PutDelayed(x.m.number.Load(), due))
		du.addUse(x.m)
	} else {
		du.assignNumber(x.m)
	}
	d.push(x)
	d.mu.Unlock()
	k.closePublication(b, publisher, p.PacketID)
	k.ref = nil // its reference is never given up
	k.end()
	c.acknowledge(b, p, packet.Success, nil)
	return ReadOn
}

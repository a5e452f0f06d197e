package engine

import (
	"errors"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// An engine is replicated if other nodes keep copies of its journal and one of them adopts it when this node is lost.
// The journal then outlives the node, so it is the only place for wills, and no timeout gives up a session or the order
// of messages. design/CLUSTER.md lists the differences.

// ErrNoQuorum is wrapped by the error of Store.Err while a replicated journal cannot commit because too few of its
// copies are reachable.
var ErrNoQuorum = errors.New("the journal has no quorum")

// SetReplicated tells a running engine whether its journal is replicated. It moves the wills of the current clients
// from the registry to the journal, or back. See also Options.Replicated.
func (e *Engine) SetReplicated(on bool) {
	if e.durable.store == nil || e.guest != nil || e.replicated.Swap(on) == on {
		return
	}
	e.eachChunk(func(b *Batch, s *Session) {
		if !s.kind.has(isClient) {
			return
		}
		hasWill := false
		s.view(func(v sessionView) { hasWill = v.hasWill() })
		if !hasWill {
			return
		}
		if c := s.conn.Load(); c != nil {
			c.updateRecord(b)
		}
		e.homes.renewPresence(s)
	})
}

// Replicated reports whether the engine treats its journal as replicated.
func (e *Engine) Replicated() bool { return e.replicated.Load() }

// tickQuorum disconnects the clients that cannot be served without a quorum, once the journal has stopped holding: those with
// a persistent session, and those whose output waits for the journal. Their messages cannot be rejected instead, because
// they may still be committed. e.stepping is held.
func (c *cluster) tickQuorum() {
	e := c.e
	lost, first := e.durable.hasGivenUp(), !e.quorumLost
	e.quorumLost = lost
	if !lost {
		return
	}
	how := ending{reason: ReasonBusy, code: packet.UseAnotherServer, detail: ErrNoQuorum.Error(), postponeWill: true}
	if first { // sessionTable.open attaches no further clients to persistent sessions
		n := 0
		e.eachChunk(func(b *Batch, s *Session) {
			if c := s.conn.Load(); c != nil && s.kind.has(isClient) && s.isPersistent() {
				c.end(b, how)
				n++
			}
		})
		if n > 0 { // a node that leaves its cluster has none
			e.log.Warn("journal has no quorum: clients with persistent sessions are disconnected", "clients", n)
		}
	}
	committed := e.durable.store.Committed()
	b := e.borrowBatch()
	defer b.release()
	for _, c := range e.durable.waitingConns() {
		if c.ofClient() && c.hasDeferred(func(w wait) bool { return w.at > committed }) {
			c.end(b, how)
		}
	}
}

// Halt stops the engine at once, because its journal now belongs to another engine. It closes all connections and
// leaves the journal as a crash would: it publishes no wills, calls no hooks, and ends no sessions. Timers stop, and
// calls that wait for the store fail. Call [Engine.Close] afterwards to wait for the background work.
//
// Also halt a closed engine before its store is closed, if other nodes can still call it.
func (e *Engine) Halt() {
	if e.halted.Swap(true) {
		return
	}
	e.closing.Store(true)
	if e.guest != nil {
		e.guest.host.cluster.removeGuest(e)
	}
	close(e.stopped)
	e.cancel()
	e.eachChunk(func(b *Batch, s *Session) {
		if c := s.conn.Load(); c != nil {
			c.end(b, ending{reason: ReasonNodeDown, code: packet.UseAnotherServer})
		}
	})
}

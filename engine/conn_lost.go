package engine

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// lostConnections are the clients that were connected when the previous process crashed, until they are reported.
type lostConnections struct {
	unreported atomic.Bool  // ReportLostConnections has work to do
	pending    atomic.Int64 // entries of list that are not finished
	mu         sync.Mutex   // only the store's mutex may be taken under it
	list       []*lostConnection
}

type lostConnection struct {
	client ClientInfo
	fence  Fence
	willOf *Session       // if set, there is nothing to report, and only the held will of this session is to be released
	record *StoredSession // nil for a persistent session, which has its own will; guarded by lostConnections.mu
}

// add appends an entry during the restore.
func (l *lostConnections) add(lost *lostConnection) {
	l.list = append(l.list, lost)
	l.pending.Add(1)
	l.unreported.Store(true)
}

// addLostConnection notes the connection of a restored record or persistent session.
func (e *Engine) addLostConnection(b *Batch, x *StoredSession) {
	lost := &lostConnection{fence: x.Fence, client: ClientInfo{
		ClientID: x.ClientID, Username: x.Username, HasUsername: x.HasUsername, CleanStart: x.CleanStart, Zone: x.Zone,
	}}
	if x.Will != nil && x.Will.Author != nil {
		lost.client = *x.Will.Author
	}
	e.sessions.mu.Lock()
	lost.client.Connection = e.sessions.number(x.Fence, b.wall())
	e.sessions.mu.Unlock()
	if x.isConnRecord() {
		lost.record = x
		e.durable.live.Add(sizeSession)
	}
	e.lostConns.add(lost)
}

// rewriteLostConnections is StoreClient.Rewrite for the records that are still to be reported.
func (e *Engine) rewriteLostConnections() {
	l := &e.lostConns
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, lost := range l.list {
		if x := lost.record; x != nil {
			e.durable.store.PutSession(x.Number, x)
		}
	}
}

// ReportLostConnections calls the ClientDisconnected hooks, with ReasonNodeDown, for the clients that were connected
// when the previous process crashed, and publishes the wills of those that had no persistent session.
//
// Call it after adding hooks and authorizers and before accepting connections, so that these events precede those of
// clients that reconnect. Otherwise Run or Advance calls it. Calls after the first do nothing. In a cluster it works in
// the background, and skips the clients that have connected again.
func (e *Engine) ReportLostConnections() {
	l := &e.lostConns
	if !l.unreported.Load() || !l.unreported.Swap(false) {
		return
	}
	list := l.list
	done := func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.list = nil
	}
	if e.registry() == nil && e.guest == nil {
		for _, lost := range list {
			e.finishLostConnection(lost, true)
		}
		done()
		return
	}
	e.workers.start(func() {
		width := 32         // concurrent claims share calls to the registry
		if e.guest != nil { // its sessions wait for this
			width = 256
		}
		var wg sync.WaitGroup
		for k := range min(width, len(list)) {
			wg.Go(func() {
				for i := k; i < len(list) && e.ctx.Err() == nil; i += width {
					e.reportLostInCluster(list[i])
				}
			})
		}
		if wg.Wait(); e.ctx.Err() == nil {
			done()
		}
	})
}

// reportLostInCluster reports a lost connection unless its client has a newer one, and retries until that is known.
func (e *Engine) reportLostInCluster(lost *lostConnection) {
	try := e.reportLostHere
	if e.guest != nil {
		try = e.reportLostAtHost
	}
	for !try(lost) {
		select {
		case <-e.ctx.Done():
			return
		case <-time.After(time.Second):
		}
	}
}

// reportLostHere is one attempt of reportLostInCluster. It holds a claim meanwhile, so that the event cannot follow the
// ClientConnected of a newer connection.
func (e *Engine) reportLostHere(lost *lostConnection) (done bool) {
	id, h := lost.client.ClientID, e.registry()
	if e.lacksQuorum() { // an adopter would report it again
		return false
	}
	if h == nil {
		e.finishLostConnection(lost, e.connOf(id) == nil)
		return true
	}
	claim, ok := e.claimLost(h, id)
	if ok {
		e.finishLostConnection(lost, (claim.Holder == "" || claim.Lost) && e.connOf(id) == nil)
		h.Settle(id, claim.Fence, false, Presence{})
	}
	return ok
}

// claimLost claims the client ID of a lost connection. If ok is set, the caller must settle the claim.
func (e *Engine) claimLost(h Homes, clientID string) (claim Claim, ok bool) {
	ctx, cancel := context.WithTimeout(e.ctx, claimTimeout)
	defer cancel()
	claim, err := h.Claim(ctx, clientID, true)
	return claim, err == nil && claim.Fence != (Fence{})
}

// finishLostConnection reports a lost connection if report is set, and removes its record.
func (e *Engine) finishLostConnection(lost *lostConnection, report bool) {
	if e.halted.Load() {
		return
	}
	defer e.lostConns.pending.Add(-1)
	if lost.willOf != nil {
		e.endHold(lost.willOf, report)
		return
	}
	x := lost.record
	if report {
		if x != nil && x.Will != nil {
			b := e.borrowBatch()
			defer b.release()
			defer b.endReceipt(b.beginReceipt(willReceipt, x.Number, Fence{}))
			e.publishWill(b, &Session{e: e, clientID: x.ClientID}, restoredWill(x.Will))
		}
		e.reportNodeDown(lost.client)
	}
	if x == nil {
		return
	}
	e.lostConns.mu.Lock()
	defer e.lostConns.mu.Unlock()
	lost.record = nil
	e.durable.live.Add(-sizeSession)
	if at := e.durable.store.EndSession(x.Number); x.Will != nil && e.replicated.Load() {
		e.durable.store.Want(at) // until then, an adopter would publish the will again
	}
}

// ReportDisconnected calls the ClientDisconnected hooks, with ReasonNodeDown, for a client of another node that is
// down. The registry knows the client by its will and by the fence of its connection.
func (e *Engine) ReportDisconnected(clientID string, f Fence, w StoredWill) {
	client := ClientInfo{ClientID: clientID, Username: w.Message.Username, HasUsername: w.Message.HasUsername}
	if w.Author != nil {
		client = *w.Author
	}
	client.Connection = f.connection()
	e.reportNodeDown(client)
}

func (e *Engine) reportNodeDown(c ClientInfo) {
	hooks := e.hooks.Load()
	for _, h := range hooks.happened {
		h(ClientEvent{Kind: ClientLeft, Client: ClientName{c.ClientID, c.Username, c.HasUsername}, Peer: c.Peer, Reason: ReasonNodeDown})
	}
	for _, h := range hooks.clientDisconnected {
		h(c, ReasonNodeDown)
	}
}

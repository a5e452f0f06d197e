package engine

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// lostConnections are the clients that were connected when the previous process crashed, until they are reported.
type lostConnections struct {
	unreported atomic.Bool // ReportLostConnections has work to do
	mu         sync.Mutex  // only the store's mutex may be taken under it
	list       []*lostConnection
}

type lostConnection struct {
	client ClientInfo
	record *StoredSession // nil for a persistent session, which has its own will; guarded by lostConnections.mu
}

// addLostConnection notes the connection of a restored record or persistent session.
func (e *Engine) addLostConnection(b *Batch, x *StoredSession) {
	lost := &lostConnection{client: ClientInfo{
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
	e.lostConns.list = append(e.lostConns.list, lost)
	e.lostConns.unreported.Store(true)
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
	if e.registry() == nil {
		for _, lost := range list {
			e.finishLostConnection(lost, true)
		}
		done()
		return
	}
	e.workers.start(func() {
		const width = 32 // concurrent claims share calls to the registry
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

// reportLostInCluster reports a lost connection unless its client has a newer one. It holds a claim meanwhile, so that
// the event cannot follow the ClientConnected of a newer connection.
func (e *Engine) reportLostInCluster(lost *lostConnection) {
	id := lost.client.ClientID
	for {
		h := e.registry()
		if h == nil {
			e.finishLostConnection(lost, e.connOf(id) == nil)
			return
		}
		ctx, cancel := context.WithTimeout(e.ctx, claimTimeout)
		claim, err := h.Claim(ctx, id, true)
		cancel()
		if err == nil && claim.Fence != (Fence{}) {
			e.finishLostConnection(lost, (claim.Holder == "" || claim.Lost) && e.connOf(id) == nil)
			h.Settle(id, claim.Fence, false, Presence{})
			return
		}
		select {
		case <-e.ctx.Done():
			return
		case <-time.After(time.Second):
		}
	}
}

// finishLostConnection reports a lost connection if report is set, and removes its record.
func (e *Engine) finishLostConnection(lost *lostConnection, report bool) {
	x := lost.record
	if report {
		if x != nil && x.Will != nil {
			e.PublishWill(x.ClientID, *x.Will)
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
	e.durable.store.EndSession(x.Number)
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

package engine

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// lostConnections are the clients that were connected when the previous process crashed, or when a node was lost, until
// they are reported.
type lostConnections struct {
	unreported atomic.Bool  // ReportLostConnections has work to do
	pending    atomic.Int64 // connections that are queued or being reported

	mu      sync.Mutex                 // only the store's mutex may be taken under it
	queue   []*lostConnection          // connections that no worker has taken yet
	workers int                        // goroutines that take from queue
	records map[uint64]*StoredSession  // the stored records of all connections, offers and waiting wills, by number
	offers  map[string]*lostConnection // by token; see guest_will.go
}

type lostConnection struct {
	client ClientInfo
	fence  Fence
	willOf *Session       // if set, there is nothing to report, and only the held will of this session is to be released
	record *StoredSession // nil for a persistent session, which has its own will
	token  string         // set once a guest has offered the record to its host
}

// add registers a lost connection or an offer. l.mu is held, or the engine is being restored.
func (l *lostConnections) add(lost *lostConnection) {
	if x := lost.record; x != nil {
		l.addRecord(x)
		if x.isOffer() {
			l.offers[x.Arrival.Token] = lost
			return
		}
	}
	l.queue = append(l.queue, lost)
	l.pending.Add(1)
	l.unreported.Store(true)
}

// addRecord makes Rewrite keep the record x. l.mu is held, or the engine is being restored.
func (l *lostConnections) addRecord(x *StoredSession) {
	if l.records == nil {
		l.records, l.offers = map[uint64]*StoredSession{}, map[string]*lostConnection{}
	}
	l.records[x.Number] = x
}

// next removes the first connection from the queue. If there is none, it returns nil and the calling worker must end.
func (l *lostConnections) next() *lostConnection {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.queue) == 0 {
		l.queue = nil
		l.workers--
		return nil
	}
	lost := l.queue[0]
	l.queue[0], l.queue = nil, l.queue[1:]
	return lost
}

// isLatest reports whether, according to claim, the client has not connected since it was lost with the given home.
func (lost *lostConnection) isLatest(claim Claim, home string) bool {
	return claim.Holder == home || !lost.fence.Before(claim.Held)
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
	for number, x := range l.records {
		e.durable.store.PutSession(number, x)
	}
}

// ReportLostConnections calls the ClientDisconnected hooks, with ReasonNodeDown, for the clients that were connected
// when the previous process crashed, and publishes the wills of those that had no persistent session.
//
// Call it after adding hooks and authorizers and before accepting connections, so that these events precede those of
// clients that reconnect. Otherwise Run or Advance calls it. Each connection is reported once. In a cluster it works in
// the background, and skips the clients that have connected again.
func (e *Engine) ReportLostConnections() {
	l := &e.lostConns
	if !l.unreported.Load() || !l.unreported.Swap(false) {
		return
	}
	if e.registry() == nil && e.guest == nil {
		l.mu.Lock()
		queue := l.queue
		l.queue = nil
		l.mu.Unlock()
		for _, lost := range queue {
			e.finishLostConnection(lost, true)
		}
		return
	}
	width := 32              // concurrent claims share calls to the registry
	if e.replicated.Load() { // a lost node's sessions and wills wait for this
		width = 256
	}
	l.mu.Lock()
	n := max(0, min(width-l.workers, len(l.queue)))
	l.workers += n
	l.mu.Unlock()
	for range n {
		e.workers.start(func() {
			for lost := l.next(); lost != nil && e.ctx.Err() == nil; lost = l.next() {
				e.reportLostInCluster(lost)
			}
		})
	}
}

// reportLostInCluster reports a lost connection unless its client has a newer one, and retries until that is known.
func (e *Engine) reportLostInCluster(lost *lostConnection) {
	try := e.reportLostHere
	if e.guest != nil {
		try = e.reportLostAtHost
	}
	r := &e.links.catchUp // rules may publish the event, and the will must not wait while it holds a claim
	for delay := 100 * time.Millisecond; r.await(e.ctx, r.hasRoutes) != nil || !try(lost); delay = min(2*delay, time.Second) {
		select {
		case <-e.ctx.Done():
			return
		case <-time.After(delay):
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
	if !ok {
		return false
	}
	defer h.Settle(id, claim.Fence, false, Presence{})
	report := claim.Holder == "" || claim.Lost
	if x := lost.record; x != nil && x.Arrival != nil { // a guest has handed it over
		report = lost.isLatest(claim, x.Arrival.From)
	}
	select {
	case <-e.finishLostConnection(lost, report && e.connOf(id) == nil):
	case <-e.ctx.Done():
	}
	return true
}

// claimLost claims the client ID of a lost connection. If ok is set, the caller must settle the claim.
func (e *Engine) claimLost(h Homes, clientID string) (claim Claim, ok bool) {
	ctx, cancel := context.WithTimeout(e.ctx, claimTimeout)
	defer cancel()
	claim, err := h.Claim(ctx, clientID, true)
	return claim, err == nil && claim.Fence != (Fence{})
}

// finishLostConnection reports a lost connection if report is set, and removes its record. The result is closed when
// that is done, which is later if the will has to wait for a lookup of access rules.
func (e *Engine) finishLostConnection(lost *lostConnection, report bool) <-chan struct{} {
	done := make(chan struct{})
	if e.halted.Load() {
		close(done)
		return done
	}
	l, x := &e.lostConns, lost.record
	finish := func() {
		if x != nil {
			e.endConnRecord(x)
		}
		l.pending.Add(-1)
		close(done)
	}
	switch {
	case lost.willOf != nil:
		e.endHold(lost.willOf, report)
		finish()
	case !report || x != nil && x.Will == nil && !x.Connected:
		finish()
	case x == nil || x.Will == nil:
		e.reportNodeDown(lost.client)
		finish()
	case e.closing.Load(): // lookups fail now, so leave the will to the next start
	default:
		b := e.borrowBatch()
		defer b.release()
		w := restoredWill(x.Will)
		w.clientID, w.record, w.endRecord = x.ClientID, x.Number, finish
		b.resumeWill(w)
		if x.Connected {
			e.reportNodeDown(lost.client)
		}
	}
	return done
}

// endLostRecord removes the record of a lost connection, an offer or a waiting will. lostConnections.mu is held.
func (e *Engine) endLostRecord(x *StoredSession) {
	delete(e.lostConns.records, x.Number)
	e.durable.live.Add(-sizeSession)
	if at := e.durable.store.EndSession(x.Number); x.Will != nil && e.replicated.Load() {
		e.durable.store.Want(at) // a will that a hook has consumed leaves no receipt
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

// endConnRecord is endLostRecord for a caller that holds no lock.
func (e *Engine) endConnRecord(x *StoredSession) {
	e.lostConns.mu.Lock()
	defer e.lostConns.mu.Unlock()
	e.endLostRecord(x)
}

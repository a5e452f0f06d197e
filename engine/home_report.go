package engine

import (
	"context"
	"time"
)

// In a cluster, a lost connection (see conn_lost.go) is reported under a claim, because its client may have connected to another node.

// startReports starts the workers that report the queued connections.
func (l *lostConnections) startReports() {
	e := l.e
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
				if !lost.started.Swap(true) {
					l.reportInCluster(lost)
				}
			}
		})
	}
}

// reportNow reports a lost connection out of turn. The caller acts for a claim, so that the client has no newer connection.
func (l *lostConnections) reportNow(lost *lostConnection) {
	e := l.e
	switch {
	case e.guest != nil && lost.will != nil: // the handover needs no claim
		if !lost.started.Swap(true) {
			e.workers.start(func() { l.reportInCluster(lost) })
		}
	case !e.durable.lacksQuorum(): // otherwise an adopter would report it again
		l.finish(lost, true)
	}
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

// reportInCluster reports a lost connection unless its client has a newer one, and retries until that is known.
func (l *lostConnections) reportInCluster(lost *lostConnection) {
	e := l.e
	try := l.reportHere
	if e.guest != nil {
		try = e.guest.reportLostAtHost
	}
	r := &e.links.catchUp // rules may publish the event, and the will must not wait while it holds a claim
	for delay := 100 * time.Millisecond; !lost.finished.Load() && (r.awaitRoutes(e.ctx) != nil || !try(lost)); delay = min(2*delay, time.Second) {
		select {
		case <-e.ctx.Done():
			return
		case <-time.After(delay):
		}
	}
}

// reportHere is one attempt of lostConnections.reportInCluster. It holds a claim meanwhile, so that the event cannot follow the
// ClientConnected of a newer connection.
func (l *lostConnections) reportHere(lost *lostConnection) (done bool) {
	e := l.e
	id, h := lost.client.ClientID, e.homes.registry()
	if e.durable.lacksQuorum() { // an adopter would report it again
		return false
	}
	if h == nil {
		l.finish(lost, e.connOf(id) == nil)
		return true
	}
	claim, ok := l.claim(h, id)
	if !ok {
		return false
	}
	defer h.Settle(id, claim.Fence, false, Presence{})
	report := claim.Holder == "" || claim.Lost
	if x := lost.record; x != nil && x.Arrival != nil { // a guest has handed it over
		report = lost.isLatest(claim, x.Arrival.From)
	}
	report = report && e.connOf(id) == nil
	l.finish(lost, report)
	select {
	case <-lost.removed:
	case <-e.ctx.Done():
	}
	return true
}

// claim claims the client ID of a lost connection. If ok is set, the caller must settle the claim.
func (l *lostConnections) claim(h Homes, clientID string) (claim Claim, ok bool) {
	ctx, cancel := context.WithTimeout(l.e.ctx, claimTimeout)
	defer cancel()
	claim, err := h.Claim(ctx, clientID, true)
	return claim, err == nil && claim.Fence != (Fence{})
}

// ReportDisconnected calls the ClientDisconnected hooks, with ReasonNodeDown, for a client of another node that is
// down. The registry knows the client by its will and by the fence of its connection.
func (e *Engine) ReportDisconnected(clientID string, f Fence, w StoredWill) {
	client := ClientInfo{ClientID: clientID, Username: w.Message.Username, HasUsername: w.Message.HasUsername}
	if w.Author != nil {
		client = w.describeAuthor()
	}
	client.Connection = f.connection()
	e.reportNodeDown(client)
}

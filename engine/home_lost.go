package engine

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// A client whose home node is down is asked to retry until SetWaitHome has passed, and then gets an empty session. The
// node that accepts it counts a lost session. The messages are counted where they are discarded: on the old home when it
// returns, or on the nodes that queued them for it when it is removed from the cluster.

// lateWindow is how long a superseded session keeps its subscriptions after the last late message.
const lateWindow = 5 * time.Second

// losses reports lost sessions and their messages. mu is a leaf lock that guards only the superseded sessions.
type losses struct {
	e *Engine

	abandoned    atomic.Bool // the order of some messages has been given up since the last tick
	orderClearAt int64       // when the alarm about that is cleared; used by Advance only

	sessions, messages atomic.Int64 // not yet logged
	lateAt             atomic.Int64 // when a session was last superseded, or got a late message
	sessionLog         loglimit.Limiter
	discardLog         loglimit.Limiter
	messageLog         loglimit.Limiter
	clearAt            int64 // when the alarm is cleared, or 0; used by Advance only

	mu sync.Mutex
	// superseded holds dead sessions that still have their subscriptions, with the wall time of their end. Messages that
	// other nodes queued during the outage may arrive only after the session was discarded, and have to be counted too.
	superseded map[*Session]time.Time
}

// abandonOrder records that newer messages may overtake earlier ones. The next tick counts that, and raises an alarm.
func (l *losses) abandonOrder() {
	l.abandoned.Store(true)
	l.e.resumeTicks()
}

// waitForHome decides about a client whose session is on a node that is down. unknown says that no running node knows
// whether the client has a session there.
func (hm *homes) waitForHome(clientID, node string, unknown bool) packet.ReasonCode {
	e := hm.e
	if e.replicated.Load() { // the session is not lost: a guest will serve it
		e.log.Debug("client waits for the adoption of its home node", "clientid", clientID, "id", node)
		return packet.ServerUnavailable
	}
	now := e.time()
	hm.mu.Lock()
	since, waiting := hm.downSince[node]
	if !waiting {
		if hm.downSince == nil {
			hm.downSince = map[string]int64{}
		}
		since, hm.downSince[node] = now, now
	}
	hm.mu.Unlock()
	if now-since < hm.wait.Load() {
		e.count(HomeWaits)
		e.log.Debug("client asked to retry: its home node is down", "clientid", clientID, "id", node)
		return packet.ServerUnavailable
	}
	if unknown {
		return packet.Success
	}
	e.count(SessionsLost)
	e.losses.sessions.Add(1)
	if suppressed, ok := mayLog(&e.losses.sessionLog, now); ok {
		e.log.Warn("session lost: the client's home node is down, so it gets an empty session", "clientid", clientID, "id", node,
			loglimit.Key, suppressed)
	}
	return packet.Success
}

// logDiscard warns that a persistent session has given way to a newer one. The fences tell the two apart in the logs of other nodes.
func (l *losses) logDiscard(clientID string, own, newer Fence) {
	if suppressed, ok := mayLog(&l.discardLog, l.e.time()); ok {
		l.e.log.Warn("persistent session replaced: its client has a newer session on another node", "clientid", clientID,
			"fence", own, "newer_fence", newer, loglimit.Key, suppressed)
	}
}

// noteReachable ends the outage of a node, so that clients wait for the full time in its next one.
func (hm *homes) noteReachable(node string) {
	hm.mu.Lock()
	defer hm.mu.Unlock()
	delete(hm.downSince, node)
}

// LostHomes returns the number of clients that got an empty session because their home node was down.
func (e *Engine) LostHomes() int64 { return e.Metrics()[SessionsLost] }

// countLostMessages counts messages that were queued for a lost session, or for a node that will never take them.
func (b *Batch) countLostMessages(n int) {
	b.countDrops(DropSessionEnded, n)
	b.counts[MessagesLost] += int64(n)
	b.e.losses.messages.Add(int64(n))
}

// countLateMessages reports whether the dead session s keeps its subscriptions for a while, in order to count the
// messages that were published for it and are still on their way. Its shared subscriptions end at once.
func (l *losses) countLateMessages(b *Batch, s *Session) bool {
	if !l.e.links.on.Load() || !s.status().superseded {
		return false
	}
	s.closeSubs(func(u *sub) bool { return u.group != nil || !crosses(u.Filter) })
	l.lateAt.Store(b.now)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.superseded == nil {
		l.superseded = map[*Session]time.Time{}
	}
	l.superseded[s] = l.e.timeline.Time(b.now)
	return true
}

// dropLate counts a message for the superseded session s if another node received it before s ended, and reports
// whether it did. s.mu is held.
func (s *Session) dropLate(b *Batch, k *fanout, sl *slot) bool {
	l := &b.e.losses
	ended := l.supersededAt(s)
	if !k.crossed || sl.Group != nil || sl.QoS == 0 || k.m.At.After(ended) {
		return false
	}
	l.lateAt.Store(b.now)
	b.dropped(s, sl.Msg, DropSessionEnded)
	return true
}

// supersededAt returns the wall time at which s has ended, or zero once its late messages are no longer counted.
func (l *losses) supersededAt(s *Session) time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.superseded[s]
}

// tick logs lost messages and maintains the alarm. e.stepping is held.
func (l *losses) tick(now int64) {
	e := l.e
	if at := l.lateAt.Load(); at != 0 && now-at >= int64(lateWindow) && l.lateAt.CompareAndSwap(at, 0) {
		l.mu.Lock()
		superseded := l.superseded
		l.superseded = nil
		l.mu.Unlock()
		b := e.borrowBatch() // its flush tells other nodes of the routes
		for s := range superseded {
			s.dropSubs()
		}
		b.release()
	}
	if l.abandoned.Swap(false) {
		e.count(OrderAbandoned)
		l.orderClearAt = now + int64(alarm.OrderAbandoned.Lifetime)
		e.alarms.Raise(alarm.OrderAbandoned.New("Earlier messages were held up for too long, so later ones may have overtaken them. No message was lost. " +
			"The log names the node or the bridge."))
	} else if l.orderClearAt != 0 && now >= l.orderClearAt {
		l.orderClearAt = 0
		e.alarms.Clear(alarm.OrderAbandoned.ID())
	}
	sessions, messages := l.sessions.Swap(0), l.messages.Load()
	if messages > 0 {
		if _, ok := mayLog(&l.messageLog, now); ok {
			e.log.Warn("queued messages lost: their sessions were replaced or their node was removed", "messages", l.messages.Swap(0))
		}
	}
	switch {
	case sessions+messages > 0:
		l.clearAt = now + int64(alarm.SessionsLost.Lifetime)
		e.alarms.Raise(alarm.SessionsLost.New(fmt.Sprintf("A node was down for longer than its clients wait for it, or it was removed from the cluster. "+
			"The metrics count the lost sessions and messages. This alarm clears %.0f minutes after the last loss.", alarm.SessionsLost.Lifetime.Minutes())))
	case l.clearAt != 0 && now >= l.clearAt:
		l.clearAt = 0
		e.alarms.Clear(alarm.SessionsLost.ID())
	}
}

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

// Without replication, the registry has a copy of each will, and publishes it when the will's node is marked down. That node may only
// have been stalled or cut off, and must not publish the will again, least of all after the client's next messages. It therefore
// publishes such a will only while it knows that it is still marked up.
//
// The registry cancels a delayed will when its node returns in time. The node cannot tell exactly whether it has, so it keeps such a will.

// willCopies decides about the wills that the registry has a copy of.
type willCopies struct {
	e       *Engine
	upSince atomic.Uint64 // see ClusterView.UpSince
	unsure  atomic.Bool   // the node may have been marked down without knowing it
	sureAt  int64         // the last instant at which it was known to be marked up; guarded by e.stepping
}

// noteCopy records that the registry knows the will of c, if it has one, under the fence f. c.mu is held.
func (c *Conn) noteCopy(f Fence) {
	if w := c.will; w != nil && !w.local && !c.l.e.replicated.Load() {
		w.copiedIn, w.copyDelay = f.Epoch, min(w.delay, c.expiry)
	}
}

// isPublished reports whether the registry has published its copy of w.
func (k *willCopies) isPublished(w *will) bool { return k.mayBePublished(w, 0) }

// mayBePublished reports whether the registry may have published its copy of w, if the node was marked down for at most the given time.
func (k *willCopies) mayBePublished(w *will, outage time.Duration) bool {
	return w.copiedIn != 0 && w.copiedIn < k.upSince.Load() && time.Duration(w.copyDelay)*time.Second <= outage
}

// mustWait reports whether it is unknown who publishes w. If the client has connected here again, its messages wait for the will, so
// it is published even though it may then arrive twice.
func (k *willCopies) mustWait(w *will) bool {
	return w.copiedIn != 0 && w.copyDelay == 0 && k.unsure.Load() && k.e.connOf(w.clientID) == nil
}

// follow applies the current view. It disconnects the clients whose wills the registry may have published, so that they announce
// themselves again. e.stepping is held.
func (k *willCopies) follow(v *ClusterView, now int64) {
	was, outage := k.upSince.Load(), time.Duration(now-k.sureAt)
	if v.Confirmed && v.UpSince != 0 {
		k.sureAt = now
	}
	if v.UpSince != 0 || len(v.Peers) == 0 {
		k.upSince.Store(v.UpSince)
	}
	k.unsure.Store(len(v.Peers) >= 2 && (!v.Confirmed || v.UpSince == 0)) // a single peer is no quorum
	if was == 0 || v.UpSince <= was || k.e.replicated.Load() {
		return
	}
	how := ending{reason: ReasonBusy, code: packet.UseAnotherServer, detail: "the node was marked down, and another node may have published the will"}
	k.e.eachChunk(func(b *Batch, s *Session) {
		if c := s.conn.Load(); c != nil {
			if w := c.currentWill(); w != nil && k.mayBePublished(w, outage) {
				c.end(b, how)
			}
		}
	})
}

package engine

import (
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

// losses reports lost sessions and their messages.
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

	mu sync.Mutex // a leaf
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

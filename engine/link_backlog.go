package engine

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// A publisher is acknowledged as soon as its message is queued for the other nodes. If it then resumed its session on
// another node, its next message could overtake that backlog. A move therefore waits until the peers have acknowledged
// what the links held when the publisher's connection ended.
//
// Finding one publisher's messages would mean scanning the queues for every move. Instead, its trail remembers the
// backlog epoch in which its connection ended, and a link remembers the last epoch that it has delivered completely.
//
// A message for a bridge may wait in an outbox before it enters a link, and a guest sends it through its host's outbox.
// The epochs follow these queues in the same order.

// restoredEpoch is the backlog epoch of everything that was restored from the store.
const restoredEpoch = 1

// backlogGrace is how long a replicated engine keeps messages in order for a node that is down. That node's home is
// normally adopted much sooner. The limit keeps a node that stays down from blocking moves and bridges.
const backlogGrace = int64(30 * time.Second)

// backlog is the progress of a link session or an outbox through the epochs. It is guarded by Session.mu.
type backlog struct {
	delivered uint64 // all messages of the epochs up to this one have left
	pending   uint64 // the epoch that is being waited for, or 0
	last      uint64 // sequence number of the last delivery of that epoch
}

// linkOutage is the state of a link session that has no connection. It is guarded by Session.mu.
type linkOutage struct {
	closedAt int64 // when the link last lost its connection, or 0
	usage    outageUsage
}

// endOutage is called when the link session gets a connection. Session.mu is held.
func (k *linkSession) endOutage() { k.outage = linkOutage{} }

// awaitBacklog waits until the messages that a client has published up to the given epoch cannot be overtaken.
func (l *links) awaitBacklog(ctx context.Context, clientID string, epoch uint64) error {
	for !l.isBacklogDelivered(clientID, epoch) {
		if pause(ctx) != nil {
			return errBacklog
		}
	}
	return nil
}

var errBacklog = fmt.Errorf("%w: messages that its client published have not yet reached the other nodes", errMove)

// isBacklogDelivered makes one check for awaitBacklog.
func (l *links) isBacklogDelivered(clientID string, epoch uint64) bool {
	if epoch == 0 {
		return true
	}
	l.closeEpoch(epoch)
	entered := l.passedEpoch(epoch, l.epoch.Load()-1)
	if entered < epoch {
		return false
	}
	delivered := true
	for _, s := range l.sessions() { // every link starts to track the epoch now, so do not stop at the first
		delivered = s.isLinkPast(clientID, epoch, entered) && delivered
	}
	if !delivered {
		l.e.HurryLinks()
		return false
	}
	g := l.e.guest
	if g == nil || !g.passedToHost.Load() {
		return true
	}
	g.hostEpoch.CompareAndSwap(0, g.host.links.epoch.Load())
	return g.host.links.isBacklogDelivered(clientID, g.hostEpoch.Load())
}

// endOfEpoch is the token of a marker that belongs to no move.
const endOfEpoch = "epoch"

// closeEpoch makes later messages belong to the next epoch. A peer does not acknowledge QoS 0 messages, so an epoch that may have any
// ends with a marker.
func (l *links) closeEpoch(epoch uint64) {
	l.closing.Lock() // the links must not begin to track the epoch before they have its marker
	defer l.closing.Unlock()
	if !l.epoch.CompareAndSwap(epoch, epoch+1) || !l.hasQoS0.Swap(false) {
		return
	}
	b := l.e.borrowBatch()
	defer b.release()
	b.sendMarker(endOfEpoch, slices.DeleteFunc(l.sessions(), func(s *Session) bool { return s.conn.Load() == nil })...)
}

// passedEpoch returns the last epoch, up to ended, whose messages the bridges' outboxes have passed to the links.
func (l *links) passedEpoch(wanted, ended uint64) uint64 {
	if !l.e.replicated.Load() {
		return ended
	}
	passed := ended
	for _, o := range l.e.Outboxes() {
		if o.stays.Load() || o.keeper() == nil {
			continue
		}
		o.s.view(func(v sessionView) {
			if n := o.backlog.advance(v, wanted, ended); n >= wanted || l.isWithinGrace(waitingSince(v)) {
				passed = min(passed, n)
			} else {
				l.logOvertaking("outbox", o.Name())
			}
		})
	}
	return passed
}

// waitingSince returns when the first delivery of a session was queued or last sent, or 0 if there is none.
func waitingSince(v sessionView) int64 {
	for sl := range v.front {
		return sl.At
	}
	return v.oldest()
}

// queueAge returns how long the oldest delivery of a session has waited.
func (e *Engine) queueAge(v sessionView) (age int64) {
	for _, since := range [...]int64{waitingSince(v), v.oldest()} {
		if since != 0 {
			age = max(age, e.time()-since)
		}
	}
	return age
}

// slowBacklog is the age from which the queue of a connected link is worth searching for a client's messages.
const slowBacklog = int64(250 * time.Millisecond)

// isLinkPast reports whether a move need not wait for the link session s any more. entered is the last epoch whose messages
// have all reached the links.
func (s *Session) isLinkPast(clientID string, epoch, entered uint64) (past bool) {
	e := s.e
	if s.isSpareLink() { // that node has no subscriber to see the order
		return true
	}
	peer := strings.TrimPrefix(s.clientID, LinkPrefix)
	awaited := e.links.routes.IsAwaited(peer)
	// A QoS 0 message leaves no trace once it has been sent, and neither does a will that a guest hands over.
	x := e.homes.trails.get(clientID)
	traceable := e.guest == nil && x != nil && !x.hasQoS0
	s.view(func(v sessionView) {
		switch k := s.link; {
		case k.backlog.advance(v, epoch, entered) >= epoch:
			k.senders.forgetDelivered(v)
			past = true
		case s.conn.Load() != nil:
			past = traceable && e.queueAge(v) > slowBacklog && !k.senders.holdsMessagesOf(v, clientID) && v.hasDelivered(k.senders.derived)
		case !k.senders.holdsMessagesOf(v, clientID):
			past = true
		case awaited: // only its link is down
		case !e.replicated.Load():
			past = true
		case !e.links.isWithinGrace(k.outage.closedAt):
			e.links.logOvertaking("id", peer)
			past = true
		}
	})
	return past
}

// mayHaveRestoredBacklog reports whether clients can still have to wait for messages that the links had before the restart.
func (l *links) mayHaveRestoredBacklog() bool { return l.restored && l.isWithinGrace(0) }

// HasRestoredMessagesOf reports whether a will or messages of the client from before the restart are still on their way to other nodes.
// If its session has ended, nothing else shows that the client was on this node.
func (e *Engine) HasRestoredMessagesOf(clientID string) bool {
	l := &e.links
	if !l.mayHaveRestoredBacklog() || l.isBacklogDelivered(clientID, restoredEpoch) {
		return false
	}
	return slices.ContainsFunc(l.sessions(), func(s *Session) (holds bool) {
		s.view(func(v sessionView) {
			holds = s.link.backlog.delivered < restoredEpoch && s.link.senders.holdsMessagesOf(v, clientID)
		})
		return holds
	})
}

// isWithinGrace reports whether backlogGrace has not yet passed since the given instant, or since the restore.
func (l *links) isWithinGrace(since int64) bool {
	return l.e.time()-max(since, l.restoredAt) < backlogGrace
}

// logOvertaking reports that a wait has exceeded backlogGrace. The attribute names the queue.
func (l *links) logOvertaking(key, name string) {
	l.e.losses.abandonOrder()
	if suppressed, ok := mayLog(&l.overtakingLog, l.e.time()); ok {
		l.e.log.Warn("stopped waiting for queued messages after 30 seconds: newer messages can overtake them",
			key, name, loglimit.Key, suppressed)
	}
}

// senders says whose messages a link session has. It is filled only while the link is slow or down, and guarded by Session.mu.
type senders struct {
	last    map[string]uint64 // by client ID: the sequence number of its last message
	derived uint64            // the same for the messages that rules and plugins have published, possibly for any client
	scanned uint64            // the fields cover the deliveries up to this sequence number
	first   uint64            // scanned after the first scan
}

// holdsMessagesOf reports whether the link session v has a message that the client published.
func (k *senders) holdsMessagesOf(v sessionView, clientID string) bool {
	const unnumbered = math.MaxUint64 // a queued QoS 0 message
	k.forgetDelivered(v)
	if k.last == nil {
		k.last, k.first = map[string]uint64{}, v.newest()
	}
	for p := range v.after(k.scanned) {
		if p.Msg.Inside && p.Msg.From != "" {
			k.derived = max(k.derived, p.Seq)
		}
		if seq := cmp.Or(p.Seq, unnumbered); seq > k.last[p.Msg.From] {
			k.last[strings.Clone(p.Msg.From)] = seq
		}
	}
	k.scanned = v.newest()
	seq, found := k.last[clientID]
	return found && (seq == unnumbered || !v.hasDelivered(seq))
}

// forgetDelivered starts over once the queue has turned over. That limits the map, and examines each delivery at most twice.
func (k *senders) forgetDelivered(v sessionView) {
	if k.last != nil && v.hasDelivered(k.first) {
		*k = senders{}
	}
}

// advance returns the last epoch whose messages have left v. If that is less than wanted, it begins to track the epoch
// entered, whose messages are all in v or have left it. entered is at least wanted.
func (k *backlog) advance(v sessionView, wanted, entered uint64) uint64 {
	for k.delivered < wanted {
		if k.pending == 0 {
			k.pending, k.last = entered, v.newest()
		}
		if !v.hasDelivered(k.last) {
			break
		}
		k.delivered, k.pending = k.pending, 0
	}
	return k.delivered
}

// sessions returns the sessions of all links, sorted by node ID.
func (l *links) sessions() []*Session { return l.e.sessions.list(kindLink, LinkPrefix) }

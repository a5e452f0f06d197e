package engine

import (
	"context"
	"maps"
	"math"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// A client can resume the session of another user by naming its client ID. Before it gets the session, each
// subscription and each undelivered message is checked against its own access rules and mountpoint, and what it may not
// have is removed. The checks can wait for sources, so they run on a copy of the filters and topics. Until they are
// complete, the session and its connection are untouched.

// Claimant is a client that asks for the session of a client ID.
type Claimant struct {
	Username string
	// SameUserOnly is Zone.RejectOtherUser of its zone.
	SameUserOnly bool
}

func (c *Conn) claimant() *Claimant {
	return &Claimant{Username: c.username, SameUserOnly: c.zone.load().RejectOtherUser}
}

// sameUser compares two usernames. One that is a whole certificate is not text, and comes from another node with U+FFFD
// in place of each invalid byte.
func sameUser(a, b string) bool {
	return a == b || utf8.ValidString(a) != utf8.ValidString(b) && slices.Equal([]rune(a), []rune(b))
}

// rejects reports whether the claimant may neither resume nor replace s. The zone of either side can say so; otherwise
// a listener of another zone would be a way around it. sessions.mu is held.
func (s *Session) rejects(who *Claimant, now int64) bool {
	if who == nil || sameUser(s.username, who.Username) || !who.SameUserOnly && !s.policy().RejectOtherUser ||
		s.isImportedOnly() && !s.hasUsername { // the other broker did not say whose it is
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.dead && (s.expireAt == 0 || now < s.expireAt)
}

// rejects is Session.rejects for the session that a client ID has on this node, if any.
func (e *Engine) rejects(clientID string, who *Claimant) bool {
	e.sessions.mu.RLock()
	defer e.sessions.mu.RUnlock()
	s, _ := e.sessions.tree.Get(clientID)
	return s != nil && s.ofClient() && s.rejects(who, e.time())
}

// refuseOtherUser refuses a client whose client ID is in use by another user.
func (c *Conn) refuseOtherUser(b *Batch, hs *handshake) Next {
	b.counts[SessionsOtherUser]++
	if suppressed, ok := mayLog(&b.e.otherUsers, b.now); ok {
		b.e.log.Warn("client refused: its client ID has a session of another user", "clientid", hs.req.ClientID,
			"username", c.username, "peer", c.info.Peer, "listener", c.l.name(), loglimit.Key, suppressed)
	}
	hs.why = "its client ID has a session of another user"
	return c.refuse(b, packet.NotAuthorized)
}

// recheck is the check of another user's session for one client.
type recheck struct {
	client  ClientInfo
	pending []string        // filters and topics that are still to be checked
	allowed map[string]bool // the checked ones
	cleared *Session        // has nothing left that the client may not have
}

// recheckSession checks the content of s for the client, and then looks for its session again.
func (c *Conn) recheckSession(b *Batch, hs *handshake, s *Session) Next {
	r := &recheck{client: c.describeAdmitted(hs), allowed: map[string]bool{}}
	hs.recheck = r
	s.mu.Lock()
	size := s.queue.n + s.window.live + int(s.subs.len.Load())
	s.mu.Unlock()
	if size <= manyFilters && s.moving.Load() == nil {
		r.pending = s.contentNames()
		return c.checkPending(b, hs)
	}
	return c.runBlocking(nil, func(ctx context.Context) func(*Batch) Next {
		// The queue of a session that has just moved here follows it from the other node.
		ctx, cancel := context.WithTimeout(ctx, moveWait)
		defer cancel()
		for s.moving.Load() != nil && pause(ctx) == nil {
		}
		r.pending = s.contentNames()
		return func(b *Batch) Next { return c.checkPending(b, hs) }
	})
}

// contentNames returns the filters of s, as the access rules see them, and the topics of its undelivered messages.
func (s *Session) contentNames() []string {
	names := map[string]bool{}
	s.subMu.Lock()
	for _, u := range s.subs.all() {
		names[u.bare()] = true
	}
	s.subMu.Unlock()
	s.mu.Lock()
	for i := range s.window.n {
		if m := s.window.at(i).m; m != nil {
			names[m.Topic] = true
		}
	}
	s.queue.each(func(p *slot) { names[p.m.Topic] = true })
	s.mu.Unlock()
	return slices.Sorted(maps.Keys(names))
}

// bare returns the filter without the prefix of a local subscription.
func (u *sub) bare() string {
	filter, _ := topic.CutLocal(u.Filter)
	return filter
}

// checkPending asks the access rules about the pending names of the recheck.
func (c *Conn) checkPending(b *Batch, hs *handshake) Next {
	r := hs.recheck
	for ; len(r.pending) > 0; r.pending = r.pending[1:] {
		name := r.pending[0]
		if !strings.HasPrefix(name, c.mountpoint) {
			r.allowed[name] = false
			continue
		}
		allow, q := b.e.permitted(&r.client, &c.acl, ActionSubscribe, name, b.now)
		switch {
		case q == nil:
			r.allowed[name] = allow
			forgetAnswers(&c.acl)
		case q.failed:
			b.countUnknown(q, "client refused")
			hs.why = "it resumes the session of another user, and " + unknownText
			return c.refuse(b, packet.ServerUnavailable)
		default:
			b.unknown = q
			return c.startLookup(b, func(b *Batch) Next { return c.checkPending(b, hs) })
		}
	}
	handled(&c.acl)
	return c.findSession(b, hs)
}

// screen keeps out the messages that were matched with a subscription before a recheck removed it, and that another
// goroutine delivers only afterwards.
type screen struct {
	generation uint64   // of the router: what was matched since is up to date
	filters    []string // of the subscriptions that were kept
}

// screens reports whether the message of k must not be delivered to s.
func (s *Session) screens(k *fanout) bool {
	x := s.screen.Load()
	return x != nil && k.generation < x.generation && !x.covers(k.m.Topic)
}

func (x *screen) covers(name string) bool {
	return slices.ContainsFunc(x.filters, func(filter string) bool { return topic.Match(filter, name) })
}

// openRechecked is Engine.open for a client whose recheck is complete, and s, which is the session of another user.
// The removals are staged before the new username, so a crash cannot leave the new user with the old content.
func (c *Conn) openRechecked(b *Batch, hs *handshake, s *Session) (o openResult, code packet.ReasonCode) {
	e, r := b.e, hs.recheck
	s.subMu.Lock() // until the connection of the other user can no longer subscribe
	kept := &screen{generation: math.MaxUint64}
	var removed []*sub
	for _, u := range s.subs.all() {
		if r.allowed[u.bare()] {
			kept.filters = append(kept.filters, u.bare())
		} else {
			removed = append(removed, u)
		}
	}
	if s.closed || s.awaitsMessages(len(removed) > 0) {
		s.subMu.Unlock()
		hs.why = "it resumes the session of another user, which is still moving between nodes"
		return openResult{}, packet.ServerUnavailable
	}
	if len(removed) > 0 {
		s.screen.Store(kept)
		for _, u := range removed {
			e.dropSub(s, u)
			s.endSub(b, u)
		}
		s.screen.Store(&screen{e.router.generation.Load(), kept.filters})
	}
	messages := s.removeMessages(b, func(name string) bool {
		allow, checked := r.allowed[name]
		return !allow && (checked || !kept.covers(name)) // one that came during the check goes by its subscription
	})
	r.cleared = s
	o, code = e.open(b, c, hs)
	s.subMu.Unlock()

	if o.otherUser != nil { // yet another session has taken its place
		o, code = openResult{}, packet.ServerUnavailable
	}
	e.indexSubs(s)
	b.counts[SessionsRechecked]++
	for _, u := range removed {
		for _, h := range e.hooks.Load().unsubscribed {
			h(s.names(), u.Subscription)
		}
	}
	b.fireHooks()
	if len(removed)+messages > 0 {
		if suppressed, ok := mayLog(&e.rechecks, b.now); ok {
			e.log.Warn("session resumed by another user: removed what its access rules do not allow", "clientid", s.clientID,
				"username", c.username, "peer", c.info.Peer, "subscriptions", len(removed), "messages", messages, loglimit.Key, suppressed)
		}
	}
	return o, code
}

// awaitsMessages reports whether unchecked messages may still come by way of the node that s has moved from: the rest of
// its queue, or, if subscriptions are to be removed, messages for those.
func (s *Session) awaitsMessages(removing bool) bool {
	mv := s.moving.Load()
	if mv == nil {
		return false
	}
	return removing || mv.out != nil || mv.in.drained.Load()&mv.in.bitOf(mv.in.from) == 0
}

// removeMessages removes the queued and in-flight messages whose topic is denied, and returns their number. Those of a
// share group go to another member.
func (s *Session) removeMessages(b *Batch, denied func(topic string) bool) int {
	var gone []slot
	s.mu.Lock()
	for i := range s.window.n {
		if p := s.window.at(i); p.m != nil && denied(p.m.Topic) {
			gone = append(gone, *p)
		}
	}
	for _, sl := range gone {
		if sl.flags&slotOpen == 0 && s.unsent > 0 {
			s.unsent--
		}
		s.window.free(s.window.find(sl.id))
	}
	s.queue.remove(func(p *slot) bool {
		if !denied(p.m.Topic) {
			return false
		}
		if gone = append(gone, *p); p.qos == 0 {
			s.queued0.Add(-1)
		}
		return true
	})
	s.clearQueueAlarm(b, s.policy())
	s.mu.Unlock()

	for _, sl := range gone {
		begun := sl.qos == 2 && sl.flags&slotSent != 0 // [MQTT-4.8.2-5]
		if sl.group != nil && sl.qos > 0 && sl.group.control == "" && !begun {
			b.redispatch(s, sl, DropDenied)
		} else {
			b.dropped(s, sl.m, DropDenied)
		}
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	for _, sl := range gone {
		if s.endDelivery(b, sl.seq, sl.m); s.dead && sl.seq != 0 { // terminate did not see it
			b.e.durable.live.Add(-sizeDelivery)
			b.e.durable.dropUse(sl.m)
		}
		sl.m.unref()
	}
	return len(gone)
}

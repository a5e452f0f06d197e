package engine

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/inflight"
	"github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"
	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/internal/packetid"
	"github.com/lacewing-mqtt/lacewing/engine/internal/permission"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// A slot is one delivery of a message to a session, and a page is a run of deliveries on disk.
type (
	slot = queue.Slot
	page = queue.Page
)

// Session holds the state of one client ID: its subscriptions, queue, in-flight window and will. It may outlive its
// connections. It has no exported methods; see [SessionInfo].
type Session struct {
	e           *Engine
	clientID    string
	zone        atomic.Pointer[zoneRef]
	createdAt   int64 // wall time, as a Unix time in nanoseconds
	timer       timer
	conn        atomic.Pointer[Conn]                   // changed with sessions.mu and mu held
	link        *linkSession                           // the state of a kindLink, or nil
	outbox      *Outbox                                // the state of a kindOutbox, or nil
	stream      *stream                                // the state of a kindStream, or nil
	moving      atomic.Pointer[moving]                 // set while the session moves between nodes
	bound       atomic.Pointer[bound]                  // set while it is above its share of disk or memory; changed with mu held
	screen      atomic.Pointer[screen]                 // set after a recheck has removed subscriptions
	permissions atomic.Pointer[permission.Permissions] // nil while deliveries need no check; set with subMu held
	mounting    atomic.Pointer[mounting]               // nil while it is unknown; see Session.mountpoint
	persisted   atomic.Pointer[persistedState]         // nil if the session is not persisted; changed with mu held
	username    string                                 // this and the next two are from the last connection; guarded by sessions.mu
	hasUsername bool
	cleanStart  bool
	subState    subState      // guarded by subMu
	kind        sessionKind   // immutable
	outdated    atomic.Uint32 // see causes
	successors  atomic.Int32  // see Conn.keepMemberships
	unfit       atomic.Uint32 // messages that have expired or were too large for the client
	sameUser    userRing      // guarded by sessions.mu
	lastLogin   *login        // nil until a connection to this process has ended; guarded by sessions.mu

	// mu guards the fields from here to subMu. session_handles.go says who may use them. Each change is staged while mu is held, so
	// the store has the changes in their order, and a dead session accepts nothing. A caller may hold shareGroup.mu, subMu and
	// sessions.mu, but not Conn.mu.
	mu              sync.Mutex
	dead            bool       // the session has ended and accepts nothing
	superseded      bool       // its client has a newer session on another node, so its messages are lost
	alarmed         bool       // the queue_high_watermark alarm is raised
	armed           bool       // the timer is set for a retry or a trim
	feeding         bool       // a goroutine is looking up the first feed's messages
	due             bool       // the session is scheduled for more retained messages
	leftForShutdown bool       // see Engine.AnnounceShutdown
	proof           ownerProof // what the last login has verified
	queue           queue.Queue
	pages           *sessionPages // nil until the pager has had to know of the queue
	window          queue.Window
	flow            *inflight.Controller  // sizes an adaptive window; nil unless considerGrowth has found that it may grow
	trend           *inflight.Trend       // nil while there is no backlog
	unsent          int32                 // slots of the window that have not been sent on the current connection
	comp            int32                 // slots that await PUBCOMP
	rel             *packetid.AwaitingRel // QoS 2 messages from the client that await PUBREL
	feeds           feedList              // subscriptions with undelivered retained messages
	readers         *sessionReaders       // nil until the session has had a replay subscription
	fedAhead        map[string]uint32     // topics that the feeds up to this number must skip; see feedAhead
	stale           *staleTopics          // the topics whose last retained value was outdated when it was sent, or nil
	feedNumber      uint32                // number of the newest feed
	carried         int32                 // length of the queue when the last connection ended
	busyIn          *[]*sub               // the share groups that wait for the session to have room; see share_balance.go
	expiry          uint32                // session expiry interval of the last connection, in seconds
	ackTime         int32                 // see timeAck; 0 if nothing was acknowledged since the last mark
	fence           Fence                 // of the claim to the client ID, or zero
	expireAt        int64                 // the instant of expiry; 0 if connected or if it never expires
	will            *will                 // a will that waits for its delay
	willAt          int64                 // the instant at which will is due
	enqueued        int64
	delivered       int64         // messages sent on earlier connections
	dropped         int64         // messages dropped for lack of room, or from unreadable pages; not expired or denied ones
	sweepAt         int64         // when to remove expired messages from the queue; 0 if none can expire
	detour          atomic.Uint32 // the detour bits; changed with mu held

	subMu  sync.Mutex   // guards subs and subState; taken before router.mu and sessions.mu
	shared atomic.Int32 // number of shared subscriptions
	subs   subTable
	access atomic.Pointer[sessionAccess] // nil until it is needed
}

// subState has the flags of a session's subscriptions. They share a byte, which keeps a Session in its size class.
type subState uint8

const (
	subsClosed          subState = 1 << iota // no further subscriptions are accepted
	subsChanged                              // since the session was last offered to another node
	subsNeedCheck                            // clear only if no subscription is suspended or provisional
	subsCoverQueue                           // set only if an active subscription matches each undelivered message
	subsUnchecked                            // a subscription has queued messages without the permissions of a login
	subsHaveGroupGrants                      // clear only if no subscription has any
)

func (f subState) has(flag subState) bool { return f&flag != 0 }

func (f *subState) set(flag subState, on bool) {
	if *f &^= flag; on {
		*f |= flag
	}
}

// policy returns the zone of the last connection.
func (s *Session) policy() *Zone { return s.zone.Load().load() }

// The bits of Session.detour. Each names something that a new message must not overtake. While none is set, a QoS 0
// message goes straight to the connection, without Session.mu. A bit may stay set for longer than necessary.
const (
	detourBacklog = 1 << iota // the queue or the window has unsent deliveries [MQTT-4.6.0-6]
	detourFeed                // a subscription has not received all its retained messages
)

// setDetour sets or clears a detour bit. s.mu is held.
func (s *Session) setDetour(bit uint32, on bool) {
	if old := s.detour.Load(); (old&bit != 0) != on {
		s.detour.Store(old ^ bit)
	}
}

// enqueue adds sl to the queue, regardless of its limit. It takes over the caller's reference to the message. s.mu is
// held.
func (s *Session) enqueue(b *Batch, sl slot, z *Zone) {
	sl.State = queue.Queued
	s.queue.Push(z.priority(&sl.Msg.Message), sl)
	s.setDetour(detourBacklog, true)
	s.enqueued++
	s.noteDeadline(sl.Msg.ExpiresAt())
	s.noteQueued(b, &sl)
	if s.permissions.Load() != nil {
		s.noteBehindStall(sl.Msg.Topic)
	}
	if s.pages != nil {
		s.pages.hasGrown = true
	}
	if c := s.conn.Load(); c != nil && (s.queue.Len() >= behindLen || s.queue.Bytes() >= behindBytes) {
		c.requestPriority(b, s)
	}
	if s.refusesWhenFull(z) && s.e.links.on.Load() && s.refuses(z, sl.Msg.Size()) {
		s.e.links.refusals.watch(s, sl.Msg.Size())
	}
	switch {
	case s.kind == kindLink:
		s.limitLink(b, &sl)
	case s.kind == kindStream:
		s.stream.signal()
	case s.kind.has(hasWatermarks) && !s.alarmed:
		s.alarm(b, z)
	}
}

// waiting yields the queued deliveries of s that are in memory, and then those that a move holds back. s.mu is held.
func (s *Session) waiting(yield func(*slot) bool) {
	for p := range s.queue.All() {
		if !yield(p) {
			return
		}
	}
	if held := s.heldBack(); held != nil {
		held.All()(yield)
	}
}

// expireEvery is the longest time that an expired message stays in memory. A page stays until all its messages have expired.
const expireEvery = int64(10 * time.Second)

// noteDeadline schedules the removal of a queued message or page that expires at the given instant, so that it expires
// even if the client stays offline [MQTT-3.3.2-5]. 0 means never. A stream keeps such a message, and its reads skip it. s.mu is held.
func (s *Session) noteDeadline(at int64) {
	if at == 0 || !s.kind.has(sweepsExpired) {
		return
	}
	at += expireEvery
	if s.sweepAt == 0 || at < s.sweepAt {
		s.sweepAt = at
		s.e.setTimer(&s.timer, at)
	}
}

// mayAwaitRelease reports whether a client may have received the queued delivery p with QoS 2, which a move or a restart can cause. It
// must not expire [MQTT-4.3.3-7]: without the PUBREL, the client would discard the next message that has the same packet identifier.
func mayAwaitRelease(p *slot) bool {
	if g := groupOf(p); g != nil {
		if d, ok := linkproto.ParseTransfer(g.control); ok && d.Kind == linkproto.Sent && d.QoS == 2 {
			return true
		}
	}
	return p.QoS == 2 && p.Flags&queue.Sent != 0
}

// dropExpired removes the expired messages from the queue. s.mu is held.
func (s *Session) dropExpired(b *Batch) {
	s.sweepAt = 0
	s.discard(b, func(p *slot) bool {
		if !p.Msg.IsExpired(b.now) || mayAwaitRelease(p) {
			return false
		}
		b.dropExpiredSlot(s, p)
		return true
	})
	b.droppedUnread(s, s.discardPages(b, func(p *page) bool { return p.Expires != 0 && p.Expires <= b.now }), DropExpired)
	for sl, p := range s.queue.Walk {
		if p != nil {
			s.noteDeadline(p.Expires)
		} else if sl.Msg.HasExpiry && !mayAwaitRelease(sl) {
			s.noteDeadline(sl.Msg.ExpiresAt())
		}
	}
}

// priority returns the queue priority of m.
func (z *Zone) priority(m *Message) int {
	if isImported(m) {
		return queue.ImportedPriority
	}
	if z.QueuePriorities == nil {
		return 0
	}
	if p, ok := z.QueuePriorities[m.Topic]; ok {
		return p
	}
	if p, ok := z.QueuePriorities[topic.TrimTenant(m.Topic)]; ok {
		return p
	}
	return z.DefaultPriority
}

// pump sends what is waiting for c: first the resends, then the queue, then retained messages.
func (s *Session) pump(b *Batch, c *Conn) {
	s.mu.Lock()
	s.pumpLocked(b, c)
	s.mu.Unlock()
}

// pumpLocked is pump with s.mu held.
//
// Nothing overtakes: the window is resent before the queue, and the loop stops at the first delivery that has to wait. A delivery
// leaves the queue only when it is sent, dropped, or set aside for its share group.
func (s *Session) pumpLocked(b *Batch, c *Conn) {
	if s.conn.Load() != c { // c has ended, or has been replaced
		return
	}
	z := s.policy()
	k := &b.fed
	for {
		if s.unsent > 0 && !s.resendWindow(b, c, z) { // a dropped delivery can add a PUBREL
			s.considerGrowth(b.now, s)
			return
		}
		if s.queue.Len() == 0 {
			break
		}
		f := s.queue.Front()
		// The next delivery is still in a page, or its load is not committed.
		if f == nil || f.Flags&queue.Loaded != 0 && s.awaitsLoad(b) {
			break
		}
		if f.Msg.IsExpired(b.now) && !mayAwaitRelease(f) { // [MQTT-3.3.2-5]
			b.dropExpiredSlot(s, f)
			s.dropFront(b)
			continue
		}
		if f.Group != nil && s.awaitsSort(f) { // it may belong to another member
			break
		}
		if f.Group != nil && s.isHiddenSharedDelivery(f) {
			// Passing it to another member needs the group's lock, which precedes s.mu, so the Batch does that later.
			b.unfit = append(b.unfit, s.hiddenDelivery(s.queue.Pop()))
			continue
		}
		// A stored QoS 2 delivery may have to wait for a commit. Decide then settles the race with a revocation, so that a message
		// is either delivered or revoked.
		if f.Seq != 0 && f.QoS == 2 {
			if f.Msg.Outcome.Load() != message.Revoked && !s.mayBegin(b, f.Seq) {
				break
			}
			if !f.Msg.Decide(message.Delivered) {
				s.dropFront(b)
				continue
			}
		}
		k.begin(b, &f.Msg.Message, !isUncounted(&f.Msg.Message))
		k.ref = f.Msg // borrowed from the queue, so it is cleared below without a release
		if f.Group != nil && c.maxPacket > 0 && s.setAsideIfTooLarge(b, c, k) {
			k.ref = nil
			continue
		}
		out := s.begin(b, c, k, f, z)
		k.ref = nil
		if out == dropped {
			b.noteHidden(s, s.newlyHiding(f.Msg.Topic), f.Msg.Topic)
			s.dropFront(b)
			continue
		}
		if out != sent {
			break
		}
		s.queue.Pop().Msg.Unref()
	}
	s.considerGrowth(b.now, s)
	// The queue may be shorter now. The remaining steps serve whatever has waited for that.
	s.clearQueueAlarm(b, z)
	if s.queue.Paged().Pages > 0 {
		s.readAhead()
	}
	if s.queue.Len() == 0 {
		s.setDetour(detourBacklog, false) // a QoS 0 message that bypasses the queue overtakes nothing now
		s.endDrainedCheck(s.window.Live())
		s.queue.Trim(longQueue)
		if s.stale != nil {
			b.e.retainer.stale.list(b, s, s.stale)
		}
	}
	if s.isAwaited() && s.hasRoom(z) {
		c.requestPriority(b, s) // the group's backlog may be in the queue of another member
		b.ready = append(b.ready, *s.busyIn...)
		clear(*s.busyIn)
		*s.busyIn = (*s.busyIn)[:0]
	}
	if s.readers != nil {
		s.wakeReader()
	}
	if c.link != nil && c.link.retained.HasWork() {
		b.e.pumps.add(s)
	} else if !s.feeds.Empty() && (s.queue.Len() == 0 || s.mayQueueFeed(z, 0)) {
		s.needFeed(b)
	}
}

// resendWindow sends, in order, the slots of the window that have not been sent on the current connection
// [MQTT-4.4.0-1] [MQTT-4.6.0-1]. It reports whether all of them have been sent. s.mu is held.
func (s *Session) resendWindow(b *Batch, c *Conn, z *Zone) bool {
	limit := s.openMax(c, z)
	for w := &s.window; s.unsent > 0 && w.Seen < w.Len(); {
		p := w.At(w.Seen)
		if p.State == queue.Free || p.Flags&queue.Open != 0 {
			w.Seen++
			continue
		}
		if s.window.Live()-int(s.unsent) >= limit {
			return false
		}
		if !s.resend(b, c, p) {
			s.resendReleases(b, c)
			return false
		}
		if s.flow != nil {
			s.noteSend(b.now, z)
		}
		s.armRetry(b, c, z)
	}
	return s.unsent == 0
}

// resendReleases lets the unsent PUBRELs pass a message that the permissions hold back. They reveal nothing, and the client may not hand
// their messages to its application without them. s.mu is held.
func (s *Session) resendReleases(b *Batch, c *Conn) {
	if s.comp == 0 || s.permissions.Load() == nil {
		return
	}
	for p := range (sessionView{s}).window {
		if p.State == queue.WaitComp && p.Flags&queue.Open == 0 && !s.resend(b, c, p) {
			return
		}
	}
}

// resend sends the PUBLISH or PUBREL of the slot p. It returns false if the output is full or closed. A PUBLISH that is
// too large for the client is dropped, and leaves p unsent if its PUBREL is owed. s.mu is held.
func (s *Session) resend(b *Batch, c *Conn, p *slot) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.takesDeliveries() {
		return false
	}
	if c.out != nil && c.out.Size() > b.e.settings.Load().maxOutput() {
		c.wantsRoom = true
		return false
	}
	if p.State == queue.WaitComp {
		b.bytes = packet.AppendAck(b.bytes[:0], c.version, packet.TypePubrel, p.ID, packet.Success)
		c.queueAt(b, s.storedTo(), b.bytes)
		b.counts[PacketsPubrelSent]++
	} else if p.Flags&queue.Open == 0 && s.isHiddenSharedDelivery(p) {
		b.unfit = append(b.unfit, s.hiddenDelivery(*p))
		s.unsent--
		s.window.Free(p)
		return true
	} else {
		k := &b.fed
		k.begin(b, &p.Msg.Message, !isUncounted(&p.Msg.Message))
		k.ref, k.group = p.Msg, groupOf(p)
		out := c.write(b, k, p.IDs, p.QoS, p.Flags&queue.Retain != 0, p.ID, p.Flags&queue.Sent != 0)
		k.ref = nil
		switch out {
		case dropped:
			b.noteHidden(s, s.newlyHiding(p.Msg.Topic), p.Msg.Topic)
			if s.owesRelease(p) {
				s.skipToRelease(b, p)
				return true
			}
			if p.Flags&queue.Open == 0 {
				s.unsent--
			}
			m := p.Msg
			s.endDelivery(b, p)
			s.window.Free(p)
			m.Unref()
			return true
		case sent:
			s.noteRetainedSent(b, p)
			if p.Flags&queue.Sent == 0 {
				c.sent.delivered++
			}
		default:
			return false
		}
	}
	if p.Flags&queue.Open == 0 {
		s.unsent--
	}
	p.Flags |= queue.Sent | queue.Open
	p.SetSent(b.now)
	return true
}

// attached prepares the session for a new connection. s.mu is held.
func (s *Session) attached() {
	s.expireAt, s.carried, s.armed = 0, 0, false
	if s.link != nil {
		s.link.endOutage()
	}
	s.rel.Attach()
	if s.rel.Len() > 0 {
		s.e.setTimer(&s.timer, s.e.time()+int64(s.policy().AwaitRelTimeout))
	}
	s.window.Compact()
	s.window.Seen = 0
	s.unsent = int32(s.window.Live())
	for i := range s.window.Len() {
		s.window.At(i).Flags &^= queue.Open
	}
}

// longQueue is the capacity, in slots, above which a queue's memory is released as soon as it is empty.
const longQueue = 64

// trimAfter is how long a session keeps the memory of an empty window and queue.
const trimAfter = int64(20 * time.Second)

// armRetry sets the timer that resends and trims the window. s.mu is held.
func (s *Session) armRetry(b *Batch, c *Conn, z *Zone) {
	if s.armed {
		return
	}
	s.armed = true
	b.e.setTimer(&s.timer, b.now+limitToRetry(trimAfter, c, z))
}

// limitToRetry shortens a delay of the timer to the retry interval of c, which may be nil. A delivery sets no timer while Session.armed is set.
func limitToRetry(d int64, c *Conn, z *Zone) int64 {
	if c != nil && c.version != packet.V5 && z.RetryInterval > 0 {
		return min(d, int64(z.RetryInterval))
	}
	return d
}

// deadlines checks instants against now, and remembers the earliest one that is not due yet.
type deadlines struct{ now, next int64 } // next is 0 if there is none

// due reports whether the instant at has been reached. 0 means never.
func (a *deadlines) due(at int64) bool {
	if at == 0 {
		return false
	}
	if at <= a.now {
		return true
	}
	if a.next == 0 || at < a.next {
		a.next = at
	}
	return false
}

// fire handles the session's timer: session expiry, the will delay, resends, message expiry, PUBREL timeouts, and the
// release of unused memory.
func (s *Session) fire(b *Batch) {
	s.mu.Lock()
	if s.dead {
		s.mu.Unlock()
		return
	}
	z := s.policy()
	s.armed = false
	a := deadlines{now: b.now}
	if a.due(s.expireAt) {
		if !s.postponesExpiry() {
			s.mu.Unlock()
			s.expire(b)
			return
		}
		a.due(b.now + int64(time.Second))
	}
	hasOverdueJobs := s.checkJobs(&a)
	w := s.dueWill(&a)
	s.retry(b, &a, z)
	if a.due(s.sweepAt) {
		s.dropExpired(b)
		a.due(s.sweepAt)
	}
	s.dropUnreleased(b, &a, z)
	s.window.Trim()
	s.queue.Trim(0)
	s.shrinkUnusedWindow(b.now)
	if s.window.Len() > 0 || s.flow != nil {
		a.due(b.now + trimAfter)
	}
	s.armed = a.next != 0 && a.next == b.now+limitToRetry(a.next-b.now, s.conn.Load(), z)
	s.mu.Unlock()
	if a.next != 0 {
		b.e.setTimer(&s.timer, a.next)
	}
	if w != nil {
		b.e.publishDueWill(b, s, w)
	}
	if hasOverdueJobs {
		s.passJobs(b)
	}
}

// checkJobs reports whether an open-ended session has kept unacknowledged messages of share groups for too long. s.mu is held.
func (s *Session) checkJobs(a *deadlines) bool {
	at, ok := reclaimableAt(s.expiry, s.expireAt)
	if !ok {
		return false
	}
	if _, jobs := (sessionView{s}).sharedInflight(); jobs == 0 || !a.due(max(at, 1)) {
		return false
	}
	a.due(a.now + jobsInterval)
	return true
}

// retry resends the deliveries that an MQTT 3.x client has not acknowledged in time. s.mu is held.
func (s *Session) retry(b *Batch, a *deadlines, z *Zone) {
	c := s.conn.Load()
	if c == nil || c.version == packet.V5 || z.RetryInterval <= 0 {
		return
	}
	stuck := c.stuck() // earlier output is still pending, so a resend would only add to it
	for i := 0; i < s.window.Len(); i++ {
		p := s.window.At(i)
		if p.State == queue.Free || p.Flags&queue.Open == 0 {
			continue
		}
		if permissions := s.permissions.Load(); p.Msg != nil && (permissions.IsWaiting() || permissions.Keeps(p.Msg.Topic)) {
			a.due(b.now + int64(z.RetryInterval))
			continue
		}
		if a.due(p.At + int64(z.RetryInterval)) {
			a.due(b.now + int64(z.RetryInterval))
			if stuck || !s.resend(b, c, p) {
				return
			}
		}
	}
}

// dropUnreleased discards the client's QoS 2 packet identifiers whose PUBREL has timed out. A client that returns repeats its PUBLISH
// [MQTT-4.4.0-1], so the timeout starts again with each connection. A persistent session must also have been heard from after the
// timeout, because its connection may be dead. s.mu is held.
func (s *Session) dropUnreleased(b *Batch, a *deadlines, z *Zone) {
	if c, timeout := s.conn.Load(), int64(z.AwaitRelTimeout); c != nil && timeout > 0 {
		since := c.connectedSince()
		var gone []uint16
		for id, at := range s.rel.All() {
			switch deadline := max(at, since) + timeout; {
			case !a.due(deadline):
			case s.expiry > 0 && c.lastSeen.Load() < deadline:
				a.due(b.now + min(timeout, trimAfter))
			default:
				gone = append(gone, id)
			}
		}
		for _, id := range gone {
			editOf(b, s).endRelease(id)
			b.counts[MessagesQoS2Expired]++
		}
	}
	if s.rel.Len() == 0 {
		s.rel = nil
	}
}

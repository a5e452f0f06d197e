package engine

import (
	"cmp"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/permission"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// A subscription that the access rules no longer allow is suspended. It keeps its route and its record, so that it can work again at
// once. Meanwhile it matches no message, has no grant, and counts as offline in its share group. A replay keeps its position.
// With Zone.ACLSuspendFilters, a SUBSCRIBE can add a subscription in that state.

// A standing is what the access rules have made of a subscription.
type standing uint8

const (
	subActive standing = iota
	subSuspended
	// subProvisional is for an offline session whose suspended subscription the rules seem to allow again. It queues messages, and
	// the next login checks it before any delivery.
	subProvisional
)

func (u *sub) isSuspended() bool { return u.suspended.Load() }

// needsCheck reports whether u is suspended or provisional. The session's subMu or mu is held.
func (u *sub) needsCheck() bool { return u.isSuspended() || u.provisional }

// standing returns the state of u. The session's subMu or mu is held.
func (u *sub) standing() standing {
	switch {
	case u.isSuspended():
		return subSuspended
	case u.provisional:
		return subProvisional
	}
	return subActive
}

// activeSubs returns the subscriptions of s that are not suspended. s.subMu is held.
func (s *Session) activeSubs() []*sub { return slices.DeleteFunc(s.subs.all(), (*sub).isSuspended) }

// needsCheck reports whether s has a suspended or provisional subscription.
func (s *Session) needsCheck() bool {
	s.subMu.Lock()
	defer s.subMu.Unlock()
	needs := s.subState.has(subsNeedCheck) && slices.ContainsFunc(s.subs.all(), (*sub).needsCheck)
	s.subState.set(subsNeedCheck, needs)
	return needs
}

// setStanding changes the state of u in the router and in the store. s.subMu is held.
func (s *Session) setStanding(b *Batch, u *sub, to standing) {
	s.e.router.setSuspended(u, to == subSuspended)
	s.noteSuspension(b, u, to == subProvisional)
	s.noteStanding(u)
	s.subState.set(subsChanged, true)
	b.noteMember(u)
}

// noteStanding updates the flags that spare the search for subscriptions that need a check. s.subMu is held.
func (s *Session) noteStanding(u *sub) {
	if u.groupGrants() != "" {
		s.subState.set(subsHaveGroupGrants, true)
	}
	if u.needsCheck() {
		s.subState.set(subsNeedCheck, true)
	}
}

// setSuspended changes what u matches. The session's subMu is held.
func (r *router) setSuspended(u *sub, on bool) {
	if was := u.isSuspended(); on && !was {
		u.countSysReader(-1)
	} else if was && !on {
		u.countSysReader(1)
	}
	switch g := u.group; {
	case u.reader != nil:
		u.suspended.Store(on)
	case g != nil:
		r.change(g, func() {
			u.suspended.Store(on)
			g.members[u.pos].suspended = on
			g.updateAttendance(u)
		})
	default:
		u.node.mu.Lock()
		u.suspended.Store(on)
		u.node.memberOf(u).suspended = on
		u.node.mu.Unlock()
	}
	r.generation.Add(1)
}

// suspend suspends active subscriptions of s. s.subMu is held.
func (s *Session) suspend(b *Batch, denied []*sub) {
	if len(denied) == 0 {
		return
	}
	// Other goroutines may still deliver what those have matched. The first screen covers the time until the router has changed.
	isDenied := map[*sub]bool{}
	for _, u := range denied {
		isDenied[u] = true
	}
	kept := screenOf(slices.DeleteFunc(s.activeSubs(), func(u *sub) bool { return isDenied[u] })).filters
	s.screen.Store(&screen{math.MaxUint64, kept})
	for _, u := range denied {
		s.setStanding(b, u, subSuspended)
		s.endGrant(u)
	}
	s.screen.Store(&screen{s.e.router.generation.Load(), kept})
}

const suspensionText = "subscription suspended because the access rules deny it"

// report counts and logs the change c, and acts on the connection. No lock is held.
func (p *plan) report(b *Batch, k *check, c change) {
	s, e, v := p.s, b.e, &b.e.revocation
	client := ClientName{s.clientID, p.info.Username, p.info.HasUsername}
	v.subscriptions.Add(int64(len(c.suspended)))
	for _, h := range e.hooks.Load().happened {
		for _, u := range c.suspended {
			h(ClientEvent{Kind: SubscribeRefused, Client: client, Code: packet.NotAuthorized, Topic: u.name, Text: suspensionText})
		}
		for _, u := range c.reactivated {
			h(ClientEvent{Kind: SubscriptionResumed, Client: client, Topic: u.name})
		}
	}
	log := func(limiter *loglimit.Limiter, level slog.Level, message, key string, n int) {
		if n == 0 {
			return
		}
		if suppressed, ok := mayLog(limiter, b.now); ok {
			e.log.Log(e.ctx, level, message, "clientid", s.clientID, "username", client.Username, key, n, loglimit.Key, suppressed)
		}
	}
	log(&v.suspensions, slog.LevelWarn, "subscriptions suspended: the access rules deny them", "subscriptions", len(c.suspended))
	log(&v.reactivations, slog.LevelInfo, "suspended subscriptions are allowed again", "subscriptions", len(c.reactivated))
	switch {
	case p.conn == nil || k.isInline:
	case len(c.suspended) > 0 && !p.scrutiny.isNewLogin && p.conn.disconnectsOnDenial(e):
		p.conn.end(b, ending{reason: ReasonNotAllowed, code: packet.NotAuthorized, text: suspensionText})
	case c.wakes:
		s.pump(b, p.conn)
	}
}

// A denial may be a mistake, and dropping a message cannot be undone. One rule therefore applies to every cause:
//
//	Nothing that is denied is sent. A message that was queued while it was allowed stays until BacklogWait after it has first
//	cost its client an allowed message.
//
// The permissions say which messages are kept in that way, and Conn.write does not send them. A queue is first in, first out, so it
// stalls at the first one. The code below finds out whether that blocks an allowed message, and ends the wait.

// A stall says what is known about a session whose next message is kept.
type stall uint32

const (
	notStalled    stall = iota
	stallNoticed        // a delivery has met a kept message
	stallHarmless       // no allowed message is behind it, in memory or on disk
	stallBlocking       // an allowed message has come, even if it has expired or has gone to another member since
)

// backlogState is the part of sessionAccess for kept messages.
type backlogState struct {
	stall     atomic.Uint32
	blockedAt atomic.Int64 // the instant at which an allowed message was first blocked plus the extension, or 0; see access_wait.go
	extension atomic.Int64 // by how much new denials have postponed the deadline
	// queuedUnder is the oldest known permissions since the queue was last empty, or nil; see access_report.go.
	queuedUnder atomic.Pointer[permission.Permissions]
	// pageScreen has the filters whose messages survive in the screened pages. It is nil if another process has screened those.
	pageScreen atomic.Pointer[screen]
	// yieldedTo is the permissions under which a limit has last made the session drop its kept messages.
	yieldedTo atomic.Pointer[permission.Permissions]
}

func (s *Session) stall() stall {
	if access := s.access.Load(); access != nil {
		return stall(access.stall.Load())
	}
	return notStalled
}

// changeStall replaces the stall of s if it is from, and reports whether it has.
func (s *Session) changeStall(from, to stall) bool {
	return s.stall() == from && from != to && s.ensureAccess().stall.CompareAndSwap(uint32(from), uint32(to))
}

// mayKeepMessages reports whether s is known to have a reason to keep messages. Those of a lost part or of an ended subscription are
// found only when they stall the queue.
func (s *Session) mayKeepMessages() bool {
	return s.permissions.Load().HasSuspended() || s.stall() != notStalled
}

// noteStall is called when a delivery meets a kept message. Any lock may be held.
func (s *Session) noteStall() {
	if s.changeStall(notStalled, stallNoticed) {
		s.scheduleCheck(laneUrgent)
	}
}

// noteBehindStall is called for a new message of a session that has permissions. Session.mu is held.
func (s *Session) noteBehindStall(name string) {
	if state := s.stall(); state != notStalled && state != stallBlocking && s.permissions.Load().Judge(name) == permission.Send {
		s.noteBlocked()
	}
}

// noteBlocked is called for an allowed message that s cannot send now. Session.mu is held.
func (s *Session) noteBlocked() {
	switch state := s.stall(); {
	case state == notStalled:
	case s.conn.Load() == nil: // the message is blocked only if it is still there when the client returns
		s.changeStall(stallHarmless, stallNoticed)
	case s.changeStall(state, stallBlocking):
		s.scheduleCheck(laneUrgent)
	}
}

// A backlogSurvey describes the unsent messages that a session has in memory.
type backlogSurvey struct {
	kept      int
	withheld  int  // the kept messages that have a deny rule of their own
	isStalled bool // the next message is kept
	blocks    bool // an allowed message is behind a kept one
	hasPages  bool
	// isComplete means that the message that once blocked the queue would be among these: no page comes first, and no move is under way.
	isComplete bool
	shared     map[sharedTopic]bool // of the kept messages that another member of a share group could take
}

type sharedTopic struct {
	group *shareGroup
	name  string
}

// surveyBacklog judges the unsent messages in memory, in the order in which they would be sent.
func (v sessionView) surveyBacklog(p *permission.Permissions, now int64) backlogSurvey {
	st := v.status()
	x := backlogSurvey{hasPages: st.paged > 0, isComplete: st.moving == nil}
	isFirst := true
	visit := func(sl *slot) {
		switch p.Judge(sl.Msg.Topic) {
		case permission.Withhold:
			return
		case permission.Send:
			x.blocks = x.blocks || x.kept > 0 && !sl.Msg.IsExpired(now)
		case permission.Keep:
			x.kept++
			if p.HasOwnDenial(sl.Msg.Topic) {
				x.withheld++
			}
			x.isStalled = x.isStalled || isFirst
			if mayChangeMember(sl) {
				if x.shared == nil {
					x.shared = map[sharedTopic]bool{}
				}
				x.shared[sharedTopic{groupOf(sl), sl.Msg.Topic}] = true
			}
		}
		isFirst = false
	}
	for sl := range v.window {
		if wasSent := st.conn != nil && sl.Flags&queue.Open != 0; sl.Msg != nil && !wasSent {
			visit(sl)
		}
	}
	isFront := true
	for sl, page := range v.walk {
		if page == nil {
			visit(sl)
		} else {
			isFirst, x.isComplete = false, x.isComplete && !isFront
		}
		isFront = false
	}
	x.blocks = x.blocks || x.kept > 0 && v.hasWaitingProducer()
	return x
}

// reviewBacklog follows a reconcile of a connected client that may have kept messages. It begins or ends the wait, and schedules the
// next look at it. No lock is held.
//
// Kept messages are dropped only if the plan has confirmed their denial after the same wait ended.
func (p *plan) reviewBacklog(b *Batch, hasGained bool) {
	s, dropped := p.s, 0
	var x backlogSurvey
	s.update(b, func(r recordEdit) {
		permissions := s.permissions.Load()
		// The plan says nothing about another connection, and permissions that wait cannot judge the queue.
		if s.conn.Load() != p.conn || r.hasEnded() || permissions.IsWaiting() {
			return
		}
		x = r.surveyBacklog(permissions, b.now)
		at := s.blockedAt()
		// What was blocked earlier may have expired or moved to disk since.
		blocks := x.blocks || at != 0 || s.stall() == stallBlocking
		// A wait that has been extended since the plan was made has another instant.
		isConfirmed := at != 0 && at == p.confirmedFor

		state := s.stall()
		switch {
		case isConfirmed && x.kept > 0:
			dropped, state = s.dropKept(r.sessionEdit, permissions, waitedCause), notStalled
			x = backlogSurvey{isComplete: r.status().moving == nil}
		case x.isStalled && blocks:
			state, at = stallBlocking, cmp.Or(at, b.now) // a wait in progress continues
		case x.isStalled && x.hasPages && p.hasActive && state != stallHarmless:
			state, p.scans = stallNoticed, true // only a scan can tell whether the pages have an allowed message
		case x.isStalled:
			state = stallHarmless
		case x.isComplete:
			state = notStalled
		}
		// An incomplete survey may have missed a kept message. It ends the wait only after a possible correction, because the
		// backlog may be sent before the next survey, and a later one must not inherit the wait.
		if x.kept == 0 && (x.isComplete || hasGained) {
			at = 0
		}
		s.changeStall(s.stall(), state)
		s.setBlockedAt(r, at)
		if at != 0 {
			p.dueAt = at + int64(BacklogWait)
		}
		p.polls = p.polls || at != 0 || state != notStalled // expiry and eviction remove kept messages without a trace
	})
	if passed := s.passKeptMessages(b, x.shared); passed+dropped > 0 {
		s.pump(b, p.conn)
	}
}

// passKeptMessages gives kept messages of share groups to the members that may receive them, and returns their number. No lock is held.
func (s *Session) passKeptMessages(b *Batch, candidates map[sharedTopic]bool) (n int) {
	for x := range candidates {
		candidates[x] = x.group.hasTaker(s, x.name)
	}
	if len(candidates) > 0 {
		s.edit(b, func(q sessionEdit) {
			n = q.removeDenied(func(sl *slot) bool { return mayChangeMember(sl) && candidates[sharedTopic{groupOf(sl), sl.Msg.Topic}] })
		})
	}
	return n
}

// hasTaker reports whether a member other than s may receive a topic. Another node counts only while it has a connected member.
func (g *shareGroup) hasTaker(s *Session, name string) bool {
	if g.strategy.Load() == nil { // see remoteGroup
		return false
	}
	g.node.mu.Lock()
	defer g.node.mu.Unlock()
	return slices.ContainsFunc(g.members, func(m member) bool {
		return m.s != s && !m.suspended && !(m.far && m.u.offline) && !m.u.hides(name)
	})
}

// searchPages finds out whether an allowed message is among the pages behind the kept messages of s. It only reads them, and leaves the
// stall as it is if a page cannot be read. No lock is held.
func (s *Session) searchPages() {
	e, permissions := s.e, s.permissions.Load()
	var pages []*page
	s.view(func(v sessionView) { pages = slices.Collect(v.pages) })
	result := stallHarmless
	for _, x := range pages {
		var copied *queue.PageCopy
		s.view(func(sessionView) {
			if !x.Gone && permissions.Listing() != nil && s.stall() == stallNoticed {
				copied = e.pager.pinPage(x)
			}
		})
		if copied == nil {
			return
		}
		one := queueCopy{pages: []placedPage{{PageCopy: *copied}}, allowed: &screen{filters: permissions.Coverage()}}
		err := one.each(e.ctx, e, func(sl *slot, _ bool) bool {
			if name := sl.Msg.Topic; permissions.Covers(name) && !permissions.Hides(name) {
				result = stallBlocking
			}
			return result != stallBlocking
		})
		if e.pager.unpinPages(copied); err != nil {
			return
		}
		if result == stallBlocking {
			break
		}
	}
	s.changeStall(stallNoticed, result)
}

// The reasons for dropping kept messages, as the log and the alarm give them.
const (
	waitedCause = "they have blocked allowed messages"
	limitCause  = "allowed messages needed their space"
	hiddenCause = "a new rule hides that topic"
)

// yieldBacklog drops the kept messages, because a limit would otherwise cost an allowed one. It reports whether that has made room.
func (s *Session) yieldBacklog(q sessionEdit) bool {
	p := s.permissions.Load()
	if p.Listing() == nil || !s.mayKeepMessages() {
		return false
	}
	if s.ensureAccess().yieldedTo.Swap(p) == p { // no message has become a kept one since then
		return false
	}
	dropped := s.dropKept(q, p, limitCause)
	if dropped > 0 && s.conn.Load() != nil {
		s.scheduleCheck(laneUrgent) // it continues the deliveries, which the caller may be in the middle of
	}
	return dropped > 0
}

// dropKept drops the messages that p keeps, and returns the number of those in memory. The others go when their pages are loaded.
func (s *Session) dropKept(q sessionEdit, p *permission.Permissions, cause string) int {
	report := droppedBacklog{s: s, permissions: p, cause: cause}
	q.screenPages(&screen{filters: p.Coverage()})
	report.messages = q.removeDenied(func(sl *slot) bool {
		isKept := p.Keeps(sl.Msg.Topic)
		if isKept && report.topic == "" {
			report.topic = string([]byte(sl.Msg.Topic)) // the message is about to be reused
		}
		return isKept
	})
	if report.messages > 0 {
		q.b.droppedBacklogs = append(q.b.droppedBacklogs, report)
	}
	return report.messages
}

// dropBacklogOf drops the denied messages of u, which is about to end. Without u, nothing would say that they are denied. s.subMu is held.
func (s *Session) dropBacklogOf(b *Batch, u *sub) {
	if !u.needsCheck() && !u.isWide() || !s.mayHaveUngranted() {
		return
	}
	spared := screenOf(slices.DeleteFunc(s.subs.all(), func(other *sub) bool { return other == u }))
	if !u.needsCheck() {
		spared.filters = u.parts().AppendOr(spared.filters, u.bare())
	}
	s.edit(b, func(q sessionEdit) {
		q.screenPages(spared)
		q.removeDenied(func(sl *slot) bool { return topic.Match(u.bare(), sl.Msg.Topic) && !spared.covers(sl.Msg.Topic) })
		q.pump()
	})
}

// A droppedBacklog waits until no lock is held, to be reported.
type droppedBacklog struct {
	s            *Session
	permissions  *permission.Permissions
	topic, cause string
	messages     int
}

// reportDroppedBacklogs logs b.droppedBacklogs, and raises their alarm. No lock is held.
func (b *Batch) reportDroppedBacklogs() {
	e, all := b.e, b.droppedBacklogs
	b.droppedBacklogs = nil
	for _, x := range all {
		if suppressed, ok := mayLog(&e.revocation.removals, b.now); ok {
			e.log.Warn("denied messages dropped from the queue", "clientid", x.s.clientID, "username", x.s.names().Username, "messages", x.messages,
				"on_disk", x.s.status().paged, "topic", clipName(x.topic), "rule", x.nameRule(), "reason", x.cause, loglimit.Key, suppressed)
		}
		e.revocation.backlogDropped.note(e, func() string {
			return fmt.Sprintf("The client %q has lost its queued messages on %q, because %s. They are denied by: %s",
				clipName(x.s.clientID), clipName(x.topic), x.cause, x.nameRule())
		})
	}
}

// nameRule names what has denied the first of the messages.
func (x droppedBacklog) nameRule() string {
	s := x.s
	for _, u := range s.listSubs() {
		if x.cause != hiddenCause && u.isSuspended() && topic.Match(u.bare(), x.topic) {
			return s.e.sessions.subjectOf(s).nameRefusal(u.bare(), u.QoS)
		}
	}
	return x.permissions.HidingRule(x.topic)
}

// A KeptBacklog describes the undelivered messages that a client does not get, because the access rules deny them.
type KeptBacklog struct {
	Messages int       // in memory
	Withheld int       // those of them that a deny rule hides even if their subscription is allowed again
	OnDisk   int       // further queued messages, which are judged when they are loaded
	DropAt   time.Time // when they are dropped at the earliest; zero while they block no allowed message
}

// KeptBacklogOf returns the kept messages of a client on this node. ok is false if it has none.
func (e *Engine) KeptBacklogOf(clientID string) (k KeptBacklog, ok bool) {
	s := e.sessionOf(clientID)
	if s == nil || s.permissions.Load().Listing() == nil {
		return k, false
	}
	p := s.permissions.Load()
	s.view(func(v sessionView) {
		x := v.surveyBacklog(p, e.time())
		k.Messages, k.Withheld, k.OnDisk = x.kept, x.withheld, v.status().paged
		ok = x.kept > 0 || !x.isComplete && x.hasPages && p.HasSuspended()
	})
	if at := s.blockedAt(); at != 0 {
		k.DropAt = e.timeline.Time(at + int64(BacklogWait))
	}
	return k, ok
}

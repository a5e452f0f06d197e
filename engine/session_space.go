package engine

import (
	"cmp"
	"errors"
	"math"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/engine/internal/spaceplan"
)

// This file has a session's side of the rule for space: what it takes, and how it is limited. See design/SPACE.md.

// A refusal says how a subscriber answers a QoS 1 or 2 message. Other nodes are told these values.
type refusal byte

const (
	accepting refusal = iota
	reluctant         // it would soon drop older messages, so the message is rejected unless someone else wants it
	refusing          // the message is rejected for all subscribers
)

// A bound restricts a session that has reached its share of disk or memory. It is immutable.
type bound struct {
	refusal    refusal     // for lack of disk
	limit      queue.Limit // lowers the limit of the queue
	stoppedAt  int64       // the size at which an outbox has reached its share of disk, or 0
	oneAtATime bool        // the window has room for one delivery
}

// holderName returns the kind and the name under which an operator sees s.
func (s *Session) holderName() (kind, name string) {
	switch s.kind {
	case kindOutbox:
		return HolderConnector, s.outbox.Name()
	case kindStream:
		return HolderStream, s.streamName()
	case kindLink:
		return HolderNode, strings.TrimPrefix(s.clientID, LinkPrefix)
	}
	return HolderClient, s.clientID
}

// group returns the name of the session's group.
func (v sessionView) group() string {
	s := v.session
	if !s.kind.has(isClient) {
		kind, name := s.holderName()
		if s.hasDeadLetters() {
			name = strings.TrimPrefix(name, DeadLetterPrefix)
		}
		return kind + " " + name
	}
	return groupOfMountpoint(s.mountpoint())
}

func groupOfMountpoint(mountpoint string) string {
	return cmp.Or(tenantPrefixOf(mountpoint), mountpoint)
}

// whenFull returns the choice of the session's tenant, if any.
func (s *Session) whenFull() WhenFull {
	if x := &s.e.tenants; x.choosing.Load() {
		if t := x.of(s.clientID); t != nil {
			return t.definition.Load().WhenFull
		}
	}
	return WhenFullAsZone
}

// refusesWhenFull reports whether s, whose zone is z, rejects messages once its queue is full.
func (s *Session) refusesWhenFull(z *Zone) bool {
	choice := s.whenFull()
	return choice == WhenFullRefuse || choice == WhenFullAsZone && z.RefuseWhenFull
}

// keepsAll reports whether s is a client whose queue refuses messages when space is short, and never drops one.
func (s *Session) keepsAll(z *Zone) bool {
	unlimited := z.MaxQueueLen == 0 && z.maxQueueBytes() == 0
	return s.kind.has(isClient) && (s.refusesWhenFull(z) || unlimited && s.whenFull() == WhenFullAsZone)
}

// isClean reports whether s is a client that is not persisted, and whose queue may drop messages. Such a queue ranks below all others.
func (s *Session) isClean() bool {
	return s.persisted.Load() == nil && s.kind.has(isClient) && !s.keepsAll(s.policy())
}

// sampledSlots is the number of queued deliveries from which queueFootprint extrapolates, so that its time does not grow with the queue.
const sampledSlots = 256

// footprint measures the subscriptions and messages of the session.
func (v sessionView) footprint() (f footprint) {
	s, q := v.session, &v.session.queue
	if d := s.persisted.Load(); d != nil {
		f.Disk = d.subs
	}
	f.Memory = s.subscriptionBytes()
	if s.readers != nil {
		f.Memory += int64(len(s.readers.all)) * replayMemory
	}
	for p := range v.window {
		f.Add(slotFootprint(p))
	}
	f.Fixed, f.Pinned, f.Messages = f.Disk, f.Volatile, int64(q.Len()+s.window.Live())

	queued := v.queueFootprint()
	f.Disk, f.Memory, f.Volatile = f.Disk+queued.Disk, f.Memory+queued.Memory, f.Volatile+queued.Volatile
	for x := range q.AllPages() {
		f.Memory += sizePage
		if x.Volatile {
			f.Spilled += storedBytes(x)
		} else {
			f.Disk += storedBytes(x)
		}
		if x.Source.File == 0 {
			f.Elsewhere += int64(x.Weight)
		}
	}
	keepsAll := s.kind == kindLink || s.kind == kindOutbox && !s.hasDeadLetters() || s.keepsAll(s.policy())
	if keepsAll {
		f.Fixed, f.Pinned = f.Disk, f.Pinned+queued.Pinned+f.Elsewhere
	}
	f.MayRefuse, f.Clean = keepsAll || s.isReluctant(), s.isClean()
	if d := s.persisted.Load(); d != nil {
		if !s.hasArrived() {
			d.moved = math.MaxInt64
		}
		if f.Moved = min(d.moved, f.Charged().Size+sizeSession); s.hasArrived() {
			d.moved = f.Moved
		}
	}
	return f
}

// queueFootprint estimates what the queued deliveries in memory take. Pinned is the part of Volatile that has QoS 1 or 2.
func (v sessionView) queueFootprint() footprint {
	q := &v.session.queue
	var sample footprint
	var seen, sampled int64
	for p := range q.All() {
		x := slotFootprint(p)
		if p.QoS > 0 {
			x.Pinned = x.Volatile
		}
		sample.Add(x)
		if seen, sampled = seen+1, sampled+int64(p.Msg.Size())+sizeMessage; seen == sampledSlots {
			break
		}
	}
	if seen == 0 {
		return footprint{}
	}
	factor := float64(q.Bytes()-q.Paged().Bytes+int64(q.InMemory())*sizeMessage) / float64(sampled)
	scale := func(n int64) int64 { return int64(factor * float64(n)) }
	return footprint{Disk: scale(sample.Disk), Memory: scale(sample.Memory), Volatile: scale(sample.Volatile), Pinned: scale(sample.Pinned)}
}

// countAsMoved has all that the session now holds count as footprint.Moved.
func (v sessionView) countAsMoved() {
	if d := v.session.persisted.Load(); d != nil {
		d.moved = math.MaxInt64
	}
}

// isReluctant reports whether s, if it is above its share, rejects a message that nobody else wants before it drops an old one.
// s.mu is held.
func (s *Session) isReluctant() bool {
	return !s.spills() && (s.conn.Load() != nil || s.e.draining.Load() || s.e.space.heldByBackup.Load())
}

// dropOldest drops queued messages of about the given size, lowest priority first, and returns that size. It counts what they take
// in the store, or with forQuota what they count for a quota.
func (s *Session) dropOldest(bytes int64, forQuota bool) (freed int64) {
	b := s.e.borrowBatch()
	defer b.release()
	s.mu.Lock()
	defer s.mu.Unlock()
	keepsAll, unwanted := s.keepsAll(s.policy()), map[*page]bool{}
	acknowledged := 0
	if before := (sessionView{s}).queueFootprint(); s.yieldBacklog(editOf(b, s)) {
		after := sessionView{s}.queueFootprint()
		freed = before.Charged().Size - after.Charged().Size
	}
	for _, x := range byPriority(&s.queue) {
		if freed < bytes && !keepsAll && (forQuota || x.Source.File != 0) { // a borrowed page takes no space here
			unwanted[x], freed = true, freed+int64(x.Weight)+sizePage
			if !x.HasOnlyQoS0() {
				acknowledged += int(x.Count)
			}
		}
	}
	n := s.discardPages(b, func(x *page) bool { return unwanted[x] })
	s.dropped += int64(n)
	b.droppedUnread(s, n, DropQueueFull)
	if freed < bytes {
		s.discard(b, func(p *slot) bool {
			if freed >= bytes || p.Seq == 0 && !forQuota || keepsAll && p.QoS > 0 || isImported(&p.Msg.Message) {
				return false
			}
			f := slotFootprint(p)
			freed += f.Charged().Size
			s.countOverflow(b, p)
			if p.QoS > 0 {
				acknowledged++
			}
			return true
		})
	}
	s.reportOverflow(b, acknowledged, func() string {
		if forQuota {
			return "its tenant's storage quota"
		}
		return "its share of the message store"
	})
	return freed
}

// offsetAfter returns the offset that follows the oldest messages of a stream with about the given size on disk, and that size.
func (v sessionView) offsetAfter(bytes int64) (offset uint64, size int64) {
	pages, tail := v.streamParts()
	for _, x := range pages {
		if size >= bytes || x.Source.File == 0 { // the stream is still being copied, and its start takes no space here
			return offset, size
		}
		offset, size = x.Last+1, size+int64(x.Weight)+sizePage
	}
	for i := 0; i < tail.Len() && size < bytes; i++ {
		offset, size = tail.At(i).Seq+1, size+slotFootprint(tail.At(i)).Disk
	}
	return offset, size
}

// bind replaces the session's bound. stopped and closed say that it has reached the levels in g of disk and of memory.
func (v sessionView) bind(stopped, closed bool, g *spaceplan.GroupLimits) {
	s, x := v.session, bound{}
	if old := s.bound.Load(); closed && old != nil && s.kind != kindOutbox && !s.growsOnDisk() {
		x.limit = old.limit // see boundMemory
	}
	diskLevel, memoryLevel := g.Levels(s.isClean())
	x.oneAtATime = s.kind.has(isClient) &&
		(closed && s.window.Bytes() >= memoryLevel || stopped && s.persisted.Load() == nil && s.window.Bytes() >= diskLevel)
	switch {
	case !stopped:
	case s.kind == kindOutbox: // its own setting says whether it drops or rejects
		if x.stoppedAt = max(s.queue.Bytes(), 1); !s.outbox.keepsAll.Load() {
			x.limit.Bytes = x.stoppedAt
		}
	case s.kind == kindLink || s.keepsAll(s.policy()):
		x.refusal = refusing
	case s.isReluctant():
		x.refusal = reluctant
	}
	if x == (bound{}) {
		s.bound.Store(nil)
	} else {
		s.bound.Store(&x)
	}
}

// boundMemory makes new messages replace the oldest ones in the closed queue of s. It leaves room for those that other nodes have
// sent before they learn of the refusal. A queue that only waits for the pager refuses messages instead, because its oldest ones take no
// memory. s.mu is held.
func (s *Session) boundMemory() {
	var x bound
	if old := s.bound.Load(); old != nil {
		x = *old
	}
	if q := &s.queue; x.limit == (queue.Limit{}) && s.kind != kindLink && !s.growsOnDisk() {
		x.limit = queue.Limit{Len: q.Len() + max(q.Len()/8, 1024), Bytes: q.Bytes() + max(q.Bytes()/8, 1<<20)}
		s.bound.Store(&x)
	}
}

// queueClosed reports whether s has reached its share of memory. isPageable says that the next message could move to
// disk. s.mu is held.
func (s *Session) queueClosed(isPageable bool) bool {
	if s.e.memoryPressure() == MemoryNormal {
		return false
	}
	if isPageable && s.growsOnDisk() && !s.e.pager.stuck.Load() {
		return false // Options.QueueMemory bounds these queues
	}
	q := &s.queue
	bytes := q.Bytes() - q.Paged().Bytes + int64(q.InMemory())*queue.DeliveryOverhead
	if s.kind != kindLink { // a peer acknowledges at once
		bytes += s.window.Bytes()
	}
	_, level := s.e.space.limitsOf(sessionView{s}.group()).Levels(s.isClean())
	return (q.InMemory() > 0 || bytes >= burstBytes) && bytes >= level
}

// refusal returns the answer of s to a QoS 1 or 2 message of the given size, and the limit that causes it.
func (s *Session) refusal(size int) (refusal, limit) {
	z, x := s.policy(), s.bound.Load()
	if x == nil && !s.refusesWhenFull(z) && s.e.memoryPressure() == MemoryNormal {
		return accepting, ""
	}
	if s.kind == kindLink && s.conn.Load() != nil { // it carries everyone's messages, so its fast publishers are paused instead
		return accepting, ""
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.dead || s.isStub(): // it forwards its messages
	case s.spills(): // it drops its oldest messages instead
	case s.refuses(z, size):
		return refusing, limitQueue
	case x != nil && x.refusal == refusing:
		return refusing, limitShare
	case s.queueClosed(true):
		if s.kind == kindLink || s.kind == kindStream || s.keepsAll(z) || s.growsOnDisk() {
			return refusing, limitMemory
		}
		return reluctant, limitMemory
	case x != nil && x.refusal == reluctant:
		return reluctant, limitShare
	}
	return accepting, ""
}

// refusalAfterYield is refusal for a message that would really be refused. Kept messages make room for it.
func (s *Session) refusalAfterYield(b *Batch, size int) (refusal, limit) {
	r, l := s.refusal(size)
	if r == accepting || s.permissions.Load() == nil {
		return r, l
	}
	s.mu.Lock()
	hasYielded := s.yieldBacklog(editOf(b, s))
	if hasYielded {
		s.bound.Store(nil) // the next pass binds it again if it is still above its share
	}
	s.mu.Unlock()
	if hasYielded {
		return s.refusal(size)
	}
	return r, l
}

// refusalToPeers is refusal for the messages of other nodes, which do not see that the store is full.
func (s *Session) refusalToPeers(b *Batch, size int) refusal {
	if s.persisted.Load() != nil && errors.Is(s.e.durable.store.Err(), ErrStoreFull) && !s.status().dead {
		return refusing
	}
	r, _ := s.refusalAfterYield(b, size)
	return r
}

// lacksMemory reports whether the outbox has reached its share of memory.
func (o *Outbox) lacksMemory() bool {
	_, l := o.s.refusal(0)
	return l == limitMemory
}

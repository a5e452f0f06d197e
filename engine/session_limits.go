package engine

import (
	"cmp"
	"fmt"
	"math"

	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// This file decides what happens when a session's queue fills up.

const (
	// offlineQueueLen is the number of messages that an offline session accepts under DefaultQueueLen, if its queue
	// cannot grow on disk.
	offlineQueueLen = 1000
	// maxQueuedQoS0 limits the QoS 0 messages that wait for a connection. A small message takes far more memory than
	// it counts toward a byte limit, and memory pressure is no remedy, because it would affect all clients.
	maxQueuedQoS0 = 1 << 18
)

// fallbackQueueBytes limits a queue that cannot grow on disk where nothing else would. It is also the largest share of memory that the
// queue of a clean session gets, in unpagedBytes. Only tests change it.
var fallbackQueueBytes int64 = 64 << 20

// reportedQueueLen returns the length limit of the queue as the APIs show it. The default appears as EMQ's limit, which programs
// divide by, until a queue that can grow on disk has outgrown it.
func (v sessionView) reportedQueueLen(z *Zone) int {
	s := v.session
	if z.MaxQueueLen == DefaultQueueLen && (s.queue.Len() <= offlineQueueLen || !s.mayPage()) {
		return offlineQueueLen
	}
	return max(z.MaxQueueLen, 0)
}

func (z *Zone) maxQueueBytes() int64 {
	if z.MaxQueueBytes64 != 0 {
		return z.MaxQueueBytes64
	}
	return int64(z.MaxQueueBytes)
}

// clampToInt converts a size for a field that has 32 bits on some systems.
func clampToInt(n int64) int { return int(min(n, math.MaxInt)) }

// hasAutoBytes reports whether the engine chooses the limit on the size of the zone's queues.
func (z *Zone) hasAutoBytes() bool {
	return z.maxQueueBytes() == DefaultQueueBytes || z.MaxQueueLen == DefaultQueueLen && z.maxQueueBytes() == 0
}

// limit returns the limit of the queue of s. s.mu is held.
func (s *Session) limit(z *Zone) queue.Limit {
	limit := s.zoneLimit(z)
	if x := s.bound.Load(); x != nil {
		limit.Len, limit.Bytes = lowerLimit(limit.Len, x.limit.Len), lowerLimit(limit.Bytes, x.limit.Bytes)
	}
	return limit
}

// lowerLimit returns the lower of two limits, where 0 means none.
func lowerLimit[T int | int64](a, b T) T { return min(cmp.Or(max(a, 0), b), cmp.Or(b, a)) }

// zoneLimit is limit while there is enough space. s.mu is held.
func (s *Session) zoneLimit(z *Zone) queue.Limit {
	q, connected := &s.queue, s.conn.Load() != nil
	limit := queue.Limit{Len: max(z.MaxQueueLen, 0), Bytes: z.maxQueueBytes()}
	autoLen, autoBytes := z.MaxQueueLen == DefaultQueueLen, z.hasAutoBytes()
	if !autoLen && !autoBytes {
		return limit
	}
	paged := s.mayPage()
	if autoLen && !connected && !paged {
		// A backlog that was within the limit while the client was connected must not be cut when it disconnects.
		limit.Len = max(offlineQueueLen+int(s.carried), q.Len())
	}
	switch {
	case !autoBytes:
	case s.outbox != nil:
		limit.Bytes = max(s.outbox.DefaultMaxBytes(), q.Bytes()) // the store's capacity can shrink, which must not cut a backlog
	case s.growsOnDisk():
		limit.Bytes = math.MaxInt64 / 2 // only the store limits it
	case paged || connected || z.maxQueueBytes() == DefaultQueueBytes:
		limit.Bytes = fallbackQueueBytes + q.Paged().Bytes
	}
	return limit
}

// limitFor returns the limit that applies to a new message with the given QoS. s.mu is held.
func (s *Session) limitFor(z *Zone, qos packet.QoS) queue.Limit {
	limit := s.limit(z)
	if qos > 0 || !s.kind.has(limitsQoS0) {
		return limit
	}
	// Nobody has been promised a QoS 0 message, so it does not get the room that paging gives to the others.
	if s.conn.Load() != nil {
		limit.QoS0 = maxQueuedQoS0
	} else if z.MaxQueueLen == DefaultQueueLen && s.mayPage() {
		limit.QoS0 = offlineQueueLen + s.carried
	}
	if limit.QoS0 > 0 && z.maxQueueBytes() <= 0 {
		limit.Bytes = fallbackQueueBytes
	}
	if s.kind == kindLink && limit.QoS0 > 0 { // a full link rejects QoS 1 and 2 messages, which QoS 0 messages must not cause
		limit.Bytes = min(limit.Bytes, s.e.links.limit.Load()/4)
	}
	return limit
}

// isFull reports whether q, which is the queue of s or its held-back deliveries, has no space for a message with the
// given size and QoS. s.mu is held.
func (s *Session) isFull(q *queue.Queue, z *Zone, size int, qos packet.QoS) bool {
	return q.Full(s.limitFor(z, qos), size)
}

// makeSpace evicts deliveries from q until sl fits, and returns false if it has dropped sl instead. s.mu is held.
func (s *Session) makeSpace(b *Batch, q *queue.Queue, priority int, sl *slot, z *Zone) bool {
	limit := s.limitFor(z, sl.QoS) // only once: it can be the queue's current size, and would shrink with each eviction
	if s.permissions.Load() != nil && q.Full(limit, sl.Msg.Size()) {
		// The lower limits for QoS 0 would apply without a denial too, so they only begin the wait.
		s.noteBehindStall(sl.Msg.Topic)
		if q.Full(s.limit(z), sl.Msg.Size()) {
			s.yieldBacklog(editOf(b, s))
		}
	}
	keepsAll := s.keepsAll(z)
	byLength := limit.Len > 0 && q.Len() >= limit.Len
	describe := func() string { return s.describeLimit(limit, byLength) }
	for priority != queue.ImportedPriority && q.Full(limit, sl.Msg.Size()) {
		evict := (*queue.Queue).Evict
		if isAtStatedLen := z.MaxQueueLen > 0 && q.Len() >= z.MaxQueueLen; s.spills() && !isAtStatedLen {
			evict = (*queue.Queue).EvictFromMemory // dropping its pages would free no memory
		}
		old, paged, ok := evict(q, priority, sl.QoS, keepsAll)
		if !ok && keepsAll && sl.QoS > 0 { // nobody could be refused; see Zone.RefuseWhenFull
			break
		}
		if !ok {
			s.countOverflow(b, sl)
			if sl.QoS > 0 {
				s.reportOverflow(b, 1, describe)
			}
			return false
		}
		if old.QoS > 0 || paged != nil && !paged.HasOnlyQoS0() {
			s.reportOverflow(b, 1, describe)
		}
		if paged != nil {
			s.dropPagedMessage(b, paged)
			continue
		}
		s.countOverflow(b, &old)
		s.endQueued(b, &old)
	}
	return true
}

// describeLimit describes the limit on the length or the size of the queue, and names its source. s.mu is held.
func (s *Session) describeLimit(limit queue.Limit, byLength bool) string {
	switch x := s.bound.Load(); {
	case x != nil && (byLength && x.limit.Len == limit.Len || !byLength && x.limit.Bytes == limit.Bytes):
		return "its share of the node's memory"
	case byLength:
		return fmt.Sprintf("its limit of %d messages (zone.%s.max_mqueue_len)", limit.Len, s.zone.Load().name)
	case s.spills():
		return "its limit in memory while it cannot continue on disk"
	}
	return fmt.Sprintf("its limit of %d bytes (mqtt.session.max_queue_bytes)", limit.Bytes)
}

// reportOverflow records that a client has lost n QoS 1 or 2 messages at a limit. Connectors have their own alarm. s.mu is held.
func (s *Session) reportOverflow(b *Batch, n int, describeLimit func() string) {
	if n > 0 && s.kind.has(isClient) {
		b.e.overflows.Add(b.now, s.clientID, n, func() (string, string) { return describeLimit(), sessionView{s}.fixedWindow() })
	}
}

// countOverflow counts a delivery that a full queue has dropped. s.mu is held.
func (s *Session) countOverflow(b *Batch, sl *slot) {
	s.dropped++
	if sl.QoS == 0 && s.kind.has(limitsQoS0) && s.conn.Load() != nil {
		b.dropped(s, sl.Msg, DropOutputFull)
		return
	}
	b.dropped(s, sl.Msg, DropQueueFull)
}

// refuses reports whether s has no room for a QoS 1 or 2 message of the given size, and rejects it. QoS 0 messages give
// way, so a queue that holds one is not full. s.mu is held.
func (s *Session) refuses(z *Zone, size int) bool {
	return s.refusesWhenFull(z) && s.queue.QoS0() == 0 && s.queue.Full(s.zoneLimit(z), size)
}

// alarm raises the queue alarm if the queue is above the high watermark. s.mu is held.
func (s *Session) alarm(b *Batch, z *Zone) {
	high, limit := b.e.settings.Load().QueueHighMark, s.limit(z)
	reason := ""
	if watermark := high * float64(limit.Len); limit.Len > 0 && float64(s.queue.Len()) > watermark {
		reason = fmt.Sprintf("queue len %d > high_watermark %.0f", s.queue.Len(), watermark)
	} else if watermark := high * float64(limit.Bytes); limit.Bytes > 0 && float64(s.queue.Bytes()) > watermark {
		reason = fmt.Sprintf("queue bytes %d > high_watermark %.0f", s.queue.Bytes(), watermark)
	} else if watermark := high * maxQueuedQoS0; s.kind.has(limitsQoS0) && s.conn.Load() != nil && float64(s.queue.QoS0()) > watermark {
		reason = fmt.Sprintf("queue len %d > high_watermark %.0f", s.queue.QoS0(), watermark)
	}
	if reason != "" {
		s.alarmed = true
		b.events = append(b.events, event{kind: evQueueAlarm, s: s, alarm: true, reason: reason})
	}
}

// clearQueueAlarm clears the queue alarm if the queue has fallen to the low watermark. s.mu is held.
func (s *Session) clearQueueAlarm(b *Batch, z *Zone) {
	if !s.alarmed {
		return
	}
	if s.kind == kindLink {
		s.relaxLink(b)
		return
	}
	low, limit := b.e.settings.Load().QueueLowMark, s.limit(z)
	if (limit.Len == 0 || float64(s.queue.Len()) <= low*float64(limit.Len)) &&
		(limit.Bytes == 0 || float64(s.queue.Bytes()) <= low*float64(limit.Bytes)) &&
		(!s.kind.has(limitsQoS0) || float64(s.queue.QoS0()) <= low*maxQueuedQoS0) {
		s.alarmed = false
		b.events = append(b.events, event{kind: evQueueAlarm, s: s})
	}
}

// limit returns the limit of the queue.
func (v sessionView) limit() queue.Limit { return v.session.limit(v.session.policy()) }

// hasRoomFor reports whether a message of the given size would fit into the queue without dropping another.
func (v sessionView) hasRoomFor(size int) bool { return !v.session.queue.Full(v.limit(), size) }

// refuses reports whether a QoS 1 or 2 message of the given size would be rejected; see Zone.RefuseWhenFull.
func (v sessionView) refuses(size int) bool {
	x := v.session.bound.Load()
	return x != nil && x.refusal == refusing || v.session.refuses(v.session.policy(), size)
}

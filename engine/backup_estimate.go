package engine

import (
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
)

// Capacity returns the bytes that the store can hold in all, or 0 if it has no limit.
func (k Backlog) Capacity() int64 {
	if k.p.store == nil {
		return 0
	}
	capacity, _ := k.p.store.PageSpace()
	return capacity
}

// SegmentSize returns the bytes of the store's largest files, or 0 if they have no limit.
func (k Backlog) SegmentSize() int64 {
	if k.p.store == nil {
		return 0
	}
	_, size := k.p.store.PageSpace()
	return size
}

// Footprint is an amount of space in bytes.
type Footprint struct{ Store, Memory int64 }

func (f *Footprint) add(store, memory int64) { f.Store, f.Memory = f.Store+store, f.Memory+memory }

// The usual sizes in bytes, without names and content. Unlike the figures for limits, they are not upper bounds, because a backup of a
// nearly full store must still fit.
const (
	journalSession, memorySession           = 48, 940
	journalSubscription, memorySubscription = 12, 340
	journalMessage, memoryMessage           = 28, 300
	journalDelivery, memoryDelivery         = 18, 64
	pagedBody, pagedEntry, pagedReference   = 20, 4, 6
	memoryPage                              = 160
)

// RestoreEstimate adds up the space that items take in the engine that restores them.
type RestoreEstimate struct {
	QueueMemory int64     // of that engine; see Backlog.SetMemory
	SegmentSize int64     // of that engine; see Backlog.SegmentSize
	Now         time.Time // for the expiry of messages

	fixed    Footprint // everything but the queues
	queues   Footprint // if they stay in the journal and in memory
	paged    int64     // their size in page files
	unshared int64     // the same if they shared no message
	cost     int64     // their memory as the pager counts it

	round, largestRound Footprint // the numbered messages and their deliveries, which cannot move to disk before the round ends
	messages            []estimatedMessage
	inOutbox            bool
}

type estimatedMessage struct {
	size          int64
	used, expired bool
}

func (n *RestoreEstimate) describe(m *Message) estimatedMessage {
	return estimatedMessage{
		size:    int64(message.Size(m) + len(m.From) + len(m.Username)),
		expired: m.HasExpiry && n.Now.Sub(m.At) >= time.Duration(m.Expiry)*time.Second,
	}
}

// Add counts a valid item. The items are in the order of [Restore.Add].
func (n *RestoreEstimate) Add(x *BackupItem) {
	switch x.Kind {
	case BackupPart, BackupRoundEnd:
		n.round, n.messages = Footprint{}, n.messages[:0]
	case BackupSession:
		n.inOutbox = false
		size := int64(len(x.Session.ClientID) + len(x.Session.Username))
		if will := x.Session.Will; will != nil {
			size += n.describe(&will.Message).size
		}
		n.fixed.add(journalSession+size, memorySession+size)
		for _, u := range x.Session.Subscriptions {
			size := int64(len(u.Filter) + len(u.Parts))
			n.fixed.add(journalSubscription+size, memorySubscription+size)
		}
	case BackupResume, BackupOutbox:
		n.inOutbox = x.Kind == BackupOutbox
	case BackupMessage:
		m := n.describe(x.Message)
		n.messages = append(n.messages, m)
		n.round.add(0, memoryMessage+m.size)
	case BackupRetained, BackupDelayed, BackupShared:
		if m := n.describe(x.Message); !m.expired {
			n.fixed.add(journalMessage+m.size+journalDelivery+int64(len(x.Message.Topic)), memoryMessage+m.size+memoryDelivery)
		}
	case BackupDelivery:
		switch number := x.Delivery.Message; {
		case x.Message != nil:
			n.addDelivery(new(n.describe(x.Message)))
		case number != 0 && n.inOutbox:
			m := n.messages[number-1]
			m.used = false
			n.addDelivery(&m)
		case number != 0:
			n.round.add(n.addDelivery(&n.messages[number-1]), memoryDelivery)
		}
	}
	n.largestRound = Footprint{max(n.largestRound.Store, n.round.Store), max(n.largestRound.Memory, n.round.Memory)}
}

// addDelivery counts a delivery of m, and returns its bytes in the journal.
func (n *RestoreEstimate) addDelivery(m *estimatedMessage) (journal int64) {
	if m.expired {
		return 0
	}
	journal, memory, cost, body := int64(journalDelivery), int64(memoryDelivery), int64(memoryDelivery), pagedBody+m.size
	n.unshared += pagedEntry + body
	if !m.used {
		journal, memory, cost = journal+journalMessage+m.size, memory+memoryMessage+m.size, queue.DeliveryOverhead+m.size
	} else {
		body = pagedReference
	}
	m.used = true
	n.queues.add(journal, memory)
	n.paged, n.cost = n.paged+pagedEntry+body, n.cost+cost
	return journal
}

// Total returns the most space that the restore of the items takes at any time.
func (n *RestoreEstimate) Total() Footprint {
	total := n.fixed
	if n.QueueMemory == 0 || n.cost < n.QueueMemory/2 {
		total.add(n.queues.Store, max(n.queues.Memory, n.largestRound.Memory))
		total.Store += n.garbage(total.Store)
		return total
	}
	pages := n.unshared / min(max(n.QueueMemory/256, minPageSize), maxPageSize)
	total.add(n.paged+pages*sizePage, pages*memoryPage+min(n.queues.Memory, n.QueueMemory)+n.largestRound.Memory)
	total.Store += max(min(n.queues.Store, max(n.QueueMemory/2, n.largestRound.Store)), n.garbage(total.Store))
	return total
}

// garbage returns the space that waiting does not free in a restore of the given size. The cleaner leaves up to one segment of garbage,
// and a full store takes messages again only when half a segment is free.
func (n *RestoreEstimate) garbage(size int64) int64 { return min(n.SegmentSize*3/2, size) }

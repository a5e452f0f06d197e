package engine

import (
	"hash/maphash"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/internal/pagefile"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
)

// This file lets the sessions that load the same message from their pages share it, as they did before it was paged out.

// loadedMessages are the messages that have been loaded, and that other pages probably have too. Devices often return one at a
// time, so a message stays for a while after its last delivery.
type loadedMessages struct {
	sharedMessages
	added atomic.Int64 // bytes of memory since the last trim
	timer timer
}

const (
	loadedIdleTime     = int64(10 * time.Minute) // how long a message is remembered after its last load
	loadedTrimInterval = int64(2 * time.Second)
)

// loadedRoom returns the memory for the loaded messages that no session has.
func (p *pager) loadedRoom() int64 { return p.budget.Load() / 4 }

func loadedCost(m *refMessage) int64 { return int64(m.Memory() + queue.DeliveryOverhead) }

func (t *loadedMessages) fire(b *Batch) { t.trim(b) }

// trim forgets the idle messages, and the unused ones that exceed their room. It picks those at random, because the sessions of a
// fleet repeat the same sequence, which would defeat forgetting the oldest.
func (t *loadedMessages) trim(b *Batch) {
	e := b.e
	room := e.pager.loadedRoom()
	idleTime := loadedIdleTime
	if e.pager.live.Load() == 0 { // only a session that arrives with pages could still need them
		idleTime = 2 * loadedTrimInterval
	}
	if e.space.nearlyFull.Load() || e.memoryPressure() != MemoryNormal {
		room = 0
	}
	t.added.Store(0)
	left := t.sweep(&e.durable, func(x *sharedMessage) bool {
		if b.now-x.usedAt >= idleTime {
			return true
		}
		if !x.isUnused() {
			return false
		}
		room -= loadedCost(x.m)
		return room < 0
	})
	if left > 0 {
		e.setTimer(&t.timer, b.now+loadedTrimInterval)
	}
}

// mayShare reports whether the message of the entry x of p is worth looking up. The deliveries of outboxes and share groups are
// excluded, because they are told apart by their messages when they change their queue.
func (l *pageLoad) mayShare(p *page, x *pagefile.Entry) bool {
	isRepeated := x.Flags&pagefile.EntryRef != 0 || p.SharesMessages()
	isStored := x.Seq != 0 && l.s.persisted.Load() != nil
	return isRepeated && isStored && len(x.Share) == 0 && l.s.kind.has(isClient)
}

// loadedKeyOf also tells apart the copies of a message that have come from different nodes or processes, whose deadlines can differ.
func loadedKeyOf(m *Message) sharedKey {
	type deadline struct {
		expiry   uint32
		skew     int64
		restored bool
	}
	key, state := sharedKeyOf(m), message.StateOf(m)
	key.hash += maphash.Comparable(sharedSeed, deadline{m.Expiry, state.Skew, state.Restored != nil})
	return key
}

// shareMessage returns a reference to a copy of m, and whether that copy existed already. The table stays locked until endSharing.
func (l *pageLoad) shareMessage(m *Message) (own *refMessage, existed bool) {
	t := &l.b.e.pager.loaded
	if !l.sharing {
		t.mu.Lock()
		l.sharing = true
	}
	key := loadedKeyOf(m)
	x := t.entries[key]
	if x != nil && *message.StateOf(m) == *message.StateOf(&x.m.Message) && isRepetition(m, &x.m.Message, 0) {
		x.usedAt = l.b.now
		return x.m.Ref(), true
	}
	own = l.copyMessage(m)
	if x == nil && t.isWorthAdding(key, m) {
		t.add(l.b, key, own, false)
		t.added.Add(loadedCost(own))
	}
	return own, false
}

// endSharing unlocks the table once the loaded deliveries are staged.
func (l *pageLoad) endSharing() {
	if !l.sharing {
		return
	}
	e := l.b.e
	t := &e.pager.loaded
	t.mu.Unlock()
	if added := t.added.Load(); added > e.pager.loadedRoom()/2 {
		t.trim(l.b)
	} else if added > 0 {
		e.setTimer(&t.timer, l.b.now+loadedTrimInterval)
	}
}

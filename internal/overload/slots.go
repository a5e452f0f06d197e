package overload

import (
	"container/list"
	"time"
)

// Slots limit the handshakes that wait for their peers. A slow device and a peer that will never answer look alike. If a
// newcomer evicted the oldest handshake, no device of a large, slow fleet would finish. If it evicted none, silent peers
// would lock everybody out.
//
// The older half of the slots is therefore never evicted, so slow devices finish at any rate of arrivals. A newcomer evicts
// the oldest of the younger half, so quick devices get past any number of silent peers.
type Slots struct {
	Limit int           // must be positive
	Grace time.Duration // a handshake is not evicted before this age

	older, younger list.List
}

// A Slot is an entry of Slots.
type Slot struct {
	Value any

	since int64
	half  *list.List
	place *list.Element
}

// Wait returns the time until a slot is free or can be evicted. It is always 0 without a Grace.
func (s *Slots) Wait(now int64) time.Duration {
	if s.Len() < s.Limit {
		return 0
	}
	age := time.Duration(now - s.nextEvicted().since)
	return max(0, s.Grace-age)
}

// Evict frees a slot if all are in use and one may be evicted. It returns that slot, whose handshake the caller must end, or nil.
func (s *Slots) Evict(now int64) *Slot {
	if s.Len() < s.Limit || s.Wait(now) > 0 {
		return nil
	}
	slot := s.nextEvicted()
	s.Release(slot)
	return slot
}

// Take adds slot. The caller makes room first, with Evict.
func (s *Slots) Take(slot *Slot, now int64) {
	slot.since = now
	slot.half, slot.place = &s.younger, s.younger.PushBack(slot)
	s.promote()
}

// Release frees slot, and reports whether it was one of s.
func (s *Slots) Release(slot *Slot) bool {
	if slot.half != &s.older && slot.half != &s.younger {
		return false
	}
	slot.half.Remove(slot.place)
	slot.half, slot.place = nil, nil
	s.promote()
	return true
}

// Resize changes the limit, which must stay positive. It evicts nothing.
func (s *Slots) Resize(limit int) {
	s.Limit = limit
	for s.older.Len() > limit/2 {
		slot := s.older.Remove(s.older.Back()).(*Slot)
		slot.half, slot.place = &s.younger, s.younger.PushFront(slot)
	}
}

// Len returns the number of slots in use.
func (s *Slots) Len() int { return s.older.Len() + s.younger.Len() }

// Values returns the values of the slots in use.
func (s *Slots) Values() (values []any) {
	for _, half := range []*list.List{&s.older, &s.younger} {
		for place := half.Front(); place != nil; place = place.Next() {
			values = append(values, place.Value.(*Slot).Value)
		}
	}
	return values
}

func (s *Slots) nextEvicted() *Slot { return s.younger.Front().Value.(*Slot) }

// promote fills a vacancy in the older half.
func (s *Slots) promote() {
	if s.older.Len() >= s.Limit/2 || s.younger.Len() == 0 {
		return
	}
	slot := s.nextEvicted()
	s.younger.Remove(slot.place)
	slot.half, slot.place = &s.older, s.older.PushBack(slot)
}

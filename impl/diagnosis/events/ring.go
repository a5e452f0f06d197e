package events

import (
	"encoding/binary"
	"hash/maphash"
	"net/netip"
	"sync"
	"time"
	"unique"

	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
)

// event is something that happened to a client, once or repeatedly.
type event struct {
	at, first int64 // last and first occurrence, in nanoseconds of a clock.Steady
	count     int64
	kind      api.EventKind
	by        api.EventBy // who ended the connection, or ""
	code      uint8       // MQTT 5 reason code, or 0
	peer      netip.AddrPort
	id, user  string // user is "" for a client without a username
	reason    string
	topic     string
	connector string                           // in place of id
	took      time.Duration                    // the longest of the slow deliveries
	login     unique.Handle[engine.LoginFacts] // of the latest occurrence of a login; zero if it is not known
}

// Maximum lengths in bytes of the strings that clients control.
const (
	maxNameLen   = 1024
	maxReasonLen = 256
)

// repeatWithin is the longest gap, in nanoseconds, across which identical events are merged.
const repeatWithin = int64(60e9)

// ring keeps the most recent events of a node, limited by count and by total string size. Identical events of a client
// in quick succession are merged into one with a count.
//
// Each event has an owner: its source address, or its client ID if it has no address. When the ring is full, an owner
// that holds more than an eighth of it loses its own oldest event. Otherwise the oldest event overall is evicted. One
// noisy address therefore cannot evict everyone else's events.
type ring struct {
	seed maphash.Seed

	mu        sync.Mutex
	maxLen    int   // maximum number of events
	since     int64 // the log is complete from this time on, except for owners over their share
	n         int
	text      int64            // total size of the events' strings
	pages     [][]slot         // allocated on demand
	free      int32            // head of the free list, linked by older
	all       span             // all events
	owners    map[uint64]span  // events by owner
	same      map[uint64]int32 // latest event by merge key
	iterators []*iterator
}

// slot holds an event and links it into two lists. Slots are numbered from 1, and 0 means none.
type slot struct {
	event
	key, owner       uint64
	older, newer     int32 // in the list of all events
	olderOf, newerOf int32 // in the owner's list
}

// span is a list of events in time order.
type span struct {
	oldest, newest int32
	n              int32
}

// iterator is the position of a reader that walks from newest to oldest and releases the lock between batches.
type iterator struct{ next int32 }

const (
	pageSlots    = 1024
	textPerEvent = 256 // string budget in bytes per event of capacity
	fairShare    = 8   // an owner's share is 1/fairShare of the ring
	walkStep     = 512 // events examined per lock acquisition
	reorderDepth = 256 // how far back a late event is moved to keep time order
)

func newRing(maxLen int, now int64) *ring {
	return &ring{seed: maphash.MakeSeed(), maxLen: maxLen, since: now, owners: map[uint64]span{}, same: map[uint64]int32{}}
}

func (r *ring) at(i int32) *slot { return &r.pages[(i-1)/pageSlots][(i-1)%pageSlots] }

// size returns the total length of the event's strings.
func (e *event) size() int64 { return int64(len(e.id) + len(e.user) + len(e.reason) + len(e.topic)) }

// alike reports whether two events can be merged.
func (e *event) alike(o *event) bool {
	return e.kind == o.kind && e.code == o.code && e.by == o.by && e.id == o.id && e.topic == o.topic && e.reason == o.reason &&
		e.connector == o.connector && e.user == o.user && e.peer.Addr() == o.peer.Addr()
}

// keys returns the event's keys in r.same and r.owners. They are 64-bit hashes, so collisions are negligible.
func (r *ring) keys(e *event) (same, owner uint64) {
	var h maphash.Hash
	h.SetSeed(r.seed)
	for _, s := range []string{string(e.kind), e.id, e.connector, e.topic, e.reason} {
		var n [4]byte
		binary.LittleEndian.PutUint32(n[:], uint32(len(s)))
		_, _ = h.Write(n[:]) // maphash writes never fail
		_, _ = h.WriteString(s)
	}
	same = h.Sum64()
	if !e.peer.IsValid() {
		return same, maphash.String(r.seed, e.id+e.connector)
	}
	a := e.peer.Addr().As16()
	return same, maphash.Bytes(r.seed, a[:])
}

// add adds an event in constant time.
func (r *ring) add(e event) {
	key, owner := r.keys(&e)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.maxLen == 0 {
		return
	}
	if i := r.same[key]; i != 0 {
		if p := r.at(i); p.alike(&e) && e.first-p.at <= repeatWithin {
			e.at, e.first, e.count = max(e.at, p.at), p.first, e.count+p.count
			e.took = max(e.took, p.took)
			e.id, e.user, e.reason, e.topic = p.id, p.user, p.reason, p.topic // reuse the old strings, so that the new ones can be collected
			r.unlink(i)
			p.event = e
			r.link(i)
			return
		}
	}
	for r.n >= r.maxLen || r.text+e.size() > int64(r.maxLen)*textPerEvent && r.n > 0 {
		r.evict(owner)
	}
	i := r.allocate()
	*r.at(i) = slot{event: e, key: key, owner: owner}
	r.link(i)
	r.same[key] = i
	r.n++
	r.text += e.size()
}

// evict removes one event to make room for an event of owner. The caller holds mu.
func (r *ring) evict(owner uint64) {
	i := r.all.oldest
	if s := r.owners[owner]; int(s.n) > r.maxLen/fairShare {
		i = s.oldest
	} else {
		r.since = max(r.since, r.at(i).at+1)
	}
	p := r.at(i)
	r.unlink(i)
	if r.same[p.key] == i {
		delete(r.same, p.key)
	}
	r.n--
	r.text -= p.size()
	*p = slot{older: r.free}
	r.free = i
}

// allocate returns a free slot. The caller holds mu.
func (r *ring) allocate() int32 {
	if r.free == 0 {
		page := make([]slot, min(pageSlots, r.maxLen))
		first := int32(len(r.pages))*pageSlots + 1
		r.pages = append(r.pages, page)
		for i := range page[1:] {
			page[i].older = first + int32(i) + 1
		}
		r.free = first
	}
	i := r.free
	r.free = r.at(i).older
	return i
}

// link inserts slot i into both lists in time order. The caller holds mu.
func (r *ring) link(i int32) {
	p := r.at(i)
	before := r.all.newest
	for range reorderDepth {
		if before == 0 || r.at(before).at <= p.at {
			break
		}
		before = r.at(before).older
	}
	p.older, p.newer = before, r.all.oldest
	if before != 0 {
		p.newer = r.at(before).newer
		r.at(before).newer = i
	} else {
		r.all.oldest = i
	}
	if p.newer != 0 {
		r.at(p.newer).older = i
	} else {
		r.all.newest = i
	}
	r.all.n++

	s := r.owners[p.owner]
	p.olderOf, p.newerOf = s.newest, 0
	if s.newest != 0 {
		r.at(s.newest).newerOf = i
	} else {
		s.oldest = i
	}
	s.newest = i
	s.n++
	r.owners[p.owner] = s
}

// unlink removes slot i from both lists. The caller holds mu.
func (r *ring) unlink(i int32) {
	p := r.at(i)
	for _, w := range r.iterators {
		if w.next == i {
			w.next = p.older
		}
	}
	s := r.owners[p.owner]
	if p.older != 0 {
		r.at(p.older).newer = p.newer
	} else {
		r.all.oldest = p.newer
	}
	if p.newer != 0 {
		r.at(p.newer).older = p.older
	} else {
		r.all.newest = p.older
	}
	r.all.n--
	if p.olderOf != 0 {
		r.at(p.olderOf).newerOf = p.newerOf
	} else {
		s.oldest = p.newerOf
	}
	if p.newerOf != 0 {
		r.at(p.newerOf).olderOf = p.olderOf
	} else {
		s.newest = p.olderOf
	}
	if s.n--; s.n == 0 {
		delete(r.owners, p.owner)
	} else {
		r.owners[p.owner] = s
	}
}

// list returns up to limit matching events, newest first. It releases the lock between batches, so that it does not
// stall writers.
func (r *ring) list(limit int, matches func(*event) bool) (found []event, since int64) {
	w := &iterator{}
	r.mu.Lock()
	defer r.mu.Unlock()
	w.next = r.all.newest
	r.iterators = append(r.iterators, w)
	for w.next != 0 && len(found) < limit {
		for range walkStep {
			if w.next == 0 || len(found) == limit {
				break
			}
			p := r.at(w.next)
			w.next = p.older
			if matches(&p.event) {
				found = append(found, p.event)
			}
		}
		r.mu.Unlock()
		r.mu.Lock()
	}
	for i, o := range r.iterators {
		if o == w {
			last := len(r.iterators) - 1
			r.iterators[i] = r.iterators[last]
			r.iterators = r.iterators[:last]
			break
		}
	}
	return found, r.since
}

// resize changes the ring's capacity.
func (r *ring) resize(maxLen int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.maxLen = maxLen
	for r.n > maxLen || r.text > int64(maxLen)*textPerEvent {
		r.evict(0)
	}
	if maxLen == 0 {
		r.pages, r.free = nil, 0
	}
}

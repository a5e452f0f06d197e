package diagnosis

import (
	"encoding/binary"
	"hash/maphash"
	"net/netip"
	"sync"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
)

// event is one thing that happened to a client, or the same thing several times.
type event struct {
	at, first int64 // of the last and the first time, ns since the epoch
	count     int64
	kind      api.EventKind
	by        api.EventBy // "" where nothing ended
	code      uint8       // of MQTT 5; 0: none
	peer      netip.AddrPort
	id, user  string // user is "" for clients that gave none
	reason    string
	topic     string
}

// What of a stranger's text is kept, bytes.
const (
	longestName   = 1024
	longestReason = 256
)

// repeatWithin is how soon the same event has to come again to be one with that before, ns.
const repeatWithin = int64(60e9)

// ring keeps the latest events of a node, at most so many and so many bytes of text. The same events of a client soon after each other are one with a
// count. Where room is needed, whoever has more than an eighth of the ring gives up its own oldest event, and everybody the oldest of all else: an
// address from which clients come all the time does not push out what happened to the others.
type ring struct {
	seed maphash.Seed

	mu      sync.Mutex
	most    int   // events
	since   int64 // everything from then on is there, but for what who had too much gave up
	n       int
	text    int64            // bytes of the texts
	pages   [][]berth        // memory, taken as it is needed
	free    int32            // places that are free, linked by older
	all     span             //
	owners  map[uint64]span  // who they are about: an address, or a client that is away
	same    map[uint64]int32 // by what has to be equal for events to be one
	walkers []*walker
}

// berth holds an event in two lists. Berths are numbered from 1; 0 is none.
type berth struct {
	event
	key, owner       uint64
	older, newer     int32 // of all
	olderOf, newerOf int32 // of the owner
}

// span is a list of events by time.
type span struct {
	oldest, newest int32
	n              int32
}

// walker is how far somebody has come who goes from new to old, some events at a time.
type walker struct{ next int32 }

const (
	pagePlaces = 1024
	textFor    = 256 // bytes of text for each event of the limit
	greedy     = 8   // the part of the ring from which on somebody has too much
	walkStep   = 512 // events that are looked at while others wait
	disorder   = 256 // how far back an event that comes late looks for its place
)

func newRing(most int, now int64) *ring {
	return &ring{seed: maphash.MakeSeed(), most: most, since: now, owners: map[uint64]span{}, same: map[uint64]int32{}}
}

func (r *ring) at(i int32) *berth { return &r.pages[(i-1)/pagePlaces][(i-1)%pagePlaces] }

// size is how many bytes of text an event keeps.
func (e *event) size() int64 { return int64(len(e.id) + len(e.user) + len(e.reason) + len(e.topic)) }

// alike reports whether two events say the same of the same client.
func (e *event) alike(o *event) bool {
	return e.kind == o.kind && e.code == o.code && e.by == o.by && e.id == o.id && e.topic == o.topic && e.reason == o.reason &&
		e.user == o.user && e.peer.Addr() == o.peer.Addr()
}

// keys are those of an event in same and in owners. They may be wrong for one in many billions.
func (r *ring) keys(e *event) (same, owner uint64) {
	var h maphash.Hash
	h.SetSeed(r.seed)
	for _, s := range []string{string(e.kind), e.id, e.topic, e.reason} {
		var n [4]byte
		binary.LittleEndian.PutUint32(n[:], uint32(len(s)))
		_, _ = h.Write(n[:]) // never fails, as the next
		_, _ = h.WriteString(s)
	}
	same = h.Sum64()
	if !e.peer.IsValid() {
		return same, maphash.String(r.seed, e.id)
	}
	a := e.peer.Addr().As16()
	return same, maphash.Bytes(r.seed, a[:])
}

// add takes an event. It takes less than a microsecond, whatever is in the ring.
func (r *ring) add(e event) {
	key, owner := r.keys(&e)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.most == 0 {
		return
	}
	if i := r.same[key]; i != 0 {
		if p := r.at(i); p.alike(&e) && e.first-p.at <= repeatWithin {
			e.at, e.first, e.count = max(e.at, p.at), p.first, e.count+p.count
			e.id, e.user, e.reason, e.topic = p.id, p.user, p.reason, p.topic // so that the new ones can go
			r.unlink(i)
			p.event = e
			r.link(i)
			return
		}
	}
	for r.n >= r.most || r.text+e.size() > int64(r.most)*textFor && r.n > 0 {
		r.forget(owner)
	}
	i := r.take()
	*r.at(i) = berth{event: e, key: key, owner: owner}
	r.link(i)
	r.same[key] = i
	r.n++
	r.text += e.size()
}

// forget makes room for an event of owner. mu is held.
func (r *ring) forget(owner uint64) {
	i := r.all.oldest
	if s := r.owners[owner]; int(s.n) > r.most/greedy {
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
	*p = berth{older: r.free}
	r.free = i
}

// take gives a free one. mu is held.
func (r *ring) take() int32 {
	if r.free == 0 {
		page := make([]berth, min(pagePlaces, r.most))
		first := int32(len(r.pages))*pagePlaces + 1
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

// link puts i into both lists, where its time is. mu is held.
func (r *ring) link(i int32) {
	p := r.at(i)
	before := r.all.newest
	for range disorder {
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

// unlink takes i out of both lists. mu is held.
func (r *ring) unlink(i int32) {
	p := r.at(i)
	for _, w := range r.walkers {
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

// list gives the newest events that fit, at most so many, newest first. Others wait for a part of it at most.
func (r *ring) list(limit int, fits func(*event) bool) (found []event, since int64) {
	w := &walker{}
	r.mu.Lock()
	defer r.mu.Unlock()
	w.next = r.all.newest
	r.walkers = append(r.walkers, w)
	for w.next != 0 && len(found) < limit {
		for range walkStep {
			if w.next == 0 || len(found) == limit {
				break
			}
			p := r.at(w.next)
			w.next = p.older
			if fits(&p.event) {
				found = append(found, p.event)
			}
		}
		r.mu.Unlock()
		r.mu.Lock()
	}
	for i, o := range r.walkers {
		if o == w {
			last := len(r.walkers) - 1
			r.walkers[i] = r.walkers[last]
			r.walkers = r.walkers[:last]
			break
		}
	}
	return found, r.since
}

// resize gives the ring another limit.
func (r *ring) resize(most int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.most = most
	for r.n > most || r.text > int64(most)*textFor {
		r.forget(0)
	}
	if most == 0 {
		r.pages, r.free = nil, 0
	}
}

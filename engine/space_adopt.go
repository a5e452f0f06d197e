package engine

import (
	"sync"
	"time"
)

// A drain is planned work, so it must not cause drops or rejections. This node therefore takes a long queue only if it has room for it.
// A client that connects always gets its session, because its pages can stay on the other node until it has consumed them.

// smallSession is the size up to which a session is adopted even by a store that larger holders have filled.
const smallSession = 64 << 10

// adoptionPause is how long a session that did not fit is not tried again. Each attempt holds its will and its stream's limits back.
const adoptionPause = int64(10 * time.Second)

// adoptions has the sessions that did not fit recently. mu is a leaf lock that guards them. reserving keeps two adoptions from
// counting on the same room, and is taken before the locks of the sessions.
type adoptions struct {
	reserving sync.Mutex // held from the check of a session until its arrival is listed

	mu      sync.Mutex
	missing map[string]int64
	until   int64
}

// MissingRoom returns how many bytes the store lacks for the largest of these sessions that [Engine.Adopt] or [Engine.AdoptAll] has
// recently left on its node for that reason, or 0.
func (e *Engine) MissingRoom(clientIDs ...string) (bytes int64) {
	return e.space.adoptions.missingFor(clientIDs, e.time())
}

func (a *adoptions) missingFor(clientIDs []string, now int64) (bytes int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if now >= a.until {
		a.missing = nil
	}
	for _, id := range clientIDs {
		bytes = max(bytes, a.missing[id])
	}
	return bytes
}

// fits reports whether the store has room for a session of the given size besides those that are on their way. reserving is held.
func (a *adoptions) fits(e *Engine, clientID string, size int64) bool {
	size += e.moves.arrivingSize()
	missing := e.missingDisk(size + e.expectedDisk())
	if missing <= 0 || e.space.isSmallTenant(clientID, size) {
		return true
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.missing == nil {
		a.missing, a.until = map[string]int64{}, e.time()+adoptionPause
	}
	a.missing[clientID] = missing
	return false
}

// arrivingSize returns the size of the sessions that are on their way here.
func (m *moves) arrivingSize() (size int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, s := range m.arriving {
		if mv := s.moving.Load(); mv != nil && mv.in != nil && !s.hasArrived() {
			size += mv.in.size
		}
	}
	return size
}

// reserve is fits, and keeps other adoptions from being checked until release is called, by which time the arrival must be listed.
func (a *adoptions) reserve(e *Engine, clientID string, size int64) (fits bool, release func()) {
	a.reserving.Lock()
	return a.fits(e, clientID, size), a.reserving.Unlock
}

// isSmallTenant reports whether a client has a tenant that, with size more bytes, still takes far less than its share of the store.
func (sp *space) isSmallTenant(clientID string, size int64) bool {
	t, u := sp.e.tenants.of(clientID), sp.usage.Load()
	return t != nil && u != nil && u.groups[t.topics].bytes+size <= min(sp.e.usableDisk(), sp.limitsOf(t.topics).Disk.Level)/16
}

// StrandedSessions returns up to limit offline sessions whose queues are partly on another node, if this node's store has no room
// for copying them. That other node cannot finish its drain or adoption until a node with room has adopted these sessions.
func (e *Engine) StrandedSessions(limit int) (clientIDs []string) {
	if e.space.missing.Load() == 0 {
		return nil
	}
	for _, s := range e.pager.tracked() {
		s.view(func(v sessionView) {
			if len(clientIDs) < limit && s.kind.has(hasHome) && s.conn.Load() == nil && s.moving.Load() == nil && v.footprint().Elsewhere > 0 {
				clientIDs = append(clientIDs, s.clientID)
			}
		})
	}
	return clientIDs
}

// FailoverSpace returns the bytes that other nodes would have to store if this one were lost, and how many its own store can copy from
// them. isLimited is false if the store has no limit.
func (k Backlog) FailoverSpace() (load, room int64, isLimited bool) {
	e := k.p.e
	own, _ := e.AdoptionSize()
	pages := max(k.p.live.Load()-k.p.clean.onDisk.Load(), 0)
	if e.space.nearlyFull.Load() { // also if the disks of its copies are full
		return own + pages, 0, true
	}
	return own + pages, max(-e.missingDisk(e.expectedDisk()), 0), e.usableDisk() > 0
}

// RetainedMemory returns about how many bytes of memory the retained messages take. Every node of a cluster has them.
func (e *Engine) RetainedMemory() int64 {
	total, _, _ := e.space.retained.of(owner{})
	return total.memory()
}

// WillMemory estimates the bytes that the wills of the connected clients take, from a sample. An adopter loads them, but
// [Engine.AdoptionSize] does not include them.
func (e *Engine) WillMemory() int64 {
	const samples = 64
	_, clients := e.sessions.page(dimConnected, 0, 0)
	n, sum := min(clients, samples), int64(0)
	for i := range n {
		some, _ := e.sessions.page(dimConnected, int(int64(i)*int64(clients)/int64(n)), 1)
		for _, s := range some {
			s.view(func(v sessionView) { sum += int64(v.willSize()) })
		}
	}
	return sum * int64(clients) / int64(max(n, 1))
}

// memoryPerSubscriber is about the memory that a burst of broadcasts takes for each subscriber: the records of up to 14 small pages and a
// few full ones, the tail of its queue, and the writer's copy of that tail. The suite failover of conformance/soak.sh checks it.
const memoryPerSubscriber = 4608

// memoryPerBurst is what it takes besides, whatever the size of the fleet: the buffers for page files and for the journal's copies. That
// suite checks it with five nodes and a smaller fleet.
const memoryPerBurst = 16 << 20

// BroadcastMemory estimates how many more bytes the queues take during a burst to the filter that has the most subscribers.
func (e *Engine) BroadcastMemory() int64 {
	largest := e.links.pace.largestLocal()
	if largest < minAudience {
		return 0
	}
	_, sessions := e.sessions.page(dimSession, 0, 0)
	subscribers := min(2*largest, sessions) // an audience is rounded down to a power of two
	return memoryPerBurst + max(int64(subscribers)*memoryPerSubscriber-int64(e.Backlog().Stats().Pages)*memoryPage, 0)
}

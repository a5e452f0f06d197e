package engine

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
)

// heldWills holds the wills of restored sessions until it is known whether another node has published them. See
// Options.HoldWills.
//
// A held will is not in its session, but stays in the stored record. mu is a leaf lock that guards the map, and n is its length.
type heldWills struct {
	private bool // the registry has never known the wills, so it is not asked about them; constant
	n       atomic.Int64
	mu      sync.Mutex
	m       map[*Session]heldWill
}

type heldWill struct {
	w  *will
	at int64 // the instant at which it is due
}

// hold takes the will from a session that is being restored. The will stays in the store.
func (h *heldWills) hold(s *Session) {
	if !s.hasDelayedWill() {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.m == nil {
		h.m = map[*Session]heldWill{}
	}
	h.m[s] = s.surrenderWill()
	h.n.Add(1)
}

func (s *Session) hasDelayedWill() bool { return s.will != nil }

// surrenderWill takes the will from a session that no other goroutine can reach yet.
func (s *Session) surrenderWill() heldWill {
	held := heldWill{s.will, s.willAt}
	s.will.hold()
	s.will, s.willAt = nil, 0
	return held
}

// of returns the held will of s.
func (h *heldWills) of(s *Session) (heldWill, bool) {
	if h.n.Load() == 0 {
		return heldWill{}, false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	w, ok := h.m[s]
	return w, ok
}

// drop removes and returns the held will of s, for example because its client has reconnected.
func (h *heldWills) drop(s *Session) (heldWill, bool) {
	if h.n.Load() == 0 {
		return heldWill{}, false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	w, ok := h.m[s]
	if ok {
		delete(h.m, s)
		h.n.Add(-1)
	}
	return w, ok
}

// giveBack ends the hold on the will of s, whose client is connecting. The session gets it back, unless the registry has had a copy.
// sessions.mu is held.
func (h *heldWills) giveBack(s *Session) {
	if held, ok := h.drop(s); ok && (h.private || s.e.homes.registry() == nil) {
		s.edit(nil, func(sessionEdit) { s.delayWill(held.w, held.at) })
	}
}

// ReleaseWill ends the hold on a session's will if the session has the fence f; see Options.HoldWills. If publish is
// set, the will is published when it is due. Otherwise it is discarded, because another node has published it.
func (e *Engine) ReleaseWill(clientID string, f Fence, publish bool) {
	if e.held.n.Load() == 0 {
		return
	}
	if s := e.sessionOf(clientID); s != nil && s.status().fence == f {
		s.endHold(publish)
	}
}

// HoldsWills reports whether any will is still held.
func (e *Engine) HoldsWills() bool { return e.held.n.Load() > 0 }

// ReleaseWills is like [Engine.ReleaseWill] for all sessions.
func (e *Engine) ReleaseWills(publish bool) {
	for _, s := range e.held.sessions() {
		s.endHold(publish)
	}
}

// sessions returns the sessions whose wills are held.
func (h *heldWills) sessions() []*Session {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Collect(maps.Keys(h.m))
}

func (s *Session) endHold(publish bool) {
	e := s.e
	if e.guest != nil || e.halted.Load() { // the will stays in the journal
		return
	}
	b := e.borrowBatch()
	defer b.release()
	var live bool
	s.update(b, func(recordEdit) {
		h, held := e.held.drop(s)
		live = held && !s.dead && s.conn.Load() == nil && s.will == nil
		if live && publish {
			s.delayWill(h.w, h.at)
			e.setTimer(&s.timer, s.willAt)
		}
		if live {
			s.putSession(b)
		}
	})
	if live && publish {
		e.homes.renewPresence(s)
	}
}

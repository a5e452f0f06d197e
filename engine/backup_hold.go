package engine

import (
	"fmt"
	"sync"
)

// A backup copies the engines of a cluster one after the other, so nothing may travel from an engine that is copied late
// to one that is copied early. A hold stops those transfers, and waits for the ones that are under way.
// impl/admin/backup/DESIGN.md describes the procedure.

// BackupHold keeps an engine's sessions, delayed messages and outboxes in place. Clients keep publishing and receiving. A
// client that resumes its session on another node waits, and so do delayed messages that become due.
//
// The methods that wait take the IDs of the peers that take part in the backup, and ignore all others.
type BackupHold struct {
	e        *Engine
	released chan struct{}

	mu       sync.Mutex // a leaf lock that guards only handedOn
	handedOn []slot     // see noteHandedOn
}

// HoldForBackup starts a hold, which the caller must release. It fails with [ErrExists] if there is one already.
func (e *Engine) HoldForBackup() (*BackupHold, error) {
	h := &BackupHold{e: e, released: make(chan struct{})}
	if !e.hold.CompareAndSwap(nil, h) {
		return nil, fmt.Errorf("hold: %w", ErrExists)
	}
	// Wait for the departures and the delayed messages that have passed their check.
	e.moves.awaitPublications()
	e.delayed.turn.Lock()
	defer e.delayed.turn.Unlock()
	for _, s := range e.streams.sessions() { // and for the bookmarks
		s.stream.changing.Lock()
		defer s.stream.changing.Unlock()
	}
	e.stepping.Lock()
	defer e.stepping.Unlock()
	return h, nil
}

// Release ends the hold. Further calls do nothing.
func (h *BackupHold) Release() {
	if !h.e.hold.CompareAndSwap(h, nil) {
		return
	}
	close(h.released)
	unrefAll(h.takeHandedOn())
}

// noteHandedOn gives the hold, if any, a message of the share group g that changes its member. That transfer cannot
// wait, because the previous member is gone, and the next one may have been copied already.
func (e *Engine) noteHandedOn(k *fanout, g *shareGroup) {
	h := e.hold.Load()
	if h == nil || k.m.QoS == 0 {
		return
	}
	h.addHandedOn(slot{Msg: k.refMessage().Ref(), Group: g.handle()})
}

func (h *BackupHold) addHandedOn(sl slot) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.handedOn = append(h.handedOn, sl)
}

func (h *BackupHold) takeHandedOn() []slot {
	h.mu.Lock()
	defer h.mu.Unlock()
	list := h.handedOn
	h.handedOn = nil
	return list
}

func unrefAll(list []slot) {
	for i := range list {
		if m := list[i].Msg; m != nil {
			m.Unref()
		}
	}
}

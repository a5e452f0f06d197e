package engine

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
)

// willState says what a will waits for. This file has all transitions:
//
//	armed, held                -> delayed    will.startDelay
//	delayed                    -> held       will.hold
//	armed                      -> recovered  waitingWills.enterRecovered
//	recovered                  -> due        waitingWills.release
//	armed, delayed             -> due        waitingWills.enter
//	due                        -> parked     waitingWills.park
//	parked                     -> due        Batch.endWill of the will before it
//	armed, recovered, due      -> ended      Batch.endWill
//
// A will that is recovered, due or parked is in the line of its client ID, which alone orders that client's wills. Any other will has a
// single owner, which cancels it by forgetting it.
type willState uint32

const (
	willArmed     willState = iota // it is new, or waits for the end of its connection
	willDelayed                    // it waits for the timer of its offline session
	willHeld                       // it was restored with its session, and another node may have published it
	willRecovered                  // it was restored without a session, and waits for the report of its lost connection
	willDue                        // it is being published, or waits for an access decision or for other nodes
	willParked                     // it is due, and waits only for an earlier will
	willEnded                      // it was published or dropped
)

func (w *will) state() willState { return willState(w.current.Load()) }

func (w *will) setState(next willState) { w.current.Store(uint32(next)) }

// isDue reports whether w, which may be nil, is due or parked.
func (w *will) isDue() bool {
	if w == nil {
		return false
	}
	state := w.state()
	return state == willDue || state == willParked
}

// startDelay leaves w to the timer of its offline session.
func (w *will) startDelay() { w.setState(willDelayed) }

// hold takes w from the timer of a session that is being restored.
func (w *will) hold() { w.setState(willHeld) }

// endWill lets the later wills and messages of its client ID pass w, which may be nil.
func (b *Batch) endWill(w *will) {
	if w == nil {
		return
	}
	if next := b.e.waitingWills.leave(w); next != nil {
		b.resumeWill(next)
	}
}

// maxWaitingWills limits the line of one client ID. Further wills that have to wait are dropped, and counted.
const maxWaitingWills = 64

// waitingWills holds the line of each client ID.
type waitingWills struct {
	clients atomic.Int32 // the lines that have a due will
	mu      sync.Mutex   // a leaf lock
	of      map[string]*willLine
}

// willLine holds the wills of one client ID, oldest first. A recovered will has its place, but holds nothing up: its release needs a claim,
// which may in turn wait for the due wills.
type willLine struct {
	wills []*will
	empty chan struct{} // closed when no will is due any more; nil while none is
}

// firstDue returns the will whose turn it is, or nil. l may be nil.
func (l *willLine) firstDue() *will {
	if l == nil || l.empty == nil {
		return nil
	}
	if i := slices.IndexFunc(l.wills, (*will).isDue); i >= 0 {
		return l.wills[i]
	}
	return nil
}

// lineOf returns the line of a client ID, and creates it if necessary. t.mu is held.
func (t *waitingWills) lineOf(clientID string) *willLine {
	l := t.of[clientID]
	if l == nil {
		if t.of == nil {
			t.of = map[string]*willLine{}
		}
		l = new(willLine)
		t.of[clientID] = l
	}
	return l
}

// makeDue makes a will in the line l due. t.mu is held.
func (t *waitingWills) makeDue(l *willLine, w *will) {
	w.setState(willDue)
	if l.empty == nil {
		l.empty = make(chan struct{})
		t.clients.Add(1)
	}
}

// enter makes w due, and adds it to its line unless it is there already. It returns false if the line is full.
func (t *waitingWills) enter(w *will) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	l := t.lineOf(w.clientID)
	if !slices.Contains(l.wills, w) {
		if len(l.wills) >= maxWaitingWills {
			return false
		}
		l.wills = append(l.wills, w)
	}
	t.makeDue(l, w)
	return true
}

// enterRecovered adds the will of a lost connection to its line.
func (t *waitingWills) enterRecovered(w *will) {
	t.mu.Lock()
	defer t.mu.Unlock()
	w.setState(willRecovered)
	l := t.lineOf(w.clientID)
	l.wills = append(l.wills, w)
}

// release makes the recovered wills of a client ID due, up to the one of the lost connection last, or all if that has no record. It
// returns them in order, and the caller finishes their connections.
func (t *waitingWills) release(last *lostConnection) (released []*will) {
	t.mu.Lock()
	defer t.mu.Unlock()
	l := t.of[last.client.ClientID]
	if l == nil {
		return nil
	}
	for _, w := range l.wills {
		if w.state() == willRecovered && (last.record == nil || w.record.Number <= last.record.Number) {
			t.makeDue(l, w)
			released = append(released, w)
		}
	}
	return released
}

// recoveredBefore returns the lost connection of a will that precedes w in its line, or nil.
func (t *waitingWills) recoveredBefore(w *will) *lostConnection {
	t.mu.Lock()
	defer t.mu.Unlock()
	if l := t.of[w.clientID]; l != nil {
		for _, earlier := range slices.Backward(l.wills[:max(slices.Index(l.wills, w), 0)]) {
			if earlier.lost != nil {
				return earlier.lost
			}
		}
	}
	return nil
}

// isBehind reports whether an earlier will of the same client ID is due.
func (t *waitingWills) isBehind(w *will) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	first := t.of[w.clientID].firstDue()
	return first != nil && first != w
}

// park is isBehind for a will in its line. If it returns true, w is resumed when its turn has come.
func (t *waitingWills) park(w *will) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.of[w.clientID].firstDue() == w {
		return false
	}
	w.setState(willParked)
	return true
}

// leave ends w, and removes it from its line if it is in one. It returns the parked will whose turn it is now, or nil.
func (t *waitingWills) leave(w *will) (next *will) {
	t.mu.Lock()
	defer t.mu.Unlock()
	w.setState(willEnded)
	l := t.of[w.clientID]
	if l == nil {
		return nil
	}
	l.wills = slices.DeleteFunc(l.wills, func(x *will) bool { return x == w })
	if len(l.wills) == 0 {
		delete(t.of, w.clientID)
	}
	switch first := l.firstDue(); {
	case first == nil && l.empty != nil:
		close(l.empty)
		l.empty = nil
		t.clients.Add(-1)
	case first != nil && first.state() == willParked:
		first.setState(willDue)
		return first
	}
	return nil
}

// pending returns a channel that is closed when no will of the client ID is due any more, or nil if none is.
func (t *waitingWills) pending(clientID string) <-chan struct{} {
	if t.clients.Load() == 0 {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if l := t.of[clientID]; l != nil {
		return l.empty
	}
	return nil
}

// await waits until no will of the client ID is due any more, or until ctx ends.
func (t *waitingWills) await(ctx context.Context, clientID string) {
	if empty := t.pending(clientID); empty != nil {
		select {
		case <-empty:
		case <-ctx.Done():
		}
	}
}

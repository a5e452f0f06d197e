package diagnosis

import (
	"hash/maphash"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// memory is how long it is counted what happens again and again.
const memory = 10 * time.Minute

// mostRepeats is how many clients, users or addresses one table remembers.
const mostRepeats = 10000

// repeat is the same thing that has happened to somebody several times.
type repeat struct {
	minutes     [memory / time.Minute]uint32 // how often, by the minute
	minute      int64                        // of the last time
	first, last int64                        // ns since the epoch
	also        int                          // of these, those with the mark
	event       engine.ClientEvent           // the last one
	names       [fewNames]string             // of users, where it is counted by address
}

// fewNames is from how many users on it is the address that is refused.
const fewNames = 4

// count is how often it has happened within the last ten minutes.
func (r *repeat) count(now int64) (n int) {
	gone := now/int64(time.Minute) - r.minute // minutes that have passed since the last time
	for i := range r.minutes {
		if int64(i)+gone < int64(len(r.minutes)) {
			n += int(r.minutes[(r.minute-int64(i)+int64(len(r.minutes)))%int64(len(r.minutes))])
		}
	}
	return n
}

// over reports whether it has stopped: it was due three times by its own beat, and has not come.
func (r *repeat) over(now int64) bool {
	n := int64(max(r.count(now)-1, 1))
	patience := min(max(3*(r.last-r.first)/n, int64(time.Minute)), int64(5*time.Minute))
	return now-r.last > patience
}

// repeats are those of one kind, by who they happen to. At its limit it forgets somebody to whom nothing has happened
// for long.
type repeats struct {
	mu sync.Mutex
	of map[string]*repeat
}

// note counts an event. also marks it.
func (t *repeats) note(who string, now int64, ev *engine.ClientEvent, also bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.of[who]
	if r != nil && now-r.last > int64(memory) {
		*r = repeat{}
	}
	if r == nil {
		if t.of == nil {
			t.of = map[string]*repeat{}
		}
		if len(t.of) >= mostRepeats {
			t.makeRoom()
		}
		r = &repeat{}
		t.of[who] = r
	}
	if r.first == 0 {
		r.first = now
	}
	minute, size := now/int64(time.Minute), int64(len(r.minutes))
	for m := max(r.minute+1, minute-size+1); m <= minute; m++ {
		r.minutes[m%size] = 0
	}
	r.minute, r.last, r.event = minute, now, *ev
	r.minutes[minute%size]++
	if also {
		r.also++
	}
	if name := ev.Client.Username; !slices.Contains(r.names[:], name) {
		if i := slices.Index(r.names[:], ""); i >= 0 {
			r.names[i] = name
		}
	}
}

// makeRoom forgets the one of some to whom nothing has happened for the longest. mu is held.
func (t *repeats) makeRoom() {
	var who string
	var oldest *repeat
	looked := 0
	for id, r := range t.of { // any of them
		if oldest == nil || r.last < oldest.last {
			who, oldest = id, r
		}
		if looked++; looked == 16 {
			break
		}
	}
	delete(t.of, who)
}

// count is how often it has happened to somebody.
func (t *repeats) count(who string, now int64) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r := t.of[who]; r != nil {
		return r.count(now)
	}
	return 0
}

// each gives those to whom it happens, at least so often, and forgets those to whom it does not any more.
func (t *repeats) each(now int64, least int, f func(who string, n int, r *repeat)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for who, r := range t.of {
		if now-r.last > int64(memory) {
			delete(t.of, who)
		} else if n := r.count(now); n >= least {
			f(who, n, r)
		}
	}
}

// happenings counts what the engine tells of clients.
type happenings struct {
	now   func() time.Time
	seed  maphash.Seed
	seen  [1 << 16]uint32 // signs of clients that came: only who comes again gets a place in a table
	mu    sync.Mutex      // guards seen
	came  repeats         // by client id; those with the mark were pushed out by another connection
	users repeats         // refused logins by user, or client id without one
	peers repeats         // and by address
	acts  repeats         // refused publications and subscriptions by client id
	far   atomic.Bool     // a client has come from another machine: the node is no longer its developer's alone
}

// happened is called by the engine.
func (h *happenings) happened(ev engine.ClientEvent) {
	now := h.now().UnixNano()
	id := ev.Client.ClientID
	switch ev.Kind {
	case engine.ClientCame:
		if !h.far.Load() && ev.Peer.IsValid() && !ev.Peer.Addr().Unmap().IsLoopback() {
			h.far.Store(true)
		}
		if h.isBack(id) {
			h.came.note(id, now, &ev, false)
		}
	case engine.ClientLeft:
		if ev.Reason == engine.ReasonTakenOver {
			h.came.mark(id)
		}
	case engine.LoginRefused:
		switch ev.Code {
		case packet.BadUserNameOrPassword, packet.NotAuthorized, packet.BadAuthenticationMethod, packet.ClientIdentifierNotValid:
			who := "u" + ev.Client.Username
			if !ev.Client.HasUsername {
				who = "c" + id
			}
			h.users.note(who, now, &ev, false)
			h.peers.note(ev.Peer.Addr().Unmap().String(), now, &ev, false)
		}
	case engine.PublishRefused, engine.SubscribeRefused:
		if ev.Code == packet.NotAuthorized {
			h.acts.note(id, now, &ev, false)
		}
	}
}

// mark notes that somebody was pushed out, if he comes again and again.
func (t *repeats) mark(who string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r := t.of[who]; r != nil {
		r.also++
	}
}

// isBack reports whether a client has come before, not long ago.
func (h *happenings) isBack(id string) bool {
	sum := maphash.String(h.seed, id)
	sign := uint32(sum>>32) | 1
	h.mu.Lock()
	defer h.mu.Unlock()
	p := &h.seen[sum%uint64(len(h.seen))]
	was := *p == sign
	*p = sign
	return was
}

package diagnosis

import (
	"hash/maphash"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/impl/diagnosis/internal/clock"
)

// repeatWindow is the period over which repeated events are counted.
const repeatWindow = 10 * time.Minute

// maxRepeats limits the number of clients, users or addresses in one table.
const maxRepeats = 10000

// repeat counts the occurrences of one kind of event for one client, user or address.
type repeat struct {
	minutes     [repeatWindow / time.Minute]uint32 // counts per minute, as a ring
	minute      int64                              // minute of the last occurrence
	first, last int64                              // nanoseconds of a clock.Steady
	takeovers   int                                // occurrences that were session takeovers
	oversized   string                             // describes the last packet for whose size the client was disconnected
	event       engine.ClientEvent                 // the last occurrence
	names       [fewNames]string                   // distinct usernames, for counts by address
}

// fewNames is the number of distinct users at which rejected logins are attributed to their address.
const fewNames = 4

// count returns the number of occurrences within repeatWindow.
func (r *repeat) count(now int64) (n int) {
	gone := now/int64(time.Minute) - r.minute // minutes since the last occurrence
	for i := range r.minutes {
		if int64(i)+gone < int64(len(r.minutes)) {
			n += int(r.minutes[(r.minute-int64(i)+int64(len(r.minutes)))%int64(len(r.minutes))])
		}
	}
	return n
}

// stopped reports whether the event has stopped recurring: it is overdue by three times its average interval, bounded
// to between one and five minutes.
func (r *repeat) stopped(now int64) bool {
	n := int64(max(r.count(now)-1, 1))
	timeout := min(max(3*(r.last-r.first)/n, int64(time.Minute)), int64(5*time.Minute))
	return now-r.last > timeout
}

// repeats counts one kind of event by client, user or address. When the table is full, it evicts an inactive entry.
type repeats struct {
	mu sync.Mutex
	of map[string]*repeat
}

// note counts an event for who.
func (t *repeats) note(who string, now int64, ev *engine.ClientEvent) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.of[who]
	if r != nil && now-r.last > int64(repeatWindow) {
		*r = repeat{}
	}
	if r == nil {
		if t.of == nil {
			t.of = map[string]*repeat{}
		}
		if len(t.of) >= maxRepeats {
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
	if name := ev.Client.Username; !slices.Contains(r.names[:], name) {
		if i := slices.Index(r.names[:], ""); i >= 0 {
			r.names[i] = name
		}
	}
}

// makeRoom evicts the least recently active of a few random entries. The caller holds mu.
func (t *repeats) makeRoom() {
	var who string
	var oldest *repeat
	looked := 0
	for id, r := range t.of { // in random order
		if oldest == nil || r.last < oldest.last {
			who, oldest = id, r
		}
		if looked++; looked == 16 {
			break
		}
	}
	delete(t.of, who)
}

// count returns the number of occurrences for who within repeatWindow.
func (t *repeats) count(who string, now int64) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r := t.of[who]; r != nil {
		return r.count(now)
	}
	return 0
}

// each calls f for every entry with at least minCount occurrences, and deletes expired entries.
func (t *repeats) each(now int64, minCount int, f func(who string, n int, r *repeat)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for who, r := range t.of {
		if now-r.last > int64(repeatWindow) {
			delete(t.of, who)
		} else if n := r.count(now); n >= minCount {
			f(who, n, r)
		}
	}
}

// activity counts repeated client events reported by the engine.
type activity struct {
	clock        *clock.Steady
	seed         maphash.Seed
	seen         []uint32    // fingerprints of recent client IDs; only a returning client gets a table entry
	mu           sync.Mutex  // guards seen
	reconnects   repeats     // by client ID
	users        repeats     // rejected logins by username, or by client ID if there is none
	peers        repeats     // rejected logins by address
	deniedTopics repeats     // denied publishes and subscriptions by client ID
	remoteSeen   atomic.Bool // a client has connected from another machine, so this is not a local development node
}

// happened is the engine hook for client events.
func (h *activity) happened(ev engine.ClientEvent) {
	now := h.clock.Now()
	id := ev.Client.ClientID
	switch ev.Kind {
	case engine.ClientCame:
		if !h.remoteSeen.Load() && ev.Peer.IsValid() && !ev.Peer.Addr().Unmap().IsLoopback() {
			h.remoteSeen.Store(true)
		}
		if h.seenBefore(id) {
			h.reconnects.note(id, now, &ev)
		}
	case engine.ClientLeft:
		if ev.Reason == engine.ReasonTakenOver || ev.Reason == engine.ReasonTooLarge {
			h.reconnects.noteCause(id, &ev)
		}
	case engine.LoginRefused:
		switch ev.Code {
		case packet.BadUserNameOrPassword, packet.NotAuthorized, packet.BadAuthenticationMethod, packet.ClientIdentifierNotValid:
			who := "u" + ev.Client.Username
			if !ev.Client.HasUsername {
				who = "c" + id
			}
			h.users.note(who, now, &ev)
			h.peers.note(ev.Peer.Addr().Unmap().String(), now, &ev)
		}
	case engine.PublishRefused, engine.SubscribeRefused:
		if ev.Code == packet.NotAuthorized && !ev.IsGranted {
			h.deniedTopics.note(id, now, &ev)
		}
	}
}

// noteCause records a session takeover or an oversized packet for a client that is already in the table.
func (t *repeats) noteCause(who string, left *engine.ClientEvent) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch r := t.of[who]; {
	case r == nil:
	case left.Reason == engine.ReasonTakenOver:
		r.takeovers++
	default:
		r.oversized = left.Text
	}
}

// seenBefore reports whether the client has connected recently, and records this connection.
func (h *activity) seenBefore(id string) bool {
	sum := maphash.String(h.seed, id)
	fingerprint := uint32(sum>>32) | 1
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.seen == nil {
		h.seen = make([]uint32, 1<<16)
	}
	p := &h.seen[sum%uint64(len(h.seen))]
	was := *p == fingerprint
	*p = fingerprint
	return was
}

package monitor

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/steady"
)

// OverflowRetention is how long a client is listed after its last dropped message.
const OverflowRetention = 10 * time.Minute

// maxOverflows limits the clients that are reported by name.
const maxOverflows = 1000

// An Overflow counts the QoS 1 and 2 messages that a client's queue has dropped for lack of room. It outlives the session.
type Overflow struct {
	ClientID    string // empty for the sum of the clients that exceed the size of the table
	Dropped     int64
	First, Last time.Time
	Limit       string // describes the limit that the queue has reached
	FixedWindow string // describes the fixed limit that the in-flight window has reached, if any
}

// Overflows holds the recent overflows.
type Overflows struct {
	mu       sync.Mutex // a leaf lock
	byClient map[string]*overflowEntry
	prunedAt int64
}

type overflowEntry struct {
	Overflow
	firstAt, lastAt, describedAt int64
}

// Add counts n dropped messages. It calls describe at most once per second for a client, because drops come in floods.
func (t *Overflows) Add(now int64, clientID string, n int, describe func() (limit, fixedWindow string)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if now-t.prunedAt >= int64(time.Second) {
		t.prune(now)
	}
	if len(t.byClient) >= maxOverflows && t.byClient[clientID] == nil {
		clientID = ""
	}
	x := t.byClient[clientID]
	if x == nil {
		if t.byClient == nil {
			t.byClient = map[string]*overflowEntry{}
		}
		x = &overflowEntry{ClientID: clientID, firstAt: now}
		t.byClient[clientID] = x
	}
	if x.Dropped == 0 || now-x.describedAt >= int64(time.Second) {
		x.Limit, x.FixedWindow = describe()
		x.describedAt = now
	}
	x.Dropped += int64(n)
	x.lastAt = now
}

// prune removes the entries that have expired. t.mu is held.
func (t *Overflows) prune(now int64) {
	t.prunedAt = now
	maps.DeleteFunc(t.byClient, func(_ string, x *overflowEntry) bool { return now-x.lastAt > int64(OverflowRetention) })
}

// List returns the overflows that have not expired, sorted by client ID.
func (t *Overflows) List(now int64, timeline *steady.Clock) (all []Overflow) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.prune(now)
	for _, id := range slices.Sorted(maps.Keys(t.byClient)) {
		x := t.byClient[id]
		x.First, x.Last = timeline.Time(x.firstAt), timeline.Time(x.lastAt)
		all = append(all, x.Overflow)
	}
	return all
}

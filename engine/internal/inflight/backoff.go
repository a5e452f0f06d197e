package inflight

import (
	"hash/maphash"
	"sync"
	"time"
)

const (
	// BackoffTime is how long a client has a lower ceiling after its connection has broken with a grown window.
	BackoffTime = 5 * time.Minute
	// maxBackoffs limits the clients that Backoffs remembers.
	maxBackoffs = 1 << 14
)

// A backoff is a temporary ceiling.
type backoff struct {
	ceiling int
	until   int64
}

// Backoffs remembers the clients whose connections a grown window may have broken. Each break halves the ceiling, and a window at most
// doubles in a round, so the next connection usually gets a size that has worked. The key is a hash of the client ID, because a clean
// session ends with its connection, while the backlog of its share group remains.
//
// The zero value is ready for concurrent use. No other lock is taken while its mutex is held.
type Backoffs struct {
	mu      sync.Mutex
	clients map[uint64]backoff
}

var clientSeed = maphash.MakeSeed()

// NoteDisconnect records that the connection that c controls has broken with that many messages unacknowledged.
func (b *Backoffs) NoteDisconnect(now int64, clientID string, c *Controller, unacknowledged int) {
	if unacknowledged <= max(c.initial, c.size/2) {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.clients == nil {
		b.clients = map[uint64]backoff{}
	}
	for key, old := range b.clients { // the order is random, so a full table forgets a random client
		if old.until > now && len(b.clients) < maxBackoffs {
			break
		}
		delete(b.clients, key)
	}
	b.clients[maphash.String(clientSeed, clientID)] = backoff{ceiling: c.size / 2, until: now + int64(BackoffTime)}
}

// Apply gives the new controller c the lower ceiling of its client, if the client has one.
func (b *Backoffs) Apply(clientID string, c *Controller) {
	b.mu.Lock()
	defer b.mu.Unlock()
	c.backoff = b.clients[maphash.String(clientSeed, clientID)]
}

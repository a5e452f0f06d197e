package catchup

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// PingInterval is how often each node pings its peers.
const PingInterval = int64(time.Second)

// Conn is the connection of a Link. Its methods are called only during [Tracker.Tick] and [Link.Ping].
type Conn interface {
	// IsGuest reports whether the peer runs on the journal of a lost node.
	IsGuest() bool
	// HeardAt returns the instant of the peer's last sign of life.
	HeardAt() int64
	// SendPing sends a ping, unless the link cannot send yet.
	SendPing() (sent bool)
	// OwesRouteAck reports whether a ping would overtake the acknowledgment of a route.
	OwesRouteAck() bool
	// SentRoutes reports whether the peer has this node's routes, and how many a repair has sent.
	SentRoutes() (complete bool, sent int64)
	// Retained reports whether this node has the peer's retained messages, and how far their comparison is.
	Retained() (complete bool, leaf, arrived int)
	// AskRoutes asks the peer for its copy of the routes of another node. The answers go to [Link.NoteRelayed].
	AskRoutes(id string)
}

// Link is what one connection knows about the age of the peer's routes.
type Link struct {
	// Immutable.
	Conn Conn
	Peer string // the ID of the other node

	// Set by the reader of the connection.
	HasRoutes atomic.Bool  // all routes of the peer have arrived on this connection
	OwesCuts  atomic.Bool  // the peer has yet to ask for this node's cut of a session move
	Expected  atomic.Int64 // how many routes the peer has, according to its last checksum
	Arrived   atomic.Int64 // how many of them the current transfer has found equal or has sent
	Answers   atomic.Int64 // answers to pings

	acks     atomic.Int64 // reads that have acknowledged messages
	burstAt  atomic.Int64 // when the peer last made progress that no status shows; see NoteInput and NoteProgress
	pingedAt int64        // when the peer's last ping arrived; used by NoteInput only

	// Used by Tick and Ping only.
	pings  int64
	asked  int64 // the number of the ping whose answer is awaited
	rounds int   // pings that the current catch-up has sent

	mu     sync.Mutex       // a leaf lock
	relays map[string]relay // by the ID of a node that is down
}

// Ping pings the peer, and reports whether that was possible. It must not run concurrently with Tick.
func (k *Link) Ping() bool {
	sent := k.Conn.SendPing()
	if sent {
		k.pings++
	}
	return sent
}

// Responses returns a number that changes whenever the peer answers a ping or acknowledges messages.
func (k *Link) Responses() int64 { return k.Answers.Load() + k.acks.Load() }

// NoteInput records a read. A peer pings once per second, so input without a ping is a burst that a slow link is still working off.
// The answers that this node waits for are behind it, and are coming closer.
func (k *Link) NoteInput(now int64, ping, ack bool) {
	if ping || k.pingedAt == 0 {
		k.pingedAt = now
	} else if now-k.pingedAt > 2*PingInterval {
		k.burstAt.Store(now)
	}
	if ack {
		k.acks.Add(1)
	}
}

// NoteProgress records a step of the peer that changes none of the numbers in the status of a catch-up.
func (k *Link) NoteProgress(now int64) { k.burstAt.Store(now) }

// IsInBurst reports whether a burst is arriving; see NoteInput.
func (k *Link) IsInBurst(now int64) bool {
	at := k.burstAt.Load()
	return at != 0 && now-at <= PingInterval
}

// findLink returns the newest link to a peer, or nil. An older one is about to be closed.
func findLink(links []*Link, peer string) *Link {
	for _, k := range slices.Backward(links) {
		if k.Peer == peer {
			return k
		}
	}
	return nil
}

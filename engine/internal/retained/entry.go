package retained

import (
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine/internal/hlc"
	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
)

// Entry is one retained message. It is immutable once it is in a table; a newer message on the topic replaces it.
type Entry struct {
	Msg    *message.Ref  // never pooled, because deliveries in progress may refer to it
	Expiry *Expiry       // nil if it never expires
	at     atomic.Uint64 // position of its first record, which has the message; Msg may have been restaged since
	place  int32         // index in the Tree
	state  atomic.Uint32 // the flags below; two separate fields would make the struct 50% larger
}

const (
	stored  = 1 << iota // it is persisted; set before it becomes visible
	removed             // it was removed or replaced; set before its successor is routed
)

// Expiry says when an entry expires.
type Expiry struct {
	At    atomic.Int64 // an instant on the engine's timeline; it moves only when the downtime turns out to be longer
	Timer Timer
}

// A Timer removes an entry when it has expired. It runs while the entry is in its table.
type Timer interface {
	Start()
	Stop()
	// Instant converts a wall time to the timeline of Expiry.At.
	Instant(wall int64) int64
}

// IsStored reports whether n is persisted.
func (n *Entry) IsStored() bool { return n.state.Load()&stored != 0 }

// IsRemoved reports whether n has left its table.
func (n *Entry) IsRemoved() bool { return n.state.Load()&removed != 0 }

// IsExpired reports whether n has expired at the given instant.
func (n *Entry) IsExpired(now int64) bool { return n.Expiry != nil && n.Expiry.At.Load() <= now }

// Key returns the topic.
func (n *Entry) Key() string { return n.Msg.Topic }

// Changed returns the stamp of n, which is zero if it is not replicated.
func (n *Entry) Changed() hlc.Timestamp { return message.StateOf(&n.Msg.Message).Stamp }

// Expired, Size and Place complete the interface that a Tree requires.
func (n *Entry) Expired(wall int64) bool {
	return n.Expiry != nil && n.IsExpired(n.Expiry.Timer.Instant(wall))
}
func (n *Entry) Size() int     { return len(n.Msg.Payload) }
func (n *Entry) Place() *int32 { return &n.place }

func (n *Entry) startTimer() {
	if n.Expiry != nil {
		n.Expiry.Timer.Start()
	}
}

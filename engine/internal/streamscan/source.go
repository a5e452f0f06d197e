// Package streamscan reads a range of a stream, and lets concurrent reads share their pages. It never loads a page into the queue.
//
// The queue of a stream is some pages followed by deliveries in memory, and its offsets ascend. Messages enter only at the end, and
// leave only at the start. A scan therefore needs no other state than a range of offsets, and releases the stream's lock between its
// steps.
//
// Invariant: scans that each continue at the previous Batch.Next return every committed message that matches and has not been removed,
// once and in order. That holds with and without the cache, and while messages move to pages.
package streamscan

import (
	"context"
	"errors"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/internal/pagefile"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
)

// ErrPageGone says that a page cannot be read and has left its queue, so the next step finds what has replaced it.
var ErrPageGone = errors.New("the page has left its stream")

// Source is one stream, as one scan sees it.
type Source interface {
	// View calls x.Step while the stream is locked, unless the stream cannot be read.
	View(x *Scan) error
	// Pin keeps the file of a page until Unpin. The stream is locked.
	Pin(p *queue.Page) *queue.PageCopy
	// Unpin ends a step.
	Unpin(pages []*queue.PageCopy)
	// ReadPage returns the checked entries of a pinned page. They are valid until the next ReadPage or Unpin. more says that the next
	// page follows at once, so a buffer is worth keeping.
	ReadPage(ctx context.Context, p *queue.PageCopy, more bool) ([]pagefile.Entry, error)
	// ReadBlooms returns the Bloom filters of pinned pages of one file, or nil if it cannot read them.
	ReadBlooms(ctx context.Context, pages []*queue.PageCopy) []pagefile.Bloom
	// Clock returns the current time.
	Clock() Clock
	// OnCurrentClock returns a copy of m whose time is corrected for the steps of the clock since it was received.
	OnCurrentClock(m *message.Message) *message.Message
}

// Clock is a reading of the node's clocks, in nanoseconds.
type Clock struct {
	Now, Wall int64 // monotonic and Unix time
	Skew      int64 // see [queue.Page.Shift]
}

// View is a locked stream.
type View struct {
	ID        string
	Removed   uint64 // the offsets up to this one are gone
	Committed uint64 // the offsets up to this one may be read
	Pages     []*queue.Page
	Tail      *queue.Ring // the deliveries that follow the pages
}

// Node provides the memory and the timer of a Cache. Its methods must not wait for a scan.
type Node interface {
	// Budget returns the bytes of memory for all queues.
	Budget() int64
	// IsMemoryShort reports whether the node is under memory pressure.
	IsMemoryShort() bool
	// ScheduleSweep makes sure that [Cache.Sweep] is called no later than at the given instant.
	ScheduleSweep(at int64)
}

// Query is what a read asks for. It has no defaults, and its ranges exclude their ends. Nodes exchange it as JSON.
type Query struct {
	Filters    []string      `json:"filters,omitempty"`
	From       uint64        `json:"from"`
	To         uint64        `json:"to"`
	Since      int64         `json:"since"`
	Until      int64         `json:"until"`
	Backward   bool          `json:"backward,omitempty"`
	Limit      int           `json:"limit"`
	MaxBytes   int           `json:"max_bytes"`
	MaxPayload int           `json:"max_payload"`
	Wait       time.Duration `json:"wait,omitempty"`
}

// Batch is the result of a read, without its messages.
type Batch struct {
	ID        string `json:"id"`
	Count     int    `json:"count"`
	Next      uint64 `json:"next"`
	End       bool   `json:"end,omitempty"`
	Removed   uint64 `json:"removed,omitempty"`
	StreamEnd uint64 `json:"stream_end"`
}

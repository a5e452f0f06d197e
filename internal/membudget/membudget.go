// Package membudget keeps the decoding of messages, requests and files, and the building of responses, within the memory limit of the process.
//
// All of them follow one rule. Work is charged for the values that it builds. Work that needs more than [Small] waits
// for its turn in a [Budget]. Values that need more than [Ceiling] are refused.
package membudget

import (
	"context"
	"maps"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/semaphore"
)

// Small is the memory up to which decoding does not wait. It finishes so quickly that little of it runs at a time.
const Small = 1 << 20

// assumedLimit applies while the memory limit is unknown.
const assumedLimit = 4 << 30

// The budgets. Whoever has a reservation may only wait for a budget that is listed later, so there is no deadlock.
var (
	Responses = newBudget("responses") // the pages of lists, until their callers have read them
	Uploads   = newBudget("uploads")   // the files of imports
	Bodies    = newBudget("bodies")    // the text of other requests
	Requests  = newBudget("requests")  // the values of requests
	Messages  = newBudget("messages")  // the values of scripts, validations and rules

	All = []*Budget{Responses, Uploads, Bodies, Requests, Messages}
)

var limits struct {
	mu      sync.Mutex
	byOwner map[any]int64 // guarded by mu
	lowest  atomic.Int64  // 0 without an owner
}

// SetLimit records the memory limit of one node in bytes, or removes it if bytes is 0. The lowest limit applies.
func SetLimit(owner any, bytes int64) {
	limits.mu.Lock()
	defer limits.mu.Unlock()
	if limits.byOwner == nil {
		limits.byOwner = map[any]int64{}
	}
	if limits.byOwner[owner] = bytes; bytes == 0 {
		delete(limits.byOwner, owner)
	}
	var lowest int64
	if len(limits.byOwner) > 0 {
		lowest = slices.Min(slices.Collect(maps.Values(limits.byOwner)))
	}
	limits.lowest.Store(lowest)
}

// Limit returns the memory limit in bytes.
func Limit() int64 {
	if bytes := limits.lowest.Load(); bytes > 0 {
		return bytes
	}
	return assumedLimit
}

// Size returns the bytes of each budget.
func Size() int64 { return max(Limit()/8, 1) }

// Ceiling returns the most bytes that the values of one input may take.
func Ceiling() int64 { return Limit() / 4 }

// parts is the number of units in a budget. They are fractions, so that the limit can change while they are reserved.
const parts = 1 << 16

func partsOf(bytes int64) int64 {
	size := Size()
	return min((min(bytes, size)*parts+size-1)/size, parts)
}

// A Budget lets work begin in order of arrival, while the sum of its reservations is at most [Size].
type Budget struct {
	Name string

	free             *semaphore.Weighted
	waiting, delayed atomic.Int64
}

func newBudget(name string) *Budget { return &Budget{Name: name, free: semaphore.NewWeighted(parts)} }

// A Reservation is a part of a budget. The zero value is empty.
type Reservation struct {
	budget *Budget
	parts  int64
}

// Reserve waits until the budget has room for the given bytes. Work that is larger than the budget gets all of it, and so
// runs alone. The error is that of ctx.
func (b *Budget) Reserve(ctx context.Context, bytes int64) (Reservation, error) {
	n := partsOf(bytes)
	if !b.free.TryAcquire(n) {
		b.delayed.Add(1)
		b.waiting.Add(1)
		defer b.waiting.Add(-1)
		if err := b.free.Acquire(ctx, n); err != nil {
			return Reservation{}, err
		}
	}
	return Reservation{b, n}, nil
}

// TryReserve is Reserve for work that can do with less. It returns an empty reservation instead of waiting.
func (b *Budget) TryReserve(bytes int64) Reservation {
	if n := partsOf(bytes); b.free.TryAcquire(n) {
		return Reservation{b, n}
	}
	return Reservation{}
}

// Share returns the least that a turn reserves, so that slow work on messages has at most one goroutine for each CPU.
func Share() int64 { return max(Size()/int64(max(runtime.GOMAXPROCS(0), 2)), Small) }

// AwaitTurn waits until the node has a CPU and the given memory for slow work on a message. The caller releases the result.
func AwaitTurn(bytes int64) Reservation {
	r, _ := Messages.Reserve(context.Background(), max(bytes, Share())) // this context never ends
	return r
}

// Stats returns how many reservations are waiting, and how many have had to wait.
func (b *Budget) Stats() (waiting, delayed int64) { return b.waiting.Load(), b.delayed.Load() }

// IsEmpty reports whether r reserves nothing.
func (r *Reservation) IsEmpty() bool { return r.parts == 0 }

// Shrink returns what exceeds the given bytes to the budget.
func (r *Reservation) Shrink(bytes int64) {
	if n := partsOf(bytes); n < r.parts {
		r.budget.free.Release(r.parts - n)
		r.parts = n
	}
}

// Release returns all of r to the budget. Further calls do nothing.
func (r *Reservation) Release() {
	if !r.IsEmpty() {
		r.Shrink(0)
	}
}

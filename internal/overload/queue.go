// Package overload holds the policy for the queues through which clients connect: finish what has begun, and delay or
// refuse what is new before it costs anything.
//
// The invariant is that a stage completes as much useful work above its capacity as at its capacity. Otherwise a fleet
// that reconnects all at once keeps itself out, because its retries cause the overload that makes them fail.
//
//   - A [Queue] orders the requests that wait for a worker.
//   - [Slots] limit the handshakes that wait for their peers.
//   - A [Pacer] slows an earlier stage down to the rate of a later one.
//   - A [Shedder] finds the requests that are too old to be useful.
//   - A [Monitor] tells the operator which stage is the limit.
//
// Times are nanoseconds on a monotonic clock of the caller's choice. Only Monitor is safe for concurrent use.
package overload

import (
	"container/list"
	"time"
)

const (
	// LongWait is the wait above which a queue counts as long. It is a small part of any client's timeout.
	LongWait = 250 * time.Millisecond
	// maxBegunTurns is how many requests of begun work may be served in a row while a new request waits.
	maxBegunTurns = 7
)

// A Request is an entry of a Queue. Its fields must not change while it is queued.
type Request struct {
	Value any
	// Begun means that the request continues earlier work, which is wasted unless the request is served.
	Begun bool
	// Key, unless it is empty, names new requests that must be served in the order of their arrival.
	Key string

	overtook     bool // it was served before an older request
	since        int64
	place, ofKey *list.Element
}

// Waited returns the time since r was last pushed.
func (r *Request) Waited(now int64) time.Duration { return time.Duration(now - r.since) }

// A Queue serves begun work first. It serves new requests in order while they wait briefly, and otherwise the newest
// first (adaptive LIFO), because the client of the oldest is about to give up. The zero value is an empty queue.
type Queue struct {
	begun, fresh list.List
	byKey        map[string]*list.List
	begunTurns   int
	owedTurns    int // turns that go to the oldest request although the queue is long
}

// Push adds r, which must not be queued.
func (q *Queue) Push(r *Request, now int64) {
	r.since = now
	r.place = q.listOf(r).PushBack(r)
	if r.Begun || r.Key == "" {
		return
	}
	if q.byKey == nil {
		q.byKey = map[string]*list.List{}
	}
	if q.byKey[r.Key] == nil {
		q.byKey[r.Key] = list.New()
	}
	r.ofKey = q.byKey[r.Key].PushBack(r)
}

// Pop removes and returns the request to serve next, or nil if there is none.
func (q *Queue) Pop(now int64) *Request {
	begunIsDue := q.begun.Len() > 0 && q.begunTurns < maxBegunTurns
	if begunIsDue || q.fresh.Len() == 0 {
		return q.PopBegun()
	}
	r := q.Oldest()
	if q.owedTurns > 0 {
		q.owedTurns--
	} else if q.IsLong(now) {
		r = requestAt(q.fresh.Back())
	}
	if r.ofKey != nil {
		r = requestAt(q.byKey[r.Key].Front())
	}
	r.overtook = r != q.Oldest()
	q.begunTurns = 0
	q.Remove(r)
	return r
}

// Compensate gives the oldest request a turn if the served request r has overtaken it without good reason. Clients that
// reconnect in a loop are always the newest, and would otherwise starve the patient ones.
func (q *Queue) Compensate(r *Request) {
	if r.overtook {
		r.overtook = false
		q.owedTurns++
	}
}

// PopBegun is Pop for a caller that cannot take new work.
func (q *Queue) PopBegun() *Request {
	r := requestAt(q.begun.Front())
	if r != nil {
		q.begunTurns = min(q.begunTurns+1, maxBegunTurns)
		q.Remove(r)
	}
	return r
}

// Remove takes r out of the queue, and reports whether it was queued.
func (q *Queue) Remove(r *Request) bool {
	if r.place == nil {
		return false
	}
	q.listOf(r).Remove(r.place)
	if r.ofKey != nil {
		same := q.byKey[r.Key]
		same.Remove(r.ofKey)
		if same.Len() == 0 {
			delete(q.byKey, r.Key)
		}
	}
	r.place, r.ofKey = nil, nil
	return true
}

// Overdue returns the latest new request with the given key if it has waited for longer than LongWait, and otherwise nil.
func (q *Queue) Overdue(key string, now int64) *Request {
	same := q.byKey[key]
	if same == nil || waitAt(same.Back(), now) <= LongWait {
		return nil
	}
	return requestAt(same.Back())
}

// Oldest returns the new request that has waited longest, or nil.
func (q *Queue) Oldest() *Request { return requestAt(q.fresh.Front()) }

// Len returns the number of queued requests.
func (q *Queue) Len() int { return q.begun.Len() + q.fresh.Len() }

// Wait returns how long the oldest request has waited.
func (q *Queue) Wait(now int64) time.Duration {
	return max(waitAt(q.begun.Front(), now), waitAt(q.fresh.Front(), now))
}

// IsLong reports whether a new request has waited for longer than LongWait.
func (q *Queue) IsLong(now int64) bool { return waitAt(q.fresh.Front(), now) > LongWait }

func (q *Queue) listOf(r *Request) *list.List {
	if r.Begun {
		return &q.begun
	}
	return &q.fresh
}

func requestAt(place *list.Element) *Request {
	if place == nil {
		return nil
	}
	return place.Value.(*Request)
}

func waitAt(place *list.Element, now int64) time.Duration {
	if place == nil {
		return 0
	}
	return requestAt(place).Waited(now)
}

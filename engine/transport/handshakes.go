package transport

import (
	"errors"
	"runtime"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/overload"
)

const (
	// handshakeGrace is how long a peer may take after the server's first flight before a waiting client can evict it.
	handshakeGrace = 3 * time.Second
	// maxRetryWait limits the time until new handshakes are tried again, because the cause of their wait may change.
	maxRetryWait = 100 * time.Millisecond

	// Go polls the network promptly only on a CPU that has nothing else to run. While workers use more than half
	// of the CPUs, they therefore pause after each slice of work.
	workerSlice = 4 * time.Millisecond
	workerPause = time.Millisecond
)

// errEvicted ends a handshake whose slot a newer one needs.
var errEvicted = errors.New("too many handshakes are in progress")

// handshakes limits the memory and the CPU time of TLS handshakes and upgrades, by the policy of package overload.
//
// A connection has a slot of arrived until the first step of its TLS handshake is computed, and one of begun afterward.
// Only the first kind is evicted without a grace period, and it has cost almost nothing.
type handshakes struct {
	epoch time.Time
	pace  func() time.Duration // see engine.Admission.Pace
	wg    sync.WaitGroup       // tracks the workers

	mu             sync.Mutex // guards the fields below, and those of all entries
	arrived, begun overload.Slots
	steps          overload.Queue
	shedder        overload.Shedder
	workers, cpus  int
	permitted      bool        // pace has permitted the next new handshake
	retry          *time.Timer // set while new handshakes wait for a slot or for pace
	abandoned      int64
	closed         bool
}

// A handshakeEntry is one connection of handshakes.
type handshakeEntry struct {
	close   func() // closes the connection without blocking
	run     func() // the queued step
	slot    overload.Slot
	request overload.Request
	evicted bool
}

func newHandshakes(limit int, pace func() time.Duration) *handshakes {
	return &handshakes{
		epoch: time.Now(), pace: pace, cpus: runtime.GOMAXPROCS(0),
		arrived: overload.Slots{Limit: 2 * limit}, begun: overload.Slots{Limit: limit, Grace: handshakeGrace},
	}
}

func (hs *handshakes) now() int64 { return int64(time.Since(hs.epoch)) }

// add registers a new connection. It may evict another one.
func (hs *handshakes) add(closeConn func()) *handshakeEntry {
	e := &handshakeEntry{close: closeConn}
	e.slot.Value, e.request.Value = e, e
	hs.mu.Lock()
	defer hs.mu.Unlock()
	if hs.closed {
		e.close()
	} else {
		hs.takeSlot(&hs.arrived, e)
	}
	return e
}

// takeSlot gives e one of slots. hs.mu is held.
func (hs *handshakes) takeSlot(slots *overload.Slots, e *handshakeEntry) {
	if slot := slots.Evict(hs.now()); slot != nil {
		hs.evict(slot.Value.(*handshakeEntry))
	}
	slots.Take(&e.slot, hs.now())
}

// evict closes the connection of e. hs.mu is held.
func (hs *handshakes) evict(e *handshakeEntry) {
	e.evicted = true
	hs.abandoned++
	hs.arrived.Release(&e.slot)
	hs.withdraw(e)
	e.close()
}

// spreadRetries is called when even the newest client has waited long. Devices that failed together retry in waves, between
// which only stale ones are left. Turning a few away early brings them back in time to fill that gap. hs.mu is held.
func (hs *handshakes) spreadRetries() {
	const perHandshake = 2
	for range perHandshake {
		if r := hs.steps.Oldest(); r != nil && hs.shedder.Reject(hs.now(), r.Waited(hs.now())) {
			hs.evict(r.Value.(*handshakeEntry))
		}
	}
}

// withdraw takes the first step of e out of the queue, and reports whether it was queued. hs.mu is held.
func (hs *handshakes) withdraw(e *handshakeEntry) bool {
	return !e.request.Begun && hs.steps.Remove(&e.request)
}

// remove ends the entry of a handshake with the result err. It returns the error to report.
func (hs *handshakes) remove(e *handshakeEntry, err error) error {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	if hs.withdraw(e) {
		hs.shedder.NoteLeft(hs.now(), e.request.Waited(hs.now()))
		hs.abandoned++
	}
	hs.arrived.Release(&e.slot)
	if hs.begun.Release(&e.slot) {
		hs.startWorker()
	}
	if e.evicted {
		return errEvicted
	}
	return err
}

// isDelayed reports whether the first step of e is waiting in a long queue.
func (hs *handshakes) isDelayed(e *handshakeEntry) bool {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	return !e.request.Begun && hs.steps.IsLong(hs.now())
}

// submit has a worker call run, which computes a step of the TLS handshake. A first step is dropped if its connection
// ends meanwhile. A later step always runs, so that it can release the handshake, unless submit returns false.
func (hs *handshakes) submit(e *handshakeEntry, run func()) bool {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	if hs.closed || e.evicted {
		return false
	}
	e.run = run
	hs.steps.Push(&e.request, hs.now())
	hs.startWorker()
	return true
}

// startWorker starts a worker if a CPU is free and a step can run. hs.mu is held.
func (hs *handshakes) startWorker() {
	if hs.closed || hs.workers >= hs.cpus {
		return
	}
	if run := hs.popStep(); run != nil {
		hs.workers++
		hs.wg.Go(func() { hs.work(run) })
	}
}

// popStep returns the next step that can run, or nil. hs.mu is held.
func (hs *handshakes) popStep() func() {
	var r *overload.Request
	if hs.steps.Len() > 0 && hs.mayBegin() {
		r = hs.steps.Pop(hs.now())
	} else {
		r = hs.steps.PopBegun()
	}
	if r == nil {
		return nil
	}
	e := r.Value.(*handshakeEntry)
	if !r.Begun {
		r.Begun, hs.permitted = true, false
		hs.arrived.Release(&e.slot)
		hs.takeSlot(&hs.begun, e)
		if !hs.shedder.IsActive(hs.now()) { // the oldest clients can still use their turns
			hs.steps.Compensate(r)
		} else if r.Waited(hs.now()) > overload.LongWait {
			hs.spreadRetries()
		}
	}
	return e.run
}

// mayBegin reports whether a new handshake can begin. If none can, it schedules another attempt. hs.mu is held.
func (hs *handshakes) mayBegin() bool {
	if hs.closed {
		return false
	}
	wait := hs.begun.Wait(hs.now())
	if wait == 0 && !hs.permitted {
		wait = hs.pace()
		hs.permitted = wait == 0
	}
	if wait > 0 && hs.retry == nil {
		hs.retry = time.AfterFunc(min(wait, maxRetryWait), func() {
			hs.mu.Lock()
			defer hs.mu.Unlock()
			hs.retry = nil
			hs.startWorker()
		})
	}
	return wait == 0
}

// work runs steps until none is left. Other goroutines get the CPU between any two steps, so connected clients and the
// cluster's heartbeats come first.
func (hs *handshakes) work(run func()) {
	sliceStart := time.Now()
	for crowded := false; run != nil; run, crowded = hs.nextStep() {
		if crowded && time.Since(sliceStart) >= workerSlice {
			time.Sleep(workerPause)
			sliceStart = time.Now()
		}
		run()
		runtime.Gosched()
	}
}

// nextStep returns a worker's next step, or nil if the worker must end. crowded means that workers use most of the CPUs.
func (hs *handshakes) nextStep() (run func(), crowded bool) {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	run = hs.popStep()
	if run == nil {
		hs.workers--
		return nil, false
	}
	hs.startWorker()
	return run, hs.workers > hs.cpus/2
}

func (hs *handshakes) load() overload.Load {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	return overload.Load{Waiting: hs.steps.Len(), Abandoned: hs.abandoned, Congested: hs.steps.IsLong(hs.now())}
}

// close closes the connections of all entries. The workers end when they have run the remaining steps of begun handshakes.
func (hs *handshakes) close() {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	hs.closed = true
	if hs.retry != nil {
		hs.retry.Stop()
	}
	for _, e := range append(hs.arrived.Values(), hs.begun.Values()...) {
		e.(*handshakeEntry).close()
	}
}

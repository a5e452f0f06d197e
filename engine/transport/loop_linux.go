package transport

import (
	"errors"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// loops holds the event loops of a driver and the table of their sockets.
type loops struct {
	d     *Driver
	all   []*loop
	table sockTable
	gens  atomic.Uint32
	maxFD atomic.Int64 // descriptors from this number up are reserved
	wg    sync.WaitGroup

	// priorityUntil is when the last request for priority expires, counted from origin. It concerns all loops, because any of them
	// may have output for that subscriber.
	priorityUntil atomic.Int64
	origin        time.Time
}

// A loop is one goroutine that waits for its sockets and feeds their input to the engine. Only that goroutine uses
// the fields that are neither atomic nor guarded by a mutex.
type loop struct {
	ls        *loops
	epfd      int
	outer     *os.File // an epoll set that contains only epfd; Go's poller watches it
	outerFD   int
	unwatched bool // epfd is currently disabled in outer
	raw       syscall.RawConn
	wakeFD    int
	batch     *engine.Batch
	buf       []byte
	events    []syscall.EpollEvent
	priority  prioritySet
	count     atomic.Int64 // number of sockets, used to balance new ones

	plain     []byte  // decrypted input; allocated on first use
	records   []byte  // lent to the TLS connection that is being read; allocated on first use
	answer    []byte  // scratch buffer for codec replies
	drained   []*sock // sockets that became writable in this round
	timed     []timer // sockets that have a deadline
	paused    []*acceptor
	swept     time.Time
	timing    bool // a read deadline is set on outer
	exhausted bool // the last round fully read its only event, so epoll has nothing more
	more      bool // the engine has more output to produce without new input
	ended     bool
	accepts   map[int32]*acceptor

	busySince atomic.Int64 // when the goroutine was last unparked, counted from loops.origin; 0 while it is parked

	asleep atomic.Bool // the goroutine is parked or about to park
	// wakeMu keeps wakeFD open during a write. It is not mu, because the woken loop needs that at once.
	wakeMu   sync.RWMutex
	isClosed bool // under wakeMu

	mu       sync.Mutex
	posted   []*sock  // under mu: sockets with pending requests
	tasks    []func() // under mu
	stopping bool     // under mu
	hasWork  atomic.Bool
}

// A timer closes a socket that is still in the given phase at the given time.
type timer struct {
	s     *sock
	phase phase
	at    time.Time
}

// sweepEvery is how often a loop checks its deadlines and paused listeners, while it has any.
const sweepEvery = 250 * time.Millisecond

// eventsAtOnce limits the events in a round, and so the delay before the round's output is written.
const eventsAtOnce = 256

func startLoops(d *Driver) (*loops, error) {
	n := d.opts.Loops
	if n == 0 {
		_, usable := d.files.limits()
		n = defaultLoops(runtime.GOMAXPROCS(0), usable, d.opts.MemoryLimit)
	}
	ls := &loops{d: d, origin: time.Now()}
	ls.limitFiles()
	for range n {
		l, err := ls.open()
		if err != nil {
			for _, l := range ls.all {
				l.close()
			}
			return nil, err
		}
		ls.all = append(ls.all, l)
	}
	for _, l := range ls.all {
		ls.wg.Go(l.run)
	}
	return ls, nil
}

// defaultLoops leaves one CPU to the kernel's network processing, the store and the API. Loops that share a CPU form
// smaller batches and move messages between CPU caches. See DESIGN.md.
func defaultLoops(procs, descriptors int, memory uint64) int {
	n := min(procs-1, descriptors/descriptorsPerLoop)
	if memory > 0 {
		n = int(min(uint64(n), memory/memoryPerLoop))
	}
	return max(1, n)
}

// A loop uses four descriptors and up to about 1 MiB. The default number of loops takes at most a sixteenth of either limit.
const descriptorsPerLoop, memoryPerLoop = 64, 16 << 20

func (ls *loops) open() (*loop, error) {
	epfd, err := syscall.EpollCreate1(syscall.EPOLL_CLOEXEC)
	if err != nil {
		return nil, err
	}
	wake, _, errno := syscall.Syscall(syscall.SYS_EVENTFD2, 0, syscall.O_CLOEXEC|syscall.O_NONBLOCK, 0)
	if errno != 0 {
		return nil, errors.Join(errno, syscall.Close(epfd))
	}
	outer, err := syscall.EpollCreate1(syscall.EPOLL_CLOEXEC)
	if err == nil {
		err = syscall.SetNonblock(outer, true) // Go's poller accepts only non-blocking descriptors
	}
	if err != nil {
		return nil, errors.Join(err, syscall.Close(epfd), syscall.Close(int(wake)))
	}
	l := &loop{ls: ls, epfd: epfd, outer: os.NewFile(uintptr(outer), "epoll"), outerFD: outer, wakeFD: int(wake), batch: ls.d.eng.NewBatch(),
		buf: make([]byte, ls.d.opts.ReadBuffer), events: make([]syscall.EpollEvent, eventsAtOnce),
		accepts: map[int32]*acceptor{}}
	l.priority.epfd, err = syscall.EpollCreate1(syscall.EPOLL_CLOEXEC)
	if err == nil {
		// Setting a deadline fails if Go's poller rejected the descriptor, in which case the loop could never park.
		err = l.outer.SetReadDeadline(time.Time{})
	}
	if err == nil {
		l.raw, err = l.outer.SyscallConn()
	}
	if err != nil {
		l.close()
		return nil, err
	}
	errno = epollControl(epfd, syscall.EPOLL_CTL_ADD, l.wakeFD, syscall.EPOLLIN, 0)
	if errno == 0 {
		errno = epollControl(outer, syscall.EPOLL_CTL_ADD, epfd, syscall.EPOLLIN, 0)
	}
	if errno != 0 {
		l.close()
		return nil, errno
	}
	return l, nil
}

// watch enables or disables the loop's events in Go's poller. While the loop is busy it polls by itself, and Go's
// poller would wake a thread for each event in vain. After enabling them, the loop must poll once more for events
// that arrived earlier.
func (l *loop) watch(on bool) {
	events := uint32(0)
	if on {
		events = syscall.EPOLLIN
	}
	// This fails only on closed descriptors, and these are open.
	_ = epollControl(l.outerFD, syscall.EPOLL_CTL_MOD, l.epfd, events, 0)
	l.unwatched = !on
}

func (l *loop) close() {
	l.wakeMu.Lock()
	defer l.wakeMu.Unlock()
	l.isClosed = true
	_ = l.outer.Close() // these descriptors hold no data to lose
	_ = syscall.Close(l.epfd)
	_ = syscall.Close(l.priority.epfd)
	_ = syscall.Close(l.wakeFD)
}

// stop makes the loops close their sockets and exit, and waits for them.
func (ls *loops) stop() {
	for _, l := range ls.all {
		l.mu.Lock()
		l.stopping = true
		l.hasWork.Store(true)
		l.mu.Unlock()
		l.wake()
	}
	ls.wg.Wait()
}

func (ls *loops) limitFiles() {
	_, usable := ls.d.files.limits()
	ls.maxFD.Store(int64(usable))
}

func (ls *loops) count() int { return len(ls.all) }

// least returns the loop with the fewest sockets.
func (ls *loops) least() *loop {
	best := ls.all[0]
	for _, l := range ls.all[1:] {
		if l.count.Load() < best.count.Load() {
			best = l
		}
	}
	return best
}

func (l *loop) run() {
	defer l.close()
	defer l.busySince.Store(0)
	l.batch.FlushRound() // tells the engine that the Batch belongs to an event loop
	for !l.ended {
		if l.timing = l.needsSweep(); l.timing {
			// This fails only on a closed descriptor, and this one is open.
			_ = l.outer.SetReadDeadline(time.Now().Add(sweepEvery))
		}
		if err := l.raw.Read(l.rounds); err != nil { // the deadline has passed
			l.noteBusy()
			l.round(0)
		}
		if l.timing {
			_ = l.outer.SetReadDeadline(time.Time{}) // as above
		}
	}
}

// rounds is the callback of RawConn.Read. It runs rounds until no work is left and returns false, which parks the
// goroutine in Go's poller until the next event. It returns true when the loop has ended or its deadline must change.
// A blocking epoll_wait would let the scheduler take the thread's P away, which at low rates costs more than the
// messages do.
//
// After a round with several events, rounds polls once more before parking. After a single event whose input was
// fully read, it parks at once. See DESIGN.md.
func (l *loop) rounds(uintptr) (done bool) {
	l.asleep.Store(false)
	l.noteBusy()
	for {
		n := epollNow(l.epfd, l.events)
		if n > 0 || l.more || l.hasWork.Load() {
			if n > 1 && !l.unwatched {
				l.watch(false)
			}
			l.round(n)
			if l.ended || l.needsSweep() != l.timing {
				return true
			}
			if l.more {
				runtime.Gosched()
			}
			if l.more || !l.exhausted {
				continue
			}
		}
		if l.unwatched {
			l.watch(true)
			continue
		}
		l.asleep.Store(true)
		if !l.hasWork.Load() {
			l.busySince.Store(0)
			return false
		}
		l.asleep.Store(false)
	}
}

func (l *loop) noteBusy() { l.busySince.Store(max(int64(time.Since(l.ls.origin)), 1)) }

// round handles the first n events, runs the work posted by other goroutines, and writes the resulting output.
func (l *loop) round(n int) {
	l.exhausted, l.priority.hasRead = false, false
	for _, ev := range l.events[:n] {
		l.handle(ev)
		if l.priority.input >= turnInput {
			l.yieldToSubscribers()
		}
	}
	l.exhausted = l.exhausted && n == 1
	if l.hasWork.Load() {
		l.ended = l.work()
		l.serveRequestedTurn()
		l.exhausted = false // the event masks may have changed; see repoll
	}
	l.more = l.batch.FlushRound()
	if len(l.drained) > 0 {
		l.disarm()
	}
	if l.needsSweep() {
		l.sweep()
	}
	if l.ended {
		l.closeAll()
		l.batch.Flush()
	}
}

// needsSweep reports whether the loop has deadlines or paused listeners to check.
func (l *loop) needsSweep() bool { return len(l.timed)+len(l.paused) > 0 }

// wake unparks the loop. Any goroutine may call it after posting work. An event can let the loop end meanwhile, and the number
// of its descriptor may then belong to any socket or file.
func (l *loop) wake() {
	if !l.asleep.CompareAndSwap(true, false) {
		return
	}
	l.wakeMu.RLock()
	defer l.wakeMu.RUnlock()
	if !l.isClosed {
		one := [8]byte{0: 1, 7: 1} // nonzero in either byte order
		rawWrite(l.wakeFD, one[:])
	}
}

// repoll makes the loop poll again before it parks. This is needed after adding an event to a socket's mask: if the
// socket is still on epoll's ready list from the last poll, epoll does not signal the new event.
func (l *loop) repoll() {
	l.mu.Lock()
	l.hasWork.Store(true)
	l.mu.Unlock()
	l.wake()
}

// post asks the loop's goroutine to handle the pending requests of s.
func (l *loop) post(s *sock) {
	l.mu.Lock()
	l.posted = append(l.posted, s)
	l.hasWork.Store(true)
	l.mu.Unlock()
	l.wake()
}

// do schedules f on the loop's goroutine. If the loop is stopping, it does nothing and returns false.
func (l *loop) do(f func()) bool {
	l.mu.Lock()
	if l.stopping {
		l.mu.Unlock()
		return false
	}
	l.tasks = append(l.tasks, f)
	l.hasWork.Store(true)
	l.mu.Unlock()
	l.wake()
	return true
}

// work runs the tasks and socket requests that other goroutines have posted.
func (l *loop) work() (stopping bool) {
	l.mu.Lock()
	posted, tasks := l.posted, l.tasks
	l.posted, l.tasks = nil, nil
	stopping = l.stopping
	l.hasWork.Store(false)
	l.mu.Unlock()
	for _, f := range tasks {
		f()
	}
	for _, s := range posted {
		s.handleRequests()
	}
	return stopping
}

// scratch returns a buffer that can hold the plaintext of one TLS record.
func (l *loop) scratch() []byte {
	if l.plain == nil {
		l.plain = make([]byte, 16<<10)
	}
	return l.plain
}

// recordBuffer returns the buffer in which TLS connections decrypt their records.
func (l *loop) recordBuffer() []byte {
	if l.records == nil {
		l.records = make([]byte, recordBufferSize)
	}
	return l.records
}

func (l *loop) handle(ev syscall.EpollEvent) {
	if ev.Pad == 0 {
		if a := l.accepts[ev.Fd]; a != nil {
			a.accept()
		} else if int(ev.Fd) == l.wakeFD {
			var b [8]byte
			rawRead(l.wakeFD, b[:])
		}
		return
	}
	s := l.sockOf(ev)
	if s == nil {
		return
	}
	if l.priority.hasRead && s.isHeld() {
		ev.Events &^= inputEvents
	}
	if ev.Events&syscall.EPOLLOUT != 0 {
		s.drain()
	}
	if ev.Events&^uint32(syscall.EPOLLOUT) != 0 {
		s.input(ev.Events)
	}
}

// sockOf returns the socket of an event, or nil. Earlier in this round the socket may have been closed and its descriptor reused.
// The generation detects that.
func (l *loop) sockOf(ev syscall.EpollEvent) *sock {
	if s := l.ls.table.get(int(ev.Fd)); s != nil && s.gen == uint32(ev.Pad) && s.loop == l {
		return s
	}
	return nil
}

// disarm removes EPOLLOUT from the sockets that have no output left.
func (l *loop) disarm() {
	for i, s := range l.drained {
		s.mu.Lock()
		if s.flags&(gone|full) == 0 && s.flags&wantOut != 0 {
			s.arm(s.flags &^ wantOut)
		}
		s.mu.Unlock()
		l.drained[i] = nil
	}
	l.drained = l.drained[:0]
}

// sweep closes the sockets whose deadline has passed and resumes paused listeners.
func (l *loop) sweep() {
	now := time.Now()
	if now.Sub(l.swept) < sweepEvery {
		return
	}
	l.swept = now
	keep := l.timed[:0]
	for _, t := range l.timed {
		switch {
		case t.s.phase != t.phase: // the socket left that phase in time
		case now.After(t.at):
			t.s.end(os.ErrDeadlineExceeded)
		default:
			keep = append(keep, t)
		}
	}
	clear(l.timed[len(keep):])
	l.timed = keep
	paused := l.paused
	l.paused = nil
	for _, a := range paused {
		a.resume()
	}
}

// closeAll closes every socket of the loop when the driver shuts down.
func (l *loop) closeAll() {
	for _, a := range l.accepts {
		a.close()
	}
	l.ls.table.each(func(s *sock) {
		if s.loop == l {
			s.end(nil)
		}
	})
}

// maxFiles is the size of the socket table. Connections never use more descriptors, even if the process limit is
// higher.
const maxFiles = tableChunks * tableChunk

const (
	tableChunks = 4096
	tableChunk  = 512
)

// A sockTable maps descriptors to sockets. It is safe for concurrent use.
type sockTable struct {
	mu     sync.Mutex // held while adding a chunk
	chunks [tableChunks]atomic.Pointer[[tableChunk]atomic.Pointer[sock]]
}

func (t *sockTable) get(fd int) *sock {
	if c := t.chunks[fd/tableChunk].Load(); c != nil {
		return c[fd%tableChunk].Load()
	}
	return nil
}

func (t *sockTable) set(fd int, s *sock) {
	c := t.chunks[fd/tableChunk].Load()
	if c == nil {
		t.mu.Lock()
		if c = t.chunks[fd/tableChunk].Load(); c == nil {
			c = new([tableChunk]atomic.Pointer[sock])
			t.chunks[fd/tableChunk].Store(c)
		}
		t.mu.Unlock()
	}
	c[fd%tableChunk].Store(s)
}

func (t *sockTable) each(f func(*sock)) {
	for i := range t.chunks {
		c := t.chunks[i].Load()
		if c == nil {
			continue
		}
		for j := range c {
			if s := c[j].Load(); s != nil {
				f(s)
			}
		}
	}
}

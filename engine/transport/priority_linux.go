package transport

import (
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"
)

// prioritySet is a second epoll set with the sockets of subscribers that are behind. A busy loop serves them between its other
// reads. They stay in the main set too, so this one can be edge-triggered, and may ignore any event.
type prioritySet struct {
	epfd     int
	dueSince atomic.Int64 // since when events are known to wait for the end of a turn, or 0
	until    atomic.Int64 // like loops.priorityUntil, for this set

	input   int           // bytes read since the last turn, and readCost for each read
	nextAt  time.Duration // the earliest time for the next turn, counted from loops.origin
	hasRead bool          // a turn has read a socket in this round, so the round's events may be outdated
	events  [64]syscall.EpollEvent
}

const (
	// turnInput is the input after which the set gets a turn. A loop with less work reaches every socket soon enough.
	turnInput = 64 << 10
	readCost  = 256
	// maxTurnRatio limits the time that a loop yields to subscribers, as a multiple of the time for all other sockets.
	maxTurnRatio = 4

	// A loop whose turn is due for longer than overdueTurn lacks CPU time, so the other busy loops pause. After stuckTurn they
	// continue, because one blocked loop must not stop the node.
	overdueTurn = 2 * time.Millisecond
	stuckTurn   = 250 * time.Millisecond

	edgeTriggered = 1 << 31 // syscall.EPOLLET is negative on some systems
)

// Prioritize has the loop serve s ahead of other sockets for at least d, or ends that if d is 0. Any goroutine may call it.
func (s *sock) Prioritize(d time.Duration) {
	l, op := s.loop, syscall.EPOLL_CTL_DEL
	if d > 0 {
		op = syscall.EPOLL_CTL_ADD
		until := int64(l.ls.now() + d)
		l.priority.until.Store(until)
		l.ls.priorityUntil.Store(until)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.flags&gone == 0 {
		// A renewal fails with EEXIST. After any other error, the main set still serves the socket.
		_ = epollControl(l.priority.epfd, op, int(s.fd), syscall.EPOLLIN|syscall.EPOLLOUT|edgeTriggered, s.gen)
	}
}

func (ls *loops) now() time.Duration { return time.Since(ls.origin) }

// yieldToSubscribers lets the subscribers that are behind catch up, on this loop and on the others, before l reads more.
func (l *loop) yieldToSubscribers() {
	l.priority.input = 0
	began := l.ls.now()
	if began < l.priority.nextAt || int64(began) > l.ls.priorityUntil.Load() {
		return
	}
	l.servePriority()
	for _, other := range l.ls.all {
		for other != l && other.requestTurn(l.ls.now()) {
			time.Sleep(overdueTurn / 10)
			l.serveRequestedTurn() // the other loop may be waiting for this one
		}
	}
	ended := l.ls.now()
	l.priority.input, l.priority.nextAt = 0, ended+(ended-began)/maxTurnRatio
}

// requestTurn asks l to serve its priority set if that has events, and reports whether l is overdue. Other loops call it.
func (l *loop) requestTurn(now time.Duration) (overdue bool) {
	p := &l.priority
	if since := time.Duration(p.dueSince.Load()); since != 0 {
		return now-since > overdueTurn && now-since < stuckTurn
	}
	if int64(now) <= p.until.Load() {
		l.mu.Lock() // keeps a loop that stops from closing its descriptors meanwhile
		defer l.mu.Unlock()
		if !l.stopping && p.hasEvents() && p.dueSince.CompareAndSwap(0, int64(now)) {
			l.hasWork.Store(true)
			l.wake()
		}
	}
	return false
}

// hasEvents reports whether the set has events, without consuming them.
func (p *prioritySet) hasEvents() bool {
	request := struct {
		fd             int32
		events, result int16
	}{fd: int32(p.epfd), events: syscall.EPOLLIN}
	var timeout syscall.Timespec
	n, _, _ := syscall.RawSyscall6(syscall.SYS_PPOLL, uintptr(unsafe.Pointer(&request)), 1, uintptr(unsafe.Pointer(&timeout)), 0, 0, 0)
	return n == 1
}

func (l *loop) serveRequestedTurn() {
	if l.priority.dueSince.Load() != 0 {
		l.servePriority()
	}
}

// servePriority gives the priority set its turn, and writes all output so far.
func (l *loop) servePriority() {
	p, began := &l.priority, l.ls.now()
	n := epollNow(p.epfd, p.events[:])
	if n > 0 {
		p.dueSince.CompareAndSwap(0, int64(began))
	}
	for _, ev := range p.events[:n] {
		s := l.sockOf(ev)
		if s == nil || s.phase != established {
			continue
		}
		if ev.Events&syscall.EPOLLOUT != 0 {
			s.drain()
		}
		if ev.Events&syscall.EPOLLIN != 0 && !s.isHeld() {
			p.hasRead = true
			s.input(syscall.EPOLLIN)
		}
	}
	l.batch.FlushRound() // the end of the round asks again whether there is more
	l.exhausted = false
	p.dueSince.Store(0)
}

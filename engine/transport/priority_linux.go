package transport

import (
	"syscall"
	"time"
)

// prioritySet is a second epoll set with the sockets of subscribers that are behind. A busy loop serves them between its other
// reads. They stay in the main set too, so this one can be edge-triggered, and may ignore any event.
type prioritySet struct {
	epfd    int
	input   int           // bytes read since the last turn, and readCost for each read
	nextAt  time.Duration // the earliest time for the next turn, counted from loops.origin
	hasRead bool          // a turn has read a socket in this round, so the round's events may be outdated
	events  [64]syscall.EpollEvent
}

const (
	// turnInput is the input after which the set gets a turn. A loop with less work reaches every socket soon enough.
	turnInput = 64 << 10
	readCost  = 256
	// maxTurnRatio limits the time for the set, as a multiple of the time for all other sockets.
	maxTurnRatio = 4

	edgeTriggered = 1 << 31 // syscall.EPOLLET is negative on some systems
)

// Prioritize has the loop serve s ahead of other sockets for at least d, or ends that if d is 0. Any goroutine may call it.
func (s *sock) Prioritize(d time.Duration) {
	l, op := s.loop, syscall.EPOLL_CTL_DEL
	if d > 0 {
		op = syscall.EPOLL_CTL_ADD
		l.ls.priorityUntil.Store(int64(time.Since(l.ls.origin) + d))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.flags&gone == 0 {
		// A renewal fails with EEXIST. After any other error, the main set still serves the socket.
		_ = epollControl(l.priority.epfd, op, int(s.fd), syscall.EPOLLIN|syscall.EPOLLOUT|edgeTriggered, s.gen)
	}
}

// servePriority gives the priority set its turn, and writes all output so far.
func (l *loop) servePriority() {
	p := &l.priority
	p.input = 0
	began := time.Since(l.ls.origin)
	if began < p.nextAt || int64(began) > l.ls.priorityUntil.Load() {
		return
	}
	for _, ev := range p.events[:epollNow(p.epfd, p.events[:])] {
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
	ended := time.Since(l.ls.origin)
	p.nextAt = ended + (ended-began)/maxTurnRatio
}

package transport

import (
	"errors"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/overload"
)

var errStale = errors.New("the client has waited too long for max_conn_rate")

// These are states of the kernel's tcp_states.h.
const (
	tcpClose     = 7
	tcpCloseWait = 8
)

// backlog follows the kernel's accept queue of a listener that has reached its connection rate limit. Without it, the
// whole rate would go to clients that have given up.
type backlog struct {
	shedder   overload.Shedder // loop goroutine only
	waiting   atomic.Int64     // the length of the queue at the last pause; 0 once it has emptied
	abandoned atomic.Int64
}

// measure records the length of the queue of a listening socket, which Linux reports in place of unacknowledged segments.
func (b *backlog) measure(fd int) { b.waiting.Store(int64(tcpInfo(fd).Unacked)) }

// A backlogVerdict says what to do with an accepted connection.
type backlogVerdict int

const (
	backlogServe backlogVerdict = iota
	backlogStale                // it is too old to be served
	backlogGone                 // its peer has left nothing to serve, as a health probe does
)

// judge examines a connection that may have waited in the queue.
func (b *backlog) judge(fd int, now int64) backlogVerdict {
	if b.waiting.Load() == 0 {
		return backlogServe
	}
	info := tcpInfo(fd)
	switch {
	case info.State == tcpClose: // the time of a reset is not recorded, so it says nothing about a timeout
		return backlogGone
	case info.State == tcpCloseWait && !hasInput(fd):
		return backlogGone
	case info.State == tcpCloseWait: // the last acknowledgment came with the FIN
		b.shedder.NoteLeft(now, (time.Duration(info.Last_data_recv)-time.Duration(info.Last_ack_recv))*time.Millisecond)
	}
	// The broker has sent nothing, so the time since the last data sent is the age of the connection.
	if !b.shedder.Reject(now, time.Duration(info.Last_data_sent)*time.Millisecond) {
		return backlogServe
	}
	b.abandoned.Add(1)
	return backlogStale
}

func hasInput(fd int) bool {
	var first [1]byte
	n, _, _ := syscall.Recvfrom(fd, first[:], syscall.MSG_PEEK|syscall.MSG_DONTWAIT) // n is negative after an error
	return n > 0
}

func (b *backlog) load() overload.Load {
	waiting := int(b.waiting.Load())
	return overload.Load{Waiting: waiting, Abandoned: b.abandoned.Load(), Congested: waiting > 0}
}

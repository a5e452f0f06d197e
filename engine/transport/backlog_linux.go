package transport

import (
	"errors"
	"sync/atomic"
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

// reject reports whether an accepted connection is too old to be served.
func (b *backlog) reject(fd int, now int64) bool {
	if b.waiting.Load() == 0 {
		return false
	}
	info := tcpInfo(fd)
	// The broker has sent nothing, so the time since the last data sent is the age of the connection.
	waited := time.Duration(info.Last_data_sent) * time.Millisecond
	var leftAfter time.Duration
	switch info.State {
	case tcpCloseWait: // the last acknowledgment came with the FIN
		leftAfter = (time.Duration(info.Last_data_recv) - time.Duration(info.Last_ack_recv)) * time.Millisecond
	case tcpClose: // the time of a reset is not recorded
		leftAfter = waited
	}
	b.shedder.NoteLeft(now, leftAfter)
	if !b.shedder.Reject(now, waited) {
		return false
	}
	b.abandoned.Add(1)
	return true
}

func (b *backlog) load() overload.Load {
	waiting := int(b.waiting.Load())
	return overload.Load{Waiting: waiting, Abandoned: b.abandoned.Load(), Congested: waiting > 0}
}

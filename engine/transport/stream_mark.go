package transport

import (
	"sync/atomic"
	"time"
)

// Only the reader of a stream knows whether its Read has returned. A takeover therefore interrupts the reader, which then reads without
// blocking until it finds no more input.

const (
	// markWait is how long the reader waits for marked input if it cannot count that input.
	markWait = time.Millisecond
	// A client that keeps sending has passed the mark after the counted bytes plus maxBuffered, which covers what TLS has
	// taken from the socket. Without a count, it has passed the mark after maxUncounted bytes.
	maxBuffered, maxUncounted = 64 << 10, 4 << 20
)

// An inputMark is the end of the input that had arrived at some time.
type inputMark struct {
	left  int // an upper bound on the bytes before the mark; used by the reader
	isFed atomic.Bool
}

// MarkInput returns a function that reports whether the engine has got the input that has arrived so far. The engine calls it for a
// takeover, from any goroutine, and not again before that function has returned true.
func (s *stream) MarkInput() (isFed func() bool) {
	m := &inputMark{left: maxUncounted}
	if n, known := unreadOf(s.socket); known {
		m.left = n + maxBuffered
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closing {
		s.mark.Store(m)
		_ = s.nc.SetReadDeadline(time.Now()) // fails only on a closed connection
	}
	return m.isFed.Load
}

// receive reads from the connection. The engine has got the result of every earlier call.
func (s *stream) receive(p []byte) (int, error) {
	for {
		m := s.mark.Load()
		if m == nil {
			n, err := s.nc.Read(p)
			if err == nil || !isTimeout(err) || s.mark.Load() == nil {
				return n, err
			}
			if n > 0 {
				return n, nil
			}
			continue
		}
		if n, err := s.receiveMarked(m, p); n > 0 || err != nil {
			return n, err
		}
		if !s.setReadDeadline(time.Time{}) {
			return 0, errLocalClose
		}
		s.mark.Store(nil)
		m.isFed.Store(true)
	}
}

// receiveMarked reads input that precedes m. It returns 0 and no error if there is none.
func (s *stream) receiveMarked(m *inputMark, p []byte) (n int, err error) {
	for mayHaveMore := m.left > 0; mayHaveMore && n == 0 && err == nil; {
		unread, known := unreadOf(s.socket)
		mayHaveMore = unread > 0
		deadline := time.Now() // TLS still returns what it has buffered
		if mayHaveMore || !known {
			deadline = deadline.Add(markWait)
		}
		if !s.setReadDeadline(deadline) {
			return 0, errLocalClose
		}
		if n, err = s.nc.Read(p); isTimeout(err) {
			err = nil
		}
	}
	m.left -= n
	return n, err
}

// setReadDeadline returns false instead of undoing the deadline that Close has set.
func (s *stream) setReadDeadline(t time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closing {
		_ = s.nc.SetReadDeadline(t) // fails only on a closed connection, which the next Read reports
	}
	return !s.closing
}

// Package rawsocket reads and writes non-blocking sockets without notifying Go's scheduler. Those calls return at once, so the scheduler
// has nothing to do. Notifying it lets other goroutines take the CPU between reading a message and writing it. It also wakes the
// runtime's monitor thread, which then polls until the process is idle again.
//
// The event loops use the calls directly, and the connections between nodes through [Wrap].
package rawsocket

import "net"

// An ImmediateWriter is a connection that may be able to write without blocking.
type ImmediateWriter interface {
	// WriteNow writes as much of bufs as the socket accepts, and returns that size. After an error it returns less, and the next Write
	// reports the error. No Write may be in progress.
	WriteNow(bufs [][]byte) (n int)
}

// WriteNow calls c.WriteNow, and returns 0 if c is no [ImmediateWriter].
func WriteNow(c net.Conn, bufs [][]byte) (n int) {
	if w, ok := c.(ImmediateWriter); ok {
		return w.WriteNow(bufs)
	}
	return 0
}

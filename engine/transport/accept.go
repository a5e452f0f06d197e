package transport

import (
	"errors"
	"fmt"
	"net/netip"
	"syscall"
)

// failsMost is how many accepts may fail one after the other before the listener
// pauses: an error of one connection may as well be that of all, as with rules that
// leave them in the queue.
const failsMost = 64

// broken judges an error of accept(2), counts it, and reports whether to go on at once.
// fails counts such errors since the last connection. What the system lacks, descriptors
// or memory, it lacks for the next connection too, which has to wait. All else is about one
// connection, which was broken or forbidden before it was taken, and no other is to
// suffer for that.
func (l *Listener) broken(err error, fails *int) (more bool) {
	if errors.Is(err, syscall.EINTR) || errors.Is(err, syscall.ECONNABORTED) { // a signal; the peer has left
		return true
	}
	*fails++
	if errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) || errors.Is(err, syscall.ENOBUFS) || errors.Is(err, syscall.ENOMEM) {
		*fails = failsMost
	}
	l.refused(netip.AddrPort{}, fmt.Errorf("accept: %w", err))
	if *fails < failsMost {
		return true
	}
	*fails = 0
	return false
}

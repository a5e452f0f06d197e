package transport

import (
	"errors"
	"fmt"
	"net/netip"
	"syscall"
)

// maxAcceptFailures is the number of consecutive accept errors after which the listener pauses. An error that seems
// to concern one connection can repeat forever, for example when a security module leaves the connection in the
// queue.
const maxAcceptFailures = 64

// handleAcceptError counts an error from accept(2) and reports whether to accept again at once. fails is the number
// of errors since the last successful accept. A lack of descriptors or memory affects the next connection too, so it
// pauses the listener. Any other error concerns one connection and must not delay the others.
func (l *Listener) handleAcceptError(err error, fails *int) (more bool) {
	if errors.Is(err, syscall.EINTR) || errors.Is(err, syscall.ECONNABORTED) { // a signal arrived, or the peer gave up
		return true
	}
	*fails++
	if errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) || errors.Is(err, syscall.ENOBUFS) || errors.Is(err, syscall.ENOMEM) {
		*fails = maxAcceptFailures
	}
	l.refused(netip.AddrPort{}, fmt.Errorf("accept: %w", err))
	if *fails < maxAcceptFailures {
		return true
	}
	*fails = 0
	return false
}

package backend

import (
	"context"
	"errors"
	"io"
	"net"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// Unreachable marks err as an outage of the server. It is for drivers whose errors do not wrap the network error.
func Unreachable(err error) error { return engine.Unreachable(err) }

// IsUnreachable reports whether err by itself shows an outage: it is marked by [Unreachable], no connection could be
// opened, or no answer came in time. Every other error counts as an answer of the server.
func IsUnreachable(err error) bool {
	if errors.Is(err, engine.ErrUnreachable) || errors.Is(err, context.DeadlineExceeded) {
		return true
	}
	if op, ok := errors.AsType[*net.OpError](err); ok && (op.Op == "dial" || op.Timeout()) {
		return true
	}
	_, lookup := errors.AsType[*net.DNSError](err)
	return lookup
}

// ErrConnectionLost can be wrapped around the error of a driver that does not pass on why its connection broke.
var ErrConnectionLost = errors.New("connection lost")

// isConnectionLost reports whether an open connection broke. That alone does not count as an outage, because a client
// can provoke it, for example with a name that makes the request too large.
func isConnectionLost(err error) bool {
	if op, ok := errors.AsType[*net.OpError](err); ok {
		return op.Op == "read" || op.Op == "write" // a TLS alert has another operation
	}
	return errors.Is(err, ErrConnectionLost) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
}

// isOutage reports whether a request failed because s is down. A lost connection counts only if a health check finds
// the same. s may be nil.
func (s *Server) isOutage(ctx context.Context, err error) bool {
	if IsUnreachable(err) {
		return true
	}
	if s == nil || !isConnectionLost(err) {
		return false
	}
	why := s.Err()
	if why == nil {
		why = s.checkNow(ctx)
	}
	return isConnectionFailure(why)
}

// describeFailure returns the title for a failed health check. A server that rejects a password is not unreachable.
func (s *Server) describeFailure(why error) string {
	if isConnectionFailure(why) {
		return s.name + " is unreachable"
	}
	return s.name + " cannot be used"
}

// isConnectionFailure reports whether err means that a connection could not be opened or has ended.
func isConnectionFailure(err error) bool { return IsUnreachable(err) || isConnectionLost(err) }

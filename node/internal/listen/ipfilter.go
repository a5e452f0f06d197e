package listen

import (
	"errors"
	"log/slog"
	"net"
	"net/netip"

	"github.com/lacewing-mqtt/lacewing/engine/transport"
)

// ipFilter is a listener that closes connections from addresses which its rules deny. It also keeps an HTTP server
// running when a single connection cannot be accepted.
type ipFilter struct {
	net.Listener
	access transport.Access
	log    *slog.Logger
}

// Accept implements net.Listener.
func (l *ipFilter) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		switch {
		case errors.Is(err, net.ErrClosed):
			return nil, err
		case err != nil:
			return nil, temporaryError{err}
		}
		peer, _ := netip.ParseAddrPort(c.RemoteAddr().String()) // a Unix socket has no IP address and is allowed
		if l.access.Allows(peer.Addr()) {
			return c, nil
		}
		l.log.Debug("connection rejected by the listener's IP address rules", "peer", peer)
		if err := c.Close(); err != nil {
			l.log.Debug("cannot close a rejected connection", "peer", peer, "err", err)
		}
	}
}

// temporaryError makes an HTTP server pause and then accept again. Otherwise a firewall that rejects one connection
// with EPERM would stop the server.
type temporaryError struct{ error }

func (temporaryError) Timeout() bool   { return false }
func (temporaryError) Temporary() bool { return true }

var _ net.Error = temporaryError{}

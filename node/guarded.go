package node

import (
	"errors"
	"log/slog"
	"net"
	"net/netip"

	"github.com/lacewing-mqtt/lacewing/engine/transport"
)

// guarded is a listener that closes the connections of addresses which its rules keep out,
// and that outlives every error of a single connection.
type guarded struct {
	net.Listener
	access transport.Access
	log    *slog.Logger
}

// Accept implements net.Listener.
func (l *guarded) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		switch {
		case errors.Is(err, net.ErrClosed):
			return nil, err
		case err != nil:
			return nil, passing{err}
		}
		peer, _ := netip.ParseAddrPort(c.RemoteAddr().String()) // a unix socket has none and is let in
		if l.access.Allows(peer.Addr()) {
			return c, nil
		}
		l.log.Debug("address refused by the access rules of the listener", "peer", peer)
		if err := c.Close(); err != nil {
			l.log.Debug("refused connection not closed", "peer", peer, "err", err)
		}
	}
}

// passing is an error after which an HTTP server goes on, with a pause: that of a firewall
// for one connection (EPERM) would end it.
type passing struct{ error }

func (passing) Timeout() bool   { return false }
func (passing) Temporary() bool { return true }

var _ net.Error = passing{}

//go:build !linux

package transport

import "net"

// loops is a placeholder on systems without epoll, where every connection is a stream.
type loops struct{}

func startLoops(*Driver) (*loops, error) { return nil, nil }

func (*loops) stop()       {}
func (*loops) limitFiles() {}
func (*loops) count() int  { return 0 }

func (*loops) listen(*Listener, string, string, ListenOptions) (*acceptor, error) {
	return nil, ErrClosed // unreachable: Open checks that loops exist
}

// acceptor is a placeholder on systems without epoll.
type acceptor struct{}

func (*acceptor) start() error         { return ErrClosed }
func (*acceptor) stop()                {}
func (*acceptor) retune(ListenOptions) {}

// fileLimit returns a nominal limit, because descriptors are not counted on these systems.
func fileLimit() int { return 1 << 20 }

// allow allows every connection. The system enforces its own limit.
func (f *files) allow(net.Conn) bool { return true }

// isPeerClosed returns false, because only Linux reports the end of a stream behind unread input.
func isPeerClosed(net.Conn) bool { return false }

// unreadOf returns false, because the unread input of a socket is counted only on Linux.
func unreadOf(net.Conn) (n int, known bool) { return 0, false }

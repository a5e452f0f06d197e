package controlsocket

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
)

// Options are the arguments of [Open].
type Options struct {
	DataDir string // the caller has locked it
	Listen  func(network, address string) (net.Listener, error)
	// PeerPrefix precedes the name of the operating system user in the remote address of each connection. The audit log learns the user that way.
	PeerPrefix string
}

// A Socket is an open control socket. Closing it does not remove its files.
type Socket struct {
	net.Listener
	// MovedBecause is why the data directory cannot hold the socket, or nil if it does.
	MovedBecause error

	dataDir, peerPrefix string
}

// Open opens the control socket, which only the user of this process can access.
func Open(o Options) (*Socket, error) {
	dir, err := filepath.Abs(o.DataDir) // ctl may run in another directory, so the length of this path decides
	if err != nil {
		return nil, err
	}
	if err := remove(dir); err != nil { // an existing socket was left by a node that was killed
		return nil, err
	}
	s := &Socket{dataDir: dir, peerPrefix: o.PeerPrefix}
	if s.Listener, err = o.listenPrivately(filepath.Join(dir, Name)); err == nil {
		return s, nil
	}
	s.MovedBecause = err
	if s.Listener, err = o.listenMoved(dir); err != nil {
		_ = remove(dir) // the next start tries again
		return nil, fmt.Errorf("%w; a temporary directory cannot be used either: %w", s.MovedBecause, err)
	}
	return s, nil
}

// listenPrivately opens a Unix socket with the mode 0600.
func (o Options) listenPrivately(path string) (net.Listener, error) {
	name, done, err := ShortName(path)
	if err != nil {
		return nil, err
	}
	defer done()
	socket, err := o.Listen("unix", name)
	if err != nil {
		return nil, err
	}
	if u, ok := socket.(*net.UnixListener); ok {
		u.SetUnlinkOnClose(false) // it would use the short name, which is no longer valid by then
	}
	if err := os.Chmod(path, 0o600); err != nil {
		return nil, errors.Join(err, socket.Close())
	}
	return socket, nil
}

// Accept implements [net.Listener].
func (s *Socket) Accept() (net.Conn, error) {
	c, err := s.Listener.Accept()
	if u, ok := c.(*net.UnixConn); ok {
		return namedConn{u, &net.UnixAddr{Net: "unix", Name: s.peerPrefix + peerUser(u)}}, nil
	}
	return c, err
}

// Remove removes the files of the socket.
func (s *Socket) Remove() error { return remove(s.dataDir) }

// namedConn is a connection whose remote address names its user.
type namedConn struct {
	*net.UnixConn
	peer net.Addr
}

// RemoteAddr implements [net.Conn].
func (c namedConn) RemoteAddr() net.Addr { return c.peer }

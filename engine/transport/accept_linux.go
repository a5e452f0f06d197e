package transport

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// An acceptor takes connections from one listening socket on an event loop.
type acceptor struct {
	ln    *Listener
	loop  *loop
	fd    int
	spare int                                               // a descriptor to give up when none is left; -1 without
	turn  bool                                              // Listener.pace lets one more connection come
	fails int                                               // accepts that have failed one after the other
	take  func(fd int) (int, netip.AddrPort, syscall.Errno) // rawAccept
	bound netip.AddrPort
	file  string        // of a unix socket, removed when it is closed; "" otherwise
	done  chan struct{} // closed when the socket is
}

// acceptsAtOnce bounds the connections taken in one round, so that a storm of
// them does not stop the traffic of those that are there.
const acceptsAtOnce = 64

// listen binds an address of ParseAddress for an event loop; start begins to accept.
func (ls *loops) listen(ln *Listener, network, address string, o ListenOptions) (*acceptor, error) {
	a := &acceptor{ln: ln, loop: ls.least(), spare: -1, take: rawAccept, done: make(chan struct{})}
	var err error
	if network == "unix" {
		a.fd, err = bind(syscall.AF_UNIX, &syscall.SockaddrUnix{Name: address}, o)
		if !strings.HasPrefix(address, "@") { // an abstract one is no file
			a.file = address
		}
	} else {
		a.fd, err = bindTCP(address, o)
	}
	if err != nil {
		return nil, fmt.Errorf("listen on %s: %w", address, err)
	}
	ln.addr = &net.UnixAddr{Name: address, Net: network}
	if network == "tcp" {
		if sa, err := syscall.Getsockname(a.fd); err == nil {
			a.bound = fromSockaddr(sa)
		}
		ln.addr = net.TCPAddrFromAddrPort(a.bound)
	}
	a.openSpare()
	return a, nil
}

func bindTCP(address string, o ListenOptions) (fd int, err error) {
	ap, err := resolve(address)
	if err != nil {
		return -1, err
	}
	if ap.Addr().Is4() {
		return bind(syscall.AF_INET, &syscall.SockaddrInet4{Port: int(ap.Port()), Addr: ap.Addr().As4()}, o)
	}
	fd, err = bind(syscall.AF_INET6, &syscall.SockaddrInet6{Port: int(ap.Port()), Addr: ap.Addr().As16()}, o)
	if err != nil && ap.Addr().IsUnspecified() && !errors.Is(err, syscall.EADDRINUSE) {
		// "All addresses" on a machine without IPv6.
		return bind(syscall.AF_INET, &syscall.SockaddrInet4{Port: int(ap.Port())}, o)
	}
	return fd, err
}

func bind(family int, sa syscall.Sockaddr, o ListenOptions) (fd int, err error) {
	fd, err = syscall.Socket(family, syscall.SOCK_STREAM|syscall.SOCK_NONBLOCK|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return -1, os.NewSyscallError("socket", err)
	}
	set := func(level, option, value int) {
		if e := syscall.SetsockoptInt(fd, level, option, value); e != nil && err == nil {
			err = os.NewSyscallError("setsockopt", e)
		}
	}
	// What accepted sockets inherit is set once, here.
	if o.ReceiveBuffer > 0 {
		set(syscall.SOL_SOCKET, syscall.SO_RCVBUF, o.ReceiveBuffer)
	}
	if o.SendBuffer > 0 {
		set(syscall.SOL_SOCKET, syscall.SO_SNDBUF, o.SendBuffer)
	}
	if family != syscall.AF_UNIX {
		set(syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1) // restart while old connections are in TIME_WAIT
		if !o.Delay {
			set(syscall.IPPROTO_TCP, syscall.TCP_NODELAY, 1)
		}
		// For sock.KeepAlive, which only has to switch them on.
		k := o.KeepAlive.config()
		set(syscall.IPPROTO_TCP, syscall.TCP_KEEPIDLE, int(k.Idle/time.Second))
		set(syscall.IPPROTO_TCP, syscall.TCP_KEEPINTVL, int(k.Interval/time.Second))
		set(syscall.IPPROTO_TCP, syscall.TCP_KEEPCNT, k.Count)
	}
	if sa, ok := sa.(*syscall.SockaddrInet6); ok {
		v6only := 1
		if sa.Addr == [16]byte{} {
			v6only = 0
		}
		set(syscall.IPPROTO_IPV6, syscall.IPV6_V6ONLY, v6only)
	}
	if err == nil {
		err = os.NewSyscallError("bind", syscall.Bind(fd, sa))
	}
	if err == nil {
		err = os.NewSyscallError("listen", syscall.Listen(fd, o.backlog()))
	}
	if err != nil {
		_ = syscall.Close(fd)
		return -1, err
	}
	return fd, nil
}

func fromSockaddr(sa syscall.Sockaddr) netip.AddrPort {
	switch sa := sa.(type) {
	case *syscall.SockaddrInet4:
		return netip.AddrPortFrom(netip.AddrFrom4(sa.Addr), uint16(sa.Port))
	case *syscall.SockaddrInet6:
		return netip.AddrPortFrom(netip.AddrFrom16(sa.Addr).Unmap(), uint16(sa.Port))
	}
	return netip.AddrPort{}
}

// start begins to accept.
func (a *acceptor) start() error {
	errc := make(chan error, 1)
	ok := a.loop.do(func() {
		a.loop.accepts[int32(a.fd)] = a
		errno := epollControl(a.loop.epfd, syscall.EPOLL_CTL_ADD, a.fd, syscall.EPOLLIN, 0)
		if errno != 0 {
			delete(a.loop.accepts, int32(a.fd))
			errc <- fmt.Errorf("epoll: %w", errno)
			return
		}
		errc <- nil
	})
	if !ok {
		return ErrClosed
	}
	return <-errc
}

// stop closes the listening socket and returns when that is done.
func (a *acceptor) stop() {
	if !a.loop.do(a.close) {
		// The loop is ending and closes what it accepts from; an acceptor
		// that never started is not among those.
		return
	}
	<-a.done
}

// close runs on the loop's goroutine.
func (a *acceptor) close() {
	select {
	case <-a.done:
		return
	default:
	}
	delete(a.loop.accepts, int32(a.fd))
	if a.file != "" {
		_ = os.Remove(a.file) // gone already, or nobody's business
	}
	_ = syscall.Close(a.fd) // a listening socket holds nothing that could be lost
	if a.spare >= 0 {
		_ = syscall.Close(a.spare)
	}
	a.loop.forget(a)
	close(a.done)
}

func (l *loop) forget(a *acceptor) {
	keep := l.paused[:0]
	for _, p := range l.paused {
		if p != a {
			keep = append(keep, p)
		}
	}
	l.paused = keep
}

// accept takes what has queued up.
func (a *acceptor) accept() {
	for range acceptsAtOnce {
		if a.ln.pace != nil && !a.turn {
			if a.ln.pace() > 0 { // the next look is soon enough
				a.pause()
				return
			}
			a.turn = true
		}
		fd, peer, errno := a.take(a.fd)
		switch {
		case errno == 0:
			a.fails, a.turn = 0, false
			a.admit(fd, peer)
		case errno == syscall.EAGAIN:
			a.fails = 0
			return
		case (errno == syscall.EMFILE || errno == syscall.ENFILE) && a.shed():
		case !a.ln.broken(errno, &a.fails):
			a.pause()
			return
		}
	}
}

// shed refuses one connection although no descriptor is left, by giving up the
// spare one for it: it would stay in the queue otherwise, the loop would
// be told of it again and again, and the peer would wait for nothing.
func (a *acceptor) shed() bool {
	if a.spare < 0 {
		return false
	}
	_ = syscall.Close(a.spare) // only there to be closed
	fd, peer, errno := a.take(a.fd)
	if errno == 0 {
		a.ln.refused(peer, ErrDescriptors)
		_ = syscall.Close(fd) // refused
	}
	a.openSpare()
	return errno == 0
}

func (a *acceptor) openSpare() {
	fd, err := syscall.Open("/dev/null", syscall.O_RDONLY|syscall.O_CLOEXEC, 0)
	if err != nil {
		fd = -1 // tried again when it is needed
	}
	a.spare = fd
}

// pause stops accepting until the next sweep of the loop.
func (a *acceptor) pause() {
	epollControl(a.loop.epfd, syscall.EPOLL_CTL_DEL, a.fd, 0, 0)
	a.loop.paused = append(a.loop.paused, a)
}

func (a *acceptor) resume() {
	if a.spare < 0 {
		a.openSpare()
	}
	if errno := epollControl(a.loop.epfd, syscall.EPOLL_CTL_ADD, a.fd, syscall.EPOLLIN, 0); errno != 0 {
		a.loop.paused = append(a.loop.paused, a)
	}
}

// admit puts an accepted socket on a loop, or refuses it.
func (a *acceptor) admit(fd int, peer netip.AddrPort) {
	if int64(fd) >= a.loop.ls.maxFD.Load() {
		a.ln.refused(peer, ErrDescriptors)
		_ = syscall.Close(fd)
		return
	}
	o := a.ln.options()
	if !o.Access.Allows(peer.Addr()) {
		a.ln.refused(peer, errAccess)
		_ = syscall.Close(fd)
		return
	}
	local := a.bound
	if local.Addr().IsUnspecified() {
		if sa, err := syscall.Getsockname(fd); err == nil {
			local = fromSockaddr(sa)
		}
	}
	s := a.loop.ls.newSock(fd)
	if o.KeepAlive.Off {
		s.flags = unprobed
	}
	info := engine.ConnInfo{Peer: peer, Local: local, Paced: a.ln.pace != nil}
	if a.ln.tls != nil || o.ProxyProtocol || o.Upgrader != nil {
		s.early = &early{ln: a.ln, o: o, info: info}
		if s.loop == a.loop {
			s.await()
		} else if !s.loop.do(s.await) {
			_ = syscall.Close(fd)
		}
		return
	}
	conn, err := a.ln.admit(info, s)
	if err != nil {
		_ = syscall.Close(fd)
		return
	}
	if s.loop == a.loop {
		s.launch(conn)
	} else if !s.loop.do(func() { s.launch(conn) }) {
		_ = syscall.Close(fd)
		a.ln.d.withBatch(func(b *engine.Batch) { conn.Closed(b, nil) })
	}
}

// newSock makes a socket of the least busy loop; begin starts it.
func (ls *loops) newSock(fd int) *sock {
	gen := ls.gens.Add(1)
	for gen == 0 { // 0 marks descriptors that are no sockets
		gen = ls.gens.Add(1)
	}
	return &sock{loop: ls.least(), fd: int32(fd), gen: gen}
}

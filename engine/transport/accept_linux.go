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
	"github.com/lacewing-mqtt/lacewing/internal/overload"
)

// An acceptor accepts connections from one listening socket on an event loop.
type acceptor struct {
	ln        *Listener
	loop      *loop
	fd        int
	spare     int                                               // a reserved descriptor that shed releases when the process has none left; -1 if none
	permitted bool                                              // receiver.pace has permitted the next connection
	fails     int                                               // consecutive accept errors
	take      func(fd int) (int, netip.AddrPort, syscall.Errno) // rawAccept, except in tests
	backlog   backlog
	unwatch   func() // removes backlog from the monitor of admissions
	bound     netip.AddrPort
	file      string        // the path of a Unix socket, removed on close; "" for TCP
	done      chan struct{} // closed after the socket has been closed
}

// acceptsAtOnce limits the connections accepted in one round, so that a connection storm does not stall established
// clients.
const acceptsAtOnce = 64

// listen binds an address from ParseAddress and assigns it to an event loop. Call start to begin accepting.
func (ls *loops) listen(ln *Listener, network, address string, o ListenOptions) (*acceptor, error) {
	a := &acceptor{ln: ln, loop: ls.least(), spare: -1, take: rawAccept, done: make(chan struct{})}
	var err error
	if network == "unix" {
		a.fd, err = bind(syscall.AF_UNIX, &syscall.SockaddrUnix{Name: address}, o)
		if !strings.HasPrefix(address, "@") { // an abstract socket has no file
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
		a.bound = localAddress(a.fd)
		ln.addr = net.TCPAddrFromAddrPort(a.bound)
	}
	a.openSpare()
	stage := &overload.Stage{Step: overload.Accept, Name: "max_conn_rate of " + o.Name, Load: a.backlog.load}
	a.unwatch = ls.d.eng.Admission().Monitor().Watch(stage)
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
	if err != nil && ap.Addr().IsUnspecified() && !o.IPv6Only && !errors.Is(err, syscall.EADDRINUSE) {
		// On a machine without IPv6, listen on all IPv4 addresses instead.
		return bind(syscall.AF_INET, &syscall.SockaddrInet4{Port: int(ap.Port())}, o)
	}
	return fd, err
}

func bind(family int, sa syscall.Sockaddr, o ListenOptions) (fd int, err error) {
	fd, err = syscall.Socket(family, syscall.SOCK_STREAM|syscall.SOCK_NONBLOCK|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return -1, os.NewSyscallError("socket", err)
	}
	err = tuneListening(fd, family != syscall.AF_UNIX, o)
	if sa, ok := sa.(*syscall.SockaddrInet6); ok && err == nil {
		v6only := 1
		if sa.Addr == [16]byte{} && !o.IPv6Only {
			v6only = 0
		}
		err = os.NewSyscallError("setsockopt", syscall.SetsockoptInt(fd, syscall.IPPROTO_IPV6, syscall.IPV6_V6ONLY, v6only))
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

// tuneListening sets the options of a listening socket.
func tuneListening(fd int, isTCP bool, o ListenOptions) (err error) {
	set := func(level, option, value int) {
		if e := syscall.SetsockoptInt(fd, level, option, value); e != nil && err == nil {
			err = os.NewSyscallError("setsockopt", e)
		}
	}
	// Accepted sockets inherit these options, so they are set only once, here.
	if o.ReceiveBuffer > 0 {
		set(syscall.SOL_SOCKET, syscall.SO_RCVBUF, o.ReceiveBuffer)
	}
	if o.SendBuffer > 0 {
		set(syscall.SOL_SOCKET, syscall.SO_SNDBUF, o.SendBuffer)
	}
	if isTCP {
		set(syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1) // allows a restart while old connections are in TIME_WAIT
		noDelay := 1
		if o.Delay {
			noDelay = 0
		}
		set(syscall.IPPROTO_TCP, syscall.TCP_NODELAY, noDelay)
		// Set the keep-alive timings here, so that sock.KeepAlive only has to enable the probes.
		k := o.KeepAlive.config()
		set(syscall.IPPROTO_TCP, syscall.TCP_KEEPIDLE, int(k.Idle/time.Second))
		set(syscall.IPPROTO_TCP, syscall.TCP_KEEPINTVL, int(k.Interval/time.Second))
		set(syscall.IPPROTO_TCP, syscall.TCP_KEEPCNT, k.Count)
	}
	return err
}

// retune applies changed options to the open socket.
func (a *acceptor) retune(o ListenOptions) {
	if err := errors.Join(tuneListening(a.fd, a.bound.IsValid(), o), syscall.Listen(a.fd, o.backlog())); err != nil {
		a.ln.d.log.Error("cannot change the socket options", "listener", o.Name, "err", err)
	}
}

// start registers the listening socket with its loop.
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

// stop closes the listening socket and waits until it is closed.
func (a *acceptor) stop() {
	if !a.loop.do(a.close) {
		// The loop is stopping and closes its registered acceptors itself. An acceptor that was never started is not
		// registered.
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
		_ = os.Remove(a.file) // best effort: the file may be gone already
	}
	_ = syscall.Close(a.fd) // a listening socket has no data to lose
	if a.spare >= 0 {
		_ = syscall.Close(a.spare)
	}
	a.loop.forget(a)
	a.unwatch()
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

// accept accepts up to acceptsAtOnce pending connections.
func (a *acceptor) accept() {
	for range acceptsAtOnce {
		if pace := a.ln.options().pace; pace != nil && !a.permitted {
			if pace() > 0 { // the next sweep of the loop tries again
				a.backlog.measure(a.fd)
				a.pause()
				return
			}
			a.permitted = true
		}
		fd, peer, errno := a.take(a.fd)
		switch {
		case errno == 0 && a.discard(fd, peer): // the next connection gets its permit
		case errno == 0:
			a.fails, a.permitted = 0, false
			limitUnsent(fd, peer.Addr())
			a.admit(fd, peer)
		case errno == syscall.EAGAIN:
			a.fails = 0
			a.backlog.waiting.Store(0)
			return
		case (errno == syscall.EMFILE || errno == syscall.ENFILE) && a.shed():
		case !a.ln.handleAcceptError(errno, &a.fails):
			a.pause()
			return
		}
	}
	if a.backlog.waiting.Load() > 0 {
		a.backlog.measure(a.fd) // no further call follows if the queue is empty
	}
}

// discard closes an accepted connection that is not worth serving, and reports whether it did.
func (a *acceptor) discard(fd int, peer netip.AddrPort) bool {
	switch a.backlog.judge(fd, a.ln.d.handshakes.now()) {
	case backlogServe:
		return false
	case backlogStale:
		a.ln.refused(peer, errStale)
	}
	_ = syscall.Close(fd)
	return true
}

// limitUnsent keeps the backlog of a slow client out of the kernel, where no reply can overtake it. It does not limit the data
// in flight. A local peer is fast, or is a proxy with buffers of its own.
func limitUnsent(fd int, peer netip.Addr) {
	const notSentLowWater, maxUnsent = 25, 16 << 10 // TCP_NOTSENT_LOWAT, and its value in bytes
	if peer.IsValid() && !peer.IsLoopback() {
		rawSetOption(fd, syscall.IPPROTO_TCP, notSentLowWater, maxUnsent) // without it, replies only take longer
	}
}

// shed rejects one connection when the process has no descriptor left, by releasing the spare descriptor for a
// moment. Otherwise the connection would stay in the queue, the loop would spin on it, and the peer would wait in
// vain.
func (a *acceptor) shed() bool {
	if a.spare < 0 {
		return false
	}
	_ = syscall.Close(a.spare)
	fd, peer, errno := a.take(a.fd)
	if errno == 0 {
		a.ln.refused(peer, ErrDescriptors)
		_ = syscall.Close(fd)
	}
	a.openSpare()
	return errno == 0
}

func (a *acceptor) openSpare() {
	fd, err := syscall.Open("/dev/null", syscall.O_RDONLY|syscall.O_CLOEXEC, 0)
	if err != nil {
		fd = -1 // resume tries again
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

// admit assigns an accepted socket to a loop, or rejects it.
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
		local = localAddress(fd)
	}
	s := a.loop.ls.newSock(fd)
	if o.KeepAlive.Off {
		s.flags = noKeepAlive
	}
	info := engine.ConnInfo{Peer: peer, Local: local, Paced: o.pace != nil}
	if a.ln.tls != nil || o.ProxyProtocol || o.Upgrader != nil {
		s.early = &early{ln: a.ln, o: o, info: info}
		if s.loop == a.loop {
			s.await()
		} else if !s.loop.do(s.await) {
			_ = syscall.Close(fd)
		}
		return
	}
	conn, err := o.admit(info, s)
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

// newSock creates a socket on the loop that has the fewest sockets. sock.begin registers it with that loop.
func (ls *loops) newSock(fd int) *sock {
	gen := ls.gens.Add(1)
	for gen == 0 { // generation 0 marks listening sockets and the wake descriptor
		gen = ls.gens.Add(1)
	}
	return &sock{loop: ls.least(), fd: int32(fd), gen: gen}
}

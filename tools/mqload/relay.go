//go:build linux

package main

import (
	"encoding/binary"
	"fmt"
	"net"
	"slices"
	"strings"
	"syscall"
	"unsafe"
)

// A relay is the baseline for measurements. It forwards the messages of each scenario with one read per ready socket
// and one write per receiver in each round, so its cost is little more than the system calls. It has no sessions,
// message state, authentication or buffer limits, and must not be used as a broker.
type relay struct {
	lp *loop
	ln int
	// filters holds the subscribers of each filter. topics caches the matching filters of each topic from its first
	// message on.
	filters map[string]*receivers
	topics  map[string][]*receivers
	frame   []byte
}

// receivers are the subscribers of one filter. Each gets every message, unless the subscription is shared.
type receivers struct {
	conns  []*conn
	shared bool
	next   int
}

// serveRelay runs a relay on addr until the process ends.
func serveRelay(addr string) error {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	f, err := l.(*net.TCPListener).File()
	if err != nil {
		return err
	}
	defer f.Close()
	lp, err := newLoop()
	if err != nil {
		return err
	}
	r := &relay{lp: lp, ln: int(f.Fd()), filters: map[string]*receivers{}, topics: map[string][]*receivers{}}
	if err := syscall.SetNonblock(r.ln, true); err != nil {
		return err
	}
	ev := syscall.EpollEvent{Events: syscall.EPOLLIN, Fd: int32(r.ln)}
	if err := syscall.EpollCtl(lp.epfd, syscall.EPOLL_CTL_ADD, r.ln, &ev); err != nil {
		return err
	}
	fmt.Println("relay", l.Addr())
	for {
		// There is no other goroutine, so the scheduler need not know of the wait.
		n, _, errno := syscall.RawSyscall6(syscall.SYS_EPOLL_PWAIT, uintptr(lp.epfd),
			uintptr(unsafe.Pointer(&lp.event[0])), uintptr(len(lp.event)), ^uintptr(0), 0, 0)
		if errno != 0 && errno != syscall.EINTR {
			return errno
		}
		for _, ev := range lp.event[:max(int(n), 0)] {
			if int(ev.Fd) == r.ln {
				r.accept()
			} else {
				lp.handle(ev)
			}
		}
		lp.finishRound()
	}
}

func (r *relay) accept() {
	fd, _, err := syscall.Accept4(r.ln, syscall.SOCK_CLOEXEC)
	if err != nil {
		return
	}
	c, err := r.lp.add(fd, 4)
	if err != nil {
		syscall.Close(fd)
		return
	}
	c.packet = func(first byte, body []byte) error { return r.packet(c, first, body) }
}

func (r *relay) packet(c *conn, first byte, body []byte) error {
	if len(body) < 2 {
		return errMalformed // this includes DISCONNECT, which closes the connection too
	}
	reply := byte(0)
	switch first & 0xf0 {
	case tConnect:
		if len(body) < 7 {
			return errMalformed
		}
		if c.version = body[6]; c.version == 5 {
			c.out = append(c.out, tConnack, 3, 0, 0, 0)
		} else {
			c.out = append(c.out, tConnack, 2, 0, 0)
		}
		c.touch()
	case tSubscribe & 0xf0:
		return r.subscribe(c, body)
	case tPublish:
		return r.publish(c, first, body)
	case tPubrec:
		reply = tPubrel
	case tPubrel & 0xf0:
		reply = tPubcomp
	}
	if reply != 0 {
		c.out = appendAck(c.out, reply, binary.BigEndian.Uint16(body))
		c.touch()
	}
	return nil
}

func (r *relay) subscribe(c *conn, body []byte) error {
	codes, head := []byte(nil), []byte{body[0], body[1]}
	rest := body[2:]
	if c.version == 5 {
		head, rest = append(head, 0), rest[1:]
	}
	for len(rest) > 2 {
		n := 2 + int(binary.BigEndian.Uint16(rest))
		if len(rest) <= n {
			return errMalformed
		}
		filter, shared := string(rest[2:n]), false
		if group, ok := strings.CutPrefix(filter, "$share/"); ok {
			_, filter, _ = strings.Cut(group, "/")
			shared = true
		}
		f := r.filters[filter]
		if f == nil {
			f = new(receivers)
			r.filters[filter] = f
		}
		f.conns = append(slices.DeleteFunc(f.conns, func(c *conn) bool { return c.closed }), c)
		f.shared = shared
		codes, rest = append(codes, rest[n]), rest[n+1:]
	}
	clear(r.topics)
	c.out = appendUvarint(append(c.out, tSuback), len(head)+len(codes))
	c.out = append(append(c.out, head...), codes...)
	c.touch()
	return nil
}

func (r *relay) publish(c *conn, first byte, body []byte) error {
	n := 2 + int(binary.BigEndian.Uint16(body))
	if len(body) < n+2 {
		return errMalformed
	}
	to, known := r.topics[string(body[2:n])]
	if !known {
		topic := string(body[2:n])
		to = r.match(nil, "", topic)
		r.topics[topic] = to
	}
	r.frame = append(appendUvarint(append(r.frame[:0], first), len(body)), body...)
	for _, f := range to {
		conns := f.conns
		if f.shared {
			f.next = (f.next + 1) % len(conns)
			conns = conns[f.next : f.next+1]
		}
		for _, s := range conns {
			if !s.closed {
				s.out = append(s.out, r.frame...)
				s.touch()
			}
		}
	}
	if qos := first >> 1 & 3; qos > 0 {
		ack := byte(tPuback)
		if qos == 2 {
			ack = tPubrec
		}
		c.out = appendAck(c.out, ack, binary.BigEndian.Uint16(body[n:]))
		c.touch()
	}
	return nil
}

// match adds the receivers of every filter that begins with prefix and matches
// rest after it.
func (r *relay) match(to []*receivers, prefix, rest string) []*receivers {
	add := func(filter string) {
		if f := r.filters[filter]; f != nil {
			to = append(to, f)
		}
	}
	add(prefix + "#")
	level, rest, more := strings.Cut(rest, "/")
	for _, l := range []string{level, "+"} {
		if more {
			to = r.match(to, prefix+l+"/", rest)
		} else {
			add(prefix + l)
			add(prefix + l + "/#")
		}
	}
	return to
}

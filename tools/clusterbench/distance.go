//go:build linux

package main

import (
	"errors"
	"fmt"
	"net"
	"runtime"
	"syscall"
	"time"
)

// This file puts a node at a distance from the others. It relays their TCP connections, because many kernels lack netem.

// A farNetwork is a network namespace. Its loopback addresses are the same as here, and relays connect the two.
type farNetwork struct {
	calls     chan func()
	listeners []net.Listener
}

// newFarNetwork needs root.
func (b *bench) newFarNetwork() (*farNetwork, error) {
	far := &farNetwork{calls: make(chan func())}
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread ends with its namespace
		for call := range far.calls {
			call()
		}
	}()
	err := far.inside(func() error {
		if err := syscall.Unshare(syscall.CLONE_NEWNET); err != nil {
			return fmt.Errorf("create a network namespace, which needs root: %w", err)
		}
		return b.command("ip", "link", "set", "lo", "up")
	})
	if err != nil {
		close(far.calls)
		return nil, err
	}
	return far, nil
}

// inside calls f in the namespace. The sockets and processes that it creates stay there.
func (far *farNetwork) inside(f func() error) error {
	result := make(chan error)
	far.calls <- func() { result <- f() }
	return <-result
}

func outside(f func() error) error { return f() }

// close ends the relays. The namespace lasts until this process ends, because a relay may still be dialing.
func (far *farNetwork) close() {
	for _, l := range far.listeners {
		l.Close()
	}
}

// relay accepts connections to address on one side, and continues them to the same address on the other. from and to are inside or outside.
func (far *farNetwork) relay(address string, from, to func(func() error) error, roundTrip time.Duration) error {
	var l net.Listener
	if err := from(func() (err error) { l, err = net.Listen("tcp", address); return err }); err != nil {
		return err
	}
	far.listeners = append(far.listeners, l)
	go func() {
		for caller, err := l.Accept(); !errors.Is(err, net.ErrClosed); caller, err = l.Accept() {
			if err != nil {
				continue
			}
			var callee net.Conn
			if to(func() (err error) { callee, err = net.Dial("tcp", address); return err }) != nil {
				caller.Close()
				continue
			}
			go copyLate(callee, caller, roundTrip/2)
			go copyLate(caller, callee, roundTrip/2)
		}
	}()
	return nil
}

// copyLate copies from src to dst with a delay, and then closes dst.
func copyLate(dst, src net.Conn, delay time.Duration) {
	type segment struct {
		data []byte
		due  time.Time
	}
	inFlight := make(chan segment, 1024)
	go func() {
		defer close(inFlight)
		buffer := make([]byte, 32<<10)
		for n, err := src.Read(buffer); err == nil; n, err = src.Read(buffer) {
			inFlight <- segment{append([]byte(nil), buffer[:n]...), time.Now().Add(delay)}
		}
	}()
	defer dst.Close()
	for s := range inFlight {
		time.Sleep(time.Until(s.due))
		if _, err := dst.Write(s.data); err != nil {
			src.Close()
		}
	}
}

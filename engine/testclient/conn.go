// Package testclient is the MQTT client of tests that need a socket. Its packets are the structs of package packet, as
// those of package inproc, which has the client for tests that need none.
//
// A [Conn] does what it is told; a [Client] also answers what it is sent. Neither connects again by itself.
package testclient

import (
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/pipe"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// Patience is how long a broker may take for an answer. Nothing waits that long in a test that passes.
const Patience = 30 * time.Second

// Conn is a connection. One goroutine may read while others send.
type Conn struct {
	net.Conn
	Ack packet.Connack // the answer to CONNECT

	version packet.Version
	in      pipe.End
	buf     [4096]byte
}

// Open connects over TCP and sends hello, of which Version 0 is 5.0. If the broker refuses the client the error is a
// [packet.ReasonCode].
func Open(address string, hello packet.Connect) (*Conn, error) {
	conn, err := net.DialTimeout("tcp", address, Patience)
	if err != nil {
		return nil, fmt.Errorf("connect: %w", err)
	}
	return Over(conn, hello)
}

// New is a connection of a version on which nothing was said yet.
func New(conn net.Conn, v packet.Version) *Conn { return &Conn{Conn: conn, version: v} }

// Over is Open on a connection that is there, which it closes after an error.
func Over(conn net.Conn, hello packet.Connect) (*Conn, error) {
	if hello.Version == 0 {
		hello.Version = packet.V5
	}
	c := New(conn, hello.Version)
	err := c.open(&hello)
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return c, nil
}

func (c *Conn) open(hello *packet.Connect) error {
	if err := c.Send(hello); err != nil {
		return err
	}
	p, err := c.Next(Patience)
	if err != nil {
		return fmt.Errorf("wait for CONNACK: %w", err)
	}
	ack, ok := p.(*packet.Connack)
	if !ok {
		return fmt.Errorf("got %v, want CONNACK", p.Type())
	}
	c.Ack = *ack
	if ack.Code != packet.Success {
		return ack.Code
	}
	return nil
}

// Send writes packets.
func (c *Conn) Send(list ...packet.Packet) error {
	var buf []byte
	for _, p := range list {
		buf = p.Append(buf, c.version)
	}
	if _, err := c.Write(buf); err != nil {
		return fmt.Errorf("send: %w", err)
	}
	return nil
}

// Next reads a packet. It waits for patience at most; 0: until the connection ends.
func (c *Conn) Next(patience time.Duration) (packet.Packet, error) {
	var until time.Time
	if patience > 0 {
		until = time.Now().Add(patience)
	}
	if err := c.SetReadDeadline(until); err != nil {
		return nil, err
	}
	for {
		if p, err := c.in.Next(c.version); p != nil || err != nil {
			return p, err
		}
		n, err := c.Read(c.buf[:])
		if n == 0 && err != nil {
			return nil, err
		}
		if _, err := c.in.Write([][]byte{c.buf[:n]}); err != nil {
			return nil, err
		}
	}
}

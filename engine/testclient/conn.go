// Package testclient is an MQTT client for tests that need a real socket. Tests that need none use package inproc.
// Both use the structs of package packet.
//
// A [Conn] sends and receives individual packets. A [Client] also acknowledges messages and sends pings. Neither
// reconnects automatically. Both fail on a response that no request explains, as real client libraries do.
package testclient

import (
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/pipe"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/mqttledger"
)

// Timeout is the timeout for a response from the broker. It is generous, because only a failing test waits that
// long.
const Timeout = 2 * time.Minute

// Conn is a packet-level MQTT connection. One goroutine may read while others send.
type Conn struct {
	net.Conn
	Ack packet.Connack // the broker's response to CONNECT

	version packet.Version
	state   *streamState // apart, because Write has a copy of the Conn
}

// streamState is what a Conn knows about its two streams.
type streamState struct {
	in       pipe.End
	buf      [4096]byte
	isClient atomic.Bool // it has sent a CONNECT, so it does not play a broker
	ledger   mqttledger.Ledger
}

// Open connects over TCP, sends hello and waits for the CONNACK. Version 0 in hello means 5.0. If the broker rejects
// the client, the error wraps a [packet.ReasonCode].
func Open(address string, hello packet.Connect) (*Conn, error) {
	conn, err := net.DialTimeout("tcp", address, Timeout)
	if err != nil {
		return nil, fmt.Errorf("connect: %w", err)
	}
	return Over(conn, hello)
}

// New wraps conn for protocol version v without sending anything.
func New(conn net.Conn, v packet.Version) *Conn {
	return &Conn{Conn: conn, version: v, state: new(streamState)}
}

// Over is like Open, but runs over an existing connection. It closes conn on error.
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
	p, err := c.Next(Timeout)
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
		if p.Type() == packet.TypeConnect {
			c.state.isClient.Store(true)
		}
	}
	if _, err := c.Write(buf); err != nil {
		return fmt.Errorf("send: %w", err)
	}
	return nil
}

// Write sends bytes as they are.
func (c Conn) Write(p []byte) (int, error) {
	c.state.ledger.NoteSent(p)
	return c.Conn.Write(p)
}

// Next reads a packet, waiting up to timeout. With a timeout of 0 it waits until the connection ends.
//
// A response that no request explains is an error. In a test binary it is a panic, so that a test that reconnects cannot overlook it.
func (c *Conn) Next(timeout time.Duration) (packet.Packet, error) {
	var until time.Time
	if timeout > 0 {
		until = time.Now().Add(timeout)
	}
	if err := c.SetReadDeadline(until); err != nil {
		return nil, err
	}
	for {
		p, err := c.state.in.Next(c.version)
		if err != nil {
			return nil, err
		}
		if p != nil {
			return p, c.checkResponse(p)
		}
		n, err := c.Read(c.state.buf[:])
		if n == 0 && err != nil {
			return nil, err
		}
		if _, err := c.state.in.Write([][]byte{c.state.buf[:n]}); err != nil {
			return nil, err
		}
	}
}

func (c *Conn) checkResponse(p packet.Packet) error {
	if !c.state.isClient.Load() {
		return nil
	}
	err := c.state.ledger.Check(byte(p.Type()), pipe.PacketID(p))
	if err != nil && testing.Testing() {
		panic(err)
	}
	return err
}

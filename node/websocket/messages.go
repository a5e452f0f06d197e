package websocket

import (
	"net"
	"unicode/utf8"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/transport"
)

// Messages wraps nc, a connection that writes to t, so that each Write becomes one WebSocket message: a text message
// if the data is valid UTF-8, otherwise a binary one. Browser clients rely on this. After a short Write, the next
// Write must supply the rest. If t was not opened with Options.Messages, Messages returns nc.
func Messages(nc net.Conn, t engine.Transport) net.Conn {
	if t, ok := t.(transport.Coded); ok {
		if c, ok := t.Codec().(*messageCodec); ok {
			return messageConn{nc, c}
		}
	}
	return nc
}

type messageConn struct {
	net.Conn
	codec *messageCodec
}

func (c messageConn) Write(p []byte) (int, error) {
	c.codec.begin(p)
	return c.Conn.Write(p)
}

// messageCodec sends the pieces into which the transport splits a message as WebSocket fragments. Only the writing
// goroutine uses next and unsent.
type messageCodec struct {
	codec
	next   byte // opcode of the next fragment
	unsent int  // bytes of the current message that are not encoded yet
}

// begin starts a new message, unless p is the rest of the current one.
func (c *messageCodec) begin(p []byte) {
	if c.unsent > 0 {
		return
	}
	c.next, c.unsent = opBinary, len(p)
	if utf8.Valid(p) {
		c.next = opText
	}
}

// Encode appends the header of a fragment.
func (c *messageCodec) Encode(dst []byte, n int) []byte {
	first := len(dst)
	dst = c.codec.Encode(dst, n)
	dst[first], c.next = c.next, opContinuation
	if c.unsent -= n; c.unsent == 0 {
		dst[first] |= finBit
	}
	return dst
}

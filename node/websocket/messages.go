package websocket

import (
	"net"
	"unicode/utf8"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/transport"
)

// Messages has each Write to nc, which writes to t, arrive as one message: text if it is UTF-8, else binary. Scripts in
// browsers count on both. After a short Write the next one has to bring the rest. Where t was not opened with
// Options.Messages it returns nc.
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

// messageCodec makes fragments of the pieces into which the transport cuts a message. Its own fields belong to the
// goroutine that writes.
type messageCodec struct {
	codec
	next   byte // opcode of the next fragment
	unsent int  // bytes of the message
}

// begin announces a message, unless p is the rest of one.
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

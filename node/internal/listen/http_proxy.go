package listen

import (
	"bufio"
	"encoding/binary"
	"net"
)

// proxySkipper discards the PROXY protocol header of each connection that begins with one. It is only for a listener that
// ignores the client's address, where it needs no setting because a forged header gains nothing.
type proxySkipper struct{ net.Listener }

// Accept implements [net.Listener].
func (l proxySkipper) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &skippingConn{Conn: c}, nil
}

type skippingConn struct {
	net.Conn
	input *bufio.Reader // nil before the first read, which happens under the server's deadline
}

func (c *skippingConn) Read(p []byte) (int, error) {
	if c.input == nil {
		c.input = bufio.NewReader(c.Conn)
		if err := skipProxyHeader(c.input); err != nil {
			return 0, err
		}
	}
	return c.input.Read(p)
}

const proxyV2Signature = "\r\n\r\n\x00\r\nQUIT\n"

func skipProxyHeader(r *bufio.Reader) error {
	start, err := r.Peek(len(proxyV2Signature) + 4) // every HTTP request is longer
	switch {
	case err != nil:
	case string(start[:6]) == "PROXY ":
		_, err = r.ReadSlice('\n')
	case string(start[:len(proxyV2Signature)]) == proxyV2Signature:
		_, err = r.Discard(len(start) + int(binary.BigEndian.Uint16(start[len(start)-2:])))
	}
	return err
}

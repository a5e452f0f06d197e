package bridge

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// chunk is the most bytes of one read or write.
const chunk = 64 << 10

// wire is a connection to the far end, in packets. One goroutine reads, and one writes.
type wire struct {
	net.Conn
	decoder
	progress atomic.Int64 // counts signs that the far end is there
}

func newWire(c net.Conn, v packet.Version, most int) *wire {
	w := &wire{Conn: c}
	w.decoder = decoder{bufio.NewReaderSize(w, chunk), v, most}
	return w
}

var errClosed = errors.New("the far end has closed the connection")

func (w *wire) Read(p []byte) (int, error) {
	n, err := w.Conn.Read(p)
	w.progress.Add(1)
	if err == io.EOF {
		err = errClosed
	}
	return n, err
}

// write sends all of p. A ping waits behind a large message, so each part of that counts as an answer.
func (w *wire) write(p []byte) error {
	for len(p) > 0 {
		n, err := w.Write(p[:min(len(p), chunk)])
		if err != nil {
			return err
		}
		if p = p[n:]; len(p) > 0 {
			w.progress.Add(1)
		}
	}
	return nil
}

// readAll gives the packets of each read to in, and closes that at the first error.
func (w *wire) readAll(in chan<- []packet.Packet) error {
	defer close(in)
	var batch []packet.Packet
	for {
		p, err := w.next()
		if err != nil {
			return err
		}
		if batch = append(batch, p); !w.ready() {
			in <- batch
			batch = nil
		}
	}
}

// writeAll sends what out has, until that is closed.
func (w *wire) writeAll(out <-chan []byte) error {
	for p := range out {
		if err := w.write(p); err != nil {
			return err
		}
	}
	return nil
}

// decoder cuts a stream into packets.
type decoder struct {
	r       *bufio.Reader
	version packet.Version
	most    int // bytes of a packet
}

// oversized is a PUBLISH that was too large to be read. It has its QoS and its identifier.
type oversized struct{ packet.Publish }

// next reads a packet.
func (d *decoder) next() (packet.Packet, error) {
	h, err := d.header()
	if err != nil {
		return nil, err
	}
	if h.Remaining > d.most {
		return d.skip(h)
	}
	body := make([]byte, h.Remaining)
	if _, err := io.ReadFull(d.r, body); err != nil {
		return nil, err
	}
	p, v := packet.New(h.Type), d.version
	if h.Type == packet.TypeConnack && len(body) == 2 && body[1] != 0 { // so a broker without MQTT 5 refuses it
		v = packet.V311
	}
	if err := p.Decode(v, h.Flags, body); err != nil {
		return nil, fmt.Errorf("bad %v of the far end: %w", h.Type, err)
	}
	return p, nil
}

func (d *decoder) header() (packet.Header, error) {
	for size := 2; ; size++ {
		start, err := d.r.Peek(size)
		if err != nil {
			return packet.Header{}, err
		}
		h, n, err := packet.ParseHeader(d.version, start)
		if err == nil {
			_, err = d.r.Discard(n)
			return h, err
		} else if err != packet.ErrIncomplete {
			return h, fmt.Errorf("what the far end sends is no MQTT: %w", err)
		}
	}
}

// ready reports whether next would not have to wait.
func (d *decoder) ready() bool {
	start, _ := d.r.Peek(min(d.r.Buffered(), 5)) // it is in the buffer
	h, n, err := packet.ParseHeader(d.version, start)
	return err == nil && n+h.Remaining <= d.r.Buffered()
}

// skip passes over a message. To end the connection instead would bring it again and again.
func (d *decoder) skip(h packet.Header) (packet.Packet, error) {
	start := make([]byte, min(h.Remaining, 2+packet.MaxString+2))
	if _, err := io.ReadFull(d.r, start); err != nil {
		return nil, err
	}
	p := &oversized{packet.Publish{QoS: packet.QoS(h.Flags >> 1 & 3)}}
	if len(start) >= 2 && p.QoS > 0 {
		if at := 2 + int(binary.BigEndian.Uint16(start)); at+2 <= len(start) {
			p.PacketID = binary.BigEndian.Uint16(start[at:])
		}
	}
	if h.Type != packet.TypePublish || !p.QoS.Valid() || p.QoS > 0 && p.PacketID == 0 {
		return nil, fmt.Errorf("bad %v of %d bytes from the far end", h.Type, h.Remaining)
	}
	_, err := d.r.Discard(h.Remaining - len(start))
	return p, err
}

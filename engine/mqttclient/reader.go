package mqttclient

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

const (
	maxHeaderSize     = 5 // the type byte and up to four length bytes
	legacyConnackSize = 2 // body size of an MQTT 3.x CONNACK; an MQTT 5 CONNACK has at least three bytes

	// maxPrealloc is how many bytes are allocated on the strength of a length field alone. A larger body grows as its
	// data arrives.
	maxPrealloc = 1 << 20
)

// ErrClosed means that the stream ended, between two packets or inside one.
var ErrClosed = errors.New("connection closed by the peer")

// A TooLargeError reports a packet whose body exceeds the size limit. The body has not been read, so the caller must
// either close the connection or call [Reader.SkipPublish].
type TooLargeError struct {
	Header packet.Header
	Limit  int
}

func (e *TooLargeError) Error() string {
	return fmt.Sprintf("%v packet of %d bytes exceeds the limit of %d bytes", e.Header.Type, e.Header.Remaining, e.Limit)
}

// A Reader reads packets from a stream through a buffer.
type Reader struct {
	// MaxSize is the size limit for a packet body, in bytes. It may be changed between reads.
	MaxSize int
	// CurrentMaxSize, if not nil, replaces MaxSize before a packet is found too large. It is for a limit that can be raised
	// while a read is waiting.
	CurrentMaxSize func() int

	in       *bufio.Reader
	version  packet.Version
	consumed int64
}

// NewReader returns a Reader that reads ahead by up to bufferSize bytes.
func NewReader(r io.Reader, v packet.Version, maxSize, bufferSize int) *Reader {
	return &Reader{MaxSize: maxSize, in: bufio.NewReaderSize(r, bufferSize), version: v}
}

// Version returns the protocol version in which packets are decoded.
func (r *Reader) Version() packet.Version { return r.version }

// Consumed returns the total size of the packet bodies that ReadPacket has read.
func (r *Reader) Consumed() int64 { return r.consumed }

// ReadPacket reads the next packet, which shares no memory with the buffer or with other packets. For a packet above
// MaxSize it returns a [*TooLargeError].
func (r *Reader) ReadPacket() (packet.Packet, error) {
	h, err := readHeader(r.in, r.version, r.MaxSize)
	if _, tooLarge := err.(*TooLargeError); tooLarge && r.CurrentMaxSize != nil {
		if r.MaxSize = r.CurrentMaxSize(); h.Remaining <= r.MaxSize {
			err = nil
		}
	}
	if err != nil {
		return nil, err
	}
	p := packet.New(h.Type)
	if err := readBody(r.in, r.version, h, p); err != nil {
		return nil, err
	}
	r.consumed += int64(h.Remaining)
	return p, nil
}

// HasPacket reports whether a complete packet is buffered, so that ReadPacket would not block.
func (r *Reader) HasPacket() bool {
	start, _ := r.in.Peek(min(r.in.Buffered(), maxHeaderSize)) // cannot fail for buffered bytes
	h, n, err := packet.ParseHeader(r.version, start)
	return err == nil && n+h.Remaining <= r.in.Buffered()
}

// SkipPublish discards the body of a packet that ReadPacket found too large. It returns a PUBLISH with only the QoS and
// the packet identifier, which suffice to acknowledge the message. Any other packet type is an error.
func (r *Reader) SkipPublish(tooLarge *TooLargeError) (*packet.Publish, error) {
	h := tooLarge.Header
	if h.Type != packet.TypePublish {
		return nil, tooLarge
	}
	start := make([]byte, min(h.Remaining, 2+packet.MaxString+2)) // the topic and the packet identifier
	if _, err := io.ReadFull(r.in, start); err != nil {
		return nil, streamError(err)
	}
	p := &packet.Publish{QoS: packet.QoS(h.Flags >> 1 & 3)}
	if len(start) >= 2 && p.QoS > 0 {
		if at := 2 + int(binary.BigEndian.Uint16(start)); at+2 <= len(start) {
			p.PacketID = binary.BigEndian.Uint16(start[at:])
		}
	}
	if p.QoS > 0 && p.PacketID == 0 {
		return nil, fmt.Errorf("invalid PUBLISH packet of %d bytes: no packet identifier", h.Remaining)
	}
	if _, err := r.in.Discard(h.Remaining - len(start)); err != nil {
		return nil, streamError(err)
	}
	return p, nil
}

// ReadExact reads one packet of p's type into p, and reads nothing beyond it. Use it for a handshake after which other
// code takes over the connection. A body above maxSize bytes is a [*TooLargeError].
func ReadExact(r io.Reader, v packet.Version, maxSize int, p packet.Packet) error {
	h, err := readHeader(&unbuffered{r: r}, v, maxSize)
	if err != nil {
		return err
	}
	if h.Type != p.Type() {
		return fmt.Errorf("expected %v, got %v", p.Type(), h.Type)
	}
	return readBody(r, v, h, p)
}

// unbuffered is an [io.ByteReader] that does not read ahead.
type unbuffered struct {
	r   io.Reader
	buf [1]byte
}

func (u *unbuffered) ReadByte() (byte, error) {
	_, err := io.ReadFull(u.r, u.buf[:])
	return u.buf[0], err
}

func readHeader(r io.ByteReader, v packet.Version, maxSize int) (packet.Header, error) {
	var buf [maxHeaderSize]byte
	for n := 1; ; n++ { // ParseHeader decides at maxHeaderSize bytes at the latest
		var err error
		if buf[n-1], err = r.ReadByte(); err != nil {
			return packet.Header{}, streamError(err)
		}
		switch h, _, err := packet.ParseHeader(v, buf[:n]); {
		case err == packet.ErrIncomplete:
		case err != nil:
			return h, fmt.Errorf("received data that is not MQTT: %w", err)
		case h.Remaining > maxSize:
			return h, &TooLargeError{Header: h, Limit: maxSize}
		default:
			return h, nil
		}
	}
}

// readBody reads the body that h announces and decodes it into p.
func readBody(r io.Reader, v packet.Version, h packet.Header, p packet.Packet) error {
	var body []byte
	for len(body) < h.Remaining {
		grown := make([]byte, min(h.Remaining, max(maxPrealloc, 4*len(body))))
		if _, err := io.ReadFull(r, grown[copy(grown, body):]); err != nil {
			return streamError(err)
		}
		body = grown
	}
	// A broker without MQTT 5 refuses an MQTT 5 CONNECT in its own format [MQTT-3.1.2-2].
	if v == packet.V5 && h.Type == packet.TypeConnack && len(body) == legacyConnackSize && body[1] != 0 {
		v = packet.V311
	}
	// mosquitto 2.0 rejects a large message with a reason code that the standard does not allow in an acknowledgement.
	var rejection packet.ReasonCode
	if v == packet.V5 && (h.Type == packet.TypePuback || h.Type == packet.TypePubrec) && len(body) > 2 && packet.ReasonCode(body[2]).Failed() {
		rejection, body[2] = packet.ReasonCode(body[2]), byte(packet.UnspecifiedError)
	}
	if err := p.Decode(v, h.Flags, body); err != nil {
		return fmt.Errorf("invalid %v packet: %w", h.Type, err)
	}
	if a, ok := p.(*packet.Ack); ok && rejection.Failed() {
		a.Code = rejection
	}
	return nil
}

func streamError(err error) error {
	if err == io.EOF || err == io.ErrUnexpectedEOF {
		return ErrClosed
	}
	return err
}

// Package pipe is the far end of a connection that does not leave the process: bytes of the engine go in, packets come
// out.
package pipe

import (
	"bytes"
	"fmt"
	"sync"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// End keeps what is written to it until somebody takes it. The zero value takes everything. All methods may be called
// from any goroutine.
type End struct {
	mu      sync.Mutex
	bounded bool
	limit   int // bytes that it keeps, if bounded
	cut     bool
	buf     []byte
}

// Limit has it keep n bytes at most from now on, or the first packet if that is larger; below 0: any number.
func (e *End) Limit(n int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.bounded, e.limit = n >= 0, n
}

// Write is that of engine.Transport.
func (e *End) Write(bufs [][]byte) (n int, err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	room := max(e.limit, size(e.buf)) - len(e.buf)
	for _, p := range bufs {
		if e.bounded && len(p) > room {
			e.buf = append(e.buf, p[:max(0, room)]...)
			e.cut = true
			return n + max(0, room), nil
		}
		e.buf = append(e.buf, p...)
		n, room = n+len(p), room-len(p)
	}
	return n, nil
}

// puback0 acknowledges the packet identifier 0. No standard knows it, but a device that publishes with it gets it, if
// its zone is lenient.
const puback0 = "\x40\x02\x00\x00"

// size is the length of the packet at the start of p, or 0 if p does not tell it.
func size(p []byte) int {
	if h, n, err := packet.ParseHeader(0, p); err == nil {
		return n + h.Remaining
	}
	return 0
}

// Next takes the first packet, nil if there is no whole one. v is the version of the connection. After an error nothing
// is left, since nobody can say what follows.
func (e *End) Next(v packet.Version) (packet.Packet, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	h, n, err := packet.ParseHeader(v, e.buf)
	if err == packet.ErrIncomplete || err == nil && len(e.buf) < n+h.Remaining {
		return nil, nil
	}
	if err != nil {
		err = fmt.Errorf("% x: %w", e.buf, err)
		e.buf = nil
		return nil, err
	}
	m := packet.New(h.Type)
	whole := e.buf[:n+h.Remaining]
	if string(whole) == puback0 {
		m = &packet.Ack{Kind: packet.TypePuback}
	} else if err := m.Decode(v, h.Flags, bytes.Clone(whole[n:])); err != nil {
		e.buf = nil
		return nil, fmt.Errorf("% x: %w", whole, err)
	}
	if e.buf = e.buf[len(whole):]; len(e.buf) == 0 {
		e.buf = nil
	}
	return m, nil
}

// Freed reports, once, that a Write was cut short and that half of the room is free since, or that the first packet is
// not whole.
func (e *End) Freed() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if !e.cut || len(e.buf) > e.limit/2 && len(e.buf) >= size(e.buf) {
		return false
	}
	e.cut = false
	return true
}

// Whole reports whether Next has a packet.
func (e *End) Whole() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	n := size(e.buf)
	return n > 0 && len(e.buf) >= n
}

// Bytes gives a copy of what nobody has taken.
func (e *End) Bytes() []byte {
	e.mu.Lock()
	defer e.mu.Unlock()
	return bytes.Clone(e.buf)
}

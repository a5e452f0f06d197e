package mosquitto

import (
	"encoding/binary"
	"math/bits"
)

// cursor reads big-endian fields. A read past the end returns zero and sets short.
type cursor struct {
	rest  []byte
	short bool
}

func (c *cursor) bytes(n int) []byte {
	if n < 0 || n > len(c.rest) {
		c.rest, c.short = nil, true
		return nil
	}
	b := c.rest[:n:n]
	c.rest = c.rest[n:]
	return b
}

func (c *cursor) number(size int) uint64 {
	var b [8]byte
	copy(b[8-size:], c.bytes(size))
	return binary.BigEndian.Uint64(b[:])
}

func (c *cursor) u8() byte          { return byte(c.number(1)) }
func (c *cursor) u16() uint16       { return uint16(c.number(2)) }
func (c *cursor) u32() uint32       { return uint32(c.number(4)) }
func (c *cursor) u64() uint64       { return c.number(8) }
func (c *cursor) length() int       { return int(c.u16()) }
func (c *cursor) text(n int) string { return string(c.bytes(n)) }
func (c *cursor) counted() string   { return c.text(c.length()) }

// time reads a Unix time that is in the byte order of the machine that wrote the file. The wrong byte order yields the
// larger number.
func (c *cursor) time() int64 {
	n := c.u64()
	return int64(min(n, bits.ReverseBytes64(n)))
}

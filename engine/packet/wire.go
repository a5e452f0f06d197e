package packet

import (
	"encoding/binary"
	"fmt"
	"slices"
	"unicode/utf8"
)

// cutUint16 splits a two byte integer off the front of b.
func cutUint16(b []byte) (n uint16, rest []byte, err error) {
	if len(b) < 2 {
		return 0, nil, errShort
	}
	return binary.BigEndian.Uint16(b), b[2:], nil
}

// cutBytes splits length-prefixed binary data off the front of b. On success, data aliases b and is not nil.
func cutBytes(b []byte) (data, rest []byte, err error) {
	if len(b) < 2 {
		return nil, nil, errShort
	}
	n := 2 + int(binary.BigEndian.Uint16(b))
	if len(b) < n {
		return nil, nil, errShort
	}
	return b[2:n:n], b[n:], nil
}

// cutUTF8 is like cutBytes, and also validates the data as a string [MQTT-1.5.3-1] [MQTT-1.5.3-2] [MQTT-1.5.4-1]
// [MQTT-1.5.4-2].
func cutUTF8(b []byte) (s, rest []byte, err error) {
	s, rest, err = cutBytes(b)
	if err == nil && !ValidString(s) {
		err = errUTF8
	}
	return s, rest, err
}

// cutString is like cutUTF8, but returns a copy.
func cutString(b []byte) (s string, rest []byte, err error) {
	u, rest, err := cutUTF8(b)
	if err != nil {
		return "", nil, err
	}
	return string(u), rest, nil
}

// cutVarint splits a variable byte integer off the front of b.
func cutVarint(b []byte) (n int, rest []byte, err error) {
	for i, c := range b {
		n |= int(c&0x7f) << (7 * i)
		if c < 0x80 {
			if c == 0 && i > 0 { // [MQTT-1.5.5-1]
				return 0, nil, errVarintForm
			}
			return n, b[i+1:], nil
		}
		if i == 3 {
			return 0, nil, errVarintLong
		}
	}
	return 0, nil, errShort
}

// cutPacketID splits a packet identifier off the front of b; 0 is an error [MQTT-2.3.1-1] [MQTT-2.2.1-3].
func cutPacketID(b []byte) (id uint16, rest []byte, err error) {
	id, rest, err = cutUint16(b)
	if err == nil && id == 0 {
		err = errPacketID
	}
	return id, rest, err
}

// The high and low bits of each byte in a word, for scanning eight bytes at once.
const (
	highs = 0x8080808080808080
	lows  = 0x0101010101010101
)

// zeroes returns a word in which the high bit of w's lowest zero byte is set, or 0 if w has no zero byte.
func zeroes(w uint64) uint64 { return (w - lows) &^ w & highs }

// ValidString reports whether s is a valid MQTT string: well-formed UTF-8 without surrogates or U+0000. U+FEFF is an
// ordinary character [MQTT-1.5.3-3] [MQTT-1.5.4-3].
func ValidString(s []byte) bool {
	i := 0
	for ; i+8 <= len(s); i += 8 {
		w := binary.LittleEndian.Uint64(s[i:])
		if w&highs|zeroes(w) != 0 {
			return validTail(s[i:])
		}
	}
	for ; i < len(s); i++ {
		if s[i] == 0 || s[i] >= 0x80 {
			return validTail(s[i:])
		}
	}
	return true
}

// ValidText is like ValidString, and also checks the length. Use it for text that did not come from a packet.
func ValidText(s string) bool { return len(s) <= MaxString && ValidString([]byte(s)) }

func validTail(s []byte) bool {
	return utf8.Valid(s) && !slices.Contains(s, 0)
}

// checkTopicName checks in one pass that topic is a valid string without wildcards. It accepts an empty topic.
func checkTopicName(topic []byte) error {
	i := 0
	for ; i+8 <= len(topic); i += 8 {
		w := binary.LittleEndian.Uint64(topic[i:])
		if w&highs|zeroes(w)|zeroes(w^'#'*lows)|zeroes(w^'+'*lows) != 0 {
			break
		}
	}
	for ; i < len(topic); i++ {
		switch c := topic[i]; {
		case c == '#' || c == '+': // [MQTT-3.3.2-2] [MQTT-4.7.1-1] [MQTT-4.7.0-1]
			if !validTail(topic[i:]) {
				return errUTF8
			}
			return errTopicWildcard
		case c == 0:
			return errUTF8
		case c >= 0x80:
			if !validTail(topic[i:]) {
				return errUTF8
			}
			for _, c := range topic[i:] {
				if c == '#' || c == '+' {
					return errTopicWildcard
				}
			}
			return nil
		}
	}
	return nil
}

// varintSize returns the encoded length of n, in bytes.
func varintSize(n int) int {
	switch {
	case n < 1<<7:
		return 1
	case n < 1<<14:
		return 2
	case n < 1<<21:
		return 3
	}
	return 4
}

// appendVarint appends n as a variable byte integer in its shortest form [MQTT-1.5.5-1].
func appendVarint(dst []byte, n int) []byte {
	if n < 0 || n > MaxRemaining {
		panic(fmt.Sprintf("packet: %d does not fit a variable byte integer", n))
	}
	for n >= 0x80 {
		dst = append(dst, byte(n)|0x80)
		n >>= 7
	}
	return append(dst, byte(n))
}

func appendUint16(dst []byte, n uint16) []byte { return append(dst, byte(n>>8), byte(n)) }

func appendUint32(dst []byte, n uint32) []byte {
	return append(dst, byte(n>>24), byte(n>>16), byte(n>>8), byte(n))
}

// appendString appends a string or binary data with its length.
func appendString[S string | []byte](dst []byte, s S) []byte {
	if len(s) > MaxString {
		panic(fmt.Sprintf("packet: field of %d bytes", len(s)))
	}
	return append(appendUint16(dst, uint16(len(s))), s...)
}

// insertVarint inserts the length of dst[at:] in front of it as a variable byte integer, preceded by room unused
// bytes. Infrequent packets are encoded body first in this way, so that they need no separate size function.
func insertVarint(dst []byte, at, room int) []byte {
	n := len(dst) - at
	shift := room + varintSize(n)
	dst = slices.Grow(dst, shift)[:len(dst)+shift]
	copy(dst[at+shift:], dst[at:])
	appendVarint(dst[:at+room], n)
	return dst
}

// finish turns the packet body in dst[at:] into a whole packet by inserting a fixed header that begins with first.
func finish(dst []byte, at int, first byte) []byte {
	dst = insertVarint(dst, at, 1)
	dst[at] = first
	return dst
}

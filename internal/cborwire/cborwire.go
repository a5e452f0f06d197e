// Package cborwire reads CBOR (RFC 8949) piece by piece. Its callers build their own values, so they can limit their work before
// they allocate, and keep the order of fields. A library that reads whole items allows neither.
package cborwire

import (
	"errors"
	"fmt"
	"math"
	"math/big"
	"strconv"
)

// The major types.
const (
	Unsigned = iota
	Negative
	Bytes
	Text
	Array
	Map
	Tag
	Simple
)

// The values of Head.Info for the major type Simple.
const (
	False = 20 + iota
	True
	Null
	Undefined
	oneByte
	Float16
	Float32
	Float64
)

const (
	indefinite = 31 // in place of a length
	breakCode  = 0xFF

	tagBignum, tagNegativeBignum = 2, 3
	// TagDecimal marks a decimal fraction, which [Reader.Decimal] reads.
	TagDecimal = 4

	maxBignum = 64 // bytes
	maxTags   = 32 // in front of one item
)

// Head is the beginning of an item.
type Head struct {
	Major, Info byte
	Argument    uint64 // a number, a length, a tag or the bits of a float
}

// Reader reads one item. After its first error it returns zero values.
type Reader struct {
	data string
	at   int
	err  error
}

// NewReader returns a Reader of data.
func NewReader(data string) *Reader { return &Reader{data: data} }

// Fail keeps err if it is the first error.
func (r *Reader) Fail(err error) {
	if r.err == nil {
		r.err = err
	}
}

// Finish returns the first error, or an error if data is left.
func (r *Reader) Finish() error {
	if r.at < len(r.data) {
		r.Fail(fmt.Errorf("the value ends at offset %d, but the data has %d bytes", r.at, len(r.data)))
	}
	return r.err
}

// Next reads the head of an item, and skips the tags that only describe it. The only tags that it returns are TagDecimal and those
// that [Reader.Integer] reads. Any other tag is an error, because it may change the meaning of its content.
func (r *Reader) Next() Head {
	for range maxTags + 1 {
		h := r.head()
		if h.Major != Tag {
			return h
		}
		switch h.Argument {
		case tagBignum, tagNegativeBignum, TagDecimal:
			return h
		case 0, 1, 100, 1004: // times and dates
		case 21, 22, 23, 24, 37, 64: // bytes: with a hint for their display, embedded CBOR, a UUID, or 8-bit integers
		case 32, 33, 34, 35, 36: // text: a URI, Base64, a pattern or a MIME message
		case 28, 256: // values that may be referred to; a reference is an error
		case 258, 259, 55799: // a set, a map, and the mark of CBOR itself
		default:
			r.Fail(fmt.Errorf("the CBOR tag %d is not supported: configure the encoder to write plain maps, arrays, strings and numbers", h.Argument))
		}
	}
	r.Fail(fmt.Errorf("the tags are nested more than %d levels deep", maxTags))
	return Head{}
}

// More reports whether the array or map that began with h has another element or field, and counts it off.
func (r *Reader) More(h *Head) bool {
	switch {
	case h.Info != indefinite:
		if h.Argument == 0 {
			return false
		}
		h.Argument--
	case r.at < len(r.data) && r.data[r.at] == breakCode:
		r.at++
		return false
	}
	return r.err == nil
}

// Content reads the bytes or the text that began with h.
func (r *Reader) Content(h Head) string {
	if h.Info != indefinite {
		return r.take(h.Argument)
	}
	var joined []byte
	for r.More(&h) {
		chunk := r.head()
		if chunk.Major != h.Major || chunk.Info == indefinite {
			r.failAtByte()
		}
		joined = append(joined, r.take(chunk.Argument)...)
	}
	return string(joined)
}

// Integer returns the decimal digits of the integer or bignum that began with h.
func (r *Reader) Integer(h Head) string {
	var n big.Int
	switch {
	case h.Major == Unsigned:
		return strconv.FormatUint(h.Argument, 10)
	case h.Major == Negative:
		return n.Not(n.SetUint64(h.Argument)).String()
	case h.Major != Tag || h.Argument == TagDecimal:
		r.failAtByte()
	}
	content := r.head()
	if content.Major != Bytes {
		r.failAtByte()
	}
	digits := r.Content(content)
	if len(digits) > maxBignum {
		r.Fail(fmt.Errorf("an integer has more than %d bytes", maxBignum))
		return "0"
	}
	n.SetBytes([]byte(digits))
	if h.Argument == tagNegativeBignum {
		n.Not(&n)
	}
	return n.String()
}

// Decimal reads the content of TagDecimal, and returns a JSON number such as 27315e-2.
func (r *Reader) Decimal() string {
	if h := r.head(); h.Major != Array || h.Argument != 2 {
		r.Fail(errors.New("a CBOR decimal fraction must be an array of two integers"))
	}
	exponent := r.Integer(r.Next())
	return r.Integer(r.Next()) + "e" + exponent
}

// Float returns the exact value of a float of any width.
func (h Head) Float() float64 {
	switch h.Info {
	case Float16:
		return HalfFloat(uint16(h.Argument))
	case Float32:
		return float64(math.Float32frombits(uint32(h.Argument)))
	}
	return math.Float64frombits(h.Argument)
}

func (r *Reader) head() Head {
	first := byte(r.uint(1))
	h := Head{Major: first >> 5, Info: first & 31}
	isUnassigned := h.Major == Simple && (h.Info < False || h.Info == oneByte)
	switch {
	case isUnassigned:
		r.failAtByte()
	case h.Info < oneByte:
		h.Argument = uint64(h.Info)
	case h.Info <= Float64:
		h.Argument = r.uint(1 << (h.Info - oneByte))
	case h.Info != indefinite || h.Major < Bytes || h.Major > Map:
		r.failAtByte()
	}
	if r.err != nil {
		return Head{}
	}
	return h
}

func (r *Reader) take(n uint64) string {
	if n > uint64(len(r.data)-r.at) {
		r.Fail(fmt.Errorf("the data is cut off after %d bytes", len(r.data)))
	}
	if r.err != nil {
		return ""
	}
	r.at += int(n)
	return r.data[r.at-int(n) : r.at]
}

func (r *Reader) uint(size uint64) (n uint64) {
	for _, c := range []byte(r.take(size)) {
		n = n<<8 | uint64(c)
	}
	return n
}

// failAtByte fails because of the byte that was read last.
func (r *Reader) failAtByte() {
	if r.err == nil {
		r.err = fmt.Errorf("unexpected byte 0x%02X at offset %d", r.data[r.at-1], r.at-1)
	}
}

// HalfFloat reads IEEE 754 half precision.
func HalfFloat(bits uint16) float64 {
	sign, exponent, fraction := 1-2*float64(bits>>15), int(bits>>10&0x1f), float64(bits&0x3ff)
	switch {
	case exponent == 0:
		return sign * math.Ldexp(fraction, -24)
	case exponent < 0x1f:
		return sign * math.Ldexp(1024+fraction, exponent-25)
	case fraction == 0:
		return sign * math.Inf(1)
	}
	return math.NaN()
}

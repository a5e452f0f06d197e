// Package term decodes Erlang's external term format, to the extent needed for reading stored records.
package term

import (
	"errors"
	"fmt"
	"math"
	"strconv"
)

// A decoded term is an int64, a string (an Erlang binary), or one of these types.
type (
	// Atom is a name, in UTF-8.
	Atom string
	// Tuple is {...}.
	Tuple []any
	// List is [...]. The tail of an improper list is its last element.
	List []any
	// Map holds alternating keys and values.
	Map []any
	// Opaque is the encoded form of a term that is only ever compared: a pid, a function, a float or a big integer.
	Opaque string
)

// ErrMalformed means that the input is not a valid term.
var ErrMalformed = errors.New("malformed term")

const (
	version  = 131
	maxDepth = 200
)

// Decode decodes b, which must be exactly one term. Time and memory are linear in the length of b.
func Decode(b []byte) (any, error) {
	d := decoder{rest: b}
	if d.uint(1) != version {
		return nil, ErrMalformed
	}
	t := d.term(0)
	if d.bad || len(d.rest) > 0 {
		return nil, ErrMalformed
	}
	return t, nil
}

// Get returns the value for an atom key, or nil if there is none.
func (m Map) Get(key Atom) any {
	for i := 0; i+1 < len(m); i += 2 {
		if m[i] == key {
			return m[i+1]
		}
	}
	return nil
}

// At returns element i of a tuple, counting from 0. It returns nil if t is not a tuple or is too short.
func At(t any, i int) any {
	if t, ok := t.(Tuple); ok && i < len(t) {
		return t[i]
	}
	return nil
}

// Text converts a binary, an atom or a character list to a string. It returns "" for the atom undefined and for any
// other term.
func Text(t any) string {
	switch t := t.(type) {
	case string:
		return t
	case Atom:
		if t != "undefined" {
			return string(t)
		}
	case List:
		text := make([]rune, len(t))
		for i, e := range t {
			c, ok := e.(int64)
			if !ok {
				return ""
			}
			text[i] = rune(c)
		}
		return string(text)
	}
	return ""
}

// Int returns the value of an integer, or 0 for any other term.
func Int(t any) int64 {
	n, _ := t.(int64)
	return n
}

// Key returns a string that is equal for two terms exactly if the terms are equal.
func Key(t any) string {
	if s, ok := t.(string); ok { // fast path for most keys
		return strconv.Quote(s)
	}
	return fmt.Sprintf("%#v", t)
}

// GoString makes Key distinguish an atom from a binary.
func (a Atom) GoString() string { return "a" + strconv.Quote(string(a)) }

// GoString makes Key distinguish an opaque term from a binary.
func (o Opaque) GoString() string { return "o" + strconv.Quote(string(o)) }

// decoder returns zero values after the first error.
type decoder struct {
	rest []byte
	bad  bool
}

func (d *decoder) take(n int64) []byte {
	if d.bad = d.bad || n < 0 || n > int64(len(d.rest)); d.bad {
		return nil
	}
	b := d.rest[:n]
	d.rest = d.rest[n:]
	return b
}

func (d *decoder) uint(size int64) (n int64) {
	for _, b := range d.take(size) {
		n = n<<8 | int64(b)
	}
	return n
}

func (d *decoder) terms(n int64, depth int) []any {
	all := make([]any, 0, min(n, 16)) // n comes from the input, so it is not preallocated
	for ; n > 0 && !d.bad; n-- {
		all = append(all, d.term(depth+1))
	}
	return all
}

// afterNode is the number of bytes that follow the node name in a pid, port or reference, by tag.
var afterNode = map[int64]int64{88: 12, 103: 9, 89: 8, 102: 5, 120: 12, 101: 5, 90: 4, 114: 1}

func (d *decoder) term(depth int) any {
	d.bad = d.bad || depth > maxDepth
	from := d.rest
	switch tag := d.uint(1); tag {
	case 97:
		return d.uint(1)
	case 98:
		return int64(int32(d.uint(4)))
	case 100:
		return latin1(d.take(d.uint(2)))
	case 115:
		return latin1(d.take(d.uint(1)))
	case 118:
		return Atom(d.take(d.uint(2)))
	case 119:
		return Atom(d.take(d.uint(1)))
	case 104:
		return Tuple(d.terms(d.uint(1), depth))
	case 105:
		return Tuple(d.terms(d.uint(4), depth))
	case 106:
		return List{}
	case 107:
		list := List{}
		for _, b := range d.take(d.uint(2)) {
			list = append(list, int64(b))
		}
		return list
	case 108:
		list, tail := List(d.terms(d.uint(4), depth)), d.term(depth+1)
		if end, ok := tail.(List); ok && len(end) == 0 {
			return list
		}
		return append(list, tail)
	case 109:
		return string(d.take(d.uint(4)))
	case 116:
		return Map(d.terms(2*d.uint(4), depth))
	case 110:
		if n, ok := small(d.take(d.uint(1) + 1)); ok {
			return n
		}
	case 111, 77: // big integer, bit string
		d.take(d.uint(4) + 1)
	case 70: // float
		d.take(8)
	case 99: // float as text
		d.take(31)
	case 112: // function
		d.take(d.uint(4) - 4)
	case 113: // exported function
		d.terms(3, depth)
	case 90, 114: // references
		words := d.uint(2)
		d.term(depth + 1)
		d.take(afterNode[tag] + 4*words)
	case 88, 103, 89, 102, 120, 101:
		d.term(depth + 1)
		d.take(afterNode[tag])
	default:
		d.bad = true
	}
	return Opaque(from[:len(from)-len(d.rest)])
}

// small decodes a sign byte and little-endian digits, and reports whether the value fits an int64.
func small(b []byte) (int64, bool) {
	if len(b) == 0 || len(b) > 9 {
		return 0, false
	}
	var n uint64
	for i, digit := range b[1:] {
		n |= uint64(digit) << (8 * i)
	}
	if b[0] != 0 {
		return -int64(n), n <= math.MaxInt64
	}
	return int64(n), n <= math.MaxInt64
}

func latin1(b []byte) Atom {
	name := make([]rune, len(b))
	for i, c := range b {
		name[i] = rune(c)
	}
	return Atom(name)
}

package rulesql

import (
	"math"
	"math/big"
	"time"
)

// This file decodes CBOR (RFC 8949) and MessagePack. Both are read here, and not by a library, so that every value is charged to
// the budget before it is built, and objects keep the order of their fields.

// packedReader reads the big-endian items of both formats.
type packedReader struct {
	args
	data string
	at   int
}

func (r *packedReader) take(n uint64) string {
	if n > uint64(len(r.data)-r.at) {
		r.failf("the data is cut off after %d bytes", len(r.data))
	}
	r.at += int(n)
	return r.data[r.at-int(n) : r.at]
}

func (r *packedReader) uint(size int) (n uint64) {
	for _, c := range []byte(r.take(uint64(size))) {
		n = n<<8 | uint64(c)
	}
	return n
}

// unexpected fails because of the byte that was read last.
func (r *packedReader) unexpected() {
	r.failf("unexpected byte 0x%02X at offset %d", r.data[r.at-1], r.at-1)
}

// whole reads the only value of the data.
func (r *packedReader) whole(item func(depth int) Value) Value {
	v := item(0)
	if r.at < len(r.data) {
		r.failf("the value ends at offset %d, but the data has %d bytes", r.at, len(r.data))
	}
	return v
}

// container reads the elements of an array, or the keys and values of an object, for as long as more returns true. A key that
// is not a string becomes its text.
func (r *packedReader) container(k Kind, depth int, item func(depth int) Value, more func(read int) bool) Value {
	r.checkDepth(depth + 1)
	r.e.spend(2 * valueCost)
	var members []Member
	for more(len(members)) {
		r.e.spend(valueCost)
		var m Member
		if k == Object {
			key := item(depth + 1)
			if key.Kind() > String {
				r.failf("the key that ends at offset %d is %v", r.at, key.Kind())
			}
			m.Key = key.Text()
		}
		m.Value = item(depth + 1)
		members = append(members, m)
	}
	if k == Object {
		return ObjectValue(members...)
	}
	return newContainer(Array, members)
}

func times(n uint64) func(int) bool { return func(read int) bool { return uint64(read) < n } }

// The major types of CBOR.
const (
	cborUnsigned = iota
	cborNegative
	cborBytes
	cborText
	cborArray
	cborMap
	cborTag
	cborSimple
)

const (
	cborIndefinite = 31 // in place of a length
	cborBreak      = 0xFF

	cborBignum, cborNegativeBignum = 2, 3 // tags
	maxBignum                      = 64   // bytes
)

func decodeCBOR(a args, data string) Value {
	r := &packedReader{args: a, data: data}
	return r.whole(r.cborItem)
}

// cborHead reads the first byte of an item, and the number that follows it.
func (r *packedReader) cborHead() (major, info byte, n uint64) {
	first := byte(r.uint(1))
	switch major, info = first>>5, first&31; {
	case info < 24:
		n = uint64(info)
	case info < 28:
		n = r.uint(1 << (info - 24))
	case info != cborIndefinite || major < cborBytes || major > cborMap:
		r.unexpected()
	}
	return major, info, n
}

// beforeBreak reports whether an item of indefinite length continues. Otherwise it skips the item's end.
func (r *packedReader) beforeBreak(int) bool {
	if r.uint(1) == cborBreak {
		return false
	}
	r.at--
	return true
}

func (r *packedReader) cborString(major, info byte, n uint64) string {
	if info != cborIndefinite {
		return r.take(n)
	}
	var joined []byte
	for r.beforeBreak(0) {
		chunk, info, n := r.cborHead()
		if chunk != major || info == cborIndefinite {
			r.unexpected()
		}
		joined = append(joined, r.take(n)...)
	}
	return string(joined)
}

func (r *packedReader) cborItem(depth int) Value {
	major, info, n := r.cborHead()
	switch major {
	case cborUnsigned:
		return UnsignedValue(n)
	case cborNegative:
		if n > math.MaxInt64 {
			return bigValue(new(big.Int).SetUint64(n), true)
		}
		return IntValue(-1 - int64(n))
	case cborBytes:
		return BytesValue(r.cborString(major, info, n))
	case cborText:
		return StringValue(r.cborString(major, info, n))
	case cborArray, cborMap:
		more := times(n)
		if info == cborIndefinite {
			more = r.beforeBreak
		}
		return r.container(Array+Kind(major-cborArray), depth, r.cborItem, more)
	case cborTag:
		if n != cborBignum && n != cborNegativeBignum {
			r.checkDepth(depth + 1)
			return r.cborItem(depth + 1)
		}
		major, info, length := r.cborHead()
		if major != cborBytes {
			r.unexpected()
		}
		digits := r.cborString(major, info, length)
		if len(digits) > maxBignum {
			r.failf("an integer has more than %d bytes", maxBignum)
		}
		return bigValue(new(big.Int).SetBytes([]byte(digits)), n == cborNegativeBignum)
	}
	switch info {
	case 20, 21:
		return BoolValue(info == 21)
	case 22, 23: // null and undefined
		return NullValue()
	case 25:
		return DoubleValue(halfFloat(n))
	case 26:
		return SingleValue(math.Float32frombits(uint32(n)))
	case 27:
		return DoubleValue(math.Float64frombits(n))
	}
	r.unexpected() // a simple value without a meaning
	return Value{}
}

// bigValue returns n, or -1-n if negative is set, as an integer or as decimal digits.
func bigValue(n *big.Int, negative bool) Value {
	if negative {
		n.Not(n)
	}
	if n.IsInt64() {
		return IntValue(n.Int64())
	}
	return StringValue(n.String())
}

func decodeMessagePack(a args, data string) Value {
	r := &packedReader{args: a, data: data}
	return r.whole(r.messagePackItem)
}

func (r *packedReader) messagePackItem(depth int) Value {
	c := r.uint(1)
	// sized reads the number that follows c. It has size bytes for the first code of a family, and twice as many for each next one.
	sized := func(first uint64, size int) uint64 { return r.uint(size << (c - first)) }
	switch {
	case c <= 0x7F, c >= 0xE0:
		return IntValue(int64(int8(c)))
	case c <= 0x8F:
		return r.container(Object, depth, r.messagePackItem, times(c&15))
	case c <= 0x9F:
		return r.container(Array, depth, r.messagePackItem, times(c&15))
	case c <= 0xBF:
		return StringValue(r.take(c & 31))
	case c == 0xC0:
		return NullValue()
	case c == 0xC1:
		r.unexpected()
	case c <= 0xC3:
		return BoolValue(c == 0xC3)
	case c <= 0xC6:
		return BytesValue(r.take(sized(0xC4, 1)))
	case c <= 0xC9:
		return r.messagePackExtension(sized(0xC7, 1))
	case c == 0xCA:
		return SingleValue(math.Float32frombits(uint32(r.uint(4))))
	case c == 0xCB:
		return DoubleValue(math.Float64frombits(r.uint(8)))
	case c <= 0xCF:
		return UnsignedValue(sized(0xCC, 1))
	case c <= 0xD3:
		return IntValue(extendSign(sized(0xD0, 1), 1<<(c-0xD0)))
	case c <= 0xD8:
		return r.messagePackExtension(1 << (c - 0xD4))
	case c <= 0xDB:
		return StringValue(r.take(sized(0xD9, 1)))
	case c <= 0xDD:
		return r.container(Array, depth, r.messagePackItem, times(sized(0xDC, 2)))
	}
	return r.container(Object, depth, r.messagePackItem, times(sized(0xDE, 2)))
}

// extendSign reads the lowest size bytes of n as a signed integer.
func extendSign(n uint64, size int) int64 { return int64(n<<(64-8*size)) >> (64 - 8*size) }

// messagePackExtension reads a timestamp as text in RFC 3339, and any other extension as its type and data.
func (r *packedReader) messagePackExtension(size uint64) Value {
	const timestamp = -1
	r.e.spend(4 * valueCost)
	kind := int8(r.uint(1))
	var seconds, nanoseconds uint64
	switch {
	case kind == timestamp && size == 4:
		seconds = r.uint(4)
	case kind == timestamp && size == 8:
		both := r.uint(8)
		seconds, nanoseconds = both&(1<<34-1), both>>34
	case kind == timestamp && size == 12:
		nanoseconds = r.uint(4)
		seconds = r.uint(8)
	default:
		return ObjectValue(Member{"type", IntValue(int64(kind))}, Member{"data", BytesValue(r.take(size))})
	}
	return StringValue(time.Unix(int64(seconds), int64(nanoseconds)).UTC().Format(time.RFC3339Nano))
}

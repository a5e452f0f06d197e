package rulesql

import (
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/cborwire"
)

// This file decodes CBOR (RFC 8949) and MessagePack. Both are read here, and not by a library, so that every value is charged to
// the budget before it is built, and objects keep the order of their fields. A float keeps its exact value, because an encoder
// may have chosen the shortest width that holds it.

// packedReader reads MessagePack.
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
func (a args) container(k Kind, depth int, item func(depth int) Value, more func(read int) bool) Value {
	a.checkDepth(depth + 1)
	a.e.spend(2 * valueCost)
	var members []Member
	converted := false
	for more(len(members)) {
		a.e.spend(valueCost)
		var m Member
		if k == Object {
			key := item(depth + 1)
			if key.Kind() > String {
				a.failf("a key is %v", key.Kind())
			}
			m.Key, converted = key.Text(), converted || key.Kind() != String
		}
		m.Value = item(depth + 1)
		members = append(members, m)
	}
	if k == Array {
		return newContainer(Array, members)
	}
	v := ObjectValue(members...)
	if converted && v.Len() < len(members) {
		a.failf("two keys of a map have the same text")
	}
	return v
}

func times(n uint64) func(int) bool { return func(read int) bool { return uint64(read) < n } }

func decodeCBOR(a args, data string) Value {
	r := cborReader{a, cborwire.NewReader(data)}
	v := r.item(0)
	a.check(r.Finish())
	return v
}

type cborReader struct {
	args
	*cborwire.Reader
}

func (r cborReader) item(depth int) Value {
	h := r.Next()
	switch h.Major {
	case cborwire.Unsigned:
		return UnsignedValue(h.Argument)
	case cborwire.Negative:
		if h.Argument > math.MaxInt64 {
			return StringValue(r.Integer(h))
		}
		return IntValue(-1 - int64(h.Argument))
	case cborwire.Bytes:
		return BytesValue(r.Content(h))
	case cborwire.Text:
		return StringValue(r.Content(h))
	case cborwire.Array, cborwire.Map:
		return r.container(Array+Kind(h.Major-cborwire.Array), depth, r.item, func(int) bool { return r.More(&h) })
	case cborwire.Tag:
		r.e.spend(4 * valueCost)
		if h.Argument == cborwire.TagDecimal {
			return decimalValue(r.Decimal())
		}
		digits := r.Integer(h)
		if n, err := strconv.ParseInt(digits, 10, 64); err == nil {
			return IntValue(n)
		}
		return StringValue(digits)
	}
	switch h.Info {
	case cborwire.False, cborwire.True:
		return BoolValue(h.Info == cborwire.True)
	case cborwire.Null, cborwire.Undefined:
		return NullValue()
	}
	return DoubleValue(h.Float())
}

// decimalValue returns a number such as 27315e-2 as a float, or as text if a float would have other digits.
func decimalValue(text string) Value {
	digitsOf := func(number string) string {
		mantissa, _, _ := strings.Cut(number, "e")
		return strings.TrimRight(strings.Replace(mantissa, ".", "", 1), "0")
	}
	f, err := strconv.ParseFloat(text, 64)
	if err != nil || digitsOf(strconv.FormatFloat(f, 'e', -1, 64)) != digitsOf(text) {
		return StringValue(text)
	}
	return FloatValue(f)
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
		return DoubleValue(float64(math.Float32frombits(uint32(r.uint(4)))))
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

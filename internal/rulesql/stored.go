package rulesql

import (
	"encoding/binary"
	"errors"
)

// The stored form of a row keeps what JSON would lose: undefined values, and strings that are not UTF-8. It is a byte
// for UndefinedAsText followed by a value. A value is its Kind in one byte, and then:
//
//	boolean, integer   a signed varint
//	float              its bits as an unsigned varint, and a string: the text of a long number, or ""
//	string, encoded    an unsigned varint length, and the bytes
//	array              an unsigned varint count, and the values
//	object             an unsigned varint count, and for each field a string and a value
//
// Queued rows outlive a release, so this format and the numbers of the kinds must not change.

// AppendStored appends the row in a lossless binary form, which [ParseStored] reads.
func (r Row) AppendStored(dst []byte) []byte {
	return appendStored(append(dst, byte(BoolValue(r.UndefinedAsText).n)), &r.Value)
}

func appendStored(dst []byte, v *Value) []byte {
	dst = append(dst, byte(v.Kind()))
	switch v.Kind() {
	case Bool, Int:
		return binary.AppendVarint(dst, int64(v.n))
	case Float:
		return appendCounted(binary.AppendUvarint(dst, v.n), v.s)
	case String, encoded:
		return appendCounted(dst, v.s)
	case Array, Object:
		members := v.members()
		dst = binary.AppendUvarint(dst, uint64(len(members)))
		for i := range members {
			if v.Kind() == Object {
				dst = appendCounted(dst, members[i].Key)
			}
			dst = appendStored(dst, &members[i].Value)
		}
	}
	return dst
}

func appendCounted(dst []byte, s string) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(s))), s...)
}

// ParseStored reads the result of [Row.AppendStored]. The row does not refer to data.
func ParseStored(data []byte) (Row, error) {
	r := storedReader{data: data, text: string(data)}
	row := Row{UndefinedAsText: r.uvarint() != 0,
		Value: r.value()}
	if r.bad || r.at != len(data) || row.Kind() == encoded {
		return Row{}, errors.New("the stored row is damaged")
	}
	return row, nil
}

type storedReader struct {
	data []byte
	text string // a copy of data, to which the strings refer
	at   int
	bad  bool
}

func (r *storedReader) uvarint() uint64 {
	v, n := binary.Uvarint(r.data[r.at:])
	r.at, r.bad = r.at+max(n, 0), r.bad || n <= 0
	return v
}

// count reads a length, which cannot exceed the number of bytes that are left.
func (r *storedReader) count() int {
	n := r.uvarint()
	if r.bad = r.bad || n > uint64(len(r.data)-r.at); r.bad {
		return 0
	}
	return int(n)
}

func (r *storedReader) string() string {
	n := r.count()
	r.at += n
	return r.text[r.at-n : r.at]
}

func (r *storedReader) value() (v Value) {
	k := Kind(min(r.uvarint(), 255))
	if k != Undefined && k <= encoded {
		v.c = &scalars[k]
	}
	switch k {
	case Undefined, Null:
	case Bool, Int:
		zigzag := r.uvarint()
		v.n = zigzag>>1 ^ -(zigzag & 1)
	case Float:
		v.n = r.uvarint()
		v.s = r.string()
	case String:
		v.s = r.string()
	case encoded:
		v.s = r.string()
		r.bad = r.bad || skipValue(v.s, 0, 0) != len(v.s)
	case Array, Object:
		n := r.count()
		members := make([]Member, 0, min(n, indexThreshold))
		for i := 0; i < n && !r.bad; i++ {
			var key string
			if k == Object {
				key = r.string()
			}
			members = append(members, Member{key, r.value()})
		}
		v = newContainer(k, members)
	default:
		r.bad = true
	}
	return v
}

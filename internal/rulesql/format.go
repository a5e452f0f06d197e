package rulesql

import (
	"bytes"
	"fmt"
	"math"
	"strconv"
	"unicode/utf8"
)

// Row is a result of a statement: an object, and how JSON shows its undefined values.
type Row struct {
	Value
	// UndefinedAsText writes an undefined value as the string "undefined", as EMQX does, instead of null.
	UndefinedAsText bool
}

// AppendJSON appends the row as compact JSON. A string that is not UTF-8 is shown as \x and its bytes in hexadecimal. That form
// is only for people to read, so data must pass [Value.CheckText] first.
func (r Row) AppendJSON(dst []byte) []byte { return appendJSON(dst, r.Value, r.UndefinedAsText) }

// Format returns a value of the row as the function str does.
func (r Row) Format(v Value) string { return format(v, r.UndefinedAsText) }

// Text returns v as the function str does: a string as it is, a float with at most ten decimals, and an array or an
// object as JSON.
func (v Value) Text() string { return format(v, false) }

// MarshalJSON implements json.Marshaler. An undefined value is null.
func (v Value) MarshalJSON() ([]byte, error) { return appendJSON(nil, v, false), nil }

// CheckText returns an error if v is or contains a string that is not UTF-8, which JSON and other text formats cannot express.
// name is what the error calls v.
func (v Value) CheckText(name string) error {
	path, found := v.findBinary()
	if !found {
		return nil
	}
	if path != "" {
		name = fmt.Sprintf("the field %.100q of %s", path[1:], name)
	}
	return fmt.Errorf("%s is binary data, not UTF-8 text: convert it with base64_encode or a decoding function, or write it unchanged, as to a bytea column", name)
}

// findBinary returns the keys, each after a dot, that lead to the first string or key that is not UTF-8.
func (v Value) findBinary() (path string, found bool) {
	if v.Kind() == String {
		return "", !utf8.ValidString(v.s)
	}
	for _, m := range v.members() { // encoded values are valid JSON, and so UTF-8
		if path, found = m.Value.findBinary(); found || !utf8.ValidString(m.Key) {
			if v.Kind() == Object {
				path = "." + m.Key + path
			}
			return path, true
		}
	}
	return "", false
}

func format(v Value, undefinedAsText bool) string {
	if v.Kind() == String {
		return v.s
	}
	return string(appendText(nil, v, undefinedAsText))
}

// strDecimals is the number of decimals that str keeps.
const strDecimals = 10

func appendText(dst []byte, v Value, undefinedAsText bool) []byte {
	switch {
	case v.Kind() == Undefined:
		return append(dst, "undefined"...)
	case v.Kind() == String:
		return append(dst, v.s...)
	case v.Kind() == Float && v.s == "":
		return appendCompact(dst, v.Float(), strDecimals)
	}
	return appendJSON(dst, v, undefinedAsText)
}

// appendFixed appends f with the given number of decimals. Unlike strconv, it rounds a half away from zero.
func appendFixed(dst []byte, f float64, decimals int) []byte {
	// f lies exactly between two results if it is an odd multiple of 2^-(decimals+1).
	if scaled := math.Ldexp(f, decimals+1); math.Abs(math.Mod(scaled, 2)) == 1 {
		f = math.Nextafter(f, math.Copysign(math.Inf(1), f))
	}
	return strconv.AppendFloat(dst, f, 'f', decimals, 64)
}

// appendCompact is appendFixed without trailing zeros, except for the first decimal.
func appendCompact(dst []byte, f float64, decimals int) []byte {
	dst = appendFixed(dst, f, decimals)
	for decimals > 1 && dst[len(dst)-1] == '0' {
		dst, decimals = dst[:len(dst)-1], decimals-1
	}
	return dst
}

// appendShortest appends the shortest text that reads back as the same float, and not as an integer.
func appendShortest(dst []byte, f float64) []byte {
	if a := math.Abs(f); a != 0 && (a < 1e-6 || a >= 1e21) {
		return strconv.AppendFloat(dst, f, 'e', -1, 64)
	}
	start := len(dst)
	if dst = strconv.AppendFloat(dst, f, 'f', -1, 64); bytes.IndexByte(dst[start:], '.') < 0 {
		dst = append(dst, ".0"...)
	}
	return dst
}

func appendJSON(dst []byte, v Value, undefinedAsText bool) []byte {
	switch v.Kind() {
	case Undefined:
		if undefinedAsText {
			return append(dst, `"undefined"`...)
		}
	case Bool:
		return strconv.AppendBool(dst, v.Bool())
	case Int:
		return strconv.AppendInt(dst, v.Int(), 10)
	case Float:
		if v.s != "" {
			return append(dst, v.s...)
		}
		return appendShortest(dst, v.Float())
	case String:
		return appendQuoted(dst, v.s)
	case Array, Object:
		brackets := "[]"
		if v.Kind() == Object {
			brackets = "{}"
		}
		dst = append(dst, brackets[0])
		for i, m := range v.members() {
			if i > 0 {
				dst = append(dst, ',')
			}
			if v.Kind() == Object {
				dst = append(appendQuoted(dst, m.Key), ':')
			}
			dst = appendJSON(dst, v.c.at(i), undefinedAsText)
		}
		return append(dst, brackets[1])
	}
	return append(dst, "null"...)
}

func appendQuoted(dst []byte, s string) []byte {
	const hex = "0123456789abcdef"
	before, start := len(dst), 0
	dst = append(dst, '"')
	for i := 0; i < len(s); {
		c := s[i]
		if c < utf8.RuneSelf && !needsEscape[c] {
			i++
			continue
		}
		if _, n := utf8.DecodeRuneInString(s[i:]); n > 1 {
			i += n
			continue
		}
		dst = append(dst, s[start:i]...)
		if short := bytes.IndexByte([]byte(jsonEscaped), c); short >= 0 {
			dst = append(dst, '\\', jsonEscapes[short])
		} else if c < ' ' {
			dst = append(dst, '\\', 'u', '0', '0', hex[c>>4], hex[c&15])
		} else {
			return fmt.Appendf(dst[:before], `"\\x%X"`, s)
		}
		i++
		start = i
	}
	return append(append(dst, s[start:]...), '"')
}

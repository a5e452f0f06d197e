package rulesql

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"strconv"
	"unicode/utf8"
)

// Row is a result of a statement: an object, and how JSON shows its undefined values.
type Row struct {
	Value
	// UndefinedAsText writes an undefined value as the string "undefined", as EMQX does, instead of null. It also keeps
	// the text of a computed float as short as it is in EMQX.
	UndefinedAsText bool
}

// AppendJSON appends the row as compact JSON. A string that is not UTF-8 is shown as \x and its bytes in hexadecimal. That form
// is only for people to read, so data must pass [Value.CheckText] first.
func (r Row) AppendJSON(dst []byte) []byte { return appendJSON(dst, r.Value, r.UndefinedAsText) }

// Format returns a value of the row as the function str does.
func (r Row) Format(v Value) string { return format(v, r.UndefinedAsText) }

// Text returns v as the function str does: a string as it is, a number with all its digits, and an array or an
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

// binaryFields has the fields of a message that may have any bytes, each with the name of its Base64 form.
var binaryFields = [...]struct{ name, encoded string }{{payloadField, "payload_base64"}, {"Correlation-Data", "Correlation-Data-Base64"}}

// encodeBinaryFields returns v with each of the binaryFields replaced by its Base64 form, unless it is UTF-8. "*" selects these fields
// without the user naming them, so they must not keep a row from becoming JSON.
func (v Value) encodeBinaryFields() (_ Value, changed bool) {
	if v.Kind() != Object {
		return v, false
	}
	members := v.members()
	for i, m := range members {
		var encoded bool
		m.Value, encoded = m.Value.encodeBinaryFields()
		for _, f := range binaryFields {
			if m.Key == f.name && !utf8.ValidString(m.Value.Str()) && !v.Has(f.encoded) {
				m, encoded = Member{f.encoded, BytesValue(m.Value.s)}, true
			}
		}
		if !encoded {
			continue
		}
		if !changed {
			members, changed = slices.Clone(members), true
		}
		members[i] = m
	}
	if changed {
		v = newContainer(Object, members)
	}
	return v, changed
}

// findBinary returns the keys, each after a dot, that lead to the first string or key that is not UTF-8.
func (v Value) findBinary() (path string, found bool) {
	if v.Kind() == String {
		return "", !utf8.ValidString(v.s)
	}
	for _, m := range v.members() { // encoded values are valid JSON, which appendJSON reproduces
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

// emqxDecimals is the number of decimals that the function str keeps in EMQX.
const emqxDecimals = 10

// roundLikeEMQX returns f as EMQX's text shows it, if that removes only the error of binary arithmetic, as in 0.1 + 0.2. Otherwise
// it returns f.
func roundLikeEMQX(f float64) float64 {
	var text [32]byte
	rounded, _ := strconv.ParseFloat(string(appendFixed(text[:0], f, emqxDecimals)), 64) // both texts are valid numbers
	significant, _ := strconv.ParseFloat(string(strconv.AppendFloat(text[:0], f, 'e', floatDigits-1, 64)), 64)
	if rounded == significant {
		return rounded
	}
	return f
}

func appendText(dst []byte, v Value, undefinedAsText bool) []byte {
	switch {
	case v.Kind() == Undefined:
		return append(dst, "undefined"...)
	case v.Kind() == String:
		return append(dst, v.s...)
	case v.Kind() == Float && v.s == "":
		if undefinedAsText { // the mark of an imported rule
			return appendPlain(dst, roundLikeEMQX(v.Float()))
		}
		return appendPlain(dst, v.Float())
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
	return appendPlain(dst, f)
}

// appendPlain is appendShortest without an exponent.
func appendPlain(dst []byte, f float64) []byte {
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
		} else if r := leadingSurrogate(s[i:]); r != 0 {
			dst, i = fmt.Appendf(dst, `\u%04x`, r), i+2
		} else {
			return fmt.Appendf(dst[:before], `"\\x%X"`, s)
		}
		i++
		start = i
	}
	return append(append(dst, s[start:]...), '"')
}

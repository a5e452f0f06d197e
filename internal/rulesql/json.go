package rulesql

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// MaxJSONDepth is the deepest nesting of arrays and objects that is accepted in JSON text.
const MaxJSONDepth = 128

// explainJSON returns the reason why parseJSON has rejected text. The parser itself keeps no position, which would slow it down.
func explainJSON(text string) error {
	if !jsonCost.Fits(text) {
		return errTooManyValues()
	}
	at := len(text)
	for i, r := range text {
		if r == utf8.RuneError && !strings.HasPrefix(text[i:], string(utf8.RuneError)) {
			at = i
			break
		}
	}
	// With the NUL, text that is cut off has an unexpected byte too.
	syntax, _ := errors.AsType[*json.SyntaxError](json.Unmarshal(append([]byte(text), 0), new(struct{})))
	if syntax != nil {
		at = min(at, int(syntax.Offset)-1)
	}
	switch {
	case text == "":
		return errors.New("not valid JSON: it is empty")
	case strings.HasPrefix(text, "\uFEFF"):
		return errors.New("not valid JSON: it begins with a byte order mark (0xEF at offset 0)")
	case at == len(text) && json.Valid([]byte(text)), syntax != nil && strings.Contains(syntax.Error(), "max depth"):
		return fmt.Errorf("JSON that is nested more than %d levels deep", MaxJSONDepth)
	case at == len(text):
		return fmt.Errorf("not valid JSON: it is cut off after %d bytes", at)
	case text[at] < ' ' || text[at] > '~':
		return fmt.Errorf("not valid JSON: unexpected byte 0x%02X at offset %d", text[at], at)
	}
	return fmt.Errorf("not valid JSON: unexpected %q at offset %d", text[at], at)
}

// ParseJSON checks JSON text and returns its value, whose strings refer to text.
func ParseJSON(text string) (Value, error) {
	v, ok := parseJSON(text, nil)
	if !ok {
		return Value{}, explainJSON(text)
	}
	return v, nil
}

// parseJSON checks all of text but decodes only its top level. It reuses the container into, if that is not nil.
func parseJSON(text string, into *container) (Value, bool) {
	start := skipSpace(text, 0)
	if start == len(text) || !utf8.ValidString(text) || !jsonCost.Fits(text) {
		return Value{}, false
	}
	if c := text[start]; c == '{' || c == '[' {
		v, end := split(text, start, into)
		return v, end >= 0 && skipSpace(text, end) == len(text)
	}
	end := skipValue(text, start, 0)
	if end < 0 || skipSpace(text, end) != len(text) {
		return Value{}, false
	}
	return decode(text[start:end], nil), true
}

// DecodeJSON is [ParseJSON] for a string. The result for the payload is shared with all statements.
func (v Value) DecodeJSON() (Value, error) {
	decoded, ok := v.asJSON()
	if !ok {
		return Value{}, explainJSON(v.s)
	}
	return decoded, nil
}

// document caches the decoded form of the payload, so that all rules and templates share one parse.
type document struct {
	parsed, valid bool
	value         Value
	top           container // storage for the top level, reused between messages
}

// asJSON decodes a string that holds JSON text.
func (v Value) asJSON() (Value, bool) {
	d := v.c.document
	if d == nil {
		return parseJSON(v.s, nil)
	}
	if !d.parsed {
		d.value, d.valid = parseJSON(v.s, &d.top)
		d.parsed = true
	}
	return d.value, d.valid
}

// decode converts the text of one valid JSON value.
func decode(text string, into *container) Value {
	switch text[0] {
	case '{', '[':
		v, _ := split(text, 0, into)
		return v
	case '"':
		return StringValue(unquote(text))
	case 't', 'f':
		return BoolValue(text[0] == 't')
	case 'n':
		return NullValue()
	}
	whole := true
	for i := range len(text) {
		whole = whole && (isDigit(text[i]) || text[i] == '-')
	}
	if whole {
		if i, err := strconv.ParseInt(text, 10, 64); err == nil {
			return IntValue(i)
		}
	}
	f, err := strconv.ParseFloat(text, 64)
	v := FloatValue(max(-math.MaxFloat64, min(f, math.MaxFloat64)))
	if whole || err != nil || mayLoseDigits(text, f) {
		v.s = text
	}
	return v
}

// split decodes one level of the array or object that starts at s[i]. end is negative if the text is invalid.
func split(s string, i int, into *container) (v Value, end int) {
	if into == nil {
		into = new(container)
	}
	into.kind, into.members, into.repeated, into.index, into.shadowed = Array, into.members[:0], false, nil, nil
	if s[i] == '{' {
		into.kind, into.repeated = Object, true
	}
	// The lower limit on the depth shows at no cost whether the text is shallow, as nearly all are.
	end = skipContainer(s, i, MaxJSONDepth-MaxDecodedDepth, into)
	if into.shallow = end >= 0; !into.shallow {
		into.members = into.members[:0]
		end = skipContainer(s, i, 0, into)
	}
	into.size = end - i
	return Value{c: into}, end
}

// The skip functions check the JSON element that starts at s[i]. They return the position after it, or -1.

func skipSpace(s string, i int) int {
	for i < len(s) && s[i] <= ' ' && (s[i] == ' ' || s[i] == '\n' || s[i] == '\t' || s[i] == '\r') {
		i++
	}
	return i
}

func skipValue(s string, i, depth int) int {
	if i >= len(s) {
		return -1
	}
	word := "null"
	switch s[i] {
	case '"':
		end, _ := skipString(s, i)
		return end
	case '{', '[':
		return skipContainer(s, i, depth, nil)
	case 't':
		word = "true"
	case 'f':
		word = "false"
	case 'n':
	default:
		return skipNumber(s, i)
	}
	if !strings.HasPrefix(s[i:], word) {
		return -1
	}
	return i + len(word)
}

// skipContainer also appends the encoded content to into, if that is not nil.
func skipContainer(s string, i, depth int, into *container) int {
	if depth >= MaxJSONDepth {
		return -1
	}
	object, closer := s[i] == '{', byte(']')
	if object {
		closer = '}'
	}
	if i = skipSpace(s, i+1); i < len(s) && s[i] == closer {
		return i + 1
	}
	for {
		key := ""
		if object {
			if i >= len(s) || s[i] != '"' {
				return -1
			}
			end, escaped := skipString(s, i)
			if end < 0 {
				return -1
			}
			key = s[i+1 : end-1]
			if escaped && into != nil {
				key = unquote(s[i:end])
			}
			if i = skipSpace(s, end); i >= len(s) || s[i] != ':' {
				return -1
			}
			i = skipSpace(s, i+1)
		}
		end := skipValue(s, i, depth+1)
		if end < 0 {
			return -1
		}
		if into != nil {
			if n := len(into.members); n == cap(into.members) && n >= maxKept {
				into.members = slices.Grow(into.members, expectedMembers(n, end, s[end:]))
			}
			into.members = append(into.members, Member{})
			m := &into.members[len(into.members)-1] // a literal would be built on the stack and copied
			m.Key, m.Value = key, Value{c: &scalars[encoded], s: s[i:end]}
		}
		switch i = skipSpace(s, end); {
		case i >= len(s):
			return -1
		case s[i] == closer:
			return i + 1
		case s[i] != ',':
			return -1
		}
		i = skipSpace(s, i+1)
	}
}

// expectedMembers estimates how many members a large container still gets from the rest of its text, if the first used bytes had n.
// Growing in the small steps of append would allocate five times its final size.
func expectedMembers(n, used int, rest string) int {
	atSameDensity := int(int64(n) * int64(len(rest)) / int64(used))
	return min(atSameDensity+n/4, strings.Count(rest, ",")) + 1
}

// needsEscape marks the bytes that cannot appear literally in a JSON string.
var needsEscape = func() (t [256]bool) {
	for c := range ' ' {
		t[c] = true
	}
	t['"'], t['\\'] = true, true
	return t
}()

func skipString(s string, i int) (end int, escaped bool) {
	for i++; i < len(s); i++ {
		c := s[i]
		switch {
		case !needsEscape[c]:
			continue
		case c == '"':
			return i + 1, escaped
		case c != '\\' || i+1 == len(s):
			return -1, false
		}
		i++
		escaped = true
		if s[i] == 'u' && hexRune(s[i+1:]) >= 0 {
			i += 4
		} else if strings.IndexByte(jsonEscapes, s[i]) < 0 {
			return -1, false
		}
	}
	return -1, false
}

// The letters of the short escapes, and the bytes that they stand for.
const jsonEscapes, jsonEscaped = `"\/bfnrt`, "\"\\/\b\f\n\r\t"

// hexRune reads four hexadecimal digits. It returns -1 if s does not start with them.
func hexRune(s string) rune {
	if len(s) < 4 {
		return -1
	}
	n, err := strconv.ParseUint(s[:4], 16, 16)
	if err != nil {
		return -1
	}
	return rune(n)
}

func isDigit(c byte) bool { return c-'0' < 10 }

func skipDigits(s string, i int) int {
	start := i
	for i < len(s) && isDigit(s[i]) {
		i++
	}
	if i == start {
		return -1
	}
	return i
}

func skipNumber(s string, i int) int {
	if s[i] == '-' {
		i++
	}
	if i < len(s) && s[i] == '0' {
		i++
	} else if i = skipDigits(s, i); i < 0 {
		return -1
	}
	if i < len(s) && s[i] == '.' {
		if i = skipDigits(s, i+1); i < 0 {
			return -1
		}
	}
	return skipExponent(s, i)
}

// skipExponent returns i if there is no exponent.
func skipExponent(s string, i int) int {
	if i == len(s) || s[i]|0x20 != 'e' {
		return i
	}
	if i++; i < len(s) && (s[i] == '+' || s[i] == '-') {
		i++
	}
	return skipDigits(s, i)
}

// unquote decodes a valid JSON string. A surrogate without its partner keeps its code point, so the result is not UTF-8.
func unquote(text string) string {
	s := text[1 : len(text)-1]
	if strings.IndexByte(s, '\\') < 0 {
		return s
	}
	out := make([]byte, 0, len(s))
	for {
		before, rest, found := strings.Cut(s, `\`)
		out = append(out, before...)
		if !found {
			return string(out)
		}
		if rest[0] != 'u' {
			out, s = append(out, jsonEscaped[strings.IndexByte(jsonEscapes, rest[0])]), rest[1:]
			continue
		}
		r := hexRune(rest[1:])
		s = rest[5:]
		if utf16.IsSurrogate(r) && strings.HasPrefix(s, `\u`) {
			if pair := utf16.DecodeRune(r, hexRune(s[2:])); pair != utf8.RuneError {
				r, s = pair, s[6:]
			}
		}
		if utf16.IsSurrogate(r) {
			out = append(out, surrogateLead, 0x80|byte(r>>6)&0x3F, 0x80|byte(r)&0x3F)
		} else {
			out = utf8.AppendRune(out, r)
		}
	}
}

// surrogateLead is the first of the three bytes that a surrogate would have if UTF-8 allowed it.
const surrogateLead = 0xED

// leadingSurrogate returns the surrogate that unquote has written at the start of s, or 0.
func leadingSurrogate(s string) rune {
	if len(s) < 3 || s[0] != surrogateLead || s[1]&0xE0 != 0xA0 || s[2]&0xC0 != 0x80 {
		return 0
	}
	return 0xD000 | rune(s[1]&0x3F)<<6 | rune(s[2]&0x3F)
}

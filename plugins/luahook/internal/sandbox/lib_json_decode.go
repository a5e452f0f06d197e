package sandbox

import (
	"fmt"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
	"unsafe"

	lua "github.com/yuin/gopher-lua"

	"github.com/lacewing-mqtt/lacewing/internal/membudget"
)

// MemoryFor estimates the bytes that a call needs to decode a text as JSON, and to return a changed copy.
func MemoryFor(text []byte) int64 {
	const copies = 4 // the argument, the buffer of the encoder as it grows, and the result
	values := membudget.JSONCost{Value: fieldSize, Container: tableSize}
	return copies*int64(len(text)) + values.Of(unsafe.String(unsafe.SliceData(text), len(text)))
}

// jsonDecoder builds Lua values while it reads, so that the budget can stop it. Unlike encoding/json, it leaves bytes that are not
// UTF-8 unchanged.
type jsonDecoder struct {
	jsonCall
	text string
	at   int
}

func decodeJSON(l *lua.LState) int {
	d := jsonDecoder{jsonCall: newJSONCall(l)}
	text, isString := l.Get(1).(lua.LString)
	if !isString {
		d.fail("json.decode needs a string, not %s", l.Get(1).Type())
	}
	d.text = string(text)
	work(l, len(d.text)/bytesPerStep)
	d.skip("\uFEFF")
	value := d.readValue(0)
	if d.skipSpace(); d.at < len(d.text) {
		d.refuse("unexpected text after the value")
	}
	return push(l, value)
}

func (d *jsonDecoder) refuse(why string) { d.fail("invalid JSON at byte %d: %s", d.at+1, why) }

// skip passes over prefix, and reports whether the text has it.
func (d *jsonDecoder) skip(prefix string) bool {
	isThere := strings.HasPrefix(d.text[d.at:], prefix)
	if isThere {
		d.at += len(prefix)
	}
	return isThere
}

func (d *jsonDecoder) skipSpace() {
	for d.at < len(d.text) && d.text[d.at] <= ' ' && strings.IndexByte(" \t\r\n", d.text[d.at]) >= 0 {
		d.at++
	}
}

// skipToken is skip after any white space.
func (d *jsonDecoder) skipToken(token string) bool {
	d.skipSpace()
	return d.skip(token)
}

func (d *jsonDecoder) readValue(depth int) lua.LValue {
	work(d.l, stepsPerValue)
	d.skipSpace()
	opens := d.at < len(d.text) && (d.text[d.at] == '{' || d.text[d.at] == '[')
	switch {
	case opens && depth == maxJSONDepth:
		d.refuse(fmt.Sprintf("nested more than %d levels deep", maxJSONDepth))
	case d.skip(`"`):
		return d.readString()
	case d.skip("{"):
		return d.readObject(depth + 1)
	case d.skip("["):
		return d.readArray(depth + 1)
	case d.skip("true"):
		return lua.LTrue
	case d.skip("false"):
		return lua.LFalse
	case d.skip("null"):
		return d.null
	}
	return d.readNumber()
}

// readEntry reads a value into a table.
func (d *jsonDecoder) readEntry(t *lua.LTable, key lua.LValue, depth int) {
	d.skipSpace()
	start := d.at
	value := d.readValue(depth)
	if n, isNumber := value.(lua.LNumber); isNumber {
		storeNumber(d.l, t, key, n, d.text[start:d.at])
	} else {
		store(d.l, t, key, value)
	}
}

func (d *jsonDecoder) readArray(depth int) *lua.LTable {
	list := newTable(d.l)
	list.Metatable = d.arrayMark
	for n := 0; !d.skipToken("]"); n++ {
		if n > 0 && !d.skip(",") {
			d.refuse("expected , or ]")
		}
		d.readEntry(list, lua.LNumber(n+1), depth)
	}
	return list
}

func (d *jsonDecoder) readObject(depth int) *lua.LTable {
	object := newTable(d.l)
	for n := 0; !d.skipToken("}"); n++ {
		if n > 0 && !d.skip(",") {
			d.refuse("expected , or }")
		}
		if !d.skipToken(`"`) {
			d.refuse("expected a field name in double quotes")
		}
		key := d.readString()
		if !d.skipToken(":") {
			d.refuse("expected :")
		}
		d.readEntry(object, key, depth)
	}
	return object
}

// readString reads the rest of a string after its opening quote.
func (d *jsonDecoder) readString() lua.LString {
	var unescaped strings.Builder
	for {
		plain := d.text[d.at : d.at+plainLength(d.text[d.at:])]
		d.at += len(plain)
		switch {
		case d.at == len(d.text):
			d.refuse("unterminated string")
		case d.text[d.at] < ' ':
			d.refuse("control character in a string")
		case unescaped.Len() == 0 && d.skip(`"`):
			return lua.LString(plain)
		}
		if write(d.l, &unescaped, plain); d.skip(`"`) {
			return lua.LString(unescaped.String())
		}
		work(d.l, 1)
		write(d.l, &unescaped, string(d.readEscape()))
	}
}

// readEscape returns U+FFFD for an unpaired surrogate.
func (d *jsonDecoder) readEscape() rune {
	if d.at+1 < len(d.text) {
		if i := strings.IndexByte(`"\/bfnrt`, d.text[d.at+1]); i >= 0 {
			d.at += 2
			return rune("\"\\/\b\f\n\r\t"[i])
		}
	}
	r := d.peekCodePoint()
	if r < 0 {
		d.refuse("invalid escape sequence")
	}
	if d.at += codePointLength; !utf16.IsSurrogate(r) {
		return r
	}
	if r = utf16.DecodeRune(r, d.peekCodePoint()); r != utf8.RuneError {
		d.at += codePointLength
	}
	return r
}

const codePointLength = len(`\u0000`)

// peekCodePoint returns the value of an escape with four hexadecimal digits, or -1 if the text does not continue with one.
func (d *jsonDecoder) peekCodePoint() rune {
	if rest := d.text[d.at:]; len(rest) >= codePointLength && strings.HasPrefix(rest, `\u`) {
		if n, err := strconv.ParseUint(rest[2:codePointLength], 16, 16); err == nil {
			return rune(n)
		}
	}
	return -1
}

func (d *jsonDecoder) readNumber() lua.LNumber {
	start := d.at
	if d.skip("-"); !d.skip("0") && !d.skipDigits() {
		d.at = start
		d.refuse("expected a value")
	}
	if end := d.at; d.skip(".") && !d.skipDigits() {
		d.at = end
	}
	if end := d.at; d.skip("e") || d.skip("E") {
		if !d.skip("-") {
			d.skip("+")
		}
		if !d.skipDigits() {
			d.at = end
		}
	}
	n, err := strconv.ParseFloat(d.text[start:d.at], 64)
	if err != nil {
		d.at = start
		d.refuse("number out of range")
	}
	return lua.LNumber(n)
}

// skipDigits reports whether there was at least one.
func (d *jsonDecoder) skipDigits() bool {
	start := d.at
	for d.at < len(d.text) && d.text[d.at]-'0' < 10 {
		d.at++
	}
	return d.at > start
}

package sandbox

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	lua "github.com/yuin/gopher-lua"
)

// JSON is the built-in module json (RFC 8259).
var JSON = &Chunk{native: openJSON}

const (
	maxJSONDepth  = 64
	stepsPerValue = 10 // instructions that take as long as decoding or encoding one value
)

// openJSON returns the module. Its functions get json.null and the metatable of arrays as upvalues, which each copy of a
// program's state has of its own.
func openJSON(l *lua.LState) int {
	module, null, arrayMark := newTable(l), newTable(l), newTable(l)
	null.Metatable = library{"__tostring": func(l *lua.LState) int { return pushText(l, "null") }}.table()
	for _, f := range []struct {
		name string
		call lua.LGFunction
	}{{"decode", decodeJSON}, {"encode", encodeJSON}, {"array", markArray}} {
		function := goFunction(f.call)
		function.Upvalues = []*lua.Upvalue{upvalue(null), upvalue(arrayMark)}
		store(l, module, lua.LString(f.name), function)
	}
	store(l, module, lua.LString("null"), null)
	return push(l, module)
}

// jsonCall is one call of a function of the module.
type jsonCall struct {
	l               *lua.LState
	null, arrayMark lua.LValue
}

func newJSONCall(l *lua.LState) jsonCall {
	return jsonCall{l, l.Get(lua.UpvalueIndex(1)), l.Get(lua.UpvalueIndex(2))}
}

// fail raises an error without a position.
func (c jsonCall) fail(format string, args ...any) {
	c.l.Error(lua.LString(fmt.Sprintf(format, args...)), 0)
}

func markArray(l *lua.LState) int {
	t := l.Get(1)
	if !lua.LVAsBool(t) {
		t = newTable(l)
	}
	return push(l, apply(l, goFunction(baseLibrary["setmetatable"]), t, newJSONCall(l).arrayMark))
}

type jsonEncoder struct {
	jsonCall
	out     strings.Builder
	numbers numberTexts
	keys    []string // the sorted keys of all objects that are open
}

func encodeJSON(l *lua.LState) int {
	e := jsonEncoder{jsonCall: newJSONCall(l), numbers: machineOf(l).numbers, keys: make([]string, 0, 16)}
	e.out.Grow(256) // enough for a typical message
	e.writeValue(l.Get(1), 0)
	return pushText(l, e.out.String())
}

func (e *jsonEncoder) write(s string) { write(e.l, &e.out, s) }

func (e *jsonEncoder) refuse(what string) { e.fail("cannot encode %s as JSON", what) }

func (e *jsonEncoder) writeValue(value lua.LValue, depth int) {
	work(e.l, stepsPerValue)
	switch v := value.(type) {
	case lua.LString:
		e.writeString(string(v))
	case lua.LNumber:
		e.writeNumber(float64(v))
	case lua.LBool:
		e.write(v.String())
	case *lua.LNilType:
		e.write("null")
	case *lua.LTable:
		e.writeTable(v, depth)
	default:
		e.refuse("a " + v.Type().String())
	}
}

// writeDecoded writes the value of a table entry if it is a number that still has the text from which it was decoded.
func (e *jsonEncoder) writeDecoded(t *lua.LTable, key, value lua.LValue) bool {
	x, isKnown := e.numbers[tableEntry{t, key}]
	if !isKnown || value != x.value {
		return false
	}
	work(e.l, stepsPerValue)
	e.write(x.text)
	return true
}

// writeNumber adds digits until the text reads back as the same number.
func (e *jsonEncoder) writeNumber(n float64) {
	if math.IsNaN(n) || math.IsInf(n, 0) {
		e.refuse("NaN or infinity")
	}
	text := formatNumber(n)
	for digits := 15; ; digits++ {
		if read, _ := strconv.ParseFloat(text, 64); read == n {
			break
		}
		text = strconv.FormatFloat(n, 'g', digits, 64)
	}
	e.write(text)
}

func (e *jsonEncoder) writeString(s string) {
	work(e.l, len(s)/bytesPerStep)
	if !utf8.ValidString(s) {
		e.refuse("a string with invalid UTF-8")
	}
	e.write(`"`)
	for {
		end := plainLength(s)
		if e.write(s[:end]); end == len(s) {
			break
		}
		work(e.l, 1)
		if i := strings.IndexByte("\"\\\n\r\t", s[end]); i >= 0 {
			e.write([]string{`\"`, `\\`, `\n`, `\r`, `\t`}[i])
		} else {
			e.write(fmt.Sprintf(`\u%04x`, s[end]))
		}
		s = s[end+1:]
	}
	e.write(`"`)
}

// plainLength returns the number of bytes at the start of s that need no escape in a JSON string.
func plainLength(s string) int {
	for i := range len(s) {
		if c := s[i]; c < ' ' || c == '"' || c == '\\' {
			return i
		}
	}
	return len(s)
}

func (e *jsonEncoder) writeTable(t *lua.LTable, depth int) {
	if t == e.null {
		e.write("null")
		return
	}
	if depth == maxJSONDepth {
		e.refuse(fmt.Sprintf("a table that contains itself or is nested more than %d levels deep", maxJSONDepth))
	}
	first, size := len(e.keys), 0
	t.ForEach(func(key, _ lua.LValue) {
		work(e.l, 1)
		size++
		if name, isString := key.(lua.LString); isString {
			e.keys = append(e.keys, string(name))
		}
	})
	if keys := e.keys[first:]; len(keys) == size && (size > 0 || t.Metatable != e.arrayMark) {
		e.writeObject(t, keys, depth+1)
	} else {
		e.writeArray(t, size, depth+1)
	}
	e.keys = e.keys[:first]
}

func (e *jsonEncoder) writeObject(t *lua.LTable, keys []string, depth int) {
	slices.Sort(keys)
	e.write("{")
	for i, key := range keys {
		if i > 0 {
			e.write(",")
		}
		e.writeString(key)
		e.write(":")
		if value := t.RawGetString(key); len(e.numbers) == 0 || !e.writeDecoded(t, lua.LString(key), value) {
			e.writeValue(value, depth)
		}
	}
	e.write("}")
}

func (e *jsonEncoder) writeArray(t *lua.LTable, size, depth int) {
	e.write("[")
	for i := 1; i <= size; i++ {
		if i > 1 {
			e.write(",")
		}
		element := t.RawGetInt(i)
		if element == lua.LNil { // it may come from __index
			element = e.l.GetTable(t, lua.LNumber(i))
		}
		if element == lua.LNil {
			e.refuse("a table whose keys are neither all strings nor 1 to n")
		}
		if len(e.numbers) == 0 || !e.writeDecoded(t, lua.LNumber(i), element) {
			e.writeValue(element, depth)
		}
	}
	e.write("]")
}

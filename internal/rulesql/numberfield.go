package rulesql

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"unsafe"
)

// NumberField reads the number at one path of JSON payloads. It is not safe for concurrent use.
type NumberField struct {
	steps []fieldStep
	top   container // reused for each payload
}

// fieldStep is a key, or an array position counted from 1.
type fieldStep struct {
	key      string
	position int
	value    container // the array or object that the step leads to; reused for each payload
}

// follow is Value.Member or Value.Index for a value that has just been split. It does not allocate.
func (s *fieldStep) follow(v Value) Value {
	i := -1
	switch {
	case s.position == 0 && v.Kind() == Object:
		i = findKey(v.c.members, s.key)
	case s.position > 0 && v.Kind() == Array && s.position <= len(v.c.members):
		i = s.position - 1
	}
	if i < 0 {
		return Value{}
	}
	return decode(v.c.members[i].Value.s, &s.value)
}

// ParseNumberField parses a path such as motor.temp, values[1] or "a.b".c. The empty path is the payload itself.
func ParseNumberField(path string) (*NumberField, error) {
	f := &NumberField{}
	for rest := path; rest != ""; {
		step, n := parseFieldStep(rest, len(f.steps) == 0)
		if n <= 0 {
			return nil, fmt.Errorf(`%.140q is not a path such as motor.temp, values[1] or "a.b".c; positions start at 1`, path)
		}
		f.steps, rest = append(f.steps, step), rest[n:]
	}
	return f, nil
}

// parseFieldStep returns the step at the start of s and its length, which is not positive if there is none.
func parseFieldStep(s string, first bool) (fieldStep, int) {
	if s[0] == '[' {
		end := strings.IndexByte(s, ']')
		position, err := strconv.Atoi(s[1:max(end, 1)])
		if err != nil || position < 1 {
			return fieldStep{}, 0
		}
		return fieldStep{position: position}, end + 1
	}
	key, dotted := strings.CutPrefix(s, ".")
	if dotted == first || key == "" {
		return fieldStep{}, 0
	}
	start := len(s) - len(key)
	if key[0] == '"' {
		end, _ := skipString(s, start)
		if end < 0 {
			return fieldStep{}, 0
		}
		return fieldStep{key: unquote(s[start:end])}, end
	}
	n := strings.IndexAny(key+".", ".[")
	if n == 0 {
		return fieldStep{}, 0
	}
	return fieldStep{key: key[:n]}, start + n
}

// Read returns the finite number at the path. A string that contains a number counts as that number, and a boolean as 1 or 0.
func (f *NumberField) Read(payload []byte) (float64, bool) {
	text := unsafe.String(unsafe.SliceData(payload), len(payload)) // no value outlives the call
	v, ok := parseJSON(strings.TrimPrefix(text, "\ufeff"), &f.top)
	if !ok {
		v = StringValue(text) // devices also send numbers that JSON does not allow, such as 05 and +1.5
	}
	for i := range f.steps {
		v = f.steps[i].follow(v)
	}
	switch v.Kind() {
	case Int, Float:
		if math.Abs(v.Float()) == math.MaxFloat64 { // what the parser makes of a number out of range, such as the hex ID 1e400
			return 0, false
		}
		return v.Float(), true
	case Bool:
		return float64(v.n), true
	case String:
		number := strings.TrimSpace(v.s)
		if strings.Trim(number, "+-.0123456789eE") != "" { // ParseFloat also accepts NaN and Inf
			return 0, false
		}
		x, err := strconv.ParseFloat(number, 64)
		return x, err == nil
	}
	return 0, false
}

package rulesql

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"
)

type operator uint8

const (
	opEqual operator = iota
	opUnequal
	opMatch
	opLess // the ordering operators come last
	opLessOrEqual
	opGreater
	opGreaterOrEqual
)

type comparison struct {
	op          operator
	left, right expr
	text        string // as it was written
}

func (c *comparison) eval(e *Evaluator) Value {
	a, b := c.left.eval(e), c.right.eval(e)
	if e.Warn != nil && (a.Kind() == Undefined || b.Kind() == Undefined) {
		e.Warn(c.text + " compares an undefined value")
	}
	if (a.Kind() == Undefined) != (b.Kind() == Undefined) && (e.s.Dialect != 3 || c.op == opMatch) {
		return BoolValue(c.op == opUnequal && e.s.Dialect == 4)
	}
	if c.op == opMatch {
		if a.Kind() != String || b.Kind() != String {
			failf("%s: =~ needs two strings, not %v and %v", c.text, a.Kind(), b.Kind())
		}
		e.spend(len(a.s) + len(b.s))
		return BoolValue(matchTopic(a.s, b.s))
	}
	// A failed sensor often reports null, which is neither above nor below a threshold.
	if c.op >= opLess && a.isNumeric() != b.isNumeric() && !a.isText() && !b.isText() {
		return BoolValue(false)
	}
	a, b = c.coerce(e, a, b), c.coerce(e, b, a)
	order := e.compare(a, b, false)
	switch c.op {
	case opEqual:
		return BoolValue(order == 0)
	case opUnequal:
		return BoolValue(order != 0)
	case opLess:
		return BoolValue(order < 0)
	case opLessOrEqual:
		return BoolValue(order <= 0)
	case opGreater:
		return BoolValue(order > 0)
	}
	return BoolValue(order >= 0)
}

// coerce converts v for a comparison with other.
func (c *comparison) coerce(e *Evaluator, v, other Value) Value {
	switch {
	case v.isText() && other.isQuoted():
		e.spend(len(v.s))
		if number, ok := parseExact(v.s); ok {
			return number
		}
	case v.isText() && other.isLongInteger() && v.s != "" && skipNumber(v.s, 0) == len(v.s) && !strings.ContainsAny(v.s, ".eE"):
		e.spend(len(v.s))
		return decode(v.s, nil)
	case v.isText() && other.isNumber():
		e.spend(len(v.s))
		number, ok := parseNumber(v.s)
		if !ok {
			failf("%s: cannot compare a number with the string %s", c.text, excerpt(v.s))
		}
		return number
	case v.Kind() <= Bool && other.isText():
		return StringValue(v.Text())
	}
	return v
}

// ParseNumber returns the number that s spells as in JSON, with an optional plus sign or leading zeros. The result is
// undefined if s is no such number.
func ParseNumber(s string) Value {
	if v, ok := parseNumber(s); ok {
		return v
	}
	if f, err := strconv.ParseFloat(s, 64); err == nil && skipNumber(s, 0) == len(s) { // such as 1e3
		return FloatValue(f)
	}
	return Value{}
}

// parseNumber reads an integer or a float literal with an optional sign.
func parseNumber(s string) (Value, bool) {
	if i, err := strconv.ParseInt(s, 10, 64); err == nil {
		return IntValue(i), true
	}
	start := 0
	if strings.HasPrefix(s, "+") || strings.HasPrefix(s, "-") {
		start = 1
	}
	end := skipDigits(s, start)
	if end < 0 || end == len(s) || s[end] != '.' {
		return Value{}, false
	}
	if end = skipDigits(s, end+1); end < 0 || skipExponent(s, end) != len(s) {
		return Value{}, false
	}
	f, err := strconv.ParseFloat(s, 64)
	return FloatValue(f), err == nil
}

// identical reports whether two values are equal without any conversion.
func (e *Evaluator) identical(a, b Value) bool {
	return (a.Kind() == b.Kind() || a.isAnyInteger() && b.isAnyInteger()) && e.compare(a, b, true) == 0
}

// rank orders the types as Erlang does, where false, null, true and undefined are atoms in alphabetical order.
func rank(v Value) int {
	if v.Bool() {
		return 3
	}
	return [...]int{Int: 0, Float: 0, Bool: 1, Null: 2, Undefined: 4, Object: 5, Array: 6, String: 7}[v.Kind()]
}

// compare orders any two values. If strict is set, an integer never equals a float.
func (e *Evaluator) compare(a, b Value, strict bool) int {
	if a.Kind() == Int && b.Kind() == Int {
		return cmp.Compare(a.Int(), b.Int())
	}
	if (a.isLongInteger() || b.isLongInteger()) && a.isAnyInteger() && b.isAnyInteger() {
		e.spend(min(len(a.s), len(b.s)))
		return compareIntegerTexts(a.Text(), b.Text())
	}
	if (a.isQuoted() || b.isQuoted()) && !a.isText() && !b.isText() {
		return e.compareQuoted(a, b, strict)
	}
	if order := cmp.Compare(rank(a), rank(b)); order != 0 {
		return order
	}
	switch a.Kind() {
	case Int, Float:
		if strict && a.Kind() != b.Kind() {
			return cmp.Compare(a.Kind(), b.Kind())
		}
		if a.s != b.s && a.Float() == b.Float() { // only digits that the floats lack could decide
			a, b = checked(a), checked(b)
		}
		return compareNumbers(a, b)
	case String:
		e.spend(min(len(a.s), len(b.s)))
		return strings.Compare(a.s, b.s)
	case Array:
		for i := range min(a.Len(), b.Len()) {
			e.spend(scalarSize)
			if order := e.compare(a.Index(i), b.Index(i), strict); order != 0 {
				return order
			}
		}
		return cmp.Compare(a.Len(), b.Len())
	case Object:
		return e.compareObjects(a, b, strict)
	}
	return 0
}

// compareQuoted compares a quoted integer, which may be either value, with anything but text.
func (e *Evaluator) compareQuoted(a, b Value, strict bool) int {
	switch {
	case !a.isQuoted():
		return -e.compareQuoted(b, a, strict)
	case b.isInteger(), b.Kind() == Float && !strict:
		e.spend(nodeCost)
		return a.bigFloat().Cmp(b.bigFloat())
	}
	return -1 // integers come first
}

// compareNumbers compares two numbers of which at least one is a float.
func compareNumbers(a, b Value) int {
	if b.Kind() == Int {
		return -compareNumbers(b, a)
	}
	order := cmp.Compare(a.Float(), b.Float())
	if order != 0 || a.Kind() != Int {
		return order
	}
	// The conversion of a large integer may have rounded it.
	if b.Float() >= math.MaxInt64 {
		return -1
	}
	return cmp.Compare(a.Int(), int64(b.Float()))
}

// compareObjects orders objects by size, then by their sorted keys, then by their values.
func (e *Evaluator) compareObjects(a, b Value, strict bool) int {
	if order := cmp.Compare(a.Len(), b.Len()); order != 0 {
		return order
	}
	keys := e.sortedKeys(a)
	if order := slices.Compare(keys, e.sortedKeys(b)); order != 0 {
		return order
	}
	for _, key := range keys {
		if order := e.compare(a.Member(key), b.Member(key), strict); order != 0 {
			return order
		}
	}
	return 0
}

func (e *Evaluator) sortedKeys(object Value) []string {
	keys := make([]string, 0, object.Len())
	for _, m := range object.members() {
		e.spend(nodeCost + len(m.Key))
		keys = append(keys, m.Key)
	}
	slices.Sort(keys)
	return keys
}

package sandbox

import (
	"errors"
	"math"
	"strconv"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

const blanks = " \t\n\v\f\r"

// Text converts a string or a number to text, as a script would print it.
func Text(v lua.LValue) (text string, ok bool) {
	switch v := v.(type) {
	case lua.LString:
		return string(v), true
	case lua.LNumber:
		return formatNumber(float64(v)), true
	}
	return "", false
}

// formatNumber formats a number. An integer has all its digits and no decimal point.
func formatNumber(n float64) string {
	switch {
	case n == math.Trunc(n) && math.Abs(n) < 1<<63:
		return strconv.FormatInt(int64(n), 10)
	case math.IsInf(n, 1):
		return "inf"
	}
	return strings.ToLower(strconv.FormatFloat(n, 'g', 14, 64))
}

func parseNumber(s string) (float64, bool) {
	s = strings.Trim(s, blanks)
	if strings.ContainsAny(s, "nN_") { // Go would accept inf, nan and 1_000
		return 0, false
	}
	if strings.ContainsAny(s, "xX") && !strings.ContainsAny(s, "pP") {
		s += "p0"
	}
	n, err := strconv.ParseFloat(s, 64)
	return n, err == nil || errors.Is(err, strconv.ErrRange)
}

func toNumber(l *lua.LState, v lua.LValue) (float64, bool) {
	if s, ok := v.(lua.LString); ok {
		work(l, len(s)/bytesPerStep)
		return parseNumber(string(s))
	}
	n, ok := v.(lua.LNumber)
	return float64(n), ok
}

// display implements tostring.
func display(l *lua.LState, v lua.LValue) string {
	if s, ok := Text(v); ok {
		return s
	}
	s, ok := Text(l.ToStringMeta(v))
	if !ok {
		l.RaiseError("__tostring must return a string")
	}
	return s
}

func textArg(l *lua.LState, i int) string {
	s, ok := Text(l.Get(i))
	if !ok {
		l.TypeError(i, lua.LTString)
	}
	return s
}

func numberArg(l *lua.LState, i int) float64 {
	n, ok := toNumber(l, l.Get(i))
	if !ok {
		l.TypeError(i, lua.LTNumber)
	}
	return n
}

// intArg returns an index or a count. It is clamped so that the sum of two such values fits in 32 bits.
func intArg(l *lua.LState, i int) int {
	const most = 1<<30 - 1
	n := numberArg(l, i)
	if math.IsNaN(n) {
		return 0
	}
	return int(max(-most, min(n, most)))
}

// optional reads an optional argument.
func optional[T any](l *lua.LState, i int, read func(*lua.LState, int) T, otherwise T) T {
	if l.Get(i) == lua.LNil {
		return otherwise
	}
	return read(l, i)
}

func appendArgs(list []lua.LValue, l *lua.LState, first int) []lua.LValue {
	for i := first; i <= l.GetTop(); i++ {
		list = append(list, l.Get(i))
	}
	return list
}

func push(l *lua.LState, values ...lua.LValue) int {
	for _, v := range values {
		l.Push(v)
	}
	return len(values)
}

func pushText(l *lua.LState, s string) int { return push(l, lua.LString(s)) }

func pushNumber[N int | int64 | byte | uint32 | float64](l *lua.LState, n N) int {
	return push(l, lua.LNumber(n))
}

// apply calls a function and returns its first result.
func apply(l *lua.LState, f lua.LValue, args ...lua.LValue) lua.LValue {
	work(l, 1)
	l.Push(f)
	l.Call(push(l, args...), 1)
	result := l.Get(-1)
	l.Pop(1)
	return result
}

// write appends s to b and charges the budget.
func write(l *lua.LState, b *strings.Builder, s string) {
	take(l, len(s))
	b.Grow(len(s)) // Grow doubles the capacity, which creates less garbage than append
	b.WriteString(s)
}

package sandbox

import (
	"math"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// The names of the operators are not valid identifiers, so scripts cannot refer to them. The comments list their
// arguments.
const (
	opSet      = "(set)"      // table, key, value
	opConcat   = "(concat)"   // all operands of a .. b .. c
	opTable    = "(table)"    // a new table, its size in bytes
	opBuild    = "(build)"    // a flat list of keys and values, the number of pairs, the number of positional values, further values
	opFunction = "(function)" // a new closure
)

// operators is the table that the virtual machine uses as its globals. Only rewritten code reads it, and nothing writes
// to it.
var operators = library{
	opSet:    setField,
	opConcat: concat,
	opBuild:  build,
	opTable: func(l *lua.LState) int {
		take(l, l.ToInt(2))
		return push(l, l.Get(1))
	},
	opFunction: func(l *lua.LState) int {
		take(l, functionSize*(1+len(l.ToFunction(1).Upvalues)))
		return 1
	},
}.table()

func setField(l *lua.LState) int {
	object, key, value := l.Get(1), l.Get(2), l.Get(3)
	for range lua.MaxTableGetLoop {
		t, isTable := object.(*lua.LTable)
		handler := l.GetMetaField(object, "__newindex")
		switch {
		case isTable && (handler == lua.LNil || t.RawGet(key) != lua.LNil):
			store(l, t, key, value)
			return 0
		case handler == lua.LNil:
			l.RaiseError("attempt to index a %s value with key '%.40s'", object.Type(), key.String())
		case handler.Type() == lua.LTFunction:
			apply(l, handler, object, key, value)
			return 0
		}
		object = handler
	}
	l.RaiseError("loop in the __newindex chain")
	return 0
}

func build(l *lua.LState) int {
	t := newTable(l)
	flat, pairs, listed := l.ToTable(1), l.ToInt(2), l.ToInt(3)
	for i := range pairs {
		store(l, t, flat.RawGetInt(2*i+1), flat.RawGetInt(2*i+2))
	}
	for i := 4; i <= l.GetTop(); i++ {
		store(l, t, lua.LNumber(listed+i-3), l.Get(i))
	}
	work(l, l.GetTop())
	return push(l, t)
}

func newTable(l *lua.LState) *lua.LTable {
	take(l, tableSize)
	return emptyTable()
}

func concat(l *lua.LState) int {
	parts := make([]string, 0, 16)
	for i := 1; i <= l.GetTop(); i++ {
		s, ok := Text(l.Get(i))
		if !ok {
			return concatObjects(l)
		}
		parts = append(parts, s)
	}
	return pushText(l, join(l, parts...))
}

// concatObjects concatenates pairwise from the right, as __concat requires.
func concatObjects(l *lua.LState) int {
	right := l.Get(-1)
	for i := l.GetTop() - 1; i > 0; i-- {
		left := l.Get(i)
		a, leftIsText := Text(left)
		if b, ok := Text(right); ok && leftIsText {
			right = lua.LString(join(l, a, b))
			continue
		}
		handler := l.GetMetaField(left, "__concat")
		if handler == lua.LNil {
			handler = l.GetMetaField(right, "__concat")
		}
		if handler == lua.LNil {
			if leftIsText {
				left = right
			}
			l.RaiseError("attempt to concatenate a %s value", left.Type())
		}
		right = apply(l, handler, left, right)
	}
	return push(l, right)
}

// join concatenates strings, and appends to a long string in place. Otherwise, building 8 KB with s = s .. c would be
// charged as 32 MB.
func join(l *lua.LState, parts ...string) string {
	const long = 256
	var size int64
	for _, p := range parts {
		size += int64(len(p))
	}
	if len(parts[0]) < long {
		take(l, size)
		return strings.Join(parts, "")
	}
	b := &machineOf(l).growing
	if b.String() == parts[0] {
		size, parts = size-int64(b.Len()), parts[1:]
	} else {
		b.Reset()
	}
	take(l, size)
	b.Grow(int(size))
	for _, p := range parts {
		b.WriteString(p)
	}
	return b.String()
}

// textArithmetic implements arithmetic on strings. gopher-lua would evaluate "025" + 0 as octal, giving 21.
var textArithmetic = library{
	"__add": arithmetic("__add", func(a, b float64) float64 { return a + b }),
	"__sub": arithmetic("__sub", func(a, b float64) float64 { return a - b }),
	"__mul": arithmetic("__mul", func(a, b float64) float64 { return a * b }),
	"__div": arithmetic("__div", func(a, b float64) float64 { return a / b }),
	"__mod": arithmetic("__mod", func(a, b float64) float64 { return a - math.Floor(a/b)*b }),
	"__pow": arithmetic("__pow", math.Pow),
	"__unm": func(l *lua.LState) int { return pushNumber(l, -operand(l, 1)) },
}

func arithmetic(event string, f func(a, b float64) float64) lua.LGFunction {
	return func(l *lua.LState) int {
		if t, ok := l.Get(2).(*lua.LTable); ok && l.GetMetaField(t, event) != lua.LNil {
			return push(l, apply(l, l.GetMetaField(t, event), l.Get(1), t))
		}
		return pushNumber(l, f(operand(l, 1), operand(l, 2)))
	}
}

func operand(l *lua.LState, i int) float64 {
	n, ok := toNumber(l, l.Get(i))
	if !ok {
		l.RaiseError("attempt to perform arithmetic on a %s value", l.Get(i).Type())
	}
	return n
}

package sandbox

import (
	"strconv"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

var baseLibrary = library{
	"assert":         assert,
	"collectgarbage": func(l *lua.LState) int { return pushNumber(l, 0) }, // a no-op: the garbage collector belongs to the whole node
	"eprint":         printLine,
	"error":          raise,
	"getmetatable":   func(l *lua.LState) int { return push(l, l.GetMetatable(l.CheckAny(1))) },
	"ipairs":         iterate("__ipairs", goFunction(nextInList), lua.LNumber(0)),
	"load":           load,
	"loadstring":     load,
	"next":           next,
	"pairs":          iterate("__pairs", goFunction(next), lua.LNil),
	"pcall":          pcall,
	"print":          printLine,
	"rawequal":       func(l *lua.LState) int { return push(l, lua.LBool(l.CheckAny(1) == l.CheckAny(2))) },
	"rawget":         func(l *lua.LState) int { return push(l, l.CheckTable(1).RawGet(l.CheckAny(2))) },
	"rawlen":         rawlen,
	"rawset":         rawset,
	"require":        require,
	"select":         selectArgs,
	"setmetatable":   setMetatable,
	"tonumber":       tonumber,
	"tostring":       func(l *lua.LState) int { return pushText(l, display(l, l.CheckAny(1))) },
	"type":           func(l *lua.LState) int { return pushText(l, l.CheckAny(1).Type().String()) },
	"unpack":         unpack,
	"xpcall":         xpcall,
}

var debugLibrary = library{"getmetatable": rawMetatable, "setmetatable": setRawMetatable}

func assert(l *lua.LState) int {
	if !l.ToBool(1) {
		l.RaiseError("%s", optional(l, 2, textArg, "assertion failed!"))
	}
	return l.GetTop()
}

func raise(l *lua.LState) int {
	value, level := l.Get(1), optional(l, 2, intArg, 1)
	if text, ok := value.(lua.LString); ok && level > 0 {
		if where := l.Where(level); where != "" && where != inGo {
			value = lua.LString(where+" ") + text
		}
	}
	l.Error(value, 0)
	return 0
}

func pcall(l *lua.LState) int {
	ok, results := try(l, l.CheckAny(1), appendArgs(nil, l, 2))
	return push(l, lua.LBool(ok)) + push(l, results...)
}

func xpcall(l *lua.LState) int {
	handler := l.CheckAny(2)
	ok, results := try(l, l.Get(1), appendArgs(nil, l, 3))
	if !ok {
		_, results = try(l, handler, results)
	}
	return push(l, lua.LBool(ok)) + push(l, results...)
}

// try calls fn and catches its errors, except an exhausted budget.
func try(l *lua.LState, fn lua.LValue, args []lua.LValue) (ok bool, results []lua.LValue) {
	const threadSteps = 500 // the cost of replacing the thread after an error
	m := machineOf(l)
	if m.depth == len(m.threads) {
		l.RaiseError("stack overflow")
	}
	results, f := m.protected(fn, args, nil)
	if f == nil {
		return true, results
	}
	work(l, threadSteps) // raises the error again if the budget is exhausted
	if text, ok := f.value.(lua.LString); ok {
		take(l, len(text))
	}
	return false, []lua.LValue{f.value}
}

func iterate(event string, step, first lua.LValue) lua.LGFunction {
	return func(l *lua.LState) int {
		t := l.CheckTable(1)
		if handler := l.GetMetaField(t, event); handler != lua.LNil {
			push(l, handler, t)
			l.Call(1, 3)
			return 3
		}
		return push(l, step, t, first)
	}
}

func next(l *lua.LState) int {
	key, value := l.CheckTable(1).Next(l.Get(2))
	if key == lua.LNil {
		return push(l, key)
	}
	return push(l, key, value)
}

func nextInList(l *lua.LState) int {
	i := intArg(l, 2) + 1
	if value := l.CheckTable(1).RawGetInt(i); value != lua.LNil {
		return push(l, lua.LNumber(i), value)
	}
	return push(l, lua.LNil)
}

func rawlen(l *lua.LState) int {
	if s, ok := l.Get(1).(lua.LString); ok {
		return pushNumber(l, len(s))
	}
	return pushNumber(l, l.CheckTable(1).Len())
}

func rawset(l *lua.LState) int {
	store(l, l.CheckTable(1), l.CheckAny(2), l.CheckAny(3))
	return push(l, l.Get(1))
}

func selectArgs(l *lua.LState) int {
	n := l.GetTop() - 1
	if l.Get(1) == lua.LString("#") {
		return pushNumber(l, n)
	}
	first := place(intArg(l, 1), n)
	if first < 1 {
		l.ArgError(1, "index out of range")
	}
	return max(n-first+1, 0)
}

func rawMetatable(l *lua.LState) int {
	if t, ok := l.Get(1).(*lua.LTable); ok {
		return push(l, t.Metatable)
	}
	return push(l, l.GetMetatable(l.CheckAny(1)))
}

func setMetatable(l *lua.LState) int {
	if l.GetMetaField(l.CheckTable(1), "__metatable") != lua.LNil {
		l.RaiseError("cannot change a protected metatable")
	}
	return setRawMetatable(l)
}

func setRawMetatable(l *lua.LState) int {
	t := l.CheckTable(1)
	l.CheckTypes(2, lua.LTNil, lua.LTTable)
	note(l, change{table: t, old: t.Metatable})
	t.Metatable = l.Get(2)
	return push(l, t)
}

func tonumber(l *lua.LState) int {
	if l.Get(2) == lua.LNil {
		if n, ok := toNumber(l, l.CheckAny(1)); ok {
			return pushNumber(l, n)
		}
		return push(l, lua.LNil)
	}
	text, base := textArg(l, 1), intArg(l, 2)
	if base < 2 || base > 36 {
		l.ArgError(2, "base out of range")
	}
	work(l, len(text))
	digits, negative := strings.CutPrefix(strings.Trim(text, blanks), "-")
	if !negative {
		digits = strings.TrimPrefix(digits, "+")
	}
	if digits == "" {
		return push(l, lua.LNil)
	}
	n := 0.0
	for i := range len(digits) {
		d, err := strconv.ParseUint(digits[i:i+1], base, 8)
		if err != nil {
			return push(l, lua.LNil)
		}
		n = n*float64(base) + float64(d)
	}
	if negative {
		n = -n
	}
	return pushNumber(l, n)
}

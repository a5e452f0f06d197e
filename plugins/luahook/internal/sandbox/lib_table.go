package sandbox

import (
	"sort"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

var tableLibrary = library{
	"concat": concatList, "insert": insert, "pack": pack, "remove": remove, "sort": sortList, "unpack": unpack,
}

// listArg returns the first argument, a table, and its length.
func listArg(l *lua.LState) (*lua.LTable, int) {
	t := l.CheckTable(1)
	return t, max(0, min(l.ObjLen(t), maxList))
}

func item(l *lua.LState, t *lua.LTable, i int) lua.LValue {
	work(l, 1)
	if 0 < i && i < maxList {
		return t.RawGetInt(i)
	}
	return t.RawGet(lua.LNumber(i))
}

func concatList(l *lua.LState) int {
	t, n := listArg(l)
	between := optional(l, 2, textArg, "")
	var b strings.Builder
	for i, last := optional(l, 3, intArg, 1), optional(l, 4, intArg, n); i <= last; i++ {
		v := item(l, t, i)
		s, ok := Text(v)
		if !ok {
			l.RaiseError("invalid value (%s) at index %d in table for 'concat'", v.Type(), i)
		}
		write(l, &b, s)
		if i < last {
			write(l, &b, between)
		}
	}
	return pushText(l, b.String())
}

func insert(l *lua.LState) int {
	t, n := listArg(l)
	at := n + 1
	if l.GetTop() == 3 {
		at = intArg(l, 2)
	} else if l.GetTop() != 2 {
		l.RaiseError("wrong number of arguments to 'insert'")
	}
	if at < 1 {
		l.ArgError(2, "position out of bounds")
	}
	for i := n; i >= at; i-- {
		store(l, t, lua.LNumber(i+1), item(l, t, i))
	}
	store(l, t, lua.LNumber(at), l.Get(-1))
	return 0
}

func remove(l *lua.LState) int {
	t, n := listArg(l)
	at := optional(l, 2, intArg, n)
	if at < 1 || at > n {
		return push(l, lua.LNil)
	}
	removed := item(l, t, at)
	for i := at; i < n; i++ {
		store(l, t, lua.LNumber(i), item(l, t, i+1))
	}
	store(l, t, lua.LNumber(n), lua.LNil)
	return push(l, removed)
}

func pack(l *lua.LState) int {
	t := newTable(l)
	work(l, l.GetTop())
	for i := 1; i <= l.GetTop(); i++ {
		store(l, t, lua.LNumber(i), l.Get(i))
	}
	store(l, t, lua.LString("n"), lua.LNumber(l.GetTop()))
	return push(l, t)
}

func unpack(l *lua.LState) int {
	t, n := listArg(l)
	first, last := optional(l, 2, intArg, 1), optional(l, 3, intArg, n)
	for i := first; i <= last; i++ {
		l.Push(item(l, t, i))
	}
	return max(last-first+1, 0)
}

func sortList(l *lua.LState) int {
	t, n := listArg(l)
	less := l.OptFunction(2, nil)
	take(l, n*slotSize)
	values := make([]lua.LValue, n)
	for i := range values {
		values[i] = item(l, t, i+1)
	}
	sort.Slice(values, func(i, j int) bool {
		if less != nil {
			return lua.LVAsBool(apply(l, less, values[i], values[j]))
		}
		work(l, 1)
		return l.LessThan(values[i], values[j])
	})
	for i, v := range values {
		store(l, t, lua.LNumber(i+1), v)
	}
	return 0
}

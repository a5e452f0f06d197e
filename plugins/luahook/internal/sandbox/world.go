package sandbox

import (
	"maps"
	"math"
	"slices"

	lua "github.com/yuin/gopher-lua"
)

// world holds the root tables from which all of a program's values are reachable.
type world struct {
	globals  *lua.LTable
	textMeta *lua.LTable // the metatable of strings
	loaded   *lua.LTable // package.loaded
	preload  *lua.LTable // package.preload
}

// library maps names to Go functions. The functions are stateless, so all machines share them.
type library map[string]lua.LGFunction

func (lib library) table() *lua.LTable {
	t := &lua.LTable{Metatable: lua.LNil}
	for _, name := range slices.Sorted(maps.Keys(lib)) {
		t.RawSetString(name, goFunction(lib[name]))
	}
	return t
}

func goFunction(f lua.LGFunction) *lua.LFunction { return &lua.LFunction{IsG: true, GFunction: f} }

// newWorld returns a world that contains only the standard library.
func newWorld() world {
	w := world{baseLibrary.table(), textArithmetic.table(), library{}.table(), library{}.table()}
	add := func(name string, t *lua.LTable) *lua.LTable {
		w.globals.RawSetString(name, t)
		w.loaded.RawSetString(name, t)
		return t
	}
	add("_G", w.globals).RawSetString("_VERSION", lua.LString("Lua 5.2"))
	add("bit32", bitLibrary.table())
	add("debug", debugLibrary.table())
	add("io", ioLibrary.table())
	add("os", osLibrary.table())
	add("table", tableLibrary.table())
	w.textMeta.RawSetString("__index", add("string", stringLibrary.table()))
	numbers := add("math", mathLibrary.table())
	numbers.RawSetString("pi", lua.LNumber(math.Pi))
	numbers.RawSetString("huge", lua.LNumber(math.Inf(1)))
	modules := add("package", library{}.table())
	modules.RawSetString("loaded", w.loaded)
	modules.RawSetString("preload", w.preload)
	modules.RawSetString("path", lua.LString("")) // unused, but scripts commonly append to path and cpath
	modules.RawSetString("cpath", lua.LString(""))
	return w
}

// copier makes a deep copy of Lua values. It is iterative, because a chain of references can have any length.
type copier struct {
	journal
	values   map[lua.LValue]lua.LValue
	upvalues map[*lua.Upvalue]*lua.Upvalue
	pending  []lua.LValue // originals whose copies have not been filled yet
}

// copy returns a machine with its own copy of the program's state.
func (p *Program) copy() *machine {
	c := copier{values: map[lua.LValue]lua.LValue{}, upvalues: map[*lua.Upvalue]*lua.Upvalue{},
		lasting: map[*lua.LTable]bool{}}
	table := func(t *lua.LTable) *lua.LTable { return c.of(t).(*lua.LTable) }
	w := p.image
	m := newMachine(p, world{table(w.globals), table(w.textMeta), table(w.loaded), table(w.preload)})
	for i := 0; i < len(c.pending); i++ {
		switch from := c.pending[i].(type) {
		case *lua.LTable:
			c.fillTable(table(from), from)
		case *lua.LFunction:
			c.fillFunction(c.of(from).(*lua.LFunction), from)
		}
	}
	m.journal = c.journal
	return m
}

func (c *copier) of(v lua.LValue) lua.LValue {
	f, isFunction := v.(*lua.LFunction)
	if v.Type() != lua.LTTable && (!isFunction || len(f.Upvalues) == 0) {
		return v // the value is immutable
	}
	to, ok := c.values[v]
	if !ok {
		if isFunction {
			to = new(*f)
		} else {
			to = emptyTable()
		}
		c.values[v], c.pending = to, append(c.pending, v)
	}
	return to
}

func (c *copier) fillTable(to, from *lua.LTable) {
	c.lasting[to] = true
	c.size += tableSize
	to.Metatable = c.of(from.Metatable)
	for k, v := from.Next(lua.LNil); k != lua.LNil; k, v = from.Next(k) {
		to.RawSet(c.of(k), c.of(v))
		c.size += fieldSize
	}
}

func (c *copier) fillFunction(to, from *lua.LFunction) {
	to.Upvalues = make([]*lua.Upvalue, len(from.Upvalues))
	for i, u := range from.Upvalues {
		if c.upvalues[u] == nil {
			value := c.of(u.Value())
			c.upvalues[u] = upvalue(value)
			c.variables = append(c.variables, variable{c.upvalues[u], value})
		}
		to.Upvalues[i] = c.upvalues[u]
	}
}

func upvalue(v lua.LValue) *lua.Upvalue {
	u := new(lua.Upvalue)
	u.SetValue(v)
	return u
}

// emptyTable returns a table with a small capacity. With zero capacity, gopher-lua would allocate 32 slots at the first
// write.
func emptyTable() *lua.LTable { return new(lua.LState).CreateTable(2, 1) }

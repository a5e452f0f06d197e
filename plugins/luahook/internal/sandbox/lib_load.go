package sandbox

import (
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// The compiler cannot be interrupted, so load charges the budget in advance.
const (
	maxLoaded     = 32 << 10 // bytes of source; compile time is quadratic in the number of constants
	stepsPerByte  = 25
	memoryPerByte = 256
	memoryPerLoad = 8 << 10
)

func load(l *lua.LState) int {
	source, ok := Text(l.Get(1))
	if !ok {
		var b strings.Builder
		for reader := l.CheckFunction(1); ; {
			piece, _ := Text(apply(l, reader))
			if piece == "" {
				break
			}
			write(l, &b, piece)
		}
		source = b.String()
	}
	if len(source) > maxLoaded {
		return push(l, lua.LNil, lua.LString("load accepts at most 32 KB of source"))
	}
	work(l, len(source)*stepsPerByte)
	take(l, len(source)*memoryPerByte+memoryPerLoad)
	c, err := Compile(strings.TrimLeft(shorten(optional(l, 2, textArg, "(load)")), "=@"), source)
	if err != nil {
		return push(l, lua.LNil, lua.LString(err.Error()))
	}
	if l.GetTop() >= 4 {
		return push(l, c.function(l.Get(4)))
	}
	return push(l, c.function(machineOf(l).globals))
}

func require(l *lua.LState) int {
	m, name := machineOf(l), lua.LString(textArg(l, 1))
	if module := m.loaded.RawGet(name); lua.LVAsBool(module) {
		return push(l, module)
	}
	loader := m.preload.RawGet(name)
	if loader == lua.LNil {
		c, err := m.program.opt.Module(string(name))
		if err != nil {
			l.RaiseError("module '%.100s': %v", string(name), err)
		}
		loader = c.function(m.globals)
	}
	if module := apply(l, loader, name); module != lua.LNil {
		store(l, m.loaded, name, module)
	} else if m.loaded.RawGet(name) == lua.LNil {
		store(l, m.loaded, name, lua.LTrue)
	}
	return push(l, m.loaded.RawGet(name))
}

package sandbox

import (
	"context"
	"errors"
	"fmt"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// machine runs one call at a time. It is the context of its threads, by which functions of Go find it.
type machine struct {
	budget
	world
	journal
	program *Program
	threads [maxProtected + 1]*lua.LState // one for each depth of pcall, made when needed
	depth   int
	growing strings.Builder // the long text that was appended to last
	printed strings.Builder // what io.write has written of a line
}

// failure is an error of Lua.
type failure struct {
	value lua.LValue
	where string // "name.lua:3:"; "" if no function of Lua was running
}

func newMachine(p *Program, w world) *machine {
	return &machine{program: p, world: w, budget: budget{Context: context.Background()}}
}

func machineOf(l *lua.LState) *machine { return l.Context().(*machine) }

// call runs a global function with a new budget, and takes back what it has changed.
func (m *machine) call(function string, args, results []lua.LValue) ([]lua.LValue, error) {
	m.begin(m.program.opt.Limits)
	results, f := m.protected(m.globals.RawGetString(function), args, results)
	m.watch.stop()
	held := m.bytes
	for _, a := range args {
		if s, ok := a.(lua.LString); ok {
			held += int64(len(s))
		}
	}
	m.undo(held)
	m.growing.Reset()
	if f != nil {
		return nil, f.report()
	}
	return results, nil
}

// protected calls fn on a thread of its own, which is dropped after an error. The library's PCall would not do: an
// error in it parts the variables of all callers from their closures.
func (m *machine) protected(fn lua.LValue, args, results []lua.LValue) (_ []lua.LValue, f *failure) {
	if m.threads[m.depth] == nil {
		m.threads[m.depth] = m.newThread()
	}
	l := m.threads[m.depth]
	m.depth++
	defer func() {
		m.depth--
		if r := recover(); r != nil {
			m.threads[m.depth] = nil
			value, ok := r.(lua.LValue)
			if !ok {
				value = lua.LString(fmt.Sprint("the interpreter has failed: ", r))
			}
			f = &failure{value, position(l)}
		}
		if m.depth == 0 {
			m.flush()
		}
	}()
	l.Push(fn)
	push(l, args...)
	l.Call(len(args), lua.MultRet)
	results = appendArgs(results, l, 1)
	l.SetTop(0)
	return results, nil
}

func (m *machine) newThread() *lua.LState {
	calls := maxCalls
	if m.depth > 0 {
		calls = maxInnerCalls
	}
	l := lua.NewState(lua.Options{
		SkipOpenLibs: true, CallStackSize: calls,
		RegistrySize: 256, RegistryGrowStep: 4096, RegistryMaxSize: maxValues,
	})
	l.Panic = func(l *lua.LState) { panic(l.Get(-1)) }
	l.SetMetatable(lua.LString(""), m.textMeta)
	l.SetContext(m)
	return l
}

// inGo is what the library gives as the place of a function of Go.
const inGo = "[G]:"

// position is the line at which a thread has stopped.
func position(l *lua.LState) (where string) {
	defer func() { _ = recover() }() // Where panics for a function that has not begun: then there is no line
	for level := range maxCalls {
		if where := l.Where(level); where != inGo {
			return where
		}
	}
	return ""
}

// report makes an error that names the line, whatever the script has thrown.
func (f *failure) report() error {
	text, ok := Text(f.value)
	if !ok {
		text = "error with a " + f.value.Type().String() + " value"
	}
	text = strings.TrimSpace(strings.TrimPrefix(text, f.where))
	if text == "registry overflow" {
		text = "stack overflow"
	}
	return errors.New(strings.TrimSpace(f.where + " " + shorten(text)))
}

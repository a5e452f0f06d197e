package sandbox

import (
	"context"
	"errors"
	"fmt"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// machine runs one call at a time. It is also the context of its Lua threads, which is how Go functions find it.
type machine struct {
	budget
	world
	journal
	program *Program
	numbers numberTexts
	threads [maxProtected + 1]*lua.LState // one for each pcall depth, created on demand
	depth   int
	growing strings.Builder // the long string that was last appended to; see join
	printed strings.Builder // the incomplete line that io.write has produced
}

// failure is a Lua error.
type failure struct {
	value lua.LValue
	where string // such as "name.lua:3:"; empty if no Lua function was running
}

func newMachine(p *Program, w world) *machine {
	return &machine{program: p, world: w, Context: context.Background()}
}

func machineOf(l *lua.LState) *machine { return l.Context().(*machine) }

// call runs a global function with a fresh budget, and then undoes its changes.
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
	m.numbers = nil
	if f != nil {
		return nil, f.report()
	}
	return results, nil
}

// protected calls fn on a separate Lua thread, which is discarded after an error. gopher-lua's PCall is unsuitable,
// because an error in it detaches the upvalues of all callers from their closures.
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
				value = lua.LString(fmt.Sprint("internal interpreter error: ", r))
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

// inGo is the position that gopher-lua reports for a Go function.
const inGo = "[G]:"

// position returns the file and line at which a thread has stopped.
func position(l *lua.LState) (where string) {
	defer func() { _ = recover() }() // Where panics if the function has not started; there is no line then
	for level := range maxCalls {
		if where := l.Where(level); where != inGo {
			return where
		}
	}
	return ""
}

// report converts the failure to an error that includes the position, whatever value the script has thrown.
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

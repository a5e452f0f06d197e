// Package sandbox runs Lua 5.2 within bounds, on the compiler and the virtual machine of gopher-lua.
//
// A file runs once. Each call of one of its functions begins with the values that the file has left, has a budget of
// instructions, time and memory, and reaches nothing but what Options give it. The package knows nothing of MQTT.
package sandbox

import (
	"errors"
	"fmt"
	"sync"
	"time"

	lua "github.com/yuin/gopher-lua"
)

// Bounds that nobody sets.
const (
	maxCalls      = 1000    // functions that wait for each other
	maxInnerCalls = 200     // the same within a pcall, each of whose errors costs a new stack
	maxValues     = 70_000  // on the stack, within one pcall: the bytes of 64 KB fit
	maxProtected  = 20      // pcalls within each other
	maxList       = 1 << 17 // a list is shorter; greater numbers are keys like any other
	loadFactor    = 10      // a file has so many times the instructions and time of a call
)

// ErrNoFunction says that a file does not define the function that was asked for.
var ErrNoFunction = errors.New("no function")

// Limits are the budget of one call.
type Limits struct {
	Instructions int64
	Time         time.Duration // of the processor
	Memory       int64         // bytes of all texts, tables and functions that it makes
}

// Options are all that a program gets from outside. The functions are called from several goroutines at once.
type Options struct {
	Limits
	Print  func(text string)
	Getenv func(name string) (value string, ok bool)
	Module func(name string) (*Chunk, error) // for require
}

// Program is a file that has run. Its methods may be called at the same time.
type Program struct {
	opt    Options
	loaded time.Time
	image  world     // as the file has left it; only read
	idle   sync.Pool // of *machine, each with a copy of image
}

// boundLists keeps t[5e7] = 1 from filling 800 MB with nil. The library has this bound once for the process, so it is
// left alone until there is a script.
var boundLists = sync.OnceFunc(func() { lua.MaxArrayIndex = maxList })

// Load runs a chunk and then its function setup, whose results it returns. What both have changed stays.
func Load(c *Chunk, setup string, opt Options) (*Program, []lua.LValue, error) {
	boundLists()
	p := &Program{opt: opt, loaded: time.Now(), image: newWorld()}
	m := newMachine(p, p.image)
	m.begin(Limits{opt.Instructions * loadFactor, opt.Time * loadFactor, opt.Memory})
	defer m.watch.stop()
	if _, f := m.protected(c.function(m.globals), nil, nil); f != nil {
		return nil, nil, f.report()
	}
	if _, ok := p.Defined(setup); !ok {
		return nil, nil, fmt.Errorf("%s: %w %s", c.proto.SourceName, ErrNoFunction, setup)
	}
	results, f := m.protected(m.globals.RawGetString(setup), nil, nil)
	if f != nil {
		return nil, nil, f.report()
	}
	return p, results, nil
}

// Defined tells whether there is a global function, and where it begins: "name.lua:3".
func (p *Program) Defined(function string) (where string, ok bool) {
	f, ok := p.image.globals.RawGetString(function).(*lua.LFunction)
	if !ok || f.IsG {
		return function, ok
	}
	return fmt.Sprintf("%s:%d", f.Proto.SourceName, f.Proto.LineDefined), true
}

// Call calls a global function and appends what it returns to results. Of tables and functions among these only the
// type may be looked at. An error begins with file and line.
func (p *Program) Call(function string, args, results []lua.LValue) ([]lua.LValue, error) {
	m, ok := p.idle.Get().(*machine)
	if !ok {
		m = p.copy()
	}
	results, err := m.call(function, args, results)
	if !m.worn() {
		p.idle.Put(m)
	}
	return results, err
}

// Package sandbox runs Lua 5.2 with resource limits, using the compiler and the virtual machine of gopher-lua.
//
// A file runs once. Each later call of one of its functions starts from the state that the file left behind, and has a
// budget of instructions, CPU time and memory. A script can reach only what [Options] provides. The package knows
// nothing about MQTT.
//
// The tests of plugins/luahook run it with hooks.
package sandbox

import (
	"errors"
	"fmt"
	"sync"
	"time"

	lua "github.com/yuin/gopher-lua"
)

// Limits that are not configurable.
const (
	maxCalls      = 1000    // call depth
	maxInnerCalls = 200     // call depth inside a pcall, where each error allocates a new stack
	maxValues     = 70_000  // stack size per pcall, enough to unpack a 64 KB string into bytes
	maxProtected  = 20      // depth of nested pcalls
	maxList       = 1 << 17 // lists are shorter than this; larger indexes are ordinary hash keys
	loadFactor    = 10      // loading a file may use this many times the instructions and time of a call
)

// ErrNoFunction means that a file does not define the requested function.
var ErrNoFunction = errors.New("missing function")

// Limits is the budget of one call.
type Limits struct {
	Instructions int64
	Time         time.Duration // CPU time
	Memory       int64         // total bytes allocated for strings, tables and functions
}

// Options holds everything that a program can access outside the sandbox. Its functions are called concurrently.
type Options struct {
	Limits
	Print  func(text string)
	Getenv func(name string) (value string, ok bool)
	Module func(name string) (*Chunk, error) // for require
}

// Program is a loaded file. It is safe for concurrent use.
type Program struct {
	opt    Options
	loaded time.Time
	image  world     // the state after loading; read-only
	idle   sync.Pool // holds machines, each with its own copy of image
}

// boundLists lowers gopher-lua's limit for array indexes, so that t[5e7] = 1 does not allocate 800 MB. The limit is
// global to the process, so it is changed only when the first script is loaded.
var boundLists = sync.OnceFunc(func() { lua.MaxArrayIndex = maxList })

// Load runs a chunk, calls its function setup, and returns that function's results. The state after both steps is the
// initial state of every call. With ErrNoFunction, it also returns the program.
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
		return p, nil, fmt.Errorf("%s: %w %s", c.proto.SourceName, ErrNoFunction, setup)
	}
	results, f := m.protected(m.globals.RawGetString(setup), nil, nil)
	if f != nil {
		return nil, nil, f.report()
	}
	return p, results, nil
}

// Defined reports whether a global function exists, and where it is defined, such as "name.lua:3".
func (p *Program) Defined(function string) (where string, ok bool) {
	f, ok := p.image.globals.RawGetString(function).(*lua.LFunction)
	if !ok || f.IsG {
		return function, ok
	}
	return fmt.Sprintf("%s:%d", f.Proto.SourceName, f.Proto.LineDefined), true
}

// Call calls a global function and appends its return values to results. The caller may inspect only the type of a
// returned table or function. An error begins with the file and the line number.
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

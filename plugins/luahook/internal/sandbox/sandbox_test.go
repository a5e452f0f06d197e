package sandbox

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	lua "github.com/yuin/gopher-lua"
)

// options leave time out of it, so that results are the same on any machine.
func options() Options {
	return Options{
		Instructions: 100_000, Time: time.Hour, Memory: 1 << 20,
		Print:  func(string) {},
		Getenv: func(string) (string, bool) { return "", false },
		Module: func(string) (*Chunk, error) { return nil, errors.New("none") },
	}
}

func program(t *testing.T, name, source string, opt Options) *Program {
	t.Helper()
	c, err := Compile(name, source+"\nfunction setup() end")
	if err != nil {
		t.Fatal(err)
	}
	p, _, err := Load(c, "setup", opt)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func outcome(results []lua.LValue, err error) string {
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint(results)
}

func TestAsLua52(t *testing.T) {
	for _, name := range []string{"language", "library"} {
		t.Run(name, func(t *testing.T) {
			source, err1 := os.ReadFile("testdata/" + name + ".lua")
			golden, err2 := os.ReadFile("testdata/" + name + ".txt")
			if err := errors.Join(err1, err2); err != nil {
				t.Fatal(err)
			}
			rest, opt := string(golden), options()
			opt.Memory = 8 << 20
			opt.Print = func(got string) {
				var want string
				if want, rest, _ = strings.Cut(rest, "\n"); got != want {
					t.Errorf("got %q, want %q", got, want)
				}
			}
			program(t, name+".lua", string(source), opt)
			if rest != "" {
				t.Errorf("not printed: %s", rest)
			}
		})
	}
}

func TestBounds(t *testing.T) {
	const (
		steps  = "t.lua:2: stopped after 100000 instructions (lua_hook.max_instructions)"
		memory = "t.lua:2: stopped at 1048576 bytes of memory (lua_hook.max_memory)"
		stack  = "t.lua:2: stack overflow"
	)
	for _, c := range []struct{ name, body, want string }{
		{"loop", `while true do end`, steps},
		{"goto", `::a:: goto a`, steps},
		{"tail calls", `return f()`, steps},
		{"pcall of a loop", `return pcall(function() while true do end end)`, steps},
		{"xpcall of a loop", `local function g() repeat until false end while 1 do xpcall(g, g) end`, steps},
		{"pcall of memory", `return pcall(string.rep, "x", 1e9)`, memory},
		{"errors", `while true do pcall(error) end`, steps},
		{"long errors", `local s = ("x"):rep(1e5) while true do pcall(assert, false, s) end`, memory},
		{"backtracking", `("a"):rep(50):find(("a*"):rep(20) .. "b")`, steps},
		{"balance", `("("):rep(1e5):match("%b()")`, steps},
		{"deep pattern", `("a"):rep(999):match(("a?"):rep(999))`, "t.lua:2: pattern too complex"},
		{"doubling", `local s = "x" while true do s = s .. s end`, memory},
		{"doubling in load", `load("\nlocal s = 'x' while true do s = s .. s end", "t.lua")()`, memory},
		{"endless source", `load(os.date)`, steps},
		{"rep", `("x"):rep(1e300)`, memory},
		{"rep of nothing", `return #(""):rep(1e9)`, "[0]"},
		{"gsub", `local s = ("x"):rep(1e4) s:gsub(".", s)`, memory},
		{"format", `local s = "x" while true do s = ("%s%s"):format(s, s) end`, memory},
		{"table.concat", `local s = "x" while true do s = table.concat{s, s} end`, memory},
		{"upper", `local s = ("x"):rep(1e5) while true do s:upper() end`, memory},
		{"tables", `local t while true do t = {t} end`, memory},
		{"keys", `local t = {} for i = 1, 1e9 do t[-i] = i end`, memory},
		{"closures", `local g while true do local h = g g = function() return h, g, f end end`, memory},
		{"gap", `local t = {} t[1e5] = 1`, memory},
		{"gap in braces", `return {[1e5] = 1}`, memory},
		{"gap by rawset", `rawset({}, 1e5, 1)`, memory},
		{"gap by insert", `table.insert({}, 1e5, 1)`, memory},
		{"far keys", `local t = {} t[1e9], t[6e7] = 1, 2 return t[1e9], t[6e7], #t`, "[1 2 0]"},
		{"appending", `local s = "" for i = 1, 8000 do s = s .. "ab" end return #s`, "[16000]"},
		{"recursion", `f()`, stack},
		{"recursion through Go", `tostring(setmetatable({}, {__tostring = tostring}))`, stack},
		{"recursion through pcall", `error(select(2, pcall(f)), 0)`, stack},
		{"unpack", `unpack({}, 1, 1e9)`, stack},
		{"thrown table", `error{}`, "t.lua:2: error with a table value"},
		{"thrown book", `error(("x"):rep(1e5))`, "t.lua:2: " + strings.Repeat("x", maxLine) + "..."},
		{"nil in a text", `return "a" .. x`, "t.lua:2: attempt to concatenate a nil value"},
		{"outside", `return dofile or loadfile or io.open or io.popen or io.lines or os.execute or os.exit or os.remove
			or os.rename or os.setenv or package.loadlib or getfenv or coroutine or _G["(set)"]`, "[nil]"},
	} {
		t.Run(c.name, func(t *testing.T) {
			m := program(t, "t.lua", "function f()\n"+c.body+" end function fine() return 1 end", options()).copy()
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			if got := outcome(m.call("f", nil, nil)); got != c.want {
				t.Errorf("got %s, want %s", got, c.want)
			}
			runtime.ReadMemStats(&after)
			if got := after.TotalAlloc - before.TotalAlloc; got > 32<<20 {
				t.Errorf("it has allocated %d bytes", got)
			}
			if got := outcome(m.call("fine", nil, nil)); got != "[1]" {
				t.Errorf("the next call: got %s, want [1]", got)
			}
		})
	}
}

func TestFullListIsAnError(t *testing.T) {
	opt := options()
	opt.Memory = 8 << 20
	p := program(t, "t.lua", `function f() table.insert({[131071] = 1}, 2) end`, opt)
	if got, want := outcome(p.Call("f", nil, nil)), "t.lua:1: a list has at most 131071 values"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestTimeEndsACall(t *testing.T) {
	p := program(t, "t.lua", `function f() while true do end end`, options())
	p.opt.Instructions, p.opt.Time = 1<<62, 4*time.Millisecond
	if got, want := outcome(p.Call("f", nil, nil)), "t.lua:1: stopped after 4ms of CPU time (lua_hook.max_time)"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestWaitingDoesNotCount(t *testing.T) {
	var w stopwatch
	defer w.stop()
	if w.advance(time.Hour, time.Second) {
		t.Error("one leap of the clock has ended the call")
	}
	if runtime.GOOS != "linux" {
		return
	}
	for range 10 {
		epoch = epoch.Add(-time.Hour)
		if w.over(time.Hour) {
			t.Fatal("hours without a processor have ended the call")
		}
	}
}

func TestCallsBeginAlike(t *testing.T) {
	opt, loads := options(), 0
	opt.Print = func(string) { loads++ }
	p := program(t, "t.lua", `
		print("once")
		count, list = 0, {3, 1, 2}
		local n, deep, letters = 0, {inner = {}}, ("ab"):gmatch(".")
		deep.self = deep
		local function add() n = n + 1 end
		function f(fail)
			add()
			local seen = {count, n, table.concat(list), letters(), tostring(new or deep.self.inner.x or list.len)}
			count, new, deep.inner.x = count + 1, true, 1
			table.sort(list) table.remove(list, 1) table.insert(list, 9) rawset(list, 3, 7)
			setmetatable(list, {__index = string})
			seen = table.concat(seen, " "):upper()
			getmetatable("").__index, table.concat, package.loaded.os = nil, nil, not require("os")
			assert(not fail)
			return seen
		end`, opt)
	var all sync.WaitGroup
	for range 4 {
		all.Go(func() {
			for range 20 {
				if _, err := p.Call("f", []lua.LValue{lua.LTrue}, nil); err == nil {
					t.Error("got no error")
				}
				if got, want := outcome(p.Call("f", nil, nil)), "[0 1 312 A NIL]"; got != want {
					t.Errorf("got %s, want %s", got, want)
				}
			}
		})
	}
	all.Wait()
	if loads != 1 {
		t.Errorf("the file has run %d times, want once", loads)
	}
}

func TestOldKeysDoNotPileUp(t *testing.T) {
	m := program(t, "t.lua", `seen = {} function keep(k) seen[k] = 1 end function look() end`, options()).copy()
	key := []lua.LValue{lua.LString(strings.Repeat("x", 2<<20))}
	for _, function := range []string{"look", "keep"} {
		if _, err := m.call(function, key, nil); err != nil || m.worn() != (function == "keep") {
			t.Errorf("%s: worn is %v, error %v", function, m.worn(), err)
		}
	}
}

func TestCompileNamesTheLine(t *testing.T) {
	for source, want := range map[string]string{
		"x = = 1":     `syntax error near "="`,
		"if x then\n": "syntax error at the end of the file",
		"break":       "no loop to break",

		"x = " + strings.Repeat("not ", 2000) + "x": "nested too deeply",
		"x = {" + strings.Repeat("x,", 26000) + "}": "too many values in a table constructor",
	} {
		if _, err := Compile("t.lua", "\n"+source); fmt.Sprint(err) != "t.lua:2: "+want {
			t.Errorf("%.20q: got %v, want t.lua:2: %s", source, err, want)
		}
	}
}

// FuzzScript wants every source to end in a result or in an error of Lua.
func FuzzScript(f *testing.F) {
	f.Add(`local t = {1, x = "\x41", ...} for k, v in pairs(t) do t[k] = v .. k break end`, "a(b)", "(%a+)%b()[^x-z]?")
	f.Add(`local s, p = ... return s:gsub(p, s), s:find(p, -2), p:format(1, s), os.date(p)`, "a1 %1", "%d%f[ ]%s")
	f.Fuzz(func(t *testing.T, source, a, b string) {
		c, err := Compile("t.lua", "function setup() end function f(...) "+source+"\nend")
		var p *Program
		if err == nil {
			p, _, err = Load(c, "setup", options())
		}
		if err == nil {
			_, err = p.Call("f", []lua.LValue{lua.LString(a), lua.LString(b)}, nil)
		}
		if text := fmt.Sprint(err); strings.Contains(text, "internal compiler error") || strings.Contains(text, "internal interpreter error") {
			t.Fatal(err)
		}
	})
}

package rulesql

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"unicode/utf8"
)

// function is a built-in function or an arithmetic operator.
type function struct {
	least, most int // number of arguments
	run         func(a args) Value
	// cheap marks a function whose work does not grow with its arguments, or that counts its own work.
	cheap   bool
	selects bool // see selecting
	// prepare, if not nil, checks the arguments at compile time. Its result is passed to run.
	prepare func(args []expr) (any, error)
}

// fn defines a function whose work is proportional to the size of its arguments and its result.
func fn(least, most int, run func(a args) Value) *function {
	return &function{least: least, most: most, run: run}
}

func cheap(least, most int, run func(a args) Value) *function {
	return &function{least: least, most: most, run: run, cheap: true}
}

const variadic = math.MaxInt

func (f *function) describeArity() string {
	switch {
	case f.most == variadic:
		return fmt.Sprintf("at least %d arguments", f.least)
	case f.least != f.most:
		return fmt.Sprintf("%d to %d arguments", f.least, f.most)
	case f.least == 1:
		return "1 argument"
	}
	return fmt.Sprintf("%d arguments", f.least)
}

var functions = func() map[string]*function {
	all := map[string]*function{}
	for _, group := range []map[string]*function{
		numberFunctions, typeFunctions, stringFunctions, patternFunctions, collectionFunctions, binaryFunctions, decodingFunctions, timeFunctions, contextFunctions,
	} {
		maps.Copy(all, group)
	}
	return all
}()

type call struct {
	name     string
	f        *function
	args     []expr
	prepared any
}

func (c *call) eval(e *Evaluator) Value {
	base := len(e.stack)
	for _, x := range c.args {
		v := x.eval(e)
		if !c.f.cheap {
			e.spend(v.size())
		}
		e.stack = append(e.stack, v)
	}
	v := c.f.run(args{e, c, e.stack[base:]})
	if !c.f.cheap {
		e.spend(v.size())
	}
	if c.f.invents(e.stack[base:], v) {
		v = v.asInvented()
	}
	e.stack = e.stack[:base]
	return v
}

// args gives a function its arguments. Each getter fails the evaluation if the argument has another type.
type args struct {
	e    *Evaluator
	call *call
	v    []Value
}

func (a args) has(i int) bool { return i < len(a.v) }

func (a args) failf(format string, values ...any) {
	failf("%s: %s", a.call.name, fmt.Sprintf(format, values...))
}

// check fails the evaluation if err is not nil.
func (a args) check(err error) {
	if err != nil {
		a.failf("%v", err)
	}
}

func (a args) wrongType(i int, want string) {
	a.failf("argument %d must be %s, not %v", i+1, want, a.v[i].Kind())
}

func (a args) of(i int, k Kind) Value {
	if a.v[i].Kind() != k {
		a.wrongType(i, k.String())
	}
	return a.v[i]
}

func (a args) int(i int) int64 {
	if a.v[i].isQuoted() {
		v := a.v[i].unquote()
		a.checkRange(v.Kind() == Int)
		return v.Int()
	}
	return a.of(i, Int).Int()
}

func (a args) str(i int) string { return a.of(i, String).s }

// text returns a string that must be UTF-8.
func (a args) text(i int) string {
	if !utf8.ValidString(a.str(i)) {
		a.failf("argument %d is not valid UTF-8", i+1)
	}
	return a.v[i].s
}

func (a args) number(i int) float64 {
	if a.v[i].isQuoted() {
		return ParseNumber(a.v[i].s).Float()
	}
	if !a.v[i].isNumber() {
		a.wrongType(i, "a number")
	}
	return checked(a.v[i]).Float()
}

// count returns an integer that must be at least least. Very large values are reduced, so that sums cannot overflow.
func (a args) count(i int, least int64) int {
	if a.int(i) < least {
		a.failf("argument %d must be at least %d", i+1, least)
	}
	return int(min(a.int(i), math.MaxInt32/2))
}

// option returns a string that must be one of the choices. If the argument is absent, it returns the first choice.
func (a args) option(i int, choices ...string) string {
	if !a.has(i) {
		return choices[0]
	}
	if !slices.Contains(choices, a.str(i)) {
		a.failf("argument %d must be one of %s", i+1, strings.Join(choices, ", "))
	}
	return a.v[i].s
}

// format returns a value as the function str does.
func (a args) format(v Value) string { return format(a.lossless(v), a.e.UndefinedAsText) }

// lossless returns a value that is about to become text. It fails for an array or object that JSON cannot express.
func (a args) lossless(v Value) Value {
	if v.Kind() != String {
		v, _ = v.encodeBinaryFields()
		a.check(v.CheckText("the argument"))
	}
	return v
}

// float returns a result that must be finite.
func (a args) float(f float64) Value {
	if math.IsInf(f, 0) || math.IsNaN(f) {
		a.failf("the result is not a finite number")
	}
	return FloatValue(f)
}

// whole returns a float without a fraction as an integer.
func (a args) whole(f float64) Value {
	a.checkRange(f >= math.MinInt64 && f < math.MaxInt64)
	return IntValue(int64(f))
}

func (a args) checkRange(fits bool) {
	if !fits {
		a.failf("the result does not fit in 64 bits")
	}
}

// afford fails unless count items of the given size are within the limit. Functions call it before they allocate a
// result that can be much larger than their arguments.
func (a args) afford(count, size int) {
	if size > 0 && count > a.e.work/size {
		a.e.spend(a.e.work + 1)
	}
}

func (a args) strings(list []string) Value {
	a.e.spend(len(list) * nodeCost)
	members := make([]Member, len(list))
	for i, s := range list {
		members[i].Value = StringValue(s)
	}
	return newContainer(Array, members)
}

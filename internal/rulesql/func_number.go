package rulesql

import (
	"math"
	"math/big"
	"strconv"
	"strings"
)

// operators are the binary arithmetic operators.
var operators = map[string]*function{
	"+": exact((*big.Int).Add, fn(2, 2, func(a args) Value {
		if a.v[0].isText() || a.v[1].isText() {
			return StringValue(a.format(a.v[0]) + a.format(a.v[1]))
		}
		if x, y, ok := a.integers(); ok {
			a.checkRange((x+y > x) == (y > 0))
			return IntValue(x + y)
		}
		return a.float(a.number(0) + a.number(1))
	})),
	"-": exact((*big.Int).Sub, cheap(2, 2, func(a args) Value {
		if x, y, ok := a.integers(); ok {
			a.checkRange((x-y < x) == (y > 0))
			return IntValue(x - y)
		}
		return a.float(a.number(0) - a.number(1))
	})),
	"*": exact((*big.Int).Mul, cheap(2, 2, func(a args) Value {
		if x, y, ok := a.integers(); ok {
			return IntValue(a.multiply(x, y))
		}
		return a.float(a.number(0) * a.number(1))
	})),
	"/": cheap(2, 2, func(a args) Value { return a.float(a.number(0) / a.divisor()) }),
	"div": exact(dividing((*big.Int).Quo), cheap(2, 2, func(a args) Value {
		a.divisor()
		a.checkRange(a.int(0) != math.MinInt64 || a.int(1) != -1)
		return IntValue(a.int(0) / a.int(1))
	})),
	"mod": exact(dividing((*big.Int).Rem), cheap(2, 2, func(a args) Value {
		a.divisor()
		return IntValue(a.int(0) % a.int(1))
	})),
}

// signs are the unary operators.
var signs = map[string]*function{
	"-": cheap(1, 1, negate),
	"+": cheap(1, 1, func(a args) Value {
		a.number(0)
		return a.v[0].unquote()
	}),
}

func (a args) integers() (x, y int64, ok bool) {
	return a.v[0].Int(), a.v[1].Int(), a.v[0].Kind() == Int && a.v[1].Kind() == Int
}

func (a args) multiply(x, y int64) int64 {
	a.checkRange(x == 0 || x*y/x == y && (x != -1 || y != math.MinInt64))
	return x * y
}

func (a args) divisor() float64 {
	if a.number(1) == 0 {
		a.failf("division by zero")
	}
	return a.number(1)
}

func negate(a args) Value {
	if a.v[0].isInteger() {
		return IntValue(a.multiply(-1, a.int(0)))
	}
	return FloatValue(-a.number(0))
}

var numberFunctions = map[string]*function{
	"div": operators["div"], "mod": operators["mod"],
	"abs": cheap(1, 1, func(a args) Value {
		if math.Signbit(a.number(0)) {
			return negate(a)
		}
		return a.v[0].unquote()
	}),
	"ceil": rounding(math.Ceil), "floor": rounding(math.Floor), "round": rounding(math.Round),

	"sqrt": real1(math.Sqrt), "exp": real1(math.Exp), "log": real1(math.Log), "log2": real1(math.Log2), "log10": real1(log10),
	"sin": real1(math.Sin), "cos": real1(math.Cos), "tan": real1(math.Tan),
	"asin": real1(math.Asin), "acos": real1(math.Acos), "atan": real1(math.Atan),
	"sinh": real1(math.Sinh), "cosh": real1(math.Cosh), "tanh": real1(math.Tanh),
	"asinh": real1(math.Asinh), "acosh": real1(math.Acosh), "atanh": real1(math.Atanh),
	"power": cheap(2, 2, func(a args) Value { return a.float(math.Pow(a.number(0), a.number(1))) }),
	"fmod":  cheap(2, 2, func(a args) Value { return a.float(math.Mod(a.number(0), a.number(1))) }),

	"bitand": exact((*big.Int).And, cheap(2, 2, func(a args) Value { return IntValue(a.int(0) & a.int(1)) })),
	"bitor":  exact((*big.Int).Or, cheap(2, 2, func(a args) Value { return IntValue(a.int(0) | a.int(1)) })),
	"bitxor": exact((*big.Int).Xor, cheap(2, 2, func(a args) Value { return IntValue(a.int(0) ^ a.int(1)) })),
	"bitnot": cheap(1, 1, func(a args) Value { return IntValue(^a.int(0)) }),
	"bitsl":  exact(shifting(1), cheap(2, 2, func(a args) Value { return shiftLeft(a, a.int(1)) })),
	"bitsr":  exact(shifting(-1), cheap(2, 2, func(a args) Value { return shiftLeft(a, -max(a.int(1), -64)) })),
}

func real1(f func(float64) float64) *function {
	return cheap(1, 1, func(a args) Value { return a.float(f(a.number(0))) })
}

// log10 is exact for powers of ten, as it is in C. math.Log10 is not.
func log10(x float64) float64 {
	y := math.Log10(x)
	if n := math.Round(y); math.Abs(n) < 308 && math.Pow10(int(n)) == x {
		return n
	}
	return y
}

func rounding(f func(float64) float64) *function {
	return cheap(1, 1, func(a args) Value {
		if a.v[0].isInteger() {
			return a.v[0].unquote()
		}
		return a.whole(f(a.number(0)))
	})
}

// shiftLeft shifts the first argument. A negative distance shifts to the right.
func shiftLeft(a args, distance int64) Value {
	x := a.int(0)
	if distance < 0 {
		return IntValue(x >> -max(distance, -64))
	}
	a.checkRange(x<<distance>>distance == x)
	return IntValue(x << distance)
}

var typeFunctions = map[string]*function{
	"int": fn(1, 1, func(a args) Value {
		if a.v[0].Kind() == Bool {
			return IntValue(int64(a.v[0].n))
		}
		v := a.numeric(0)
		if v.Kind() == Int {
			return v
		}
		return a.whole(math.Floor(v.Float()))
	}),
	"float": fn(1, 2, func(a args) Value {
		v := a.v[0]
		if !v.isLongInteger() || v.overflowsFloat() {
			v = a.numeric(0)
		}
		f := v.Float()
		if a.has(1) {
			f, _ = strconv.ParseFloat(string(appendFixed(nil, f, a.decimals(1))), 64) // the text is a valid number
		}
		return a.float(f)
	}),
	"str":       fn(1, 1, func(a args) Value { return StringValue(a.format(a.v[0])) }),
	"float2str": fn(2, 2, func(a args) Value { return StringValue(string(appendCompact(nil, a.number(0), a.decimals(1)))) }),
	"bool": cheap(1, 1, func(a args) Value {
		switch v := a.v[0].unquote(); {
		case v.Bool(), v.Float() == 1, v.Str() == "true":
			return BoolValue(true)
		case v.Kind() == Bool, v.isNumber() && v.Float() == 0, v.Str() == "false":
		default:
			a.failf("the argument must be a boolean, 0, 1, 'true' or 'false'")
		}
		return BoolValue(false)
	}),

	"try_int":   fn(1, 1, tryInt),
	"try_float": fn(1, 1, tryFloat),
	"try_bool":  fn(1, 1, tryBool),

	"is_null":         predicate(func(v Value) bool { return v.Kind() == Undefined }),
	"is_not_null":     predicate(func(v Value) bool { return v.Kind() != Undefined }),
	"is_null_var":     predicate(func(v Value) bool { return v.Kind() <= Null }),
	"is_not_null_var": predicate(func(v Value) bool { return v.Kind() > Null }),
	"is_str":          predicate(func(v Value) bool { return v.Kind() == String }),
	"is_bool":         predicate(func(v Value) bool { return v.Kind() == Bool }),
	"is_int":          predicate(func(v Value) bool { return v.isInteger() || v.isLongInteger() }),
	"is_float":        predicate(func(v Value) bool { return v.Kind() == Float && !v.isLongInteger() }),
	"is_num":          predicate(Value.isNumeric),
	"is_map":          predicate(func(v Value) bool { return v.Kind() == Object }),
	"is_array":        predicate(func(v Value) bool { return v.Kind() == Array }),
	"is_empty": cheap(1, 1, func(a args) Value {
		if a.v[0].Kind() < String {
			a.wrongType(0, "a string, an array or an object")
		}
		return BoolValue(a.v[0].s == "" && a.v[0].Len() == 0)
	}),
	"coalesce": selecting(coalescing(func(v Value) bool { return v.Kind() == Undefined })),
	"coalesce_ne": selecting(coalescing(func(v Value) bool {
		return v.Kind() == Undefined || v.Kind() == String && v.s == "" || v.Kind() == Array && v.Len() == 0
	})),
}

// lenientNumber returns the number that v is or spells, apart from surrounding white space, or an undefined value. A boolean
// is 0 or 1.
func lenientNumber(v Value) Value {
	switch v.Kind() {
	case Int, Float:
		return v
	case Bool:
		return IntValue(int64(v.n))
	}
	return ParseNumber(strings.TrimSpace(v.Str()))
}

func tryInt(a args) Value {
	v := lenientNumber(a.v[0])
	if v.Kind() != Float {
		return v
	}
	if f := math.Floor(v.Float()); f >= math.MinInt64 && f < math.MaxInt64 && !v.isLongInteger() {
		return IntValue(int64(f))
	}
	return Value{}
}

func tryFloat(a args) Value {
	if v := lenientNumber(a.v[0]); v.isNumber() && !v.overflowsFloat() {
		return FloatValue(v.Float())
	}
	return Value{}
}

func tryBool(a args) Value {
	if v := lenientNumber(a.v[0]); v.isNumber() && (v.Float() == 0 || v.Float() == 1) {
		return BoolValue(v.Float() == 1)
	}
	switch strings.ToLower(strings.TrimSpace(a.v[0].Str())) {
	case "true", "on", "yes":
		return BoolValue(true)
	case "false", "off", "no":
		return BoolValue(false)
	}
	return Value{}
}

// numeric returns a number, or the number in a string.
func (a args) numeric(i int) Value {
	if a.v[i].Kind() != String {
		a.number(i)
		return a.v[i]
	}
	if a.v[i].unquote().isQuoted() {
		return FloatValue(a.number(i))
	}
	v, ok := parseNumber(a.v[i].s)
	if !ok {
		a.failf("%s is not a number that fits in 64 bits", excerpt(a.v[i].s))
	}
	return v
}

// maxDecimals is Erlang's limit.
const maxDecimals = 253

func (a args) decimals(i int) int {
	if a.count(i, 0) > maxDecimals {
		a.failf("at most %d decimals are possible", maxDecimals)
	}
	return a.count(i, 0)
}

func predicate(f func(Value) bool) *function {
	return cheap(1, 1, func(a args) Value { return BoolValue(f(a.v[0])) })
}

// coalescing returns a function that picks the first value that is not skipped, or null.
func coalescing(skip func(Value) bool) *function {
	return cheap(1, 2, func(a args) Value {
		if a.has(1) {
			for _, v := range a.v {
				if !skip(v) {
					return v
				}
			}
			return NullValue()
		}
		for _, v := range a.of(0, Array).Members() {
			a.e.spend(scalarSize)
			if !skip(v) {
				return v
			}
		}
		return NullValue()
	})
}

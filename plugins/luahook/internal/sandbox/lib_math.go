package sandbox

import (
	"math"
	"math/rand/v2"

	lua "github.com/yuin/gopher-lua"
)

var mathLibrary = library{
	"abs": unary(math.Abs), "ceil": unary(math.Ceil), "floor": unary(math.Floor), "fmod": binary(math.Mod),
	"sin": unary(math.Sin), "cos": unary(math.Cos), "tan": unary(math.Tan),
	"asin": unary(math.Asin), "acos": unary(math.Acos), "atan": unary(math.Atan), "atan2": binary(math.Atan2),
	"sinh": unary(math.Sinh), "cosh": unary(math.Cosh), "tanh": unary(math.Tanh),
	"exp": unary(math.Exp), "pow": binary(math.Pow), "sqrt": unary(math.Sqrt), "log": logarithm, "log10": unary(log10),
	"max": extreme(math.Max), "min": extreme(math.Min),

	"deg":   unary(func(x float64) float64 { return x / (math.Pi / 180) }),
	"rad":   unary(func(x float64) float64 { return x * (math.Pi / 180) }),
	"ldexp": func(l *lua.LState) int { return pushNumber(l, math.Ldexp(numberArg(l, 1), intArg(l, 2))) },
	"frexp": func(l *lua.LState) int {
		fraction, exponent := math.Frexp(numberArg(l, 1))
		return pushNumber(l, fraction) + pushNumber(l, exponent)
	},
	"modf": func(l *lua.LState) int {
		whole, fraction := math.Modf(numberArg(l, 1))
		return pushNumber(l, whole) + pushNumber(l, fraction)
	},
	"random": random,
	// A no-op: every call starts from the same state, so with a seed each would draw the same numbers.
	"randomseed": func(*lua.LState) int { return 0 },
}

func unary(f func(float64) float64) lua.LGFunction {
	return func(l *lua.LState) int { return pushNumber(l, f(numberArg(l, 1))) }
}

func binary(f func(a, b float64) float64) lua.LGFunction {
	return func(l *lua.LState) int { return pushNumber(l, f(numberArg(l, 1), numberArg(l, 2))) }
}

func extreme(pick func(a, b float64) float64) lua.LGFunction {
	return func(l *lua.LState) int {
		n := numberArg(l, 1)
		for i := 2; i <= l.GetTop(); i++ {
			n = pick(n, numberArg(l, i))
		}
		return pushNumber(l, n)
	}
}

func logarithm(l *lua.LState) int {
	x, base := numberArg(l, 1), optional(l, 2, numberArg, math.E)
	if base == 10 {
		return pushNumber(l, log10(x))
	}
	return pushNumber(l, math.Log(x)/math.Log(base))
}

// log10 is exact for powers of ten, because scripts use it to count digits.
func log10(x float64) float64 {
	n := math.Log10(x)
	if whole := math.Round(n); math.Pow(10, whole) == x {
		return whole
	}
	return n
}

func random(l *lua.LState) int {
	if l.GetTop() == 0 {
		return pushNumber(l, rand.Float64())
	}
	low, high := 1.0, numberArg(l, 1)
	if l.GetTop() > 1 {
		low, high = high, numberArg(l, 2)
	}
	if low > high {
		l.ArgError(l.GetTop(), "interval is empty")
	}
	return pushNumber(l, low+math.Floor(rand.Float64()*(high-low+1)))
}

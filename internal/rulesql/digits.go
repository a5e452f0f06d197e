package rulesql

import (
	"math/big"
	"strconv"
)

// digits is the container of the strings that stand for 64-bit integers. Such a value is a number in arithmetic and in
// comparisons. Everywhere else, including JSON and stored rows, it is a string.
var digits = container{kind: String, quoted: true}

// QuotedInt returns an integer that is written as a string.
func QuotedInt(n int64) Value { return Value{c: &digits, s: strconv.FormatInt(n, 10)} }

// QuotedUint returns an unsigned integer that is written as a string.
func QuotedUint(n uint64) Value { return Value{c: &digits, s: strconv.FormatUint(n, 10)} }

func (v Value) isQuoted() bool { return v.c != nil && v.c.quoted }

func (v Value) isInteger() bool { return v.Kind() == Int || v.isQuoted() }

func (v Value) isNumeric() bool { return v.isNumber() || v.isQuoted() }

// isText reports whether v is a string other than a quoted integer.
func (v Value) isText() bool { return v.Kind() == String && !v.isQuoted() }

// unquote returns a quoted integer as an integer if it fits, and any other value unchanged.
func (v Value) unquote() Value {
	if v.isQuoted() {
		if n, err := strconv.ParseInt(v.s, 10, 64); err == nil {
			return IntValue(n)
		}
	}
	return v
}

// parseExact is parseNumber that also accepts the whole unsigned range.
func parseExact(s string) (Value, bool) {
	if v, ok := parseNumber(s); ok {
		return v, true
	}
	n, err := strconv.ParseUint(s, 10, 64)
	return QuotedUint(n), err == nil
}

// bigInt returns the value of an integer, which may be quoted.
func (v Value) bigInt() *big.Int {
	n := big.NewInt(v.Int())
	if v.isQuoted() {
		n.SetString(v.s, 10)
	}
	return n
}

func (v Value) bigFloat() *big.Float {
	if v.isInteger() {
		return new(big.Float).SetInt(v.bigInt())
	}
	return big.NewFloat(checked(v).Float())
}

// exact makes f, which has two arguments, use op for integers of which at least one is quoted.
func exact(op func(z, x, y *big.Int) *big.Int, f *function) *function {
	run := f.run
	f.run = func(a args) Value {
		x, y := a.v[0], a.v[1]
		if !x.isQuoted() && !y.isQuoted() || !x.isInteger() || !y.isInteger() {
			return run(a)
		}
		result := op(new(big.Int), x.bigInt(), y.bigInt())
		if result == nil {
			a.failf("division by zero")
		}
		if result.IsInt64() {
			return IntValue(result.Int64())
		}
		a.checkRange(result.IsUint64())
		return QuotedUint(result.Uint64())
	}
	return f
}

// dividing returns op, except that the result is nil for a divisor of zero.
func dividing(op func(z, x, y *big.Int) *big.Int) func(z, x, y *big.Int) *big.Int {
	return func(z, x, y *big.Int) *big.Int {
		if y.Sign() == 0 {
			return nil
		}
		return op(z, x, y)
	}
}

// shifting returns a shift to the left for the direction 1, and to the right for -1.
func shifting(direction int) func(z, x, y *big.Int) *big.Int {
	return func(z, x, y *big.Int) *big.Int {
		distance := uint(64)
		if y.BitLen() <= 6 {
			distance = uint(z.Abs(y).Uint64())
		}
		if y.Sign() == direction {
			return z.Lsh(x, distance)
		}
		return z.Rsh(x, distance)
	}
}

package schema

import (
	"math"
	"math/big"

	"github.com/santhosh-tekuri/jsonschema/v6"
)

// For the type integer and for each bound, the library prints a number and parses it as a fraction. That would be half of the
// cost of a typical check. The shortcuts here accept the numbers that clearly pass, and leave all others to the library.

// bounds switches the bounds of a subschema off for a number that lies strictly between them.
type bounds struct {
	sub       *jsonschema.Schema
	exact     [4]*big.Rat // minimum, exclusiveMinimum, maximum, exclusiveMaximum
	low, high float64
}

// newBounds returns nil if sub has none.
func newBounds(sub *jsonschema.Schema) *bounds {
	b := &bounds{sub, [4]*big.Rat{sub.Minimum, sub.ExclusiveMinimum, sub.Maximum, sub.ExclusiveMaximum}, math.Inf(-1), math.Inf(1)}
	if b.exact == [4]*big.Rat{} {
		return nil
	}
	for i, bound := range b.exact {
		if bound == nil {
			continue
		}
		if rounded, _ := bound.Float64(); i < 2 {
			b.low = max(b.low, rounded)
		} else {
			b.high = min(b.high, rounded)
		}
	}
	return b
}

// prepare sets the bounds of the subschema for its check of v. Rounding preserves order, so a strict inequality of two rounded
// numbers also holds for the exact ones.
func (b *bounds) prepare(v any) {
	number, isNumber := v.(float64)
	if n, isInteger := v.(int64); isInteger {
		number, isNumber = float64(n), true
	}
	active := b.exact
	if isNumber && b.low < number && number < b.high {
		active = [4]*big.Rat{}
	}
	b.sub.Minimum, b.sub.ExclusiveMinimum, b.sub.Maximum, b.sub.ExclusiveMaximum = active[0], active[1], active[2], active[3]
}

// takeIntegerType moves a keyword type that allows integers from sub into a schema of its own, which an int64 can skip. It returns
// nil if sub has no such keyword, or has a const, whose error would then come first.
func takeIntegerType(sub *jsonschema.Schema) *jsonschema.Schema {
	if sub.Types == nil || sub.Const != nil {
		return nil
	}
	withInteger := *sub.Types
	if withInteger.Add("integer"); withInteger != *sub.Types {
		return nil
	}
	typeOnly := &jsonschema.Schema{Types: sub.Types}
	sub.Types = nil
	return typeOnly
}

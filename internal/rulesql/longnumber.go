package rulesql

import (
	"cmp"
	"math"
	"strconv"
	"strings"
)

// A long number is a number from JSON that neither an integer nor a float is sure to reproduce. It is a float that also has its
// text, which is written wherever the number is only passed on.

const (
	floatDigits    = 15        // significant decimal digits that survive a conversion to a float and back
	smallestNormal = 0x1p-1022 // a smaller float has fewer digits
)

// mayLoseDigits reports whether f, which is the float nearest to the JSON number text, may stand for another number.
func mayLoseDigits(text string, f float64) bool {
	if math.Abs(f) < smallestNormal {
		return significantPart(text) != ""
	}
	if len(text) <= floatDigits {
		return false
	}
	part := significantPart(text)
	return len(part)-strings.Count(part, ".") > floatDigits
}

// significantPart returns a JSON number from its first to its last digit that is not 0, without the exponent.
func significantPart(text string) string {
	if i := strings.IndexAny(text, "eE"); i >= 0 {
		text = text[:i]
	}
	return strings.Trim(text, "-0.")
}

// ExactText returns the text of a number that [Value.Float] only approximates, and "" for any other value.
func (v Value) ExactText() string {
	if v.Kind() != Float || v.s == "" {
		return ""
	}
	digitsOf := func(text string) string { return strings.Replace(significantPart(text), ".", "", 1) }
	if !v.isOutOfRange() && digitsOf(v.s) == digitsOf(strconv.FormatFloat(v.Float(), 'e', -1, 64)) {
		return ""
	}
	return v.s
}

// isLongInteger reports whether v is an integer from JSON that does not fit in 64 bits.
func (v Value) isLongInteger() bool {
	return v.Kind() == Float && v.s != "" && !strings.ContainsAny(v.s, ".eE")
}

func (v Value) isAnyInteger() bool { return v.isInteger() || v.isLongInteger() }

// compareIntegerTexts compares two integers of any length, which have no leading zeros.
func compareIntegerTexts(a, b string) int {
	switch {
	case a[0] == '-' && b[0] == '-':
		a, b = b, a
	case a[0] == '-':
		return -1
	case b[0] == '-':
		return 1
	}
	return cmp.Or(cmp.Compare(len(a), len(b)), strings.Compare(a, b))
}

// overflowsFloat reports whether v is a number from JSON that is too large for a float.
func (v Value) overflowsFloat() bool {
	if v.s == "" || math.Abs(v.Float()) != math.MaxFloat64 {
		return false
	}
	_, err := strconv.ParseFloat(v.s, 64)
	return err != nil
}

func (v Value) isOutOfRange() bool { return v.isLongInteger() || v.overflowsFloat() }

// checked fails for a number with which a statement cannot compute. Rounding it would silently change an identifier.
func checked(v Value) Value {
	if v.s != "" && v.isOutOfRange() {
		failf("the number %s does not fit in 64 bits", excerpt(v.s))
	}
	return v
}

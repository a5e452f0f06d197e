package membudget

import "strings"

// A JSONCost describes the memory that a decoder needs, in bytes.
type JSONCost struct {
	Value     int64 // for each value, including arrays and objects
	Container int64 // for each array and object, in addition
}

// Of returns an upper bound of the memory for all values of a JSON text, without the bytes of its strings. It is quick, because
// it counts punctuation even inside strings, unless the result would then exceed [Ceiling]. text need not be valid.
func (c JSONCost) Of(text string) int64 {
	if bound := c.ofPunctuation(text); bound <= Ceiling() {
		return bound
	}
	bytes, isQuoted := c.Value, false
	for i := 0; i < len(text); i++ {
		switch b := text[i]; {
		case b == '"':
			isQuoted = !isQuoted
		case isQuoted && b == '\\':
			i++
		case isQuoted:
		case b == ',':
			bytes += c.Value
		case b == '[' || b == '{':
			bytes += c.Value + c.Container
		}
	}
	return bytes
}

// ofPunctuation relies on the fact that each value but the outermost follows a comma or an opening bracket.
func (c JSONCost) ofPunctuation(text string) int64 {
	containers := int64(strings.Count(text, "[") + strings.Count(text, "{"))
	return (1+containers+int64(strings.Count(text, ",")))*c.Value + containers*c.Container
}

// Fits reports whether the values of text need at most [Ceiling]. It does not read a text that is too short to need more.
func (c JSONCost) Fits(text string) bool {
	ceiling := Ceiling()
	return int64(len(text)+1)*(c.Value+c.Container) <= ceiling || c.Of(text) <= ceiling
}

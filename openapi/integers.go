package openapi

import (
	"bytes"
	"strconv"
	"strings"
)

// maxIntegerDigits is the number of digits of the largest 64-bit integer.
const maxIntegerDigits = 19

// NormalizeIntegers rewrites the whole numbers in a JSON text, such as 1.0 or 1.5e3, as plain integers. JSON Schema
// treats them as integers, but encoding/json does not decode them into Go integers. The text must be valid JSON.
func NormalizeIntegers(text []byte) []byte {
	var out []byte
	copied := 0
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '"':
			for i++; i < len(text) && text[i] != '"'; i++ {
				if text[i] == '\\' {
					i++
				}
			}
		case c >= '0' && c <= '9':
			end := len(text) - len(bytes.TrimLeft(text[i:], "0123456789.eE+-"))
			if bytes.ContainsAny(text[i:end], ".eE") {
				if digits, ok := wholeNumber(string(text[i:end])); ok {
					out = append(append(out, text[copied:i]...), digits...)
					copied = end
				}
			}
			i = end - 1
		}
	}
	if out == nil {
		return text
	}
	return append(out, text[copied:]...)
}

// wholeNumber returns the digits of an unsigned JSON number if it is whole and has at most maxIntegerDigits digits. It
// works on the text, because a float64 would round large integers.
func wholeNumber(number string) (string, bool) {
	mantissa, exponent, hasExponent := strings.Cut(strings.ToLower(number), "e")
	whole, fraction, _ := strings.Cut(mantissa, ".")
	all := strings.TrimLeft(whole+fraction, "0")
	if all == "" {
		return "0", true
	}
	digits := strings.TrimRight(all, "0")
	zeros := int64(len(all) - len(digits) - len(fraction))
	if hasExponent {
		n, err := strconv.ParseInt(exponent, 10, 32)
		if err != nil {
			return "", false
		}
		zeros += n
	}
	if zeros < 0 || int64(len(digits))+zeros > maxIntegerDigits {
		return "", false
	}
	return digits + strings.Repeat("0", int(zeros)), true
}

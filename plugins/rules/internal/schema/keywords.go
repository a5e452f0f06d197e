package schema

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strings"
	"unicode/utf16"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
)

// This file has what the library does differently or not at all for single keywords of JSON Schema.

const maxWarnings = 20

// knownKeywords has the keywords of all drafts.
var knownKeywords = strings.Fields(`$schema $id id $ref $defs definitions $anchor $dynamicAnchor $dynamicRef $recursiveAnchor $recursiveRef
	$vocabulary $comment title description default examples deprecated readOnly writeOnly type enum const format allOf anyOf oneOf not if then
	else multipleOf minimum maximum exclusiveMinimum exclusiveMaximum minLength maxLength pattern contentEncoding contentMediaType contentSchema
	items prefixItems additionalItems unevaluatedItems contains minContains maxContains minItems maxItems uniqueItems properties
	patternProperties additionalProperties unevaluatedProperties propertyNames required minProperties maxProperties dependencies
	dependentRequired dependentSchemas`)

func isKnown(keyword string) bool {
	return strings.HasPrefix(keyword, "x-") || slices.Contains(knownKeywords, keyword)
}

// enum finds a value in constant time. The library compares it with each allowed value, and parses both numbers each time. It is
// also the error for a value that it lacks.
type enum struct {
	values []any
	keys   map[any]bool
}

func newEnum(e *jsonschema.Enum) *enum {
	if e == nil {
		return nil
	}
	set := &enum{e.Values, map[any]bool{}}
	for _, v := range e.Values {
		set.keys[keyOf(v, func(int) {})] = true
	}
	return set
}

func (e *enum) has(v any, spend func(int)) bool { return e.keys[keyOf(v, spend)] }

// Error implements error.
func (*enum) Error() string { return "the value is not in the enum" }

// keyOf returns a comparable value that is equal for equal JSON values, such as 1 and 1.0.
func keyOf(v any, spend func(int)) any {
	var parts []any
	switch v := v.(type) {
	case json.Number:
		if n, err := v.Int64(); err == nil {
			return n
		}
		f, _ := v.Float64() // infinity equals no value of a payload
		return keyOf(f, spend)
	case float64:
		if v == math.Trunc(v) && math.Abs(v) < 1<<63 {
			return int64(v)
		}
		return v
	case []any:
		parts = append([]any{"array"}, v...)
	case map[string]any:
		parts = []any{"object"}
		for _, name := range slices.Sorted(maps.Keys(v)) {
			parts = append(parts, name, v[name])
		}
	default:
		return v
	}
	var text []byte
	for _, part := range parts {
		before := len(text)
		text = fmt.Appendf(text, "%#v,", keyOf(part, spend))
		spend(valueCost + len(text) - before)
	}
	return sha256.Sum256(text)
}

// patternError is the error for a pattern that RE2 cannot compile, although JavaScript may.
type patternError struct {
	pattern string
	err     error
}

// Error implements error.
func (e *patternError) Error() string {
	return fmt.Sprintf("the pattern %.100q is not supported (%.200s): patterns have the syntax of RE2, without lookahead, lookbehind, "+
		"backreferences and counts above 1000; use not, allOf or maxLength instead", e.pattern, strings.TrimPrefix(e.err.Error(), "error parsing regexp: "))
}

// escapes matches an escape of JavaScript: a surrogate pair, a code point, or any other character.
var escapes = lazyregexp.New(`\\u[dD][89abAB][[:xdigit:]]{2}\\u[dD][c-fC-F][[:xdigit:]]{2}|\\u[[:xdigit:]]{4}|\\u\{[[:xdigit:]]+\}|\\.`)

// compilePattern compiles a pattern, in which it translates the escapes that begin with \u.
func compilePattern(pattern string) (*regexp.Regexp, error) {
	re, err := regexp.Compile(escapes().ReplaceAllStringFunc(pattern, func(escape string) string {
		var high, low rune
		if _, err := fmt.Sscanf(escape, `\u%4x\u%4x`, &high, &low); err == nil {
			return fmt.Sprintf(`\x{%x}`, utf16.DecodeRune(high, low))
		}
		if len(escape) > 2 && escape[1] == 'u' {
			return `\x{` + strings.Trim(escape[2:], "{}") + "}"
		}
		return escape
	}))
	if err != nil {
		return nil, &patternError{pattern, err}
	}
	return re, nil
}

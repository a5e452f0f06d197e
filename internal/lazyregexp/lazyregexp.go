// Package lazyregexp compiles regular expressions when they are first used. It is meant for package variables with counted
// repetitions such as {1,200}, which take a copy of the repeated part for each count, and so up to 300 KB each.
package lazyregexp

import (
	"regexp"
	"sync"
)

// New returns a function that returns the compiled expression, and that panics if the expression is invalid.
func New(expr string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(expr) })
}

// Package lazyregexp compiles regular expressions when they are first used. It is meant for package variables, which every
// process would otherwise compile and keep. A counted repetition such as {1,200} makes an expression as large as 300 KB.
package lazyregexp

import (
	"regexp"
	"sync"
)

// New returns a function that returns the compiled expression, and that panics if the expression is invalid.
func New(expr string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(expr) })
}

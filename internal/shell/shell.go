// Package shell quotes the arguments of the commands that messages suggest, so that a reader can paste them.
package shell

import (
	"strings"
	"unicode"
)

// Quote returns arg as one word of a POSIX shell. It adds quotes only if they are necessary.
func Quote(arg string) string {
	isSpecial := func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("_./:@+-", r)
	}
	if arg != "" && !strings.ContainsFunc(arg, isSpecial) {
		return arg
	}
	return "'" + strings.ReplaceAll(arg, "'", `'\''`) + "'"
}

package topic

import "strings"

// Owner holds the client's values for the placeholders %c and %u.
type Owner struct {
	ClientID string // %c
	Username string // %u; "" if the username is missing or empty
}

// Use is the purpose of a template. It determines which client IDs and usernames [Fill] accepts.
type Use uint8

const (
	within  Use = 1 << iota // placeholders are also recognized inside a level
	slashes                 // a value may contain slashes and so span several levels
	dollar                  // a value may put $ at the start of the result
)

const (
	// Allowing is for the filter of an allow rule. A value must be a single level, so that client "a/b" gets no
	// access to the topics of client "a".
	Allowing = dollar
	// Denying is for the filter of a deny rule. It accepts slashes, so that a client cannot escape the rule by its
	// choice of name.
	Denying = dollar | slashes
	// Searching is for filters from a database, in which placeholders may appear anywhere and values keep their
	// slashes.
	Searching = within | slashes | dollar
	// Mounting is for a mountpoint, the prefix of all of a client's topics. A value must not start it with $, which
	// would reach $SYS or give the topics a special meaning. It must be a single level, so that the mountpoint of
	// client "a" does not contain that of client "a/b".
	Mounting = within
	// Rewriting is for the replacement of a client's topic or filter.
	Rewriting = within | slashes
	// Making is for a topic or filter that the broker generates for a client.
	Making = slashes
	// Grouping is for the group name of a shared subscription.
	Grouping Use = 0
)

// Fill appends text to dst, replacing %c and %u with the values in o. Placeholders inside a value are not expanded.
// ok is false if a required value is empty, contains a wildcard or U+0000, or is not acceptable for use. A client can
// therefore never introduce a wildcard through its name.
//
// All code that builds a topic or filter from a client ID or username must use Fill.
func Fill(dst []byte, text string, o Owner, use Use) (filled []byte, ok bool) {
	begin, done := len(dst), 0
	for i := 0; i+1 < len(text); i++ {
		if text[i] != '%' {
			continue
		}
		var name string
		switch text[i+1] {
		case 'c':
			name = o.ClientID
		case 'u':
			name = o.Username
		default:
			continue
		}
		if use&within == 0 && (i > 0 && text[i-1] != '/' || i+2 < len(text) && text[i+2] != '/') {
			continue
		}
		dst = append(dst, text[done:i]...)
		if name == "" || strings.ContainsAny(name, "+#\x00") || use&slashes == 0 && strings.Contains(name, "/") ||
			use&dollar == 0 && len(dst) == begin && name[0] == '$' {
			return dst, false
		}
		dst = append(dst, name...)
		i++
		done = i + 1
	}
	return append(dst, text[done:]...), true
}

// HasPlaceholder reports whether Fill would replace anything in text.
func HasPlaceholder(text string, use Use) bool {
	_, plain := Fill(nil, text, Owner{}, use)
	return !plain
}

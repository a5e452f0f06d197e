package topic

import "strings"

// Owner is the client whose names stand for placeholders.
type Owner struct {
	ClientID string // %c
	Username string // %u; "" without a user name, and for an empty one
}

// Use says what a filled text is for, and by that which names have a place in it.
type Use uint8

const (
	within  Use = 1 << iota // placeholders count within a level too, not only as a whole one
	slashes                 // a name with slashes is several levels
	dollar                  // a name may begin the text with $
)

const (
	// Allowing is a filter of what a client may do. A name is one level: a/b is not the client b of a.
	Allowing = dollar
	// Denying is a filter of what a client may not do. No name leads out of it.
	Denying = dollar | slashes
	// Searching is a filter of a database that keeps names as parts of texts: wherever they stand, and with their
	// slashes.
	Searching = within | slashes | dollar
	// Mounting is the text before all topics of a client. A name that begins it with $ would lead to what the broker
	// says about itself, or give the topics a meaning that they do not have.
	Mounting = within | slashes
	// Rewriting is what stands in the place of a topic or filter of the client.
	Rewriting = within | slashes
	// Making is a topic or filter that the broker makes for a client.
	Making = slashes
	// Grouping is the group of a shared subscription.
	Grouping Use = 0
)

// Fill appends text to dst with the names of o in the place of %c and %u. It reads text once: what looks like a
// placeholder in a name is part of the name. ok is false if a name has no place there: it is missing, has a wildcard or
// U+0000, or is none for that use. So a name never becomes a wildcard, and a text without one has none afterwards.
//
// Everything that makes a topic or filter of the name of a client goes through here.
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

// HasPlaceholder reports whether Fill puts a name into text.
func HasPlaceholder(text string, use Use) bool {
	_, plain := Fill(nil, text, Owner{}, use)
	return !plain
}

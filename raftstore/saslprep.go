package raftstore

import "github.com/xdg-go/stringprep"

// Prepared normalizes a username or password with SASLprep (RFC 4013), as SCRAM requires (RFC 5802, section 5.1). Text
// that SASLprep rejects is returned unchanged: its tables date from 2002, and many clients send passwords with newer
// characters unprepared.
//
// The later OpaqueString profile (RFC 8265) is no substitute. It distinguishes characters that SASLprep treats as
// equal, such as full-width letters, and SCRAM clients do not use it.
func Prepared(text string) string {
	ascii := true
	for i := range len(text) {
		ascii = ascii && text[i] < 0x80
	}
	if ascii {
		return text
	}
	if p, err := stringprep.SASLprep.Prepare(text); err == nil {
		return p
	}
	return text
}

package raftstore

import "github.com/xdg-go/stringprep"

// Prepared returns text as both ends of a SCRAM exchange write a name or a password (RFC
// 5802, section 5.1): by SASLprep (RFC 4013), so that what looks the same is the same. Text
// that SASLprep refuses stays as it is: its tables end in 2002, and people have passwords
// with younger characters, which many clients send unprepared.
//
// OpaqueString of RFC 8265, which came later, is no substitute: it keeps apart what
// SASLprep makes equal, such as full-width letters, and clients of SCRAM do not use it.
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

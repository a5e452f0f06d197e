// Package fold compares names as loosely as databases and LDAP directories do. A server that ignores case, accents,
// white space, invisible characters and character width accepts many spellings of one username. The deny rules and
// bans for that user must apply to every one of those spellings.
//
// Folding combines the common collations of MySQL, MariaDB and MongoDB with the matching rules of LDAP, so it treats
// some names as equal that a particular server distinguishes. Use it only to deny access, never to allow it.
package fold

import (
	"bytes"
	_ "embed"
	"strconv"
	"strings"
	"sync"
	"unicode/utf8"
)

// Name returns the comparison key of a name. All spellings of a name have the same key.
func Name(name string) string {
	var buf [64]byte
	if key := Append(buf[:0], name); string(key) != name {
		return string(key)
	}
	return name
}

// Equal reports whether a and b are spellings of the same name.
func Equal(a, b string) bool {
	var bufA, bufB [64]byte
	return a == b || bytes.Equal(Append(bufA[:0], a), Append(bufB[:0], b))
}

// Append appends the comparison key of a name to dst.
func Append(dst []byte, name string) []byte {
	begin := len(dst)
	for _, r := range name {
		switch {
		case r <= ' ' || r == 0x7f:
		case 'A' <= r && r <= 'Z':
			dst = append(dst, byte(r)+'a'-'A')
		case r < utf8.RuneSelf:
			dst = append(dst, byte(r))
		default:
			dst = appendRune(dst, r)
		}
	}
	// Some collations read ß as "ss" and others as "s", so a run of s counts as one.
	key := dst[:begin]
	for _, c := range dst[begin:] {
		if c != 's' || len(key) == begin || key[len(key)-1] != 's' {
			key = append(key, c)
		}
	}
	return key
}

// appendRune appends the key of a character outside ASCII.
func appendRune(dst []byte, r rune) []byte {
	if key, ok := table()[r]; ok {
		return append(dst, key...)
	}
	switch {
	case 0xac00 <= r && r <= 0xd7a3: // decompose a Hangul syllable into its two or three letters
		n := r - 0xac00
		dst = utf8.AppendRune(utf8.AppendRune(dst, 0x1100+n/588), 0x1161+n%588/28)
		if n%28 != 0 {
			dst = appendRune(dst, 0x11a7+n%28)
		}
		return dst
	case r > 0xffff: // MySQL's older collations treat all of these characters as equal
		r = utf8.RuneError
	}
	return utf8.AppendRune(dst, r)
}

// tableText is written by generate.go. The table is needed because the engine imports only the standard library, which
// has no Unicode decompositions.
//
//go:embed table.txt
var tableText string

// table maps a character to its key. It is built when the first name outside ASCII is seen.
var table = sync.OnceValue(func() map[rune]string {
	m := map[rune]string{}
	for line := range strings.Lines(tableText) {
		if line[0] == '#' {
			continue
		}
		to, from, _ := strings.Cut(line, ":")
		var runes []rune
		for code := range strings.FieldsSeq(to) {
			runes = append(runes, parseCode(code))
		}
		key := string(runes)
		for span := range strings.FieldsSeq(from) {
			first, last, isRange := strings.Cut(span, "-")
			if !isRange {
				last = first
			}
			for r, end := parseCode(first), parseCode(last); r <= end; r++ {
				m[r] = key
			}
		}
	}
	return m
})

func parseCode(hex string) rune {
	n, err := strconv.ParseInt(hex, 16, 32)
	if err != nil {
		panic(err) // the embedded table is tested
	}
	return rune(n)
}

package term

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode"
)

// Parse parses the terms of a file such as acl.conf, each of which ends with a period. It supports atoms, integers,
// tuples and lists, and returns both strings and binaries as a Go string.
//
// Package engine/acl has a parser of its own on purpose. This one must accept what EMQX accepts, such as adjacent
// strings and unknown escapes. In our access rules those are likely mistakes, which that parser rejects.
func Parse(text string) ([]any, error) {
	p := parser{rest: text}
	var all []any
	for p.skipSpace(); p.rest != ""; p.skipSpace() {
		t := p.term(0)
		if p.bad || !p.accept(".") {
			err := fmt.Errorf("line %d: %w", 1+strings.Count(text[:len(text)-len(p.rest)], "\n"), ErrMalformed)
			if strings.HasPrefix(p.rest, "#") {
				err = fmt.Errorf("%w (comments begin with %%, not with #)", err)
			}
			return nil, err
		}
		all = append(all, t)
	}
	return all, nil
}

// parser stops consuming text after the first error.
type parser struct {
	rest string
	bad  bool
}

var word = regexp.MustCompile(`^([a-z][\w@]*|\d{1,18})`)

func (p *parser) skipSpace() {
	for p.rest = strings.TrimLeftFunc(p.rest, unicode.IsSpace); strings.HasPrefix(p.rest, "%"); {
		_, p.rest, _ = strings.Cut(p.rest, "\n")
		p.rest = strings.TrimLeftFunc(p.rest, unicode.IsSpace)
	}
}

func (p *parser) accept(token string) (found bool) {
	if !p.bad {
		p.skipSpace()
		p.rest, found = strings.CutPrefix(p.rest, token)
	}
	return found
}

func (p *parser) term(depth int) any {
	p.bad = p.bad || depth > maxDepth
	switch {
	case p.accept("{"):
		return Tuple(p.terms("}", depth))
	case p.accept("["):
		return List(p.terms("]", depth))
	case p.accept("'"):
		return Atom(p.quoted('\''))
	case p.accept(`"`):
		var text strings.Builder
		for more := true; more; more = p.accept(`"`) { // adjacent strings are joined
			text.WriteString(p.quoted('"'))
		}
		return text.String()
	case p.accept("<<"):
		text, isText := p.term(depth + 1).(string)
		p.accept("/utf8")
		p.bad = !p.accept(">>") || !isText
		return text
	}
	w := word.FindString(p.rest)
	if p.bad = p.bad || w == ""; p.bad {
		return nil
	}
	p.rest = p.rest[len(w):]
	if n, err := strconv.ParseInt(w, 10, 64); err == nil {
		return n
	}
	return Atom(w)
}

func (p *parser) terms(end string, depth int) []any {
	all := []any{}
	if p.accept(end) {
		return all
	}
	for more := true; more; more = p.accept(",") {
		all = append(all, p.term(depth+1))
	}
	p.bad = !p.accept(end)
	return all
}

var escapes = map[byte]byte{'b': '\b', 'd': 0x7f, 'e': 0x1b, 'f': '\f', 'n': '\n', 'r': '\r', 's': ' ', 't': '\t', 'v': '\v'}

// quoted reads up to the closing quote. An escaped character without a meaning stands for itself. Numeric escapes are
// not supported.
func (p *parser) quoted(quote byte) string {
	var out []byte
	for i := 0; i < len(p.rest); i++ {
		c := p.rest[i]
		if c == quote {
			p.rest = p.rest[i+1:]
			return string(out)
		}
		if c == '\\' {
			if i++; i == len(p.rest) || strings.IndexByte("01234567x^", p.rest[i]) >= 0 {
				break
			}
			if c = p.rest[i]; escapes[c] != 0 {
				c = escapes[c]
			}
		}
		out = append(out, c)
	}
	p.bad = true
	return ""
}

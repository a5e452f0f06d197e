package hocon

import (
	"errors"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// kind is one of these constants, or a punctuation character.
type kind byte

const (
	kindEnd      kind = iota
	kindWord          // unquoted text
	kindString        // quoted text
	kindVariable      // the path in ${path}
)

const punctuation = "{}[],:="

type token struct {
	kind       kind
	text       string
	line       int
	startsLine bool
}

func (t token) isText() bool {
	return t.kind == kindWord || t.kind == kindString || t.kind == kindVariable
}

// scanner splits text into tokens, with one token of lookahead. After an error it yields only kindEnd.
type scanner struct {
	rest        string
	line        int
	token, next token
	err         error
}

// atKey reports whether the current token is the key of a field.
func (s *scanner) atKey() bool {
	k := s.next.kind
	return (s.token.kind == kindWord || s.token.kind == kindString) && (k == '=' || k == ':' || k == '{')
}

func (s *scanner) advance() {
	before := s.line
	s.skipSpace()
	s.token, s.next = s.next, token{line: s.line, startsLine: s.line > before}
	t := &s.next
	switch {
	case s.rest == "" || s.err != nil:
	case strings.IndexByte(punctuation, s.rest[0]) >= 0:
		t.kind, s.rest = kind(s.rest[0]), s.rest[1:]
	case strings.HasPrefix(s.rest, `"""`):
		t.kind, t.text = kindString, unindent(s.enclosed(`"""`, `"""`))
	case s.rest[0] == '"':
		t.kind, t.text = kindString, s.quoted()
	case strings.HasPrefix(s.rest, "${"):
		t.kind, t.text = kindVariable, s.enclosed("${", "}")
	default:
		t.kind, t.text = kindWord, s.word()
	}
}

func (s *scanner) take(n int) (text string) {
	text, s.rest = s.rest[:n], s.rest[n:]
	s.line += strings.Count(text, "\n")
	return text
}

func startsComment(text string) bool {
	return strings.HasPrefix(text, "#") || strings.HasPrefix(text, "//")
}

func (s *scanner) skipSpace() {
	for {
		s.take(len(s.rest) - len(strings.TrimLeftFunc(s.rest, unicode.IsSpace)))
		if !startsComment(s.rest) {
			return
		}
		comment, _, _ := strings.Cut(s.rest, "\n")
		s.take(len(comment))
	}
}

func (s *scanner) word() string {
	for i, c := range s.rest {
		if unicode.IsSpace(c) || strings.ContainsRune(punctuation+`"`, c) || startsComment(s.rest[i:]) || strings.HasPrefix(s.rest[i:], "${") {
			return s.take(i)
		}
	}
	return s.take(len(s.rest))
}

// enclosed returns the text between open, which comes next, and the first end.
func (s *scanner) enclosed(open, end string) string {
	text, _, found := strings.Cut(s.rest[len(open):], end)
	if !found {
		s.err = errors.New(open + " is not closed")
		return ""
	}
	s.take(len(open) + len(text) + len(end))
	return text
}

var escapes = map[byte]byte{'\\': '\\', '"': '"', 'n': '\n', 't': '\t', 'r': '\r', 'b': '\b', 'f': '\f'}

// quoted reads a string in double quotes. As in EMQX, an unknown escape keeps its backslash.
func (s *scanner) quoted() string {
	var out []byte
	for rest := s.rest[1:]; rest != "" && rest[0] != '\n'; {
		if c, n := unicodeEscape(rest); n > 0 {
			out, rest = utf8.AppendRune(out, c), rest[n:]
		} else if len(rest) > 1 && rest[0] == '\\' && escapes[rest[1]] != 0 {
			out, rest = append(out, escapes[rest[1]]), rest[2:]
		} else if rest[0] == '"' {
			s.rest = rest[1:]
			return string(out)
		} else {
			out, rest = append(out, rest[0]), rest[1:]
		}
	}
	s.err = errors.New("a string is not closed on its line")
	return ""
}

// unicodeEscape decodes \uXXXX, or a surrogate pair of them, at the start of text. n is 0 if there is none.
func unicodeEscape(text string) (c rune, n int) {
	unit := func(text string) (rune, bool) {
		if len(text) < 6 || !strings.HasPrefix(text, `\u`) {
			return 0, false
		}
		v, err := strconv.ParseUint(text[2:6], 16, 16)
		return rune(v), err == nil
	}
	c, ok := unit(text)
	if !ok {
		return 0, 0
	}
	if low, ok := unit(text[6:]); ok && utf16.IsSurrogate(c) {
		return utf16.DecodeRune(c, low), 12
	}
	return c, 6
}

// unindent removes the tildes and the common indentation from a string that starts with ~ and a line break.
func unindent(text string) string {
	first, body, found := strings.Cut(text, "\n")
	if !found || strings.TrimSuffix(first, "\r") != "~" {
		return text
	}
	lines, indent := strings.Split(strings.TrimSuffix(body, "~"), "\n"), len(body)
	for i, line := range lines {
		content := strings.TrimLeft(line, " ")
		if isClosing := i == len(lines)-1 && content == ""; !isClosing && line != "" && line != "\r" {
			indent = min(indent, len(line)-len(content))
		}
	}
	for i, line := range lines {
		lines[i] = line[min(indent, len(line)-len(strings.TrimLeft(line, " "))):]
	}
	return strings.Join(lines, "\n")
}

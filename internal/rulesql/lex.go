package rulesql

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// SyntaxError describes why a statement does not compile. Line and Column start at 1, and Column counts characters.
type SyntaxError struct {
	Line, Column int
	Message      string
}

// Error returns the position and the message.
func (e *SyntaxError) Error() string {
	return fmt.Sprintf("line %d, column %d: %s", e.Line, e.Column, e.Message)
}

type tokenKind uint8

const (
	tokenEnd     tokenKind = iota
	tokenWord              // a name that is not quoted
	tokenKeyword           // text is in upper case
	tokenQuoted            // text in double quotes
	tokenString            // text in single quotes
	tokenInt
	tokenFloat
	tokenSymbol
)

type token struct {
	kind       tokenKind
	text       string
	start, end int // byte offsets in the statement
}

var keywords = map[string]bool{
	"SELECT": true, "FOREACH": true, "DO": true, "INCASE": true, "FROM": true, "WHERE": true, "AS": true, "AND": true,
	"OR": true, "NOT": true, "IN": true, "CASE": true, "WHEN": true, "THEN": true, "ELSE": true, "END": true,
	"TRUE": true, "FALSE": true,
}

// symbols lists each symbol before its prefixes.
var symbols = []string{"..", "<=", ">=", "<>", "!=", "=~", "=", "<", ">", "+", "-", "*", "/", "(", ")", "[", "]", ",", ".", ";"}

// lexer reads one token at a time. It reports errors by panicking with a *SyntaxError, which Compile recovers.
type lexer struct {
	text     string
	token    token // the current token
	consumed int   // end of the previous token
}

// failAt reports an error at a byte offset.
func (l *lexer) failAt(offset int, format string, args ...any) {
	before := l.text[:offset]
	panic(&SyntaxError{
		Line:    1 + strings.Count(before, "\n"),
		Column:  1 + utf8.RuneCountInString(before[strings.LastIndexByte(before, '\n')+1:]),
		Message: fmt.Sprintf(format, args...),
	})
}

// expected reports that the current token is not what the grammar needs.
func (l *lexer) expected(what string) {
	if l.token.kind == tokenEnd {
		l.failAt(l.token.start, "expected %s, but the statement ends", what)
	}
	l.failAt(l.token.start, "expected %s, found %s", what, excerpt(l.text[l.token.start:l.token.end]))
}

// excerpt quotes the beginning of a text for an error message.
func excerpt(s string) string {
	const most = 40
	if len(s) > most {
		return fmt.Sprintf("%q...", s[:most])
	}
	return fmt.Sprintf("%q", s)
}

// is reports whether the current token is the given keyword or symbol.
func (l *lexer) is(text string) bool {
	return (l.token.kind == tokenKeyword || l.token.kind == tokenSymbol) && l.token.text == text
}

// accept consumes the given keyword or symbol if it is the current token.
func (l *lexer) accept(text string) bool {
	if !l.is(text) {
		return false
	}
	l.next()
	return true
}

func (l *lexer) require(text string) {
	if !l.accept(text) {
		l.expected(text)
	}
}

// next consumes the current token and returns it.
func (l *lexer) next() token {
	previous, afterDot := l.token, l.is(".")
	l.consumed = previous.end
	l.token = l.scan(l.skipBlanks(previous.end), afterDot)
	return previous
}

// skipBlanks skips white space, byte order marks and comments.
func (l *lexer) skipBlanks(i int) int {
	for {
		rest := strings.TrimLeftFunc(l.text[i:], func(r rune) bool { return unicode.IsSpace(r) || r == '\uFEFF' })
		i = len(l.text) - len(rest)
		if !strings.HasPrefix(rest, "--") {
			return i
		}
		end := strings.IndexAny(rest, "\r\n")
		if end < 0 {
			return len(l.text)
		}
		i += end
	}
}

func isWordByte(c byte) bool { return c|0x20 >= 'a' && c|0x20 <= 'z' || isDigit(c) || c == '_' }

func isWordRune(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) || r == '_' }

// scan reads the token at offset i. After a dot, keywords and numbers are ordinary names.
func (l *lexer) scan(i int, afterDot bool) token {
	s := l.text
	if i == len(s) {
		return token{kind: tokenEnd, start: i, end: i}
	}
	first, width := utf8.DecodeRuneInString(s[i:])
	switch {
	case first == '\'' || first == '"':
		n := strings.IndexRune(s[i+1:], first)
		if n < 0 {
			l.failAt(i, "the quote %c is not closed", first)
		}
		t := token{tokenString, s[i+1 : i+1+n], i, i + n + 2}
		if first == '"' {
			t.kind = tokenQuoted
		}
		return t
	case isDigit(s[i]) && !afterDot:
		return l.scanNumber(i)
	case isWordRune(first):
		end := len(s) - len(strings.TrimLeftFunc(s[i:], isWordRune))
		if upper := strings.ToUpper(s[i:end]); keywords[upper] && !afterDot && len(upper) == end-i {
			return token{tokenKeyword, upper, i, end}
		}
		return token{tokenWord, s[i:end], i, end}
	}
	for _, symbol := range symbols {
		if strings.HasPrefix(s[i:], symbol) {
			return token{tokenSymbol, symbol, i, i + len(symbol)}
		}
	}
	l.failAt(i, "unexpected character %q", s[i:i+width])
	return token{}
}

func (l *lexer) scanNumber(i int) token {
	s := l.text
	kind, end := tokenInt, skipDigits(s, i)
	if end+1 < len(s) && s[end] == '.' && isDigit(s[end+1]) {
		kind, end = tokenFloat, skipExponent(s, skipDigits(s, end+1))
	}
	if end < 0 || end < len(s) && isWordByte(s[end]) {
		l.failAt(i, "invalid number: write an integer such as 12, or a float with a point such as 2.5e3")
	}
	return token{kind, s[i:end], i, end}
}
